//! Enrols this node with a collector, using an address and a token, and stores the result on disk.

use std::path::Path;

use super::enrolled::{ENROLMENT, EnrolledError, NodeEnrolment};
use super::enrolment_client::{ExchangeError, Invitation, enrol};
use super::membership::ClusterMembership;
use super::request;

/// The enrolment after joining, either new or existing.
#[derive(Debug)]
pub(crate) enum JoinOutcome {
    Now(NodeEnrolment),
    /// No request was sent, because the node has a certificate from that collector.
    Already(NodeEnrolment),
}

/// Enrols this node. The answer is stored only after all of it is validated.
pub(crate) async fn join(
    state_dir: &Path,
    member: &ClusterMembership,
    invitation: &Invitation,
    replace: bool,
) -> Result<JoinOutcome, ExchangeError> {
    let known = match NodeEnrolment::load(state_dir) {
        // `--replace` repairs a damaged enrolment.
        Err(_) if replace => None,
        known => known?,
    };
    // An enrolment from the node's former cluster does not count.
    let known = known.filter(|known| known.about.cluster == member.cluster);
    if let Some(known) = &known
        && known.trusts(invitation.token.ca())
        && known.about.node == member.node
        && !replace
    {
        return Ok(JoinOutcome::Already(known.clone()));
    }

    let dir = state_dir.join(ENROLMENT);
    let request = request::pending_key(&dir, &invitation.token)?;
    // The request names the current collector, so that any other one refuses this node.
    let collector = known.as_ref().map(|known| &known.about.authority);
    let files = enrol(invitation, member, request, collector).await?;

    let enrolled = NodeEnrolment::store(state_dir, &files)?;
    request::remove_pending_keys(&dir).map_err(EnrolledError::from)?;
    Ok(JoinOutcome::Now(enrolled))
}

#[cfg(test)]
mod tests;
