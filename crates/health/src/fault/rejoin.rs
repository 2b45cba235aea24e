//! The reasons why pmxcfs or corosync would not start, or not reach the others, after a boot.

use core::net::IpAddr;

use super::{Effect::*, Properties, Seen::*};
use crate::world::delay::Delay;
use facts::corosync::conf::{ConfCopy, KeyState};
use facts::name::{LinkNumber, NodeName};
use facts::report::Family;
use quorum::config::BadQuorumConfig;

crate::rules! {
    WOULD_NOT_REJOIN: "corosync-would-not-rejoin", CorosyncConf, IfItLasts, NeverExpected, BINDING, "corosync's files no longer prevent a rejoin";
    REJOIN_RISK: "corosync-rejoin-risk", CorosyncConf, IfItLasts, NeverExpected, ACCEPTABLE, "the files that corosync needs are in order again";
}

/// The problems of one node, or of all that share a bad file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejoinFault {
    pub is_certain: bool,
    pub risks: Vec<RejoinRisk>,
}

/// The problems of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejoinRisk {
    pub node: NodeName,
    /// Whether the node would certainly stay out of the cluster.
    pub is_certain: bool,
    pub problems: Vec<RejoinProblem>,
    /// The report that shows them: the node's own, or a peer's if the node is down.
    pub source: (NodeName, Family),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RejoinProblem {
    Rejected(ConfCopy, String),
    Quorum(BadQuorumConfig),
    Provider(String),
    NoProvider,
    NoClusterCopy,
    Key(String, KeyState),
    NoQdeviceDatabase,
    NotListed(String),
    Unresolved(String),
    /// A host name that the cluster runs with as a ring address, and the wrong result of resolving it
    /// on this node. The node's resolver is at fault, and the file is not.
    RingName(String, Option<IpAddr>),
    ForeignAddress(String, IpAddr),
    OldVersion {
        file: u64,
        running: u64,
    },
    /// The version in the last report of a node that is down.
    MissedVersion {
        file: u64,
        running: u64,
    },
    OtherProtocol {
        file: Protocol,
        running: Protocol,
    },
    LacksMember(u32),
    Moved {
        node: String,
        link: LinkNumber,
        file: IpAddr,
        running: IpAddr,
    },
    /// A link, the name of its setting, and the running value.
    OtherLinkSetting(LinkNumber, &'static str, String),
    /// A setting that a reload does not apply, and the running value.
    OtherSetting(&'static str, Option<String>),
    NoAddress(LinkNumber, IpAddr),
    NoCommonLink,
}

/// The transport, the cipher and the hash, which must be the same on all nodes.
pub type Protocol = [String; 3];

impl RejoinProblem {
    /// Whether the cause is usually in the cluster's file, so that all nodes have the problem.
    pub(crate) fn is_cluster_wide(&self) -> bool {
        match self {
            Self::Rejected(..)
            | Self::Quorum(_)
            | Self::Provider(_)
            | Self::NoProvider
            | Self::NoClusterCopy
            | Self::OldVersion { .. }
            | Self::OtherProtocol { .. }
            | Self::LacksMember(_)
            | Self::Moved { .. }
            | Self::OtherLinkSetting(..)
            | Self::OtherSetting(..)
            | Self::NoCommonLink => true,
            Self::Key(..)
            | Self::NoQdeviceDatabase
            | Self::NotListed(_)
            | Self::Unresolved(_)
            | Self::RingName(..)
            | Self::ForeignAddress(..)
            | Self::NoAddress(..)
            | Self::MissedVersion { .. } => false,
        }
    }
}

impl RejoinFault {
    pub(super) fn properties(&self) -> Properties {
        let rule = match self.is_certain {
            true => WOULD_NOT_REJOIN,
            false => REJOIN_RISK,
        };
        // A changed file has to reach all nodes, and corosync has to reload it.
        Properties::new(rule, Cause, Latent, Delay::SPREAD)
    }
}
