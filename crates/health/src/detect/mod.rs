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
use crate::panic_guard::PanicGuard;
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
