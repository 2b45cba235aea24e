//! Regression tests for HA behaviour that was seen on a real cluster.

use super::*;
use expect_test::{Expect, expect};
use facts::proxmox::ha::{Disarm, FencingState, HaNodeState};
use facts::report::read_error::ReadError;

fn manager(fixture: &mut ClusterFixture, edit: impl Fn(&mut ManagerStatus)) {
    fixture.edit_all(|_, report| {
        if let Some(manager) = &mut value(&mut report.ha).manager {
            edit(manager);
        }
    });
}

fn with(state: &ServiceState) -> ClusterFixture {
    let mut fixture = ordinary(8);
    with_service(&mut fixture, None, state);
    fixture
}

#[track_caller]
fn check_service_reason(verdict: &Verdict, expect: &Expect) {
    let of_service = |reason: &&Reason| reason.kind == ReasonKind::ServiceMoves;
    let found = verdict.reasons.iter().find(of_service);
    expect.assert_eq(&format!("{}\n", found.unwrap().news));
}

#[test]
fn missing_master_blocks_rebooting_a_node_with_services() {
    let mut fixture = with(&ServiceState::Started);
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
    manager(&mut fixture, |manager| manager.is_old = Some(true));
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::HaMaster,
    );
    assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go);
}

#[test]
fn reboot_is_refused_if_the_master_reports_its_own_status_as_stale() {
    let mut fixture = with(&ServiceState::Started);
    manager(&mut fixture, |manager| {
        manager.master_node = Some(name("pve-01"))
    });
    fixture.edit("pve-01", |report| {
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        manager.is_old = Some(true);
    });
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::HaMaster,
    );
}

#[test]
fn old_copy_of_a_returning_node_does_not_blame_the_other_nodes() {
    let mut fixture = with(&ServiceState::Started);
    let now = jiff::Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
    manager(&mut fixture, |manager| {
        manager.timestamp = Some(now);
        manager.is_old = Some(false);
    });

    fixture.reboot("pve-03");
    fixture.edit("pve-03", |report| {
        let ha = value(&mut report.ha);
        let manager = ha.manager.as_mut().unwrap();
        manager.timestamp = Some(now - jiff::SignedDuration::from_mins(3));
        manager.is_old = Some(true);
        ha.lrm.entry(name("pve-01")).or_default().is_old = Some(true);
    });

    for target in ["pve-03", "pve-04"] {
        let verdict = reboot(&fixture, target);
        let refusals = verdict.reasons.iter().filter(|it| it.answer > Answer::Warn);
        assert_eq!(
            Vec::from_iter(refusals.map(|it| it.news.cause.as_str())),
            ["pve-03 is just back, with an old copy of HA's state"]
        );
    }

    // A copy that stays old is a contradiction.
    fixture.advance_s(120);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::HaMaster,
    );
}

#[test]
fn returning_node_does_not_hide_that_the_master_is_dead() {
    let mut fixture = with(&ServiceState::Started);
    fixture.reboot("pve-03");
    manager(&mut fixture, |manager| manager.is_old = Some(true));

    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::HaMaster,
    );
    assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go);
}

#[test]
fn revoking_a_single_dissenter_ends_its_refusal() {
    type Lie = fn(&mut facts::report::NodeReport);
    let lies: [(Lie, bool); 5] = [
        (
            |it| value(&mut it.ha).manager.as_mut().unwrap().is_old = Some(true),
            true,
        ),
        (|it| value(&mut it.corosync).total_votes = Some(99), true),
        (|it| value(&mut it.corosync).expected_votes = Some(99), true),
        (
            |it| {
                let conf = value(&mut it.corosync_conf).local.as_mut().unwrap();
                conf.nodes[7].name = Some("invented".to_owned());
            },
            true,
        ),
        // Only the node itself can know this, so nobody contradicts it.
        (
            |it| value(&mut it.power).state = PowerState::ShuttingDown,
            false,
        ),
    ];
    for (lie, is_contradicted) in lies {
        let mut fixture = with(&ServiceState::Started);
        fixture.edit("pve-01", lie);
        let verdict = reboot(&fixture, "pve-03");
        let sentence = format!(
            "{} {}",
            verdict.sentence(),
            verdict.reasons[0].news.step_line()
        );
        assert!(
            !verdict.answer.allows_work() && sentence.contains("pve-01"),
            "{sentence}"
        );
        let names_liar = verdict.reasons[0]
            .news
            .step_line()
            .contains("contradict pve-01");
        assert_eq!(names_liar, is_contradicted, "{sentence}");
        fixture.connection("pve-01", ConnectionState::Revoked);
        expect(
            &reboot(&fixture, "pve-03"),
            Answer::Warn,
            ReasonKind::AgentSilent,
        );
    }
}

