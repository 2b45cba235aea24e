//! Decides whether a joining machine gets the node name that it asks for. It must prove its
//! identity or be approved by an operator.

use std::time::Duration;

use facts::identity::Identity;
use facts::name::NodeName;
use jiff::Timestamp;
use proto::token::Fingerprint;
use rusqlite::{Transaction, params};

use super::approval::{shown, take_approval};
use super::certificate::{revoke, valid_until};
use super::enrolment::{Applicant, NotEnrolled};
use super::machine::{self, NotTheMachine, former_name};
use super::node::{NodeStanding, keep_machine_ca, machine_ca, names, set_standing, standing_of};
use super::rotation::trust;
use super::token::{Token, TokenKind};
use super::{DatabaseContext, IdentityError};

/// How long a node that stopped reporting keeps its name against other machines, to allow for a
/// reboot or an update.
const SILENT_FOR: Duration = Duration::from_secs(30 * 60);
/// How long a node has to reconnect after its name returns to the corosync nodelist, before another
/// machine can take the name.
const BACK_WITHIN: Duration = Duration::from_secs(2 * 60);

/// How many of the cluster's other nodes there are, and how many of them saw a join request
/// announced in `/etc/pve`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Witnesses {
    pub others: usize,
    pub who_saw_it: usize,
    /// The time since the name's current holder last reported, or since the collector started.
    pub holder_silent_for: Duration,
}

/// The agent that currently holds a requested name.
#[derive(Debug, Clone, Copy)]
struct NameHolder {
    is_valid: bool,
    /// The time since the node joined or returned to the nodelist.
    listed_for: Duration,
}

impl Witnesses {
    /// Returns the reason to refuse the name, if any.
    ///
    /// A majority must have seen the request. Taking over another machine's name needs at least two
    /// witnesses, so that one node alone cannot do it.
    fn doubt(self, node: &NodeName, holder: Option<NameHolder>) -> Option<Doubt> {
        let is_majority = self.who_saw_it > self.others / 2;
        let node = node.clone();
        if !is_majority || holder.is_some() && self.who_saw_it < 2 {
            return Some(Doubt::Unseen { node });
        }
        let is_taken = holder.is_some_and(|holder| self.is_kept_by(holder));
        is_taken.then_some(Doubt::Taken { node })
    }

    /// Returns whether the current holder keeps its node name against a new machine. It loses the
    /// name if its certificate is invalid, if it has been silent for too long, or if it has not
    /// reported since the name returned to the nodelist.
    fn is_kept_by(self, holder: NameHolder) -> bool {
        let silent_for = self.holder_silent_for;
        let may_speak = silent_for < holder.listed_for || holder.listed_for < BACK_WITHIN;
        holder.is_valid && may_speak && silent_for < SILENT_FOR
    }
}

/// The reason why a node needs approval to get its name.
#[derive(Debug, thiserror::Error)]
pub enum Doubt {
    #[error("{node} was revoked")]
    Revoked { node: NodeName },
    #[error("cannot verify that this machine is {node}: {why}")]
    OtherMachine { node: NodeName, why: NotTheMachine },
    #[error("too few nodes of its cluster confirm that {node} joins")]
    Unseen { node: NodeName },
    #[error(
        "another machine is enrolled as {node}: if that one stays silent, this one can join in {} min at most", SILENT_FOR.as_secs() / 60
    )]
    Taken { node: NodeName },
}

impl Doubt {
    pub(super) fn node(&self) -> &NodeName {
        match self {
            Self::Revoked { node }
            | Self::OtherMachine { node, .. }
            | Self::Unseen { node }
            | Self::Taken { node } => node,
        }
    }
}

