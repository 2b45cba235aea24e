//! The files of frame tests in the state directory: root's setting, and the agent's own record.

use std::collections::BTreeSet;

use facts::name::IfaceName;
use facts::network::active_tests::{Arrival, Stop};
use serde::{Deserialize, Serialize};

use crate::host::state_file::StateFile;

pub(crate) type Key = [u8; 32];

/// Root's permission for frame tests. They are off while the file is missing or damaged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setting {
    /// Random, and new each time that root enables the tests.
    pub(crate) key: Key,
    /// The ports that are tested although the cluster cannot spare them.
    pub(crate) named_ports: BTreeSet<IfaceName>,
}

/// The progress and results of frame tests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The key of the setting that `stopped` belongs to.
    pub(crate) key: Key,
    pub(crate) stopped: Option<Stop>,
    /// The port that lost its link in a test, until it has one again.
    pub(crate) shut_port: Option<IfaceName>,
    pub(crate) arrivals: Vec<Arrival>,
    /// The ports at which a test frame has ever arrived.
    pub(crate) received: BTreeSet<IfaceName>,
}

impl StateFile for Setting {
    const NAME: &'static str = "frame-tests.json";
}

impl StateFile for Record {
    const NAME: &'static str = "frame-tests-record.json";
}
