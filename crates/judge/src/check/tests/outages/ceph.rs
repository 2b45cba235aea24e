//! Outages of Ceph and its network.

use crate::check::tests::{expect, reboot, request};
use crate::check::{Action, Answer, CephAnswer, ReasonKind, Verdict, ceph_questions};
use crate::testing::ceph::{stop, with_ceph};
use crate::testing::name;
use crate::testing::network::{ClusterFixture, alarms, pull, value};
use facts::proxmox::ceph::{DaemonKind, LocalCeph, OkToStop};
use facts::system::units::{UnitStart, Units};

/// Judges the reboot of pve-01 after Ceph has said yes to everything.
fn after_yes(fixture: &mut ClusterFixture) -> Verdict {
    let asking = ceph_questions(&fixture.scene(), &request(&["pve-01"], Action::Reboot));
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
    assert_eq!(
        fixture.found(crate::rule::names::CEPH_DAEMONS_DOWN),
        ["warning pve-03"]
    );
}

/// Returns a cluster in which pve-03 knows its own daemons, which all run, and then has `change`.
fn with_local(change: impl FnOnce(&mut LocalCeph)) -> ClusterFixture {
    let mut local = LocalCeph::default();
    let osds = vec!["4".to_owned(), "5".to_owned()];
    local.running = [
        (DaemonKind::Mon, vec!["pve-03".to_owned()]),
        (DaemonKind::Osd, osds),
    ]
    .into();
    local.networks.public.push("10.40.0.0/24".parse().unwrap());
    change(&mut local);
    let mut fixture = with_ceph(true);
    fixture.edit("pve-03", |report| {
        value(&mut report.storage).local_ceph = Some(Box::new(local));
    });
    fixture
}

#[test]
fn ceph_says_yes_just_after_a_daemon_of_another_node_stopped() {
    expect(
        &after_yes(&mut with_local(|_| {})),
        Answer::Go,
        ReasonKind::CephOk,
    );
    let without = |kind: DaemonKind| with_local(|it| it.running.get_mut(&kind).unwrap().clear());
    let verdict = after_yes(&mut without(DaemonKind::Mon));
    expect(&verdict, Answer::NoGo, ReasonKind::CephNotOk);
    let mut fixture = without(DaemonKind::Osd);
    expect(
        &after_yes(&mut fixture),
        Answer::Unknown,
        ReasonKind::CephNoAnswer,
    );
    stop(&mut fixture, &[], &[4, 5]);
    assert_ne!(after_yes(&mut fixture).answer, Answer::Unknown);
}

#[test]
fn ceph_does_not_answer_while_a_monitor_is_down() {
    let mut fixture = with_ceph(true);
    stop(&mut fixture, &["pve-03"], &[]);
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::CephNotOk,
    );
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Unknown);
}

#[test]
fn osds_would_not_start_again() {
    let risks = |fixture: &ClusterFixture| fixture.found(crate::rule::names::BOOT_AT_RISK).len();
    assert_eq!(risks(&with_local(|_| {})), 0);
    assert_eq!(risks(&with_local(|it| it.lacks_conf = true)), 1);
    let elsewhere = with_local(|it| it.networks.cluster.push("192.0.2.0/24".parse().unwrap()));
    assert_eq!(risks(&elsewhere), 1);
    for (unit, start, expected) in [
        ("ceph-osd@4.service", UnitStart::Masked, 1),
        ("ceph.target", UnitStart::Masked, 1),
        ("ceph-osd@0.service", UnitStart::Masked, 0),
        ("ceph-osd@.service", UnitStart::NotEnabled, 0),
    ] {
        let mut fixture = with_ceph(true);
        let mut units = Units::default();
        units.at_boot.insert(unit.to_owned(), start);
        fixture.edit("pve-03", |report| {
            value(&mut report.boot).units = Some(units)
        });
        assert_eq!(risks(&fixture), expected, "{unit}");
    }
}
