//! `quorate status`: the cluster at a glance: votes, what is wrong, links, bonds, nodes.

mod links;
mod nodes;
mod store;
mod table;

use std::process::ExitCode;

use proto::json;

use crate::client::{Client, ClientArgs, ClientError};
use crate::command::doctor;
use crate::{answer, direct, exit, terminal};

/// The line width used when the output goes to a file or a pipe.
const NO_TERMINAL: usize = 80;

/// Show the cluster at a glance; `quorate` alone does the same
///
/// Shows votes, open incidents, corosync links, bonds, and faults of Quorate itself. Missing or old data
/// shows as unknown. In the link matrix, each row shows which other nodes that node hears. The exit code says
/// only if the collector answered.
///
/// If no collector answers, root on a node gets the faults that this node finds in itself.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate status
  quorate status --cluster pve --json | jq '.clusters[0].votes[0].spare_votes'
  watch -n 5 quorate status

Exit codes:
   0  the collector answered
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster
  64  wrong usage")]
pub(crate) struct Args {
    /// Only this cluster, by name or id
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let answer = ask(args);
    let is_unanswered = matches!(
        answer,
        Err(ClientError::Unreachable { .. } | ClientError::NoIdentity { .. })
    );
    if is_unanswered
        && !args.json
        && direct::is_node()
        && let Ok(faults) = doctor::own_faults()
    {
        let code = answer::give_with(exit::UNKNOWN, &faults.text);
        // Advice about the collector would lead away from a node that is itself cut off.
        if faults.is_critical {
            return code;
        }
    }
    answer::give(answer, args.json)
}

fn ask(args: &Args) -> Result<String, ClientError> {
    let cluster = args.cluster.as_deref().filter(|name| !name.is_empty());
    let answered = Client::new(&args.client_args)?.status(cluster, false)?;
    Ok(if args.json {
        json::to_line(&answered)
    } else {
        table::render_status(&answered, terminal::width().unwrap_or(NO_TERMINAL))
    })
}
