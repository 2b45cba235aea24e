//! Finds routes that lead corosync's traffic away from the interface that has its address, such as
//! those of a VPN. Routes between the nodes of a mesh are no diversion.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::IfaceName;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::{self, Purpose};
use health::state::impact;
use health::topology::{Need, Path};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-route-diverted",
    page: include_str!("../../../../../docs/rules/corosync-route-diverted.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "corosync's route is right again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let mut found = Vec::new();
    for node in scene.nodes() {
        for (top, paths) in diverted_paths(graph.needs_of(node.name())) {
            found.push(diverted_route_finding(&node, top, &paths));
        }
    }
    found
}

/// Groups corosync's diverted paths by the interface that they leave by.
fn diverted_paths(needs: &[Need]) -> BTreeMap<&IfaceName, Vec<(&Need, &Path)>> {
    let mut diverted: BTreeMap<&IfaceName, Vec<(&Need, &Path)>> = BTreeMap::new();
    for need in needs {
        if !matches!(need.purpose, Purpose::Corosync(_)) {
            continue;
        }
        for path in need.paths.iter().filter(|path| path.is_diverted) {
            if let Some(top) = path.stack.top() {
                diverted.entry(top).or_default().push((need, path));
            }
        }
    }
    diverted
}

fn diverted_route_finding(
    node: &FreshNode<'_>,
    interface: &IfaceName,
    paths: &[(&Need, &Path)],
) -> Finding {
    let name = node.name();
    let links = purpose::listed(paths.iter().map(|(need, _)| &need.purpose));
    let peers = paths.iter().flat_map(|(_, path)| &path.next_nodes);
    let peers = listed(BTreeSet::from_iter(peers));
    let text = Text::new(
        format!("a route on {name} diverts corosync to {interface}"),
        format!("{links} reaches {peers} by {interface}, which does not have its address"),
    );

    let family = if node.routes().is_some() {
        Family::Routes
    } else {
        Family::Links
    };

    Finding::new(Severity::Warning, Element::Iface(name.clone(), interface.clone()), text)
        .impact(paths.iter().flat_map(|(need, _)| impact::of_need(node, name, need)))
        .with_evidence(name, family, format!("{peers} by {interface}"))
        .remedy(format!(
            "`ip route get PEER` on {name} shows the route. Remove it or the overlapping address, or give the VPN another network."
        ))
        .undo("Add the address or route again (`ip address add`, `ip route add`).")
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use expect_test::expect;

    #[test]
    fn route_that_diverts_corosync_is_found() {
        let mut fixture = separate();
        assert!(alarms(&fixture).is_empty());
        fixture.edit("pve-02", |report| {
            for peer in ["10.20.0.1", "10.20.0.3"] {
                set_lookup(report, peer, hop("nic2", None));
            }
        });
        expect!["warning pve-02/nic2: a route on pve-02 diverts corosync to nic2: corosync link 0 reaches pve-01, pve-03 by nic2, which does not have its address"].assert_eq(&alarms(&fixture));
    }
}
