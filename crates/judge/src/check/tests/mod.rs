use std::collections::BTreeSet;

use expect_test::expect;
use jiff::Timestamp;

use super::*;
use crate::rule;
use crate::testing::{ClusterFixture, known, name, value};
use facts::name::NodeName;
use facts::proxmox::guests::{Guest, GuestConfig, GuestKind, GuestLock, Passthrough};
use facts::proxmox::ha::{Ha, HaNodeState, HaService, ManagerStatus, ServiceState};
use facts::proxmox::ha_config::{Datacenter, HaConfig, ShutdownPolicy};
use facts::proxmox::tasks::{RunningTask, Task, TaskKind};
use facts::report::read_error::ReadError;
use facts::report::reading::{ReadProblem, Reading};
use facts::report::{Family, NodeReport};
use facts::system::boot::FileSystem;
use facts::system::power::PowerState;
use health::cluster::ConnectionState;
use health::element::Element;
use health::topology::{Dependency, ServicePlace, SharedService};

mod accepting;
mod blocks;
pub(crate) mod ceph;
mod ceph_captures;
mod findings;
pub(crate) mod guests;
mod ha;
mod ha_settings;
mod ha_simulator;
mod local;
mod lost_readings;
mod network;
mod outages;
mod promises;
mod properties;
mod qdevice;
mod rehearsal;
mod sites;
mod starts;
mod versions;
mod way;

/// A healthy cluster with guests but no HA, no Ceph, and two switches.
pub(crate) fn ordinary(nodes: u32) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(nodes);
    fixture.edit_all(|_, report| {
        value(&mut report.guests).here = vec![guest(100)];
        set_free_memory(report, 32);
    });
    fixture
}

fn set_free_memory(report: &mut NodeReport, gib: u64) {
    let memory = value(&mut report.host).memory.as_mut().unwrap();
    memory.available_bytes = gib << 30;
}

fn guest(id: u32) -> Guest {
    Guest {
        id,
        kind: GuestKind::Machine,
        running: Some(true),
        config: Some(GuestConfig::default()),
    }
}

fn request(nodes: &[&str], action: Action) -> Request {
    Request::of_nodes(nodes.iter().map(|node| name(node)), action)
}

fn judged(fixture: &ClusterFixture, nodes: &[&str], action: Action) -> Verdict {
    let scene = fixture.scene();
    let verdict = check(&scene, &fixture.problems(), &request(nodes, action));
    for reason in verdict.blocks() {
        crate::testing::assert_short(&reason.news.title());
    }
    blocks::assert_sound(fixture, &verdict);
    promises::assert_consistent(&verdict);
    lost_readings::check_refusal(&scene, &verdict);
    verdict
}

#[test]
fn failed_reading_of_the_target_is_unknown_and_named() {
    for family in [
        Family::Packages,
        Family::Storage,
        Family::Routes,
        Family::Bonds,
    ] {
        let mut fixture = ordinary(3);
        fixture.edit("pve-02", |report| {
            report.replace(family.failed(ReadError::timeout("stuck")));
        });

        let verdict = reboot(&fixture, "pve-02");
        expect(&verdict, Answer::Unknown, ReasonKind::ReturnUnknown);
        assert!(
            verdict.summary.contains(family.key()),
            "{}",
            verdict.summary
        );
    }
}

fn reboot(fixture: &ClusterFixture, node: &str) -> Verdict {
    judged(fixture, &[node], Action::Reboot)
}

#[track_caller]
fn expect(verdict: &Verdict, answer: Answer, kind: ReasonKind) {
    let kinds: Vec<&str> = verdict
        .reasons
        .iter()
        .map(|reason| reason.kind.name())
        .collect();
    assert_eq!(verdict.answer, answer, "{}: {kinds:?}", verdict.sentence());
    assert!(
        verdict.reasons.iter().any(|reason| reason.kind == kind),
        "{kinds:?}"
    );
}

