//! Enrols this node with a collector, using an address and a token, and stores the result on disk.

use std::path::Path;

use jiff::Timestamp;

use super::enrolled::{ENROLMENT, EnrolledError, NodeEnrolment};
use super::enrolment_client::{ExchangeError, Invitation, MachineProofs, enrol};
use super::membership::ClusterMembership;
use super::{machine, request};
use crate::host::Host;

/// The enrolment after joining, either new or existing.
#[derive(Debug)]
pub(crate) enum JoinOutcome {
    Now(NodeEnrolment),
    /// No request was sent, because the node has a valid certificate from that collector.
    Already(NodeEnrolment),
}

/// Enrols this node. The answer is stored only after all of it is validated.
pub(crate) async fn join(
    host: &Host,
    state_dir: &Path,
    member: &ClusterMembership,
    invitation: &Invitation,
    replace: bool,
    now: Timestamp,
) -> Result<JoinOutcome, ExchangeError> {
    let known = match NodeEnrolment::load(state_dir) {
        // `--replace` repairs a damaged enrolment.
        Err(_) if replace => None,
        known => known?,
    };
    let former = known
        .as_ref()
        .filter(|known| known.trusts(invitation.token.ca()));
    let is_valid = |known: &&NodeEnrolment| known.is_good_in(&member.cluster, now);
    if let Some(known) = former.filter(is_valid).filter(|_| !replace) {
        return Ok(JoinOutcome::Already(known.clone()));
    }
    // Name the current collector in the request while the enrolment is valid, so that any other
    // collector refuses this node.
    let collector = known
        .as_ref()
        .filter(is_valid)
        .map(|known| &known.authority);
    let dir = state_dir.join(ENROLMENT);
    let request = request::pending_key(&dir, &invitation.token).map_err(EnrolledError::from)?;
    let request = request.map_err(|source| ExchangeError::Key { source })?;
    let ca = invitation.token.ca();
    let proofs = MachineProofs {
        machine: machine::prove(host, member, &ca, &request.der),
        former: former.and_then(|known| machine::prove_former(known, member, &ca, &request.der)),
    };
    let announced = proofs.machine.as_ref();
    let announced = announced.map(|_| machine::announce(host, &member.node, &request.der));
    let answer = enrol(invitation, member, request, proofs, collector, now).await;
    if let Some(Ok(())) = announced {
        // Ignore errors: a leftover announcement file is harmless and is overwritten next time.
        let _ = machine::withdraw(host, &member.node);
    }
    let kept = match (answer, announced) {
        (Err(ExchangeError::NotNow { why }), Some(Err(source))) => {
            return Err(ExchangeError::NotAnnounced { why, source });
        }
        (answer, _) => answer?,
    };
    let enrolled = NodeEnrolment::store(state_dir, &kept)?;
    request::answered(&dir).map_err(EnrolledError::from)?;
    Ok(JoinOutcome::Now(enrolled))
}

#[cfg(test)]
mod tests;
