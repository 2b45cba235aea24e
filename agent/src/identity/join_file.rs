//! `/etc/pve/priv/quorate/join.json`: the invitation that one node leaves for all others of its cluster, which Proxmox VE
//! itself carries to them.
//!
//! Its token is good only for names in the cluster's corosync.conf, for each once. While the cluster is quorate, an agent asks for a
//! new token when half of the old one's life is over, when corosync.conf lists other nodes than it was made for, so that a node that is
//! added next year enrols, too, or when the collector was restored and may not know it. What somebody removed
//! (`quorate-agent leave --cluster`) is not made again.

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

/// The file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JoinFile {
    pub(crate) cluster: ClusterId,
    pub(crate) invitation: StandingInvitation,
}

/// A standing invitation of the collector. The fingerprint of its CA is in the token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StandingInvitation {
    /// The collector's id.
    pub(crate) collector: String,
    /// HOST:PORT of its Enrolment listener, to be tried in this order.
    pub(crate) enrolment_addresses: Vec<String>,
    token: String,
    /// Whom the token is good for.
    nodelist: Vec<NodeName>,
    made_unix_s: i64,
    not_after_unix_s: i64,
    /// The epoch of the collector that made the token: a restored one has a higher one.
    epoch: u64,
}

/// Hides the token.
impl std::fmt::Debug for StandingInvitation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Standing({}, ..)", self.collector)
    }
}

impl StandingInvitation {
    pub(crate) fn token(&self) -> Result<JoinToken, BadToken> {
        self.token.parse()
    }

    /// Whether this node may join by it. A node that was added later is not in the list yet.
    pub(crate) fn invites(&self, node: &NodeName) -> bool {
        self.nodelist.contains(node)
    }

    pub(crate) fn is_over(&self, now: Timestamp) -> bool {
        self.not_after_unix_s <= now.as_second()
    }

    /// Is half of its life over, is it for others than these, or of another CA or epoch than those of now?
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
    /// `None`: there is none.
    pub(crate) fn read(host: &Host) -> Result<Option<Self>, JoinFileError> {
        let text = host.read(PATH).map_err(JoinFileError::Read)?;
        let parsed = text.map(|text| serde_json::from_str(&text.text));
        parsed.transpose().map_err(JoinFileError::Damaged)
    }

    fn to_edit(&self) -> Edit {
        // A struct of texts and numbers can always be written; if not, what is there stays.
        serde_json::to_vec_pretty(self).map_or(Edit::Leave, Edit::Write)
    }
}

/// The state of the join file after a look at it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RenewalOutcome {
    /// The cluster is not known to be quorate.
    NotQuorate,
    /// There is no invitation of this collector, and none is wanted.
    NoInvitation,
    /// It is good for a while.
    NotYet,
    Until(Timestamp),
}

/// Asks the collector for an invitation, and lays it where all nodes of the cluster find it; hands out when it ends.
pub(crate) async fn ask(
    enrolled: &NodeEnrolment,
    nodelist: &[NodeName],
    now: Timestamp,
) -> Result<StandingInvitation, JoinFileError> {
    let (address, channel) = connect_enrolled(enrolled, now).await?;
    let token = cluster_token(channel, &address, nodelist).await?;
    Ok(standing(enrolled, token, nodelist, now))
}

/// Writes the join file; returns when the invitation ends.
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

/// Removes the join file; false if there was none.
pub(crate) fn remove(host: &Host) -> Result<bool, JoinFileError> {
    let removed = host.edit(PATH, |text| match text {
        Some(_) => (Edit::Remove, true),
        None => (Edit::Leave, false),
    });
    removed.map_err(JoinFileError::Write)
}

/// Renews the invitation of this collector if it is time. To be called now and then by the running
/// agent; it asks nobody and reads only the file where there is nothing to do. `ca` signed what the collector showed on
/// this channel, if that is known.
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

/// Puts the new invitation in the place of the old one, if that is still there.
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

/// One node is enough to see to the file, and each leaves it to those with lower ids for a while: the number of them that are
/// together. `None`: quorum or members are not known.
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
