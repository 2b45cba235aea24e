use super::*;
use facts::network::bond::MiiStatus;
use facts::network::lldp::Neighbour;
use facts::proxmox::ha::{Disarm, FencingState, ServiceState};
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use health::cluster::ConnectionState;
use health::cluster::ha_testing;
use judge::finding::Finding;
use judge::rule;
use judge::testing::ceph;
use judge::testing::network::{GATEWAY, NAS, hop, link, separate, set_inactive, set_lookup};
use judge::testing::{ClusterFixture, finding_of, iface, known, name, value};

/// A test cluster together with the problems that its findings produce.
struct Watched {
    fixture: ClusterFixture,
    watch: ProblemWatch,
    problems: Problems,
    written: Vec<ProblemTransition>,
}

impl Watched {
    fn healthy() -> Self {
        Self::of(ClusterFixture::healthy())
    }

    fn of(fixture: ClusterFixture) -> Self {
        Self {
            fixture,
            watch: ProblemWatch::default(),
            problems: Problems::default(),
            written: Vec::new(),
        }
    }

    /// Evaluates the rules twice, three seconds apart, so that new findings get old enough to open
    /// problems.
    fn look(&mut self) -> Vec<ProblemTransition> {
        let mut steps = self.look_once();
        self.fixture.advance_s(3);
        steps.extend(self.look_once());
        steps
    }

    /// Evaluates the rules and applies the resulting problem transitions.
    fn look_once(&mut self) -> Vec<ProblemTransition> {
        // Other findings on eight healthy nodes are irrelevant here.
        let mut found = rule::findings(&self.fixture.scene());
        found.retain(|finding| finding.rule.name.starts_with("bond-"));
        self.look_at(&found)
    }

    fn look_at(&mut self, found: &[Finding]) -> Vec<ProblemTransition> {
        let scene = self.fixture.scene();
        let steps = self.watch.update(&self.problems, found, &scene);
        for step in &steps {
            self.problems.apply(step);
        }
        self.written.extend(steps.clone());
        steps
    }

    fn port(&mut self, status: MiiStatus) {
        self.fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].mii_status = Some(status);
        });
    }

    /// Advances the clock, evaluating every ten seconds.
    fn wait_s(&mut self, seconds: u64) {
        for _ in 0..seconds / 10 {
            self.fixture.advance_s(10);
            self.look_once();
        }
    }

    /// Reports these findings once a second for the given time.
    fn found_for_s(&mut self, seconds: u64, found: &[Finding]) {
        for _ in 0..seconds {
            self.look_at(found);
            self.fixture.advance_s(1);
        }
    }

    /// The id, rule and cause of each open finding.
    fn assigned(&self) -> Vec<(Number, &str, Option<Number>)> {
        let open = self.problems.open();
        open.map(|open| (open.id, open.rule.name, open.assignment.under))
            .collect()
    }

    fn open(&self) -> Vec<(Number, String)> {
        let open = self.problems.open();
        open.map(|open| (open.id, open.rule.to_string())).collect()
    }
}

#[test]
fn degraded_bond_is_not_resolved_by_losing_its_last_port() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    watched.look();
    let degraded = watched.open().remove(0);

    for (status, is_open) in [(MiiStatus::Down, true), (MiiStatus::Up, false)] {
        watched.fixture.edit("pve-03", |report| {
            for port in &mut value(&mut report.bonds)[0].slaves {
                port.mii_status = Some(status.clone());
            }
        });
        watched.wait_s(200);
        assert_eq!(watched.open().contains(&degraded), is_open);
    }
}

#[test]
fn restart_does_not_resolve_a_rate_before_it_is_counted_again() {
    let mut watched = Watched::healthy();
    let node = name("pve-03");
    let subject = health::element::Element::Iface(node.clone(), iface("eno1"));
    let severity = judge::finding::Severity::Warning;
    let found = finding_of(rule::names::LINK_FLAPPING, severity, subject, "eno1 flaps");
    let mut found = found.with_evidence(&node, facts::report::Family::Links, "it flaps");
    found.last_event_ms = Some(0);
    watched.found_for_s(10, &[found]);
    watched.watch = ProblemWatch::default();
    watched.wait_s(590);
    assert_eq!(watched.open().len(), 1);
    watched.wait_s(70);
    assert!(watched.open().is_empty());
}