/// Returns the gaps that only `-v` shows.
fn usual_gaps(verdict: &Verdict) -> String {
    let reasons = verdict.reasons.iter();
    let gaps = reasons.filter(|reason| reason.kind == ReasonKind::NeverChecked);
    Vec::from_iter(gaps.map(|gap| gap.news.to_string())).join("; ")
}

#[test]
fn every_healthy_node_is_safe_to_reboot() {
    let fixture = ordinary(8);
    for node in fixture.cluster.nodes.keys() {
        let verdict = reboot(&fixture, node.as_str());
        assert_eq!(verdict.answer, Answer::Go, "{:#?}", verdict.reasons);
        let notes: Vec<&str> = verdict
            .reasons
            .iter()
            .map(|reason| reason.kind.name())
            .collect();
        assert_eq!(
            notes,
            [
                "weak-point",
                "weak-point",
                "weak-point",
                "votes",
                "network-kept",
                "guests-stop",
                "never-checked"
            ]
        );
        assert_eq!(verdict.not_checked, [""; 0]);
    }
    expect!["GO - safe to reboot pve-03: 7 of 8 votes remain, 5 needed"]
        .assert_eq(&reboot(&fixture, "pve-03").sentence());
    for action in [Action::Shutdown, Action::Network] {
        let verdict = judged(&fixture, &["pve-03"], action);
        assert_eq!(verdict.answer, Answer::Go, "{}", verdict.sentence());
    }
}

#[test]
fn votes_of_several_target_nodes_are_subtracted_together() {
    let fixture = ordinary(8);
    let of = |nodes: &[&str]| judged(&fixture, nodes, Action::Shutdown);
    expect(
        &of(&["pve-01", "pve-02", "pve-03"]),
        Answer::Warn,
        ReasonKind::NoMargin,
    );
    let short = of(&["pve-01", "pve-02", "pve-03", "pve-04"]);
    expect(&short, Answer::NoGo, ReasonKind::VotesShort);
    expect!["NO-GO - do not shut down pve-01, pve-02, pve-03 and pve-04: pve-05..08 would lose quorum: 4 of 8 votes would remain, 5 needed"].assert_eq(&short.sentence());
    let all: Vec<String> = fixture
        .cluster
        .nodes
        .keys()
        .map(ToString::to_string)
        .collect();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    expect(&of(&all), Answer::NoGo, ReasonKind::VotesShort);
    expect(&of(&[]), Answer::Unknown, ReasonKind::NoSuchNode);
    expect(&of(&["pve-99"]), Answer::Unknown, ReasonKind::NoSuchNode);
}

#[test]
fn freshly_started_collector_answers_unknown() {
    let mut fixture = ordinary(8);
    for id in 1..=8 {
        fixture.connection(&format!("pve-{id:02}"), ConnectionState::NeverHeard);
    }
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Unknown);
    fixture.connection("pve-03", ConnectionState::Connected);
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Unknown);
}

#[test]
fn unconfirmed_vote_count_makes_the_verdict_unknown() {
    let mut fixture = ordinary(8);
    for id in 3..=8 {
        fixture.connection(&format!("pve-{id:02}"), ConnectionState::Silent);
    }
    fixture.connection("pve-01", ConnectionState::Silent);
    let verdict = reboot(&fixture, "pve-01");
    assert_eq!(verdict.answer, Answer::Unknown, "{}", verdict.sentence());
    let mut fixture = ordinary(8);
    fixture.edit("pve-05", |report| {
        value(&mut report.corosync).total_votes = Some(7)
    });
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Unknown,
        ReasonKind::VotesUnconfirmed,
    );
}

fn without(fixture: &mut ClusterFixture, id: u32) {
    fixture.edit_all(|_, report| {
        let corosync = value(&mut report.corosync);
        corosync.total_votes = corosync.total_votes.map(|votes| votes - 1);
        if let Some(members) = &mut corosync.members {
            members.retain(|member| member.node_id != id);
        }
    });
}

