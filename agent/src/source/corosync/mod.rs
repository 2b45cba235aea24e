//! The running corosync, as one fact.
//!
//! A live node is queried through corosync's libraries. In a captured tree, the votes come from the
//! quorum tool and the rest from corosync's map.

#[cfg(test)]
mod tests;

use facts::cmap::Cmap;
use facts::corosync::{Corosync, Member};
use facts::parse::{cmapctl, quorumtool};
use facts::reading::Reading;
use facts::text::Parsed;

use super::quorumtool::STATUS;
use crate::corosync::{map, read_once};
use crate::host::{Host, HostCommand};
use crate::source::reading_builder::ReadingBuilder;

const MAP: HostCommand = HostCommand {
    path: "/usr/sbin/corosync-cmapctl",
    args: &[],
    words: &[],
};
const STATISTICS: HostCommand = HostCommand {
    args: &["-m", "stats"],
    ..MAP
};
/// Prints the same as the quorum tool.
const PVECM: HostCommand = HostCommand {
    path: "/usr/bin/pvecm",
    args: &["status"],
    words: &["status"],
};

/// The commands that a capture records.
pub(crate) const COMMANDS: &[HostCommand] = &[STATUS, MAP, STATISTICS, PVECM];

pub(crate) fn collect(host: &Host) -> Reading<Corosync> {
    if !host.is_captured() {
        return read_once(host).corosync;
    }
    let mut builder = ReadingBuilder::default();
    let map = map(&mut builder, host);
    let of_votes = [STATUS, PVECM]
        .iter()
        .find_map(|tool| builder.answer(host, tool, quorumtool::parse));
    let own_id = of_votes.as_ref().and_then(|output| output.node_id);
    let known = match (of_votes, map) {
        (Some(output), Some(map)) => Some(with_map(output, map::corosync(&map, own_id))),
        (output, map) => output.or_else(|| Some(map::corosync(&map?, None))),
    };
    builder.finish(known)
}

/// The raw map: the relevant keys of a live node, or all captured keys. Absent if there is no
/// corosync, or no map was captured.
pub(crate) fn cmap(host: &Host) -> Reading<Cmap> {
    if !host.is_captured() {
        return read_once(host).cmap;
    }
    let mut builder = ReadingBuilder::default();
    let map = map(&mut builder, host);
    builder.finish(map)
}

/// The output of `pvecm status`. Runs only on request: it costs half a second of Perl and 80 MB,
/// and other sources have the same data. Absent if this is not a Proxmox VE node.
pub(crate) fn pvecm_status(host: &Host) -> Reading<String> {
    let mut builder = ReadingBuilder::default();
    let output = builder.answer(host, &PVECM, |text| Ok(Parsed::whole(text.to_owned())));
    builder.finish(output)
}

/// Merges both dumps. `MAP` matches every captured output of its program.
fn map(builder: &mut ReadingBuilder, host: &Host) -> Option<Cmap> {
    let texts = builder.ask(host, &MAP);
    let parts = texts.iter();
    let parts = parts.filter_map(|text| builder.take(text, cmapctl::parse(&text.text)));
    parts.reduce(|map, part| {
        let both = map.entries().chain(part.entries());
        both.map(|(key, value)| (key, value.clone())).collect()
    })
}

/// Adds the map's details to the tool's output. Members and their votes come only from the tool.
fn with_map(output: Corosync, map: Corosync) -> Corosync {
    let in_map = map.members.unwrap_or_default();
    let complete = |member: Member| match in_map.iter().find(|it| it.node_id == member.node_id) {
        Some(known) => Member {
            name: known.name.clone().or(member.name),
            addresses: known.addresses.clone().or(member.addresses),
            config_version: known.config_version,
            ..member
        },
        None => member,
    };
    let members = output
        .members
        .map(|all| all.into_iter().map(complete).collect());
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
