//! Checks whether a node has recovered. Everything that was healthy when the maintenance was taken must
//! be healthy again. Earlier faults and faults elsewhere do not block the end of the maintenance.

mod compare;
mod elements;
mod guests;
mod inventory;
mod switch;

use serde::{Deserialize, Serialize};

use crate::check::has_rebooted;
use crate::maintenance::record::{HealthBefore, Maintenance, MaintenanceState};
use crate::request::Action;
use crate::scene::Scene;
use elements::Recovery;
use facts::name::NodeName;
use facts::proxmox::tasks::Tasks;
use facts::report::Facts as _;
use facts::system::power::PowerState;
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;
use health::state::CephCounts;
use health::world::membership::{agreed_membership, id_of, is_quorate};

pub use compare::differences;
pub(crate) use compare::regression;

/// A condition that still prevents a maintenance from ending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pending {
    pub node: NodeName,
    /// A complete sentence for display.
    pub sentence: String,
}

/// Records what currently works on the node, for comparison after the maintenance.
pub fn before(scene: &Scene<'_>, name: &NodeName) -> HealthBefore {
    let Some(node) = scene.node(name) else {
        return HealthBefore::default();
    };

    let mut serving = scene.health().serving(name);
    serving.retain(|element| match element {
        Element::Guest(id) => guests::is_expected_back(&node, *id),
        _ => true,
    });

    HealthBefore {
        boot_id: node.node.seen.boot_id.clone(),
        serving,
        ceph: CephCounts::of(&node),
        inventory: inventory::inventory(&node),
    }
}

/// Whether the reporting quorate nodes list this node as a member. `None` if they disagree or none
/// reports.
pub(crate) fn is_member(scene: &Scene<'_>, name: &NodeName) -> Option<bool> {
    let world = scene.world();
    agreed_membership(&world.nodes, id_of(world.nodelist()?, name)?)
}

/// Whether the node is gone from the quorate nodes' nodelist. A revoked certificate does not count.
pub(crate) fn is_removed(scene: &Scene<'_>, name: &NodeName) -> bool {
    let quorate: Vec<FreshNode<'_>> = scene.nodes().filter(|node| is_quorate(node)).collect();
    nodelist(&quorate).is_some_and(|(_, conf)| id_of(conf, name).is_none())
}

/// Whether ending the maintenance requires a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reboot {
    AsPlanned,
    /// No reboot is required, because the owner decided against it.
    NotDone,
}

/// All conditions that still prevent the maintenance from ending.
pub fn missing(scene: &Scene<'_>, maintenance: &Maintenance, reboot: Reboot) -> Vec<Pending> {
    let (grant, is_switch) = (&maintenance.grant, maintenance.grant.switch.is_some());
    let names = match is_switch {
        true if is_called_off(maintenance, reboot) => return Vec::new(),
        true => Vec::from_iter(grant.before.keys()),
        false => Vec::from_iter(&grant.nodes),
    };

    let mut all: Vec<Pending> = Vec::new();
    for name in names.into_iter().filter(|name| !is_removed(scene, name)) {
        let sentences = match scene.node(name) {
            None => vec![format!("the agent on {name} does not report")],
            Some(node) if is_switch => pending_behind_switch(scene, maintenance, &node),
            Some(node) => pending_on_node(scene, maintenance, &node, reboot),
        };

        for sentence in sentences {
            // Skip duplicates: all nodes of a switch report the same problems of Ceph.
            if !is_switch || all.iter().all(|known| known.sentence != sentence) {
                let node = name.clone();
                all.push(Pending { node, sentence });
            }
        }
    }
    all
}

/// Whether the owner has decided against the work before anything went down.
fn is_called_off(maintenance: &Maintenance, reboot: Reboot) -> bool {
    use MaintenanceState::{Granted, Withdrawn};
    reboot == Reboot::NotDone && matches!(maintenance.state, Granted | Withdrawn)
}

