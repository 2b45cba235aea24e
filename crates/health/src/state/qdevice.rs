//! The health of the QDevice. Each node gets its vote by itself.

use facts::name_list::listed;
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::witness;
use crate::world::qdevice::{fault, votes};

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
