//! Outages in which the remaining nodes, their network or the qdevice were already unwell.

use crate::check::tests::qdevice::{no_vote_for, on_link};
use crate::check::tests::{expect, judged, reboot, task, without};
use crate::check::{Action, Answer, ReasonKind};
use crate::rule::tests::faults::nodes::strain;
use crate::rule::{self, RuleId};
use crate::testing::network::e1000e;
use crate::testing::network::*;
use crate::testing::set_cmap;
use facts::corosync::cmap::CmapValue;
use facts::proxmox::tasks::TaskKind;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use health::cluster::ConnectionState;

const NODES: [&str; 3] = ["pve-01", "pve-02", "pve-03"];
const FORMED: &str = "[TOTEM ] A new membership (1.1b) was formed. Members joined: 3";

/// Checks the answer for a reboot of pve-01, and that the verdict cites the rule.
#[track_caller]
fn check(fixture: &ClusterFixture, answer: Answer, rule: RuleId) {
    let verdict = reboot(fixture, "pve-01");
    let rules = Vec::from_iter(verdict.reasons.iter().filter_map(|it| it.rule));
    assert_eq!(verdict.answer, answer, "{}", verdict.sentence());
    assert!(rules.contains(&rule), "{rules:?}");
}

#[track_caller]
fn check_healthy(fixture: &ClusterFixture) {
    let verdict = reboot(fixture, "pve-01");
    assert_eq!(verdict.answer, Answer::Go, "{}", verdict.sentence());
    assert_eq!(alarms(fixture), "");
}

/// Logs a line every minute for five minutes, and lets three more minutes pass.
fn keeps_logging(node: &str, program: &str, line: &str) -> ClusterFixture {
    let mut fixture = stock(3);
    for _ in 0..5 {
        fixture.log(node, program, line).advance_s(60);
    }
    fixture.advance_s(120);
    fixture
}

#[test]
fn survivors_fenced_themselves_after_pmxcfs_had_been_retrying() {
    let line = "[status] notice: cpg_send_message retry 30";
    let fixture = keeps_logging("pve-02", "pmxcfs", line);
    check(
        &fixture,
        Answer::Warn,
        crate::rule::names::SERVICES_UNSTABLE,
    );
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
}

#[test]
fn lines_of_an_ordinary_reboot_do_not_delay_the_next() {
    let mut fixture = stock(3);
    for node in NODES.repeat(3) {
        for (program, line) in [
            ("corosync", FORMED),
            (
                "pmxcfs",
                "[status] notice: cpg_send_message retried 1 times",
            ),
            ("pmxcfs", "[dcdb] crit: can't initialize service"),
            ("corosync", "[MAIN  ] Completed service synchronization"),
        ] {
            fixture.log(node, program, line).advance_s(5);
        }
    }
    fixture.log(
        "pve-02",
        "pmxcfs",
        "[dcdb] crit: cpg_send_message failed: 2",
    );
    check_healthy(fixture.advance_s(40));
}

#[test]
fn retries_count_only_if_a_membership_change_is_slow() {
    let change = |fixture: &mut ClusterFixture, seconds: u32| {
        fixture.log("pve-02", "corosync", FORMED);
        for second in 1..=seconds {
            let line = format!("[dcdb] notice: cpg_send_message retry {second}0");
            fixture.advance_s(1).log("pve-02", "pmxcfs", &line);
        }
        let done = "[MAIN  ] Completed service synchronization";
        fixture.log("pve-02", "corosync", done).advance_s(60);
    };
    let mut fixture = stock(3);
    for _ in 0..3 {
        change(&mut fixture, 2);
        check_healthy(&fixture);
    }
    change(&mut fixture, 8);
    check(
        &fixture,
        Answer::Warn,
        crate::rule::names::SERVICES_UNSTABLE,
    );
}

#[test]
fn one_burst_of_retries_warns_only_briefly() {
    let mut fixture = stock(3);
    for _ in 0..30 {
        fixture
            .log(
                "pve-02",
                "pmxcfs",
                "[dcdb] notice: cpg_send_message retry 10",
            )
            .advance_s(1);
    }
    check(
        &fixture,
        Answer::Warn,
        crate::rule::names::SERVICES_UNSTABLE,
    );
    check_healthy(fixture.advance_s(120));
}

#[test]
fn evacuated_guests_overloaded_a_survivor() {
    let mut fixture = stock(3);
    strain(&mut fixture, 45.0, 20, [90.0, 10.0, 0.0]);
    check(&fixture, Answer::Warn, crate::rule::names::NODE_OVERLOADED);
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
    strain(&mut fixture, 17.0, 4, [30.0, 15.0, 0.5]);
    check_healthy(&fixture);
}

#[test]
fn nightly_backup_is_no_overload() {
    let mut fixture = stock(3);
    strain(&mut fixture, 14.0, 20, [20.0, 92.0, 2.0]);
    for (alive, answer) in [(false, Answer::Warn), (true, Answer::Go)] {
        let backup = task(TaskKind::Backup, Some(alive));
        fixture.edit("pve-03", |report| {
            value(&mut report.tasks).running = vec![backup]
        });
        assert_eq!(reboot(&fixture, "pve-01").answer, answer);
    }
}