#[test]
fn second_node_cannot_go_down_while_one_is_out() {
    let mut fixture = ordinary(8);
    fixture.connection("pve-05", ConnectionState::Silent);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Warn,
        ReasonKind::AgentSilent,
    );
    fixture.connection("pve-06", ConnectionState::Silent);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Unknown,
        ReasonKind::AgentsSilent,
    );

    let mut fixture = ordinary(8);
    without(&mut fixture, 5);
    fixture.connection("pve-05", ConnectionState::Silent);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
    // The node itself may only be cut off, with its guests running.
    for action in [Action::Reboot, Action::Network] {
        let verdict = judged(&fixture, &["pve-05"], action);
        expect(&verdict, Answer::Unknown, ReasonKind::TargetSilent);
    }

    let going = [
        (PowerState::ShuttingDown, ReasonKind::NodeGoing),
        (PowerState::ShutdownScheduled, ReasonKind::NodeGoing),
        (PowerState::Booting, ReasonKind::NodeComing),
    ];
    for (state, kind) in going {
        let mut fixture = ordinary(8);
        fixture.edit("pve-05", |report| value(&mut report.power).state = state);
        expect(&reboot(&fixture, "pve-03"), Answer::NoGo, kind);
        expect(&reboot(&fixture, "pve-05"), Answer::NoGo, kind);
    }
}

#[test]
fn announced_shutdown_blocks_rebooting_other_nodes() {
    let mut fixture = ordinary(8);
    fixture.edit("pve-05", |report| {
        value(&mut report.power).state = PowerState::ShuttingDown;
    });
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
    // The agent is gone, and corosync waits for the guests to stop.
    fixture.connection("pve-05", ConnectionState::Silent);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
    without(&mut fixture, 5);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
}

#[test]
fn reboot_is_refused_if_the_node_would_not_come_back() {
    let mut fixture = ordinary(8);
    fixture.edit("pve-03", |report| {
        value(&mut report.boot).file_systems = Some(vec![FileSystem {
            mount_point: "/".to_owned(),
            used_percent: Some(100),
            ..FileSystem::default()
        }]);
    });
    let verdict = reboot(&fixture, "pve-03");
    expect(&verdict, Answer::NoGo, ReasonKind::WouldNotReturn);
    assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go);
}

#[test]
fn unreachable_member_counts_as_down() {
    let mut fixture = ordinary(8);
    fixture.edit_all(|_, report| {
        let links = value(&mut report.corosync).links.as_mut().unwrap();
        let peers = links
            .iter_mut()
            .flat_map(|link| link.peers.iter_mut().flatten());
        for peer in peers.filter(|peer| peer.node_id == 5) {
            peer.connected = Some(false);
        }
    });
    // By its own report, pve-05 still reaches the others. No second node confirms that.
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::NoGo);
    fixture.connection("pve-05", ConnectionState::Silent);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
    fixture.connection("pve-05", ConnectionState::Connected);
    fixture.edit("pve-05", |report| {
        let links = value(&mut report.corosync).links.as_mut().unwrap();
        let peers = links
            .iter_mut()
            .flat_map(|link| link.peers.iter_mut().flatten());
        peers.for_each(|peer| peer.connected = Some(false));
    });
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
}

#[test]
fn member_whose_corosync_just_ended_counts_as_down() {
    let mut fixture = ordinary(8);
    fixture.edit("pve-05", |report| {
        let error = ReadError::new(facts::report::read_error::ReadErrorKind::Crashed, "killed");
        report.corosync = Reading::Failed(error);
    });
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
}

fn task(kind: TaskKind, alive: Option<bool>) -> RunningTask {
    RunningTask {
        to: None,
        storage: None,
        task: Task {
            node: "pve-03".to_owned(),
            pid: 4711,
            pid_start: 1,
            started: Timestamp::UNIX_EPOCH,
            kind,
            id: Some("100".to_owned()),
            user: "root@pam".to_owned(),
        },
        alive,
    }
}

