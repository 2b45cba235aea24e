//! Finds slow heartbeats between OSDs, and the node that all of them have in common.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::ceph::DaemonKind;
use facts::name::{NodeName, enumerated};
use facts::name_list::listed;
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::world::ceph::{faults, need_of_host};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ceph-heartbeats-slow",
    page: include_str!("../../../../../docs/rules/ceph-heartbeats-slow.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // The gate reads Ceph's health itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "Ceph's heartbeats are fast again",
});

/// Ceph warns of one slow minute for at least a minute, and agents read that once a minute.
const SLOW_MINUTE_SHOWS_MS: u64 = 120_000;
/// Ceph averages over 15 minutes, so the heartbeats during an outage show for that long after it.
const AFTERMATH_MS: u64 = 1_200_000;

/// The slow heartbeats that no recent outage explains.
#[derive(Default)]
struct SlowHeartbeats<'a> {
    /// The hosts of the two OSDs of each heartbeat.
    pairs: Vec<[Element; 2]>,
    networks: BTreeSet<Purpose>,
    witnesses: BTreeSet<&'a NodeName>,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();

    let mut slow = SlowHeartbeats::default();
    for (heartbeat, witnesses) in faults(&nodes, |ceph| ceph.slow_heartbeats.clone()) {
        let hosts = heartbeat.osds.map(|id| {
            scene
                .world()
                .ceph_host(&witnesses, &DaemonKind::Osd, &id.to_string())
        });
        let is_aftermath = hosts
            .iter()
            .flat_map(Element::nodes)
            .any(|node| scene.world().has_returned_to_ceph(node, AFTERMATH_MS));
        if is_aftermath {
            continue;
        }

        slow.pairs.push(hosts);
        slow.networks.insert(match heartbeat.is_back {
            true => Purpose::CephCluster,
            false => Purpose::CephPublic,
        });
        slow.witnesses.extend(witnesses);
    }

    if slow.pairs.is_empty() {
        return Vec::new();
    }
    vec![slow_heartbeats_finding(scene, &slow)]
}

/// Reports slow OSD heartbeats, and blames the host that is in all slow pairs if there is one.
fn slow_heartbeats_finding(scene: &Scene<'_>, slow: &SlowHeartbeats<'_>) -> Finding {
    let hosts: BTreeSet<&Element> = slow.pairs.iter().flatten().collect();
    let mut common = Vec::from_iter(hosts.iter().copied());
    common.retain(|&host| slow.pairs.iter().all(|pair| pair.contains(host)));

    let (headline, suspects) = match common.as_slice() {
        [host] => (
            format!("Ceph's heartbeats with {host} are slow"),
            vec![*host],
        ),
        _ => (
            "Ceph's heartbeats are slow".to_owned(),
            Vec::from_iter(hosts.iter().copied()),
        ),
    };
    let detail = format!(
        "between the OSDs of {}, on {}",
        listed(&hosts),
        enumerated(&slow.networks)
    );

    let mut symptoms = Vec::new();
    for host in &suspects {
        for network in &slow.networks {
            let card = card_in_network(scene, host, network);
            symptoms.push(card.unwrap_or_else(|| need_of_host(host, network.clone())));
        }
    }

    let mut found = Finding::new(Severity::Warning, Element::Cluster, Text::new(headline, detail))
        .with_symptoms(symptoms)
        .affects(suspects.iter().flat_map(|host| host.nodes()))
        .delay(Delay::LASTING.after_timer(SLOW_MINUTE_SHOWS_MS))
        .closes_on_any_evidence()
        .remedy(
            "Check the cables, MTU and switch ports of that network, and the load of these nodes. `ceph health detail` lists the slowest OSDs.",
        );
    for node in &slow.witnesses {
        found = found.with_evidence(node, Family::Ceph, "slow OSD heartbeats");
    }
    found
}

/// Returns the host's card in this network if it is known, so that a slow card can be the cause.
fn card_in_network(scene: &Scene<'_>, host: &Element, network: &Purpose) -> Option<Element> {
    let node = host.nodes().into_iter().next()?;
    let graph = scene.cluster.graph(scene.now);

    // Without a cluster network, all heartbeats use the public one.
    let need = graph
        .need(node, network)
        .filter(|need| need.is_traced())
        .or_else(|| graph.need(node, &Purpose::CephPublic))?;
    let card = need.only_stack()?.card()?;
    Some(Element::Iface(node.clone(), card.clone()))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::lease::testing::take;
    use crate::network_testing::{ClusterFixture, alarms, link};
    use crate::rule::storage::ceph_testing::{causes, edit_ceph, with_ceph};
    use expect_test::expect;
    use facts::ceph::SlowHeartbeat;

    fn slow(pairs: &[[u32; 2]]) -> ClusterFixture {
        let mut fixture = with_ceph(false);
        let slow = pairs.iter().map(|&osds| SlowHeartbeat {
            osds,
            is_back: true,
        });
        edit_ceph(&mut fixture, |ceph| {
            ceph.slow_heartbeats = Some(slow.clone().collect())
        });
        fixture
    }

    #[test]
    fn names_the_node_that_all_slow_pairs_share() {
        assert!(slow(&[]).found(RULE).is_empty());
        expect!["warning the cluster: Ceph's heartbeats with pve-03 are slow: between the OSDs of pve-01..03, on Ceph's cluster network"].assert_eq(&alarms(&slow(&[[0, 4], [2, 5]])));
        expect!["warning the cluster: Ceph's heartbeats are slow: between the OSDs of pve-01, pve-03, on Ceph's cluster network"].assert_eq(&alarms(&slow(&[[0, 4], [1, 5]])));
    }

    #[test]
    fn slow_card_or_maintenance_explains_them() {
        let mut fixture = slow(&[[0, 4], [2, 5]]);
        take(&mut fixture, "pve-03");
        assert_eq!(causes(&fixture, RULE), ["node-in-maintenance"]);

        let mut fixture = slow(&[[0, 4], [2, 5]]);
        fixture.edit_all(|node, report| {
            let speed = if node.as_str() == "pve-03" {
                100
            } else {
                10_000
            };
            link(report, "nic2").speed_mbps = Some(speed);
        });
        assert_eq!(causes(&fixture, RULE), ["link-slow"]);
    }

    #[test]
    fn averages_after_a_reboot_are_ignored() {
        let mut fixture = slow(&[[0, 4], [2, 5]]);
        assert!(
            fixture
                .reboot("pve-03")
                .advance_s(900)
                .found(RULE)
                .is_empty()
        );
        assert_eq!(fixture.advance_s(301).found(RULE), ["warning the cluster"]);
    }
}
