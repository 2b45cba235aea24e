use crate::rule::names::BOND_DEGRADED;
use expect_test::expect;
use facts::name::hardware_address::HardwareAddress;
use facts::network::bond::{Bond, BondMode, Churn, Duplex, MiiStatus};
use facts::network::interfaces::{ConfBond, Configuration, Interface, Interfaces};
use facts::network::ovs::OvsLacpStatus;
use facts::report::NodeReport;
use facts::report::reading::Reading;
use health::cluster::ConnectionState;
use health::element::Element;
use health::state::State;

use super::{edited, faults, sentences};
use crate::rule::findings_of;
use crate::rule::names::{BOND_DOWN, BOND_NO_LACP_PARTNER};
use crate::testing::network::{LACP, link, open_vswitch, pull, trunk};
use crate::testing::{ClusterFixture, iface, known, mac, node_name, value};
use health::world::delay::Delay;

const DOWN: Option<MiiStatus> = Some(MiiStatus::Down);
const DEGRADED: &str = "bond-degraded warning pve-03/bond0";

/// Changes of bond0, and the faults that each causes.
type Case = (fn(&mut Bond), &'static [&'static str]);

const PORT_CASES: &[Case] = &[
    (|bond| bond.slaves[1].mii_status = DOWN, &[DEGRADED]),
    (
        |bond| {
            bond.slaves
                .iter_mut()
                .for_each(|port| port.mii_status = DOWN)
        },
        &["bond-down warning pve-03/bond0"],
    ),
    (
        |bond| (bond.slaves[0].mii_status, bond.slaves[1].mii_status) = (DOWN, None),
        &[DEGRADED],
    ),
    (
        |bond| bond.mii_polling_ms = Some(0),
        &["bond-no-monitoring warning pve-03/bond0"],
    ),
    (|bond| bond.mii_polling_ms = None, &[]),
    (
        |bond| (bond.mii_polling_ms, bond.arp_polling_ms) = (Some(0), Some(1_000)),
        &[],
    ),
    (
        |bond| {
            bond.mii_polling_ms = Some(0);
            bond.slaves.pop();
        },
        &[DEGRADED],
    ),
    (
        |bond| bond.slaves[1].speed_mbps = Some(100),
        &["link-slow warning pve-03/eno2"],
    ),
    (|bond| bond.slaves[1].speed_mbps = None, &[]),
    (
        |bond| (bond.slaves[1].speed_mbps, bond.slaves[1].mii_status) = (Some(1_000), DOWN),
        &[DEGRADED],
    ),
    (
        |bond| (bond.mode, bond.slaves[1].speed_mbps) = (Some(BondMode::ActiveBackup), Some(1_000)),
        &[],
    ),
    (
        |bond| {
            (bond.mode, bond.slaves[1].duplex) = (Some(BondMode::ActiveBackup), Some(Duplex::Half))
        },
        &["link-errors warning pve-03/eno2"],
    ),
];

