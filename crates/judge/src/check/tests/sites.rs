//! The sites of the trials, simulated: each is quiet while healthy, and each fault that a node can read
//! raises an alarm.

use expect_test::expect;
use site::{Event, NotSimulated, Simulator, Site};

use super::lost_readings::{check_every_loss, check_losses, is_long};
use super::{Element, reboot, request};
use crate::check::{Action, Answer, Reason, ReasonKind, Request, check};
use crate::finding::Severity;
use crate::rule;
use crate::testing::{ClusterFixture, START_UNIX_MS, mac, value};
use facts::network::active_tests::{Arrival, Delivery, Flow, FrameTests, TestPort};
use facts::proof::endpoints::{self, GuestNetworks};
use facts::report::read_error::ReadError;
use facts::report::{Family, NodeReport};
use health::cluster::ConnectionState;
use health::topology::{DeclaredSwitch, PortPattern};

/// Long enough for every source to have noticed a fault, and too short for a node to reboot.
const NOTICED_S: u64 = 45;

fn start(site: Site) -> (Simulator, ClusterFixture) {
    let simulator = Simulator::new(site, "lab", START_UNIX_MS).unwrap();
    let mut fixture = ClusterFixture::new(simulator.reports().unwrap());
    let site = simulator.site();
    for name in site.switches().into_iter().filter(|_| site.declared) {
        let ports = site.ports_of(name).into_iter();
        let ports = ports.map(|port| PortPattern::new(&port.to_string()).unwrap());
        fixture.site.switches.push(DeclaredSwitch {
            name: name.to_owned(),
            ports: ports.collect(),
            servers: site.servers_of(name),
        });
    }
    (simulator, fixture)
}

/// Advances both, and gives the fixture the reports of the agents that get through.
fn advance(simulator: &mut Simulator, fixture: &mut ClusterFixture, seconds: u64) {
    let end_ms = simulator.now_ms() + seconds * 1_000;
    simulator.advance_to(end_ms).unwrap();
    for node in simulator.site().nodes() {
        let name = node.to_string();
        if simulator.runs_agent(node) && simulator.reaches_collector(node) {
            fixture.edit(&name, |report| *report = simulator.report(node).unwrap());
        } else {
            fixture.connection(&name, ConnectionState::Silent);
        }
    }
    fixture.advance_s(seconds);
}

/// Returns the warnings and critical findings, except those about the site's known weak points.
fn alarms(fixture: &ClusterFixture, site: &Site) -> Vec<String> {
    let mut alarms = Vec::new();
    for finding in rule::findings(&fixture.scene()) {
        let name = finding.rule.to_string();
        if finding.severity > Severity::Info && !site.weak_points.contains(&name) {
            alarms.push(format!("{name}: {}", finding.news));
        }
    }
    alarms
}

#[test]
fn healthy_sites_are_quiet() {
    for site in Site::load_all().unwrap() {
        let (mut simulator, mut fixture) = start(site.clone());
        advance(&mut simulator, &mut fixture, 1_800);
        assert_eq!(alarms(&fixture, &site), [""; 0], "{}", site.name);
    }
}

#[test]
fn complete_reports_prove_every_promise() {
    for name in ["stock", "separate", "mlag", "active-backup", "ovs"] {
        let (_, fixture) = start(Site::load(name).unwrap());
        let verdict = reboot(&fixture, "pve-02");
        assert_eq!(verdict.answer, Answer::Go, "{name}: {:#?}", verdict.reasons);
        for line in &verdict.promises {
            assert_eq!(line.answer, Some(Answer::Go), "{name}: {line}");
        }
    }
}