#[test]
fn running_tasks_and_locks_block_a_reboot() {
    let run = |kind, alive| {
        let mut fixture = ordinary(8);
        let task = task(kind, alive);
        fixture.edit("pve-03", |report| {
            value(&mut report.tasks).running = vec![task]
        });
        fixture
    };
    expect(
        &reboot(&run(TaskKind::Backup, Some(true)), "pve-03"),
        Answer::NoGo,
        ReasonKind::TaskRuns,
    );
    expect(
        &reboot(&run(TaskKind::Backup, None), "pve-03"),
        Answer::NoGo,
        ReasonKind::TaskRuns,
    );
    assert_eq!(
        reboot(&run(TaskKind::Backup, Some(false)), "pve-03").answer,
        Answer::Go
    );
    assert_eq!(
        reboot(&run(TaskKind::Console, Some(true)), "pve-03").answer,
        Answer::Go
    );
    let moving = run(TaskKind::MigrateVm, Some(true));
    expect(
        &reboot(&moving, "pve-04"),
        Answer::Warn,
        ReasonKind::TaskElsewhere,
    );
    let mut fixture = ordinary(8);
    fixture.edit("pve-03", |report| {
        let guest = &mut value(&mut report.guests).here[0];
        guest.config.as_mut().unwrap().lock = Some(GuestLock::Migrate);
    });
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::GuestHeld,
    );
}

#[test]
fn one_more_task_never_improves_an_answer() {
    let mut tasks = Vec::new();
    for node in ["pve-02", "pve-03"] {
        for kind in [TaskKind::Backup, TaskKind::MigrateVm, TaskKind::Console] {
            for to in [None, Some("pve-03"), Some("pve-04")] {
                let mut running = task(kind.clone(), Some(true));
                running.task.node = node.to_owned();
                running.to = to.map(name);
                tasks.push(running);
            }
        }
    }

    let answer = |running: &[&RunningTask]| {
        let mut fixture = ordinary(4);
        for &one in running {
            fixture.edit(&one.task.node, |report| {
                value(&mut report.tasks).running.push(one.clone())
            });
        }
        check(&fixture.scene(), &[], &request(&["pve-03"], Action::Reboot)).answer
    };
    for first in &tasks {
        for second in &tasks {
            let alone = answer(&[first]).max(answer(&[second]));
            assert!(answer(&[first, second]) >= alone, "{first:?} {second:?}");
        }
    }
}

#[test]
fn partly_read_data_of_the_target_makes_the_verdict_unknown() {
    for family in ["power", "boot", "interfaces", "tasks", "guests", "ha"] {
        let mut fixture = ordinary(8);
        with_service(&mut fixture, None, &ServiceState::Started);
        assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
        fixture.edit("pve-03", |report| {
            let problem = ReadProblem::whole("etc/pve", "it could not be read");
            match family {
                "power" => flaw(&mut report.power, problem),
                "boot" => flaw(&mut report.boot, problem),
                "interfaces" => flaw(&mut report.interfaces, problem),
                "tasks" => flaw(&mut report.tasks, problem),
                "guests" => flaw(&mut report.guests, problem),
                _ => flaw(&mut report.ha, problem),
            }
        });
        assert_eq!(
            reboot(&fixture, "pve-03").answer,
            Answer::Unknown,
            "{family}"
        );
        let elsewhere = match family {
            "power" | "boot" => Answer::Go,
            _ => Answer::Warn,
        };
        assert_eq!(reboot(&fixture, "pve-04").answer, elsewhere, "{family}");
    }
}

fn flaw<T>(reading: &mut Reading<T>, problem: ReadProblem) {
    if let Reading::Known { problems, .. } = reading {
        problems.push(problem);
    }
}

