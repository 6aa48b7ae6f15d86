//! House rules over the project's own files, which no lint checks. Each failure names the place and the fix.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may panic anywhere")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    sync::LazyLock,
};

/// A text file of the project.
struct Source {
    /// Its path from the project's root, with `/`.
    path: String,
    text: String,
}

impl Source {
    fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Whether this line is code that is shipped: no comment, and no part of a test.
    fn ships(&self, index: usize, line: &str) -> bool {
        self.module().is_some() && !line.trim_start().starts_with("//") && !is_in_test_item(&self.text, index)
    }

    /// `None` for tests and other files.
    fn module(&self) -> Option<Module> {
        let path = self.path.strip_prefix("src/")?.strip_suffix(".rs")?;
        let module: Module = path.trim_start_matches("core/").split('/').map(str::to_owned).collect();
        (!module.iter().any(|part| ["tests", "testing", "fixture"].contains(&part.as_str()))).then_some(module)
    }
}

/// Whether this line is part of a top-level item under `#[cfg(test)]`. Such an item ends at an unindented `;` or `}`.
fn is_in_test_item(text: &str, index: usize) -> bool {
    let ends_item = |line: &str| !line.starts_with([' ', '/']) && line.ends_with([';', '}']);
    text.lines().take(index).fold(false, |is_inside, line| line == "#[cfg(test)]" || (is_inside && !ends_item(line)))
}

#[test]
fn code_after_a_test_item_is_shipped() {
    let text = "#[cfg(test)]\nmod one;\nfn shipped() {}\n#[cfg(test)]\nmod two {\n    use a;\n    fn test() {}\n}\nfn shipped() {}";
    assert_eq!(Vec::from_iter((0..9).filter(|index| is_in_test_item(text, *index))), [1, 4, 5, 6, 7]);
}

/// Whether the word stands in the line, not as a part of a longer one.
fn contains(line: &str, word: &str) -> bool {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    line.match_indices(word).any(|(start, _)| {
        let before = line[..start].chars().next_back().is_some_and(is_word) && word.starts_with(is_word);
        let after = line[start + word.len()..].chars().next().is_some_and(is_word) && word.ends_with(is_word);
        !before && !after
    })
}

/// Fails where one of the words stands in a line that counts.
fn forbid(words: &[&str], counts: impl Fn(&Source, usize, &str) -> bool, fix: &str) {
    let mut found = Vec::new();
    for source in SOURCES.iter() {
        for (index, line) in source.text.lines().enumerate() {
            let there = words.iter().filter(|word| contains(line, word) && counts(source, index, line));
            found.extend(there.map(|word| format!("{}:{} {word}", source.path, index + 1)));
        }
    }
    none(found, fix);
}

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// All text files of the project, by path, without what is built.
static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(|| {
    let (mut found, mut next) = (Vec::new(), vec![PathBuf::from(ROOT)]);
    while let Some(path) = next.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            let paths = entries.map(|entry| entry.unwrap().path());
            next.extend(paths.filter(|path| !["/target", "/.git", ".snap.new"].iter().any(|end| path.to_string_lossy().ends_with(end))));
        } else if let Ok(text) = fs::read_to_string(&path) {
            found.push(Source { path: path.strip_prefix(ROOT).unwrap().display().to_string(), text });
        }
    }
    found.sort_by(|one, other| one.path.cmp(&other.path));
    found
});

/// Fails when anything is found, with what to do about it.
fn none(found: impl IntoIterator<Item = String>, fix: &str) {
    let found: Vec<String> = found.into_iter().collect();
    assert!(found.is_empty(), "\n{fix}:\n  {}\n", found.join("\n  "));
}

#[test]
fn a_file_is_one_idea() {
    let long = SOURCES.iter().filter(|source| source.is_rust() && source.text.lines().count() > 500);
    none(
        long.map(|source| format!("{} has {} lines", source.path, source.text.lines().count())),
        "at most 500 lines a file: it is probably two ideas, so move one into a file of its own",
    );
}

#[test]
fn comments_cite_no_numbered_section() {
    forbid(&["\u{a7}"], |source, _, _| source.is_rust(), "no document has numbered sections: link the page");
}

#[test]
fn one_place_prints() {
    forbid(
        &["println!", "print!"],
        |source, index, line| source.ships(index, line) && !["src/cli/exit.rs", "src/build.rs"].contains(&source.path.as_str()),
        "only src/cli/exit.rs prints: it keeps others' text from commanding a terminal",
    );
}