/// Gives the nodes the results of one run of frame tests, in which all frames pass.
fn pass_frame_tests(fixture: &mut ClusterFixture) {
    let scene = fixture.scene();
    let mut in_use = GuestNetworks::new();
    for node in scene.nodes() {
        in_use.extend(endpoints::guest_networks(&node));
    }
    let mut all = Vec::new();
    for node in scene.nodes() {
        let own = endpoints::endpoints(&node, &in_use).into_iter();
        all.extend(own.map(|endpoint| (node.name().clone(), endpoint)));
    }

    fixture.edit_all(|name, report| {
        let frames = value(&mut report.tests)
            .frames
            .insert(FrameTests::default());
        for (_, to) in all.iter().filter(|(node, _)| node == name) {
            frames.ports.push(TestPort {
                name: to.port.clone(),
                mac: mac("0e:71:00:00:00:01"),
                aggregate: to.aggregate.clone(),
                is_named: false,
                has_received: true,
            });
            for (sender, from) in all.iter().filter(|(_, from)| from.should_reach(to)) {
                frames.arrivals.push(Arrival {
                    flow: Flow {
                        from: (sender.clone(), from.port.clone()),
                        to: (name.clone(), to.port.clone()),
                        bytes: from.mtu_bytes.min(to.mtu_bytes),
                        vlans: vec![to.vlan],
                    },
                    delivery: Delivery::Passed,
                    loss_permille: Some(0),
                    is_recent: true,
                });
            }
        }
    });
}

fn unproven(fixture: &ClusterFixture, node: &str) -> Vec<Reason> {
    let mut reasons = reboot(fixture, node).reasons;
    reasons.retain(|reason| reason.kind == ReasonKind::PathUnproven);
    reasons
}

