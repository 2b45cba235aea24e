//! Simulates a crash of each node, and finds the HA guests that would not come back.

use crate::finding::{Finding, Severity};
use crate::forecast::{Effect, Forecaster, GuestForecast, Hindrance, words};
use crate::placement::Cause;
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::ha::HaNodeState;
use facts::report::{Facts as _, Family};
use facts::shell;
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::state::State;
use health::whatif::Hypothesis;
use health::world::ha::majority_view;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-cannot-recover",
    page: include_str!("../../../../../docs/rules/ha-cannot-recover.md"),
    input: RuleInput::Guests,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "every guest can be recovered",
});

/// The simulation costs more than all other rules together, so its result is kept for this long.
const PERIOD_MS: u64 = 60_000;

/// The result of simulating all crashes.
#[derive(Clone)]
struct Survey {
    finding: Option<Finding>,
    /// Whether no fault or missing reading can have hidden a guest.
    is_conclusive: bool,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    Vec::from_iter(cached_crash_survey(scene).and_then(|survey| survey.finding))
}

/// Whether the fault may still be there, because the simulation could not run or was inconclusive.
pub(crate) fn may_persist(scene: &Scene<'_>) -> bool {
    cached_crash_survey(scene).is_none_or(|survey| !survey.is_conclusive)
}

/// Returns the result of simulating each node's crash, renewed every [`PERIOD_MS`]. `None` while a
/// node or vote is missing, because that would distort it.
fn cached_crash_survey(scene: &Scene<'_>) -> Option<Survey> {
    let nodes = Vec::from_iter(scene.nodes());
    let (_, ha) = majority_view(&nodes)?;
    if !ha.has_services() {
        return Some(Survey {
            finding: None,
            is_conclusive: true,
        });
    }

    let mut states = ha.nodes().map(|name| ha.node_state(name));
    if states.any(|state| !matches!(state, Some(HaNodeState::Online | HaNodeState::Gone)))
        || ha.is_disarmed()
        || scene.health().state(&Element::Cluster) != State::Working
    {
        return None;
    }

    let readable = nodes
        .iter()
        .filter(|node| node.guests().is_some() && node.storage().is_some());
    let key = (scene.now.mono_ms / PERIOD_MS, readable.count());
    scene
        .cluster
        .cache
        .memo(RULE.name, key, || simulate_each_crash(scene, &nodes))
}

fn simulate_each_crash(scene: &Scene<'_>, nodes: &[FreshNode<'_>]) -> Option<Survey> {
    let mut what_if = scene.what_if().ok()?;
    let mut forecaster = Forecaster::new(scene, nodes);

    let (mut found, mut is_conclusive) = (Vec::new(), true);
    for node in nodes {
        let crash = Hypothesis::down([Element::Node(node.name().clone())]);
        let Ok(outcome) = what_if.simulate(&crash) else {
            continue;
        };

        let mut guests = forecaster.affected_guests(&outcome);
        guests.retain(|forecast| forecast.guest.node == *node.name());

        for forecast in guests {
            match is_due_to_setup(scene, &forecast.effect) {
                Some(true) => found.push(GuestForecast {
                    replica_age_ms: None,
                    ..forecast
                }),
                Some(false) => {}
                None => is_conclusive = false,
            }
        }
    }

    Some(Survey {
        finding: unrecoverable_guests_finding(&found),
        is_conclusive,
    })
}

/// Whether the cluster's setup is why HA would not recover the guest. `None` for a fault or a
/// missing reading, which other rules report.
fn is_due_to_setup(scene: &Scene<'_>, effect: &Effect) -> Option<bool> {
    let Some(obstacle) = effect.obstacle() else {
        return Some(*effect == Effect::StaysDown(Hindrance::NoQuorum));
    };

    match &obstacle.cause {
        Cause::Broken(_)
        | Cause::Lossy(..)
        | Cause::Mtu { .. }
        | Cause::Replication
        | Cause::Unknown(_) => None,
        // A node can lack a bridge on purpose, but a VLAN that is missing on one is a fault.
        Cause::Absent(Purpose::Guests { bridge, .. }) => scene
            .node(&obstacle.node)?
            .link(bridge)
            .is_none()
            .then_some(true),
        // Free memory changes all day, and leaves out what ZFS would give back.
        Cause::Memory { .. } => Some(false),
        _ => Some(true),
    }
}