/// Describes what still keeps one node from counting as recovered, such as a missing reboot or
/// membership.
fn pending_on_node(
    scene: &Scene<'_>,
    maintenance: &Maintenance,
    node: &FreshNode<'_>,
    reboot: Reboot,
) -> Vec<String> {
    let name = node.name();
    let mut sentences = Vec::new();
    let must_reboot = matches!(maintenance.grant.action, Action::Reboot | Action::Shutdown);
    let has_boot_id = maintenance
        .grant
        .before
        .get(name)
        .is_some_and(|before| !before.boot_id.is_empty());
    // A node that was silent when the maintenance was taken has no boot id to compare with.
    if must_reboot
        && reboot == Reboot::AsPlanned
        && has_boot_id
        && !has_rebooted(scene, maintenance, name)
    {
        sentences.push(format!("{name} has not rebooted yet"));
    }

    match is_member(scene, name) {
        Some(true) => {}
        Some(false) => sentences.push(format!("{name} has not rejoined the cluster")),
        None => sentences.push(format!(
            "the nodes do not confirm that {name} is in the cluster"
        )),
    }

    match node.power().map(|power| &power.state) {
        Some(PowerState::Running) => {}
        Some(PowerState::Booting) => sentences.push(format!("{name} has not finished booting")),
        Some(PowerState::ShuttingDown) => sentences.push(format!("{name} is shutting down")),
        Some(PowerState::ShutdownScheduled) => {
            sentences.push(format!("a shutdown of {name} is scheduled"));
        }
        Some(PowerState::Unknown) | None => sentences.push(format!(
            "{name} does not report if it is running or shutting down"
        )),
    }

    // If the node never left and installed nothing, the work cannot have broken anything.
    if !is_called_off(maintenance, reboot) || compare::has_upgraded(maintenance, node) {
        sentences.extend(worse_than_before(scene, maintenance, node, reboot));
    }
    sentences
}

/// Describes what prevents a switch maintenance from ending: the network of each of its nodes must be
/// as healthy as before.
fn pending_behind_switch(
    scene: &Scene<'_>,
    maintenance: &Maintenance,
    node: &FreshNode<'_>,
) -> Vec<String> {
    let Some(before) = maintenance.grant.before.get(node.name()) else {
        return Vec::new();
    };
    let recovery = Recovery::new(scene, node, before, maintenance.grant.action);
    let mut lost = recovery.lost_elements();
    lost.retain(elements::depends_on_network);

    let mut sentences = recovery.describe_lost(&lost);
    sentences.extend(recovery.describe_ceph_recovery());
    sentences
}

