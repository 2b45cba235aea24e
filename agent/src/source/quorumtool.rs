//! The output of `corosync-quorumtool`, which `pvecm status` also prints.
//!
//! The tool is independent of the agent, with its own process and connection. A rule compares the
//! two.

use facts::corosync::Corosync;
use facts::parse::quorumtool;
use facts::reading::Reading;

use crate::host::{Host, HostCommand};
use crate::source::reading_builder::ReadingBuilder;

pub(super) const STATUS: HostCommand = HostCommand {
    path: "/usr/sbin/corosync-quorumtool",
    args: &["-siH"],
    words: &[],
};

/// Absent if the tool is not installed or was not captured. Failed if it could not reach corosync,
/// or its output is invalid.
pub(crate) fn collect(host: &Host) -> Reading<Corosync> {
    let mut builder = ReadingBuilder::default();
    let output = builder.answer(host, &STATUS, quorumtool::parse);
    builder.finish(output)
}
