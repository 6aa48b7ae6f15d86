//! The HTML page of `simulate` and `init` in a real browser: on a phone and a desktop, light and dark, and with the keyboard.

mod browser;

use browser::Browser;
use serde_json::{Value, json};

/// A simulation with windows, a blackout, and nodes that expire.
const POLICY: &str = r#"
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: nights}
spec:
  nodePoolSelector: {matchLabels: {workload: api}}
  maintenanceWindows: [{timezone: Europe/Berlin, days: [Wed, Sat], start: "02:00", end: "06:00"}]
  blackouts: [{timezone: Europe/Berlin, from: 2026-12-19, to: 2026-12-27, reason: holidays}]
"#;

/// Finds every text with a contrast under 4.5, the minimum of WCAG 2.2 (AA).
const CONTRAST: &str = r"
const parse = text => { const n = text.match(/[\d.]+/g).map(Number); return n.length < 4 ? [...n, 1] : n; };
const light = ([r, g, b]) => { const f = v => { v /= 255; return v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4; };
  return 0.2126 * f(r) + 0.7152 * f(g) + 0.0722 * f(b); };
const behind = element => { for (let e = element; e; e = e.parentElement) {
  const colour = parse(getComputedStyle(e).backgroundColor); if (colour[3] > 0) return colour; } return [255, 255, 255, 1]; };
for (const e of document.querySelectorAll('details')) e.open = true;
const poor = []; let seen = 0;
for (const e of document.body.querySelectorAll('*')) {
  const own = [...e.childNodes].some(n => n.nodeType === 3 && n.textContent.trim());
  if (!own || e.getClientRects().length === 0 || e.closest('svg')) continue;
  seen += 1;
  const [a, b] = [light(parse(getComputedStyle(e).color)), light(behind(e))].sort((x, y) => y - x);
  if ((a + 0.05) / (b + 0.05) < 4.5) poor.push(e.outerHTML.slice(0, 120));
}
for (const e of document.querySelectorAll('details')) e.open = false;
return {seen, poor, page: getComputedStyle(document.body).backgroundColor};";

/// Runs a command whose last flag takes a file with this text, and returns its page.
fn written(arguments: &[&str], text: &str) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let (input, page) = (folder.path().join("input.yaml"), folder.path().join("page.html"));
    std::fs::write(&input, text).unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_noderotation"));
    command.args(arguments).arg(input).args(["--from", "2026-12-01", "--html"]).arg(&page);
    assert!(command.output().unwrap().status.success());
    (folder, format!("file://{}", page.display()))
}

#[test]
fn the_page_of_simulate_works_on_phones_and_desktops_and_with_the_keyboard() {
    let (_folder, page) = written(&["simulate", "--nodes", "10", "--pools", "2", "--policy"], POLICY);
    works_everywhere(&page);
}

#[test]
fn the_page_of_init_works_with_its_commands_and_the_panel_for_rollouts() {
    let node = |index: usize| {
        let metadata = json!({"name": format!("web-{index}"), "creationTimestamp": "2026-11-25T12:00:00Z", "labels": {"karpenter.sh/nodepool": "web"}});
        json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
    };
    let pod = |index: usize| {
        let owner =
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("app-{index}-5d"), "uid": "1", "controller": true});
        let metadata = json!({"name": format!("app-{index}"), "labels": {"pod-template-hash": "5d"}, "ownerReferences": [owner]});
        let containers = json!([{"name": "app", "resources": {"requests": {"cpu": "3"}}}]);
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": format!("web-{}", index / 2), "containers": containers}})
    };
    let objects = Value::from_iter((0..5).map(node).chain((0..10).map(pod)));
    let (_folder, page) = written(&["init", "--window", "daily 01:00-05:00", "-f"], &objects.to_string());
    assert!(std::fs::read_to_string(page.trim_start_matches("file://")).unwrap().contains("With rollouts: "));
    works_everywhere(&page);
}

fn works_everywhere(page: &str) {
    let phone = json!({"deviceMetrics": {"width": 390, "height": 844, "pixelRatio": 2, "touch": true}});
    for (width, emulation) in [(390, Some(phone)), (1280, None)] {
        let browser = Browser::start(emulation);
        browser.open(page);
        fits(&browser, width);
        for scheme in ["light", "dark"] {
            browser.prefer(scheme);
            is_legible(&browser, scheme);
        }
        every_drain_and_outage_is_in_the_picture(&browser);
        the_details_are_reached_by_keys(&browser);
        assert_eq!(browser.complaints(), Vec::<Value>::new());
    }
}

/// The page is never wider than the screen.
fn fits(browser: &Browser, width: u64) {
    let measured = browser.run("return [innerWidth, document.documentElement.scrollWidth]");
    assert!(measured[1].as_u64().unwrap() <= width.max(measured[0].as_u64().unwrap()), "{measured}");
    assert!(width > 390 || measured[0] == 390, "{measured}");
}

fn is_legible(browser: &Browser, scheme: &str) {
    let told = browser.run(CONTRAST);
    assert_eq!(told["poor"], json!([]), "{scheme}");
    assert!(told["seen"].as_u64().unwrap() > 100, "{told}");
    assert_eq!(told["page"] == "rgb(255, 255, 255)", scheme == "light", "{told}");
}

/// Each marker has a size, lies inside the picture, and covers no other. Their numbers add up to those of the table.
fn every_drain_and_outage_is_in_the_picture(browser: &Browser) {
    let told = browser.run(
        "const frame = document.querySelector('.picture').getBoundingClientRect();
        const markers = [...document.querySelectorAll('.picture .marker')];
        const isInside = box => box.left >= frame.left && box.right <= frame.right && box.top >= frame.top && box.bottom <= frame.bottom;
        const shapes = markers.map(marker => marker.querySelector('use').getBoundingClientRect());
        const covers = (one, other) => one !== other && one.left < other.right && other.left < one.right && one.top < other.bottom && other.top < one.bottom;
        const hidden = shapes.filter(box => box.width <= 3 || !isInside(box) || shapes.some(other => covers(box, other))).length;
        const sum = numbers => numbers.reduce((sum, number) => sum + Number(number), 0);
        const drawn = name => sum([...document.querySelectorAll(`.picture ${name}`)].map(number => number.textContent));
        const rows = name => [...document.querySelectorAll('.comparison tr')].filter(row => name.test(row.cells[0].textContent));
        const listed = name => sum(rows(name).flatMap(row => [...row.querySelectorAll('td')]).map(cell => cell.textContent));
        return {hidden, drawn: [drawn('.marker .drains'), drawn('.outages')], listed: [listed(/^Drains$/), listed(/^Outages/)]};",
    );
    assert!(told["hidden"] == 0 && told["drawn"] == told["listed"] && told["drawn"][0].as_u64() > Some(20), "{told}");
}

/// The picture is no way to the figures for everybody, so Tab and Enter lead to the details.
fn the_details_are_reached_by_keys(browser: &Browser) {
    let is_reached = (0..20).any(|_| {
        browser.press('\u{e004}');
        browser.run("return document.activeElement.tagName") == "SUMMARY"
    });
    browser.press('\u{e007}');
    assert!(is_reached && browser.run("return document.activeElement.nextElementSibling.checkVisibility()") == true);
}