#[test]
fn the_core_is_pure_and_exact() {
    let in_core = |source: &Source, index, line: &str| source.path.starts_with("src/core/") && source.ships(index, line);
    // Its manifest keeps out clients, runtimes and loggers.
    forbid(
        &["std::env", "std::fs", "std::io", "std::net", "std::process", "Instant", "async", "eprintln!"],
        in_core,
        "the core has no client, clock, logging or randomness: pass in what it needs as a value, and return what is to be done",
    );
    forbid(
        &["HashMap", "HashSet", "FxHashMap", "FxHashSet", "f32", "f64"],
        // Its table is only searched.
        |source, index, line| in_core(source, index, line) && !(source.path.ends_with("records/flights.rs") && line.contains("FxHashMap")),
        "the core uses BTreeMap and BTreeSet, whose order never varies, and no floating-point numbers",
    );
}

/// Modules from the lowest layer to the highest. ARCHITECTURE.md has the same table.
const LAYERS: [&[&str]; 11] = [
    &["api", "tls"],
    &["address", "clock", "compact", "headroom", "pods", "policy"],
    &["stored"],
    &["effect"],
    &["schedule", "view"],
    &["candidates"],
    &["rotation"],
    &["cluster"],
    &["pass"],
    &["kube", "report", "world"],
    &["cli"],
];

#[test]
fn rules_about_new_nodes_read_the_destination() {
    let words = [
        "context.pool.spec.template",
        "context.pool.spec.limits",
        "Spare::of(context.pool",
        "full(context.pool",
        "headroom(context.pool",
        "pod, context.pool",
    ];
    let is_rule = |source: &Source, index: usize, line: &str| source.path.starts_with("src/core/rotation") && source.ships(index, line);
    forbid(&words, is_rule, "use `context.destination`, because a NodePool's successor launches its new nodes");
}

#[test]
fn modules_import_from_lower_layers_only() {
    let layer = |module: &str| LAYERS.iter().position(|modules| modules.contains(&module));
    let upward = imports().into_iter().filter(|(from, to)| from[0] != to[0] && layer(&from[0]) <= layer(&to[0]));
    none(upward.map(|(from, to)| format!("{} imports {}", from.join("/"), to.join("/"))), "move the shared part to a lower layer");
    let page = include_str!("../ARCHITECTURE.md");
    for (index, modules) in LAYERS.iter().enumerate() {
        let row = format!("| {} | {} |", index + 1, modules.iter().map(|module| format!("`{module}`")).collect::<Vec<_>>().join(", "));
        assert!(page.contains(&row), "ARCHITECTURE.md needs the row {row}");
    }
}

/// Fails if anything among the rules imports this folder of `rotation`, except for the stages.
fn only_the_stages_import(folder: &str, fix: &str) {
    let is_in = |module: &Module, folder: &str| module[0] == "rotation" && module.get(1).is_some_and(|own| own == folder);
    let is_rule = |module: &Module| module[0] == "rotation" && module.len() > 1 && !is_in(module, folder);
    let into_folder = imports().into_iter().filter(|(from, to)| is_rule(from) && is_in(to, folder));
    let (of_stages, found): (Vec<_>, Vec<_>) = into_folder.partition(|(from, _)| is_in(from, "stages"));
    assert!(!of_stages.is_empty(), "no stage imports rotation/{folder}: if it has moved, give this test its new name");
    none(found.into_iter().map(|(from, to)| format!("{} imports {}", from.join("/"), to.join("/"))), fix);
}

#[test]
fn only_the_stages_import_the_placeholder() {
    only_the_stages_import("placeholder", "only the stages know the steps of a rotation: pass in a value from there");
}

#[test]
fn only_the_stages_import_a_report() {
    only_the_stages_import("report", "no rule depends on a report: let a stage add it");
}

#[test]
fn no_files_import_one_another_in_a_circle() {
    let imports = imports();
    let reaches = |from: &Module, to: &Module| {
        let (mut reached, mut next) = (BTreeSet::from([from]), vec![from]);
        while let Some(from) = next.pop() {
            next.extend(
                imports
                    .range((from.clone(), Vec::new())..)
                    .take_while(|(one, _)| one == from)
                    .map(|(_, other)| other)
                    .filter(|other| reached.insert(other)),
            );
        }
        reached.contains(to)
    };
    let circles = imports.iter().filter(|(from, to)| reaches(to, from));
    none(
        circles.map(|(from, to)| format!("{} imports {}", from.join("/"), to.join("/"))),
        "files that import one another are one idea, or share a third: move the common part into a file of its own",
    );
}