const LACP_CASES: &[Case] = &[
    (
        |bond| bond.slaves[1].partner_mac = Some(nobody()),
        &["bond-no-lacp-partner warning pve-03/eno2"],
    ),
    (
        |bond| {
            bond.slaves
                .iter_mut()
                .for_each(|port| port.partner_mac = Some(nobody()))
        },
        &["bond-no-lacp-partner warning pve-03/bond0"],
    ),
    (
        |bond| {
            bond.partner_mac = Some(nobody());
            bond.slaves
                .iter_mut()
                .for_each(|port| port.partner_mac = None);
        },
        &["bond-no-lacp-partner warning pve-03/bond0"],
    ),
    (
        |bond| {
            (bond.slaves[1].partner_mac, bond.slaves[1].actor_churn) =
                (Some(nobody()), Some(Churn::Monitoring))
        },
        &[],
    ),
    (
        |bond| (bond.slaves[1].partner_mac, bond.slaves[1].mii_status) = (Some(nobody()), DOWN),
        &[DEGRADED],
    ),
    (
        |bond| {
            (bond.slaves[1].partner_mac, bond.mode) = (Some(nobody()), Some(BondMode::ActiveBackup))
        },
        &[],
    ),
    (|bond| bond.slaves[1].partner_mac = None, &[]),
    (
        |bond| bond.slaves[1].partner_mac = Some(mac("02:99:00:00:00:01")),
        &["bond-lacp-mismatch warning pve-03/bond0"],
    ),
    (
        |bond| {
            bond.slaves[1].aggregator_id = Some(2);
            bond.lacp.as_mut().unwrap().active_aggregator = Some(2);
        },
        &["bond-lacp-mismatch warning pve-03/bond0"],
    ),
    (
        |bond| (bond.slaves[1].aggregator_id, bond.slaves[1].mii_status) = (Some(2), DOWN),
        &[DEGRADED],
    ),
    (
        |bond| (bond.slaves[1].aggregator_id, bond.slaves[1].speed_mbps) = (Some(2), Some(100)),
        &["link-slow warning pve-03/eno2"],
    ),
    (|bond| bond.slaves[1].aggregator_id = None, &[]),
    (
        |bond| churn(bond, Churn::Churned, Some(7)),
        &["bond-lacp-mismatch warning pve-03/eno2"],
    ),
    (|bond| churn(bond, Churn::Churned, Some(63)), &[]),
    (|bond| churn(bond, Churn::Churned, Some(61)), &[]),
    (|bond| churn(bond, Churn::Churned, None), &[]),
    (|bond| churn(bond, Churn::Monitoring, Some(7)), &[]),
    (|bond| churn(bond, Churn::None, Some(7)), &[]),
];

fn nobody() -> HardwareAddress {
    mac("00:00:00:00:00:00")
}

fn churn(bond: &mut Bond, churn: Churn, state: Option<u32>) {
    bond.slaves[1].partner_churn = Some(churn);
    bond.slaves[1].partner_port_state = state;
}

fn bond(report: &mut NodeReport) -> &mut Bond {
    &mut value(&mut report.bonds)[0]
}

fn state_of_bond(fixture: &ClusterFixture) -> State {
    fixture
        .scene()
        .health()
        .state(&Element::Iface(node_name(3), iface("bond0")))
}

