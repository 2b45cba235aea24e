//! The guests, and HA: its status files, its watchdog, and the recovery of a dead node's guests.

use std::collections::{BTreeMap, BTreeSet};

use facts::proxmox::ha_config::ShutdownPolicy;

use super::Simulator;
use super::clock::Delayed;
use super::machine::Power;
use crate::description::{Guest, Node, Site};

/// The time without quorum after which an armed watchdog resets its node.
const WATCHDOG_MS: u64 = 60_000;
/// HA starts the guests of a dead node elsewhere after this time.
const RECOVERY_MS: u64 = 150_000;
/// The time from the return of quorum until an LRM writes its status again.
const LRM_RESUMES_MS: u64 = 10_000;

#[derive(Debug, Clone)]
pub(super) struct Ha {
    guests: BTreeMap<Node, Vec<Guest>>,
    pub(super) lrms: BTreeMap<Node, Lrm>,
    pub(super) master: Node,
    /// The migrations that are under way: when each ends, and the guest.
    pub(super) migrations: Vec<(u64, usize)>,
}

/// A node's local resource manager.
#[derive(Debug, Clone)]
pub(super) struct Lrm {
    /// Whether it holds the watchdog open.
    pub(super) is_armed: bool,
    /// Whether its status file says so.
    pub(super) says_active: bool,
    pub(super) writes: Delayed<bool>,
    /// When it last wrote its status, if it has stopped.
    pub(super) stopped_ms: Option<u64>,
    /// Since when the node cannot write to `/etc/pve`, as without quorum. Its copy is that old.
    pub(super) alone_since_ms: Option<u64>,
    /// Whether the node has started its guests, which waits for quorum.
    has_started_guests: bool,
    recovers_at_ms: Option<u64>,
}

impl Ha {
    pub(super) fn new(site: &Site) -> Self {
        let mut ha = Self {
            guests: BTreeMap::new(),
            lrms: BTreeMap::new(),
            master: Node(1),
            migrations: Vec::new(),
        };
        for guest in site.guests() {
            ha.add(guest);
        }
        for node in site.nodes() {
            let lrm = Lrm {
                is_armed: false,
                says_active: false,
                writes: Delayed::new(true),
                stopped_ms: None,
                alone_since_ms: None,
                has_started_guests: true,
                recovers_at_ms: None,
            };
            ha.lrms.insert(node, lrm);
        }
        ha
    }

    pub(super) fn guests(&self) -> impl Iterator<Item = &Guest> {
        self.guests.values().flatten()
    }

    pub(super) fn guests_on(&self, node: Node) -> impl Iterator<Item = &Guest> {
        self.guests.get(&node).into_iter().flatten()
    }

    pub(super) fn add(&mut self, guest: Guest) {
        let guests = self.guests.entry(guest.node).or_default();
        guests.insert(guests.partition_point(|other| other.id < guest.id), guest);
    }

    pub(super) fn remove(&mut self, id: usize) -> Option<Guest> {
        for guests in self.guests.values_mut() {
            if let Some(index) = guests.iter().position(|guest| guest.id == id) {
                return Some(guests.remove(index));
            }
        }
        None
    }

    fn managed_on(&self, node: Node) -> Vec<usize> {
        let managed = self.guests_on(node).filter(|guest| guest.group.ha);
        managed.map(|guest| guest.id).collect()
    }

    /// Starts or stops the guests of a node.
    fn set_running(&mut self, node: Node, is_running: bool) {
        for guest in self.guests.get_mut(&node).into_iter().flatten() {
            guest.is_running = is_running && !guest.group.stopped;
        }
    }
}

impl Simulator {
    pub fn running_guests(&self, node: Node) -> BTreeSet<usize> {
        let running = self.ha.guests_on(node).filter(|guest| guest.is_running);
        running.map(|guest| guest.id).collect()
    }

