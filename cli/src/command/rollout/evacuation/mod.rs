//! Empties a node before its update, and restores it afterwards.
//!
//! Each step is recorded before it begins, can be repeated, and is judged by the state of the cluster
//! and not by an exit code.

mod first_move;
mod ha_status;
mod proxmox;
mod record;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::shell;
use facts::text::error_chain;

use crate::command::maintenance::run::{Leftovers, POLL_INTERVAL, print_status};
use crate::command::rollout::login::Ssh;
use crate::ssh::SshError;
pub(super) use first_move::Observer;
use ha_status::HaStatus;
pub(super) use proxmox::GuestId;
use proxmox::{GuestList, Proxmox};
use record::{Process, Record};

/// The rounds of HA's master, 10 s each, after which a request that moves nothing has failed.
const MAX_IDLE_ROUNDS: u32 = 12;

#[derive(Debug, thiserror::Error)]
pub(crate) enum EvacuationError {
    #[error("cannot {action} on {node}")]
    Command {
        node: NodeName,
        action: &'static str,
        source: SshError,
    },
    #[error("cannot understand {what} on {node}")]
    Unreadable { node: NodeName, what: &'static str },
    #[error("{node} is still evacuated, and must be restored first")]
    OtherNode { node: NodeName },
    #[error("{guest} would restart, which the plan did not show")]
    UnconfirmedRestart { guest: GuestId },
    #[error("{guest} was not moved: it needs {wanted_mib} MiB, and {to} has {free_mib} MiB free")]
    NoMemory {
        guest: GuestId,
        to: NodeName,
        wanted_mib: u64,
        free_mib: u64,
    },
    #[error("{guest} did not move to {to}: {why}")]
    NotMoved {
        guest: GuestId,
        to: NodeName,
        why: String,
    },
    #[error("{guest} is {state} after its move to {to}; see the task log")]
    ChangedState {
        guest: GuestId,
        to: NodeName,
        state: String,
    },
    #[error("{guest} is stopped on {node}, and ran before its move; start it, and run this again")]
    Stopped { guest: GuestId, node: NodeName },
    #[error(
        "HA failed to move {id} away from {node}; see the task log. It keeps trying while that node is in maintenance mode"
    )]
    HaFailed { id: String, node: NodeName },
    #[error("HA did not {goal}; see `ha-manager status`")]
    HaStalled { goal: String },
    #[error(
        "{guest} got no answers on {to}, so the other guests stay away; check the switch port and the packet filter of {to}"
    )]
    Unanswered { guest: GuestId, to: NodeName },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Moves a VM from wherever it is, and back if it gets no answers there.
    Try {
        guest: GuestId,
        to: NodeName,
    },
    /// Does nothing in a cluster without HA guests.
    HaMaintenance,
    Migrate {
        guest: GuestId,
        to: NodeName,
    },
    Noout,
}

pub(crate) struct Evacuation {
    proxmox: Proxmox,
    /// The guests that may restart to leave a node, and again to return to it.
    allowed_restarts: RefCell<Vec<(NodeName, GuestId)>>,
    /// A copy of the record in the cluster.
    record: RefCell<Option<Record>>,
    leftovers: Leftovers,
    /// The time limit for one migration, or for one request to HA.
    timeout: Duration,
    poll_interval: Duration,
}

impl Evacuation {
    pub(crate) fn new(leftovers: Leftovers, timeout: Duration) -> Self {
        Self {
            proxmox: Proxmox::new(Ssh::default()),
            allowed_restarts: RefCell::default(),
            record: RefCell::new(None),
            leftovers,
            timeout,
            poll_interval: POLL_INTERVAL,
        }
    }

