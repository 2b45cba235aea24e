//! The figures of the echo tests, by network.

use core::net::IpAddr;
use std::collections::BTreeMap;

use ipnet::IpNet;

use super::attachment::{Survey, add_once};
use super::overview::{display_rank, network_name};
use crate::convert::messages;
use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::{Delivery, Echo};
use facts::report::Facts as _;
use health::element::purpose::Purpose;
use health::topology::{Need, Reporter};
use judge::scene::Scene;
use proto::v1;

/// The maximum number of tests that are shown for each node.
const MAX_ECHOES: usize = 128;

/// The echo tests in one subnet or guest network.
#[derive(Default)]
struct Measured {
    /// Empty if no need has its address here, as in a subnet that only carries tunnels.
    purposes: Vec<Purpose>,
    paths: Vec<v1::EchoPath>,
}

/// Returns the echo tests of all nodes that report.
pub fn measured_networks(scene: &Scene<'_>) -> Vec<v1::MeasuredNetwork> {
    group_echoes(&Survey::new(scene), None)
}

/// Groups the echo tests by subnet or guest network. With `only`, it keeps just the tests from and to
/// that node.
pub(super) fn group_echoes(
    survey: &Survey<'_>,
    only: Option<&NodeName>,
) -> Vec<v1::MeasuredNetwork> {
    let mut networks: BTreeMap<(Option<IfaceName>, Option<IpNet>), Measured> = BTreeMap::new();
    for node in &survey.nodes {
        // The last figures of a silent node would look like present ones.
        let Some(tests) = node.tests().filter(|_| survey.is_current(node.name())) else {
            continue;
        };

        for echo in tests.echoes.iter().take(MAX_ECHOES) {
            if only.is_some_and(|name| name != node.name() && echo.peer.as_ref() != Some(name)) {
                continue;
            }

            let subnet = tested_subnet(node, echo);
            let network = networks.entry((echo.bridge.clone(), subnet)).or_default();
            network.add_echo(survey, node, echo);
        }
    }

    let mut networks = Vec::from_iter(networks);
    for (_, network) in &mut networks {
        network
            .purposes
            .sort_by_key(|purpose| (display_rank(purpose), purpose.clone()));
    }
    networks.sort_by_key(|(_, network)| {
        let first = network.purposes.first();
        (first.map_or(u8::MAX, display_rank), first.cloned())
    });
    networks
        .into_iter()
        .map(|((_, subnet), network)| network.into_message(subnet))
        .collect()
}

impl Measured {
    fn into_message(self, subnet: Option<IpNet>) -> v1::MeasuredNetwork {
        let name = if self.purposes.is_empty() {
            "other addresses".to_owned()
        } else {
            network_name(&self.purposes, std::iter::empty())
        };

        v1::MeasuredNetwork {
            name,
            subnet: subnet.map(|subnet| subnet.to_string()),
            purposes: messages(&self.purposes),
            paths: self.paths,
        }
    }

    fn add_echo(&mut self, survey: &Survey<'_>, node: &Reporter<'_>, echo: &Echo) {
        self.paths.push(echo_path_message(node.name(), echo));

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

fn echo_path_message(node: &NodeName, echo: &Echo) -> v1::EchoPath {
    let result = match echo.delivery {
        None => v1::EchoResult::Unspecified,
        Some(Delivery::Passed) => v1::EchoResult::Passed,
        Some(Delivery::Lossy) => v1::EchoResult::Lossy,
        Some(Delivery::SmallOnly) => v1::EchoResult::SmallOnly,
        Some(Delivery::Lost) => v1::EchoResult::Lost,
    };

    v1::EchoPath {
        node: node.to_string(),
        peer: echo.peer.as_ref().map(ToString::to_string),
        source: echo.source.to_string(),
        destination: echo.destination.to_string(),
        result: result.into(),
        is_filtered: echo.is_filtered,
        loss_permille: echo.loss_permille,
        latency_us: echo.latency_us,
        largest_bytes: echo.largest_bytes,
        full_bytes: echo.bytes,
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
