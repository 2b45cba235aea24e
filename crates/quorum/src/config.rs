//! corosync's quorum options, and the combinations that corosync refuses to start with.
//!
//! The checks run in the same order as in `votequorum_readconfig` (exec/votequorum.c, corosync
//! 3.2.0). The order matters: some options disable others, which affects the combinations that are
//! rejected later.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::conf::{ConfNode, CorosyncConf, DeviceSection};
use crate::node_id::NodeId;
use crate::qnetd::{Algorithm, TieBreaker};

/// The effective quorum options of one cluster, identical on every node. Run-time state is in
/// [`crate::voter::Voter`].
///
/// # Examples
///
/// `two_node` implies `wait_for_all`, and corosync rejects it together with a qdevice:
///
/// ```
/// use quorum::conf::{ConfNode, CorosyncConf, DeviceSection};
/// use quorum::config::{BadQuorumConfig, QuorumConfig};
///
/// let node = |id| ConfNode { node_id: Some(id), ..ConfNode::default() };
/// let mut conf = CorosyncConf { nodes: (1..=2).map(node).collect(), ..CorosyncConf::default() };
/// conf.quorum.two_node = Some(true);
/// assert!(QuorumConfig::new(&conf)?.wait_for_all);
///
/// let model = Some("net".to_owned());
/// conf.quorum.device = Some(DeviceSection { model, ..DeviceSection::default() });
/// assert_eq!(QuorumConfig::new(&conf), Err(BadQuorumConfig::TwoNodeWithDevice));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumConfig {
    /// Every configured node with its votes.
    pub votes: BTreeMap<NodeId, u32>,
    /// The node names from the file. Missing and unprintable names have no entry.
    pub names: BTreeMap<NodeId, String>,
    /// The expected votes of a node at startup.
    pub expected_votes: u32,
    pub two_node: bool,
    pub wait_for_all: bool,
    pub last_man_standing: bool,
    pub auto_tie_breaker: Option<AutoTieBreaker>,
    pub allow_downscale: bool,
    pub expected_votes_tracking: bool,
    pub qdevice: Option<QdeviceConfig>,
}

/// Selects the half that keeps quorum when exactly half of the votes are left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AutoTieBreaker {
    Lowest,
    Highest,
    /// The half wins that contains the first of these nodes that was in the previous membership.
    List(Vec<u32>),
}

/// The quorum device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QdeviceConfig {
    pub votes: u32,
    pub algorithm: Algorithm,
    pub tie_breaker: TieBreaker,
}

/// A configuration that corosync rejects, or whose nodes cannot be determined from the file. See
/// [`BadQuorumConfig::is_rejected_by_corosync`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadQuorumConfig {
    #[error("it has no nodelist; list every node with its nodeid")]
    NoNodes,
    #[error("node {name:?} has no nodeid, and corosync's knet transport needs one for each node")]
    NoNodeId { name: String },
    #[error(
        "node {name:?} has no nodeid: corosync makes one out of the node's address when it starts; write a nodeid \
         for every node"
    )]
    NodeIdMadeAtStart { name: String },
    #[error("node id {id} appears twice in the nodelist")]
    NodeIdTwice { id: NodeId },
    #[error("two_node and quorum.device cannot be set at the same time; remove one of them")]
    TwoNodeWithDevice,
    #[error(
        "auto_tie_breaker and last_man_standing cannot be set together when the votes are odd in number \
         ({votes}), unless wait_for_all is set too; set wait_for_all: 1 or remove last_man_standing"
    )]
    TieBreakerWithLastManStanding { votes: u32 },
    #[error(
        "quorum.device and last_man_standing cannot be set at the same time; remove one of them"
    )]
    DeviceWithLastManStanding,
    #[error(
        "quorum.device and auto_tie_breaker cannot be set at the same time; remove one of them"
    )]
    DeviceWithTieBreaker,
    #[error("quorum.device and allow_downscale cannot be set at the same time; remove one of them")]
    DeviceWithDownscale,
    #[error(
        "quorum.device without votes and quorum.expected_votes cannot be set at the same time; set quorum.device.votes"
    )]
    DeviceVotesWithExpected,
    #[error(
        "quorum.device without votes and nodes with other than one vote cannot go together; set quorum.device.votes"
    )]
    DeviceVotesWithUnevenNodes,
    #[error(
        "quorum.device.votes ({device}) and quorum.expected_votes ({expected}) do not go together: \
         at least two of the expected votes must be the nodes' own"
    )]
    DeviceVotesTooHigh { device: u32, expected: u32 },
}

