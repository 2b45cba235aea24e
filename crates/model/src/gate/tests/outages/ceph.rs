//! Outages of Ceph and its network.

use crate::cluster::network_testing::{ClusterFixture, alarms, pull};
use crate::cluster::testing::name;
use crate::gate::tests::{expect, reboot, request};
use crate::gate::{Action, Answer, CephAnswer, ReasonKind, Verdict, ceph_asking};
use crate::rule::ceph_daemons_down;
use crate::rule::ceph_testing::{stop, with_ceph};
use facts::ceph::OkToStop;

/// Judges the reboot of pve-01 after Ceph has said yes to everything.
fn after_yes(fixture: &mut ClusterFixture) -> Verdict {
    let asking = ceph_asking(&fixture.scene(), &request(&["pve-01"], Action::Reboot));
    for question in asking.unwrap().questions {
        let yes = OkToStop {
            what: question.what.kind(),
            ids: question.ids.iter().cloned().collect(),
            ok: Some(true),
            text: String::new(),
            inactive_pgs: Vec::new(),
        };
        let answers = ["pve-01", "pve-02"].map(|node| CephAnswer {
            question: question.clone(),
            node: name(node),
            asked_at_ms: fixture.now.mono_ms,
            said: Ok(yes.clone()),
        });
        fixture.ceph_answers.extend(answers);
    }
    reboot(fixture, "pve-01")
}

#[test]
fn ceph_says_yes_just_after_another_node_lost_its_cable() {
    for port in ["nic1", "nic2"] {
        let mut fixture = with_ceph(true);
        pull(&mut fixture, "pve-03", port);
        expect(
            &after_yes(&mut fixture),
            Answer::Unknown,
            ReasonKind::CephNoAnswer,
        );
        // Once Ceph has noticed, its answer counts again.
        stop(&mut fixture, &["pve-03"], &[4, 5]);
        expect(&after_yes(&mut fixture), Answer::Warn, ReasonKind::CephOk);
    }
}

#[test]
fn lost_ceph_cable_of_the_target_does_not_block_its_reboot() {
    let mut fixture = with_ceph(true);
    expect(&after_yes(&mut fixture), Answer::Go, ReasonKind::CephOk);
    pull(&mut fixture, "pve-01", "nic2");
    expect(&after_yes(&mut fixture), Answer::Go, ReasonKind::CephOk);
}

#[test]
fn routed_mesh_fails_after_an_upgrade_while_all_links_are_up() {
    let mut fixture = with_ceph(true);
    fixture.reboot("pve-03").advance_s(301);
    assert!(alarms(&fixture).is_empty());
    stop(&mut fixture, &[], &[4, 5]);
    assert_eq!(fixture.found(ceph_daemons_down::RULE), ["warning pve-03"]);
}
