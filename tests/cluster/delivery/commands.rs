//! All commands in README and docs, and the test that runs each of them. Without a test, a command would soon be wrong.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The first word of a command in the middle of a text.
const PROGRAMS: [&str; 9] = ["helm ", "kubectl ", "noderotation ", "make ", "cargo ", "skopeo ", "sed ", "curl ", ".ci/"];

/// Commands that no test runs. `docs/compatibility.md` has the reasons.
pub const BY_NOBODY: [&str; 8] = [
    "cargo install --locked --path noderotation",
    "docker buildx create --name noderotation --driver docker-container",
    "docker buildx build --builder noderotation --push --platform linux/amd64,linux/arm64 --build-arg NODEROTATION_COMMIT=$(git -C noderotation rev-parse HEAD) --tag YOUR/REPOSITORY/noderotation:$(git -C noderotation rev-parse HEAD) noderotation",
    "make bench",
    "make bench-cluster",
    "make bench-large",
    "make compare",
    "make advisories",
];

/// One command: a line, or a block whose lines need each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Command {
    /// The command without its comment after `#`.
    pub text: String,
    /// The page, as a path from the project's folder.
    pub page: PathBuf,
}

/// The test that runs a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunBy {
    /// `documented.rs`, on a control plane.
    ControlPlane,
    /// `helm.rs`, with both versions of Helm.
    Helm,
    /// `migration.rs`, during a rotation of the other controller.
    Migration,
    /// `tests/cluster/successor.rs`, with two NodePools.
    Successor,
    /// `dist.rs`, with the files of a release.
    Dist,
    /// `removal.rs`, during rotations.
    Removal,
    /// `trial.rs`, beside a user's pool.
    Trial,
    /// `tests/tools/image`.
    Image,
    /// `tests/tools/test`, as one of its checks.
    Checks,
    /// The command runs tests itself.
    Itself,
    /// None: it is in [`BY_NOBODY`].
    Nobody,
}

impl Command {
    /// The test that runs this command. `None` if there is none, and it isn't in [`BY_NOBODY`].
    pub fn run_by(&self) -> Option<RunBy> {
        let begins = |words: &[&str]| words.iter().any(|word| self.text.starts_with(word));
        if self.page == Path::new("docs/guides/migrate.md") {
            return Some(RunBy::Migration);
        }
        if self.page == Path::new("docs/guides/move.md") {
            return Some(RunBy::Successor);
        }
        if begins(&["noderotation/docs/trial.sh "]) {
            return Some(RunBy::Trial);
        }
        if begins(&["helm "]) {
            return Some(RunBy::Helm);
        }
        if begins(&["tar ", "ln "]) {
            return Some(RunBy::Dist);
        }
        if self.page == Path::new("docs/uninstall.md") {
            return Some(RunBy::Removal);
        }
        if begins(&["make test", "make verify", "make matrix PAIR=", "cargo test --"]) {
            return Some(RunBy::Itself);
        }
        if BY_NOBODY.contains(&self.text.as_str()) {
            return Some(RunBy::Nobody);
        }
        if begins(&["kubectl ", "noderotation ", "oncall "]) {
            return Some(RunBy::ControlPlane);
        }
        if begins(&[".ci/image ", "skopeo copy "]) {
            return Some(RunBy::Image);
        }
        begins(&["make ", "cargo "]).then_some(RunBy::Checks)
    }
}

/// All pages for users and contributors.
pub fn pages(root: &Path) -> Vec<PathBuf> {
    let mut pages =
        ["README.md", "CHANGELOG.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "kustomize/components/README.md", "benches/README.md"]
            .map(PathBuf::from)
            .to_vec();
    for folder in ["docs", "docs/guides"] {
        let entries = fs::read_dir(root.join(folder)).unwrap().map(|entry| entry.unwrap().path());
        let texts = entries.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
        pages.extend(texts.map(|path| path.strip_prefix(root).unwrap().to_owned()));
    }
    pages.sort();
    pages
}

/// All commands of all pages. A command on several pages comes once for each.
pub fn commands(root: &Path) -> BTreeSet<Command> {
    pages(root).iter().flat_map(|page| on(root, page)).collect()
}

/// The commands of one page that a test runs, in their order.
pub fn of_page(root: &Path, page: &str, test: RunBy) -> Vec<String> {
    on(root, Path::new(page)).into_iter().filter(|command| command.run_by() == Some(test)).map(|command| command.text).collect()
}

fn on(root: &Path, page: &Path) -> Vec<Command> {
    let text = fs::read_to_string(root.join(page)).unwrap();
    in_text(&text).into_iter().map(|text| Command { text, page: page.into() }).collect()
}

fn in_text(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (index, part) in text.split("```").enumerate() {
        match part.split_once('\n') {
            Some(("sh", block)) if index % 2 == 1 => found.extend(in_block(block)),
            _ if index % 2 == 1 => {}
            _ => found.extend(in_line(part)),
        }
    }
    found
}

/// A block with loops, functions or a background process is one command. In any other block, each line is a command.
fn in_block(block: &str) -> Vec<String> {
    let indent = block.len() - block.trim_start().len();
    let lines: Vec<&str> = block.lines().map(|line| line.get(indent..).unwrap_or_default()).collect();
    if lines.iter().any(|line| line.ends_with('&') || line.ends_with("; do")) {
        return vec![lines.join("\n").trim().to_owned()];
    }
    let explained = |line: &&str| line.split(" #").next().unwrap_or_default().trim().to_owned();
    lines.iter().map(explained).filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

fn in_line(text: &str) -> Vec<String> {
    let spans = text.split('`').skip(1).step_by(2);
    spans.filter(|span| PROGRAMS.iter().any(|program| span.starts_with(program))).map(str::to_owned).collect()
}
