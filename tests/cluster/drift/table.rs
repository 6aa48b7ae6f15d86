//! The table "Changes to a NodePool" of `docs/gitops.md`: each tool with each way to hold drift back, on real
//! Karpenter.

use std::{collections::BTreeMap, time::Duration};

use chrono::TimeDelta;
use control_plane::Pool;
use futures::future::join_all;
use serde_json::{Value, json};

use super::{in_windows, replacing, stop, tools::Tool};
use crate::{
    delivery::root,
    passes::Passes,
    policy::{ending, minute_after, now},
    pools::{large, pool},
};

const COLUMNS: [Column; 3] = [Column::WithoutBudgets, Column::WithBudgets, Column::ReplaceDrifted];
/// Karpenter spares a node for 20 seconds after it got a Pod, and looks every 10.
const LOOKED: Duration = Duration::from_secs(45);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Column {
    WithoutBudgets,
    WithBudgets,
    ReplaceDrifted,
}

/// A NodePool with one node, and what became of it.
struct Cell {
    tool: Tool,
    column: Column,
    name: String,
    words: Vec<&'static str>,
}

impl Cell {
    fn new(tool: Tool, column: Column) -> Self {
        Self { tool, column, name: format!("{tool:?}-{column:?}").to_lowercase(), words: Vec::new() }
    }

    fn budgets(&self) -> Option<Value> {
        match self.column {
            Column::WithoutBudgets => None,
            Column::WithBudgets => Some(json!([{"nodes": "20%"}])),
            Column::ReplaceDrifted => Some(json!([{"nodes": "20%"}, stop()])),
        }
    }

    fn policy(&self) -> Value {
        if self.column == Column::ReplaceDrifted { replacing(&self.name) } else { in_windows(&self.name) }
    }

    fn pool(&self, life: &str) -> Pool {
        pool(&self.name).expire_after(life)
    }

    fn apply(&mut self, passes: &Passes, life: &str, budgets: Option<Value>, failure: &'static str) {
        let mut manifest = self.pool(life).objects().remove(1);
        if let Some(budgets) = budgets {
            manifest["spec"]["disruption"]["budgets"] = budgets;
        }
        let applied = self.tool.apply(&passes.plane, &manifest);
        if applied.code != Some(0) {
            println!("{}: {}", self.name, applied.said());
            self.words.push(failure);
        }
    }

    /// A drift command of another pool may launch a second node for a pending placeholder, and empty nodes stay here.
    async fn is_replaced(&self, passes: &Passes) -> bool {
        let claims = passes.claims(&self.name).await;
        let is_new = |claim: &Value| claim["spec"]["expireAfter"].as_str().unwrap().starts_with("600h");
        !claims.is_empty() && claims.iter().all(is_new)
    }

    async fn stored_budgets(&self, passes: &Passes) -> Value {
        passes.budgets(&self.name).await
    }
}

async fn install(passes: &Passes, cells: &mut [Cell]) {
    let classes: Vec<Value> = cells.iter().map(|cell| cell.pool("720h").objects().remove(0)).collect();
    passes.apply(&classes).await;
    for cell in cells.iter_mut() {
        cell.apply(passes, "720h", cell.budgets(), "the install fails");
    }
    join_all(cells.iter().map(async |cell| passes.deploy(&large(&cell.name, 1)).await)).await;
    let later = now() + TimeDelta::hours(5);
    passes.apply(&Vec::from_iter(cells.iter().map(|cell| ending(cell.policy(), later)))).await;
    passes.idle(2).await;
}

/// The next pass comes late, as it may under the CronJob.
async fn change_templates_by_day(passes: &Passes, cells: &mut [Cell]) {
    for cell in cells.iter_mut() {
        cell.apply(passes, "600h", cell.budgets(), "the new template fails");
    }
    let is_open = async |cell: &Cell| !cell.stored_budgets(passes).await.to_string().contains("Drifted");
    for cell in cells.iter() {
        passes.wait_for(&format!("{} is replaced", cell.name), async || !is_open(cell).await || cell.is_replaced(passes).await).await;
    }
    tokio::time::sleep(LOOKED).await;
    passes.idle(2).await;
    let metrics = passes.says("run --metrics-file -").await;
    for cell in cells {
        let is_told = metrics.contains(&format!("noderotation_drift_not_held{{nodepool=\"{}\"}} 1", cell.name));
        cell.words.push(match (cell.is_replaced(passes).await, is_told) {
            (false, false) => "In the window",
            (false, true) => "In the window, with a false `DriftNotHeld`",
            (true, true) => "At once, and `DriftNotHeld` says so",
            (true, false) => "At once, if Karpenter is quicker than the next pass",
        });
    }
}

async fn open_window(passes: &Passes, cells: &[Cell]) {
    let end = minute_after(1800);
    passes.apply(&Vec::from_iter(cells.iter().map(|cell| ending(cell.policy(), end)))).await;
    let are_replaced = async || join_all(cells.iter().map(|cell| cell.is_replaced(passes))).await.into_iter().all(|is| is);
    passes.until("all nodes are replaced", are_replaced).await;
    for cell in cells.iter().filter(|cell| cell.column == Column::ReplaceDrifted) {
        passes.until_totals(&[(&cell.name, json!({"success": 1}))]).await;
        let pool = passes.pool(&cell.name).await;
        assert_eq!(pool["metadata"]["generation"], 2, "only the tool has changed the spec of {}", cell.name);
    }
}

async fn uninstall(passes: &Passes, cells: &mut [Cell]) {
    passes.kubectl("delete rotationpolicies --all").await;
    passes.idle(2).await;
    for cell in cells {
        if cell.stored_budgets(passes).await != cell.budgets().unwrap_or(json!([{"nodes": "10%"}])) {
            cell.words.push("budgets are left");
        }
        let later = json!([{"nodes": "3"}]);
        cell.apply(passes, "600h", Some(later.clone()), "a later change of budgets fails");
        if cell.stored_budgets(passes).await != later {
            cell.words.push("a later change of budgets is lost");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn deploy_tools_fare_as_documented() {
    let passes = Passes::quick().await;
    let mut cells: Vec<Cell> = Tool::ALL.iter().flat_map(|tool| COLUMNS.map(|column| Cell::new(*tool, column))).collect();
    install(&passes, &mut cells).await;
    change_templates_by_day(&passes, &mut cells).await;
    open_window(&passes, &cells).await;
    uninstall(&passes, &mut cells).await;
    passes.assert_settled(&[]).await;

    // Tools that fare alike share a row.
    let mut rows: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for cells in cells.chunks(COLUMNS.len()) {
        let words: Vec<String> = cells.iter().map(|cell| cell.words.join("; ")).collect();
        rows.entry(words.join(" | ")).or_default().push(cells[0].tool.title());
    }
    let table: String = rows.iter().rev().map(|(words, tools)| format!("| {} | {words} |\n", tools.join("; "))).collect();
    let page = "docs/gitops.md";
    assert!(std::fs::read_to_string(root().join(page)).unwrap().contains(&table), "{page} lacks:\n{table}");
}
