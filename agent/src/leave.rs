//! `quorate-agent leave`: forgets an enrolment of this node, or ends the invitation to the other nodes.

use std::process::ExitCode;

use anyhow::bail;

use crate::exit::finish;
use crate::identity::enrolled::NodeEnrolment;
use crate::identity::join_file::{self, JoinFile};
use crate::identity::node_paths::{NodePaths, PathArgs};
use crate::join::{day, first_address};

/// Leaves a collector; with --cluster, ends the invitation to the other nodes
///
/// Deletes the key and the certificate on this node. The collector shows the node as silent until you run
/// `quorate-collector node revoke`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The collector's id, or a prefix of it; needed only if this node has several collectors
    #[arg(value_name = "COLLECTOR")]
    collector: Option<String>,
    /// Remove the invitation from /etc/pve; this node and those that joined stay enrolled
    #[arg(long)]
    cluster: bool,
    #[command(flatten)]
    place: PathArgs,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    finish(leave(args))
}

pub(crate) fn leave(args: &Args) -> anyhow::Result<Vec<String>> {
    if args.cluster {
        end_invitation(args)
    } else {
        forget(args)
    }
}

fn end_invitation(args: &Args) -> anyhow::Result<Vec<String>> {
    let place = args.place.open("leave --cluster")?;
    let collector = match &args.collector {
        Some(begin) => Some(one_of(&NodeEnrolment::all(&place.state_dir)?, begin)?.collector_id),
        None => None,
    };
    let removed = join_file::remove(&place.host(), collector.as_deref())?;
    Ok(vec![if removed {
        "The invitation is removed. Nodes that joined stay enrolled. A copy of its token works until it expires; \
         to stop that, run `quorate-collector token revoke`."
            .to_owned()
    } else {
        "Nothing to do: there is no such invitation.".to_owned()
    }])
}

fn forget(args: &Args) -> anyhow::Result<Vec<String>> {
    let place = args.place.open("leave")?;
    let all = NodeEnrolment::all(&place.state_dir)?;
    let enrolled = match (&args.collector, all.as_slice()) {
        (Some(begin), _) => one_of(&all, begin)?,
        (None, []) => {
            return Ok(vec!["Nothing to do: this node is not enrolled.".to_owned()]);
        }
        (None, [one]) => one.clone(),
        (None, _) => bail!("say which collector to leave: {}", list(&all)),
    };
    enrolled.forget()?;
    let mut lines = vec![format!(
        "{} left the collector at {}. If the agent runs, restart it: `systemctl restart quorate-agent`. The \
         certificate stays valid until {}; to revoke it: `quorate-collector node revoke {}`.",
        enrolled.node,
        first_address(&enrolled),
        day(enrolled.not_after()),
        enrolled.node
    )];
    lines.extend(still_invited(&place, &enrolled));
    Ok(lines)
}

/// The timer would take it back.
fn still_invited(place: &NodePaths, enrolled: &NodeEnrolment) -> Option<String> {
    let file = JoinFile::read(&place.host()).ok().flatten()?;
    let invites = |one: &join_file::StandingInvitation| one.collector == enrolled.collector_id;
    file.collectors.iter().any(invites).then(|| {
        "This node will join again, because /etc/pve still has the invitation. To prevent that, run \
         `quorate-agent leave --cluster` or `systemctl disable --now quorate-agent-join.timer`."
            .to_owned()
    })
}

fn one_of(all: &[NodeEnrolment], begin: &str) -> anyhow::Result<NodeEnrolment> {
    let begins = |one: &&NodeEnrolment| !begin.is_empty() && one.collector_id.starts_with(begin);
    let mut found = all.iter().filter(begins);
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one.clone()),
        (Some(_), Some(_)) => bail!("several collector ids begin with {begin}: {}", list(all)),
        (None, _) if all.is_empty() => bail!("this node is not enrolled with any collector"),
        (None, _) => bail!(
            "this node is not enrolled with {begin}, only with {}",
            list(all)
        ),
    }
}

fn list(all: &[NodeEnrolment]) -> String {
    let all: Vec<_> = all
        .iter()
        .map(|one| format!("{} ({})", one.collector_id, first_address(one)))
        .collect();
    all.join(", ")
}
