//! Pushgateway, Prometheus and Alertmanager on loopback, from Debian's packages. Each ends when dropped.

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tempfile::TempDir;

use crate::directory::write;
use crate::error::{Attempt, Error};
use crate::loopback::{answers_ok, free_ports, get, on_free_ports};
use crate::process::{Process, started};

/// A Pushgateway that stores nothing on disk.
pub struct Pushgateway(Server);

impl Pushgateway {
    pub async fn start() -> Result<Self, Error> {
        // By default, Debian's build stores metrics in one file for the whole machine.
        Server::start("prometheus-pushgateway", &["--persistence.file="], &[]).await.map(Self)
    }

    /// Its address, without a path.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.0.port)
    }

    /// The metrics that Prometheus would scrape.
    pub async fn metrics(&self) -> Result<String, Error> {
        self.0.get("/metrics").await
    }

    /// Ends it. Pushes fail until [`Pushgateway::restart`].
    pub fn stop(&mut self) {
        self.0.process = None;
    }

    /// Starts it again at the same address, without the old metrics.
    pub async fn restart(&mut self) -> Result<(), Error> {
        self.stop();
        self.0.run().await
    }
}

/// Prometheus, which scrapes one address and evaluates rules every second.
pub struct Prometheus(Server);

impl Prometheus {
    /// `scrape` is its one entry of `scrape_configs`.
    pub async fn start(scrape: &Value, rules: &str, alertmanager: &Alertmanager) -> Result<Self, Error> {
        let configuration = format!(
            "global: {{scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}}\n\
             rule_files: [rules.yaml]\n\
             alerting: {{alertmanagers: [{{static_configs: [{{targets: ['127.0.0.1:{}']}}]}}]}}\n\
             scrape_configs: [{scrape}]\n",
            alertmanager.0.port
        );
        Self::configured(&configuration, rules).await
    }

    /// One that only scrapes a Pushgateway.
    pub async fn scraping(gateway: &Pushgateway) -> Result<Self, Error> {
        let scrape = format!("{{job_name: pushed, honor_labels: true, static_configs: [{{targets: ['127.0.0.1:{}']}}]}}", gateway.0.port);
        Self::configured(&format!("global: {{scrape_interval: 1s}}\nscrape_configs: [{scrape}]\n"), "").await
    }

    /// One that only evaluates rules.
    pub async fn alone(rules: &str) -> Result<Self, Error> {
        Self::configured("global: {evaluation_interval: 1s}\nrule_files: [rules.yaml]\n", rules).await
    }

    async fn configured(configuration: &str, rules: &str) -> Result<Self, Error> {
        let arguments = &["--config.file=config.yaml", "--storage.tsdb.path=data", "--rules.alert.resend-delay=1s"];
        Server::start("prometheus", arguments, &[("config.yaml", configuration), ("rules.yaml", rules)]).await.map(Self)
    }

    /// Its address, without a path.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.0.port)
    }

    /// Suspends its process. Connections are still accepted, but get no answer.
    pub fn stall(&self) -> Result<(), Error> {
        self.0.process.as_ref().map_or(Ok(()), Process::suspend)
    }

    pub fn stop(&mut self) {
        self.0.process = None;
    }

    /// Starts it again at the same address.
    pub async fn restart(&mut self) -> Result<(), Error> {
        self.stop();
        self.0.run().await
    }

    /// The current value of an expression: the elements of its vector.
    pub async fn query(&self, expression: &str) -> Result<Vec<Value>, Error> {
        let body = self.0.get(&format!("/api/v1/query?query={}", utf8_percent_encode(expression, NON_ALPHANUMERIC))).await?;
        let answer: Value = serde_json::from_str(&body).unwrap_or_default();
        answer["data"]["result"].as_array().cloned().ok_or(Error(format!("{expression}: {body}")))
    }
}

/// Alertmanager, which sends every alert to one webhook immediately.
pub struct Alertmanager(Server);

impl Alertmanager {
    pub async fn start(webhook: &str) -> Result<Self, Error> {
        let configuration = format!(
            "route: {{receiver: webhook, group_by: ['...'], group_wait: 0s, group_interval: 1s, repeat_interval: 1h}}\n\
             receivers: [{{name: webhook, webhook_configs: [{{url: '{webhook}', send_resolved: true}}]}}]\n"
        );
        let arguments = &["--config.file=config.yaml", "--storage.path=data", "--cluster.listen-address="];
        Server::start("prometheus-alertmanager", arguments, &[("config.yaml", &configuration)]).await.map(Self)
    }
}

struct Server {
    program: &'static str,
    arguments: &'static [&'static str],
    port: u16,
    process: Option<Process>,
    folder: TempDir,
}

impl Server {
    async fn start(program: &'static str, arguments: &'static [&str], files: &[(&str, &str)]) -> Result<Self, Error> {
        on_free_ports(async || {
            let ([port], folder) = (free_ports()?, tempfile::tempdir()?);
            files.iter().try_for_each(|(name, text)| write(&folder.path().join(name), text))?;
            let mut server = Self { program, arguments, port, process: None, folder };
            server.run().await.map(|()| server)
        })
        .await
        .attempt(format!("start {program}, which `make tools` installs"))
    }

    async fn run(&mut self) -> Result<(), Error> {
        let address = format!("--web.listen-address=127.0.0.1:{}", self.port);
        let arguments: Vec<String> = self.arguments.iter().map(ToString::to_string).chain([address]).collect();
        let process = self.process.insert(Process::start(self.program.as_ref(), self.folder.path(), &arguments, &[])?);
        let ready = started(self.program, || process.still_running(), async || answers_ok(self.port, "/-/ready").await).await;
        // Another test's program on the same port may have answered. Then ours ends soon, because it has no port.
        tokio::time::sleep(Duration::from_millis(500)).await;
        process.still_running()?;
        ready.map_err(|error| Error(format!("{error:?}\n{}", process.log_tail())))
    }

    async fn get(&self, path: &str) -> Result<String, Error> {
        Ok(get(self.port, path).await.attempt(format!("ask {} for {path}", self.program))?.1)
    }
}
