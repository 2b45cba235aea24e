//! The figures of the echo tests, by network.

use core::net::IpAddr;
use std::collections::BTreeMap;

use ipnet::IpNet;

use super::attachment::{Survey, add_once};
use super::overview::{display_rank, network_name};
use crate::scene::Scene;
use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::Echo;
use facts::report::Facts as _;
use health::element::purpose::Purpose;
use health::topology::{Need, Reporter};

/// The maximum number of tests that are shown for each node.
const MAX_ECHOES: usize = 128;

/// The echo tests in one subnet or guest network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MeasuredNetwork {
    /// `None` for a guest network, and for addresses that reach each other only by routes.
    pub subnet: Option<IpNet>,
    /// Empty if no need has its address here, as in a subnet that only carries tunnels.
    pub purposes: Vec<Purpose>,
    /// Each test with the node that runs it.
    pub echoes: Vec<(NodeName, Echo)>,
}

impl MeasuredNetwork {
    /// Returns the tests of all nodes that report.
    pub fn all(scene: &Scene<'_>) -> Vec<Self> {
        Self::collect(&Survey::new(scene), None)
    }

    /// Groups the echo tests by subnet or guest network. With `only`, it keeps just the tests from and to
    /// that node.
    pub(super) fn collect(survey: &Survey<'_>, only: Option<&NodeName>) -> Vec<Self> {
        let mut networks: BTreeMap<(Option<IfaceName>, Option<IpNet>), Self> = BTreeMap::new();
        for node in &survey.nodes {
            // The last figures of a silent node would look like present ones.
            let Some(tests) = node.tests().filter(|_| survey.is_current(node.name())) else {
                continue;
            };

            for echo in tests.echoes.iter().take(MAX_ECHOES) {
                if only.is_some_and(|name| name != node.name() && echo.peer.as_ref() != Some(name))
                {
                    continue;
                }

                let subnet = tested_subnet(node, echo);
                let network = networks.entry((echo.bridge.clone(), subnet)).or_default();
                network.subnet = subnet;
                network.add_echo(survey, node, echo);
            }
        }

        let mut networks = Vec::from_iter(networks.into_values());
        for network in &mut networks {
            network
                .purposes
                .sort_by_key(|purpose| (display_rank(purpose), purpose.clone()));
        }
        networks.sort_by_key(|network| {
            let first = network.purposes.first();
            (first.map_or(u8::MAX, display_rank), first.cloned())
        });
        networks
    }

    pub fn name(&self) -> String {
        if self.purposes.is_empty() {
            return "other addresses".to_owned();
        }
        network_name(&self.purposes, std::iter::empty())
    }

    fn add_echo(&mut self, survey: &Survey<'_>, node: &Reporter<'_>, echo: &Echo) {
        self.echoes.push((node.name().clone(), echo.clone()));

        if let Some(bridge) = &echo.bridge {
            let bridge = bridge.clone();
            add_once(&mut self.purposes, Purpose::Guests { bridge, vlan: None });
            return;
        }

        for need in survey.needs(node.name()) {
            if sends_from(node, need, echo.source) {
                add_once(&mut self.purposes, need.purpose.clone());
            }
        }
    }
}

/// Returns the subnet of one of the node's addresses. A single address is no subnet.
pub(super) fn subnet_of(node: &Reporter<'_>, own: IpAddr) -> Option<IpNet> {
    let found = node
        .links()?
        .iter()
        .flat_map(|link| link.addresses.iter().flatten())
        .find(|address| address.address == own && address.peer.is_none())?;

    let subnet = IpNet::new(own, found.prefix_len?).ok()?;
    (subnet.prefix_len() < subnet.max_prefix_len()).then(|| subnet.trunc())
}

/// Returns the subnet that an echo test measures. `None` for a guest network, or for a node in another
/// subnet.
fn tested_subnet(node: &Reporter<'_>, echo: &Echo) -> Option<IpNet> {
    if echo.bridge.is_some() {
        return None;
    }

    // A server behind a router belongs to the subnet through which the node reaches it.
    let subnet = subnet_of(node, echo.source)?;
    (echo.peer.is_none() || subnet.contains(&echo.destination)).then_some(subnet)
}

/// Whether the need's traffic leaves the node from this address.
fn sends_from(node: &Reporter<'_>, need: &Need, source: IpAddr) -> bool {
    if need.purpose.is_guest_network() {
        return false;
    }
    if let Some(own) = need.address {
        return own == source;
    }

    need.stacks()
        .filter_map(|stack| node.link(stack.top()?))
        .any(|top| top.has_address(source))
}
