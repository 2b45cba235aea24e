//! The layout and settings of a local test cluster.

use anyhow::{Result, ensure};

/// The most nodes in a test cluster, limited by the addressing scheme and the two-digit node names.
const MAX_NODES: usize = 99;
/// The most links that corosync supports.
const MAX_LINKS: usize = 8;

/// Returns the switch's name in collector.toml.
pub fn switch_name(switch: usize) -> String {
    format!("sw-{switch}")
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub nodes: usize,
    /// The number of network cards per node. Each is a corosync link.
    pub links: usize,
    /// Gives each network two switches, joined by a cable, with half of the nodes on each.
    pub has_halves: bool,
    /// corosync's token timeout, independent of the number of nodes. `None` uses corosync's
    /// default.
    pub token_ms: Option<u32>,
    /// The statements of the quorum section, one per line.
    pub quorum: Vec<String>,
    /// Simulates systemd and the boot state on each node.
    pub simulates_boot: bool,
}

impl Plan {
    /// Creates a plan with one switch per network and corosync's defaults.
    #[must_use]
    pub fn new(nodes: usize, links: usize) -> Self {
        Self {
            nodes,
            links,
            has_halves: false,
            token_ms: None,
            quorum: Vec::new(),
            simulates_boot: false,
        }
    }

    #[must_use]
    pub fn halves(self) -> Self {
        Self {
            has_halves: true,
            ..self
        }
    }

    #[must_use]
    pub fn token_ms(self, ms: u32) -> Self {
        Self {
            token_ms: Some(ms),
            ..self
        }
    }

    #[must_use]
    pub fn simulating_boot(self) -> Self {
        Self {
            simulates_boot: true,
            ..self
        }
    }

    #[must_use]
    pub fn quorum(mut self, statement: &str) -> Self {
        self.quorum.push(statement.to_owned());
        self
    }

    /// Returns the number of switches. If each network has two, the first switches of all networks
    /// are numbered before the second ones.
    #[must_use]
    pub fn switches(&self) -> usize {
        if self.has_halves {
            2 * self.links
        } else {
            self.links
        }
    }

    /// Returns the switch that a machine's network card is connected to. If the network has two
    /// switches, machines outside the cluster use the first.
    #[must_use]
    pub fn switch_of(&self, number: usize, link: usize) -> usize {
        let is_second = self.has_halves && number > self.nodes / 2 && number <= self.nodes;
        if is_second { link + self.links } else { link }
    }

    pub(crate) fn check(&self) -> Result<()> {
        ensure!(
            (1..=MAX_NODES).contains(&self.nodes) && (1..=MAX_LINKS).contains(&self.links),
            "a rack has 1 to {MAX_NODES} nodes and 1 to {MAX_LINKS} links"
        );
        Ok(())
    }
}
