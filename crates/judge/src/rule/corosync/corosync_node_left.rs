//! Finds nodes of the nodelist that are missing from their peers' membership. The rule relies on
//! the peers, because a node that is off reports nothing.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::forecast::GuestForecast;
use crate::forecast::words::clauses;
use crate::placement::Cause;
use crate::rule::Scene;
use crate::rule::corosync::corosync_link_down::PINGS_NOTICE;
use crate::rule::outage::{
    Resets, describe_votes_left, forecast_guests_of, lacks_corosync, quote_exit_reason,
    with_reset_prediction,
};
use crate::rule_spec::*;
use crate::text::Text;
use facts::corosync_conf::CorosyncConf;
use facts::journal::Daemon;
use facts::name::NodeName;
use facts::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::state::knet::links_across;
use health::world::membership::{
    corosync_failure, has_member, lacks_quorum, names, peers_that_miss,
};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-node-left",
    page: include_str!("../../../../../docs/rules/corosync-node-left.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::ExpectedOnTarget,
    // The pre-maintenance safety check (the gate) looks at every node's membership itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "back in the cluster",
});

/// Returns a finding for each node that its peers miss in their membership, with the forecast for
/// its HA guests.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some(conf) = scene.world().nodelist() else {
        return Vec::new();
    };
    let quorate = witness::quorate(&nodes);

    let mut missing = Vec::new();
    for (id, name) in names(conf) {
        if let Some(peers) = peers_that_miss(&nodes, id, &name) {
            missing.push((id, name, peers));
        }
    }
    if missing.is_empty() {
        return Vec::new();
    }

    let lost = missing.iter().map(|(_, name, _)| name.clone()).collect();
    let mut guests = forecast_guests_of(scene, lost);

    let mut found = Vec::new();
    for (id, name, peers) in missing {
        let own = Vec::from_iter(guests.extract_if(.., |forecast| forecast.guest.node == name));
        let mut left = node_left_finding(scene, &name, &peers, &nodes, &own);

        let is_member_somewhere = quorate
            .iter()
            .any(|peer| *peer.name() != name && has_member(peer, id) == Some(true));
        if is_member_somewhere {
            // A single peer that has the node may only be the last to miss it, or the first to see it return.
            left = left.delay(PINGS_NOTICE);
        }

        found.push(match nodes.iter().find(|node| *node.name() == name) {
            Some(itself) => with_cut_links(left, itself, &peers, conf),
            None => left.impact([Element::Node(name)]),
        });
    }
    found
}

/// Limits the finding about a node that still runs to its links to the `peers` that miss it. Its
/// other findings may be the cause and must stay visible, and it may share a partition with other
/// nodes.
fn with_cut_links(
    found: Finding,
    node: &FreshNode<'_>,
    peers: &[&NodeName],
    conf: &CorosyncConf,
) -> Finding {
    let name = node.name();
    let mut links = links_across(conf, &BTreeSet::from([name.clone()]));
    links.retain(|link| match link {
        Element::Knet { from, to, .. } => peers.contains(&from) || peers.contains(&to),
        _ => false,
    });

    let found = if links.is_empty() {
        found.with_symptoms([Element::Node(name.clone())])
    } else {
        found.with_symptoms(links.clone())
    };

    // If the node itself reports no quorum, the quorum finding explains its links instead.
    if lacks_quorum(node) {
        return found;
    }
    found.impact(links)
}