fn with_service(
    fixture: &mut ClusterFixture,
    policy: Option<&ShutdownPolicy>,
    state: &ServiceState,
) {
    let nodes: Vec<NodeName> = fixture.cluster.nodes.keys().cloned().collect();
    let online = || nodes.iter().map(|node| (node.clone(), HaNodeState::Online));
    fixture.edit_all(|_, report| {
        let service = HaService {
            node: Some(name("pve-03")),
            state: Some(state.clone()),
            ..HaService::default()
        };
        report.ha = known(Ha {
            manager: Some(ManagerStatus {
                service_status: Some([("vm:100".to_owned(), service)].into()),
                node_status: online().collect(),
                ..ManagerStatus::default()
            }),
            config: HaConfig {
                datacenter: Some(Datacenter {
                    shutdown_policy: policy.cloned(),
                    ..Datacenter::default()
                }),
                ..HaConfig::default()
            },
            ..Ha::default()
        });
    });
}

#[test]
fn unmovable_service_blocks_reboot_only_with_migrate_policy() {
    for (policy, answer) in [
        (None, Answer::Go),
        (Some(ShutdownPolicy::Freeze), Answer::Go),
        (Some(ShutdownPolicy::Migrate), Answer::NoGo),
    ] {
        let mut fixture = ordinary(8);
        with_service(&mut fixture, policy.as_ref(), &ServiceState::Started);
        fixture.edit("pve-03", |report| {
            let guest = &mut value(&mut report.guests).here[0];
            guest.config.as_mut().unwrap().passthrough = vec![Passthrough {
                slot: "hostpci0".to_owned(),
                mapping: None,
                device: Some("0000:01:00.0".to_owned()),
            }];
        });
        let verdict = reboot(&fixture, "pve-03");
        assert_eq!(verdict.answer, answer, "{}", verdict.sentence());
        assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go);
    }
    let mut fixture = ordinary(8);
    with_service(&mut fixture, None, &ServiceState::Migrate);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::ServiceStuck,
    );
}

#[test]
fn unknown_ceph_state_or_collector_on_the_target_prevents_go() {
    let mut fixture = ordinary(8);
    fixture.edit("pve-03", |report| report.ceph = Reading::NeverHeard);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Unknown,
        ReasonKind::CephNotAsked,
    );
    let mut fixture = ordinary(8);
    fixture.site.dependencies = vec![Dependency {
        service: SharedService::Collector,
        on: ServicePlace::Node(name("pve-03")),
    }];
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::CollectorHere,
    );
    assert_eq!(reboot(&fixture, "pve-04").answer, Answer::Go);
}

#[test]
fn lost_link_is_a_note_also_where_guests_go() {
    let mut fixture = ordinary(8);
    let unplug = |report: &mut NodeReport| {
        value(&mut report.links)[1].carrier = Some(false);
        value(&mut report.bonds)[0].slaves[1].mii_status =
            Some(facts::network::bond::MiiStatus::Down);
    };
    fixture.edit("pve-05", unplug);
    expect(&reboot(&fixture, "pve-03"), Answer::Go, ReasonKind::Fault);
    assert_eq!(reboot(&fixture, "pve-05").answer, Answer::Go);

    // HA takes the first of the idle nodes.
    with_service(
        &mut fixture,
        Some(&ShutdownPolicy::Migrate),
        &ServiceState::Started,
    );
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
    fixture.edit("pve-01", unplug);
    expect!["GO - safe to reboot pve-03: 7 of 8 votes remain, 5 needed"]
        .assert_eq(&reboot(&fixture, "pve-03").sentence());
}

