//! The description of a site: its nodes, cables, switches, guests and storage.
//!
//! Each site is a TOML file in `tests/trial/sites`. `extends = "NAME"` starts from another site;
//! tables are merged and other values replaced. In text that describes a node, `{n}` is its number,
//! and `{next}` and `{previous}` are those of its neighbours in a ring.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

/// Pairs of a text and its replacement.
pub(crate) type Edits = Vec<(String, String)>;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Site {
    /// The name of the file, without `.toml`.
    pub(crate) name: String,
    pub(crate) description: String,
    pub(crate) nodes: usize,
    /// Whether the site needs user-mode Linux: for bonds, VLANs, spanning tree or Open vSwitch.
    pub(crate) user_mode: bool,
    /// Whether nodes and switches run lldpd.
    pub(crate) lldp: bool,
    /// Whether collector.toml declares the switches.
    pub(crate) declared: bool,
    /// Whether all nodes have periodic frame tests. Cases and `--frame-tests` set this.
    pub(crate) frame_tests: bool,

    pub(crate) cards: BTreeMap<String, Card>,
    /// Switches that act as one. Each node's bond runs LACP with them.
    pub(crate) mlag: Vec<String>,
    /// Cables between two switches.
    pub(crate) switch_links: Vec<(String, String)>,
    /// Machines outside the cluster. There must be a `collector`.
    pub(crate) hosts: BTreeMap<String, Host>,

    /// A node's files by path, including /etc/network/interfaces.
    pub(crate) files: BTreeMap<String, String>,
    /// Edits to those files, for a site that extends another.
    pub(crate) edits: Edits,
    /// Edits to those files on single nodes, by node number.
    pub(crate) node_edits: BTreeMap<String, Edits>,
    /// Shell commands that a node runs before and after `ifup -a`.
    pub(crate) before_network: String,
    pub(crate) after_network: String,
    /// The address that a node's name resolves to.
    pub(crate) address: String,
    pub(crate) gateway: Option<String>,

    /// A node's address on each corosync link.
    pub(crate) rings: Vec<String>,
    /// Whether corosync.conf has host names instead of those addresses.
    pub(crate) ring_names: bool,
    /// Extra statements for the quorum section of corosync.conf.
    pub(crate) quorum: Vec<String>,
    /// The address of the host or guest that runs corosync-qnetd.
    pub(crate) qnetd: Option<String>,

    pub(crate) guests: BTreeMap<String, GuestGroup>,
    pub(crate) storages: BTreeMap<String, Storage>,
    /// A node's address in the Ceph network. Each node then runs a monitor, a manager and an OSD.
    pub(crate) ceph: Option<String>,

    /// The rules that rightly call this layout weak. Their incidents are no false alarms unless
    /// they are sent.
    pub(crate) weak_points: Vec<String>,
    /// Mistakes that an administrator can make on a running node, by name.
    pub(crate) mistakes: BTreeMap<String, Mistake>,
    /// Good and bad changes to /etc/network/interfaces, by name.
    pub(crate) changes: BTreeMap<String, Edits>,
}

/// A network card of every node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Card {
    /// The switch at the other end. If there are several, the nodes are divided evenly among them.
    pub(crate) switches: Vec<String>,
    /// In a mesh, the card of the next node at the other end.
    pub(crate) next: Option<String>,
    pub(crate) bond: Option<String>,
    /// The tagged VLANs of the switch port.
    pub(crate) vlans: Vec<u16>,
    /// Whether the card carries corosync traffic.
    pub(crate) corosync: bool,
    /// Whether the card carries jumbo frames.
    pub(crate) jumbo: bool,
    /// Whether the card has a cable but no purpose.
    pub(crate) spare: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Host {
    /// The host has a cable to each of these switches, and uses the first that works.
    pub(crate) switches: Vec<String>,
    /// Addresses with prefix length, by VLAN. VLAN 0 is untagged.
    pub(crate) addresses: Vec<(u16, String)>,
    /// Shell commands that complete the host's network.
    pub(crate) command: String,
}

