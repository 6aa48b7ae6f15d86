//! `status`: rotations in flight, results of earlier rotations, and the state of passes.

use std::time::Duration;

use clap::Args;

use super::{
    ExitCode,
    exit::Ended,
    forecast::{self, Depth},
    only::OnlyArgs,
    reach::{ReachArgs, Reached},
    screen::{CLEAR, Format, OutputArgs, Screen, structured},
    when::Reader,
};
use crate::{
    kube::stop::Stop,
    rotation::context::{Config, LookAhead},
};

mod answer;
mod model;
mod needs;
mod past;
mod table;

use model::Status;

/// The pause of `--watch`.
const PAUSE: Duration = Duration::from_secs(2);
/// The Pods of so many nodes of a rollout are read. Held nodes are the oldest of those that are left.
const CHECKED: usize = 20;

/// Show what needs you, what is going on, and what happened in the last window
///
/// Trouble comes first. Then each restart, drift and rotation, with the reason why it waits. Then the last window, and
/// whether passes run. -o wide has the tables of attempts and totals. Reads only.
#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    only: OnlyArgs,

    /// Update every two seconds, until Ctrl-C
    #[arg(short, long)]
    watch: bool,

    #[command(flatten)]
    output: OutputArgs,

    #[command(flatten)]
    reach: ReachArgs,
}

pub fn run(args: StatusArgs) -> ExitCode {
    args.reach.run(async |reached| status(&args, reached).await)
}

async fn status(args: &StatusArgs, reached: &Reached) -> Result<ExitCode, Ended> {
    let (stop, config) = (&reached.terms.stop, Config { look_ahead: LookAhead::Everywhere, ..reached.config.clone() });
    let mut shown = false;
    loop {
        let status = match reached.look(&config, &args.only).await {
            Ok((mut look, lease)) => {
                let rolling: Vec<String> = look.view.pools.keys().filter(|pool| past::has_rollout(&look.view, pool)).cloned().collect();
                let depth = |pool: &str| if rolling.iter().any(|name| name == pool) { Depth::First(CHECKED) } else { Depth::None };
                let forecasts = forecast::read(reached, &mut look, &config, depth).await;
                Status::of(&look, &forecasts, lease.map_err(|failure| failure.to_string()), &config)
            }
            // After the first success, a failure is printed and watching goes on.
            Err(ended) if shown && stop.requested().is_none() => {
                ended.tell();
                pause(stop).await;
                continue;
            }
            Err(ended) => return Err(ended),
        };
        // The terminal may have another size by now.
        let screen = Screen::stdout(!args.output.no_headers);
        let text = render(&status, args.output.output, screen, Reader::at(status.now));
        let text = if args.watch && screen.width.is_some() { format!("{CLEAR}{}", screen.cut(&text)) } else { text };
        let printed = super::exit::print(&text);
        shown = true;
        if !args.watch || printed != ExitCode::Done || pause(stop).await {
            return Ok(printed);
        }
    }
}

/// Waits; `true` if a signal has come.
async fn pause(stop: &Stop) -> bool {
    tokio::time::timeout(PAUSE, stop.wait()).await.is_ok()
}

pub fn render(status: &Status, format: Format, screen: Screen, reader: Reader) -> String {
    match format {
        Format::Json => structured(status, false),
        Format::Yaml => structured(status, true),
        Format::Name => status.in_flight.iter().map(|flight| format!("nodeclaim.karpenter.sh/{}\n", flight.claim)).collect(),
        Format::Table => answer::text(status, screen),
        Format::Wide if screen.headers => answer::headline(status, screen) + "\n" + &table::text(status, screen, reader),
        Format::Wide => table::text(status, screen, reader),
    }
}

#[cfg(test)]
mod tests;