#[test]
fn problem_opens_once_and_closes_after_the_fault_stays_away() {
    let mut watched = Watched::healthy();
    assert!(watched.look().is_empty());
    watched.port(MiiStatus::Down);
    assert_eq!(watched.look().len(), 1);
    assert!(watched.look().is_empty());
    watched.port(MiiStatus::Up);
    watched.wait_s(20);
    assert_eq!(watched.open().len(), 1);
    watched.wait_s(20);
    assert!(watched.open().is_empty());
    assert_eq!(watched.problems.closed().count(), 1);
}

#[test]
fn duration_ignores_clock_jumps() {
    let lasted_ms = |jump_ms: i64| {
        let mut watched = Watched::healthy();
        watched.port(MiiStatus::Down);
        watched.look();
        watched.wait_s(60);
        watched.fixture.now.unix_ms += jump_ms;
        watched.wait_s(60);
        watched.port(MiiStatus::Up);
        watched.wait_s(60);
        let over = watched.problems.closed().next().unwrap();
        over.impact_since(over.opened_unix_ms).lasted_ms
    };
    assert_eq!([0, 1_800_000, -1_800_000].map(lasted_ms), [133_000; 3]);
}

#[test]
fn problem_is_recovering_only_if_fresh_data_shows_no_fault() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    watched.look();
    assert!(watched.watch.recovering(&watched.problems, &[]).is_empty());
    watched.port(MiiStatus::Up);
    watched.wait_s(10);
    assert_eq!(watched.watch.recovering(&watched.problems, &[]), [1].into());
    let (newer, _) = switch_and_bonds();
    assert!(
        watched
            .watch
            .recovering(&watched.problems, &[newer])
            .is_empty()
    );
    watched
        .fixture
        .connection("pve-03", ConnectionState::Silent);
    watched.wait_s(10);
    assert_eq!(watched.open().len(), 1);
    assert!(watched.watch.recovering(&watched.problems, &[]).is_empty());
}

#[test]
fn problem_stays_open_while_its_node_is_silent() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    watched.look();
    watched
        .fixture
        .connection("pve-03", ConnectionState::Silent);
    watched.wait_s(3_600);
    assert_eq!(watched.open(), [(1, "bond-degraded".to_owned())]);
}

#[test]
fn unreadable_fact_keeps_the_problem_open() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    watched.look();
    watched.fixture.edit("pve-03", |report| {
        report.bonds = Reading::Failed(ReadError::other("permission denied"));
    });
    watched.wait_s(600);
    assert_eq!(watched.open().len(), 1);
}

#[test]
fn removing_a_node_closes_its_problems() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    watched.look();
    let gone = name("pve-03");
    watched.fixture.cluster.forget(&gone);
    let steps = watched.look_once();
    let last = &steps.last().unwrap().step;
    assert!(
        matches!(
            last,
            ProblemStep::Closed {
                why: CloseReason::NodeGone,
                ..
            }
        ),
        "{last:?}"
    );
}

#[test]
fn flapping_fault_stays_one_open_problem() {
    let mut watched = Watched::healthy();
    for _ in 0..4 {
        watched.port(MiiStatus::Down);
        watched.look();
        watched.port(MiiStatus::Up);
        watched.wait_s(50);
    }
    let numbers: Vec<Number> = watched
        .open()
        .into_iter()
        .map(|(number, _)| number)
        .collect();
    assert_eq!(numbers, [1], "it came back three times, and is still open");
    watched.wait_s(700);
    assert!(watched.open().is_empty());
}

#[test]
fn restart_neither_closes_nor_duplicates_problems() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    watched.look();
    let mut again = Watched::healthy();
    for step in &watched.written {
        again.problems.apply(step);
    }
    assert_eq!(again.problems, watched.problems);
    again.fixture.cluster = health::cluster::Cluster::default();
    assert!(again.look_once().is_empty(), "no node is heard yet");
    again.port(MiiStatus::Down);
    assert!(again.look().is_empty());
    assert_eq!(again.open(), [(1, "bond-degraded".to_owned())]);
}

