//! `cargo xtask rack`: injects failures into local test clusters that run real corosync. Needs
//! root.

mod gate;
mod messages;
mod truth;

use anyhow::Result;
use xtask::command::rack::{Rack, RackTask};
use xtask::shell;

pub(crate) const PROGRAMS: &[(&str, &str)] = &[
    ("corosync", "corosync"),
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
];

pub(crate) fn run(args: &Rack) -> Result<()> {
    shell::need(PROGRAMS)?;
    match &args.task {
        RackTask::Truth(args) => truth::run(args),
        RackTask::Gate(args) => gate::run(args),
        RackTask::Messages(args) => messages::run(args),
    }
}