#[test]
fn pmxcfs_left_the_cluster_after_a_database_error_days_ago() {
    let mut fixture = stock(3);
    fixture.log(
        "pve-02",
        "pmxcfs",
        "[database] crit: commit transaction failed: disk I/O error",
    );
    check(
        fixture.advance_s(3 * 86_400),
        Answer::NoGo,
        crate::rule::names::PMXCFS_FAILED,
    );
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Warn);
    check_healthy(fixture.log("pve-02", "kernel", "Linux version 6.14.8-2-pve"));

    // The first line is no longer in the journal.
    let fixture = keeps_logging(
        "pve-02",
        "pmxcfs",
        "[dcdb] crit: cpg_send_message failed: 9",
    );
    check(
        &fixture,
        Answer::Warn,
        crate::rule::names::SERVICES_UNSTABLE,
    );
}

#[test]
fn knet_spun_on_its_loopback() {
    let line = "[KNET  ] loopback: send local failed. error=Resource temporarily unavailable";
    let fixture = keeps_logging("pve-02", "corosync", line);
    check(
        &fixture,
        Answer::Warn,
        crate::rule::names::SERVICES_UNSTABLE,
    );
}

#[test]
fn membership_never_completed_after_a_reboot() {
    let mut fixture = stock(3);
    for node in NODES {
        fixture.log(node, "corosync", FORMED);
    }
    check(
        fixture.advance_s(30),
        Answer::NoGo,
        crate::rule::names::MEMBERSHIP_STUCK,
    );
}

#[test]
fn survivor_has_just_crashed_or_stalled() {
    for (program, line, half_s) in [
        (
            "systemd",
            "corosync.service: Main process exited, code=killed, status=11/SEGV",
            300,
        ),
        ("pve-ha-lrm", "loop took too long (47 seconds)", 60),
    ] {
        let mut fixture = stock(3);
        fixture.log("pve-02", program, line).advance_s(half_s);
        check(
            &fixture,
            Answer::Warn,
            crate::rule::names::SERVICES_UNSTABLE,
        );
        check_healthy(fixture.advance_s(half_s));
    }
}

#[test]
fn unreadable_journal_of_a_survivor_is_no_good_news() {
    // Five nodes keep their quorum even if that survivor fails.
    for (nodes, answer) in [(3, Answer::Unknown), (5, Answer::Warn)] {
        let mut fixture = stock(nodes);
        fixture.edit("pve-02", |report| {
            report.journal = Reading::Failed(ReadError::timeout("stuck"))
        });
        expect(
            &reboot(&fixture, "pve-01"),
            answer,
            ReasonKind::ReadingMissing,
        );
    }
}

#[test]
fn stale_arp_entries_cut_corosync_between_two_nodes() {
    let mut fixture = separate();
    let stale = neighbour("10.20.0.3", "nic1", OUTSIDE);
    fixture.edit("pve-02", |report| {
        value(&mut report.routes).neighbours = vec![stale]
    });
    disconnect(&mut fixture, 0, |one, other| one + other == 5);
    check(&fixture, Answer::Warn, crate::rule::names::KNET_LINK_DOWN);
}

#[test]
fn vlan_interface_on_the_port_took_the_frames_of_the_ring() {
    let text = format!(
        "{STOCK} bridge-vlan-aware yes\n bridge-vids 2-4094\n\
         auto vmbr0.2550\niface vmbr0.2550 inet static\n address 10.20.0.{{n}}/24\n"
    );
    let mut fixture = layout(3, &text, &["10.20.0"], &[]);
    check_healthy(&fixture);
    fixture.edit("pve-02", |report| {
        let mut taker = link(report, "vmbr0.2550").clone();
        (taker.name, taker.link) = (iface("nic0.2550"), Some(iface("nic0")));
        taker.addresses = Some(Vec::new());
        value(&mut report.links).push(taker);
    });
    assert_eq!(fixture.found(crate::rule::names::VLAN_MISSING).len(), 1);
    assert_ne!(reboot(&fixture, "pve-01").answer, Answer::Go);
}

#[test]
fn swapped_cards_made_links_work_one_way() {
    let mut fixture = separate();
    let swapped = format!("{STOCK}{SEPARATE}")
        .replace("nic1", "spare")
        .replace("nic2", "nic1");
    let swapped = configuration(&swapped.replace("spare", "nic2"), 2);
    fixture.edit("pve-02", |report| {
        value(&mut report.interfaces).pending = Some(swapped)
    });
    assert_ne!(
        judged(&fixture, &["pve-02"], Action::Network).answer,
        Answer::Go
    );

    let mut fixture = separate();
    disconnect(&mut fixture, 0, |_, to| to == 2);
    check(
        &fixture,
        Answer::Warn,
        crate::rule::names::KNET_ONE_WAY_LINK,
    );
}