    pub(super) fn update_ha(&mut self) {
        for node in self.site.nodes() {
            self.update_lrm(node);
            self.update_guests(node);
            self.run_watchdog(node);
        }
        if !self.is_quorate(self.ha.master) {
            let successor = self.site.nodes().find(|node| self.is_quorate(*node));
            self.ha.master = successor.unwrap_or(self.ha.master);
        }

        for (at_ms, id) in std::mem::take(&mut self.ha.migrations) {
            match self.clock.is_due(at_ms) {
                true => self.move_guest(id),
                false => self.ha.migrations.push((at_ms, id)),
            }
        }
    }

    fn update_lrm(&mut self, node: Node) {
        let hangs = self
            .machines
            .get(&node)
            .is_some_and(|machine| machine.pmxcfs_hangs);
        let can_write = self.is_quorate(node) && !self.is_stalled && !hangs;
        let has_work = !self.ha.managed_on(node).is_empty();
        let now_ms = self.clock.now_ms;
        let Some(lrm) = self.ha.lrms.get_mut(&node) else {
            return;
        };

        let delay_ms = if can_write { LRM_RESUMES_MS } else { 0 };
        if lrm.writes.follow(can_write, delay_ms, &mut self.clock) {
            lrm.stopped_ms = (!can_write).then_some(now_ms);
        }
        if can_write {
            lrm.alone_since_ms = None;
            lrm.is_armed |= has_work;
        } else {
            lrm.alone_since_ms.get_or_insert(now_ms);
        }
        if lrm.writes.value {
            lrm.says_active = lrm.is_armed;
        }
    }

    /// Stops the guests with their node, starts them once it has quorum, and lets HA move them.
    fn update_guests(&mut self, node: Node) {
        let is_quorate = self.is_quorate(node);
        let (Some(machine), Some(lrm)) = (self.machines.get(&node), self.ha.lrms.get_mut(&node))
        else {
            return;
        };
        let is_stopping = matches!(machine.power, Power::Stopping { .. });

        let runs_guests = machine.is_up() && (lrm.has_started_guests || is_quorate);
        let has_changed =
            std::mem::replace(&mut lrm.has_started_guests, runs_guests) != runs_guests;
        if has_changed {
            lrm.recovers_at_ms = (!runs_guests).then(|| self.clock.after(RECOVERY_MS));
        }
        let is_overdue = lrm.recovers_at_ms.is_some_and(|at| self.clock.is_due(at));
        if has_changed {
            self.ha.set_running(node, runs_guests);
            self.is_rewired = true;
        }

        let migrates = self.files.datacenter.shutdown_policy == Some(ShutdownPolicy::Migrate);
        if is_overdue || (is_stopping && is_quorate && migrates) {
            for id in self.ha.managed_on(node) {
                self.move_guest(id);
            }
        }
    }

    fn run_watchdog(&mut self, node: Node) {
        let (Some(machine), Some(lrm)) =
            (self.machines.get_mut(&node), self.ha.lrms.get_mut(&node))
        else {
            return;
        };
        // A shutdown closes the watchdog before it stops corosync.
        lrm.is_armed &= machine.power == Power::Running || machine.runs_corosync();

        let starved_ms = lrm.alone_since_ms.filter(|_| lrm.is_armed);
        if starved_ms.is_some_and(|since_ms| self.clock.is_due(since_ms + WATCHDOG_MS)) {
            lrm.is_armed = false;
            machine.power_on(&self.clock);
            self.is_rewired = true;
        }
    }

    /// Moves a guest to the next node that runs and has quorum, if there is one.
    pub(super) fn move_guest(&mut self, id: usize) {
        let Some(mut guest) = self.ha.remove(id) else {
            return;
        };
        let mut target = self.site.next(guest.node);
        while target != guest.node && !self.takes_guests(target) {
            target = self.site.next(target);
        }

        if target != guest.node {
            guest.node = target;
            guest.is_running = !guest.group.stopped;
            self.is_rewired = true;
        }
        self.ha.add(guest);
    }

    fn takes_guests(&self, node: Node) -> bool {
        let machine = self.machines.get(&node);
        machine.is_some_and(|machine| machine.power == Power::Running) && self.is_quorate(node)
    }
}
