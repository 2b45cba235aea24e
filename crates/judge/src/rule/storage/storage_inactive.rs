//! Finds storages that are inactive or unreachable on a node where a running guest, an HA guest or a
//! running job needs them. A backup server that sleeps between jobs is no fault.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::symptom;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::state::Health;
use health::state::need::failed_neighbour;
use health::topology::{Graph, Need};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "storage-inactive",
    page: include_str!("../../../../../docs/rules/storage-inactive.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::ExpectedOnTarget,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "it is active again, or no longer needed",
});

/// One node's loss of a storage.
struct Loss<'a> {
    node: &'a NodeName,
    /// The path to the server. `None` for a local storage.
    need: Option<&'a Need>,
    has_running_guests: bool,
    /// Whether the server, or the router before it, does not answer.
    is_unreachable: bool,
    /// Whether the first of them does not even answer ARP.
    lacks_neighbour: bool,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let (health, graph) = (scene.health(), scene.cluster.graph(scene.now));
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut losses: BTreeMap<&str, Vec<Loss<'_>>> = BTreeMap::new();
    for node in &nodes {
        for id in failing(&health, &graph, node) {
            losses
                .entry(id)
                .or_default()
                .extend(loss(&health, &graph, node, id));
        }
    }
    losses.retain(|_, losses| !losses.is_empty());
    let mut found: Vec<(Option<IpAddr>, Finding)> = Vec::new();
    for (id, losses) in &losses {
        let server = losses
            .iter()
            .find_map(|loss| loss.need?.paths.first()?.destination);
        let mut next = finding(scene, id, losses);
        // Storages on one server fail together. The first one stands for the others.
        if let Some((_, first)) = found
            .iter_mut()
            .find(|(it, _)| server.is_some() && *it == server)
        {
            first.text = first
                .text
                .clone()
                .and(&format!("storage {id} on the same server is down too"));
            first.takes.insert(next.subject.clone());
            next.symptoms = [next.subject.clone()].into();
        }
        found.push((server, next));
    }
    found.into_iter().map(|(_, finding)| finding).collect()
}

fn failing<'a>(
    health: &Health<'_>,
    graph: &'a Graph,
    node: &'a FreshNode<'_>,
) -> BTreeSet<&'a str> {
    let inactive = node.storage().and_then(|storage| storage.inactive.as_ref());
    let needs = graph
        .nodes
        .get(node.name())
        .into_iter()
        .flat_map(|it| &it.needs);
    // pvestatd can hang on a dead server, and then reports nothing at all.
    let unreachable = needs.filter_map(|need| match &need.purpose {
        Purpose::Storage(id) if health.is_unanswered(node, need) => Some(id),
        _ => None,
    });
    inactive
        .into_iter()
        .flatten()
        .chain(unreachable)
        .map(String::as_str)
        .collect()
}

/// Returns `None` if nothing on the node needs the storage.
fn loss<'a>(
    health: &Health<'_>,
    graph: &'a Graph,
    node: &FreshNode<'a>,
    id: &str,
) -> Option<Loss<'a>> {
    let name = node.name();
    let part = graph.nodes.get(name)?;
    let own = part.storage(id).filter(|need| need.is_in_use())?;
    let traced = part.need(&own.purpose);
    let ceph = part.need(&Purpose::CephPublic);
    let ceph = ceph.filter(|need| own.guests.iter().any(|guest| need.guests.contains(guest)));
    Some(Loss {
        node: name,
        need: traced.or(ceph),
        has_running_guests: !own.guests.is_empty(),
        is_unreachable: health.is_unanswered(node, own),
        lacks_neighbour: failed_neighbour(node, own).is_some(),
    })
}

