use expect_test::expect;
use facts::report::read_error::{ReadError, ReadErrorKind};
use site::{Event, NotSimulated, Simulator, Site};

use super::*;
use crate::cluster::network_testing::{
    ACTIVE_BACKUP, LACP, disconnect, open_vswitch, pull, separate, set_inactive, trunk,
};
use crate::cluster::testing::{ClusterFixture, START_UNIX_MS, iface, name, value};

fn health(fixture: &ClusterFixture) -> Health<'_> {
    Health::of(
        &fixture.cluster,
        fixture.now,
        &fixture.thresholds,
        &fixture.site,
    )
}

fn interface(node: &str, interface: &str) -> Element {
    Element::Iface(name(node), iface(interface))
}

fn all_elements(health: &Health<'_>) -> Vec<Element> {
    let mut elements = health.shared_elements();
    for node in health.world.enrolled() {
        elements.extend(health.elements_of(&node.name));
    }
    elements
}

/// Lists the elements that are worse than assumed, with the reasons.
fn troubles(fixture: &ClusterFixture) -> String {
    let health = health(fixture);

    let mut lines = Vec::new();
    for element in all_elements(&health) {
        let status = health.status(&element);
        if status.state > State::Assumed {
            let problems = status.problems().join("; ");
            lines.push(format!("{element} is {}: {problems}\n", status.state));
        }
    }
    lines.concat()
}

#[test]
fn healthy_sites_have_no_troubled_element() {
    let mut all = String::new();
    for site in Site::load_all().unwrap() {
        let simulator = Simulator::new(site.clone(), "lab", START_UNIX_MS).unwrap();
        let fixture = ClusterFixture::new(simulator.reports().unwrap());
        for line in troubles(&fixture).lines() {
            all += &format!("{}: {line}\n", site.name);
        }
    }
    assert!(all.is_empty(), "{all}");
}