/// The path of a module, without its crate.
type Module = Vec<String>;

/// Which shipped module imports which. A module shares its types with its children; that is no import. It shares
/// functions only if it calls none of its children.
fn imports() -> BTreeSet<(Module, Module)> {
    let modules = SOURCES.iter().filter_map(|source| Some((source.module()?, source)));
    let modules: BTreeMap<Module, &Source> = modules.filter(|(module, _)| *module != ["lib"] && *module != ["main"]).collect();
    let mut found = BTreeSet::new();
    for (from, source) in &modules {
        let shipped = source.text.split("\n#[cfg(test)]\n").next().unwrap();
        let code: String = shipped.lines().filter(|line| !line.trim_start().starts_with("//")).flat_map(|line| [line, "\n"]).collect();
        let children = children(&code).map(|child| [from.as_slice(), &[child.to_owned()]].concat());
        let starts = ["crate::", "noderotation_core::", "super::"].into_iter().flat_map(|start| code.match_indices(start));
        let starts = starts.filter(|(start, _)| !code[..*start].ends_with([':', '_']));
        let used = starts.flat_map(|(start, _)| paths(&code[start..]).0).map(|path| resolve(from, &path));
        for mut to in children.chain(used) {
            let mut is_function = false;
            while !to.is_empty() && !modules.contains_key(&to) {
                is_function = to.pop().is_some_and(|item| item != "self" && !item.starts_with(char::is_uppercase));
            }
            if !from.starts_with(&to) || is_function && modules.get(&to).is_some_and(|parent| calls_children(parent)) {
                found.insert((from.clone(), to));
            }
        }
    }
    found
}

/// The modules that this code declares.
fn children(code: &str) -> impl Iterator<Item = &str> {
    code.lines().filter(|line| !line.trim_start().starts_with("//")).filter_map(|line| line.rsplit_once("mod ")?.1.strip_suffix(';'))
}

fn calls_children(parent: &Source) -> bool {
    let code = || parent.text.lines().filter(|line| !line.starts_with("pub use ") && !line.trim_start().starts_with("//"));
    children(&parent.text).any(|child| code().any(|line| contains(line, &format!("{child}::"))))
}

/// The path from the crate's root.
fn resolve(from: &Module, path: &[&str]) -> Module {
    let up = path.iter().take_while(|part| **part == "super").count();
    let (base, rest) = if up == 0 { (&[][..], &path[1..]) } else { (&from[..from.len() - up], &path[up..]) };
    base.iter().cloned().chain(rest.iter().map(|part| (*part).to_owned())).collect()
}

/// The paths of a tree as `use` has it, and the text after it.
fn paths(mut text: &str) -> (Vec<Vec<&str>>, &str) {
    let is_word = |next: char| next.is_alphanumeric() || next == '_' || next == '*';
    let mut path = Vec::new();
    loop {
        if let Some(mut rest) = text.strip_prefix('{') {
            let mut ends = Vec::new();
            loop {
                rest = rest.trim_start_matches(|next: char| next.is_whitespace() || next == ',');
                if let Some(rest) = rest.strip_prefix('}') {
                    return (ends.into_iter().map(|end| [path.clone(), end].concat()).collect(), rest);
                }
                let (more, after) = paths(rest);
                ends.extend(more);
                rest = after;
            }
        }
        let end = text.find(|next| !is_word(next)).unwrap_or(text.len());
        path.push(&text[..end]);
        match text[end..].strip_prefix("::") {
            Some(rest) => text = rest,
            None => {
                let after = &text[end..];
                let after = after.strip_prefix(" as ").map_or(after, |alias| alias.trim_start_matches(is_word));
                return (vec![path], after);
            }
        }
    }
}

#[test]
fn paths_are_read_from_a_tree() {
    let (found, rest) = paths("crate::{\n    a::{self, B as C},\n    d,\n};\n");
    assert_eq!(found, [vec!["crate", "a", "self"], vec!["crate", "a", "B"], vec!["crate", "d"]]);
    assert_eq!(rest, ";\n");
}

