//! The two copies of corosync.conf that a Proxmox VE node keeps, and the nodes that they name.

use core::net::IpAddr;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use quorum::conf::{
    ConfNode, CorosyncConf, DeviceSection, QuorumSection, Totem, TotemInterface,
};

use crate::name::{LinkNumber, NodeName};

/// The default port of link 0. Each further link has the next one (`configure_link_params` in
/// exec/totemconfig.c, corosync 3.2.0).
const FIRST_PORT: u16 = 5405;

/// The certificates that corosync-qdevice needs for TLS.
pub const QDEVICE_DATABASE: &str = "/etc/corosync/qdevice/net/nssdb";

/// The two copies of corosync.conf on a Proxmox VE node. pmxcfs writes the local copy from the
/// cluster-wide one while the cluster is quorate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorosyncConfFiles {
    /// The cluster-wide copy, `/etc/pve/corosync.conf`.
    pub cluster: Option<CorosyncConf>,
    /// `/etc/corosync/corosync.conf`, the one that corosync reads.
    pub local: Option<CorosyncConf>,
    /// `None` in a captured tree.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<NextStart>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draft: Option<Box<Draft>>,
}

/// `/etc/pve/corosync.conf.new`, in which Proxmox's manual prepares an edit. No boot applies it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Draft {
    /// `None` if it cannot be parsed.
    pub conf: Option<CorosyncConf>,
    /// The conditions that a start with this file would find.
    pub start: NextStart,
}

impl CorosyncConfFiles {
    /// Returns the copy that corosync uses after the next boot.
    pub fn at_boot(&self) -> Option<&CorosyncConf> {
        match self.start.as_ref().map(|start| start.copy) {
            Some(ConfCopy::Cluster) => self.cluster.as_ref(),
            Some(ConfCopy::Local) | None => self.local.as_ref(),
        }
    }
}

/// The conditions that pmxcfs and corosync would find at the next boot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextStart {
    /// The copy that corosync would use. The other fields are about this one.
    pub copy: ConfCopy,
    /// The reason why `corosync -t` rejects the file.
    pub rejection: Option<String>,
    /// `None` if the file needs no key file.
    pub key: Option<KeyFile>,
    /// Whether the qdevice uses TLS, and [`QDEVICE_DATABASE`] is missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_qdevice_database: bool,
    /// The address of each host name among the ring addresses. `None` if it does not resolve.
    pub ring_names: BTreeMap<String, Option<IpAddr>>,
    /// The UDP port that this node has open for each link. After a reload, corosync's map shows the
    /// file's port although the old one stays in use.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub running_ports: BTreeMap<LinkNumber, u16>,
    /// `None` without Proxmox VE, because only pmxcfs depends on the host name.
    pub host: Option<HostName>,
    /// The reasons why some of this could not be checked.
    pub errors: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConfCopy {
    Cluster,
    #[default]
    Local,
}

impl ConfCopy {
    pub fn path(self) -> &'static str {
        match self {
            Self::Cluster => "/etc/pve/corosync.conf",
            Self::Local => "/etc/corosync/corosync.conf",
        }
    }
}

/// Corosync's key file. Neither the key nor its digest is reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFile {
    pub path: String,
    pub state: KeyState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyState {
    Present,
    Missing,
    TooShort,
    /// The file changed after the running corosync had read it, and is not known to be the same.
    Rewritten,
    /// The file holds another key than the one that the running corosync has read.
    Replaced,
}

/// The name under which pmxcfs would start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostName {
    /// The name in `/etc/hostname`, without its domain.
    pub name: String,
    /// Its first address that is not a loopback address.
    pub address: Option<IpAddr>,
}

