//! The latency, loss and error counters of interfaces and corosync links.

use facts::corosync::cmap::{RECENT_LATENCY, RECENT_LOSS};
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::Facts as _;

use super::Health;
use crate::element::Element;
use crate::world::knet::statistic;

/// The measurements of one element. A value is `None` if it is unknown, stale or does not apply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Measures {
    pub latency_us: Option<u64>,
    /// The share of unanswered pings or echo tests. On a corosync link, a loss that does not last
    /// counts as 0.
    pub loss_permille: Option<u64>,
    pub receive_errors: Option<u64>,
    pub transmit_errors: Option<u64>,
    /// The frames that a card dropped because its buffers were full.
    pub missed_frames: Option<u64>,
    pub carrier_changes: Option<u64>,
    /// How often a corosync link went down.
    pub disconnects: Option<u64>,
}

impl Health<'_> {
    /// Returns the measurements of an element. A silent node has none.
    pub fn measures(&self, element: &Element) -> Measures {
        let measures = match element {
            Element::Iface(name, interface) => self.interface_measures(name, interface),
            Element::Knet { from, to, link } => self.knet_measures(from, to, *link),
            _ => None,
        };
        measures.unwrap_or_default()
    }

    fn interface_measures(&self, owner: &NodeName, name: &IfaceName) -> Option<Measures> {
        let node = self.world.node(owner)?;
        let counters = node.link(name)?.statistics.as_ref()?;
        let traffic = node
            .host()
            .and_then(|host| host.traffic.iter().find(|port| port.name == *name));
        let echo = self
            .world
            .graph
            .tested
            .worst
            .get(&(owner.clone(), name.clone()));
        let echo = echo.copied().unwrap_or_default();

        Some(Measures {
            latency_us: echo.latency_us.map(u64::from),
            loss_permille: echo.loss_permille.map(u64::from),
            receive_errors: counters.rx_errors,
            transmit_errors: counters.tx_errors,
            missed_frames: traffic.map(|port| port.rx_missed),
            carrier_changes: counters.carrier_changes,
            disconnects: None,
        })
    }

    fn knet_measures(&self, from: &NodeName, to: &NodeName, link: LinkNumber) -> Option<Measures> {
        let (node, id) = (self.world.node(from)?, self.corosync_id(to)?);
        let mut measures = Measures {
            transmit_errors: statistic(node, id, link, "tx_total_errors"),
            disconnects: statistic(node, id, link, "down_count"),
            ..Measures::default()
        };

        // A link that is down still has its values from before.
        if self.knet_status(node, to, link).state.is_usable() {
            measures.latency_us = statistic(node, id, link, RECENT_LATENCY);
            // An agent that reports the latency leaves out a loss of zero.
            measures.loss_permille =
                statistic(node, id, link, RECENT_LOSS).or(measures.latency_us.and(Some(0)));
        }
        Some(measures)
    }
}
