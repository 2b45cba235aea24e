//! The health of the QDevice. Each node gets its vote by itself.

use facts::corosync::Corosync;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::{FreshNode, witness};

/// The reason why a node lacks the QDevice's vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    NotRunning,
    NoVote,
}

/// Returns the votes that the node gets from the QDevice, if corosync lists one.
pub fn votes(node: &FreshNode<'_>) -> Option<u32> {
    node.corosync()?.qdevice.as_ref()?.votes
}

/// Returns why the node lacks the vote, and corosync's flags: `A` alive, `V` voting, `NA` not alive,
/// `NV` not voting, `NR` not registered.
pub fn fault(corosync: &Corosync, is_configured: bool) -> Option<(Fault, &str)> {
    let device = corosync.qdevice.as_ref();

    // Corosync lists a removed device, with no votes to cast, until it restarts.
    let has_nothing_to_cast = device.is_some_and(|device| device.votes_if_cast == Some(0));
    if has_nothing_to_cast && !is_configured {
        return None;
    }

    let text = qdevice_flags(corosync);
    let flags = Vec::from_iter(text.split(',').map(str::trim));
    if flags.contains(&"NA") || (is_configured && flags.contains(&"NR")) {
        return Some((Fault::NotRunning, text));
    }

    let withholds = !has_nothing_to_cast && device.is_some_and(|device| device.votes == Some(0));
    (withholds || flags.contains(&"NV")).then_some((Fault::NoVote, text))
}

/// Returns corosync's flags for the QDevice on this node, such as `A,V,NMW`.
fn qdevice_flags(corosync: &Corosync) -> &str {
    if let Some(flags) = corosync
        .qdevice
        .as_ref()
        .and_then(|device| device.flags.as_ref())
    {
        return flags;
    }
    for member in corosync.members.iter().flatten() {
        if let (Some(true), Some(flags)) = (member.local, &member.qdevice_flags) {
            return flags;
        }
    }

    // Corosync shows no flags at all until the daemon has registered on some node.
    if corosync.qdevice.is_none() && corosync.flags.is_some() {
        "NR"
    } else {
        "none"
    }
}

impl Health<'_> {
    /// Judges the QDevice by which of the reporting nodes get its vote.
    pub(super) fn qdevice_status(&self) -> Status {
        if !self.has_qdevice() {
            return self.absent_if_read(Family::CorosyncConf);
        }

        let (mut with, mut without) = (Vec::new(), Vec::new());
        for node in &self.world.nodes {
            let Some(corosync) = node.corosync() else {
                continue;
            };
            if votes(node) > Some(0) && fault(corosync, true).is_none() {
                with.push(node.name());
            } else {
                without.push(node.name());
            }
        }

        match (with.is_empty(), without.is_empty()) {
            (true, true) => Status::new(State::Unknown, "no node reports its vote"),
            (false, true) => Status::new(State::Working, format!("votes for {}", listed(with))),
            (true, false) => Status::new(State::Broken, format!("no vote for {}", listed(without))),
            (false, false) => {
                Status::new(State::Degraded, format!("no vote for {}", listed(without)))
            }
        }
    }

    /// Whether a QDevice is configured, by the last reports if there are no fresh ones.
    fn has_qdevice(&self) -> bool {
        if let Some(conf) = witness::running_conf(&self.world.nodes) {
            return conf.quorum.device.is_some();
        }

        self.world.nodes.iter().any(|node| votes(node).is_some())
            || self
                .world
                .enrolled()
                .filter_map(|node| node.seen.corosync_conf()?.local.as_ref())
                .any(|conf| conf.quorum.device.is_some())
    }
}
