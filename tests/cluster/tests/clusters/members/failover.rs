//! Failover of a collector with five instances (members). In each round, the member in charge of
//! the cluster or the database primary fails while operators request maintenance.

use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::site::{DATABASE, MemberSite, TAKEOVER_WITHIN, wait};
use crate::{text, wanted};

const MEMBERS: usize = 5;
/// The real cluster and the simulated ones.
const CLUSTERS: usize = 9;
const NODES: [&str; 3] = ["pve-01", "pve-02", "pve-03"];
const PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum MemberFault {
    Killed,
    Paused,
    CutOff,
    CutFromDatabase,
    PrimaryKilled,
}

impl MemberFault {
    pub(super) fn set(self, site: &mut MemberSite, victim: usize, is_broken: bool) {
        let rack = &mut site.cluster.rack;
        let member = victim
            .checked_sub(1)
            .map_or(&mut site.cluster.collector, |other| &mut site.others[other]);
        let done = match (self, is_broken) {
            (Self::Killed, true) => member.kill(),
            (Self::Killed, false) => member.run(rack),
            (Self::Paused, true) => member.program().unwrap().signal(Signal::SIGSTOP),
            (Self::Paused, false) => member.program().unwrap().signal(Signal::SIGCONT),
            (Self::CutOff, true) => {
                (0..2).try_for_each(|link| rack.cut_cable(member.station(), link))
            }
            (Self::CutOff, false) => {
                (0..2).try_for_each(|link| rack.plug_cable(member.station(), link))
            }
            (Self::CutFromDatabase, _) => {
                let route = [
                    "route",
                    if is_broken { "add" } else { "del" },
                    "blackhole",
                    &rack.address(member.station(), 0).unwrap(),
                ];
                assert!(
                    rack.command(DATABASE, "ip")
                        .unwrap()
                        .args(route)
                        .status()
                        .unwrap()
                        .success()
                );
                Ok(())
            }
            (Self::PrimaryKilled, _) => {
                let line = if is_broken {
                    "fail_over >old"
                } else {
                    "clone $(cat old)"
                };
                site.postgres.run(line).map(drop).map_err(Into::into)
            }
        };
        done.unwrap();
    }
}

/// Requests maintenances for three nodes from three members at once. Returns the granted ones.
fn race(site: &MemberSite, members: [usize; 3]) -> Vec<&'static str> {
    let asking = members
        .into_iter()
        .zip(NODES)
        .map(|(member, node)| (node, site.asking_to_begin(member, node).spawn().unwrap()));
    let answers = Vec::from_iter(asking)
        .into_iter()
        .map(|(node, asking)| (node, asking.wait_with_output().unwrap()));
    answers
        .filter(|(_, output)| output.status.code().unwrap() <= 1)
        .map(|(node, _)| node)
        .collect()
}

/// Waits until the members that still reach the database hold the locks of all clusters.
fn wait_for_owners(site: &MemberSite, fault: MemberFault, victim: usize) {
    let (dead, running) = match fault {
        MemberFault::PrimaryKilled => ("", MEMBERS),
        _ => (site.member(victim).station(), MEMBERS - 1),
    };
    let is_settled = format!(
        "SELECT count(*) = {} AND '{dead}' NOT IN (SELECT member FROM owner) FROM pg_locks WHERE locktype = 'advisory'",
        running + CLUSTERS
    );
    wait("an owner for each cluster", || site.sql(&is_settled) == "t");
}

/// Injects one fault. Returns how long it took until every cluster had a collector member in
/// charge, and until the real agents had connected to theirs.
fn round(site: &mut MemberSite, fault: MemberFault, begins_before: bool) -> (Duration, Duration) {
    let victim = site.deciding();
    let others = [1, 2, 3].map(|more| (victim + more) % MEMBERS);
    let mut holders = if begins_before {
        race(site, others)
    } else {
        Vec::new()
    };
    fault.set(site, victim, true);
    let struck = Instant::now();
    wait_for_owners(site, fault, victim);
    let decided = struck.elapsed();
    if matches!(fault, MemberFault::Killed | MemberFault::Paused) {
        assert!(decided < TAKEOVER_WITHIN, "{fault:?}: {decided:?}");
    }

    // The agents stay with a member that has only lost the database, until it has it again.
    if fault == MemberFault::CutFromDatabase {
        assert_eq!(race(site, [victim; 3]), [""; 0]);
        holders.extend(race(site, others));
        fault.set(site, victim, false);
    }
    site.wait_for_agents(site.owner());
    let heard = struck.elapsed();
    wait("a maintenance", || {
        holders.extend(race(site, others));
        !holders.is_empty()
    });
    if fault == MemberFault::Paused {
        thread::sleep(PAUSE.saturating_sub(struck.elapsed()));
    }
    if fault != MemberFault::CutFromDatabase {
        fault.set(site, victim, false);
    }
    // The failed member did not see the maintenance being granted, but must not allow work on another
    // node.
    let other_node = NODES.into_iter().find(|node| *node != holders[0]).unwrap();
    let check = site.ask(victim, &["check", other_node]);
    assert!(check.status.code().unwrap() >= 2, "{}", text(&check));
    holders.extend(race(site, [victim; 3]));
    holders.dedup();
    assert_eq!(holders.len(), 1, "{fault:?}: {holders:?}");
    wait("the maintenance to end", || {
        site.ask(
            others[0],
            &[
                "maintenance",
                "end",
                "--force",
                holders[0],
                "--reason",
                "next round",
            ],
        )
        .status
        .success()
    });
    wait("the member to be back", || {
        let status = crate::json(
            &site
                .member(victim)
                .cli_output(&site.cluster.rack, &["status", "--json"])
                .unwrap(),
        );
        let store = &status["store"];
        store["error"].is_null()
            && status["clusters"]
                .as_array()
                .is_some_and(|clusters| clusters.len() == CLUSTERS)
    });
    (decided, heard)
}

#[test]
#[ignore = "long: needs root"]
fn failover_preserves_maintenances_events_and_alerts() {
    let (rounds, seed) = (
        wanted("QUORATE_ROUNDS").unwrap_or(5),
        wanted("QUORATE_SEED").unwrap_or(1),
    );
    let mut random = fastrand::Rng::with_seed(seed);
    let mut site = MemberSite::build(MEMBERS);
    let fleet = site.start_fleet();
    let mut faults = Vec::new();
    let (mut decided, mut heard) = (Duration::ZERO, Duration::ZERO);
    for _ in 0..rounds {
        if faults.is_empty() {
            faults = vec![
                MemberFault::Killed,
                MemberFault::Paused,
                MemberFault::CutOff,
                MemberFault::CutFromDatabase,
                MemberFault::PrimaryKilled,
            ];
        }
        let fault = faults.swap_remove(random.usize(..faults.len()));
        let times = round(&mut site, fault, random.bool());
        eprintln!("{fault:?}: {times:.1?}");
        (decided, heard) = (decided.max(times.0), heard.max(times.1));
    }
    let (events, alerts) = site.check_events_and_alerts(&fleet);
    println!(
        "{rounds} rounds: never two maintenances, {events} events once, {alerts} alerts arrived; at most {decided:.1?} without a decider, {heard:.1?} without agents"
    );
}