#[test]
fn changes_show_their_faults() {
    let mut told = Vec::new();
    for (index, (change, expected)) in PORT_CASES.iter().chain(LACP_CASES).enumerate() {
        let mut fixture = edited(|report| change(bond(report)));
        assert_eq!(faults(&fixture), *expected, "case {index}");

        let text = sentences(&fixture);
        if !text.is_empty() && !told.contains(&text) {
            told.push(text);
        }
        fixture.connection("pve-03", ConnectionState::Silent);
        let scene = fixture.scene();
        assert!(
            scene
                .health()
                .faults()
                .iter()
                .all(|fault| !matches!(fault.kind, health::fault::Kind::Link(_))),
            "case {index}"
        );
    }
    expect![[r#"
        warning pve-03/bond0: bond0 of pve-03 runs on 1 of 2 ports
          Check the cable of pve-03 eno2 (sw-b port Ethernet5).
        warning pve-03/bond0: pve-03 lost the management network and the collector: bond0 of pve-03 is down
          Check the cable of pve-03 eno1 (sw-a port Ethernet3) and pve-03 eno2 (sw-b port Ethernet5).
        warning pve-03/bond0: bond0 of pve-03 runs on 1 of 2 ports
          Check the cable of pve-03 eno1 (sw-a port Ethernet3).
        warning pve-03/bond0: bond0 of pve-03 does not monitor its ports
          On pve-03, set `bond-miimon 100` for bond0 in /etc/network/interfaces, then run `ifreload -a`.
        warning pve-03/bond0: bond0 of pve-03 runs on 1 of 2 ports, because eno2 is not in it
          On pve-03, run `ifreload -a`.
        warning pve-03/eno2: eno2 of pve-03 runs at 100 Mbps
          Check the cable of pve-03 eno2 (sw-b port Ethernet5), and autonegotiation at both ends.
        warning pve-03/eno2: eno2 of pve-03 runs at half duplex
          Check the cable of pve-03 eno2 (sw-b port Ethernet5), and autonegotiation at both ends.
        warning pve-03/eno2: eno2 of pve-03 has no LACP partner
          On the switch, check that pve-03 eno2 (sw-b port Ethernet5) is in the bond's LACP group.
        warning pve-03/bond0: bond0 of pve-03 has no LACP partner
          On the switch, put all ports of pve-03 bond0 (sw-a port Ethernet3 and sw-b port Ethernet5) into one LACP group.
        warning pve-03/bond0: bond0 of pve-03 has several LACP partners
          Check the cables of pve-03 bond0 (sw-a port Ethernet3 and sw-b port Ethernet5), and the link between its switches.
        warning pve-03/bond0: bond0 of pve-03 does not aggregate eno1
          On the switch, put all ports of pve-03 bond0 (sw-a port Ethernet3 and sw-b port Ethernet5) into one LACP group.
        warning pve-03/eno2: eno2 of pve-03 cannot agree with its LACP partner
          On the switch, check that pve-03 eno2 (sw-b port Ethernet5) is in the bond's LACP group."#]].assert_eq(&told.join("\n"));
}

fn delay(fixture: &ClusterFixture) -> Delay {
    findings_of(BOND_NO_LACP_PARTNER, &fixture.scene())[0].delay
}

#[test]
fn mute_port_is_found_as_soon_as_its_state_shows_it() {
    // Expired and defaulted as the kernel shows them, and a switch that does not hear the port.
    for (actor, partner) in [(143, 55), (71, 0), (15, 135)] {
        let fixture = edited(|report| {
            let port = &mut bond(report).slaves[1];
            port.actor_churn = Some(Churn::Monitoring);
            (port.actor_port_state, port.partner_port_state) = (Some(actor), Some(partner));
        });
        assert_eq!(
            faults(&fixture),
            ["bond-no-lacp-partner warning pve-03/eno2"]
        );
        assert_eq!(delay(&fixture), Delay::SPREAD);
    }
}

#[test]
fn new_link_gets_time_to_find_its_partner() {
    let mut fixture = ClusterFixture::healthy();
    for carrier in [false, true] {
        fixture.edit("pve-03", |report| {
            link(report, "eno2").carrier = Some(carrier);
            bond(report).slaves[1].actor_port_state = Some(199);
        });
    }
    assert_eq!(delay(&fixture).ms(), 93_000);
}

fn configure(report: &mut NodeReport, slaves: &[&str]) {
    let bond = Interface {
        name: "bond0".to_owned(),
        auto: true,
        bond: Some(ConfBond {
            slaves: slaves.iter().map(|name| (*name).to_owned()).collect(),
            ..ConfBond::default()
        }),
        ..Interface::default()
    };
    report.interfaces = known(Interfaces {
        current: Some(Configuration {
            interfaces: vec![bond],
            ..Configuration::default()
        }),
        pending: None,
    });
}

#[test]
fn missing_ports_follow_the_configuration_or_else_the_past() {
    let missing = edited(|report| {
        configure(report, &["eno1", "eno2"]);
        bond(report).slaves.pop();
        value(&mut report.links).remove(1);
    });
    expect!["warning pve-03/bond0: bond0 of pve-03 runs on 1 of 2 ports"]
        .assert_eq(&missing.sentences(BOND_DEGRADED));
    assert_eq!(state_of_bond(&missing), State::Degraded);

    let unconfigured = edited(|report| {
        report.interfaces = Reading::NeverHeard;
        bond(report).slaves.pop();
    });
    assert_eq!(faults(&unconfigured), [DEGRADED]);

    let intended = edited(|report| {
        configure(report, &["eno1"]);
        bond(report).slaves.pop();
    });
    assert!(intended.found(BOND_DEGRADED).is_empty());

    let by_other_name = edited(|report| {
        configure(report, &["eno1", "enx001122334455"]);
        link(report, "eno2").altnames = vec!["enx001122334455".to_owned()];
    });
    assert!(by_other_name.found(BOND_DEGRADED).is_empty());
}

#[test]
fn bond_flaps_until_it_is_stable() {
    let mut fixture = ClusterFixture::healthy();
    for carrier in [false, true].repeat(3) {
        assert!(faults(&fixture).is_empty());
        fixture
            .edit("pve-03", |report| {
                link(report, "bond0").carrier = Some(carrier)
            })
            .advance_s(10);
    }
    expect![[r#"
        warning pve-03/bond0: bond0 of pve-03 flaps
          Check the switch of pve-03 bond0 (sw-a port Ethernet3 and sw-b port Ethernet5), and its log."#]]
    .assert_eq(&sentences(&fixture));
    assert!(faults(fixture.advance_s(700)).is_empty());
}

#[test]
fn active_port_keeps_changing() {
    let mut fixture = ClusterFixture::healthy();
    for port in ["eno1", "eno2"].repeat(4) {
        fixture.edit("pve-03", |report| {
            bond(report).active_slave = Some(iface(port))
        });
    }
    expect![[r#"
        warning pve-03/bond0: bond0 of pve-03 keeps changing its active port
          Check that the ARP target of pve-03 bond0 always answers."#]]
    .assert_eq(&sentences(&fixture));
}

#[test]
fn bond_below_min_links_is_down() {
    let mut fixture = trunk(LACP);
    pull(&mut fixture, "pve-03", "nic1");
    assert_eq!(faults(&fixture), [DEGRADED]);

    fixture.edit("pve-03", |report| {
        bond(report).lacp.as_mut().unwrap().min_links = Some(2)
    });
    assert_eq!(faults(&fixture), ["bond-down critical pve-03/bond0"]);
    assert_eq!(state_of_bond(&fixture), State::Broken);
    expect![[r#"
        critical pve-03/bond0: VM 103 "web-3" lost storage and network: bond0 of pve-03 is down
          Check the cable of pve-03 nic1 (sw-b port Ethernet3)."#]]
    .assert_eq(&sentences(&fixture));
}

#[test]
fn unused_bond_is_only_shown() {
    let fixture = edited(|report| {
        let (mut spare, mut top) = (bond(report).clone(), link(report, "bond0").clone());
        (spare.name, spare.slaves) = (iface("bond9"), Vec::new());
        (top.name, top.master, top.addresses) = (iface("bond9"), None, None);
        value(&mut report.bonds).push(spare);
        value(&mut report.links).push(top);
    });
    assert_eq!(faults(&fixture), ["bond-down info pve-03/bond9"]);
}

#[test]
fn open_vswitch_has_the_same_faults() {
    let mut fixture = open_vswitch();
    assert!(faults(&fixture).is_empty());

    let mut unanswered = fixture.clone();
    unanswered.edit("pve-03", |report| {
        value(&mut report.ovs).bonds.as_mut().unwrap()[0].lacp_status =
            Some(OvsLacpStatus::Configured);
    });
    assert_eq!(
        faults(&unanswered),
        ["bond-no-lacp-partner warning pve-03/bond0"]
    );
    assert_eq!(state_of_bond(&unanswered), State::Degraded);

    unanswered.edit("pve-03", |report| {
        for member in &mut value(&mut report.ovs).bonds.as_mut().unwrap()[0].members {
            member.enabled = Some(false);
        }
    });
    expect![[r#"
        critical pve-03/bond0: VM 103 "web-3" lost storage and network: bond0 of pve-03 is down
          On the switch, put all ports of pve-03 bond0 (sw-a port Ethernet3 and sw-b port Ethernet3) into one LACP group."#]].assert_eq(&sentences(&unanswered));

    pull(&mut fixture, "pve-03", "nic1");
    assert_eq!(faults(&fixture), [DEGRADED]);
    pull(&mut fixture, "pve-03", "nic0");
    assert_eq!(faults(&fixture), ["bond-down critical pve-03/bond0"]);
}

#[test]
fn dead_bond_is_critical_with_the_last_ring_or_unknown_guests() {
    let changes: [fn(&mut NodeReport); 2] = [
        |report| link(report, "eno3").carrier = Some(false),
        |report| report.guests = Reading::NeverHeard,
    ];
    for change in changes {
        let mut fixture = edited(change);
        pull(&mut fixture, "pve-03", "eno1");
        pull(&mut fixture, "pve-03", "eno2");
        assert_eq!(fixture.found(BOND_DOWN), ["critical pve-03/bond0"]);
    }
}

#[test]
fn churn_of_the_last_port_stops_the_bond() {
    let mut fixture = trunk(LACP);
    pull(&mut fixture, "pve-03", "nic0");
    fixture.edit("pve-03", |report| {
        churn(bond(report), Churn::Churned, Some(7))
    });
    assert_eq!(
        faults(&fixture),
        [
            "bond-down critical pve-03/bond0",
            "bond-lacp-mismatch warning pve-03/nic1"
        ]
    );
}
