//! Finds the faults that a node can read, one file for each subject.
//!
//! A detector reads only fresh facts, and finds nothing in those that are unknown.

mod address;
mod bond;
mod boot;
mod cable;
mod card;
mod ceph;
mod guest_card;
mod ha;
mod host;
mod knet;
mod lacp;
mod load;
mod loops;
mod mac;
mod migration;
mod mtu;
mod own;
mod path;
mod peers;
mod port;
mod presence;
mod qdevice;
mod quorum;
mod record;
pub(crate) mod rejoin;
mod replication;
mod services;
mod setting;
mod silence;
mod speed;
mod start;
mod storage;
mod switch;
mod vlan;
mod watchdog;

use crate::fault::Fault;
use crate::fault::panic_guard::PanicGuard;
use crate::world::World;

/// A detector's subject, and its function.
pub(crate) type Detector = (&'static str, fn(&World<'_>, &mut Vec<Fault>));

pub(crate) const ALL: &[Detector] = &[
    // If tracing panics, the world has an empty graph, in which the others find nothing.
    ("paths", |world, _| drop(world.cluster.graph(world.now))),
    ("ports", port::detect),
    ("bonds", bond::detect),
    ("link speeds", speed::compare_nodes),
    ("network settings", setting::detect),
    ("switches", switch::detect),
    ("cards", card::detect),
    ("bond modes", lacp::detect),
    ("MTUs", mtu::detect),
    ("VLANs", vlan::detect),
    ("MAC addresses", mac::detect),
    ("IP addresses", address::detect),
    // These read the faults above, which explain their probes first.
    ("tested paths", path::detect),
    ("silent paths", silence::detect),
    ("the cards of guests", guest_card::detect),
    ("storages", storage::detect),
    ("Ceph", ceph::detect),
    ("HA", ha::detect),
    ("the QDevice", qdevice::detect),
    ("hosts", host::detect),
    ("migrations", migration::detect),
    ("past mishaps", record::detect),
    ("load", load::detect),
    ("cluster services", services::detect),
    ("corosync's next start", rejoin::detect),
    ("replication", replication::detect),
    ("the next boot", boot::detect),
    ("the last boot", start::detect),
    ("Quorate itself", own::detect),
    ("corosync", watchdog::detect_corosync),
    ("corosync links", knet::detect),
    ("lost quorum", quorum::detect_loss),
    ("the presence of nodes", presence::detect),
    ("votes", quorum::detect),
    ("watchdogs", watchdog::detect),
    ("loops", loops::detect),
];

/// Runs the detectors. One that panics becomes a fault itself, and the others go on.
pub(crate) fn faults(world: &World<'_>, detectors: &[Detector]) -> Vec<Fault> {
    let mut guard = PanicGuard::default();
    let mut faults = Vec::new();
    for (subject, detect) in detectors {
        guard.run(subject, || detect(world, &mut faults));
    }

    faults.extend(guard.into_fault());
    faults
}