#[test]
fn recently_closed_problems_keep_their_numbers() {
    let details = ProblemDetails::new(Severity::Warning, "it is wrong");
    let mut problems = Problems::default();
    let mut is_over = |number: Number, at_unix_ms: i64| {
        let rule = rule::names::BOND_DEGRADED;
        let subject = Element::Guest(u32::try_from(number).unwrap());
        let details = details.clone();
        let why = CloseReason::NotFoundAnyMore;
        for step in [
            ProblemStep::Opened {
                rule,
                subject,
                details,
            },
            ProblemStep::Closed {
                why,
                impact: Impact::default(),
            },
        ] {
            problems.apply(&ProblemTransition {
                record: number,
                assignment: Assignment::first(number),
                at_unix_ms,
                step,
            });
        }
        (
            problems.closed().count(),
            problems
                .about(rule::names::BOND_DEGRADED, &Element::Guest(1))
                .is_some(),
        )
    };
    let many = MAX_CLOSED as Number * 2;
    for number in 1..many {
        is_over(number, 0);
    }
    assert_eq!(is_over(many, RETURN_MS - 1), (MAX_CLOSED * 2, true));
    assert_eq!(is_over(many + 1, RETURN_MS), (MAX_CLOSED, false));
}

#[test]
fn short_lived_finding_opens_no_problem() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    assert!(watched.look_once().is_empty());
    watched.fixture.advance_s(2);
    assert!(watched.look_once().is_empty());
    watched.port(MiiStatus::Up);
    assert!(watched.look().is_empty());
    watched.port(MiiStatus::Down);
    assert!(watched.look_once().is_empty(), "it began anew");
}

/// Builds a finding for a failed switch, and findings for the two bonds that lose a port with it.
fn switch_and_bonds() -> (Finding, [Finding; 2]) {
    let port = |of: &str| Element::Iface(name(of), iface("eno1"));
    let bond = |of: &str| {
        let bond = Element::Iface(name(of), iface("bond0"));
        let found = Finding::new(Severity::Warning, bond, format!("a port of {of} is down"));
        let found = found.showing_at([port(of)]);
        Finding {
            rule: rule::names::BOND_DEGRADED,
            ..found.with_evidence(&name(of), Family::Bonds, "down")
        }
    };
    let switch = Element::Switch("a".to_owned());
    let found = Finding::new(Severity::Critical, switch, "the switch is down".to_owned());
    let found = found.causing([port("pve-01"), port("pve-02")]);
    let switch = Finding {
        rule: judge::rule::names::SWITCH_DOWN,
        ..found.with_evidence(&name("pve-01"), Family::Bonds, "down")
    };
    (switch, [bond("pve-01"), bond("pve-02")])
}

#[test]
fn effect_with_a_new_subject_keeps_its_cause_until_that_closes() {
    let mut watched = Watched::healthy();
    let (switch, [one, other]) = switch_and_bonds();
    let both = one.shows_at().union(other.shows_at()).cloned();
    let both = Finding {
        subject: Element::Cluster,
        ..one.clone().showing_at(both)
    };
    watched.found_for_s(5, &[switch.clone(), both]);
    watched.found_for_s(10, std::slice::from_ref(&other));
    let expect = [
        (1, "switch-down", None),
        (2, "bond-degraded", Some(1)),
        (3, "bond-degraded", Some(1)),
    ];
    assert_eq!(watched.assigned(), expect);
    watched.found_for_s(25, &[other]);
    assert_eq!(
        watched.assigned(),
        [(3, "bond-degraded", None)],
        "it stands by itself then"
    );
}

#[test]
fn fault_that_begins_after_a_cause_ended_is_not_its_effect() {
    let mut watched = Watched::healthy();
    let (switch, [one, other]) = switch_and_bonds();
    watched.found_for_s(5, &[switch, one]);
    watched.found_for_s(1, &[]);
    watched.found_for_s(4, &[other]);
    assert!(watched.assigned().contains(&(3, "bond-degraded", None)));
}

#[test]
fn replaced_problem_gets_the_cause_of_its_replacement() {
    let mut watched = Watched::healthy();
    let (switch, [one, _]) = switch_and_bonds();
    let again = Finding {
        subject: Element::Cluster,
        ..one.clone()
    };
    watched.found_for_s(5, &[one]);
    watched.found_for_s(5, &[switch.clone(), again]);
    let expect = [
        (1, "bond-degraded", Some(2)),
        (2, "switch-down", None),
        (3, "bond-degraded", Some(2)),
    ];
    assert_eq!(watched.assigned(), expect);
}

#[test]
fn ended_fault_is_not_attributed_to_later_cause() {
    let mut watched = Watched::healthy();
    let (switch, [one, other]) = switch_and_bonds();
    watched.found_for_s(5, &[one]);
    watched.found_for_s(5, &[switch, other]);
    assert!(watched.assigned().contains(&(1, "bond-degraded", None)));
}