fn unrecoverable_guests_finding(guests: &[GuestForecast]) -> Option<Finding> {
    let first = guests.first()?;
    let is_certain = guests
        .iter()
        .all(|guest| matches!(guest.effect, Effect::StaysDown(_)));
    let verb = if is_certain { "would not" } else { "might not" };
    let text = Text::new(
        format!(
            "HA {verb} recover {} after a crash",
            counted(guests.len(), "guest")
        ),
        words::clauses(guests).join("; "),
    );

    let fix = match first.effect.obstacle() {
        Some(obstacle) => obstacle.remedy(&first.guest),
        None => "Add a node, or a QDevice outside the cluster.".to_owned(),
    };
    let command = shell!("quorate what-if {}", first.guest.node);
    let mut found = Finding::new(Severity::Warning, Element::Ha, text)
        .with_symptoms([])
        .remedy(format!("{fix} `{command}` lists the guests of that node."));

    for of_node in guests.chunk_by(|first, next| first.guest.node == next.guest.node) {
        let node = &of_node.first()?.guest.node;
        found = found.with_evidence(node, Family::Guests, words::clauses(of_node).join("; "));
        found.other_inputs.push((node.clone(), Family::Storage));
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::tests::guests::{edit_ha, ha_guest, migrating, plain_guest};
    use crate::network_testing::{set_inactive, stock};
    use crate::testing::name;
    use expect_test::expect;

    const LOCAL: &str = "name: db\nscsi0: lvm:vm-110-disk-0";

    #[test]
    fn reports_local_disk_and_device() {
        let mut fixture = migrating(stock(3));
        ha_guest(&mut fixture, "pve-01", "vm:110", LOCAL);
        ha_guest(&mut fixture, "pve-03", "vm:111", "hostpci0: 01:00");
        expect![[r#"warning HA: HA might not recover 2 guests after a crash: VM 110 "db" stays down (its disk scsi0 is local, and not replicated to pve-02); VM 111 might stay down (it uses hostpci0 of the host)"#]].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_bridge_that_other_nodes_lack() {
        let mut fixture = migrating(stock(3));
        ha_guest(
            &mut fixture,
            "pve-01",
            "vm:110",
            "net0: virtio,bridge=vmbr7",
        );
        assert_eq!(fixture.found(RULE).len(), 1);
    }

    #[test]
    fn reports_two_nodes_without_qdevice() {
        expect![[r#"warning HA: HA would not recover 2 guests after a crash: VM 101 "web-1" and VM 102 "web-2" stay down (HA needs quorum)"#]].assert_eq(&migrating(stock(2)).sentences(RULE));
    }

    #[test]
    fn ignores_unmanaged_guests_and_faults() {
        let mut fixture = migrating(stock(3));
        plain_guest(&mut fixture, "pve-01", "vm:110", LOCAL);
        assert!(fixture.found(RULE).is_empty());
        assert!(!may_persist(&fixture.scene()));

        set_inactive(&mut fixture, "pve-02", "nas");
        fixture.advance_s(60);
        assert!(fixture.found(RULE).is_empty());
        assert!(may_persist(&fixture.scene()));
    }

    #[test]
    fn waits_while_a_node_is_away() {
        let mut fixture = migrating(stock(3));
        edit_ha(&mut fixture, |ha| {
            let states = &mut ha.manager.as_mut().unwrap().node_status;
            states.insert(name("pve-02"), HaNodeState::Maintenance);
        });
        ha_guest(&mut fixture, "pve-01", "vm:110", LOCAL);
        assert!(fixture.found(RULE).is_empty());
        assert!(may_persist(&fixture.scene()));
    }
}
