//! `/etc/pve/priv/quorate/join.json`: the invitation that one node writes for the rest of its
//! cluster. Proxmox VE replicates the file.
//!
//! The token is valid only for the names in the cluster's corosync.conf, once each. While the
//! cluster is quorate, an agent requests a new token when:
//!
//! - half of the old token's lifetime has passed,
//! - the node list in corosync.conf has changed, so that nodes added later can enrol too, or
//! - the collector was restored and may not know the token.
//!
//! A removed file (`quorate-agent leave --cluster`) is not recreated.

use facts::corosync::Corosync;
use facts::identity::ClusterId;
use facts::name::NodeName;
use jiff::Timestamp;
use proto::token::{BadToken, Fingerprint, JoinToken};
use serde::{Deserialize, Serialize};
use tokio::task::JoinError;
use tonic::transport::Channel;

use super::enrolled::NodeEnrolment;
use super::enrolment_client::{ClusterToken, ExchangeError, cluster_token, connect_enrolled};
use crate::host::{Edit, Host, HostError};

const PATH: &str = "etc/pve/priv/quorate/join.json";

#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinFileError {
    #[error("cannot read the join file")]
    Read(#[source] HostError),
    #[error("cannot change the join file: writing to /etc/pve needs quorum")]
    Write(#[source] HostError),
    #[error(
        "the join file /{PATH} is damaged; recreate it with `quorate-agent join ... --cluster`"
    )]
    Damaged(#[source] serde_json::Error),
    #[error(transparent)]
    Exchange(#[from] ExchangeError),
    #[error("its worker thread crashed")]
    Thread(#[from] JoinError),
}

/// The contents of the join file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JoinFile {
    pub(crate) cluster: ClusterId,
    pub(crate) invitation: StandingInvitation,
}

/// A long-lived invitation from the collector. The token includes the fingerprint of its CA.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StandingInvitation {
    /// The collector's id.
    pub(crate) collector: String,
    /// The HOST:PORT addresses at which the collector accepts enrolments, in the order to try.
    pub(crate) enrolment_addresses: Vec<String>,
    token: String,
    /// The nodes that the token is valid for.
    nodelist: Vec<NodeName>,
    made_unix_s: i64,
    not_after_unix_s: i64,
    /// The collector's epoch when it created the token. The epoch increases each time the collector
    /// is restored from a backup.
    epoch: u64,
}

/// Omits the secret token from the debug output.
impl std::fmt::Debug for StandingInvitation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Standing({}, ..)", self.collector)
    }
}

impl StandingInvitation {
    pub(crate) fn token(&self) -> Result<JoinToken, BadToken> {
        self.token.parse()
    }

    /// Returns whether `node` can join with this invitation. A newly added node is not listed yet.
    pub(crate) fn invites(&self, node: &NodeName) -> bool {
        self.nodelist.contains(node)
    }

    pub(crate) fn is_over(&self, now: Timestamp) -> bool {
        self.not_after_unix_s <= now.as_second()
    }

    /// Returns whether half of the lifetime has passed, or the node list, CA or epoch has changed.
    fn wants_renewal(
        &self,
        enrolled: &NodeEnrolment,
        nodelist: &[NodeName],
        ca: Option<Fingerprint>,
        now: Timestamp,
    ) -> bool {
        let is_of = |token: &JoinToken| ca.is_none_or(|ca| token.ca() == ca);
        if !self.token().is_ok_and(|token| is_of(&token)) || self.epoch != enrolled.authority.epoch
        {
            return true;
        }
        let life_s = self.not_after_unix_s.saturating_sub(self.made_unix_s);
        self.nodelist != nodelist || self.made_unix_s.saturating_add(life_s / 2) <= now.as_second()
    }
}

impl JoinFile {
    /// Reads the join file. Returns `None` if it does not exist.
    pub(crate) fn read(host: &Host) -> Result<Option<Self>, JoinFileError> {
        let text = host.read(PATH).map_err(JoinFileError::Read)?;
        let parsed = text.map(|text| serde_json::from_str(&text.text));
        parsed.transpose().map_err(JoinFileError::Damaged)
    }

    fn to_edit(&self) -> Edit {
        // Serialising strings and numbers cannot fail. If it does, leave the file unchanged.
        serde_json::to_vec_pretty(self).map_or(Edit::Leave, Edit::Write)
    }
}

/// The result of checking the join file for renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RenewalOutcome {
    /// The cluster is not known to be quorate.
    NotQuorate,
    /// There is no invitation from this collector, so there is nothing to renew.
    NoInvitation,
    /// The invitation does not need renewal yet.
    NotYet,
    Until(Timestamp),
}

