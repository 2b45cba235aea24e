//! Several collectors on a real PostgreSQL of three instances, with a real cluster and simulated ones.
//!
//! Needs root, corosync, iproute2, util-linux, postgresql, openssl, nginx, curl and chromium.

mod failover;
mod page;
mod postgres_guide;
mod site;

use std::time::{Duration, Instant};

use quorate_collector::access::identity::CACHE;
use quorate_collector::access::permission::refusal::RefusalReason;
use quorate_tests::{TIMEOUT, collector_binary, wait_until};

use super::{json, text};
use failover::MemberFault;
use site::{MemberSite, TAKEOVER_WITHIN, wait};

#[test]
#[ignore = "long: needs root"]
fn database_outage_allows_alerts_but_no_maintenances() {
    let mut site = MemberSite::build(2);
    let fleet = site.start_fleet();
    let visitor = page::Visitor::log_in(&site);
    site.wait_for_go(0);
    site.postgres.run("crash 1").unwrap();
    let gone = Instant::now();
    assert_eq!(site.check(), 3, "UNKNOWN from the first moment");
    let begun = site.asking_to_begin(0, "pve-02").output().unwrap();
    assert_eq!(begun.status.code(), Some(3));
    site.cluster.rack.kill_switch(1).unwrap();
    wait("the alert", || site.has_alert("switch-down"));
    wait("status to say it", || {
        site.status()["store"]["error"].is_string()
    });
    let acknowledged = site::next_state(&fleet)["events_kept"].clone();
    visitor.check_without_store(&site);
    std::thread::sleep(Duration::from_secs(60).saturating_sub(gone.elapsed()));
    assert_eq!(site::next_state(&fleet)["events_kept"], acknowledged);
    site.postgres.run("start 1").unwrap();
    wait("the alert to be saved", || {
        site.sql("SELECT count(*) FROM alert WHERE body LIKE '%switch-down%'") != "0"
    });
    site.cluster.rack.revive_switch(1).unwrap();
    site.wait_for_go(0);
    site.check_events_and_alerts(&fleet);
}

#[test]
#[ignore = "long: needs root"]
fn owner_without_database_alerts_and_grants_nothing() {
    let mut site = MemberSite::build(2);
    site.wait_for_go(0);
    let cut = site.owner();
    MemberFault::CutFromDatabase.set(&mut site, cut, true);
    wait("the other member to take the lock", || site.owner() != cut);

    for member in 0..2 {
        let check = site.ask(member, &["check", "pve-02"]);
        assert_eq!(check.status.code(), Some(3), "{}", text(&check));
        let begun = site.asking_to_begin(member, "pve-02").output().unwrap();
        assert_eq!(begun.status.code(), Some(3), "{}", text(&begun));
    }
    // Only the member that is cut off hears the nodes.
    for node in ["pve-02", "pve-03"] {
        site.cluster.rack.kill_corosync(node).unwrap();
    }
    wait("the alert", || {
        site.alerts().iter().any(|alert| {
            alert.body["recorded"] == false
                && alert.body["problem"]["rule"] == "corosync-quorum-lost"
        })
    });

    MemberFault::CutFromDatabase.set(&mut site, cut, false);
    site.wait_for_agents(1 - cut);
}

/// Switches a node off, which a member without its database must report. It grants nothing until that is back.
fn assert_stands_in(site: &mut MemberSite, member: usize) {
    site.wait_for_agents(member);
    let check = site.ask(member, &["check", "pve-02"]);
    assert_eq!(check.status.code(), Some(3), "{}", text(&check));
    let begun = site.asking_to_begin(member, "pve-02").output().unwrap();
    assert_eq!(begun.status.code(), Some(3), "{}", text(&begun));

    site.cluster.rack.stop_node("pve-03").unwrap();
    site.cluster.forget_stopped_agents();
    wait("the alert", || site.has_alert("corosync-node-left"));

    site.postgres.run("start 1").unwrap();
    site.cluster.rack.start_node("pve-03").unwrap();
    site.cluster.agents[2].start(&site.cluster.rack).unwrap();
    site.wait_for_go(member);
    assert_eq!(site.owner(), member);
}

