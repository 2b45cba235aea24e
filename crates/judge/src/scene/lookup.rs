//! Checks the names in a request against the cluster, before anything is judged.
//!
//! A mistyped name is an error with a suggestion. It is never judged as if it were a node that does
//! not report.

use std::collections::BTreeSet;

use facts::name::NodeName;
use health::world::membership::names;

use crate::scene::Scene;
use health::element::Element;
use health::whatif::FailureSet;
use health::world::unknown_name::UnknownName;

/// Checks that the named node, switch or corosync network exists. Other kinds of `Element` are not checked.
pub fn check_part(scene: &Scene<'_>, part: &Element) -> Result<(), UnknownName> {
    let maintenance = scene.current_maintenance();
    match part {
        // A maintenance can be ended even if its node or switch is gone.
        _ if maintenance.is_some_and(|maintenance| maintenance.is_of(part)) => Ok(()),
        Element::Node(node) => check_node(scene, node),
        Element::Switch(name) => check_switch(scene, name),
        Element::Network(_) => check_known_to_simulator(scene, part),
        _ => Ok(()),
    }
}

/// Returns the nodes that have an agent or are in corosync's nodelist.
pub(crate) fn node_names(scene: &Scene<'_>) -> BTreeSet<NodeName> {
    let mut known: BTreeSet<NodeName> = scene.cluster.nodes.keys().cloned().collect();
    if let Some(conf) = scene.world().nodelist() {
        known.extend(names(conf).map(|(_, name)| name));
    }
    known
}

/// Checks that the node exists. A node in corosync's nodelist exists even without an agent. While
/// no node is known, every name is accepted.
fn check_node(scene: &Scene<'_>, node: &NodeName) -> Result<(), UnknownName> {
    let known = node_names(scene);
    if known.is_empty() || known.contains(node) {
        return Ok(());
    }
    if check_switch(scene, node.as_str()).is_ok() {
        return Err(UnknownName::unfit(
            "node",
            node.as_str(),
            "that is a switch",
        ));
    }
    Err(UnknownName::new("node", node.as_str(), known))
}

fn check_switch(scene: &Scene<'_>, name: &str) -> Result<(), UnknownName> {
    let topology = scene.world().topology();
    if topology.switches_called(name).next().is_some() {
        return Ok(());
    }

    let labels = topology.switches.values().map(|switch| &switch.label);
    Err(UnknownName::new("switch", name, labels))
}

/// Checks that the simulator knows the part. While nothing can be simulated, every part is accepted,
/// and the verdict says what is missing.
fn check_known_to_simulator(scene: &Scene<'_>, part: &Element) -> Result<(), UnknownName> {
    match scene.what_if() {
        Ok(mut what_if) => what_if.failed(&FailureSet::down([part.clone()])).map(drop),
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::maintenance::testing::take;
    use crate::testing::{ClusterFixture, name};

    #[test]
    fn mistyped_subjects_get_a_suggestion() {
        let fixture = ClusterFixture::healthy();
        let error = |typed| {
            check_part(&fixture.scene(), &typed)
                .unwrap_err()
                .to_string()
        };
        expect![[r#"
            cannot find node pve-3; did you mean pve-03?
            cannot find switch swa; did you mean sw-a?
            cannot find node sw-a; that is a switch"#]]
        .assert_eq(
            &[
                Element::Node(name("pve-3")),
                Element::Switch("swa".to_owned()),
                Element::Node(name("sw-a")),
            ]
            .map(error)
            .join("\n"),
        );
    }

    #[test]
    fn unknown_network_lists_the_known_ones() {
        let mut fixture = ClusterFixture::healthy();
        assert_eq!(check_part(&fixture.scene(), &Element::Network(1)), Ok(()));
        let error = check_part(&fixture.scene(), &Element::Network(7)).unwrap_err();
        expect!["cannot find corosync network 7; choose from 0, 1"].assert_eq(&error.to_string());
        // The nodes stop reporting, and the networks are unknown.
        fixture.now.mono_ms += 86_400_000;
        assert_eq!(check_part(&fixture.scene(), &Element::Network(7)), Ok(()));
    }

    #[test]
    fn node_known_only_from_nodelist_or_maintenance_is_accepted() {
        let mut fixture = ClusterFixture::with_nodes(3);
        let part = Element::Node(name("pve-02"));
        take(&mut fixture, "pve-02");
        let maintenances = fixture.maintenances.take();
        fixture.cluster.nodes.remove(&name("pve-02"));
        assert_eq!(check_part(&fixture.scene(), &part), Ok(()));
        // The other nodes stop reporting, and the nodelist is unknown.
        fixture.now.mono_ms += 86_400_000;
        assert!(check_part(&fixture.scene(), &part).is_err());
        fixture.maintenances = maintenances;
        assert_eq!(check_part(&fixture.scene(), &part), Ok(()));
    }
}
