//! The HTML page of `simulate` in a real browser: on a phone and a desktop, light and dark, and with the keyboard.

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

fn written() -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let (policy, page) = (folder.path().join("policy.yaml"), folder.path().join("page.html"));
    std::fs::write(&policy, POLICY).unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_noderotation"));
    command.args(["simulate", "--from", "2026-12-01", "--nodes", "10", "--pools", "2", "--policy"]).arg(policy).arg("--html").arg(&page);
    assert!(command.output().unwrap().status.success());
    (folder, format!("file://{}", page.display()))
}

#[test]
fn the_page_of_simulate_works_on_phones_and_desktops_and_with_the_keyboard() {
    let (_folder, page) = written();
    let phone = json!({"deviceMetrics": {"width": 390, "height": 844, "pixelRatio": 2, "touch": true}});
    for (width, emulation) in [(390, Some(phone)), (1280, None)] {
        let browser = Browser::start(emulation);
        browser.open(&page);
        fits(&browser, width);
        for scheme in ["light", "dark"] {
            browser.prefer(scheme);
            is_legible(&browser, scheme);
        }
        every_drain_is_in_the_picture(&browser);
        the_days_of_a_pool_are_reached_by_keys(&browser);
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

/// Each point has a size and a text, and lies inside the picture. The table below has their number.
fn every_drain_is_in_the_picture(browser: &Browser) {
    let told = browser.run(
        "const frame = document.querySelector('.picture').getBoundingClientRect();
        const isSeen = point => { const box = point.getBoundingClientRect();
          return box.width > 3 && box.left >= frame.left && box.right <= frame.right && box.top >= frame.top && box.bottom <= frame.bottom; };
        const row = [...document.querySelectorAll('tr')].find(row => row.textContent.startsWith('Nodes drained'));
        const drained = [...row.querySelectorAll('td')].reduce((sum, cell) => sum + Number(cell.textContent), 0);
        return [[...document.querySelectorAll('.picture use:has(title)')].filter(isSeen).length, drained];",
    );
    assert!(told[0] == told[1] && told[0].as_u64() > Some(20), "{told}");
}

/// The picture is no way to the figures for everybody, so Tab and Enter lead to a table.
fn the_days_of_a_pool_are_reached_by_keys(browser: &Browser) {
    let is_reached = (0..20).any(|_| {
        browser.press('\u{e004}');
        browser.run("return document.activeElement.tagName") == "SUMMARY"
    });
    browser.press('\u{e007}');
    assert!(is_reached && browser.run("return document.querySelector('details table').checkVisibility()") == true);
}