/// Checks that the applicant has proved its identity or was approved.
///
/// An operator's token is enough for a free name, unless the cluster's CA is known and does not
/// certify the machine.
pub(super) fn check_machine(
    changes: &Transaction<'_>,
    token: &Token,
    identity: &Identity,
    applicant: &Applicant,
    now: Timestamp,
) -> Result<(), NotEnrolled> {
    let key = applicant.key.hash();
    if is_revoked(changes, &key)? {
        return Err(NotEnrolled::RevokedKey);
    }
    let node = &applicant.node;
    let known = machine_ca(changes, &applicant.cluster.id)?;
    let check = |known| machine::check(applicant.machine.as_ref(), known, applicant.joining());
    let proven = check(known.as_ref());
    let standing = standing_of(changes, identity)?;
    let is_free = matches!(standing, None | Some(NodeStanding::Removed));
    let is_invited = is_free && token.kind == TokenKind::Join;
    let unseen = match applicant.witnesses {
        Some(witnesses) => witnesses.doubt(node, holder(changes, identity, applicant, now)?),
        None => Some(Doubt::Unseen { node: node.clone() }),
    };
    let is_seen = unseen.is_none();
    let doubt = match proven {
        _ if standing == Some(NodeStanding::Revoked) => Some(Doubt::Revoked { node: node.clone() }),
        _ if is_invited && known.is_none() => None,
        Err(why) => Some(Doubt::OtherMachine {
            node: node.clone(),
            why,
        }),
        Ok(()) if is_invited => None,
        Ok(()) => unseen,
    };
    let shown = shown(&key);
    let has_approval = take_approval(changes, identity, &shown, now)?;
    if let Some(doubt) = doubt
        && !has_approval
    {
        return Err(NotEnrolled::InDoubt { doubt, key: shown });
    }
    // Store the cluster's Proxmox VE CA only from a node that is approved, confirmed by the other
    // nodes, or the first to join.
    let is_first = names(changes, &applicant.cluster.id)?.is_empty();
    match &applicant.machine {
        Some(machine) if (has_approval || is_seen || is_first) && check(None).is_ok() => Ok(
            keep_machine_ca(changes, &applicant.cluster.id, &machine.ca)?,
        ),
        _ => Ok(()),
    }
}

/// Returns the name's current holder, unless that is the applicant's own machine.
fn holder(
    changes: &Transaction<'_>,
    identity: &Identity,
    applicant: &Applicant,
    now: Timestamp,
) -> Result<Option<NameHolder>, IdentityError> {
    let known = names(changes, &applicant.cluster.id)?.into_iter();
    let mut held = known.filter(|(_, standing, _)| *standing != NodeStanding::Removed);
    let held = held.find(|(name, ..)| *name == applicant.node);
    let Some((.., since)) = held else {
        return Ok(None);
    };
    if former(changes, applicant)?.as_ref() == Some(identity) {
        return Ok(None);
    }
    let listed_for = Duration::try_from(now.duration_since(since));
    Ok(Some(NameHolder {
        is_valid: valid_until(changes, identity, now)?.is_some(),
        listed_for: listed_for.unwrap_or_default(),
    }))
}

/// Returns the identity that the applicant's machine had with this collector before.
fn former(
    changes: &Transaction<'_>,
    applicant: &Applicant,
) -> Result<Option<Identity>, IdentityError> {
    let Some(proof) = &applicant.former else {
        return Ok(None);
    };
    let cas = trust(changes)?.cas;
    Ok(former_name(proof, &cas, applicant.joining()))
}

/// Removes the old identity of a renamed or moved machine, so that it is not reported as missing.
pub(super) fn leave_former(
    changes: &Transaction<'_>,
    identity: &Identity,
    applicant: &Applicant,
    now: Timestamp,
) -> Result<(), IdentityError> {
    let former = former(changes, applicant)?;
    let Some(former) = former.filter(|former| former != identity) else {
        return Ok(());
    };
    if standing_of(changes, &former)? == Some(NodeStanding::Enrolled)
        && revoke(changes, &former, "joined under another name", now)? > 0
    {
        set_standing(changes, &former, NodeStanding::Removed, now)?;
        tracing::info!("{former} is {identity} now");
    }
    Ok(())
}

fn is_revoked(changes: &Transaction<'_>, key: &Fingerprint) -> Result<bool, IdentityError> {
    changes
        .query_row(
            "SELECT EXISTS (SELECT 1 FROM certificate WHERE key_hash = ?1 AND revoked_unix_s IS NOT NULL)",
            params![key],
            |row| row.get(0),
        )
        .doing("looking for a revoked key")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_that_stopped_reporting_loses_its_name_to_a_new_machine() {
        let minutes = |minutes: u64| Duration::from_secs(minutes * 60);
        let is_taken = |silent, listed| {
            let witnesses = Witnesses {
                others: 3,
                who_saw_it: 3,
                holder_silent_for: minutes(silent),
            };
            let holder = NameHolder {
                is_valid: true,
                listed_for: minutes(listed),
            };
            let node = NodeName::new("pve-04").unwrap();
            witnesses.doubt(&node, Some(holder)).is_some()
        };
        assert!(is_taken(10, 1000), "it may be installing updates");
        assert!(!is_taken(31, 1000));
        assert!(is_taken(10, 1), "its agent may come back, too");
        assert!(!is_taken(10, 5));
    }
}
