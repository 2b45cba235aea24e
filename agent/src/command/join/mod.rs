//! `quorate-agent join`: enrols this node with a collector.

use std::io::{self, BufRead as _, BufReader, IsTerminal as _, Read, Write as _};
use std::process::ExitCode;

use anyhow::Context as _;
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use proto::token::JoinToken;

use crate::identity::enrolled::NodeEnrolment;
use crate::identity::enrolment_client::{Invitation, with_port};
use crate::identity::join::{JoinOutcome, join};
use crate::identity::membership::{ClusterMembership, NodeClaim};
use crate::identity::node_paths::{NodePaths, PathArgs};
use crate::process::exit::print_result;
use crate::process::runtime::runtime;

/// The collector's port for nodes that have no certificate yet.
const ENROLMENT_PORT: u16 = 7461;
/// Maximum number of bytes read for a token. Real tokens are much shorter.
const MAX_TOKEN_BYTES: u64 = 4_096;

/// Enrols this node with a collector
///
/// Reads a token from standard input, where other users cannot see it. Creates a key, which stays on this node, and
/// uses the token to get a certificate. `quorate install` does this for a whole cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The collector, as `quorate-collector add token` shows it; the port is 7461 if none is given
    #[arg(value_name = "HOST[:PORT]")]
    address: String,
    /// This node's name in corosync.conf, if it differs from the host name
    #[arg(long, value_name = "NAME", value_parser = |text: &str| NodeName::new(text))]
    node: Option<NodeName>,
    /// Without Proxmox VE: the cluster id that the first node printed when it joined
    #[arg(long, value_name = "ID", value_parser = |text: &str| ClusterId::new(text))]
    cluster_id: Option<ClusterId>,
    /// Get a new certificate even if this node is already enrolled
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    place: PathArgs,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    if io::stdin().is_terminal() {
        // The token can be pasted without the prompt, too.
        let _ = write!(io::stderr(), "Token: ");
    }
    print_result(enrol(args, io::stdin()))
}

fn read_token(input: impl Read) -> anyhow::Result<JoinToken> {
    let mut line = String::new();
    BufReader::new(input.take(MAX_TOKEN_BYTES))
        .read_line(&mut line)
        .context("cannot read the token from standard input")?;
    anyhow::ensure!(
        !line.trim().is_empty(),
        "there is no token on standard input: `quorate-collector add token` prints the whole command"
    );
    Ok(line.trim().parse()?)
}

/// Joins the collector with the token from `input`, and returns the lines to print.
fn enrol(args: &Args, input: impl Read) -> anyhow::Result<Vec<String>> {
    let invitation = Invitation {
        address: with_port(&args.address, ENROLMENT_PORT)?,
        token: read_token(input)?,
    };
    let paths = args.place.open("join")?;
    let claim = NodeClaim {
        node: args.node.clone(),
        cluster: args.cluster_id.clone(),
    };
    let member = ClusterMembership::read(&paths.host(), &paths.state_dir, &claim)?;

    let runtime = runtime().context("the runtime cannot start")?;
    match runtime.block_on(join(&paths.state_dir, &member, &invitation, args.replace))? {
        JoinOutcome::Now(enrolled) => Ok(restart_and_report(&paths, &enrolled, &member)),
        JoinOutcome::Already(enrolled) => Ok(vec![already_enrolled_message(&enrolled)]),
    }
}

/// Restarts the agent so that it reports to the new collector. Returns the lines to print.
fn restart_and_report(
    paths: &NodePaths,
    enrolled: &NodeEnrolment,
    member: &ClusterMembership,
) -> Vec<String> {
    let (node, cluster_name) = (&enrolled.about.node, &enrolled.about.cluster_name);
    let next = if paths.restart_agent() {
        "The agent is started."
    } else {
        "Start the agent with `systemctl enable --now quorate-agent`, or restart it if it runs."
    };
    let mut lines = vec![format!(
        "{node} of {cluster_name} is enrolled with the collector at {}. {next}",
        first_address(enrolled),
    )];
    if !member.is_pve && member.nodelist.len() > 1 {
        lines.push(format!(
            "On the other nodes of {cluster_name}, add --cluster-id {} to the command: without Proxmox VE a cluster has \
             no id of its own.",
            enrolled.about.cluster
        ));
    }
    lines
}

fn already_enrolled_message(enrolled: &NodeEnrolment) -> String {
    format!(
        "{} of {} is already enrolled with that collector, at {}; --replace gets a new certificate.",
        enrolled.about.node,
        enrolled.about.cluster_name,
        first_address(enrolled),
    )
}

pub(crate) fn first_address(enrolled: &NodeEnrolment) -> &str {
    enrolled.about.addresses.first().map_or("", String::as_str)
}

#[cfg(test)]
mod tests;