#[test]
fn problem_keeps_what_it_touched_for_a_moment() {
    let mut watched = Watched::healthy();
    let (switch, _) = switch_and_bonds();
    let nas = Element::Storage("nas".to_owned());
    let mut worse = switch.clone().causing([nas.clone()]);
    let guest = health::state::Guest {
        id: 101,
        kind: facts::proxmox::guests::GuestKind::Container,
        name: None,
        node: name("pve-01"),
    };
    let harm = health::state::Harm::Storage;
    worse.news.hurt = vec![health::state::HurtGuest { harm, guest }];

    let switch = [switch.ends_with(Element::Cluster)];
    watched.found_for_s(5, &switch);
    watched.found_for_s(1, &[worse]);
    for _ in 0..2 {
        watched.found_for_s(5, &switch);
        watched.found_for_s(35, &[]);
    }

    let mut restored = Problems::default();
    for step in &watched.written {
        let stored = serde_json::to_string(step).unwrap();
        restored.apply(&serde_json::from_str(&stored).unwrap());
    }
    let problem = restored.problem(1).unwrap();
    assert!(!problem.is_open());
    assert!(
        problem
            .touched()
            .is_superset(&[nas, Element::Guest(101)].into())
    );
}

#[test]
fn problem_touches_the_guests_that_it_cost() {
    let mut watched = Watched::healthy();
    watched.found_for_s(5, &[switch_and_bonds().0.ends_with(Element::Cluster)]);
    watched.found_for_s(120, &[]);

    let mut restored = Problems::default();
    for mut transition in watched.written {
        if let ProblemStep::Closed { impact, .. } = &mut transition.step {
            impact.cost.guest_ids.insert(501);
        }
        restored.apply(&transition);
    }
    let touched = restored.problem(1).unwrap().touched();
    assert!(touched.contains(&Element::Guest(501)));
}

/// Generates findings about guests, with random cause-and-effect relations between them.
fn by_chance(chance: &mut fastrand::Rng) -> Vec<Finding> {
    const GUESTS: u32 = 5;
    let found = |guest| {
        let is_lost = Finding::new(Severity::Warning, Element::Guest(guest), "it is lost");
        let is_lost = is_lost.with_evidence(&name("pve-01"), Family::Bonds, "down");
        Finding {
            rule: judge::rule::names::HA_SERVICE_ERROR,
            ..is_lost
        }
    };
    let mut findings: Vec<Finding> = (0..GUESTS).filter(|_| chance.bool()).map(found).collect();
    for finding in &mut findings {
        let impact = (0..GUESTS).filter(|_| chance.u8(..3) == 0);
        finding.effects = impact.map(Element::Guest).collect();
    }
    findings
}

#[test]
fn causes_never_form_a_cycle() {
    for seed in 0..200 {
        let mut chance = fastrand::Rng::with_seed(seed);
        // The findings are only about guests, so one node is enough.
        let mut watched = Watched::of(ClusterFixture::with_nodes(1));
        for _ in 0..50 {
            let found = by_chance(&mut chance);
            watched.found_for_s(chance.u64(1..20), &found);
            let under: BTreeMap<Number, Option<Number>> = watched
                .problems
                .open()
                .map(|open| (open.id, open.assignment.under))
                .collect();
            for number in under.keys() {
                let above = |below: &Number| under.get(below).copied().flatten();
                let steps = std::iter::successors(Some(*number), above).take(under.len() + 1);
                assert!(
                    steps.count() <= under.len(),
                    "seed {seed}: {:#?}",
                    watched.assigned()
                );
            }
        }
    }
}

