//! Predicts which nodes a one-off window will replace, using the same forecast as `plan`.

use crate::{
    api::{karpenter::NodePool, keys, time::Time},
    cli::{
        calendar::Calendar,
        connection::Connection,
        forecast::{self, Depth, describe},
        screen::counted,
    },
    kube::session::Session,
    pass::decide_with_facts,
    rotation::{
        blockers::table::{BlockerCode, Ends},
        decide::schedules,
        report::estimate::{Fate, Node},
        step::Assessment,
    },
    schedule::{one_off_window, window::Occurrence},
    view::View,
};

/// How many nodes of each NodePool have their Pods checked.
const CHECKED: usize = 20;

/// The expected result of opening one-off windows.
#[derive(Default)]
pub struct Outlook {
    /// The number of nodes whose rotation starts in the windows.
    pub replaced: usize,
    /// Sentences that explain why a NodePool is blocked, why due nodes are not replaced, or that no node is due.
    pub obstacles: Vec<String>,
}

/// Predicts how many nodes the one-off `windows` would replace, and what would block the others. Nothing is written.
pub async fn predict(connection: &Connection, session: &Session, mut view: View, windows: &[(&NodePool, Occurrence)]) -> Outlook {
    let window_of = |name: &str| windows.iter().find(|(pool, _)| pool.metadata.name == name).map(|(_, window)| *window);
    // Apply the annotations to the local copy only.
    for (name, pool) in &mut view.pools {
        pool.metadata.annotations.extend(window_of(name).map(|window| (keys::OPEN.into(), one_off_window::annotation(window))));
    }
    let config = connection.config(session).await;
    let schedules = schedules(&view, session.clock().now());
    let mut look = decide_with_facts(session, view, &config, &schedules).await;
    look.decision.steps.retain(|pool, _| window_of(pool).is_some());
    let forecasts = forecast::read(connection, &mut look, &config, |_| Depth::First(CHECKED)).await;
    let mut outlook = Outlook::default();
    for (pool, window) in windows {
        let name = &pool.metadata.name;
        match look.decision.steps.get(name).zip(forecasts.get(name)) {
            Some((step, of_pool)) => outlook.add_pool(&step.assessment, &of_pool.nodes, window.end, forecast::calendar(&look)),
            None => outlook
                .obstacles
                .push(format!("NodePool {name} can't be evaluated, so no rotation starts. Run `noderotation plan` to see why.")),
        }
    }
    outlook
}

impl Outlook {
    /// Adds one NodePool: counts the nodes whose rotation starts before `end`, and explains what blocks the others.
    fn add_pool(&mut self, seen: &Assessment, nodes: &[Node], end: Time, calendar: Calendar) {
        let pool = &seen.pool;
        let is_due = |node: &&Node| node.fate != Fate::Leaving && node.due.is_some_and(|(_, since)| since < end);
        let goes = |node: &&Node| node.fate.start().is_some_and(|start| start < end);
        let (going, staying): (Vec<&Node>, Vec<&Node>) = nodes.iter().filter(is_due).partition(goes);
        self.replaced += going.len();
        let is_usual = |code: BlockerCode| matches!(code.row().ends, Ends::Routinely | Ends::Soon);
        let gates = Vec::from_iter(seen.gates.iter().filter(|gate| !is_usual(gate.code)));
        self.obstacles.extend(
            gates.iter().map(|gate| format!("NodePool {pool} is blocked for now: {}.", calendar.localize_timestamps(&gate.detail))),
        );
        match staying.first() {
            _ if going.is_empty() && !gates.is_empty() => {}
            Some(first) => {
                let why = if first.obstacle.is_some() { describe::explain(first, calendar) } else { "the window is too short".into() };
                self.obstacles
                    .push(format!("In NodePool {pool}, {} will not be replaced: {why}.", counted(staying.len(), "due node", "due nodes")));
            }
            None if going.is_empty() => {
                self.obstacles
                    .push(format!("In NodePool {pool}, no node is due. To replace all nodes, run `noderotation rotate --pool {pool}`."));
            }
            None => {}
        }
    }
}