#[test]
fn failed_reading_never_makes_a_broken_element_work() {
    let site = Site::load("mlag").unwrap();
    let healthy = Simulator::new(site.clone(), "lab", START_UNIX_MS).unwrap();
    let error = ReadError::new(ReadErrorKind::Timeout, "timed out");

    let (mut checked, mut wrong) = (0, BTreeSet::new());
    for event in Event::all(&site) {
        let is_outage = matches!(
            event,
            Event::Port(..) | Event::Node(..) | Event::StorageStops(_)
        );
        if !is_outage || event.node(&site).is_some_and(|node| node.0 != 2) {
            continue;
        }

        let mut simulator = healthy.clone();
        match simulator.inject(&event) {
            Err(error) if error.is::<NotSimulated>() => continue,
            injected => injected.unwrap(),
        }
        simulator.advance_to(simulator.now_ms() + 45_000).unwrap();

        let fixture = ClusterFixture::new(simulator.reports().unwrap());
        let mut broken = all_elements(&health(&fixture));
        broken.retain(|element| health(&fixture).state(element) == State::Broken);
        if broken.is_empty() {
            continue;
        }

        for family in Family::ALL {
            let mut blind = fixture.clone();
            blind.edit_all(|_, report| drop(report.replace(family.failed(error.clone()))));
            for element in &broken {
                let status = health(&blind).status(element);
                if status.state == State::Working || status.is_absent {
                    wrong.insert(format!("{event}, without {family:?}: {element}: {status}"));
                }
                checked += 1;
            }
        }
    }

    assert!(checked > 0);
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn bond_is_degraded_until_its_last_port_fails() {
    for mut fixture in [trunk(LACP), trunk(ACTIVE_BACKUP), open_vswitch()] {
        let bond = interface("pve-01", "bond0");
        assert!(health(&fixture).state(&bond) <= State::Assumed);

        pull(&mut fixture, "pve-01", "nic0");
        assert_eq!(health(&fixture).state(&bond), State::Degraded);

        fixture.advance_s(5);
        pull(&mut fixture, "pve-01", "nic1");
        let status = health(&fixture).status(&bond);
        assert_eq!(status.state, State::Broken);
        assert_eq!(status.problems(), ["nic0 is down", "nic1 is down"]);
    }
}

#[test]
fn interface_without_its_address_is_degraded() {
    let mut fixture = separate();
    fixture.edit("pve-01", |report| {
        for link in value(&mut report.links) {
            if link.name == iface("nic1") {
                link.addresses = Some(Vec::new());
            }
        }
    });

    let state = health(&fixture).state(&interface("pve-01", "nic1"));
    assert_eq!(state, State::Degraded);
}

#[test]
fn pulled_cable_breaks_the_guests_behind_it() {
    let mut fixture = separate();
    pull(&mut fixture, "pve-01", "nic3");
    expect![[r#"
        pve-01/nic3 is broken: nic3 is down
        pve-01/vmbr1 is broken: nic3 is down
        guest 101 is broken: nic3 is down
        guest network vmbr1 on pve-01 is broken: nic3 is down
    "#]]
    .assert_eq(&troubles(&fixture));

    let guests = health(&fixture).guests_on(&interface("pve-01", "nic3"));
    expect![[r#"VM 101 "web-1""#]].assert_eq(&facts::name::enumerated(guests));
    assert_eq!(health(&fixture).guests_on(&interface("pve-01", "nic1")), []);
}

#[test]
fn hung_card_is_broken_although_it_has_a_link() {
    let mut fixture = separate();
    fixture.log(
        "pve-01",
        "kernel",
        "e1000e 0000:00:1f.6 nic2: Detected Hardware Unit Hang:",
    );
    expect![[r#"
        pve-01/nic2 is broken: nic2 hangs
        guest 101 is broken: nic2 hangs
        storage nas on pve-01 is broken: nic2 hangs
    "#]]
    .assert_eq(&troubles(&fixture));
}

#[test]
fn storage_is_broken_only_if_no_node_reaches_it() {
    let mut fixture = separate();
    let storage = Element::Storage("nas".to_owned());

    set_inactive(&mut fixture, "pve-01", "nas");
    assert_eq!(health(&fixture).state(&storage), State::Degraded);

    set_inactive(&mut fixture, "pve-02", "nas");
    set_inactive(&mut fixture, "pve-03", "nas");
    assert_eq!(health(&fixture).state(&storage), State::Broken);
}

#[test]
fn one_way_link_degrades_its_network() {
    let mut fixture = separate();
    disconnect(&mut fixture, 0, |from, to| (from, to) == (1, 2));
    expect![[r#"
        corosync network 0 is degraded: link 0 from pve-01 to pve-02 is disconnected
        pve-01 is degraded: corosync link 0 between pve-01 and pve-02 is one-way
        pve-01 to pve-02 over link 0 is broken: link 0 from pve-01 to pve-02 is disconnected
        corosync link 0 on pve-01 is degraded: corosync link 0 between pve-01 and pve-02 is one-way
        pve-02 is degraded: corosync link 0 between pve-01 and pve-02 is one-way
        pve-02 to pve-01 over link 0 is degraded: corosync link 0 between pve-01 and pve-02 is one-way
        corosync link 0 on pve-02 is degraded: corosync link 0 between pve-01 and pve-02 is one-way
    "#]]
    .assert_eq(&troubles(&fixture));
}

#[test]
fn silent_node_is_unknown_until_its_peers_miss_it() {
    let mut fixture = separate();
    let node = Element::Node(name("pve-03"));

    fixture.connection("pve-03", crate::cluster::ConnectionState::Silent);
    assert_eq!(health(&fixture).state(&node), State::Unknown);
    assert_eq!(
        health(&fixture).state(&interface("pve-03", "nic0")),
        State::Unknown
    );
    assert_eq!(health(&fixture).state(&Element::Cluster), State::Working);

    fixture.leave(3);
    assert_eq!(health(&fixture).state(&node), State::Broken);
    assert_eq!(health(&fixture).state(&Element::Cluster), State::Degraded);

    fixture.edit_all(|_, report| value(&mut report.corosync).total_votes = Some(2));
    assert_eq!(health(&fixture).state(&Element::Margin), State::Broken);
}

#[test]
fn missing_interface_is_broken_only_if_it_is_configured() {
    let mut fixture = separate();
    fixture.edit("pve-01", |report| {
        value(&mut report.links).retain(|link| link.name.as_str() != "vmbr1");
    });

    assert_eq!(
        health(&fixture).state(&interface("pve-01", "vmbr1")),
        State::Broken
    );
    assert!(
        health(&fixture)
            .status(&interface("pve-01", "vmbr9"))
            .is_absent
    );
}

fn taken(fixture: &ClusterFixture, port: &str) -> Vec<String> {
    let node = fixture.cluster.fresh(fixture.now).next().unwrap();
    let elements = health(fixture).lost_with(&node, [&iface(port)]);
    elements.iter().map(ToString::to_string).collect()
}

#[test]
fn bond_fails_only_with_its_last_working_port() {
    let mut fixture = ClusterFixture::with_nodes(2);
    assert_eq!(taken(&fixture, "eno1"), ["pve-01/eno1"]);
    fixture.edit("pve-01", |report| {
        value(&mut report.links)[1].carrier = Some(false)
    });
    let all = [
        "pve-01/bond0",
        "pve-01/eno1",
        "pve-01/vmbr0",
        "pve-01 to pve-02 over link 0",
        "pve-02 to pve-01 over link 0",
        "corosync link 0 on pve-01",
        "the management network on pve-01",
        "the collector on pve-01",
    ];
    assert_eq!(taken(&fixture, "eno1"), all);
}

#[test]
fn corosync_link_fails_with_the_port_that_has_its_address() {
    let fixture = ClusterFixture::with_nodes(2);
    let all = [
        "pve-01/eno3",
        "pve-01 to pve-02 over link 1",
        "pve-02 to pve-01 over link 1",
        "corosync link 1 on pve-01",
    ];
    assert_eq!(taken(&fixture, "eno3"), all);
}

#[test]
fn nothing_is_absent_before_the_first_report() {
    let mut fixture = ClusterFixture::with_nodes(3);
    for element in [Element::CephCluster, Element::Qdevice, Element::Ha] {
        assert!(health(&fixture).status(&element).is_absent, "{element}");
    }

    fixture.edit_all(|_, report| *report = facts::report::NodeReport::never_heard());
    fixture.restart_collector();
    for element in [Element::CephCluster, Element::Qdevice, Element::Ha] {
        let status = health(&fixture).status(&element);
        assert!(!status.is_absent, "{element}");
        assert_eq!(status.state, State::Unknown, "{element}");
    }
}

#[test]
fn panic_of_a_detector_is_contained() {
    let mut fixture = separate();
    pull(&mut fixture, "pve-01", "nic3");
    let mut detectors = detect::ALL.to_vec();
    detectors.insert(0, ("bonds", |_, _| panic!("a bug")));

    let healthy = separate();
    let faults = detect::faults(&health(&fixture).world, &detectors);
    let health = health(&healthy);
    health
        .found
        .set(propagate::Found::new(&health.world, faults))
        .unwrap();
    let words = crate::words::describe(&health.world, health.faults().last().unwrap());
    expect!["a bug in Quorate can hide problems: it cannot judge bonds, and gives no verdicts"]
        .assert_eq(&words.news.to_string());

    assert_eq!(health.state(&interface("pve-01", "nic3")), State::Broken);
    assert_eq!(health.state(&interface("pve-02", "nic3")), State::Unknown);
}