/// Reports that `peers` miss the node `name` in their membership. `nodes` are all that report.
fn node_left_finding(
    scene: &Scene<'_>,
    name: &NodeName,
    peers: &[&NodeName],
    nodes: &[FreshNode<'_>],
    guests: &[GuestForecast],
) -> Finding {
    let itself = nodes.iter().find(|node| node.name() == name);
    let (what, mut remedy) = state_and_remedy(name, itself);
    let lack_of_memory = guests
        .iter()
        .filter_map(|guest| guest.effect.obstacle())
        .find(|obstacle| matches!(obstacle.cause, Cause::Memory { .. }));
    if let Some(obstacle) = lack_of_memory {
        remedy = format!("Free memory on {}. {remedy}", obstacle.node);
    }

    let resets = Resets::among(scene, itself);
    let mut more = Vec::from_iter(resets.as_ref().map(Resets::clause));
    more.extend(describe_votes_left(nodes));
    more.extend(clauses(guests));
    let mut text = Text::new(format!("{name} {what}"), more.join("; "));
    if let Some(node) = itself
        && lacks_corosync(node)
    {
        text = text.and(&quote_exit_reason(node, Daemon::Corosync));
    }

    let mut found = Finding::new(Severity::Critical, Element::Node(name.clone()), text)
        .ends_with(Element::Membership(name.clone()))
        .recovers_as(format!("{name} is back in the cluster"))
        .remedy(remedy);
    for peer in peers {
        let words = format!("{name} is not among the members");
        found = found.with_evidence(peer, Family::Corosync, words);
    }
    with_reset_prediction(found, resets)
}

/// Returns the end of the headline and the remedy for a missing node. `itself` is that node's own
/// report, if its agent still reports.
fn state_and_remedy(name: &NodeName, itself: Option<&FreshNode<'_>>) -> (&'static str, String) {
    match itself {
        None => (
            "is down or cut off",
            format!(
                "Check the console and the power of {name}. Do not reboot another node before {name} is back."
            ),
        ),
        Some(node) if node.corosync().is_some() => (
            "runs, but is cut off from the others",
            format!(
                "Check the cables and switch ports of {name}'s corosync networks; `corosync-cfgtool -s` there shows which are down."
            ),
        ),
        Some(node)
            if matches!(
                corosync_failure(node),
                Some(ReadErrorKind::Stopped | ReadErrorKind::Crashed)
            ) =>
        {
            (
                "runs without corosync, and has no vote",
                format!("On {name}: `systemctl status corosync`, then `systemctl start corosync`."),
            )
        }
        // Corosync refuses requests while it forms a membership, and a network fault on any node
        // can keep it from finishing.
        Some(_) => (
            "has no vote, and its corosync does not answer",
            format!(
                "Read `journalctl -u corosync` on {name}. If corosync keeps forming a membership, a network drops \
                 packets, possibly at another node: check the links and bonds of all nodes."
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::read_error::{ReadError, ReadErrorKind};
    use facts::reading::Reading;
    use health::cluster::ConnectionState;

    fn leaves(fixture: &mut ClusterFixture, id: u32) {
        let gone = format!("pve-{id:02}");
        fixture.edit_all(|name, report| {
            if name.as_str() != gone {
                value(&mut report.corosync)
                    .members
                    .as_mut()
                    .unwrap()
                    .retain(|member| member.node_id != id);
            }
        });
    }

    #[test]
    fn reports_node_missing_from_all_peers() {
        let mut fixture = ClusterFixture::with_nodes(3);
        leaves(&mut fixture, 3);
        fixture.connection("pve-03", ConnectionState::Silent);
        expect!["critical pve-03: pve-03 is down or cut off: 3 of 3 votes left, can lose 1 more"]
            .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn blames_the_one_of_two_nodes_that_lost_quorum() {
        let mut fixture = ClusterFixture::with_nodes(2);
        for (name, id) in [("pve-01", 1), ("pve-02", 2)] {
            fixture.edit(name, |report| {
                let corosync = value(&mut report.corosync);
                corosync.quorate = Some(id == 2);
                corosync
                    .members
                    .as_mut()
                    .unwrap()
                    .retain(|it| it.node_id == id);
            });
        }
        expect!["critical pve-01: pve-01 runs, but is cut off from the others: 2 of 2 votes left, cannot lose another one"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_node_that_is_still_a_member() {
        let mut fixture = ClusterFixture::healthy();
        fixture.connection("pve-03", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-01", |report| {
            value(&mut report.corosync)
                .members
                .as_mut()
                .unwrap()
                .retain(|member| member.node_id != 3);
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn advises_a_start_only_if_corosync_is_known_to_be_gone() {
        use ReadErrorKind::{Crashed, Denied, Other, Stopped, Timeout};
        let mut fixture = ClusterFixture::with_nodes(3);
        leaves(&mut fixture, 3);
        for kind in [Stopped, Crashed, Denied, Timeout, Other] {
            let error = ReadError::new(kind, "no answer");
            fixture.edit("pve-03", |report| report.corosync = Reading::Failed(error));
            let found = crate::rule::findings_of(RULE, &fixture.scene());
            let advises_start = found[0].remedy.concat().contains("systemctl start");
            assert_eq!(advises_start, matches!(kind, Stopped | Crashed), "{kind:?}");
        }
        expect!["critical pve-03: pve-03 has no vote, and its corosync does not answer: 3 of 3 votes left, can lose 1 more"].assert_eq(&fixture.sentences(RULE));
    }
}