fn finding(scene: &Scene<'_>, id: &str, losses: &[Loss<'_>]) -> Finding {
    let names = listed(losses.iter().map(|loss| loss.node));
    let (severity, delay, detail) = if losses.iter().any(|loss| loss.has_running_guests) {
        (Severity::Critical, Delay::SPREAD, "")
    } else {
        // A newly enabled storage has to become active.
        (
            Severity::Warning,
            Delay::LASTING,
            "an HA guest or a running job needs it",
        )
    };
    let mut text = Text::new(format!("storage {id} is down on {names}"), detail);
    let unreachable = losses.iter().filter(|loss| loss.lacks_neighbour);
    let first_hop = unreachable
        .filter_map(|loss| loss.need?.paths.first())
        .next();
    if let Some((hop, card)) =
        first_hop.and_then(|it| it.gateway.or(it.destination).zip(it.stack.top()))
    {
        text = text.and(&format!("{hop} does not answer on {card}"));
    }
    let subject = Element::Storage(id.to_owned());
    let symptom = |loss: &Loss<'_>| match loss.need {
        Some(need) if loss.lacks_neighbour && need.paths.iter().all(|it| it.gateway.is_some()) => {
            Element::Need(loss.node.clone(), Purpose::Gateway)
        }
        Some(need) => symptom(scene, loss.node, need),
        None => Element::Need(loss.node.clone(), Purpose::Storage(id.to_owned())),
    };
    let found = Finding::new(severity, subject, text)
        .is_loss_of(losses.iter().map(symptom))
        .affects(losses.iter().map(|loss| loss.node))
        .delay(delay)
        .remedy(format!(
            "Check the server of {id} and the path to it. `{}` on a node shows the error.",
            shell!("pvesm status --storage {}", id)
        ));
    losses
        .iter()
        .fold(found, |found, loss| match loss.is_unreachable {
            true => found.seen_in(
                loss.node,
                Family::Routes,
                format!("the server of {id} does not answer"),
            ),
            false => found.seen_in(loss.node, Family::Storage, format!("{id} is inactive")),
        })
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use expect_test::expect;

    #[test]
    fn storages_on_one_server_are_one_alarm() {
        let mut fixture = separate();
        fixture.edit_all(|_, report| {
            storage_config(report, "pbs").server = Some(NAS.to_owned());
        });
        fixture.edit("pve-01", |report| {
            let disks = &mut value(&mut report.guests).here[0]
                .config
                .as_mut()
                .unwrap()
                .disks;
            let mut second = disks.last().unwrap().clone();
            second.storage = Some("pbs".to_owned());
            disks.push(second);
        });
        set_inactive(&mut fixture, "pve-01", "nas");
        set_inactive(&mut fixture, "pve-01", "pbs");
        expect![[r#"critical storage nas: VM 101 "web-1" lost storage: storage nas is down on pve-01: storage pbs on the same server is down too"#]].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn inactive_storage_counts_only_if_it_is_needed() {
        let mut fixture = separate();
        set_inactive(&mut fixture, "pve-01", "pbs");
        assert!(alarms(&fixture).is_empty());
        for node in ["pve-01", "pve-02", "pve-03"] {
            set_inactive(&mut fixture, node, "nas");
        }
        expect![[r#"critical storage nas: 3 guests lost storage: storage nas is down on pve-01..03: affects VM 101 "web-1", VM 102 "web-2" and VM 103 "web-3""#]]
            .assert_eq(&alarms(&fixture));
        fixture.edit_all(|_, report| value(&mut report.guests).here[0].running = Some(false));
        assert!(alarms(&fixture).is_empty());
    }

    #[test]
    fn local_storage_counts_for_a_stopped_ha_guest() {
        let mut fixture = separate();
        fixture.edit_all(|_, report| {
            let nas = storage_config(report, "nas");
            (nas.kind, nas.server) = (facts::storage::StorageKind::Zfs, None);
            value(&mut report.guests).here[0].running = Some(false);
        });
        set_inactive(&mut fixture, "pve-01", "nas");
        assert!(fixture.found(super::RULE).is_empty());
        migrate_by_ha(&mut fixture);
        assert_eq!(fixture.found(super::RULE), ["warning storage nas"]);
    }
}
