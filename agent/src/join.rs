//! `quorate-agent join`: enrols this node with a collector. A timer runs `join --found`, which uses
//! the invitation that another node of the cluster left in `/etc/pve`.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use facts::identity::ClusterId;
use facts::name::NodeName;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::token::{BadToken, JoinToken};

use crate::exit::finish;
use crate::host::Host;
use crate::identity::enrolled::NodeEnrolment;
use crate::identity::enrolment_client::{ExchangeError, Invitation, with_port};
use crate::identity::join::{JoinOutcome, join};
use crate::identity::join_file::{self, JoinFile, StandingInvitation};
use crate::identity::membership::{ClusterMembership, NodeClaim};
use crate::identity::node_paths::{NodePaths, PathArgs};
use crate::runtime::runtime;

/// The collector's port for nodes that have no certificate yet.
const ENROLMENT_PORT: u16 = 7461;
/// Maximum number of bytes read for a token. Real tokens are much shorter.
const MAX_TOKEN_BYTES: u64 = 4_096;

/// Enrols this node with a collector
///
/// Creates a key, which stays on this node, and uses the token to get a certificate. On Proxmox VE, --cluster puts an
/// invitation into /etc/pve, so that the other nodes join automatically.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The collector, as `quorate-collector token create` shows it; the port is 7461 if none is given
    #[arg(
        value_name = "HOST[:PORT]",
        required_unless_present = "found",
        requires = "invitation"
    )]
    address: Option<String>,
    /// The token from the collector; `-` reads it from standard input
    #[arg(long, value_name = "TOKEN", group = "invitation")]
    token: Option<String>,
    /// Read the token from FILE, to keep it out of the shell history and the process list
    #[arg(long, value_name = "FILE", group = "invitation")]
    token_file: Option<PathBuf>,
    /// Invite the other nodes of this Proxmox VE cluster, too
    #[arg(long)]
    cluster: bool,
    /// This node's name in corosync.conf, if it differs from the host name
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    node: Option<NodeName>,
    /// Without Proxmox VE: the cluster id that the first node printed when it joined
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster_id: Option<ClusterId>,
    /// Get a new certificate even if this node is already enrolled
    #[arg(long)]
    replace: bool,
    /// Join with the invitation in /etc/pve, if there is one; the systemd timer uses this
    #[arg(
        long,
        conflicts_with_all = ["address", "token", "token_file", "cluster", "cluster_id", "replace"]
    )]
    found: bool,
    #[command(flatten)]
    place: PathArgs,
}

fn node_name(text: &str) -> Result<NodeName, String> {
    NodeName::new(text).map_err(|error| error.to_string())
}

fn cluster_id(text: &str) -> Result<ClusterId, String> {
    ClusterId::new(text).map_err(|error| error.to_string())
}

pub(crate) fn run(args: &Args) -> ExitCode {
    finish(joined(args))
}

fn joined(args: &Args) -> anyhow::Result<Vec<String>> {
    match (&args.address, token(args)?) {
        (Some(address), Some(token)) => invited(args, address, &token),
        _ => join_by_file(args),
    }
}

/// Reads the token from the argument, standard input or a file.
fn token(args: &Args) -> anyhow::Result<Option<String>> {
    let claim = match (&args.token, &args.token_file) {
        (Some(token), _) if token != "-" => return Ok(Some(token.clone())),
        (Some(_), _) => {
            first_line(io::stdin()).context("cannot read the token from standard input")?
        }
        (None, Some(file)) => File::open(file)
            .and_then(first_line)
            .with_context(|| format!("cannot read the token in {}", file.display()))?,
        (None, None) => return Ok(None),
    };
    Ok(Some(claim))
}

fn first_line(from: impl Read) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(from.take(MAX_TOKEN_BYTES)).read_line(&mut line)?;
    Ok(line.trim().to_owned())
}

fn join_by_file(args: &Args) -> anyhow::Result<Vec<String>> {
    let place = args.place.open("join")?;
    let say =
        |enrolled: &NodeEnrolment, member: &ClusterMembership| started(&place, enrolled, member);
    let node = args.node.clone();
    by_invitation(&place.host(), &place.state_dir, node, false, say)
}

/// Joins with a token given by the user.
fn invited(args: &Args, address: &str, token: &str) -> anyhow::Result<Vec<String>> {
    let invitation = Invitation {
        token: token.parse::<JoinToken>()?,
        address: with_port(address, ENROLMENT_PORT)?,
    };
    let place = args.place.open("join")?;
    let claim = NodeClaim {
        node: args.node.clone(),
        cluster: args.cluster_id.clone(),
    };
    let host = place.host();
    let member = ClusterMembership::read(&host, &place.state_dir, &claim)?;
    if args.cluster && !member.is_pve {
        bail!(
            "--cluster needs Proxmox VE; without it, run `quorate-agent join --cluster-id {}` on each other node",
            member.cluster
        );
    }
    let runtime = runtime().context("the runtime cannot start")?;
    let now = Timestamp::now();
    let joined = join(
        &host,
        &place.state_dir,
        &member,
        &invitation,
        args.replace,
        now,
    );
    let (enrolled, mut lines) = match runtime.block_on(joined)? {
        JoinOutcome::Now(enrolled) => (enrolled.clone(), started(&place, &enrolled, &member)),
        JoinOutcome::Already(enrolled) => {
            (enrolled.clone(), vec![already_enrolled_message(&enrolled)])
        }
    };
    if args.cluster {
        let asked = join_file::ask(&enrolled, &member.nodelist, Timestamp::now());
        let put = runtime.block_on(asked);
        let put = put.and_then(|standing| join_file::put(&host, &enrolled.cluster, standing));
        let until = put.with_context(|| {
            format!(
                "{} is enrolled, but the other nodes are not invited; run the same command again",
                enrolled.node
            )
        })?;
        lines.push(format!(
            "The other nodes of {} are invited until {}. Install quorate-agent there, and they join within a \
             minute. Running agents renew the invitation; `quorate-agent leave --cluster` ends it.",
            enrolled.cluster_name,
            day(until)
        ));
    }
    Ok(lines)
}

