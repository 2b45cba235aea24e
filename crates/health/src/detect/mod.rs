//! Finds the faults that a node can read, one file for each subject.
//!
//! A detector reads only fresh facts, and finds nothing in those that are unknown.

mod bond;
mod ceph;
mod ha;
mod host;
mod own;
mod port;
mod qdevice;
mod setting;
mod speed;
mod storage;

use crate::fault::Fault;
use crate::world::World;

/// What a detector looks at, and its function.
pub(crate) type Detector = (&'static str, fn(&World<'_>, &mut Vec<Fault>));

pub(crate) const ALL: &[Detector] = &[
    ("ports", port::detect),
    ("bonds", bond::detect),
    ("link speeds", speed::compare_nodes),
    ("network settings", setting::detect),
    ("storages", storage::detect),
    ("Ceph", ceph::detect),
    ("HA", ha::detect),
    ("the QDevice", qdevice::detect),
    ("hosts", host::detect),
    ("Quorate itself", own::detect),
];

pub(crate) fn faults(world: &World<'_>, detectors: &[Detector]) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (_, detect) in detectors {
        detect(world, &mut faults);
    }
    faults
}
