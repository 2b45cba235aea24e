//! The nodes and the collector's machine, and what is installed on them.

use std::net::IpAddr;

use facts::name::NodeName;
use serde::Deserialize;

use super::machine::{Machine, SetupError};
use super::source::SOURCES;
use crate::client::collector_root::{ENROLMENT, Enrolment};
use crate::client::own_node::is_root;
use crate::ssh;

/// The agents' directory in pmxcfs, with their profiles for network tests.
pub(super) const SHARED_DIR: &str = "/etc/pve/priv/quorate";

/// The machine that `--collector` names.
#[derive(Debug, Clone)]
pub(crate) struct CollectorTarget {
    user: String,
    host: String,
}

impl CollectorTarget {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (user, host) = text.split_once('@').unwrap_or(("root", text));
        let has_port = host.contains(':') && host.parse::<IpAddr>().is_err();
        if !is_safe_ssh_word(user) || !is_safe_ssh_word(host) || has_port {
            return Err(
                "expected NODE, HOST or USER@HOST; another ssh port goes into ~/.ssh/config",
            );
        }

        let (user, host) = (user.to_owned(), host.to_owned());
        Ok(Self { user, host })
    }
}

/// Whether ssh can take this word only as a user or a host.
fn is_safe_ssh_word(word: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-._:".contains(letter);
    !word.is_empty() && !word.starts_with('-') && word.chars().all(is_allowed)
}

/// The output of `survey.sh`.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Survey {
    /// The host name and machine id. Clones of a template often share the id.
    pub(super) machine: String,
    pub(super) architecture: String,
    /// Those of Quorate's packages and lldpd that are completely installed.
    pub(super) installed: Vec<String>,
    /// Those of which anything is there, if only the configuration.
    pub(super) present: Vec<String>,
    /// Those whose version is lower than the one that is offered.
    pub(super) outdated: Vec<String>,
    pub(super) enrolment: Option<Enrolment>,
    pub(super) has_repository: bool,
    pub(super) has_shared_dir: bool,
    /// Whether root has enabled frame tests, even if they have stopped since.
    pub(super) has_frame_tests: bool,
    /// The cluster's id, as Proxmox VE's CA gives it also without an enrolment.
    pub(super) cluster_id: Option<String>,
    pub(super) is_virtual: bool,
    pub(super) resolves_collector: bool,
    pub(super) is_collector_set_up: bool,
    /// The nodes of the collector on this machine. `None` if it cannot list them.
    pub(super) collector_nodes: Option<Vec<KnownNode>>,
}

/// A row of `quorate-collector list node --json`.
#[derive(Debug, Deserialize)]
pub(super) struct KnownNode {
    pub(super) cluster: KnownCluster,
    pub(super) name: String,
    pub(super) standing: String,
    /// The SHA-256 of its valid certificate.
    pub(super) certificate: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct KnownCluster {
    pub(super) id: String,
    pub(super) name: String,
}

/// A machine with its survey.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) machine: Machine,
    pub(super) survey: Survey,
}

impl Host {
    fn examine(machine: Machine, offered: &str, collector_name: &str) -> Result<Self, SetupError> {
        let args = [ENROLMENT, SOURCES, SHARED_DIR, offered, collector_name];
        match machine.run_json(include_str!("survey.sh"), &args) {
            Ok(survey) => Ok(Self { machine, survey }),
            Err(error) => Err(SetupError::Survey {
                machine: machine.name,
                source: Box::new(error),
            }),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.machine.name
    }

    pub(super) fn has_package(&self, package: &str) -> bool {
        self.survey.installed.iter().any(|name| name == package)
    }
}

/// The machines that a plan changes.
#[derive(Debug)]
pub(crate) struct Site {
    /// This node, then the others by name.
    pub(super) nodes: Vec<Host>,
    pub(super) skipped: Vec<NodeName>,
    pub(super) collector: Option<CollectorPlace>,
    /// The address at which nodes reach a new collector.
    pub(super) address: String,
    /// `USER@HOST`, for ssh from a workstation to the collector.
    pub(crate) login: String,
}

#[derive(Debug)]
pub(super) enum CollectorPlace {
    /// On the node with this index.
    Inside(usize),
    Outside(Box<Host>),
}

impl Site {
    /// Logs in to all machines and surveys them. Changes nothing.
    pub(crate) fn examine(
        target: Option<&CollectorTarget>,
        address: Option<&str>,
        skipped: &[NodeName],
        offered_version: &str,
    ) -> Result<Self, SetupError> {
        if !is_root() {
            return Err(SetupError::NotRoot);
        }

        let cluster_nodes = select_nodes(target, skipped)?;
        let inside = cluster_nodes
            .iter()
            .position(|node| is_collector_target(node, target));

        // Proxmox VE's nodes usually cannot resolve each other's names.
        let node_address = inside.and_then(|index| cluster_nodes.get(index)?.address());
        let host = node_address
            .or(target.map(|target| target.host.as_str()))
            .unwrap_or_default();
        let address = address.unwrap_or(host).to_owned();

        let mut nodes = Vec::new();
        for node in &cluster_nodes {
            let shell = node.connect().map_err(|source| SetupError::Unreachable {
                node: node.name.to_string(),
                source,
            })?;
            let machine = Machine::new(node.name.to_string(), shell);
            nodes.push(Host::examine(
                machine,
                offered_version,
                host_name_of(&address),
            )?);
        }

        let collector = match (inside, target) {
            (Some(index), _) => Some(CollectorPlace::Inside(index)),
            (None, Some(target)) => Some(locate_collector(target, &nodes, offered_version)?),
            (None, None) => None,
        };
        let user = target.map_or("root", |target| target.user.as_str());
        Ok(Self {
            nodes,
            skipped: skipped.to_vec(),
            collector,
            login: format!("{user}@{host}"),
            address,
        })
    }

