//! `quorate check`: asks whether an action is safe.

use std::process::ExitCode;

use judge::check;
use judge::rule;
use proto::v1::{self, ThingKind};
use views::convert::IntoMessage;

use super::action::ActionArg;
use super::targets;
use crate::client::{Client, ClientArgs, ClientError, ClusterArg, own_node};
use crate::direct::{DirectError, Survey};
use crate::exit;
use crate::render::answer::OutputArgs;
use crate::render::{answer, terminal, verdict};

const NOT_CHECKED: &str = "  Nothing was checked, so do not reboot yet. If you cannot wait, run `quorate check --local` on the node that you want to reboot.";

/// Say if it is safe to reboot a node: GO, WARN, NO-GO or UNKNOWN
///
/// It also judges a switch or a corosync link. Several things are judged as if all of them went down at once.
///
/// It reserves nothing: another operator can get GO, too. `quorate maintenance begin` reserves.
#[derive(Debug, clap::Args)]
#[command(group = exit::zero_means_go(), after_help = "\
Examples:
  quorate check              on a node: this one
  quorate check pve-03
  quorate check pve-03 --action upgrade --json
  quorate check sw-a
  quorate check pve-03 && ssh pve-03 reboot
  quorate check --local

The first line is the answer, with the worst harm. Below it are its cause and the step to take first.
A GO has a line each for quorum, network and storage, guests, and the node's return.

Exit codes (like Nagios plugins):
   0  GO
   1  WARN
   2  NO-GO
   3  UNKNOWN: no collector answers, a name is unknown or ambiguous, or facts are missing
  64  wrong usage")]
pub(crate) struct Args {
    /// Nodes, switches or corosync links (link1) [default: this node]
    #[arg(value_name = "THING")]
    targets: Vec<String>,
    /// Ask only this node, for when the collector is down. The answer is WARN at best
    #[arg(long, conflicts_with_all = ["targets", "cluster", "identity", "collector"])]
    local: bool,
    /// What you want to do with the nodes
    #[arg(long, value_enum, default_value_t = ActionArg::Reboot)]
    action: ActionArg,
    /// Try the ssh logins for migrations again, as after repairing one
    #[arg(long, conflicts_with = "local")]
    fresh: bool,
    /// Also show all reasons and notes, the evidence, and the checks that passed
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    if !args.local && args.targets.is_empty() && own_node::name_if_agent_runs().is_none() {
        terminal::print_error("this machine is not a node: name one, as in `quorate check pve-03`");
        return ExitCode::from(exit::USAGE);
    }

    let is_json = args.output.json;
    let format = |verdict| exit_code_and_output(args, &verdict);
    if args.local {
        return answer::print_verdict_or_error(check_own_node(args.action).map(format), is_json);
    }

    match ask_collector(args) {
        Err(error @ ClientError::Unreachable { .. }) if !is_json => {
            let mut text = answer::format_unknown(&error, is_json);
            text += &terminal::wrap(NOT_CHECKED, 2, terminal::width());
            answer::print_with_code(exit::UNKNOWN, &text)
        }
        result => answer::print_verdict_or_error(result.map(format), is_json),
    }
}

fn exit_code_and_output(args: &Args, verdict: &v1::Verdict) -> (u8, String) {
    let text = args.output.format(verdict, || {
        verdict::render(verdict, args.verbose, terminal::width())
    });
    (verdict::exit_code(verdict), text)
}

fn check_own_node(action: ActionArg) -> Result<v1::Verdict, DirectError> {
    let name = own_node::node_name()?;
    let survey = Survey::of_own_node()?;

    let scene = survey.scene();
    let findings = rule::findings(&scene);
    Ok(check::check_local(&scene, &findings, &name, action.into()).into_message())
}

fn ask_collector(args: &Args) -> Result<v1::Verdict, ClientError> {
    let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;

    let mut request = if args.targets.is_empty() {
        v1::CheckRequest {
            cluster: client.cluster.clone(),
            nodes: Vec::from_iter(own_node::name_if_agent_runs().map(|node| node.to_string())),
            ..v1::CheckRequest::default()
        }
    } else {
        let kinds = [ThingKind::Node, ThingKind::Switch, ThingKind::Link];
        targets::check_request(&client, &args.targets, &kinds)?
    };

    request.action = args.action.to_proto();
    request.is_fresh = args.fresh;
    client.check(&request)
}