#[test]
#[ignore = "long: needs root"]
fn member_stands_in_for_a_dead_owner_without_the_database() {
    let mut site = MemberSite::build(2);
    let dead = site.owner();
    site.postgres.run("crash 1").unwrap();
    site.kill(dead);
    assert_stands_in(&mut site, 1 - dead);
}

#[test]
#[ignore = "long: needs root"]
fn member_that_starts_before_its_database_alerts() {
    let mut site = MemberSite::build(2);
    site.postgres.run("crash 1").unwrap();
    site.kill(1);
    site.restart(0, &collector_binary().unwrap());
    assert_stands_in(&mut site, 0);
}

#[test]
#[ignore = "long: needs root"]
fn stand_in_does_not_miss_a_node_that_reports_elsewhere() {
    let site = MemberSite::build(2);
    let (owner, other) = (site.owner(), 1 - site.owner());
    site.postgres.run("crash 1").unwrap();
    site.cut_off("pve-01", owner);
    wait("the stand-in", || site.connected_agents(other) == 1);

    // A collector gives its agents two minutes to connect, and a silent one is sent after a third.
    std::thread::sleep(Duration::from_secs(200));
    let status = json(&site.ask(other, &["status", "--json"]));
    let problems = status["clusters"][0]["problems"].as_array().unwrap();
    for problem in problems {
        assert_eq!(problem["severity"], "info", "{problem}");
    }
}

#[test]
#[ignore = "long: needs root"]
fn restored_dump_undoes_no_revocation_and_is_reported() {
    let site = MemberSite::build(2);
    let tables = ["collector", "node", "certificate"];
    for table in tables {
        site.sql(&format!("CREATE TABLE dump_{table} AS TABLE {table}"));
    }
    let revoke = ["remove", "node", "pve-03"];
    site.member(0).command(&site.cluster.rack, &revoke).unwrap();

    let restore = |table| format!("DELETE FROM {table}; INSERT INTO {table} TABLE dump_{table};");
    site.sql(&tables.map(restore).concat());
    wait("the revocation", || {
        site.sql("SELECT standing FROM node WHERE name = 'pve-03'") == "revoked"
    });
    wait("the alert", || site.has_alert("collector-set-back"));
}

#[test]
#[ignore = "long: alone: needs root"]
fn members_upgrade_without_an_alert() {
    let next = xtask::next_version::build()
        .unwrap()
        .join("quorate-collector");
    let mut site = MemberSite::build(2);
    site.wait_for_go(0);
    let (last, first) = (site.owner(), 1 - site.owner());

    // The agents are at the member that stays old, for longer than any wait of an alert about it.
    site.restart(first, &next);
    std::thread::sleep(Duration::from_secs(200));
    assert_eq!(site.owner(), first);
    site.wait_for_agents(first);
    site.restart(last, &next);
    site.wait_for_agents(last);

    let mut alerts = Vec::from_iter(site.alerts().into_iter().map(|alert| alert.body));
    // The site is built with a maintenance that is ended by force.
    alerts.retain(|alert| alert["problem"]["rule"] != "maintenance-broken");
    assert_eq!(alerts, Vec::<serde_json::Value>::new());
}

#[test]
#[ignore = "long: needs root"]
fn dead_member_is_reported() {
    let mut site = MemberSite::build(2);
    site.kill(1 - site.owner());

    // A member may be away this long for a reboot, before it is a problem.
    let reboot = Duration::from_secs(120);
    let reported = wait_until("the problem", reboot + TIMEOUT, || {
        let status = site.status();
        let mut problems = status["collector_problems"].as_array().unwrap().iter();
        let is_open = problems.any(|problem| problem["rule"] == "collector-member");
        Ok(is_open.then_some(()))
    });
    reported.unwrap();
}

