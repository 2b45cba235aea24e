//! The health of the QDevice. Each node gets its vote by itself.

use facts::name::list::listed;
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::witness;
use crate::element::Element;
use crate::world::qdevice::votes;

impl Health<'_> {
    /// Names the nodes that get the QDevice's vote.
    pub(super) fn qdevice_status(&self) -> Status {
        if !self.has_qdevice() {
            return self.absent_if_read(Family::CorosyncConf);
        }
        if self.faults_on(&Element::Qdevice).next().is_some() {
            return Status::without_evidence();
        }

        let voted = self.world.nodes.iter().filter(|node| votes(node) > Some(0));
        match Vec::from_iter(voted.map(|node| node.name())).as_slice() {
            [] => Status::new(State::Unknown, "no node reports its vote"),
            nodes => Status::new(State::Working, format!("votes for {}", listed(nodes))),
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