/// Returns the cipher and the hash that corosync uses (`totem_get_crypto` in exec/totemconfig.c,
/// corosync 3.2.0). The default is that of Proxmox's build, which has `--enable-unencrypted`.
/// `setting` looks up a key such as `totem.secauth`.
pub fn encryption<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> (&'a str, &'a str) {
    let (cipher, hash) = match setting("totem.secauth") {
        Some("on") => ("aes256", "sha256"),
        _ => ("none", "none"),
    };
    (
        setting("totem.crypto_cipher").unwrap_or(cipher),
        setting("totem.crypto_hash").unwrap_or(hash),
    )
}

/// Returns the `knet_transport` and the `mcastport` that the file gives a link.
pub fn link_endpoint(conf: &CorosyncConf, link: LinkNumber) -> (&str, u16) {
    // The last section that sets a value wins.
    let (mut transport, mut port) = (None, None);
    for section in &conf.totem.interfaces {
        if section.link.unwrap_or(0) != link {
            continue;
        }
        if let Some(name) = &section.knet_transport {
            transport = Some(name.as_str());
        }
        if let Some(text) = section.other.get("mcastport")
            && let Ok(number) = text.parse::<u16>()
        {
            port = Some(number);
        }
    }

    let default = FIRST_PORT + u16::from(link);
    (
        transport.unwrap_or("udp"),
        port.filter(|port| *port != 0).unwrap_or(default),
    )
}

/// Looks up one of the keys below, or a setting in [`CorosyncConf::other`].
pub fn setting<'a>(conf: &'a CorosyncConf, key: &str) -> Option<&'a str> {
    match key {
        "totem.secauth" => conf.totem.secauth.as_deref(),
        "totem.transport" => conf.totem.transport.as_deref(),
        "totem.cluster_name" => conf.totem.cluster_name.as_deref(),
        "quorum.provider" => conf.quorum.provider.as_deref(),
        _ => conf.other.get(key)?.last().map(String::as_str),
    }
}

/// Returns the names under which the nodes join a collector, in file order.
///
/// Returns `None` if any node lacks a valid name. A node missing from the list could not join, or
/// would be treated as removed.
pub fn node_names(conf: &CorosyncConf) -> Option<Vec<NodeName>> {
    conf.nodes.iter().map(node_name_of).collect()
}

/// Returns the name of each node that has an id.
pub fn names_by_id(conf: &CorosyncConf) -> BTreeMap<u32, NodeName> {
    let nodes = conf.nodes.iter();
    let named = nodes.filter_map(|node| Some((node.node_id?, node_name_of(node)?)));
    named.collect()
}

/// Returns a node's `name`, or else the address of its first link, which can be a host name.
fn node_name_of(node: &ConfNode) -> Option<NodeName> {
    let name = node.name.as_ref().or_else(|| node.addresses.get(&0))?;
    NodeName::new(name.as_str()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: Option<&str>, first_address: Option<&str>) -> ConfNode {
        let addresses = first_address.map(|address| (0, address.to_owned()));
        ConfNode {
            name: name.map(str::to_owned),
            addresses: addresses.into_iter().collect(),
            ..ConfNode::default()
        }
    }

    #[track_caller]
    fn check(nodes: Vec<ConfNode>, expect: Option<&[&str]>) {
        let conf = CorosyncConf {
            nodes,
            ..CorosyncConf::default()
        };
        let names = node_names(&conf);
        let names = names.map(|names| names.iter().map(NodeName::to_string).collect::<Vec<_>>());
        let expect = expect.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
        assert_eq!(names, expect);
    }

    #[test]
    fn node_name_falls_back_to_first_address() {
        check(
            vec![
                node(Some("pve-02"), Some("192.0.2.2")),
                node(None, Some("pve-01")),
            ],
            Some(&["pve-02", "pve-01"]),
        );
        check(Vec::new(), Some(&[]));
    }

    #[test]
    fn node_names_are_unknown_if_one_node_has_no_valid_name() {
        check(vec![node(Some("pve-01"), None), node(None, None)], None);
        check(vec![node(Some("two words"), Some("pve-01"))], None);
    }
}