#[test]
#[ignore = "long: needs root"]
fn members_share_identities() {
    let mut site = MemberSite::build(2);
    let (rack, first, second) = (&site.cluster.rack, site.member(0), site.member(1));
    eprintln!("{}", text(&second.cli_output(rack, &["status"]).unwrap()));
    assert_eq!(
        site.status()["store"]["synchronous_standbys"],
        "ANY 1 (pg1, pg2, pg3)"
    );
    assert!(
        first
            .terminal(rack, &["maintenance"])
            .unwrap()
            .contains("before the move")
    );

    second.command(rack, &["remove", "node", "pve-03"]).unwrap();
    // The number of agents also falls for a moment when one of them reconnects.
    let log = &first.program().unwrap().stderr;
    log.expect("the revocation", TIMEOUT, |line| {
        line.text.contains(RefusalReason::Revoked.sentence())
    })
    .unwrap();
    first.wait_for_agents(rack, 2).unwrap();

    for member in [first, second] {
        assert!(
            member
                .command(rack, &["list", "node"])
                .unwrap()
                .contains("revoked")
        );
    }

    second
        .command(rack, &["remove", "member", first.station()])
        .unwrap();
    wait("the second to decide", || site.owner() == 1);
    postgres_guide::check(&mut site);
}

#[test]
#[ignore = "long: needs root"]
fn member_keeps_revocations_without_cache_or_database() {
    let mut site = MemberSite::build(2);
    site.kill(1);
    let (rack, first, behind) = (&site.cluster.rack, site.member(0), site.member(1));
    first.command(rack, &["remove", "node", "pve-03"]).unwrap();
    let knows_it = || {
        behind
            .command(rack, &["list", "node"])
            .unwrap()
            .contains("revoked")
    };
    assert!(knows_it());

    std::fs::write(behind.state(rack, CACHE).unwrap(), [b'x'; 8_192]).unwrap();
    assert!(knows_it());

    site.postgres.run("crash 1").unwrap();
    assert!(knows_it());
}

#[test]
#[ignore = "long: needs root"]
fn unreachable_member_loses_control_of_its_cluster() {
    let site = MemberSite::build(2);
    let owner = site.deciding();
    for node in site.cluster.rack.nodes() {
        site.cut_off(node, owner);
    }
    wait("the release", || site.owner() != owner);
    let released = Instant::now();
    // Each of the two members has its own lock.
    let locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'";
    wait("the takeover", || site.sql(locks) == "3");
    eprintln!("taken over {:.1?} after the release", released.elapsed());
    assert!(released.elapsed() < TAKEOVER_WITHIN);
    site.wait_for_agents(0);
    // If the member reported this before it was replaced, its successor resolves it.
    let kinds = || {
        let alerts = site.alerts().into_iter();
        let alerts = alerts.filter(|one| one.body["problem"]["rule"] == "cluster-out-of-sight");
        Vec::from_iter(alerts.map(|one| one.body["kind"].clone()))
    };
    wait("RESOLVED", || {
        let kinds = kinds();
        kinds.is_empty() || kinds.contains(&alerts::alert::MessageKind::Over.name().into())
    });
    eprintln!("messages that no node is heard: {:?}", kinds());
}

#[test]
#[ignore = "long: needs root"]
fn members_are_set_up_again_after_a_new_ca() {
    let mut site = MemberSite::build(2);
    let (rack, first, stale) = (
        &mut site.cluster.rack,
        &mut site.cluster.collector,
        &mut site.others[0],
    );
    first.end().unwrap();
    first.command(rack, &["replace-ca"]).unwrap();

    // A member that was forgotten stops. Its keys, which a thief has too, no longer work.
    stale.wait_for_exit().unwrap();
    first
        .command(rack, &["remove", "member", stale.station()])
        .unwrap();
    let refused = stale.command(rack, &["add", "token"]).unwrap_err();
    assert!(refused.to_string().contains("add member"), "{refused}");

    first.run(rack).unwrap();
    let new = first.add_member(rack, "member-c", "").unwrap();
    for agent in &site.cluster.agents {
        let invitation = new.token(rack, &["--replace", agent.node()]).unwrap();
        agent
            .join_also(rack, &invitation.enrolment, &invitation.token)
            .unwrap();
    }
    wait("the agents to report", || {
        new.wait_for_agents(rack, 3).is_ok()
    });
    assert!(
        new.terminal(rack, &["maintenance"])
            .unwrap()
            .contains("before the move")
    );
}
