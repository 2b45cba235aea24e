//! `quorate risks`: simulates every failure and lists the worst first.

use std::fmt::Write as _;
use std::process::ExitCode;

use proto::v1;

use crate::client::{Client, ClientArgs, ClientError, ClusterArg};
use crate::command::rank;
use crate::{answer, terminal};

/// Simulate every single failure, the worst first
///
/// Shows how many failures it takes to lose quorum. Nothing is touched. The exit code says only if the simulation
/// ran.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate risks
  quorate risks --depth 2 --all
  quorate risks --json | jq .margin

Exit codes:
   0  the failures were simulated
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster, or facts are missing
  64  wrong usage")]
pub(crate) struct Args {
    /// With 2, also show pairs that are worse than either failure alone
    #[arg(long, value_name = "1|2", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    depth: u8,
    /// Show all failures, also harmless and similar ones
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object with all simulated failures
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    answer::give(ask(args), args.json)
}

fn ask(args: &Args) -> Result<String, ClientError> {
    let request = v1::ListRisksRequest {
        cluster: args.cluster.name.clone(),
        with_pairs: args.depth > 1,
    };
    let found = Client::new(&args.client_args)?.risks(&request)?;
    Ok(if args.json {
        answer::to_line(&found)
    } else {
        render(&found, args.all, terminal::width())
    })
}

fn render(found: &v1::ListRisksResponse, all: bool, width: Option<usize>) -> String {
    let margin = found.margin.clone().unwrap_or_default();
    let mut text = terminal::wrap(&terminal::foreign(&margin.summary), 2, width);
    if margin.failures > Some(1) && found.risks.iter().all(is_harmless) {
        text.insert_str(
            0,
            &terminal::wrap(
                "Good: the cluster keeps quorum and its networks after any single failure.",
                2,
                width,
            ),
        );
    }
    let is_shown = |risk: &&v1::Risk| all || risk.worst() > v1::Rank::RedundancyLost;
    let shown: Vec<&v1::Risk> = found.risks.iter().filter(is_shown).collect();
    let limit = if all { usize::MAX } else { MAX_PER_KIND };
    for kind in shown.chunk_by(|one, other| kind(one) == kind(other)) {
        let Some(first) = kind.first() else {
            continue;
        };
        let style = rank::style(first.worst());
        let head = format!(
            "Result of each failure below: {}",
            first.rank().label_with_worst(first.worst())
        );
        let head = terminal::wrap(&head, 2, width);
        let _ = writeln!(text, "\n{style}{}{style:#}", head.trim_end());
        for risk in kind.iter().take(limit) {
            let line = format!("  - {}", terminal::foreign(&risk.sentence));
            text.push_str(&terminal::wrap(&line, 4, width));
        }
        let more = kind.len().saturating_sub(limit);
        if more > 0 {
            let line = format!("  - and {more} more of this kind: --all shows them");
            text.push_str(&terminal::wrap(&line, 4, width));
        }
    }
    let line = match found.risks.len() - shown.len() {
        0 => "This is a simulation.".to_owned(),
        rest => {
            format!("This is a simulation. `--all` shows {rest} milder cases.")
        }
    };
    text + &terminal::wrap(&line, 2, width) + &rank::not_checked(&found.not_checked, width)
}

/// The most failures listed for one kind of result, unless `--all` is given. Further ones are
/// mostly the same failure on other nodes.
const MAX_PER_KIND: usize = 5;

/// Whether the surviving nodes keep quorum and their networks after this failure, assuming the worst for unknown data.
fn is_harmless(risk: &v1::Risk) -> bool {
    (v1::Rank::Nothing..=v1::Rank::NoMargin).contains(&risk.worst())
}

fn kind(risk: &v1::Risk) -> (v1::Rank, v1::Rank) {
    (risk.rank(), risk.worst())
}
