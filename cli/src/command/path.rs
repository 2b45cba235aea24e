//! `quorate path`: the hops between two nodes, or from a guest to its storage.

use std::process::ExitCode;

use proto::v1;
use views::network_layout::{self, Line, Tone};

use crate::client::{Client, ClientArgs, ClientError, ClusterArg};
use crate::command::network_table::{line, table};
use crate::{answer, terminal};

/// Trace the path between two nodes, or from a guest to its storage
///
/// Shows each hop, the smallest MTU, what is redundant and what is broken. The path follows from what the nodes
/// report; no packet is sent. The exit code says only if the collector answered.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate path pve-01 pve-03
  quorate path vm:102
  quorate path pve-03 nas --json | jq '.paths[0].mtu_bytes'

Exit codes:
   0  the collector answered
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster, node, guest or storage
  64  wrong usage")]
pub(crate) struct Args {
    /// A node, or a guest: 102, vm:102 or ct:102
    from: String,
    /// A node or a storage; for a guest, a storage [default: all storages of FROM]
    to: Option<String>,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    answer::give(ask(args), args.json)
}

fn ask(args: &Args) -> Result<String, ClientError> {
    let request = v1::GetPathRequest {
        cluster: args.cluster.name.clone(),
        source: args.from.clone(),
        destination: args.to.clone().unwrap_or_default(),
    };
    let traced = Client::new(&args.client_args)?.path(&request)?;
    Ok(if args.json {
        answer::to_line(&traced)
    } else {
        render(&traced, terminal::width())
    })
}

fn render(traced: &v1::GetPathResponse, width: Option<usize>) -> String {
    if traced.paths.is_empty() {
        let words = format!("{}: no path is known", traced.title);
        return line(&Line::new(words, Tone::Unknown), "", width);
    }
    let mut text = line(&Line::plain(&traced.title), "", width);
    for path in network_layout::paths(&traced.paths) {
        text += &table(&path, width);
    }
    let limits =
        "Not checked: the inside of switches, routers and servers, and the links between them.";
    text + "\n" + &terminal::wrap(limits, 2, width)
}
