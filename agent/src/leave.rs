//! `quorate-agent leave`: removes the enrolment of this node, or ends the invitation to the other nodes.

use std::process::ExitCode;

use crate::exit::finish;
use crate::identity::enrolled::{EnrolledError, NodeEnrolment};
use crate::identity::join_file::{self, JoinFile};
use crate::identity::node_paths::{NodePaths, PathArgs};
use crate::join::{day, first_address};

/// Leaves the collector; with --cluster, ends the invitation to the other nodes
///
/// Deletes the key and the certificate on this node. The collector shows the node as silent until you run
/// `quorate-collector node revoke`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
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
    let removed = join_file::remove(&place.host())?;
    Ok(vec![if removed {
        "The invitation is removed. Nodes that joined stay enrolled. A copy of its token works until it expires; \
         to stop that, run `quorate-collector token revoke`."
            .to_owned()
    } else {
        "Nothing to do: there is no invitation.".to_owned()
    }])
}

fn forget(args: &Args) -> anyhow::Result<Vec<String>> {
    let place = args.place.open("leave")?;
    let enrolled = match NodeEnrolment::load(&place.state_dir) {
        Ok(Some(enrolled)) => enrolled,
        Ok(None) => return Ok(vec!["Nothing to do: this node is not enrolled.".to_owned()]),
        Err(EnrolledError::Damaged { .. }) => {
            NodeEnrolment::remove(&place.state_dir)?;
            return Ok(vec!["The damaged enrolment is removed.".to_owned()]);
        }
        Err(error) => return Err(error.into()),
    };
    NodeEnrolment::remove(&place.state_dir)?;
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

/// Returns a warning if the join timer would enrol this node again.
fn still_invited(place: &NodePaths, enrolled: &NodeEnrolment) -> Option<String> {
    let file = JoinFile::read(&place.host()).ok().flatten()?;
    (file.invitation.collector == enrolled.authority.collector).then(|| {
        "This node will join again, because /etc/pve still has the invitation. To prevent that, run \
         `quorate-agent leave --cluster` or `systemctl disable --now quorate-agent-join.timer`."
            .to_owned()
    })
}