/// One container on each of some nodes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct GuestGroup {
    /// The guest on node `n` has the id `id + n`.
    pub(crate) id: usize,
    /// The node numbers. Empty means all nodes.
    pub(crate) nodes: Vec<usize>,
    pub(crate) bridge: String,
    pub(crate) tag: Option<u16>,
    /// The address, with prefix length.
    pub(crate) address: String,
    pub(crate) gateway: Option<String>,
    pub(crate) storage: Option<String>,
    pub(crate) ha: bool,
    pub(crate) stopped: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Storage {
    pub(crate) server: String,
    /// Whether this is a backup server, which no running guest needs. Otherwise it is NFS.
    pub(crate) backup: bool,
    pub(crate) jumbo: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Mistake {
    pub(crate) command: String,
    /// The interfaces that a right incident may be about.
    pub(crate) interfaces: Vec<String>,
}

/// A node, by its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Node(pub(crate) usize);

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "pve-{:02}", self.0)
    }
}

/// One card of one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Port {
    pub(crate) node: Node,
    pub(crate) card: String,
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.node, self.card)
    }
}

/// One guest of a [`GuestGroup`].
#[derive(Debug, Clone)]
pub(crate) struct Guest {
    pub(crate) id: usize,
    pub(crate) node: Node,
    pub(crate) address: String,
    pub(crate) is_running: bool,
    pub(crate) group: GuestGroup,
}

/// Returns a path below `tests/trial`.
pub(crate) fn crate_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Returns an address without its prefix length.
pub(crate) fn without_prefix(address: &str) -> &str {
    address.split('/').next().unwrap_or(address)
}

/// Applies edits to a text.
pub(crate) fn edited(text: &str, edits: &[(String, String)]) -> String {
    edits
        .iter()
        .fold(text.to_owned(), |text, (old, new)| text.replace(old, new))
}

impl Site {
    pub(crate) const INTERFACES: &str = "/etc/network/interfaces";

    /// Loads all sites, ordered by name.
    pub(crate) fn load_all() -> Result<Vec<Self>> {
        let mut sites = Vec::new();
        for entry in fs::read_dir(crate_path("sites"))? {
            let path = entry?.path();
            let name = path.file_stem().unwrap_or_default();
            sites.push(Self::load(&name.to_string_lossy())?);
        }
        sites.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(sites)
    }