#[test]
fn warning_keeps_the_lost_link_of_its_target_as_a_detail() {
    let mut fixture = ordinary(8);
    fixture.edit("pve-03", |report| {
        value(&mut report.links)[1].carrier = Some(false);
        value(&mut report.bonds)[0].slaves[1].mii_status =
            Some(facts::network::bond::MiiStatus::Down);
    });

    for (action, answer, visibility) in [
        (Action::Reboot, Answer::Go, Visibility::Shown),
        (Action::Upgrade, Answer::Warn, Visibility::Detail),
    ] {
        let verdict = judged(&fixture, &["pve-03"], action);
        assert_eq!(verdict.answer, answer);
        let mut notes = verdict.reasons_for(Answer::Go);
        assert!(
            notes.any(|it| it.kind == ReasonKind::Fault && it.visibility == visibility),
            "{verdict:#?}"
        );
    }
}

#[test]
fn upgrade_warns_without_recent_backups() {
    let mut fixture = ordinary(8);
    let upgrade = |fixture: &ClusterFixture| judged(fixture, &["pve-03"], Action::Upgrade);
    expect(&upgrade(&fixture), Answer::Warn, ReasonKind::NoBackupSeen);
    let now = Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
    fixture.edit("pve-03", |report| {
        value(&mut report.tasks).backups = Some(facts::proxmox::tasks::Backups {
            newest_of_guest: [(100, now)].into(),
            ..Default::default()
        });
    });
    assert_eq!(upgrade(&fixture).answer, Answer::Go);
}

#[test]
fn backup_on_another_node_counts_for_the_same_guest() {
    for (guest, age_h, destroyed_h, answer) in [
        (100, 24, 48, Answer::Go),
        (101, 24, 48, Answer::Warn),
        (100, 24, 12, Answer::Warn),
        (100, 200, 300, Answer::Warn),
        (100, -200, 48, Answer::Warn),
    ] {
        let mut fixture = ordinary(8);
        let [backup, destroyed] = [age_h, destroyed_h].map(|hours| {
            Timestamp::from_millisecond(fixture.now.unix_ms - hours * 3_600_000).unwrap()
        });
        fixture.edit("pve-05", |report| {
            value(&mut report.tasks).backups = Some(facts::proxmox::tasks::Backups {
                newest_of_guest: [(guest, backup)].into(),
                destroyed: [(guest, destroyed)].into(),
            });
        });
        assert_eq!(
            judged(&fixture, &["pve-03"], Action::Upgrade).answer,
            answer
        );
    }
}

fn without_these(fixture: &ClusterFixture, elements: &[Element]) -> Verdict {
    let scene = fixture.scene();
    let mut request = request(&[], Action::Reboot);
    request.elements.extend(elements.iter().cloned());

    let verdict = check(&scene, &fixture.problems(), &request);
    lost_readings::check_refusal(&scene, &verdict);
    verdict
}

#[test]
fn only_a_redundant_path_can_go_down() {
    let fixture = ordinary(8);
    let verdict = without_these(&fixture, &[Element::Network(1)]);
    expect(&verdict, Answer::Go, ReasonKind::PathsGone);
    expect!["GO - safe to take down corosync network 1: 8 of 8 votes remain, 5 needed"]
        .assert_eq(&verdict.sentence());
    // Corosync can do without the first network too, but management has no other.
    let first = without_these(&fixture, &[Element::Network(0)]);
    expect(&first, Answer::Warn, ReasonKind::NetworkLost);
    let both = without_these(&fixture, &[Element::Network(0), Element::Network(1)]);
    expect(&both, Answer::NoGo, ReasonKind::VotesShort);
    let nowhere = without_these(&fixture, &[Element::Switch("sw-z".to_owned())]);
    expect(&nowhere, Answer::Unknown, ReasonKind::VotesUnknown);
}

#[test]
fn reason_kinds_have_unique_names() {
    let names: BTreeSet<&str> = ReasonKind::ALL.iter().map(|kind| kind.name()).collect();
    assert_eq!(names.len(), ReasonKind::ALL.len());
    assert_eq!(
        serde_json::to_value(ReasonKind::NoMargin).unwrap(),
        ReasonKind::NoMargin.name()
    );
    let subject = Element::Cluster;
    assert_eq!(subject.to_string(), "the cluster");
}