#[test]
fn node_without_quorum_is_no_witness() {
    let mut fixture = with(&ServiceState::Started);
    fixture.leave(3).edit("pve-03", |report| {
        value(&mut report.ha).manager.as_mut().unwrap().is_old = Some(true);
    });
    let verdict = reboot(&fixture, "pve-03");
    let kinds: Vec<ReasonKind> = verdict.reasons.iter().map(|it| it.kind).collect();
    assert!(!kinds.contains(&ReasonKind::HaMaster), "{kinds:?}");

    // Without quorum it moves and starts nothing.
    expect_test::expect![[r#"
        Quorum Go: 7 of 8 votes remain, 5 needed
        Network Go: no other node depends on pve-03
        Guests Warn
        Return NotChecked: the problem that it has now can outlast the work
          Warn Some(Guests): pve-03 has no quorum, so its guests can neither move nor start: corosync has lost its peers
        not checked: "#]]
    .assert_eq(&promises::lines(&verdict));
}

fn disarmed(service: &ServiceState) -> ClusterFixture {
    let mut fixture = with(service);
    manager(&mut fixture, |manager| {
        manager.disarm = Some(Disarm {
            state: Some(FencingState::Disarmed),
            ..Disarm::default()
        });
    });
    fixture
}

#[test]
fn warns_that_disarmed_ha_does_not_move_a_service() {
    let fixture = disarmed(&ServiceState::Freeze);
    let verdict = reboot(&fixture, "pve-03");
    assert_eq!(verdict.answer, Answer::Warn);
    check_service_reason(
        &verdict,
        &expect![[r#"
            vm:100 would go down with pve-03: HA is disarmed, and moves no guest
        "#]],
    );
    assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go);
}

#[test]
fn ha_disarmed_in_ignore_mode_blocks_a_reboot() {
    let fixture = disarmed(&ServiceState::Started);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::HaMaster,
    );
    assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go);
}

#[test]
fn newer_lrm_does_not_hang_while_it_is_disarmed() {
    use facts::proxmox::ha::LrmMode;

    for (version, mode, answer) in [
        ("5.2.2", LrmMode::Disarm, Answer::NoGo),
        ("5.2.3", LrmMode::Disarm, Answer::Warn),
        ("5.2.3", LrmMode::Active, Answer::NoGo),
    ] {
        let mut fixture = disarmed(&ServiceState::Started);
        fixture.edit_all(|_, report| {
            let versions = &mut value(&mut report.packages).versions;
            versions.insert("pve-ha-manager".to_owned(), version.to_owned());
            let lrms = &mut value(&mut report.ha).lrm;
            lrms.entry(name("pve-03")).or_default().mode = Some(mode.clone());
        });
        assert_eq!(
            reboot(&fixture, "pve-03").answer,
            answer,
            "{version} {mode}"
        );
    }
}

#[test]
fn queued_ha_command_blocks_affected_nodes() {
    for (command, answer) in [
        ("migrate vm:100 pve-01", Answer::NoGo),
        ("disarm-ha freeze", Answer::NoGo),
        ("enable-node-maintenance pve-03", Answer::NoGo),
        ("migrate vm:200 pve-01", Answer::Go),
        (
            r#"{"node":"pve-01","sid":"vm:100","task":"migrate"}"#,
            Answer::NoGo,
        ),
        (
            r#"{"node":"pve-03","sid":"vm:200","task":"migrate"}"#,
            Answer::NoGo,
        ),
    ] {
        let mut fixture = with(&ServiceState::Started);
        fixture.edit_all(|_, report| value(&mut report.ha).commands = vec![command.to_owned()]);
        assert_eq!(reboot(&fixture, "pve-03").answer, answer, "{command}");
        assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go, "{command}");
    }
}

#[test]
fn other_node_in_ha_maintenance_is_a_warning() {
    let mut fixture = with(&ServiceState::Started);
    manager(&mut fixture, |manager| {
        let states = &mut manager.node_status;
        states.insert(name("pve-05"), HaNodeState::Maintenance);
    });
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Warn,
        ReasonKind::NodeGoing,
    );
    assert_eq!(reboot(&fixture, "pve-05").answer, Answer::Go);
}