/// Joins with the invitation in `/etc/pve`, if this node has no valid certificate
/// or `force` is set. Returns no lines if there is nothing to do.
pub(crate) fn by_invitation(
    host: &Host,
    state_dir: &Path,
    node: Option<NodeName>,
    force: bool,
    say: impl Fn(&NodeEnrolment, &ClusterMembership) -> Vec<String>,
) -> anyhow::Result<Vec<String>> {
    let Some(file) = JoinFile::read(host)? else {
        return Ok(Vec::new());
    };
    let known = NodeEnrolment::load(state_dir)?;
    let now = Timestamp::now();
    let standing = file.invitation;
    let token = standing.token()?;
    let is_good =
        |known: NodeEnrolment| known.trusts(token.ca()) && known.is_good_in(&file.cluster, now);
    if !force && known.is_some_and(is_good) {
        return Ok(Vec::new());
    }
    let claim = NodeClaim {
        node,
        cluster: Some(file.cluster),
    };
    let member = ClusterMembership::read(host, state_dir, &claim)?;
    if !standing.invites(&member.node) {
        return Ok(vec![format!(
            "{} is not invited yet. An enrolled agent invites it within a minute; then it joins automatically.",
            member.node
        )]);
    }
    let runtime = runtime().context("the runtime cannot start")?;
    let joined = by_standing(host, state_dir, &member, &standing, &token, now);
    Ok(match runtime.block_on(joined)? {
        JoinOutcome::Now(enrolled) => say(&enrolled, &member),
        JoinOutcome::Already(_) => Vec::new(),
    })
}

async fn by_standing(
    host: &Host,
    state_dir: &Path,
    member: &ClusterMembership,
    standing: &StandingInvitation,
    token: &JoinToken,
    now: Timestamp,
) -> anyhow::Result<JoinOutcome> {
    if standing.is_over(now) {
        bail!(
            "the invitation in /etc/pve has expired, because no enrolled node renewed it. Run `quorate-agent \
             join ... --cluster` on any node, or join this node with its own token"
        );
    }
    let mut failed: anyhow::Error = BadToken::Broken.into();
    for address in &standing.enrolment_addresses {
        let invitation = Invitation {
            address: address.clone(),
            token: token.clone(),
        };
        match join(host, state_dir, member, &invitation, true, now).await {
            Ok(joined) => return Ok(joined),
            // Try the next address only if this one was unreachable.
            Err(error @ (ExchangeError::NoAnswer { .. } | ExchangeError::Late { .. })) => {
                failed = error.into();
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(failed)
}

/// Restarts the agent so that it reports to the new collector. Returns the lines to print.
fn started(place: &NodePaths, enrolled: &NodeEnrolment, member: &ClusterMembership) -> Vec<String> {
    let NodeEnrolment {
        node, cluster_name, ..
    } = enrolled;
    let next = if place.restart_agent() {
        "The agent is started."
    } else {
        "Start the agent with `systemctl enable --now quorate-agent`, or restart it if it runs."
    };
    let mut lines = vec![format!(
        "{node} of {cluster_name} is enrolled with the collector at {}. Its certificate is valid until {}, and \
         renews automatically. {next}",
        first_address(enrolled),
        day(enrolled.not_after())
    )];
    if !member.is_pve && member.nodelist.len() > 1 {
        lines.push(format!(
            "On the other nodes of {cluster_name}, add --cluster-id {} to the command: without Proxmox VE a cluster has \
             no id of its own.",
            enrolled.cluster
        ));
    }
    lines
}

fn already_enrolled_message(enrolled: &NodeEnrolment) -> String {
    format!(
        "{} of {} is already enrolled with that collector, at {}, until {}; --replace gets a new certificate.",
        enrolled.node,
        enrolled.cluster_name,
        first_address(enrolled),
        day(enrolled.not_after())
    )
}

pub(crate) fn first_address(enrolled: &NodeEnrolment) -> &str {
    enrolled.addresses.first().map_or("", String::as_str)
}

/// Formats a time in the local time zone.
pub(crate) fn day(when: Timestamp) -> String {
    let when = when.to_zoned(TimeZone::system());
    when.strftime("%Y-%m-%d %H:%M").to_string()
}

#[cfg(test)]
mod tests;
