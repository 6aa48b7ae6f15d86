//! Reads Prometheus' text format, as far as tests need it.

use std::{
    io::Write,
    path::Path,
    process::{Command, Stdio},
};

use control_plane::Pushgateway;

use crate::{passes::Passes, shell::Finish};

/// The value of the only series with this name and these labels. It may have more labels.
pub fn sample(text: &str, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
    let mut found = text.lines().filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let (found, pairs) = series.split_once('{').unwrap_or((series, "}"));
        let pairs: Vec<&str> = pairs.trim_end_matches('}').split(',').collect();
        let wanted = labels.iter().all(|(label, value)| pairs.contains(&format!("{label}=\"{value}\"").as_str()));
        (found == name && wanted).then(|| value.parse().unwrap())
    });
    let first = found.next();
    assert!(found.next().is_none(), "several series {name} with {labels:?}:\n{text}");
    first
}

/// Each grouping label, even with a strange value, is on every series of a pass. The labels of the pools stay correct.
pub async fn groupings(passes: &Passes, gateway: &Pushgateway, file: &Path) {
    for given in ["eu/prod", "a%2Fb", "", ".."] {
        let mut command = passes.command();
        command.args(["--grouping", &format!("where={given}"), "--grouping", "tier=gold"]);
        let pass = command.finish().await;
        assert!(pass.code == Some(0) && !pass.log.contains("not pushed"), "{}", pass.log);
        let (scraped, label) = (gateway.metrics().await.unwrap(), format!("where=\"{given}\""));
        let group: Vec<&str> = scraped.lines().filter(|line| line.starts_with("noderotation_") && line.contains(&label)).collect();
        assert!(group.len() > 20, "{given:?}: {scraped}");
        assert!(group.iter().all(|line| line.contains("job=\"noderotation\"") && line.contains("tier=\"gold\"")), "{group:?}");
        assert!(group.iter().any(|line| line.contains("nodepool=\"web\"")), "{group:?}");
    }
    let text = std::fs::read_to_string(file).unwrap();
    promtool_agrees(&text);
    for sample in text.lines().filter(|line| line.starts_with("noderotation_")) {
        let values = sample.rsplit_once('}').map_or(sample, |(_, values)| values).split_whitespace();
        assert_eq!(values.filter(|word| word.parse::<f64>().is_ok()).count(), 1, "a timestamp: {sample}");
    }
}

/// `promtool check metrics` accepts the pushed text without a complaint.
fn promtool_agrees(text: &str) {
    let mut promtool = Command::new("promtool");
    promtool.args(["check", "metrics"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut promtool = promtool.spawn().expect("promtool is missing: `make tools` installs it");
    promtool.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = promtool.wait_with_output().unwrap();
    let said = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    assert!(output.status.success() && said.is_empty(), "{said}");
}