#[test]
fn service_in_error_does_not_move() {
    let verdict = reboot(&with(&ServiceState::Error), "pve-03");
    assert_eq!(verdict.answer, Answer::Go);
    check_service_reason(
        &verdict,
        &expect![[r#"
            vm:100 is in state error, so HA does not move it
        "#]],
    );
}

#[test]
fn migration_blocks_rebooting_its_source_and_destination() {
    let mut by_ha = with(&ServiceState::Migrate);
    manager(&mut by_ha, |manager| {
        let mut services = manager.service_status.iter_mut().flatten();
        services.next().unwrap().1.target = Some(name("pve-05"));
    });
    let mut by_hand = ordinary(8);
    by_hand.edit("pve-03", |report| {
        let to = Some(name("pve-05"));
        let moving = task(TaskKind::MigrateVm, Some(true));
        value(&mut report.tasks).running = vec![RunningTask { to, ..moving }];
    });
    for fixture in [by_ha, by_hand] {
        let answers = ["pve-03", "pve-04", "pve-05"].map(|node| reboot(&fixture, node).answer);
        assert_eq!(answers, [Answer::NoGo, Answer::Go, Answer::NoGo]);
    }
}

/// On a real cluster such a reboot was allowed, and a minute later another node reset itself.
#[test]
fn hung_pmxcfs_elsewhere_blocks_a_reboot() {
    let hangs = |error: ReadError| {
        let mut fixture = with(&ServiceState::Started);
        fixture.edit("pve-05", |report| report.members = Reading::Failed(error));
        fixture
    };
    let fixture = hangs(ReadError::timeout(
        "/etc/pve/.members did not answer within 5 s",
    ));
    expect(
        &reboot(&fixture, "pve-04"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
    let fixture = hangs(ReadError::other(
        "etc/pve/.members: Transport endpoint is not connected",
    ));
    expect(
        &reboot(&fixture, "pve-04"),
        Answer::Warn,
        ReasonKind::NodeGoing,
    );
}

#[test]
fn master_with_hung_pmxcfs_counts_as_missing() {
    let mut fixture = with(&ServiceState::Started);
    manager(&mut fixture, |manager| {
        manager.master_node = Some(name("pve-05"));
        manager.is_old = Some(false);
    });
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
    let error = ReadError::timeout("/etc/pve/.members did not answer within 5 s");
    fixture.edit("pve-05", |report| report.members = Reading::Failed(error));
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::HaMaster,
    );
}

#[test]
fn imminent_reset_elsewhere_blocks_a_reboot() {
    let mut fixture = with(&ServiceState::Started);
    let lrm = facts::proxmox::ha::LrmStatus {
        state: Some(facts::proxmox::ha::LrmState::Active),
        ..facts::proxmox::ha::LrmStatus::default()
    };
    fixture.edit_all(|_, report| {
        value(&mut report.ha)
            .lrm
            .insert(name("pve-03"), lrm.clone());
    });
    fixture.edit("pve-03", |report| {
        let error = ReadError::other("etc/pve/.members: Transport endpoint is not connected");
        report.members = Reading::Failed(error);
    });
    expect(
        &reboot(&fixture, "pve-04"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
}

#[test]
fn network_work_mentions_disarming_if_the_version_can() {
    let mentions = |verdict: &Verdict| {
        let key = (ReasonKind::WatchdogArmed, Element::Ha);
        let note = verdict.reasons.iter().find(|reason| reason.key() == key);
        note.is_some()
    };
    let switch = [Element::Switch("sw-a".to_owned())];
    let mut fixture = ClusterFixture::of_site("extends = 'simulated/demo'\nnodes = 3");
    let before = without_these(&fixture, &switch);
    assert!(!mentions(&before));

    fixture.edit_all(|_, report| {
        let versions = &mut value(&mut report.packages).versions;
        versions.insert("pve-ha-manager".to_owned(), "5.1.3".to_owned());
    });
    let after = without_these(&fixture, &switch);
    assert!(mentions(&after));
    assert_eq!(after.answer, before.answer);
    assert!(mentions(&judged(&fixture, &["pve-02"], Action::Network)));
    assert!(!mentions(&reboot(&fixture, "pve-02")));
}