#[test]
fn flood_from_one_node_takes_only_its_own_share() {
    let mut watched = Watched::of(ClusterFixture::with_nodes(3));
    let unmonitored = |count: usize| {
        move |report: &mut facts::report::NodeReport| {
            let bonds = value(&mut report.bonds);
            let template = facts::network::bond::Bond {
                mii_polling_ms: Some(0),
                ..bonds[0].clone()
            };
            bonds.extend((1..=count).map(|nth| facts::network::bond::Bond {
                name: iface(&format!("bond{nth}")),
                ..template.clone()
            }));
        }
    };
    let look = |watched: &mut Watched| {
        for _ in 0..2 {
            let found = rule::findings(&watched.fixture.advance_s(3).scene());
            assert!(found.len() < 4 * rule::MAX_FINDINGS, "{}", found.len());
            watched.look_at(&found);
        }
    };
    watched.fixture.edit("pve-01", unmonitored(2_100));
    look(&mut watched);
    watched.fixture.edit("pve-02", unmonitored(1));
    watched
        .fixture
        .leave(3)
        .connection("pve-03", ConnectionState::Silent);
    look(&mut watched);
    let count = |rule, node| {
        let open = watched.problems.open();
        open.filter(|it| it.rule == rule && it.details.nodes.contains(&name(node)))
            .count()
    };
    assert_eq!(count(rule::names::BOND_NO_MONITORING, "pve-01"), MAX_OPEN);
    assert_eq!(count(rule::names::BOND_NO_MONITORING, "pve-02"), 1);
    assert_eq!(count(judge::rule::names::NODE_LEFT, "pve-03"), 1);
}

#[test]
fn problem_closes_without_a_revoked_witness() {
    let mut watched = Watched::of(ClusterFixture::with_nodes(3));
    let watch_for_a_minute = |watched: &mut Watched| {
        for _ in 0..6 {
            let scene = watched.fixture.advance_s(10).scene();
            let found = rule::findings_of(judge::rule::names::NODE_LEFT, &scene);
            watched.look_at(&found);
        }
        watched.problems.open().count()
    };
    watched.fixture.leave(3);
    assert_eq!(watch_for_a_minute(&mut watched), 1);
    watched
        .fixture
        .connection("pve-01", ConnectionState::Revoked)
        .all_are_members();
    assert_eq!(watch_for_a_minute(&mut watched), 0);
}

#[test]
fn finding_that_keeps_returning_opens_a_problem() {
    let mut watched = Watched::healthy();
    watched.port(MiiStatus::Down);
    let mut found = rule::findings(&watched.fixture.scene());
    found.retain(|finding| finding.rule.name.starts_with("bond-"));
    let found = Vec::from_iter(
        found
            .into_iter()
            .map(|finding| finding.delay(health::world::delay::Delay::SPREAD)),
    );
    let flap = |watched: &mut Watched, times, absent_s| {
        for _ in 0..times {
            watched.found_for_s(5, &found);
            watched.found_for_s(absent_s, &[]);
        }
    };
    flap(&mut watched, 10, 40);
    flap(&mut watched, 3, 5);
    assert!(watched.open().is_empty());
    flap(&mut watched, 2, 5);
    assert_eq!(watched.open().len(), 1);
}

#[test]
fn disagreement_is_a_problem_after_five_minutes() {
    let mut watched = Watched::of(ClusterFixture::with_nodes(3));
    watched.fixture.edit("pve-02", |report| {
        value(&mut report.corosync).members.as_mut().unwrap().pop();
    });
    let found = rule::findings_of(judge::rule::names::NODES_DISAGREE, &watched.fixture.scene());
    watched.found_for_s(300, &found);
    assert!(watched.open().is_empty());
    watched.found_for_s(1, &found);
    assert_eq!(watched.open(), [(1, "nodes-disagree".to_owned())]);
}

#[test]
fn files_of_the_cluster_count_only_with_pmxcfs_or_quorum() {
    for (family, needs_quorum) in [
        (Family::Ha, true),
        (Family::CorosyncConf, true),
        (Family::Guests, false),
        (Family::Storage, false),
        (Family::Ceph, false),
    ] {
        let id = family.key();
        let mut watched = Watched::of(ClusterFixture::with_nodes(3));
        // The end of a weak point depends on its witnesses alone.
        let rule = rule::names::BOOT_WEAK_POINT;
        let found = finding_of(rule, Severity::Warning, Element::Cluster, "it is wrong");
        let found = found.with_evidence(&name("pve-01"), family, "wrong");
        watched.found_for_s(10, &[found]);
        watched.fixture.edit_all(|_, report| {
            if needs_quorum {
                value(&mut report.corosync).quorate = Some(false);
            } else {
                report.members = Reading::Failed(ReadError::timeout("late"));
            }
        });
        watched.found_for_s(60, &[]);
        assert_eq!(watched.open().len(), 1, "{id}");
        // The cluster is dissolved.
        watched.fixture.edit_all(|_, report| {
            report.members = known(facts::corosync::members::Members::default());
            report.corosync_conf = Reading::Absent;
        });
        watched.found_for_s(60, &[]);
        assert!(watched.open().is_empty(), "{id}");
    }
}