fn report_statistic(fixture: &mut ClusterFixture, node: &str, key: &str, count: u64) {
    let keys = [(format!("stats.{key}"), CmapValue::U64(count))];
    fixture.edit(node, |report| set_cmap(report, keys));
}

#[test]
fn tunnels_between_sites_were_slow_before_they_failed() {
    let mut fixture = stock(3);
    report_statistic(
        &mut fixture,
        "pve-02",
        "knet.node3.link0.recent_latency_us",
        400,
    );
    check_healthy(&fixture);
    report_statistic(
        &mut fixture,
        "pve-02",
        "knet.node3.link0.recent_latency_us",
        18_000,
    );
    check(&fixture, Answer::Warn, crate::rule::names::KNET_LATENCY);
}

#[test]
fn one_of_two_nodes_was_away_and_the_other_lost_quorum() {
    let fixture = stock(2);
    check(&fixture, Answer::NoGo, crate::advice::MARGIN);
    expect(
        &reboot(&fixture, "pve-02"),
        Answer::NoGo,
        ReasonKind::VotesShort,
    );
    check_healthy(&on_link(2));
}

#[test]
fn guests_waited_at_boot_for_the_only_other_node() {
    assert_eq!(stock(2).found(crate::advice::MARGIN).len(), 1);
}

#[test]
fn short_outages_of_the_only_ring_reset_the_ha_nodes() {
    check(&stock(3), Answer::Go, crate::advice::SINGLE_LINK);
    assert!(separate().found(crate::advice::SINGLE_LINK).is_empty());
}

#[test]
fn switch_lost_bursts_of_corosync_while_ping_was_clean() {
    let mut fixture = stock(3);
    report_statistic(&mut fixture, "pve-02", "srp.mcast_retx", 5_000);
    check_healthy(fixture.restart_collector().advance_s(60));
    report_statistic(&mut fixture, "pve-02", "srp.mcast_retx", 9_000);
    check(&fixture, Answer::Warn, crate::rule::names::RETRANSMITS);
}

#[test]
fn e1000e_card_took_one_node_off_the_network_for_hours() {
    for (tso, findings) in [(true, 1), (false, 0)] {
        let mut fixture = stock(3);
        e1000e(&mut fixture, "pve-02", "nic0", Some(tso));
        let found = fixture.found(rule::named("link-offload-risky").unwrap());
        assert_eq!(found.len(), findings);
    }
}

#[test]
fn e1000e_cards_hung_under_the_only_ring() {
    let mut fixture = stock(3);
    e1000e(&mut fixture, "pve-02", "nic0", Some(true));
    e1000e(&mut fixture, "pve-03", "nic0", Some(true));
    let advice = rule::findings_of(rule::named("link-offload-risky").unwrap(), &fixture.scene());
    assert_eq!(advice[0].nodes.len(), 2);
    check(
        &fixture,
        Answer::Go,
        rule::named("link-offload-risky").unwrap(),
    );
    let line = "e1000e 0000:00:1f.6 nic0: Detected Hardware Unit Hang:";
    check(
        fixture.log("pve-02", "kernel", line),
        Answer::Warn,
        rule::names::LINK_HUNG,
    );
}

#[test]
fn e1000e_hung_while_two_of_five_nodes_were_off() {
    let mut fixture = stock(5);
    e1000e(&mut fixture, "pve-02", "nic0", Some(true));
    for id in [4, 5] {
        without(&mut fixture, id);
        fixture.connection(&format!("pve-0{id}"), ConnectionState::Silent);
    }
    check(
        fixture.advance_s(60),
        Answer::NoGo,
        rule::named("link-offload-risky").unwrap(),
    );
    assert!(!fixture.found(crate::rule::names::NODE_LEFT).is_empty());
}

#[test]
fn clock_drifted_for_minutes_without_its_time_server() {
    let mut fixture = stock(3);
    fixture.edit("pve-02", |report| {
        report.time = known(facts::system::clock::Clock {
            synchronised: Some(false),
            chrony: None,
        });
    });
    for (node, skew_ms) in fixture.cluster.nodes.values_mut().zip([0, 540_000, 0]) {
        std::sync::Arc::make_mut(node).seen.skew_ms = Some(skew_ms);
    }
    assert_eq!(
        fixture.found(crate::rule::names::NODE_CLOCK_SKEW),
        ["warning pve-02"]
    );
    assert_eq!(
        fixture
            .found(crate::rule::names::CLOCK_UNSYNCHRONISED)
            .len(),
        1
    );
}

#[test]
fn firewall_kept_a_new_qdevice_from_voting() {
    let mut fixture = on_link(2);
    no_vote_for(&mut fixture, &[1, 2]);
    expect!["warning qdevice: the cluster has lost the qdevice's vote: qnetd at 10.10.0.250 is down or unreachable"].assert_eq(&alarms(&fixture));
    check(
        &fixture,
        Answer::NoGo,
        crate::rule::names::QDEVICE_NOT_VOTING,
    );
}