impl BadQuorumConfig {
    /// Whether corosync itself rejects the file. If not, corosync may start, but the file alone
    /// does not determine the nodes.
    pub fn is_rejected_by_corosync(&self) -> bool {
        !matches!(self, Self::NoNodes | Self::NodeIdMadeAtStart { .. })
    }
}

impl QuorumConfig {
    /// Extracts the quorum options from a corosync.conf. Fails if corosync rejects their
    /// combination.
    pub fn new(conf: &CorosyncConf) -> Result<Self, BadQuorumConfig> {
        let section = &conf.quorum;
        let (votes, names) = read_nodelist(conf)?;
        let two_node = section.two_node.unwrap_or(false);
        let allow_downscale = section.allow_downscale.unwrap_or(false);
        let configured_expected = section.expected_votes.filter(|votes| *votes > 0);

        let device = section.device.as_ref().filter(|device| has_model(device));
        if two_node && device.is_some() {
            return Err(BadQuorumConfig::TwoNodeWithDevice);
        }

        let node_votes = sum_votes(&votes);
        let mut config = Self {
            votes,
            names,
            expected_votes: configured_expected.unwrap_or(node_votes),
            two_node,
            // `wait_for_all` defaults to `two_node`, even if `two_node` is disabled below.
            wait_for_all: section.wait_for_all.unwrap_or(two_node),
            last_man_standing: section.last_man_standing.unwrap_or(false),
            auto_tie_breaker: read_tie_breaker(conf),
            allow_downscale,
            expected_votes_tracking: allow_downscale
                || section.expected_votes_tracking.unwrap_or(false),
            qdevice: None,
        };

        config.resolve_tie_breaker_conflicts()?;
        if let Some(device) = device {
            config.add_qdevice(device, configured_expected)?;
        }

        if config.expected_votes_tracking && configured_expected.is_some() {
            // With `expected_votes_tracking`, corosync ignores the configured `expected_votes`. It
            // uses the tracked value instead, which starts at zero.
            config.expected_votes = node_votes;
        }
        Ok(config)
    }

    /// Disables `two_node` or `auto_tie_breaker` where corosync does.
    fn resolve_tie_breaker_conflicts(&mut self) -> Result<(), BadQuorumConfig> {
        if self.auto_tie_breaker.is_none() {
            return Ok(());
        }

        self.two_node = false;

        let votes = sum_votes(&self.votes);
        if votes % 2 == 1 && !self.wait_for_all {
            if self.last_man_standing {
                return Err(BadQuorumConfig::TieBreakerWithLastManStanding { votes });
            }
            self.auto_tie_breaker = None;
        }
        Ok(())
    }

    /// Adds the qdevice and sets the expected votes, unless another option excludes a device.
    fn add_qdevice(
        &mut self,
        device: &DeviceSection,
        configured_expected: Option<u32>,
    ) -> Result<(), BadQuorumConfig> {
        if self.last_man_standing {
            return Err(BadQuorumConfig::DeviceWithLastManStanding);
        }
        if self.auto_tie_breaker.is_some() {
            return Err(BadQuorumConfig::DeviceWithTieBreaker);
        }
        if self.allow_downscale {
            return Err(BadQuorumConfig::DeviceWithDownscale);
        }

        let node_votes = sum_votes(&self.votes);
        let all_have_one = usize::try_from(node_votes).is_ok_and(|sum| sum == self.votes.len());
        let (votes, expected) =
            device_votes(device, configured_expected, node_votes, all_have_one)?;

        self.expected_votes = expected;
        self.qdevice = Some(QdeviceConfig {
            votes,
            algorithm: Algorithm::from_conf(device.algorithm.as_deref()),
            tie_breaker: TieBreaker::from_conf(device.tie_breaker.as_deref()),
        });
        Ok(())
    }
}

