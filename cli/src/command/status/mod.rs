//! `quorate status`: the problems and the node table of a cluster, or the health of one target.

mod names;
pub(super) mod problem;
mod store;
mod table;
mod thing;

use std::process::ExitCode;
use std::time::Duration;

use jiff::Timestamp;
use proto::{json, v1};

use crate::client::{Client, ClientArgs, ClientError};
use crate::command::doctor;
use crate::render::answer::OutputArgs;
use crate::render::{answer, terminal};
use crate::{direct, exit};

/// Show the cluster or one thing; `quorate` alone does the same
///
/// Shows the open problems, and a table with the health of each node: its ports under their switches, corosync links,
/// storage, guest networks and guests. The column REBOOT is a preview: run `quorate check` before you reboot.
/// Missing or old data shows as unknown. The exit code says only if the collector answered.
/// `quorate why` has the past problems.
///
/// If no collector answers, root on a node gets the faults that this node finds in itself.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate status
  quorate status pve-03
  quorate status 12
  quorate status --cluster pve --json | jq '.clusters[0].votes[0].spare_votes'
  watch -n 5 quorate status

Exit codes:
   0  the collector answered
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster, an unknown or ambiguous name
  64  wrong usage")]
#[command(mut_arg("json", |arg| arg.help("Print one JSON object instead of a table")))]
pub(crate) struct Args {
    /// A problem to show in full, or a node, guest, switch, port, storage or VLAN to show with its problems
    #[arg(value_name = "THING")]
    pub(super) target: Option<String>,
    /// Print the names of nodes and switches for shell completion, or nothing after one second
    #[arg(long, conflicts_with_all = ["target", "json"])]
    names: bool,
    /// Only this cluster, by name or id
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let cluster = args.cluster.as_deref().unwrap_or_default();
    if args.names {
        return names::run(args.client_args.clone(), cluster.to_owned());
    }
    if let Some(name) = &args.target {
        return answer::print(
            thing::fetch_and_render(args, cluster, name),
            args.output.json,
        );
    }

    let answer = fetch_and_render(args);
    let is_unanswered = matches!(
        answer,
        Err(ClientError::Unreachable { .. } | ClientError::NoIdentity { .. })
    );
    if is_unanswered
        && !args.output.json
        && direct::is_node()
        && let Ok(faults) = doctor::diagnose_own_node()
    {
        let code = answer::print_with_code(exit::UNKNOWN, &faults.text);
        // Advice about the collector would lead away from a node that is itself cut off.
        if faults.is_critical {
            return code;
        }
    }
    answer::print(answer, args.output.json)
}

/// How long the table waits for its verdicts. They are slow when a node hangs, and the table is urgent then.
const VERDICTS_WITHIN: Duration = Duration::from_secs(2);

fn fetch_and_render(args: &Args) -> Result<String, ClientError> {
    let client = Client::new(&args.client_args)?;
    let answer = client.get_status(&v1::GetStatusRequest {
        cluster: args.cluster.clone().unwrap_or_default(),
        with_closed_problems: false,
        with_overview: true,
    })?;
    if args.output.json {
        return Ok(json::to_line(&answer));
    }

    let reboots = match answer.clusters.as_slice() {
        [only] => Some(client.preview_verdicts(&only.id, VERDICTS_WITHIN)),
        _ => None,
    };
    Ok(render(&answer, reboots))
}

/// Formats the status. The table has the column REBOOT only with `reboots`.
pub(super) fn render(
    answer: &v1::GetStatusResponse,
    reboots: Option<v1::PreviewResponse>,
) -> String {
    let text = table::StatusText {
        answer,
        reboots,
        now: Timestamp::now(),
        width: terminal::table_width(),
    };
    text.render()
}
