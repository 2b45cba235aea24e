//! The output of `corosync-quorumtool`, which `pvecm status` also prints.
//!
//! The tool is independent of the agent, with its own process and connection. The collector
//! compares its output with what the agent reads through corosync's libraries.

use facts::corosync::Corosync;
use facts::parse::quorumtool;
use facts::report::reading::Reading;

use crate::host::{Host, HostCommand};
use crate::source::reading_builder::ReadingBuilder;

pub(crate) const STATUS: HostCommand = HostCommand {
    path: "/usr/sbin/corosync-quorumtool",
    args: &["-siH"],
    words: &[],
};

/// Runs and parses `corosync-quorumtool`. Returns `Absent` if it is not installed or was not
/// captured, and `Failed` if it could not reach corosync or its output is invalid.
pub(crate) fn collect(host: &Host) -> Reading<Corosync> {
    let mut builder = ReadingBuilder::default();
    let output = builder.parse_command(host, &STATUS, quorumtool::parse);
    builder.finish(output)
}