type NodeVotes = BTreeMap<NodeId, u32>;

fn sum_votes(votes: &NodeVotes) -> u32 {
    votes.values().copied().fold(0, u32::saturating_add)
}

/// Whether corosync uses the device (`votequorum_qdevice_is_configured`).
fn has_model(device: &DeviceSection) -> bool {
    device.model.as_ref().is_some_and(|model| !model.is_empty())
}

/// Returns the votes and the names of the nodes.
fn read_nodelist(
    conf: &CorosyncConf,
) -> Result<(NodeVotes, BTreeMap<NodeId, String>), BadQuorumConfig> {
    let (mut votes, mut names) = (BTreeMap::new(), BTreeMap::new());
    for node in &conf.nodes {
        let id = node
            .node_id
            .and_then(|id| NodeId::new(id).ok())
            .ok_or_else(|| missing_id_error(conf, node))?;
        if votes.insert(id, node.votes.unwrap_or(1)).is_some() {
            return Err(BadQuorumConfig::NodeIdTwice { id });
        }

        if let Some(name) = &node.name
            && name.bytes().all(|byte| byte.is_ascii_graphic())
        {
            names.insert(id, name.clone());
        }
    }

    if votes.is_empty() {
        return Err(BadQuorumConfig::NoNodes);
    }
    Ok((votes, names))
}

/// Returns the error for a node without an id. Only the old transports derive ids, from IPv4
/// addresses.
fn missing_id_error(conf: &CorosyncConf, node: &ConfNode) -> BadQuorumConfig {
    let name_or_address = node
        .name
        .as_ref()
        .or_else(|| node.addresses.values().next());
    let name = name_or_address
        .cloned()
        .unwrap_or_else(|| "without name".into());

    match conf.totem.transport.as_deref() {
        Some("udp" | "udpu") => BadQuorumConfig::NodeIdMadeAtStart { name },
        _ => BadQuorumConfig::NoNodeId { name },
    }
}

/// Returns the device's votes and a node's expected votes at startup.
fn device_votes(
    device: &DeviceSection,
    configured: Option<u32>,
    node_votes: u32,
    all_have_one: bool,
) -> Result<(u32, u32), BadQuorumConfig> {
    match (device.votes, configured) {
        (None, Some(_)) => Err(BadQuorumConfig::DeviceVotesWithExpected),
        (None, None) if !all_have_one => Err(BadQuorumConfig::DeviceVotesWithUnevenNodes),
        (None, None) => {
            let votes = node_votes.saturating_sub(1);
            Ok((votes, node_votes.saturating_add(votes)))
        }
        (Some(device), Some(expected)) if device > 0 && expected < device.saturating_add(2) => {
            Err(BadQuorumConfig::DeviceVotesTooHigh { device, expected })
        }
        // At first only the nodes' votes are expected. The device's are added once all nodes are
        // present.
        (Some(device), configured) => Ok((device, configured.unwrap_or(node_votes))),
    }
}

/// Parses the `auto_tie_breaker` settings. An unreadable node list disables it.
fn read_tie_breaker(conf: &CorosyncConf) -> Option<AutoTieBreaker> {
    if !conf.quorum.auto_tie_breaker.unwrap_or(false) {
        return None;
    }

    match conf.quorum.auto_tie_breaker_node.as_deref().map(str::trim) {
        None | Some("lowest") => Some(AutoTieBreaker::Lowest),
        Some("highest") => Some(AutoTieBreaker::Highest),
        Some(list) => {
            // Like `strtol` in a loop: the list ends at the first word that is not a number.
            let ids = list
                .split_whitespace()
                .map_while(|word| word.parse::<u32>().ok());
            let ids: Vec<u32> = ids.take_while(|id| *id != 0).collect();
            if ids.is_empty() {
                return None;
            }
            Some(AutoTieBreaker::List(ids))
        }
    }
}
