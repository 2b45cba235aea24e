//! Tries a place with one VM, before the other guests follow.

use std::thread::sleep;

use facts::name::NodeName;

use super::ha_status::{self, HaStatus};
use super::record::Record;
use super::{Evacuation, EvacuationError, GuestId};
use crate::command::maintenance::run::print_status;

/// That is 90 s. The answers must last for 30 s, and an agent reports them every 15 s.
const MAX_POLLS: u32 = 45;

/// Tells what the collector sees.
pub(crate) trait Observer {
    /// Whether the guest gets steady answers on the node. False also if that is not known.
    fn is_answered(&self, guest: GuestId, node: &NodeName) -> bool;
}

impl Evacuation {
    /// Lets a VM of `node` try another node.
    pub(super) fn send_first(
        &self,
        node: &NodeName,
        guest: GuestId,
        to: &NodeName,
        observer: &dyn Observer,
    ) -> Result<(), EvacuationError> {
        if !matches!(guest, GuestId::Vm(_)) {
            return Err(EvacuationError::UnconfirmedRestart { guest });
        }
        // The collector names the guest, so it must be one that this evacuation would move anyway.
        let from = self.proxmox.guests(node)?.node_of(guest).cloned();
        let Some(from) = from.filter(|from| from == node || self.moved_guests().contains(&guest))
        else {
            let (to, why) = (to.clone(), format!("it is no longer on {node}"));
            return Err(EvacuationError::NotMoved { guest, to, why });
        };

        if from != *to {
            if to != node {
                self.record_move(node, guest, &from, to)?;
            }
            self.move_guest(guest, &from, to)?;
        }
        if self.wait_for_answers(guest, to, observer) {
            return Ok(());
        }

        if from != *to {
            self.move_guest(guest, to, &from)?;
        }
        let to = to.clone();
        Err(EvacuationError::Unanswered { guest, to })
    }

    /// Lets the recorded VMs without HA try their rebooted node. Returns those with HA, which moves
    /// no guest to a node in its maintenance mode.
    pub(super) fn return_first(
        &self,
        record: &Record,
        observer: &dyn Observer,
    ) -> Result<Vec<GuestId>, EvacuationError> {
        let (node, mut with_ha) = (&record.node, Vec::new());
        for moved in &record.moves {
            let guest = moved.guest;
            if !record.first_back.contains(&guest) {
                continue;
            }

            // A VM that has stopped, or talks no more, could only fail the test.
            let host = self.proxmox.guests(node)?.node_of(guest).cloned();
            if !host.is_some_and(|host| host == *node || observer.is_answered(guest, &host)) {
                continue;
            }

            let status: HaStatus = self.proxmox.read_json(node, ha_status::PATH)?;
            if record.has_set_maintenance && status.manages(guest) {
                with_ha.push(guest);
            } else {
                self.send_first(node, guest, node, observer)?;
            }
        }
        Ok(with_ha)
    }

    /// HA returns all its guests at once. If one of these gets no answers, all leave again.
    pub(super) fn watch_return(
        &self,
        node: &NodeName,
        guests: &[GuestId],
        observer: &dyn Observer,
    ) -> Result<(), EvacuationError> {
        for &guest in guests {
            self.move_guest_back(node, guest)?;
            if !self.wait_for_answers(guest, node, observer) {
                self.enter_ha_maintenance(node)?;
                let to = node.clone();
                return Err(EvacuationError::Unanswered { guest, to });
            }
        }
        Ok(())
    }

    fn wait_for_answers(&self, guest: GuestId, node: &NodeName, observer: &dyn Observer) -> bool {
        print_status(&format!(
            "waiting up to 90 s for {guest} to get answers on {node}"
        ));
        for _ in 0..MAX_POLLS {
            if observer.is_answered(guest, node) {
                return true;
            }
            sleep(self.poll_interval);
        }
        false
    }
}
