//! `quorate check`: asks whether an action is safe.

use std::process::ExitCode;

use judge::gate;
use judge::rule;
use proto::v1;
use views::convert::IntoMessage;

use super::action::ActionArg;
use crate::client::{Client, ClientArgs, ClientError, ClusterArg, own_node};
use crate::direct::{DirectError, Survey};
use crate::{answer, exit, terminal, verdict_output};

const NOT_CHECKED: &str = "  Nothing was checked, so do not reboot yet. If you cannot wait, run `quorate check --local` on the node that you want to reboot.";

/// Say if it is safe to reboot a node: GO, WARN, NO-GO or UNKNOWN
///
/// It also judges a switch or a corosync network. Several nodes are judged as if all of them went down at once.
///
/// It reserves nothing: another operator can get GO, too. `quorate maintenance begin` reserves.
#[derive(Debug, clap::Args)]
#[command(group = exit::zero_means_go(), after_help = "\
Examples:
  quorate check              on a node: this one
  quorate check pve-03
  quorate check pve-03 --action upgrade --json
  quorate check --switch sw-a
  quorate check pve-03 && ssh pve-03 reboot
  quorate check --local

The first line is the answer. Below it is a line each for quorum, network and storage, guests, and the
node's return, the most serious first.

Exit codes (like Nagios plugins):
   0  GO
   1  WARN
   2  NO-GO
   3  UNKNOWN: no collector answers, there is no such node, or facts are missing
  64  wrong usage")]
pub(crate) struct Args {
    /// The nodes; on a node it can be left out, and means this one
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// Ask only this node, for when the collector is down. The answer is WARN at best
    #[arg(long, conflicts_with_all = ["nodes", "switch", "network", "cluster", "identity", "collector"])]
    local: bool,
    /// What you want to do with the nodes
    #[arg(long, value_enum, default_value_t = ActionArg::Reboot)]
    action: ActionArg,
    /// A switch to take down, by name or chassis id
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    switch: Vec<String>,
    /// A corosync network to take down: link N of all nodes
    #[arg(long, value_name = "LINK", value_delimiter = ',')]
    network: Vec<u32>,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(mut args: Args) -> ExitCode {
    if !args.local && args.nodes.is_empty() && args.switch.is_empty() && args.network.is_empty() {
        match own_node::here() {
            Some(node) => args.nodes.push(node.as_str().to_owned()),
            None => {
                terminal::print_error(
                    "this machine is not a node: name one, as in `quorate check pve-03`",
                );
                return ExitCode::from(exit::USAGE);
            }
        }
    }
    let output = |verdict: v1::Verdict| {
        let text = if args.json {
            answer::to_line(&verdict)
        } else {
            verdict_output::render(&verdict, terminal::width())
        };
        (verdict_output::code(&verdict), text)
    };
    if args.local {
        return answer::give_coded(check_own_node(args.action).map(output), args.json);
    }
    match ask(&args) {
        Err(error @ ClientError::Unreachable { .. }) if !args.json => {
            let advice = terminal::wrap(NOT_CHECKED, 2, terminal::width());
            answer::give_with(exit::UNKNOWN, &(answer::unknown(&error, false) + &advice))
        }
        verdict => answer::give_coded(verdict.map(output), args.json),
    }
}

fn check_own_node(action: ActionArg) -> Result<v1::Verdict, DirectError> {
    let (name, survey) = (own_node::name()?, Survey::of_own_node()?);
    let scene = survey.scene();
    let found = rule::findings(&scene);
    Ok(gate::check_local(&scene, &found, &name, action.into()).into_message())
}

fn ask(args: &Args) -> Result<v1::Verdict, ClientError> {
    let request = v1::CheckRequest {
        cluster: args.cluster.name.clone(),
        nodes: args.nodes.clone(),
        action: args.action.on_the_wire(),
        switches: args.switch.clone(),
        networks: args.network.clone(),
        is_watch: false,
    };
    Client::new(&args.client_args)?.check(&request)
}
