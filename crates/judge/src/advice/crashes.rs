//! Simulates a crash of each node, and finds the HA guests that would not come back.

use facts::proxmox::ha::HaNodeState;
use facts::report::Facts as _;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::State;
use health::whatif::FailureSet;
use health::world::ha::majority_view;

use super::checks::{Outcome, Setup};
use crate::forecast::placement::Cause;
use crate::forecast::{Effect, Forecaster, GuestForecast, RecoveryObstacle, words};
use crate::scene::Scene;

/// Returns `None` while a node or vote is missing, because that would distort the simulation.
pub(super) fn ha_recovers_guests(setup: &Setup<'_>) -> Option<Outcome> {
    let scene = setup.scene;
    let (_, ha) = majority_view(setup.nodes)?;
    if !ha.has_services() {
        return Some(Outcome::Skipped);
    }

    let mut states = ha.nodes().map(|name| ha.node_state(name));
    if states.any(|state| !matches!(state, Some(HaNodeState::Online | HaNodeState::Gone)))
        || ha.is_disarmed()
        || scene.health().state(&Element::Cluster) != State::Working
    {
        return None;
    }

    simulate_each_crash(setup)
}

/// Returns `None` if it finds no guest, but a fault or a missing reading can have hidden one.
fn simulate_each_crash(setup: &Setup<'_>) -> Option<Outcome> {
    let (scene, nodes) = (setup.scene, setup.nodes);
    let mut what_if = scene.what_if().ok()?;
    let mut forecaster = Forecaster::new(scene, nodes);

    let (mut found, mut is_conclusive) = (Vec::new(), true);
    for node in nodes {
        let crash = FailureSet::down([Element::Node(node.name().clone())]);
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

    if found.is_empty() {
        return is_conclusive.then_some(Outcome::Passed);
    }

    let mut nodes = Vec::from_iter(found.iter().map(|forecast| forecast.guest.node.clone()));
    nodes.dedup();
    let values = words::clauses(&found).join("; ");
    Some(Outcome::Failed { nodes, values })
}

/// Whether the cluster's setup is why HA would not recover the guest. `None` for a fault or a
/// missing reading, which the diagnosis reports.
fn is_due_to_setup(scene: &Scene<'_>, effect: &Effect) -> Option<bool> {
    let Some(obstacle) = effect.obstacle() else {
        return Some(*effect == Effect::StaysDown(RecoveryObstacle::NoQuorum));
    };

    match &obstacle.cause {
        Cause::Broken(_)
        | Cause::LostAlready(_)
        | Cause::Lossy(..)
        | Cause::Mtu { .. }
        | Cause::Replication
        | Cause::UnknownWord(_)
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

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::advice::table::HA_CANNOT_RECOVER;
    use crate::check::tests::guests::{edit_ha, ha_guest, migrating, plain_guest};
    use crate::testing::name;
    use crate::testing::network::{set_inactive, stock};

    const LOCAL: &str = "name: db\nscsi0: lvm:vm-110-disk-0";

    #[test]
    fn reports_local_disk_and_device() {
        let mut fixture = migrating(stock(3));
        ha_guest(&mut fixture, "pve-01", "vm:110", LOCAL);
        ha_guest(&mut fixture, "pve-03", "vm:111", "hostpci0: 01:00");
        expect![[r#"info the cluster: HA might not recover every guest after a crash: on pve-01, pve-03; VM 110 "db" stays down (its disk scsi0 is local, and not replicated to pve-02); VM 111 might stay down (it uses hostpci0 of the host)"#]].assert_eq(&fixture.sentences(HA_CANNOT_RECOVER));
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
        assert_eq!(fixture.found(HA_CANNOT_RECOVER).len(), 1);
    }

    #[test]
    fn reports_two_nodes_without_qdevice() {
        expect![[r#"info the cluster: HA might not recover every guest after a crash: on pve-01, pve-02; VM 101 "web-1" and VM 102 "web-2" stay down (HA needs quorum)"#]].assert_eq(&migrating(stock(2)).sentences(HA_CANNOT_RECOVER));
    }

    fn is_conclusive(fixture: &crate::testing::ClusterFixture) -> bool {
        ha_recovers_guests(&Setup::new(&fixture.scene())).is_some()
    }

    #[test]
    fn ignores_unmanaged_guests_and_faults() {
        let mut fixture = migrating(stock(3));
        plain_guest(&mut fixture, "pve-01", "vm:110", LOCAL);
        assert!(fixture.found(HA_CANNOT_RECOVER).is_empty());
        assert!(is_conclusive(&fixture));

        set_inactive(&mut fixture, "pve-02", "nas");
        fixture.advance_s(60);
        assert!(fixture.found(HA_CANNOT_RECOVER).is_empty());
        assert!(!is_conclusive(&fixture));
    }

    #[test]
    fn waits_while_a_node_is_away() {
        let mut fixture = migrating(stock(3));
        edit_ha(&mut fixture, |ha| {
            let states = &mut ha.manager.as_mut().unwrap().node_status;
            states.insert(name("pve-02"), HaNodeState::Maintenance);
        });
        ha_guest(&mut fixture, "pve-01", "vm:110", LOCAL);
        assert!(fixture.found(HA_CANNOT_RECOVER).is_empty());
        assert!(!is_conclusive(&fixture));
    }
}