/// Describes what worked on the node before the maintenance, and does not work yet.
fn worse_than_before(
    scene: &Scene<'_>,
    maintenance: &Maintenance,
    node: &FreshNode<'_>,
    reboot: Reboot,
) -> Vec<String> {
    let name = node.name();
    let mut sentences = Vec::new();
    if node.tasks().is_some_and(Tasks::is_starting_guests) {
        sentences.push(format!("{name} is still starting its guests"));
    }

    let Some(before) = maintenance.grant.before.get(name) else {
        return sentences;
    };
    let recovery = Recovery::new(scene, node, before, maintenance.grant.action);
    sentences.extend(recovery.describe_lost(&recovery.lost_elements()));
    sentences.extend(recovery.describe_cards_outside_bonds());

    // Ceph's counters are cluster-wide. A fault elsewhere withdrew the maintenance, so do not wait for them.
    let is_given_up = reboot == Reboot::NotDone && maintenance.state == MaintenanceState::Withdrawn;
    if !is_given_up {
        sentences.extend(recovery.describe_ceph_recovery());
    }
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::maintenance::testing::held;
    use crate::testing::{ClusterFixture, known, name};
    use expect_test::expect;
    use facts::network::bond::MiiStatus;
    use facts::proxmox::ceph::{Ceph, OsdMap, PgMap, PgState};
    use facts::proxmox::ha::{Ha, HaService, ManagerStatus, ServiceState};
    use facts::proxmox::packages::Packages;
    use facts::report::Family;
    use facts::system::power::Power;
    use std::sync::Arc;

    fn sentences(fixture: &ClusterFixture, maintenance: &Maintenance) -> Vec<String> {
        let missing = missing(&fixture.scene(), maintenance, Reboot::AsPlanned);
        missing.into_iter().map(|one| one.sentence).collect()
    }

    fn fixture() -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit_all(|_, report| {
            report.power = known(Power {
                state: PowerState::Running,
                ..Power::default()
            })
        });
        fixture
    }

    #[test]
    fn node_is_not_back_until_rebooted() {
        let mut fixture = fixture();
        let maintenance = held(&fixture, "pve-02");
        expect!["pve-02 has not rebooted yet"]
            .assert_eq(&sentences(&fixture, &maintenance).join("\n"));
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &maintenance), [""; 0]);
    }

    #[test]
    fn only_what_was_healthy_before_must_recover() {
        let mut fixture = fixture();
        fixture.edit("pve-02", |report| {
            let bonds = crate::testing::value(&mut report.bonds);
            bonds[0].slaves[0].mii_status = Some(MiiStatus::Down);
        });
        let maintenance = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &maintenance), [""; 0]);
        fixture.edit("pve-02", |report| {
            let bonds = crate::testing::value(&mut report.bonds);
            bonds[0].slaves[1].mii_status = Some(MiiStatus::Down);
        });
        expect![[r#"
            pve-02/bond0 is not back yet: eno1 is down
            pve-02/eno2 is not back yet: eno2 is down
            the management network on pve-02 is not back yet: eno1 is down
            the collector on pve-02 is not back yet: eno1 is down
            corosync link 0 of pve-02 is not reported connected to pve-01, pve-03 yet"#]]
        .assert_eq(&sentences(&fixture, &maintenance).join("\n"));
    }

    #[test]
    fn card_must_return_to_its_bond() {
        let mut fixture = fixture();
        let maintenance = held(&fixture, "pve-02");

        fixture.reboot("pve-02").edit("pve-02", |report| {
            let port = crate::testing::value(&mut report.bonds)[0].slaves.remove(1);
            for link in crate::testing::value(&mut report.links) {
                if link.name == port.name {
                    link.master = None;
                }
            }
        });
        expect!["pve-02/eno2 is not back in bond0 yet"]
            .assert_eq(&sentences(&fixture, &maintenance).join("\n"));
    }

    #[test]
    fn failed_ha_service_blocks_recovery() {
        let mut fixture = fixture();
        let service = |state| {
            let service = HaService {
                node: Some(name("pve-02")),
                state: Some(state),
                ..HaService::default()
            };
            let manager = ManagerStatus {
                service_status: Some([("vm:100".to_owned(), service)].into()),
                ..ManagerStatus::default()
            };
            known(Ha {
                manager: Some(manager),
                ..Ha::default()
            })
        };
        fixture.edit_all(|_, report| report.ha = service(ServiceState::Started));
        let maintenance = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &maintenance), [""; 0]);
        fixture.edit_all(|_, report| report.ha = service(ServiceState::Error));
        expect!["vm:100 is not back yet: HA has given up on vm:100 on pve-02"]
            .assert_eq(&sentences(&fixture, &maintenance).join("\n"));
    }

    #[test]
    fn ceph_must_return_to_its_previous_state() {
        let mut fixture = fixture();
        let ceph = |up, clean| {
            let state = PgState {
                state_name: "active+clean".to_owned(),
                count: clean,
            };
            known(Ceph {
                osdmap: Some(OsdMap {
                    num_up_osds: Some(up),
                    ..OsdMap::default()
                }),
                pgmap: Some(PgMap {
                    num_pgs: Some(300),
                    pgs_by_state: vec![state],
                }),
                ..Ceph::default()
            })
        };
        fixture.edit_all(|_, report| report.ceph = ceph(6, 298));
        let maintenance = held(&fixture, "pve-02");
        assert!(
            maintenance
                .grant
                .before
                .values()
                .all(|before| before.ceph.is_complete())
        );
        fixture.reboot("pve-02");
        for (up, clean, expect) in [
            (
                4,
                90,
                expect![[r#"
                4 OSDs are up, of 6 before
                208 placement groups are still recovering"#]],
            ),
            (6, 297, expect!["1 placement groups are still recovering"]),
            (6, 298, expect![""]),
            (6, 300, expect![""]),
        ] {
            fixture.edit("pve-02", |report| report.ceph = ceph(up, clean));
            expect.assert_eq(&sentences(&fixture, &maintenance).join("\n"));
        }

        // Two newer readings outweigh the node's own, but one does not.
        fixture.edit("pve-02", |report| report.ceph = ceph(6, 297));
        for (older, by_ms, is_waiting) in [("pve-02", 1_000, false), ("pve-03", 2_000, true)] {
            let node = fixture.cluster.nodes.get_mut(&name(older)).unwrap();
            let facts = Arc::make_mut(&mut Arc::make_mut(node).seen.facts);
            facts.get_mut(&Family::Ceph).unwrap().read_at_ms -= by_ms;
            assert_eq!(!sentences(&fixture, &maintenance).is_empty(), is_waiting);
        }
    }

    #[test]
    fn unused_maintenance_ends_despite_faults_elsewhere() {
        let mut fixture = fixture();
        let maintenance = held(&fixture, "pve-02");
        fixture.leave(3);
        let unused = missing(&fixture.scene(), &maintenance, Reboot::NotDone);
        assert_eq!(unused, []);
    }

    #[test]
    fn withdrawn_upgrade_ends_although_osds_elsewhere_are_down() {
        let mut fixture = fixture();
        let set = |fixture: &mut ClusterFixture, osds_up, version: &str| {
            fixture.edit_all(|_, report| {
                let osdmap = Some(OsdMap {
                    num_up_osds: Some(osds_up),
                    ..OsdMap::default()
                });
                report.ceph = known(Ceph {
                    osdmap,
                    ..Ceph::default()
                });
                let versions = [("corosync".to_owned(), version.to_owned())].into();
                report.packages = known(Packages {
                    versions,
                    ..Packages::default()
                });
            });
        };
        set(&mut fixture, 6, "3.1.8");
        let mut maintenance = held(&fixture, "pve-02");
        set(&mut fixture, 4, "3.1.9");
        assert_eq!(
            missing(&fixture.scene(), &maintenance, Reboot::NotDone).len(),
            1
        );
        maintenance.state = MaintenanceState::Withdrawn;
        assert_eq!(missing(&fixture.scene(), &maintenance, Reboot::NotDone), []);
    }

    #[test]
    fn unknown_reading_does_not_count_as_recovered() {
        let mut fixture = fixture();
        let maintenance = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        fixture.edit("pve-02", |report| {
            report.links = facts::report::reading::Reading::NeverHeard
        });
        assert!(!sentences(&fixture, &maintenance).is_empty());
        assert!(fixture.cluster.nodes.contains_key(&name("pve-02")));
    }

    #[test]
    fn vote_of_the_qdevice_must_return() {
        let mut fixture = fixture();
        crate::testing::with_qdevice(&mut fixture);
        let maintenance = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &maintenance), [""; 0]);
        fixture.edit("pve-02", |report| {
            crate::testing::value(&mut report.corosync).qdevice = None;
        });
        expect!["pve-02 does not have the qdevice's vote yet"]
            .assert_eq(&sentences(&fixture, &maintenance).join("\n"));
    }
}