/// All guests are put under HA, so that each reboot moves some.
#[test]
fn healthy_sites_get_go_at_once_or_after_one_test() {
    let (mut at_once, mut after_test, mut refused) = (0, Vec::new(), Vec::new());
    for mut site in Site::load_all().unwrap() {
        for group in site.guests.values_mut() {
            group.ha = !group.stopped;
        }
        let (name, (_, mut fixture)) = (site.name.clone(), start(site));
        if reboot(&fixture, "pve-02").answer == Answer::Go {
            at_once += 1;
            continue;
        }

        pass_frame_tests(&mut fixture);
        assert_eq!(unproven(&fixture, "pve-02"), [], "{name}");
        let verdict = reboot(&fixture, "pve-02");
        match verdict.answer {
            Answer::Go => after_test.push(name),
            _ => refused.push(format!("{name} ({})", verdict.reasons[0].kind.name())),
        }
    }

    let counts =
        format!("at once: {at_once}\nafter one test: {after_test:?}\nother reasons: {refused:?}");
    expect![[r#"
        at once: 31
        after one test: ["on-demand"]
        other reasons: ["ceph (ceph-not-asked)", "inside (votes-short)", "sdn (guest-stranded)"]"#]]
    .assert_eq(&counts);
}

#[test]
fn stock_cluster_behind_a_firewall_gets_go() {
    let mut site = Site::load("stock").unwrap();
    site.guests.get_mut("web").unwrap().ha = true;
    let (_, mut fixture) = start(site);

    // The agents are new, and have not read any learnt address yet.
    fixture.edit_all(|_, report| {
        value(&mut report.agent).proofs.clear();
        value(&mut report.bridges)[0].seen = Some(Vec::new());
        for echo in &mut value(&mut report.tests).echoes {
            (echo.delivery, echo.is_filtered) = (None, true);
        }
    });
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
}

#[test]
fn verdict_says_that_an_acceptance_does_not_cover_a_guests_network() {
    let site = Site::parse("extends = 'simulated/demo'").unwrap();
    let (mut simulator, mut fixture) = start(site);
    let change = "change vlan-missing applied on pve-04";
    simulator.play(change).unwrap();
    advance(&mut simulator, &mut fixture, NOTICED_S);
    let says_so = |fixture: &ClusterFixture| {
        let verdict = reboot(fixture, "pve-03");
        assert_eq!(verdict.answer, Answer::Warn);
        let mut blocks = verdict.blocks();
        blocks.any(|block| block.news.caution.contains("is accepted"))
    };
    assert!(!says_so(&fixture));

    for found in fixture.problems() {
        if found.rule == rule::names::VLAN_MISSING {
            fixture.accepted.push((found.rule, found.subject));
        }
    }
    assert!(says_so(&fixture));
}

/// A trial asks 130 s after its fault. The bridge still knows the VLAN's addresses then.
#[test]
fn vlan_that_was_taken_off_a_trunk_warns() {
    let expected = expect![[r#"
        CT 101 "web-1" might have no network on pve-03: guest VLAN 30 on vmbr0 is unproven on pve-03: traffic has stopped, but not on other nodes
        Run `quorate-agent frame-tests enable` on each node, then `quorate network test`."#]];
    for site in ["mlag-no-lldp", "ovs"] {
        let (mut simulator, mut fixture) = start(Site::load(site).unwrap());
        let mut events = Event::all(simulator.site()).into_iter();
        let event = events.find(|event| event.to_string() == "vlan-off-trunk pve-03/nic0 30");
        simulator.inject(&event.unwrap()).unwrap();

        for seconds in [130, 86_400] {
            advance(&mut simulator, &mut fixture, seconds);
            let [reason] = &unproven(&fixture, "pve-01")[..] else {
                panic!("{site}: {}", reboot(&fixture, "pve-01").sentence());
            };
            assert_eq!(reason.subject.to_string(), "pve-03/bond0");
            expected.assert_eq(&format!("{}\n{}", reason.news, reason.news.step_line()));
            assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Warn);
            assert_eq!(unproven(&fixture, "pve-03"), []);
        }
    }
}

#[test]
fn trunked_vlan_needs_proof_if_it_works_at_home() {
    let (_, mut fixture) = start(Site::load("trunks").unwrap());
    let forget = |report: &mut NodeReport| {
        value(&mut report.agent).proofs.clear();
        for bridge in value(&mut report.bridges) {
            let seen = bridge.seen.as_mut().unwrap();
            seen.retain(|row| row.vlan.map(|vlan| vlan.get()) != Some(40));
        }
    };
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);

    fixture.edit("pve-02", forget);
    let [reason] = &unproven(&fixture, "pve-01")[..] else {
        panic!("{}", reboot(&fixture, "pve-01").sentence());
    };
    expect![[r#"CT 301 "firewall-1" might have no network on pve-02: guest VLAN 40 on vmbr1 is unproven on pve-02: no traffic was ever seen"#]].assert_eq(&reason.news.to_string());

    fixture.edit("pve-01", forget);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
}

#[test]
fn proof_survives_the_reboot_of_a_node_but_not_a_pulled_cable() {
    let mut site = Site::load("separate").unwrap();
    site.guests.get_mut("web").unwrap().busy = false;
    for (events, is_proven) in [
        (["node pve-03 reboots", "node pve-03 reboots"], true),
        (["cable pve-03/nic3 cut", "cable pve-03/nic3 mended"], false),
    ] {
        let (mut simulator, mut fixture) = start(site.clone());
        // The switch keeps its links, so the guests' network only falls silent.
        simulator.play("switch sw-g goes mute").unwrap();
        for event in events {
            advance(&mut simulator, &mut fixture, 400);
            simulator.play(event).unwrap();
        }

        advance(&mut simulator, &mut fixture, 400);
        assert_eq!(
            unproven(&fixture, "pve-01").is_empty(),
            is_proven,
            "{events:?}"
        );
        let not_checked = super::usual_gaps(&reboot(&fixture, "pve-01"));
        assert_eq!(
            not_checked.contains("last had traffic on pve-02..04"),
            is_proven,
            "{not_checked}"
        );
    }
}

#[test]
fn move_to_a_card_without_tests_lists_loss_as_not_checked() {
    for (site, is_listed) in [("separate", true), ("stock", false)] {
        let (_, fixture) = start(Site::load(site).unwrap());
        let not_checked = super::usual_gaps(&reboot(&fixture, "pve-01"));
        assert_eq!(not_checked.contains("packet loss"), is_listed, "{site}");
    }
}

#[test]
fn readable_faults_raise_an_alarm_and_harmless_events_none() {
    let sites = match std::env::var_os("QUORATE_LONG") {
        Some(_) => Site::load_all().unwrap(),
        None => vec![Site::load("separate").unwrap()],
    };
    let mut wrong = Vec::new();
    for site in sites {
        let healthy = start(site.clone());
        for event in Event::all(&site) {
            if event.is_hidden(&site) || event.node(&site).is_some_and(|node| node.0 != 2) {
                continue;
            }
            let (mut simulator, mut fixture) = healthy.clone();
            match simulator.inject(&event) {
                Err(error) if error.is::<NotSimulated>() => continue,
                injected => injected.unwrap(),
            }

            advance(&mut simulator, &mut fixture, NOTICED_S);
            advance(&mut simulator, &mut fixture, 15);
            let alarms = alarms(&fixture, &site);
            if alarms.is_empty() == event.is_fault() {
                wrong.push(format!("{}: {event}: {alarms:?}", site.name));
            }
        }
    }
    assert_eq!(wrong, [""; 0]);
}

/// Returns a request to reboot each of two nodes, and to take down the first switch.
fn requests(site: &Site) -> Vec<Request> {
    let mut requests = vec![
        request(&["pve-01"], Action::Reboot),
        request(&["pve-02"], Action::Reboot),
    ];
    if let Some(switch) = site.switches().into_iter().next() {
        requests.push(Request {
            elements: [Element::Switch(switch.to_owned())].into(),
            ..request(&[], Action::Reboot)
        });
    }
    requests
}

#[test]
fn lost_readings_never_lift_a_refusal() {
    let mut random = fastrand::Rng::with_seed(13);
    let mut sites = Site::load_all().unwrap();
    random.shuffle(&mut sites);
    sites.truncate(if is_long() { usize::MAX } else { 3 });

    for site in sites {
        let healthy = start(site.clone());
        let mut faults = Event::all(&site);
        faults.retain(|event| event.is_fault() && !event.is_hidden(&site));
        random.shuffle(&mut faults);

        let mut tried = 0;
        while tried < 2 {
            let fault = faults.pop().expect("too few faults are simulated");
            let (mut simulator, mut fixture) = healthy.clone();
            match simulator.inject(&fault) {
                Err(error) if error.is::<NotSimulated>() => continue,
                injected => injected.unwrap(),
            }
            tried += 1;
            advance(&mut simulator, &mut fixture, NOTICED_S);

            let scene = fixture.scene();
            let found = rule::findings(&scene);
            let mut verdicts = Vec::new();
            for request in requests(&site) {
                let verdict = check(&scene, &found, &request);
                check_losses(&scene, &verdict, 5);
                verdicts.push(verdict);
            }
            if is_long() {
                println!("{}: {fault}", site.name);
                check_every_loss(&scene, &verdicts);
            }
        }
    }
}

#[test]
fn ring_relies_on_a_node_that_would_be_the_only_way_to_another() {
    let reboot_without_reading_of = |node: &str| {
        let mut fixture = ClusterFixture::of_site("extends = 'mesh-fabric'\nnodes = 7\n");
        fixture.edit(node, |report| {
            report.replace(Family::Bonds.failed(ReadError::other("it failed")));
        });
        reboot(&fixture, "pve-01")
    };

    // Four of seven votes would remain without pve-03, but pve-02 would be cut off.
    let verdict = reboot_without_reading_of("pve-03");
    assert_eq!(verdict.answer, Answer::Unknown, "{}", verdict.sentence());

    let verdict = reboot_without_reading_of("pve-02");
    assert_eq!(verdict.answer, Answer::Warn, "{}", verdict.sentence());
}