    pub(crate) fn load(name: &str) -> Result<Self> {
        let site = read_table(name)?.try_into();
        let mut site: Self = site.with_context(|| format!("the site {name} is invalid"))?;
        name.clone_into(&mut site.name);
        // Addresses end in the node's number.
        ensure!((2..=9).contains(&site.nodes), "{name} needs 2 to 9 nodes");
        ensure!(
            site.hosts.contains_key("collector"),
            "{name} needs a collector"
        );
        Ok(site)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = Node> + use<> {
        (1..=self.nodes).map(Node)
    }

    pub(crate) fn next(&self, node: Node) -> Node {
        Node(node.0 % self.nodes + 1)
    }

    fn previous(&self, node: Node) -> Node {
        Node((node.0 + self.nodes - 2) % self.nodes + 1)
    }

    /// Fills in the placeholders of a text that describes a node.
    pub(crate) fn fill(&self, text: &str, node: Node) -> String {
        text.replace("{n}", &node.0.to_string())
            .replace("{next}", &self.next(node).0.to_string())
            .replace("{previous}", &self.previous(node).0.to_string())
    }

    /// Returns a node's version of one of the `files`, after these further edits.
    pub(crate) fn file(&self, path: &str, node: Node, edits: &[(String, String)]) -> String {
        let text = self.files.get(path).map_or("", String::as_str);
        let own = self.node_edits.get(&node.0.to_string());
        let text = edited(&edited(text, &self.edits), own.map_or(&[], Vec::as_slice));
        self.fill(&edited(&text, edits), node)
    }

    pub(crate) fn ports(&self) -> impl Iterator<Item = (Port, &Card)> {
        self.nodes().flat_map(|node| {
            self.cards.iter().map(move |(name, card)| {
                let port = Port {
                    node,
                    card: name.clone(),
                };
                (port, card)
            })
        })
    }

    pub(crate) fn switch_of(&self, port: &Port) -> Option<&str> {
        let switches = &self.cards.get(&port.card)?.switches;
        let index = (port.node.0 - 1) * switches.len() / self.nodes;
        switches.get(index).map(String::as_str)
    }

    /// Returns the other end of a mesh cable.
    pub(crate) fn peer_of(&self, port: &Port) -> Option<Port> {
        if let Some(card) = &self.cards.get(&port.card)?.next {
            let (node, card) = (self.next(port.node), card.clone());
            return Some(Port { node, card });
        }
        let mut cards = self.cards.iter();
        let (card, _) = cards.find(|(_, card)| card.next.as_ref() == Some(&port.card))?;
        let (node, card) = (self.previous(port.node), card.clone());
        Some(Port { node, card })
    }

    pub(crate) fn switches(&self) -> BTreeSet<&str> {
        let switches = self.cards.values().flat_map(|card| &card.switches);
        switches.map(String::as_str).collect()
    }

    pub(crate) fn ports_of(&self, switch: &str) -> Vec<Port> {
        let ports = self.ports().map(|(port, _)| port);
        ports
            .filter(|port| self.switch_of(port) == Some(switch))
            .collect()
    }

    pub(crate) fn is_in_mlag(&self, switch: &str) -> bool {
        self.mlag.iter().any(|name| name == switch)
    }

    pub(crate) fn has_lacp(&self, port: &Port) -> bool {
        self.switch_of(port)
            .is_some_and(|switch| self.is_in_mlag(switch))
    }

    /// Whether Quorate can know which switch a port is connected to.
    pub(crate) fn names_switches(&self) -> bool {
        self.lldp || self.declared
    }

    pub(crate) fn vlans(&self) -> BTreeSet<u16> {
        let vlans = self.cards.values().flat_map(|card| &card.vlans);
        vlans.copied().collect()
    }

    pub(crate) fn guests(&self) -> Vec<Guest> {
        let mut guests = Vec::new();
        for group in self.guests.values() {
            let has_guest = |node: &Node| group.nodes.is_empty() || group.nodes.contains(&node.0);
            guests.extend(self.nodes().filter(has_guest).map(|node| Guest {
                id: group.id + node.0,
                node,
                address: self.fill(&group.address, node),
                is_running: !group.stopped,
                group: group.clone(),
            }));
        }
        guests
    }

    /// Returns the host that has this address.
    pub(crate) fn host_with(&self, address: &str) -> Option<&str> {
        let has_it = |host: &Host| {
            host.addresses
                .iter()
                .any(|(_, own)| without_prefix(own) == address)
        };
        let (name, _) = self.hosts.iter().find(|(_, host)| has_it(host))?;
        Some(name)
    }

    pub(crate) fn collector_address(&self) -> &str {
        let first = self
            .hosts
            .get("collector")
            .and_then(|host| host.addresses.first());
        first.map_or("", |(_, address)| without_prefix(address))
    }
}

fn read_table(name: &str) -> Result<toml::Table> {
    let text =
        fs::read_to_string(crate_path(&format!("sites/{name}.toml"))).with_context(|| {
            format!("there is no site {name}; `cargo xtask trial --list` shows all")
        })?;
    let mut table: toml::Table = text
        .parse()
        .with_context(|| format!("the site {name} is invalid"))?;
    let Some(base) = table.remove("extends") else {
        return Ok(table);
    };
    let mut base = read_table(
        base.as_str()
            .context("`extends` must be the name of a site")?,
    )?;
    merge(&mut base, table);
    Ok(base)
}

fn merge(base: &mut toml::Table, overrides: toml::Table) {
    for (key, value) in overrides {
        match (base.get_mut(&key), value) {
            (Some(toml::Value::Table(base)), toml::Value::Table(overrides)) => {
                merge(base, overrides)
            }
            (_, value) => drop(base.insert(key, value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cable_has_two_ends() {
        for site in Site::load_all().unwrap() {
            for (port, _) in site.ports() {
                match site.peer_of(&port) {
                    Some(peer) => assert_eq!(site.peer_of(&peer), Some(port)),
                    None => assert!(site.switch_of(&port).is_some(), "{}: {port}", site.name),
                }
            }
        }
    }

    #[test]
    fn every_change_alters_the_interfaces_file() {
        for site in Site::load_all().unwrap() {
            for (name, edits) in &site.changes {
                for node in site.nodes() {
                    let file = |edits| site.file(Site::INTERFACES, node, edits);
                    assert_ne!(file(edits), file(&[]), "{}: {name}", site.name);
                }
            }
        }
    }
}
