//! Actions beside a node that is failing, or that has a bad record.

use crate::check::Answer;
use crate::check::tests::{ordinary, reboot, with_service};
use crate::rule::tests::faults::nodes::twice;
use crate::testing::disk_errors;
use expect_test::expect;
use facts::journal::Mishap;
use facts::proxmox::ha::ServiceState;
use facts::proxmox::ha_config::ShutdownPolicy;

#[test]
fn failing_node_warns_only_if_its_vote_is_needed() {
    let mut fixture = ordinary(3);
    disk_errors(&mut fixture, "pve-02", 1);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);

    disk_errors(&mut fixture, "pve-02", 9);
    expect![[r#"WARN - risky to reboot pve-01: one more failure would cost quorum: pve-02 has disk errors: pve-02 logs "I/O error, dev sda, sector 2048 (10 times)""#]].assert_eq(&reboot(&fixture, "pve-01").sentence());
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);

    let mut fixture = ordinary(5);
    disk_errors(&mut fixture, "pve-02", 9);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    disk_errors(&mut fixture, "pve-03", 9);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Warn);
}

#[test]
fn failing_node_warns_if_it_receives_a_guest() {
    for (policy, failing, answer) in [
        (ShutdownPolicy::Migrate, "pve-01", Answer::Warn),
        (ShutdownPolicy::Migrate, "pve-07", Answer::Go),
        (ShutdownPolicy::Freeze, "pve-01", Answer::Go),
    ] {
        let mut fixture = ordinary(8);
        with_service(&mut fixture, Some(&policy), &ServiceState::Started);
        disk_errors(&mut fixture, failing, 9);

        let verdict = reboot(&fixture, "pve-03");
        assert_eq!(verdict.answer, answer, "{}", verdict.sentence());
    }
}

#[test]
fn unknown_kernel_errors_change_no_verdict() {
    let mut fixture = ordinary(3);
    fixture.log("pve-02", "kernel", "Linux version 6.14.8-2-pve");
    fixture.advance_s(3_600);
    for _ in 0..10 {
        fixture.advance_s(60);
        fixture.log("pve-02", "kernel", "tmpfs: Unknown parameter 'call me'");
    }

    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
}

#[test]
fn segfaults_warn_without_an_alert() {
    let mut fixture = ordinary(3);
    for _ in 0..3 {
        let line = "pveproxy[1295]: segfault at 5f ip 00005aee65f7772f sp 00007ffff26f9640 error 4";
        fixture.log("pve-02", "kernel", line);
    }

    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Warn);
    assert!(fixture.found(crate::rule::names::NODE_FAILING).is_empty());
}

#[test]
fn bad_record_warns_only_if_the_vote_is_needed() {
    for (nodes, answer) in [(3, Answer::Warn), (8, Answer::Go)] {
        let fixture = twice(nodes, &[("pve-02", Mishap::NoTrace)]);
        assert_eq!(reboot(&fixture, "pve-01").answer, answer);
    }
}

#[test]
fn drop_outs_that_have_ended_do_not_count() {
    let fixture = twice(3, &[("pve-02", Mishap::DropOut)]);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
}
