//! Selects the measurements that concern a problem, by the elements of its findings.

use crate::convert::FromModel as _;
use facts::name::{IfaceName, NodeName};
use health::element::purpose::Purpose;
use health::topology::{SwitchOf, Topology};
use proto::v1::subject::Kind;
use proto::v1::trend_series::Origin;
use proto::v1::{self, GetTrendsResponse, Problem, TrendSeries};

/// Removes the series of other elements, the marks of other problems, and the changes of other nodes.
pub fn narrow_to_problem(trends: &mut GetTrendsResponse, problem: &Problem, topology: &Topology) {
    let elements = Vec::from_iter(
        problem
            .subjects()
            .filter_map(|subject| subject.kind.as_ref()),
    );

    trends.series.retain(|series| {
        elements
            .iter()
            .any(|element| concerns_series(element, series, topology))
    });

    trends
        .marks
        .retain(|mark| mark.problem.is_none_or(|number| problem.has_number(number)));
    if !problem.nodes.is_empty() {
        let nodes = &problem.nodes;
        trends
            .changes
            .retain(|change| change.nodes.iter().any(|node| nodes.contains(node)));
    }
}

/// Whether a series measures the port or corosync link that `element` is or depends on.
fn concerns_series(element: &Kind, series: &TrendSeries, topology: &Topology) -> bool {
    let node = series.node.as_str();
    match &series.origin {
        Some(Origin::Port(port)) => match (NodeName::new(node), IfaceName::new(port)) {
            (Ok(node), Ok(port)) => concerns_port(element, &node, &port, topology),
            _ => false,
        },
        Some(Origin::Link(link)) => concerns_corosync(element, node, Some(*link)),
        None => concerns_corosync(element, node, None),
    }
}

/// Whether a corosync measurement of `node` is relevant to `element`. `link` is `None` for a
/// measurement of all links.
fn concerns_corosync(element: &Kind, node: &str, link: Option<u32>) -> bool {
    match element {
        Kind::Cluster(_) | Kind::SpareVotes(_) => true,
        Kind::Node(name) | Kind::Membership(name) | Kind::Pmxcfs(name) => name == node,
        Kind::Network(number) => link.is_none_or(|link| link == *number),
        Kind::Path(path) => {
            (path.from == node || path.to == node) && link.is_none_or(|link| link == path.link)
        }
        _ => false,
    }
}

/// Whether the measurements of a node's port are relevant to `element`, such as its switch or a
/// storage behind it.
fn concerns_port(element: &Kind, node: &NodeName, port: &IfaceName, topology: &Topology) -> bool {
    let graph = topology.graph.nodes.get(node);
    let needs = graph.into_iter().flat_map(|graph| graph.needs_on(port));
    let mut purposes = needs.map(|need| &need.purpose);

    match element {
        Kind::Node(name) => name == node.as_str(),
        Kind::Interface(interface) => {
            interface.node == node.as_str() && port_carries(node, port, &interface.name, topology)
        }
        Kind::Vlan(vlan) => {
            vlan.node == node.as_str() && port_carries(node, port, &vlan.interface, topology)
        }
        Kind::Switch(id) => match topology.switch_of(node, port) {
            SwitchOf::Known(switch) | SwitchOf::System(switch) => switch.0 == *id,
            SwitchOf::OneOf(_) | SwitchOf::None | SwitchOf::Unknown => false,
        },
        Kind::Need(need) => {
            need.node == node.as_str()
                && purposes.any(|purpose| Some(v1::Purpose::from_model(purpose)) == need.purpose)
        }
        Kind::Network(link) => purposes.any(
            |purpose| matches!(purpose, Purpose::Corosync(number) if u32::from(*number) == *link),
        ),
        Kind::Storage(id) => purposes.any(|purpose| *purpose == Purpose::Storage(id.clone())),
        Kind::Gateway(_) => purposes.any(|purpose| *purpose == Purpose::Gateway),
        _ => false,
    }
}

/// Whether the port is the interface, lies below it, or shares a bond with it.
fn port_carries(node: &NodeName, port: &IfaceName, interface: &str, topology: &Topology) -> bool {
    if port.as_str() == interface {
        return true;
    }
    let (Some(graph), Ok(interface)) = (topology.graph.nodes.get(node), IfaceName::new(interface))
    else {
        return false;
    };

    let mut stacks = graph.needs_on(port).flat_map(|need| need.stacks());
    stacks.any(|stack| stack.has_port(port) && stack.uses(&interface))
}
