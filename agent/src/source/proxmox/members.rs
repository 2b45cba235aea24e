//! Reads the cluster's member list from pmxcfs, Proxmox VE's cluster file system. The list is
//! correct even without quorum, because pmxcfs answers from memory.

use facts::corosync::members::Members;
use facts::name::{NodeName, without_domain};
use facts::parse::members;
use facts::report::reading::Reading;

use crate::host::Host;
use crate::source::reading_builder::ReadingBuilder;

pub(crate) const MEMBERS: &str = "etc/pve/.members";
const HOSTNAME: &str = "etc/hostname";
pub(crate) const FILES: &[&str] = &[MEMBERS, HOSTNAME];

/// Reads the member list. Returns `Absent` if `/etc/pve` is not mounted or this is not Proxmox VE.
pub(crate) fn collect(host: &Host) -> Reading<Members> {
    let mut builder = ReadingBuilder::default();
    let text = builder.or_record_error(MEMBERS, host.read(MEMBERS));
    let members = text.and_then(|text| builder.accept_parsed(&text, members::parse(&text.text)));
    builder.finish(members)
}

/// Returns this node's name in the cluster: from pmxcfs, or else the host name without the domain.
pub(crate) fn own_name(host: &Host, builder: &mut ReadingBuilder) -> Option<String> {
    // Ignore problems with this file here: `collect` reports them.
    if let Ok(Some(text)) = host.read(MEMBERS)
        && let Ok(members) = members::parse(&text.text)
        && let Some(name) = members.value.node_name
    {
        return Some(name.to_string());
    }
    let text = builder.or_record_error(HOSTNAME, host.read(HOSTNAME))?;
    let name = NodeName::new(without_domain(&text.text)).ok()?;
    Some(name.to_string())
}