#[test]
fn one_agent_ends_the_silence_of_all() {
    let mut watched = Watched::of(ClusterFixture::with_nodes(3));
    for node in ["pve-01", "pve-02", "pve-03"] {
        watched.fixture.connection(node, ConnectionState::Silent);
    }
    let found = rule::findings_of(rule::names::CLUSTER_OUT_OF_SIGHT, &watched.fixture.scene());
    watched.found_for_s(15, &found);
    watched.found_for_s(40, &[]);
    assert_eq!(watched.open().len(), 1);

    watched
        .fixture
        .connection("pve-02", ConnectionState::Connected);
    watched.found_for_s(40, &[]);
    assert_eq!(watched.open(), [], "{}", unconfirmed(&watched));
}

#[test]
fn ha_ceph_and_storage_faults_stay_open_until_somebody_can_tell() {
    let open_later = |watched: &mut Watched| {
        let families = [Family::Ha, Family::Ceph, Family::Storage];
        for _ in 0..30 {
            let mut found = rule::findings(&watched.fixture.advance_s(10).scene());
            found.retain(|it| it.evidence.iter().any(|it| families.contains(&it.family)));
            watched.look_at(&found);
        }
        watched.open()
    };
    let mut fixture = ceph::with_ceph(false);
    ha_testing::with_ha(&mut fixture);
    ceph::stop(&mut fixture, &[], &[4]);
    set_inactive(&mut fixture, "pve-01", "nas");
    fixture.edit_all(|_, report| {
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        manager.disarm = Some(Disarm {
            mode: None,
            state: Some(FencingState::Disarmed),
        });
        let services = manager.service_status.as_mut().unwrap();
        services.get_mut("vm:101").unwrap().state = Some(ServiceState::Error);
    });
    let mut watched = Watched::of(fixture);
    let open = open_later(&mut watched);
    assert!(open.len() >= 4, "{open:?}");
    watched.fixture.edit_all(|_, report| {
        value(&mut report.corosync).quorate = Some(false);
        value(&mut report.ceph).osds_down = None;
        value(&mut report.storage).inactive = None;
    });
    assert_eq!(open_later(&mut watched), open);
    watched.fixture.all_are_members().edit_all(|_, report| {
        report.ha = Reading::Absent;
        report.ceph = Reading::Absent;
        value(&mut report.storage).inactive = Some(Vec::new());
    });
    assert!(open_later(&mut watched).is_empty());
}

/// Returns why the only open finding cannot close.
fn unconfirmed(watched: &Watched) -> String {
    let reasons = watched.watch.unconfirmed().into_values();
    Vec::from_iter(reasons).join("\n")
}

#[test]
fn fault_of_a_degraded_element_is_explained_and_ends_without_good_news() {
    let mut watched = Watched::healthy();
    let node = name("pve-03");
    let subject = Element::Iface(node.clone(), iface("bond0"));
    let rule = rule::names::LINK_SLOW;
    let found = finding_of(rule, Severity::Warning, subject, "the speeds differ");
    watched.found_for_s(5, &[found.with_evidence(&node, Family::Bonds, "speeds")]);

    watched.port(MiiStatus::Down);
    watched.found_for_s(800, &[]);
    assert_eq!(watched.open().len(), 1);
    expect_test::expect!["pve-03/bond0 is degraded: eno2 is down"]
        .assert_eq(&unconfirmed(&watched));

    watched.found_for_s(110, &[]);
    let reason = watched.problems.get(1).unwrap().close_reason;
    assert_eq!(reason, Some(CloseReason::StillDegraded));
}

#[test]
fn warning_about_the_cluster_ends_while_a_node_is_down() {
    let mut watched = Watched::of(ClusterFixture::with_nodes(3));
    let rule = judge::rule::names::NODE_CLOCK_SKEW;
    let found = finding_of(
        rule,
        Severity::Warning,
        Element::Cluster,
        "the clocks differ",
    );
    watched.found_for_s(5, &[found]);

    watched
        .fixture
        .leave(3)
        .connection("pve-03", ConnectionState::Silent);
    watched.found_for_s(35, &[]);
    assert_eq!(watched.open(), []);
}