#[test]
fn every_file_of_code_is_compiled() {
    // A file outside its parent's folder is named there.
    let named: Vec<&str> = SOURCES.iter().flat_map(|source| source.text.lines()).filter(|line| line.starts_with("#[path")).collect();
    let is_named = |path: &str| named.contains(&format!("#[path = \"../{path}\"]").as_str());
    let found =
        SOURCES.iter().filter(|source| source.is_rust() && !is_root(&source.path) && !is_named(&source.path)).filter_map(|source| {
            let (directory, name) = source.path.strip_suffix(".rs").unwrap().rsplit_once('/').unwrap();
            let parents = ["", "/lib", "/main", "/cases"].map(|file| format!("{directory}{file}.rs"));
            let declared = SOURCES.iter().any(|parent| parents.contains(&parent.path) && children(&parent.text).any(|child| child == name));
            (!declared).then(|| format!("{}: no `mod {name};` in any of {}", source.path, parents.join(", ")))
        });
    none(found, "declare the file as a module in its parent, or delete it: nothing compiles it");
}

/// Whether cargo finds the file by itself.
fn is_root(path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').collect();
    // A test, benchmark or program of several files has a `main.rs`.
    let is_target =
        matches!(parts[..], [.., folder, _] | [.., folder, _, "main.rs"] if ["tests", "benches", "examples", "bin"].contains(&folder));
    is_target || matches!(parts[..], ["src", "build.rs"] | [.., "src" | "core", "lib.rs"] | [.., "src", "main.rs"])
}

#[test]
fn names_say_what_is_in_it() {
    let banned = ["util", "utils", "helper", "helpers", "common", "manager", "misc", "mod"];
    let found = SOURCES
        .iter()
        .filter(|source| source.is_rust())
        .filter(|source| source.path.strip_suffix(".rs").unwrap().split(['/', '_']).any(|part| banned.contains(&part)));
    none(found.map(|source| source.path.clone()), "name the file after what it holds (and put `foo.rs` beside `foo/`, never `foo/mod.rs`)");
}

#[test]
fn no_test_is_skipped_and_nothing_is_put_off() {
    let words = [concat!("#[", "ignore"), concat!("TO", "DO"), concat!("FIX", "ME")];
    let targets = [" = \"make verify\"]", " = \"make compare\"]"];
    forbid(
        &words,
        |source, _, line| source.is_rust() && !targets.iter().any(|target| line.ends_with(target)),
        "do it now, or file an issue: a test is left to `make verify` at most, and a promise in a comment is never kept",
    );
}

#[test]
fn no_path_of_a_machine_is_in_any_file() {
    let paths = [concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/ho", "me/"), concat!("/Us", "ers/")];
    forbid(&paths, |_, _, _| true, "a path of one machine means nothing on another: make it relative, or an argument");
}

/// Hosts that the project may name.
const HOSTS: [&str; 9] = [
    "docs.aws.amazon.com",
    "github.com",
    "json-schema.org",
    "json.schemastore.org",
    "karpenter.sh",
    "kubernetes.io",
    "prometheus.io",
    "www.apache.org",
    "www.w3.org",
];

#[test]
fn only_public_hosts_are_named() {
    let found = SOURCES.iter().flat_map(|source| {
        source.text.lines().enumerate().flat_map(move |(index, line)| {
            hosts(line).filter(|host| !is_public(host)).map(move |host| format!("{}:{} {host}", source.path, index + 1))
        })
    });
    none(found, "name only hosts that everybody reaches: add a public one to HOSTS in tests/tidy.rs, and leave out any other");
}

/// The hosts of the URLs in a line.
fn hosts(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices("://").filter_map(|(start, scheme)| {
        let before = line[..start].chars().next_back()?;
        let rest = &line[start + scheme.len()..];
        let authority = rest.split(|next: char| !(next.is_ascii_alphanumeric() || "-.:@_[]".contains(next))).next()?;
        let host = authority.rsplit('@').next()?.split(':').next()?;
        before.is_ascii_alphabetic().then_some(host)
    })
}

/// Public, reserved for documentation, or a name inside a cluster or this machine.
fn is_public(host: &str) -> bool {
    let host = host.trim_end_matches('.');
    let reserved = [".example", ".example.com", ".example.org", ".internal", ".invalid", ".test", ".monitoring", ".svc", ".local"];
    !host.contains('.')
        || ["127.", "10."].iter().any(|network| host.starts_with(network))
        || HOSTS.contains(&host)
        || reserved.iter().any(|suffix| host.ends_with(suffix))
}
