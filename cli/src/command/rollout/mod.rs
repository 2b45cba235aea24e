//! `quorate rollout`: shows, runs and changes the update of a whole cluster.

mod evacuation;
mod login;
mod own_host;
mod plan;
mod run;
mod upgrade;

use std::process::ExitCode;

use clap::Subcommand;
use proto::v1;

use crate::client::{ChecksClient, Client, ClientArgs, ClusterArg};
use crate::outcome;
use crate::render::answer::OutputArgs;
use crate::render::{answer, terminal};

/// Update all nodes, one at a time; alone, show the plan or the progress
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate rollout
  quorate rollout run
  quorate rollout skip pve-05 --reason 'waits for a new disk'

A node is done when it is back and healthy on the new versions.
The rollout ends by itself after the last node.

Exit codes:
   0  shown, or DONE; this is no verdict, `quorate check` gives one
   2  REFUSED
   3  UNKNOWN: no collector answers, or there is no such node
Wrong usage exits 64. `run` has its own codes.")]
#[command(mut_arg("json", |arg| arg.global(true)))]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<RolloutCommand>,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Subcommand)]
enum RolloutCommand {
    Run(run::RunArgs),
    /// Leave nodes out of the open rollout
    Skip {
        /// The nodes
        #[arg(value_name = "NODE", required = true)]
        nodes: Vec<String>,
        /// Why
        #[arg(long)]
        reason: String,
    },
    /// Close the rollout before all nodes are done
    Cancel {
        /// Why
        #[arg(long)]
        reason: String,
    },
}

pub(crate) fn run(args: &Args) -> ExitCode {
    use v1::RolloutChange::{Cancel, Skip};
    match &args.what {
        None => show_rollout(args),
        Some(RolloutCommand::Run(options)) => run::run(args, options),
        Some(RolloutCommand::Skip { nodes, reason }) => change_rollout(args, Skip, nodes, reason),
        Some(RolloutCommand::Cancel { reason }) => change_rollout(args, Cancel, &[], reason),
    }
}

fn show_rollout(args: &Args) -> ExitCode {
    let client = Client::for_cluster(&args.client_args, &args.cluster.name);
    let rollout = client.and_then(|client| client.plan_rollout());

    let width = terminal::width();
    let text = rollout.map(|rollout| {
        args.output.format(&rollout, || match rollout.next {
            Some(_) => plan::render(&rollout, width) + "\nTo update them: quorate rollout run\n",
            None => plan::render(&rollout, width),
        })
    });
    answer::print(text, args.output.json)
}

fn change_rollout(
    args: &Args,
    change: v1::RolloutChange,
    nodes: &[String],
    reason: &str,
) -> ExitCode {
    let request = v1::ChangeRolloutRequest {
        cluster: args.cluster.name.clone(),
        change: change.into(),
        nodes: nodes.to_vec(),
        reason: reason.to_owned(),
        must_reboot: false,
    };
    let client = Client::new(&args.client_args);
    let response = client.and_then(|client| client.call(ChecksClient::change_rollout, &request));
    let coded = response.map(|response| {
        let (code, text) = outcome::code_and_text(response.outcome.as_ref());
        (code, args.output.format(&response, || text))
    });
    answer::print_verdict_or_error(coded, args.output.json)
}