    pub(super) fn collector(&self) -> Option<&Host> {
        match self.collector.as_ref()? {
            CollectorPlace::Inside(index) => self.nodes.get(*index),
            CollectorPlace::Outside(host) => Some(&**host),
        }
    }

    pub(crate) fn collector_machine(&self) -> Option<&Machine> {
        self.collector().map(|host| &host.machine)
    }

    pub(super) fn is_collector(&self, host: &Host) -> bool {
        self.collector()
            .is_some_and(|collector| std::ptr::eq(collector, host))
    }

    /// Returns the collector's entry for this node of this cluster, if it has one.
    pub(super) fn collector_entry(&self, node: &Host) -> Option<&KnownNode> {
        let cluster = self.cluster_id()?;
        let all = self.collector()?.survey.collector_nodes.as_ref()?;
        all.iter()
            .find(|known| known.cluster.id == cluster && known.name == node.name())
    }

    /// The cluster's id. Proxmox VE's CA comes first, because a node can be enrolled in its former cluster.
    pub(super) fn cluster_id(&self) -> Option<&str> {
        if let Some(id) = &self.nodes.first()?.survey.cluster_id {
            return Some(id);
        }

        let mut nodes = self.nodes.iter();
        let enrolment = nodes.find_map(|node| node.survey.enrolment.as_ref())?;
        Some(&enrolment.cluster)
    }
}

/// Returns the cluster's nodes without the skipped ones, this node first.
fn select_nodes(
    target: Option<&CollectorTarget>,
    skipped: &[NodeName],
) -> Result<Vec<ssh::Node>, SetupError> {
    let mut nodes = ssh::cluster_nodes()?;
    nodes.sort_by_key(|node| !node.is_local);

    for name in skipped {
        let can_skip = nodes
            .iter()
            .any(|node| node.name == *name && !node.is_local && !is_collector_target(node, target));
        if !can_skip {
            let node = name.to_string();
            return Err(SetupError::CannotSkip { node });
        }
    }

    nodes.retain(|node| !skipped.contains(&node.name));
    Ok(nodes)
}

/// Whether `--collector` names this node.
fn is_collector_target(node: &ssh::Node, target: Option<&CollectorTarget>) -> bool {
    target.is_some_and(|target| target.host == node.name.as_str())
}

/// Logs in to the collector's machine, which can turn out to be a node under another name.
fn locate_collector(
    target: &CollectorTarget,
    nodes: &[Host],
    offered: &str,
) -> Result<CollectorPlace, SetupError> {
    let host = Host::examine(Machine::log_in(&target.user, &target.host)?, offered, "")?;
    let is_same = |node: &Host| node.survey.machine == host.survey.machine;
    Ok(match nodes.iter().position(is_same) {
        Some(index) => CollectorPlace::Inside(index),
        None => CollectorPlace::Outside(Box::new(host)),
    })
}

/// Returns the host name in `HOST[:PORT]`, or nothing if the host is an IP address.
fn host_name_of(address: &str) -> &str {
    let is_ip = |text: &str| text.starts_with('[') || text.parse::<IpAddr>().is_ok();
    let host = address.split(':').next().unwrap_or_default();
    if is_ip(address) || is_ip(host) {
        ""
    } else {
        host
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_names_need_resolving() {
        assert_eq!(host_name_of("quorate.example:9000"), "quorate.example");
        for address in ["192.0.2.1", "192.0.2.1:9", "fd00::1", "[fd00::1]:9", ""] {
            assert_eq!(host_name_of(address), "");
        }
    }

    #[test]
    fn collector_cannot_be_an_option_of_ssh() {
        for good in ["pve-01", "pi@192.0.2.1", "fd00::1"] {
            assert!(CollectorTarget::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "-oProxyCommand", "a@-x", "@a", "a b", "host:22"] {
            assert!(CollectorTarget::parse(bad).is_err(), "{bad}");
        }
    }
}
