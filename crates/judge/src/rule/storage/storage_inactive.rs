//! Finds storages that are inactive or unreachable on a node where a running guest, an HA guest or a
//! running job needs them. A backup server that sleeps between jobs is no fault.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::unreachable_server_symptom;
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
    recovery: "it is active again (or no longer needed)",
});

/// One node's loss of a storage.
struct StorageLoss<'a> {
    node: &'a NodeName,
    /// The path to the server. `None` for a local storage.
    need: Option<&'a Need>,
    has_running_guests: bool,
    /// Whether the server, or the router before it, does not answer.
    is_unreachable: bool,
    /// Whether the first of them does not even answer ARP.
    lacks_neighbour: bool,
}

impl StorageLoss<'_> {
    /// Returns the element whose failure would explain this loss: the gateway, the node that runs
    /// the server, or the node's need for the storage.
    fn symptom(&self, scene: &Scene<'_>, id: &str) -> Element {
        let Some(need) = self.need else {
            return Element::Need(self.node.clone(), Purpose::Storage(id.to_owned()));
        };

        let is_behind_router = need.paths.iter().all(|path| path.gateway.is_some());
        if self.lacks_neighbour && is_behind_router {
            Element::Need(self.node.clone(), Purpose::Gateway)
        } else {
            unreachable_server_symptom(scene, self.node, need)
        }
    }
}

/// Returns one finding for each needed storage that is down on any node. The first storage of a
/// server is the cause of the others.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let (health, graph) = (scene.health(), scene.cluster.graph(scene.now));
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();

    let mut by_storage: BTreeMap<&str, Vec<StorageLoss<'_>>> = BTreeMap::new();
    for node in &nodes {
        for id in failing_storages(health, &graph, node) {
            if let Some(loss) = loss_if_needed(health, &graph, node, id) {
                by_storage.entry(id).or_default().push(loss);
            }
        }
    }

    let mut found: Vec<(Option<IpAddr>, Finding)> = Vec::new();
    for (id, losses) in &by_storage {
        let server = losses
            .iter()
            .find_map(|loss| loss.need?.paths.first()?.destination);
        let mut next = storage_down_finding(scene, id, losses);

        // Storages on one server fail together. The first one stands for the others.
        if server.is_some()
            && let Some((_, first)) = found.iter_mut().find(|(other, _)| *other == server)
        {
            let clause = format!("storage {id} on the same server is down too");
            first.text = std::mem::take(&mut first.text).and(&clause);
            first.impact.insert(next.subject.clone());
            next.symptoms = [next.subject.clone()].into();
        }
        found.push((server, next));
    }
    found.into_iter().map(|(_, finding)| finding).collect()
}

fn failing_storages<'a>(
    health: &Health<'_>,
    graph: &'a Graph,
    node: &'a FreshNode<'_>,
) -> BTreeSet<&'a str> {
    let inactive = node.storage().and_then(|storage| storage.inactive.as_ref());
    let mut ids = BTreeSet::from_iter(inactive.into_iter().flatten().map(String::as_str));

    // pvestatd can hang on a dead server, and then reports nothing at all.
    for need in graph.needs_of(node.name()) {
        if let Purpose::Storage(id) = &need.purpose
            && health.is_unanswered(node, need)
        {
            ids.insert(id.as_str());
        }
    }
    ids
}

/// Describes the node's loss of the storage `id`, or returns `None` if nothing there needs it.
fn loss_if_needed<'a>(
    health: &Health<'_>,
    graph: &'a Graph,
    node: &FreshNode<'a>,
    id: &str,
) -> Option<StorageLoss<'a>> {
    let name = node.name();
    let traced = graph.nodes.get(name)?;
    let own = traced.storage(id).filter(|need| need.is_in_use())?;
    let ceph = traced
        .need(&Purpose::CephPublic)
        .filter(|need| own.guests.iter().any(|guest| need.guests.contains(guest)));

    Some(StorageLoss {
        node: name,
        need: traced.need(&own.purpose).or(ceph),
        has_running_guests: !own.guests.is_empty(),
        is_unreachable: health.is_unanswered(node, own),
        lacks_neighbour: failed_neighbour(node, own).is_some(),
    })
}

fn storage_down_finding(scene: &Scene<'_>, id: &str, losses: &[StorageLoss<'_>]) -> Finding {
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
    if let Some(clause) = describe_silent_hop(losses) {
        text = text.and(&clause);
    }

    let mut found = Finding::new(severity, Element::Storage(id.to_owned()), text)
        .with_symptoms(losses.iter().map(|loss| loss.symptom(scene, id)))
        .affects(losses.iter().map(|loss| loss.node))
        .delay(delay)
        .remedy(format!(
            "Check the server of {id} and the path to it. `{}` on a node shows the error.",
            shell!("pvesm status --storage {}", id)
        ));
    for loss in losses {
        let (family, words) = match loss.is_unreachable {
            true => (
                Family::Routes,
                format!("the server of {id} does not answer"),
            ),
            false => (Family::Storage, format!("{id} is inactive")),
        };
        found = found.with_evidence(loss.node, family, words);
    }
    found
}

/// Names the router or server that does not answer ARP, for the first node that lacks one.
fn describe_silent_hop(losses: &[StorageLoss<'_>]) -> Option<String> {
    let path = losses
        .iter()
        .filter(|loss| loss.lacks_neighbour)
        .find_map(|loss| loss.need?.paths.first())?;

    let hop = path.gateway.or(path.destination)?;
    let card = path.stack.top()?;
    Some(format!("{hop} does not answer on {card}"))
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
