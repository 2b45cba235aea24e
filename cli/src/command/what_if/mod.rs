//! `quorate what-if`: simulates a failure.

pub(crate) mod risks;

use std::process::ExitCode;

use proto::v1::failure::Part;
use proto::v1::{self, ThingKind};

use views::Symbol;
use views::block::{self, Row};

use crate::client::{Client, ClientArgs, ClientError, ClusterArg, QueryClient};
use crate::command::targets;
use crate::render::answer::OutputArgs;
use crate::render::{answer, node_table, terminal};

/// The kinds of targets whose failure can be simulated.
const KINDS: [ThingKind; 8] = [
    ThingKind::Node,
    ThingKind::Switch,
    ThingKind::SwitchLink,
    ThingKind::Port,
    ThingKind::Storage,
    ThingKind::Vlan,
    ThingKind::Link,
    ThingKind::Qdevice,
];

/// Simulate a failure, or rank all single failures
///
/// Shows what happens to guests, networks and quorum if all that you name fails at once. Without names, ranks nodes,
/// switches, cables, storages and the QDevice by the guests that their failure hurts. Nothing is touched. The exit code
/// says only if the simulation ran.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate what-if
  quorate what-if --depth 2 --all
  quorate what-if pve-03
  quorate what-if sw-a --hang
  quorate what-if pve-03/eno1 pve-04/eno1 --json

Below the outcome, `-` marks a consequence and `?` marks missing information.

Exit codes:
   0  the failure was simulated
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster or thing, or facts are missing
  64  wrong usage")]
pub(crate) struct Args {
    /// Nodes, switches, ports (pve-03/eno1), storages, VLANs, corosync links (link1), qdevice, or the link between two switches (sw-a/sw-b)
    #[arg(value_name = "THING")]
    targets: Vec<String>,
    /// The switches and ports hang: links stay up, but no traffic passes
    #[arg(long, requires = "targets", conflicts_with_all = ["depth", "all"])]
    hang: bool,
    /// With 2, also rank pairs that are worse than either failure alone
    #[arg(long, value_name = "1|2", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2), conflicts_with = "targets")]
    pub(super) depth: u8,
    /// List all failures, not only the worst
    #[arg(long, conflicts_with = "targets")]
    pub(super) all: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterArg,
    #[command(flatten)]
    pub(super) client_args: ClientArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    answer::print(simulate_and_render(args), args.output.json)
}

fn simulate_and_render(args: &Args) -> Result<String, ClientError> {
    if args.targets.is_empty() {
        return risks::fetch_and_render(args);
    }

    let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;
    let mut failures = Vec::new();
    for part in targets::resolve_parts(&client, &args.targets, &KINDS)? {
        failures.push(v1::Failure {
            is_mute: args.hang && matches!(part, Part::Switch(_) | Part::Interface(_)),
            part: Some(part),
        });
    }

    let request = v1::WhatIfRequest {
        cluster: args.cluster.name.clone(),
        failures,
    };
    let simulation = client.call(QueryClient::what_if, &request)?;
    let width = terminal::width();
    Ok(args
        .output
        .format(&simulation, || render_simulation(&simulation, width)))
}

fn render_simulation(simulation: &v1::WhatIfResponse, width: Option<usize>) -> String {
    let premise = format!("Simulation: {}", terminal::escape(&simulation.premise));
    let mut text = terminal::wrap(&premise, 2, width);

    let worst = simulation.worst();
    let result = format!("Result: {}", simulation.rank().label_with_worst(worst));
    text += &terminal::styled(rank_style(worst), &result, 2, width);
    text += &block::to_text(&[Row::new("harm", [simulation.harm.clone()])], 2, width);

    for line in &simulation.explanation {
        text += &terminal::wrap(&format!("  - {}", terminal::escape(line)), 4, width);
    }
    for line in &simulation.unknowns {
        text += &terminal::wrap(&format!("  ? {}", terminal::escape(line)), 4, width);
    }
    text + &terminal::render_list("Not checked", &simulation.not_checked, width)
}

fn rank_style(rank: v1::Rank) -> anstyle::Style {
    match rank {
        v1::Rank::Unspecified => terminal::BAD,
        known => node_table::symbol_style(Some(Symbol::of_rank(known))),
    }
}
