//! Tests the way from pve-01 to the other nodes.

use super::guests::{datacenter, migrating, told};
use super::*;
use crate::maintenance::rollout;
use crate::testing::network::stock;
use facts::proxmox::logins::{FailureKind, Login, LoginFailure};
use facts::proxmox::tasks::{FailedMigration, MigrationError};

fn failing(kind: FailureKind, nodes: &[&str]) -> ClusterFixture {
    let mut fixture = migrating(stock(3));
    fixture.edit("pve-01", |report| {
        for node in nodes {
            let login = Login::Fails(LoginFailure::new(kind, "its error"));
            value(&mut report.logins).insert(name(node), login);
        }
    });
    fixture
}

#[test]
fn failed_login_refuses_only_a_migration() {
    let mut fixture = failing(FailureKind::Denied, &["pve-02", "pve-03"]);
    expect![[r#"NO-GO VM 101 "web-1" cannot leave, so the shutdown would hang: ssh to pve-02 fails: its error"#]].assert_eq(&told(&fixture, Action::Reboot));
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);

    for policy in ["freeze", "failover"] {
        datacenter(&mut fixture, &format!("ha: shutdown_policy={policy}"));
        assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    }
}

#[test]
fn each_possible_target_needs_a_login() {
    for node in ["pve-02", "pve-03"] {
        let fixture = failing(FailureKind::HostKey, &[node]);
        assert_ne!(reboot(&fixture, "pve-01").answer, Answer::Go);
    }
}

#[test]
fn no_result_is_a_warning() {
    let mut fixture = failing(FailureKind::Inconclusive, &["pve-02", "pve-03"]);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Warn);

    for reading in [Reading::Absent, Reading::NeverHeard, known([].into())] {
        fixture.edit("pve-01", |report| report.logins = reading);
        assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Warn);
    }
}

#[test]
fn verdict_says_what_it_has_not_tried() {
    for (login, answer, is_noted) in [
        (Login::Works, Answer::Go, false),
        (Login::Worked, Answer::Go, true),
        (Login::Untried, Answer::Go, true),
        (Login::Unfinished, Answer::Unknown, false),
    ] {
        let mut fixture = migrating(stock(3));
        fixture.edit("pve-01", |report| {
            value(&mut report.logins).insert(name("pve-02"), login);
        });

        let verdict = reboot(&fixture, "pve-01");
        assert_eq!(verdict.answer, answer);
        assert_eq!(
            (super::usual_gaps(&verdict) + &verdict.not_checked.concat()).contains("ssh"),
            is_noted
        );
    }
}

#[test]
fn failed_migrations_warn_for_an_hour() {
    for (is_at_login, answer) in [(false, Answer::Warn), (true, Answer::Go)] {
        let mut fixture = migrating(stock(3));
        let failed = FailedMigration {
            attempts: 2,
            ended: Timestamp::from_millisecond(fixture.now.unix_ms).unwrap(),
            error: MigrationError {
                text: "its error".to_owned(),
                is_at_login,
            },
        };
        fixture.edit("pve-01", |report| {
            value(&mut report.tasks).failed_migrations = [(101, failed)].into()
        });

        assert_eq!(reboot(&fixture, "pve-01").answer, answer);
        assert_eq!(
            reboot(fixture.advance_s(3_601), "pve-01").answer,
            Answer::Go
        );
    }
}

#[test]
fn ports_of_insecure_migration_are_not_checked() {
    for (line, is_insecure) in [
        ("migration: insecure", true),
        ("migration: type=insecure", true),
        ("migration_unsecure: 1", true),
        ("migration: secure", false),
    ] {
        let mut fixture = migrating(stock(3));
        datacenter(
            &mut fixture,
            &format!("ha: shutdown_policy=migrate\n{line}"),
        );
        let verdict = reboot(&fixture, "pve-01");
        assert_eq!(verdict.answer, Answer::Go);
        assert_eq!(
            verdict.not_checked.join("; ").contains("60000"),
            is_insecure
        );
    }
}

/// Returns what a rollout plans for a guest of pve-01.
fn planned(fixture: &ClusterFixture, id: &str) -> rollout::PlannedGuest {
    let scene = fixture.scene();
    let progress = rollout::Progress::new(&scene, &[], fixture.maintenances.as_ref().unwrap());
    let guests = rollout::guests(&scene, &progress, &name("pve-01"));
    guests
        .into_iter()
        .find(|guest| guest.outcome.id == id)
        .unwrap()
}

#[test]
fn evacuation_judges_ha_moves_under_any_policy() {
    for (broken, can_move) in [(&[][..], true), (&["pve-02", "pve-03"][..], false)] {
        let mut fixture = failing(FailureKind::Denied, broken);
        datacenter(&mut fixture, "ha: shutdown_policy=freeze");
        assert_eq!(planned(&fixture, "vm:101").can_move(), can_move);
    }
}

#[test]
fn evacuation_retries_a_migration_only_if_the_guest_fits() {
    for (free_gib, can_move) in [(32, true), (0, false)] {
        let mut fixture = migrating(stock(3));
        let failed = FailedMigration {
            attempts: 1,
            ended: Timestamp::from_millisecond(fixture.now.unix_ms).unwrap(),
            error: MigrationError::new("its error"),
        };
        fixture.edit_all(|_, report| set_free_memory(report, free_gib));
        fixture.edit("pve-01", |report| {
            value(&mut report.guests).here.push(guest(900));
            value(&mut report.tasks).failed_migrations = [(900, failed)].into();
        });
        assert_eq!(planned(&fixture, "vm:900").can_move(), can_move);
    }
}
