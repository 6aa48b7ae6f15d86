//! Stands in for Grafana: sends the dashboard's queries to a real Prometheus, and applies the color thresholds.

use std::{fs, sync::LazyLock, time::Duration};

use control_plane::{Prometheus, Pushgateway};
use serde_json::Value;

use crate::server::Server;

static DASHBOARD: LazyLock<Value> =
    LazyLock::new(|| fs::read_to_string("kustomize/overlays/monitoring/dashboard.json").unwrap().parse().unwrap());

fn panels_in(parent: &Value) -> impl Iterator<Item = &Value> {
    parent["panels"].as_array().into_iter().flatten()
}

pub fn titled(title: &str) -> &'static Value {
    panels_in(&DASHBOARD).flat_map(|panel| panels_in(panel).chain([panel])).find(|panel| panel["title"] == title).expect(title)
}

pub fn color(panel: &Value, value: f64) -> &str {
    let steps = panel["fieldConfig"]["defaults"]["thresholds"]["steps"].as_array().expect("Grafana's default is green below 80");
    assert_ne!(steps[0]["color"], "green", "Grafana gives this color to a panel without data");
    let reached = steps.iter().rfind(|step| step["value"].as_f64().is_none_or(|threshold| value >= threshold));
    reached.unwrap()["color"].as_str().unwrap()
}

/// A Pushgateway and a Prometheus that several clusters share.
pub struct Monitoring {
    gateway: Pushgateway,
    prometheus: Prometheus,
}

impl Monitoring {
    pub async fn start() -> Self {
        let gateway = Pushgateway::start().await.unwrap();
        Self { prometheus: Prometheus::scraping(&gateway).await.unwrap(), gateway }
    }

    /// Runs a pass, and waits for the two scrapes that `increase` needs.
    pub async fn run_pass(&self, cluster: &str, server: &Server) {
        let pass = server.run(&format!("run --pushgateway {} --grouping cluster={cluster}", self.gateway.url()));
        let scraped = format!("count_over_time(noderotation_build_info{{cluster='{cluster}'}}[5m]) > 1");
        let found = self.query_until(&scraped, |series| !series.is_empty()).await;
        assert!(found.is_some(), "Prometheus has no metrics of {cluster}: {pass}");
    }

    /// Returns the titles of the first screen's orange and red tiles, so many minutes after the last pass. All must have data.
    pub async fn alarming_tiles(&self, cluster: &str, minutes: u32) -> Vec<&'static str> {
        let mut titles = Vec::new();
        for tile in panels_in(&DASHBOARD).filter(|panel| panel["type"] != "row") {
            let (title, values) = (tile["title"].as_str().unwrap(), self.evaluate(tile, cluster, minutes).await);
            assert!(!values.is_empty(), "{title} has no data for {cluster}");
            if values.iter().any(|value| ["orange", "red"].contains(&color(tile, *value))) {
                titles.push(title);
            }
        }
        titles
    }

    /// Returns the value of each series in a panel.
    pub async fn values(&self, title: &str, cluster: &str) -> Vec<f64> {
        self.evaluate(titled(title), cluster, 0).await
    }

    async fn evaluate(&self, panel: &Value, cluster: &str, minutes: u32) -> Vec<f64> {
        let mut series = Vec::new();
        for target in panel["targets"].as_array().unwrap() {
            let query =
                target["expr"].as_str().unwrap().replace("$cluster", cluster).replace("$nodepool", ".*").replace("$__interval", "1m");
            // Without passes, the Pushgateway keeps serving the same values, so only the clock changes.
            let later = query.replace("time()", &format!("(time() + {minutes} * 60)"));
            series.extend(self.query_while_up(&later).await);
        }
        series.iter().map(|series| series["value"][1].as_str().unwrap().parse().unwrap()).collect()
    }

    /// Repeats a query while the last scrape has failed. On a busy machine one can time out, and then all series are stale.
    async fn query_while_up(&self, query: &str) -> Vec<Value> {
        let is_up = |series: &[Value]| series.iter().all(|series| series["metric"]["__name__"] != "up");
        self.query_until(&format!("({query}) or up == 0"), is_up).await.expect("Prometheus can't scrape the Pushgateway")
    }

    /// Returns the first answer that is wanted, or none after two minutes.
    async fn query_until(&self, query: &str, is_wanted: impl Fn(&[Value]) -> bool) -> Option<Vec<Value>> {
        for _ in 0..240 {
            let series = self.prometheus.query(query).await.unwrap();
            if is_wanted(&series) {
                return Some(series);
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        None
    }
}