#[test]
fn countdown_is_replaced_by_what_happened() {
    let ending = |then: fn(&mut Watched)| {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.log(
            "pve-02",
            "watchdog-mux",
            "client watchdog is about to expire",
        );
        let found = rule::findings_of(judge::rule::names::HA_WATCHDOG_EXPIRING, &fixture.scene());
        let mut watched = Watched::of(fixture);
        watched.found_for_s(20, &found);

        // Without quorum, the finding cannot close.
        watched.fixture.leave(2);
        then(&mut watched);
        let problem = watched.problems.problem(1).unwrap();
        assert!(problem.is_open());
        problem.describe(problem.lead, &[]).to_string()
    };

    let endings = [
        ending(|watched| watched.found_for_s(5, &[])),
        ending(|watched| watched.found_for_s(35, &[])),
        ending(|watched| {
            watched
                .fixture
                .connection("pve-02", ConnectionState::Silent);
            watched.found_for_s(35, &[]);
        }),
        ending(|watched| {
            watched.fixture.reboot("pve-02");
            watched.found_for_s(1, &[]);
        }),
    ];
    expect_test::expect![[r#"
        pve-02 will reset at about 08:00:20 UTC: the HA watchdog of pve-02 is about to expire
        the HA watchdog of pve-02 is about to expire
        pve-02 stopped reporting; the reset was due at about 08:00:20 UTC: the HA watchdog of pve-02 is about to expire
        the HA watchdog of pve-02 is about to expire"#]]
    .assert_eq(&endings.join("\n"));
}

/// Returns the news of the problem about a storage, after these nodes have lost it.
fn news_of_lost_nas(mut fixture: ClusterFixture, nodes: &[&str]) -> News {
    for node in nodes {
        set_inactive(&mut fixture, node, "nas");
    }
    let mut watched = Watched::of(fixture);
    let mut found = rule::findings(&watched.fixture.scene());
    found.retain(|finding| finding.rule == rule::names::STORAGE_INACTIVE);
    watched.found_for_s(15, &found);

    let problem = watched.problems.problem(1).unwrap();
    problem.describe(problem.lead, &found)
}

#[test]
fn change_on_the_path_is_the_first_suspect() {
    let with_mtus = |card: &str, mtus: &[u32]| {
        let mut fixture = separate();
        fixture.advance_s(300);
        for mtu in mtus {
            fixture.edit("pve-02", |report| link(report, card).mtu_bytes = Some(*mtu));
        }
        fixture
    };

    let news = news_of_lost_nas(with_mtus("nic2", &[9100]), &["pve-02"]);
    assert_eq!(news.change, "pve-02 nic2 changed its MTU from 9000 to 9100");
    assert_eq!(news.step_line(), "Undo that change on pve-02.");

    // The nodes that have changed nothing have lost it too.
    let all = news_of_lost_nas(with_mtus("nic2", &[9100]), &["pve-01", "pve-02", "pve-03"]);
    assert_ne!(all.step, news.step);

    // One change is on another path, and the other has been taken back.
    for fixture in [with_mtus("nic1", &[9100]), with_mtus("nic2", &[9100, 9000])] {
        let other = news_of_lost_nas(fixture, &["pve-02"]);
        assert_eq!(other.change, "");
        assert_ne!(other.step, news.step);
    }
}

#[test]
fn route_and_cable_are_settings() {
    let mut fixture = separate();
    fixture.advance_s(300).edit("pve-02", |report| {
        set_lookup(report, NAS, hop("vmbr0", Some(GATEWAY)));
    });
    assert_eq!(
        news_of_lost_nas(fixture, &["pve-02"]).change,
        "pve-02 vmbr0 took the route to 10.40.0.200 from nic2"
    );

    let with_switch = |edit: fn(&mut Neighbour)| {
        let mut fixture = separate();
        fixture.edit("pve-02", |report| {
            let mut all = value(&mut report.lldp).iter_mut();
            edit(all.find(|it| it.interface == Some(iface("nic2"))).unwrap());
        });
        news_of_lost_nas(fixture, &["pve-02"])
    };
    let moved = with_switch(|neighbour| neighbour.port = Some("48".to_owned()));
    assert!(moved.change.ends_with("to sw-s port 48"), "{moved:?}");
    assert!(moved.step_line().starts_with("Plug pve-02 nic2 back"));

    let renamed = with_switch(|neighbour| neighbour.chassis.name = Some("core".to_owned()));
    assert_eq!(renamed.change, "");
}
