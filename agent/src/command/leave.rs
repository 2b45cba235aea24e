//! `quorate-agent leave`: removes the enrolment of this node.

use std::process::ExitCode;

use facts::shell;

use crate::command::join::first_address;
use crate::identity::enrolled::{EnrolledError, NodeEnrolment};
use crate::identity::node_paths::PathArgs;
use crate::process::exit::print_result;

/// Leaves the collector
///
/// Deletes the key and the certificate on this node. The collector shows the node as silent until you run
/// `quorate-collector remove node`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    place: PathArgs,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    print_result(leave(args))
}

pub(crate) fn leave(args: &Args) -> anyhow::Result<Vec<String>> {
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
    Ok(vec![format!(
        "{} left the collector at {}. If the agent runs, restart it: `systemctl restart quorate-agent`. The \
         certificate stays valid; to revoke it: `{}`.",
        enrolled.about.node,
        first_address(&enrolled),
        shell!("quorate-collector remove node {}", enrolled.about.node)
    )])
}