/// Requests an invitation for `nodelist` from the collector.
pub(crate) async fn ask(
    enrolled: &NodeEnrolment,
    nodelist: &[NodeName],
    now: Timestamp,
) -> Result<StandingInvitation, JoinFileError> {
    let (address, channel) = connect_enrolled(enrolled, now).await?;
    let token = cluster_token(channel, &address, nodelist).await?;
    Ok(standing(enrolled, token, nodelist, now))
}

/// Writes the join file and returns when the invitation expires.
pub(crate) fn put(
    host: &Host,
    cluster: &ClusterId,
    invitation: StandingInvitation,
) -> Result<Timestamp, JoinFileError> {
    let until = Timestamp::from_second(invitation.not_after_unix_s).unwrap_or(Timestamp::MAX);
    let file = JoinFile {
        cluster: cluster.clone(),
        invitation,
    };
    let put = host.edit(PATH, move |_| (file.to_edit(), until));
    put.map_err(JoinFileError::Write)
}

/// Removes the join file. Returns `false` if there was none.
pub(crate) fn remove(host: &Host) -> Result<bool, JoinFileError> {
    let removed = host.edit(PATH, |text| match text {
        Some(_) => (Edit::Remove, true),
        None => (Edit::Leave, false),
    });
    removed.map_err(JoinFileError::Write)
}

/// Renews this collector's invitation if it is due.
///
/// The running agent calls this periodically. If nothing is due, it only reads the file. `ca` is
/// the CA of the certificate that the collector presented on `channel`, if known.
pub(crate) async fn renew_join_file(
    host: Host,
    channel: Channel,
    enrolled: &NodeEnrolment,
    (corosync, nodelist): (&Corosync, &[NodeName]),
    ca: Option<Fingerprint>,
    now: Timestamp,
) -> Result<RenewalOutcome, JoinFileError> {
    if nodes_before(corosync).is_none() {
        return Ok(RenewalOutcome::NotQuorate);
    }
    let read = move || (JoinFile::read(&host), host);
    let (file, host) = tokio::task::spawn_blocking(read).await?;
    let file = file?.filter(|file| file.cluster == enrolled.cluster);
    let invitation = file.map(|file| file.invitation);
    match invitation.filter(|invitation| invitation.collector == enrolled.authority.collector) {
        None => return Ok(RenewalOutcome::NoInvitation),
        Some(standing) if !standing.wants_renewal(enrolled, nodelist, ca, now) => {
            return Ok(RenewalOutcome::NotYet);
        }
        Some(_) => {}
    }
    let address = enrolled.addresses.first().map_or("", String::as_str);
    let token = cluster_token(channel, address, nodelist).await?;
    let new = standing(enrolled, token, nodelist, now);
    tokio::task::spawn_blocking(move || swap(&host, new)).await?
}

/// Replaces the old invitation, unless it was removed meanwhile.
fn swap(host: &Host, new: StandingInvitation) -> Result<RenewalOutcome, JoinFileError> {
    let until = Timestamp::from_second(new.not_after_unix_s).unwrap_or(Timestamp::MAX);
    let done = host.edit(PATH, move |text| {
        let file = text.and_then(|text| serde_json::from_str::<JoinFile>(text).ok());
        let Some(mut file) = file.filter(|file| file.invitation.collector == new.collector) else {
            return (Edit::Leave, RenewalOutcome::NoInvitation);
        };
        file.invitation = new;
        (file.to_edit(), RenewalOutcome::Until(until))
    });
    done.map_err(JoinFileError::Write)
}

fn standing(
    enrolled: &NodeEnrolment,
    token: ClusterToken,
    nodelist: &[NodeName],
    now: Timestamp,
) -> StandingInvitation {
    let ClusterToken {
        token,
        not_after,
        enrolment_addresses,
    } = token;
    StandingInvitation {
        collector: enrolled.authority.collector.clone(),
        enrolment_addresses,
        token,
        nodelist: nodelist.to_vec(),
        made_unix_s: now.as_second(),
        not_after_unix_s: not_after.as_second(),
        epoch: enrolled.authority.epoch,
    }
}

/// Returns the number of cluster members with a lower node id than this node. Returns `None` unless
/// this node is known to be in a quorate cluster.
///
/// Nodes with lower ids try to renew the file first, because one renewal is enough.
pub(crate) fn nodes_before(corosync: &Corosync) -> Option<u32> {
    let own = corosync
        .node_id
        .filter(|_| corosync.quorate == Some(true))?;
    let members = corosync.members.as_deref()?;
    members.iter().find(|member| member.node_id == own)?;
    let before = members.iter().filter(|member| member.node_id < own);
    u32::try_from(before.count()).ok()
}

#[cfg(test)]
mod tests;
