//! Reads the state of the running corosync.
//!
//! A live node is queried through corosync's libraries. In a captured tree, the votes come from the
//! quorum tool and the rest from corosync's map.

pub(crate) mod conf;
#[cfg_attr(not(feature = "libcorosync"), path = "library/unlinked.rs")]
pub(crate) mod library;
pub(crate) mod tool;

#[cfg(test)]
mod tests;

use facts::corosync::Corosync;
use facts::corosync::cmap::Cmap;
use facts::parse::{cmapctl, quorumtool};
use facts::report::reading::Reading;
use facts::text::Parsed;

use crate::host::{Host, HostCommand};
use crate::source::corosync::library::{map, read_once};
use crate::source::reading_builder::ReadingBuilder;
use tool::STATUS;

const MAP: HostCommand = HostCommand {
    path: "/usr/sbin/corosync-cmapctl",
    args: &[],
    words: &[],
};
const STATISTICS: HostCommand = HostCommand {
    args: &["-m", "stats"],
    ..MAP
};
/// `pvecm status`, which prints the same data as `corosync-quorumtool`.
const PVECM: HostCommand = HostCommand {
    path: "/usr/bin/pvecm",
    args: &["status"],
    words: &["status"],
};

/// The commands whose output `quorate-agent capture` records for corosync.
pub(crate) const COMMANDS: &[HostCommand] = &[STATUS, MAP, STATISTICS, PVECM];

pub(crate) fn collect(host: &Host) -> Reading<Corosync> {
    if !host.is_captured() {
        return read_once(host).corosync;
    }

    let mut builder = ReadingBuilder::default();
    let map = read_captured_map(&mut builder, host);
    let tool_output = [STATUS, PVECM]
        .iter()
        .find_map(|tool| builder.parse_command(host, tool, quorumtool::parse));
    let own_id = tool_output.as_ref().and_then(|output| output.node_id);

    let known = match (tool_output, map) {
        (Some(output), Some(map)) => Some(add_map_details(output, map::corosync(&map, own_id))),
        (None, Some(map)) => Some(map::corosync(&map, None)),
        (output, None) => output,
    };
    builder.finish(known)
}

/// Reads corosync's raw key-value map: the relevant keys on a live node, or all keys in a capture.
/// Returns `Absent` if there is no corosync or no captured map.
pub(crate) fn cmap(host: &Host) -> Reading<Cmap> {
    if !host.is_captured() {
        return read_once(host).cmap;
    }
    let mut builder = ReadingBuilder::default();
    let map = read_captured_map(&mut builder, host);
    builder.finish(map)
}

/// Runs `pvecm status` and returns its output, or `Absent` if this is not a Proxmox VE node. It
/// runs only on request, because it takes half a second and 80 MB.
pub(crate) fn pvecm_status(host: &Host) -> Reading<String> {
    let mut builder = ReadingBuilder::default();
    let output = builder.parse_command(host, &PVECM, |text| Ok(Parsed::whole(text.to_owned())));
    builder.finish(output)
}

/// Merges the captured dumps of corosync's main map and statistics map. `MAP` matches both files.
fn read_captured_map(builder: &mut ReadingBuilder, host: &Host) -> Option<Cmap> {
    let texts = builder.command_outputs(host, &MAP);
    let parts = texts.iter();
    let parts = parts.filter_map(|text| builder.accept_parsed(text, cmapctl::parse(&text.text)));
    parts.reduce(|map, part| {
        let both = map.entries().chain(part.entries());
        both.map(|(key, value)| (key, value.clone())).collect()
    })
}

/// Adds details from corosync's map to the quorum tool's output. Members and their votes come only
/// from the tool.
fn add_map_details(output: Corosync, map: Corosync) -> Corosync {
    let in_map = map.members.unwrap_or_default();
    let mut members = output.members;
    for member in members.iter_mut().flatten() {
        if let Some(known) = in_map.iter().find(|known| known.node_id == member.node_id) {
            member.name = known.name.clone().or(member.name.take());
            member.addresses = known.addresses.clone().or(member.addresses.take());
            member.config_version = known.config_version;
        }
    }

    Corosync {
        cluster_name: map.cluster_name.or(output.cluster_name),
        config_version: map.config_version.or(output.config_version),
        node_id: output.node_id.or(map.node_id),
        not_members: map.not_members,
        links: map.links,
        members,
        ..output
    }
}