    /// Reads the record of an earlier run from the first node that answers. From now on, only
    /// these nodes get a login.
    pub(crate) fn load_record(&self, nodes: &[NodeName]) -> Result<(), EvacuationError> {
        self.proxmox.nodes.replace(nodes.to_vec());

        let mut first_error = None;
        for node in nodes {
            match self.proxmox.read_json(node, record::PATH) {
                Ok(record) => {
                    self.cache_record(record);
                    return Ok(());
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    /// Returns the nodes that can get a login or a guest.
    pub(crate) fn nodes(&self) -> Vec<NodeName> {
        self.proxmox.nodes.borrow().clone()
    }

    pub(crate) fn allow_restart(&self, node: &NodeName, guest: GuestId) {
        self.allowed_restarts
            .borrow_mut()
            .push((node.clone(), guest));
    }

    /// Whether the guest may leave the node. A container restarts for that, so it needs a
    /// confirmation.
    pub(crate) fn may_move(&self, node: &NodeName, guest: GuestId) -> bool {
        let allowed = self.allowed_restarts.borrow();
        matches!(guest, GuestId::Vm(_)) || allowed.contains(&(node.clone(), guest))
    }

    /// Returns the node that has to be restored.
    pub(crate) fn evacuated_node(&self) -> Option<NodeName> {
        let record = self.record.borrow();
        record.as_ref().map(|record| record.node.clone())
    }

    pub(crate) fn belongs_to_rollout(&self, number: u64) -> bool {
        let record = self.record.borrow();
        record
            .as_ref()
            .is_some_and(|record| record.rollout == number)
    }

    /// Whether the run that evacuated this node has ended, perhaps without a chance to say so.
    pub(crate) fn is_orphaned(&self, node: &NodeName) -> bool {
        let record = self.record.borrow().clone();
        record.is_some_and(|record| record.node == *node && record.process.has_ended())
    }

    pub(crate) fn guests(&self, node: &NodeName) -> Result<GuestList, EvacuationError> {
        self.proxmox.guests(node)
    }

    /// Waits for the moves that an earlier run has begun. The node gets NO-GO while they last.
    pub(crate) fn wait_for_earlier_moves(&self, node: &NodeName) -> Result<(), EvacuationError> {
        match self.evacuated_node() {
            None => Ok(()),
            Some(other) if other != *node => Err(EvacuationError::OtherNode { node: other }),
            Some(_) => {
                self.proxmox.wait_for_migration(node, self.timeout)?;
                self.wait_for_ha(node, "finish its moves", |_| true)
            }
        }
    }

    /// Records that this process works on the node, and which VMs will return first.
    pub(crate) fn begin(
        &self,
        node: &NodeName,
        rollout: u64,
        first_back: &[GuestId],
    ) -> Result<(), EvacuationError> {
        self.update_record(node, |record| {
            record.rollout = rollout;
            // Those of an interrupted run have left, so that a new plan has others or none.
            if record.first_back.is_empty() {
                record.first_back = first_back.to_vec();
            }
        })
    }

    /// Returns the guests that have to return.
    pub(crate) fn moved_guests(&self) -> Vec<GuestId> {
        let record = self.record.borrow();
        let moves = record.iter().flat_map(|record| &record.moves);
        moves.map(|moved| moved.guest).collect()
    }

    pub(crate) fn perform(
        &self,
        node: &NodeName,
        step: &Step,
        observer: &dyn Observer,
    ) -> Result<(), EvacuationError> {
        match step {
            Step::Try { guest, to } => self.send_first(node, *guest, to, observer),
            Step::HaMaintenance => self.enter_ha_maintenance(node),
            Step::Migrate { guest, to } => self.evacuate_guest(node, *guest, to),
            Step::Noout => self.set_noout(node),
        }
    }

    /// Puts the node into HA's maintenance mode, and waits until its HA guests have settled
    /// elsewhere.
    fn enter_ha_maintenance(&self, node: &NodeName) -> Result<(), EvacuationError> {
        let status: HaStatus = self.proxmox.read_json(node, ha_status::PATH)?;
        if !status.has_services() {
            return Ok(());
        }

        let guests = status.active_guests(node);
        if !status.wants_maintenance(node) {
            if let Some(&guest) = guests.iter().find(|guest| !self.may_move(node, **guest)) {
                return Err(EvacuationError::UnconfirmedRestart { guest });
            }

            self.update_record(node, |record| {
                record.has_set_maintenance = true;
                for guest in &guests {
                    record.add_move(*guest, None, false);
                }
            })?;

            print_status(&format!("putting {node} into HA's maintenance mode"));
            let enable = shell!("ha-manager crm-command node-maintenance enable {}", node);
            self.proxmox
                .run(node, "enable HA's maintenance mode", &enable.to_string())?;
        }

        let goal = format!("get the guests of {node} to run elsewhere");
        self.wait_for_ha(node, &goal, |status| {
            status.is_drained(node)
                && guests
                    .iter()
                    .all(|guest| status.settled_node_of(*guest).is_some())
        })
    }

    /// Moves a guest off `node` if it is still there and `to` has enough free memory. The move is
    /// recorded first.
    fn evacuate_guest(
        &self,
        node: &NodeName,
        guest: GuestId,
        to: &NodeName,
    ) -> Result<(), EvacuationError> {
        self.fail_if_guest_stopped(node, guest)?;
        if self.proxmox.guests(node)?.node_of(guest) != Some(node) {
            return Ok(());
        }
        if !self.may_move(node, guest) {
            return Err(EvacuationError::UnconfirmedRestart { guest });
        }
        self.record_move(node, guest, node, to)?;
        self.move_guest(guest, node, to)
    }

    /// Records the move of one of `node`'s guests, if `to` has enough free memory.
    fn record_move(
        &self,
        node: &NodeName,
        guest: GuestId,
        from: &NodeName,
        to: &NodeName,
    ) -> Result<(), EvacuationError> {
        // HA chooses its own destinations, so it can have used the memory that the plan counted on.
        let status = self.proxmox.guest_status(from, guest)?;
        let wanted_mib = status.memory_mib;
        let free_mib = self.proxmox.free_memory_mib(to)?;
        if free_mib < wanted_mib {
            return Err(EvacuationError::NoMemory {
                guest,
                to: to.clone(),
                wanted_mib,
                free_mib,
            });
        }

        self.update_record(node, |record| {
            record.add_move(guest, Some(to), !status.is_stopped());
        })
    }

    /// Fails if a guest that ran before its recorded move is stopped now. It fails only once,
    /// because somebody can have stopped the guest on purpose.
    fn fail_if_guest_stopped(
        &self,
        node: &NodeName,
        guest: GuestId,
    ) -> Result<(), EvacuationError> {
        let record = self.record.borrow().clone();
        let mut moves = record.iter().flat_map(|record| &record.moves);
        if !moves.any(|moved| moved.guest == guest && moved.should_run) {
            return Ok(());
        }

        let Some(host) = self.proxmox.guests(node)?.node_of(guest).cloned() else {
            return Ok(());
        };
        if !self.proxmox.guest_status(&host, guest)?.is_stopped() {
            return Ok(());
        }

        self.update_record(node, |record| {
            for moved in &mut record.moves {
                moved.should_run &= moved.guest != guest;
            }
        })?;
        Err(EvacuationError::Stopped { guest, node: host })
    }

    /// Sets Ceph's `noout` flag and records that, unless the flag is already set.
    fn set_noout(&self, node: &NodeName) -> Result<(), EvacuationError> {
        if self.proxmox.has_noout(node)? {
            return Ok(());
        }

        self.update_record(node, |record| record.has_set_noout = true)?;
        print_status("setting Ceph's noout");
        self.proxmox.run(node, "set noout", "ceph osd set noout")?;
        Ok(())
    }

    /// Undoes everything in the record, and deletes it.
    pub(crate) fn restore(&self, observer: &dyn Observer) -> Result<(), EvacuationError> {
        let Some(recorded) = self.record.borrow().clone() else {
            return Ok(());
        };
        let node = &recorded.node;

        if recorded.has_set_noout {
            print_status("unsetting Ceph's noout");
            self.proxmox.run(node, "unset noout", record::UNSET_NOOUT)?;
            self.update_record(node, |record| record.has_set_noout = false)?;
        }

        let with_ha = self.return_first(&recorded, observer)?;
        if recorded.has_set_maintenance {
            print_status(&format!("ending HA's maintenance mode of {node}"));
            let disable = record::disable_maintenance_command(node).to_string();
            self.proxmox
                .run(node, "disable HA's maintenance mode", &disable)?;
            let goal = format!("end the maintenance mode of {node}");
            self.wait_for_ha(node, &goal, |status| status.is_online(node))?;
            self.update_record(node, |record| record.has_set_maintenance = false)?;
        }
        self.watch_return(node, &with_ha, observer)?;

        for moved in &recorded.moves {
            self.move_guest_back(node, moved.guest)?;
            self.fail_if_guest_stopped(node, moved.guest)?;
            self.update_record(node, |record| {
                record.moves.retain(|known| known.guest != moved.guest);
            })?;
        }

        let delete = format!("rm -f {}", record::PATH);
        self.proxmox.run(node, "delete the record", &delete)?;
        self.cache_record(None);
        Ok(())
    }

    /// Moves a guest back to `node` from wherever it is. HA itself does not return guests with
    /// `failback` off.
    fn move_guest_back(&self, node: &NodeName, guest: GuestId) -> Result<(), EvacuationError> {
        let Some(mut from) = self.proxmox.guests(node)?.node_of(guest).cloned() else {
            return Ok(());
        };

        // A migration of an earlier run can still be under way.
        self.proxmox.wait_for_migration(&from, self.timeout)?;
        self.wait_for_ha(node, &format!("get {guest} to run"), |status| {
            !status.manages(guest) || status.settled_node_of(guest).is_some()
        })?;
        if let Some(now) = self.proxmox.guests(node)?.node_of(guest) {
            from.clone_from(now);
        }

        if from == *node {
            return Ok(());
        }
        self.move_guest(guest, &from, node)
    }

    fn move_guest(
        &self,
        guest: GuestId,
        from: &NodeName,
        to: &NodeName,
    ) -> Result<(), EvacuationError> {
        print_status(&match guest {
            GuestId::Vm(_) => format!("migrating {guest} to {to}"),
            GuestId::Container(_) => format!("restarting {guest} on {to}"),
        });

        let status: HaStatus = self.proxmox.read_json(to, ha_status::PATH)?;
        if status.manages(guest) {
            self.move_with_ha(guest, to)
        } else {
            self.move_without_ha(guest, from, to)
        }
    }

    fn move_with_ha(&self, guest: GuestId, to: &NodeName) -> Result<(), EvacuationError> {
        let request = shell!("ha-manager migrate {} {}", guest, to).to_string();
        self.proxmox.run(to, "ask HA for a move", &request)?;

        let goal = format!("move {guest} to {to}");
        self.wait_for_ha(to, &goal, |status| {
            status.settled_node_of(guest) == Some(to)
        })
    }

    /// Migrates a guest, and checks that it has arrived in the state in which it left.
    fn move_without_ha(
        &self,
        guest: GuestId,
        from: &NodeName,
        to: &NodeName,
    ) -> Result<(), EvacuationError> {
        let before = self.proxmox.guest_status(from, guest)?.state;
        let failure = self.proxmox.migrate(guest, from, to, self.timeout).err();
        if failure.is_some() {
            // Perhaps only the connection was lost.
            self.proxmox.wait_for_migration(from, self.timeout)?;
        }

        let to = to.clone();
        if self.proxmox.guests(&to)?.node_of(guest) != Some(&to) {
            let mut why = match failure {
                Some(error) => error_chain(&error),
                None => "see the task log".to_owned(),
            };
            // Proxmox VE does not start a container again if its move fails early.
            if let Ok(now) = self.proxmox.guest_status(from, guest)
                && now.state != before
            {
                why += &format!("; it is {} now", now.state);
            }
            return Err(EvacuationError::NotMoved { guest, to, why });
        }

        let state = self.proxmox.guest_status(&to, guest)?.state;
        if state != before {
            return Err(EvacuationError::ChangedState { guest, to, state });
        }
        Ok(())
    }

    /// Waits until HA moves nothing and `is_done` holds. `goal` completes "HA did not ...".
    fn wait_for_ha(
        &self,
        node: &NodeName,
        goal: &str,
        is_done: impl Fn(&HaStatus) -> bool,
    ) -> Result<(), EvacuationError> {
        let begun = Instant::now();
        let (mut earlier, mut idle_rounds) = (HaStatus::default(), 0);
        loop {
            let status: HaStatus = self.proxmox.read_json(node, ha_status::PATH)?;
            if let Some((id, node)) = status.failed_move_since(&earlier) {
                return Err(EvacuationError::HaFailed { id, node });
            }

            if status.is_moving() {
                idle_rounds = 0;
            } else if is_done(&status) {
                return Ok(());
            } else if status.timestamp != earlier.timestamp {
                idle_rounds += 1;
            }

            if idle_rounds > MAX_IDLE_ROUNDS || begun.elapsed() > self.timeout {
                let goal = goal.to_owned();
                return Err(EvacuationError::HaStalled { goal });
            }
            earlier = status;
            sleep(self.poll_interval);
        }
    }

    /// Changes the node's record, and stores it in the cluster.
    fn update_record(
        &self,
        node: &NodeName,
        change: impl FnOnce(&mut Record),
    ) -> Result<(), EvacuationError> {
        let known = self.record.borrow().clone();
        let mut record = known.unwrap_or_else(|| Record::new(node));
        record.process = Process::current();
        change(&mut record);

        let path = record::PATH;
        let print = shell!("printf %s").exact_arg(&serde_json::json!(record).to_string());
        let script = format!("{print} >{path}.new && mv {path}.new {path}");
        self.proxmox.run(node, "write to /etc/pve", &script)?;

        self.cache_record(Some(record));
        Ok(())
    }

    /// Keeps the record in memory, and updates the undo instructions that are printed after a stop.
    fn cache_record(&self, record: Option<Record>) {
        let lines = record.as_ref().map(Record::undo_instructions);
        self.leftovers.set(lines.unwrap_or_default());
        *self.record.borrow_mut() = record;
    }
}
