//! Ports without a link, renamed cards, and bonds that have left LACP.

use crate::finding::Severity;
use expect_test::expect;
use facts::corosync::cmap::CmapValue;
use facts::network::bond::BondMode;
use facts::network::interfaces::Interfaces;
use facts::network::link::Link;
use facts::system::agent::{Agent, WorkingCard};
use health::cluster::ConnectionState;
use health::element::Element;

use crate::maintenance::testing::take;
use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::ceph::causes;
use crate::testing::network::*;
use crate::testing::{name, set_cmap};

#[test]
fn pulled_cable_names_port_and_victims() {
    let mut fixture = separate();
    pull(&mut fixture, "pve-03", "nic2");
    set_inactive(&mut fixture, "pve-03", "nas");
    expect![[r#"critical pve-03/nic2: VM 103 "web-3" lost storage: pve-03 nic2 lost link"#]]
        .assert_eq(&alarms(&fixture));

    let mut fixture = separate();
    pull(&mut fixture, "pve-03", "nic3");
    expect![[r#"critical pve-03/nic3: VM 103 "web-3" has no network: pve-03 nic3 lost link"#]]
        .assert_eq(&alarms(&fixture));
}

#[test]
fn unused_port_is_no_problem() {
    let mut fixture = stock(3);
    pull(&mut fixture, "pve-03", "nic1");
    assert!(alarms(&fixture).is_empty());

    // A second port of the bridge, with a PC behind it.
    let mut fixture = layout(
        3,
        &STOCK.replace("ports nic0", "ports nic0 nic1"),
        &["10.10.0"],
        &[],
    );
    pull(&mut fixture, "pve-03", "nic1");
    assert!(alarms(&fixture).is_empty());
}

#[test]
fn member_of_an_open_vswitch_bond_is_watched() {
    let mut fixture = open_vswitch();
    pull(&mut fixture, "pve-02", "nic1");
    expect!["warning pve-02/bond0: bond0 of pve-02 runs on 1 of 2 ports"]
        .assert_eq(&alarms(&fixture));
}

const BRIDGED: &str = "auto vmbr0\niface vmbr0 inet manual\n bridge-ports enp2s0\n";

/// A node whose only cards are these, by name and last digit of the address. enp2s0 last worked
/// with the digit 1.
fn node(conf: &str, cards: &[(&str, u8)]) -> ClusterFixture {
    let address = |digit: u8| mac(&format!("02:00:00:00:00:0{digit}"));
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-03", |report: &mut NodeReport| {
        let conf = facts::parse::interfaces::parse("interfaces", conf).unwrap();
        report.interfaces = known(Interfaces {
            current: Some(conf.value),
            pending: None,
        });
        value(&mut report.bridges)[0].ports.clear();
        value(&mut report.bonds).clear();
        let links = value(&mut report.links);
        links.retain(|link| link.name.as_str() == "vmbr0");
        links.extend(cards.iter().map(|(name, digit)| Link {
            link_type: Some("ether".to_owned()),
            mac: Some(address(*digit)),
            ..Link::named(iface(name))
        }));
        report.agent = known(Agent {
            last_working: vec![WorkingCard {
                name: iface("enp2s0"),
                mac: address(1),
                driver: Some("igb".to_owned()),
                speed_mbps: None,
            }],
            ..Agent::default()
        });
    });
    fixture
}

#[test]
fn renamed_card_explains_the_empty_bridge() {
    let fixture = node(BRIDGED, &[("enp3s0", 1)]);
    expect!["critical pve-03: enp2s0 of pve-03 is now called enp3s0: vmbr0 of pve-03 has no port"]
        .assert_eq(&fixture.sentences(PORT_CHANGED));
    let [cause, effect] =
        [PORT_CHANGED, BRIDGE_WITHOUT_PORT].map(|rule| findings_of(rule, &fixture.scene()));
    assert!(cause[0].explains(&effect[0]));
}

#[test]
fn reports_a_missing_card_and_one_whose_name_was_taken() {
    expect!["critical pve-03: the card enp2s0 of pve-03 (driver igb) is gone: vmbr0 of pve-03 has no port"]
        .assert_eq(&node(BRIDGED, &[]).sentences(PORT_CHANGED));
    let addressed = "auto enp2s0\niface enp2s0 inet static\n address 10.1.0.3/24\n";
    expect!["critical pve-03: enp2s0 of pve-03 is now called enp3s0"]
        .assert_eq(&node(addressed, &[("enp2s0", 2), ("enp3s0", 1)]).sentences(PORT_CHANGED));
}

#[test]
fn ignores_unchanged_replaced_and_unused_cards() {
    assert!(
        node(BRIDGED, &[("enp2s0", 1)])
            .found(PORT_CHANGED)
            .is_empty()
    );
    assert!(
        node(BRIDGED, &[("enp2s0", 2)])
            .found(PORT_CHANGED)
            .is_empty()
    );
    let leftover = "auto enp2s0\niface enp2s0 inet manual\n";
    assert!(
        node(leftover, &[("enp3s0", 1)])
            .found(PORT_CHANGED)
            .is_empty()
    );
}

#[test]
fn renamed_card_explains_what_is_configured_on_it() {
    let conf = "
auto enp2s0.40
iface enp2s0.40 inet manual
auto vmbr1
iface vmbr1 inet static
 address 10.40.0.3/24
 bridge-ports enp2s0.40
auto vmbr0
iface vmbr0 inet manual
 bridge-ports enp2s0 enp9s0
auto vmbr0.50
iface vmbr0.50 inet manual
";
    let found = findings_of(PORT_CHANGED, &node(conf, &[("enp3s0", 1)]).scene()).remove(0);
    let is_explained =
        |interface| found.is_taken(&Element::Iface(name("pve-03"), iface(interface)));

    assert!(
        ["enp2s0", "enp2s0.40", "vmbr1", "vmbr0"]
            .into_iter()
            .all(is_explained)
    );
    assert!(!is_explained("vmbr0.50"), "vmbr0 has another port");
    assert_eq!(found.severity, Severity::Critical);
}

/// Sets whether pve-03 reaches its peers, in corosync's statistics of link 0.
fn count_as_connected(fixture: &mut ClusterFixture, is_connected: bool) {
    let keys = [1, 2].map(|peer| {
        let key = format!("stats.knet.node{peer}.link0.connected");
        (key, CmapValue::U64(is_connected.into()))
    });
    fixture.edit("pve-03", |report| set_cmap(report, keys));
}

fn running_xor() -> ClusterFixture {
    let mut fixture = trunk(LACP);
    count_as_connected(&mut fixture, true);
    fixture.edit("pve-03", |report| {
        value(&mut report.bonds)[0].mode = Some(BondMode::BalanceXor);
    });
    fixture
}

fn configured_xor() -> ClusterFixture {
    let mut fixture = trunk(LACP);
    let text = TRUNK.replace("{mode}", "bond-mode balance-xor");
    fixture.edit("pve-03", |report| {
        value(&mut report.interfaces).current = Some(configuration(&text, 3));
    });
    fixture
}

fn cut_off(fixture: &mut ClusterFixture) {
    disconnect(fixture, 0, |one, other| one == 3 || other == 3);
    count_as_connected(fixture, false);
    fixture.leave(3);
}

#[test]
fn leaving_lacp_explains_lost_quorum() {
    let mut fixture = running_xor();
    assert!(fixture.advance_s(5).found(BOND_LEFT_LACP).is_empty());

    cut_off(&mut fixture);
    expect!["critical pve-03/bond0: bond0 of pve-03 was changed from LACP to balance-xor"]
        .assert_eq(&fixture.sentences(BOND_LEFT_LACP));
    assert_eq!(causes(&fixture, QUORUM_LOST), [BOND_LEFT_LACP.name]);
}

#[test]
fn changed_file_explains_a_silent_node() {
    let mut fixture = configured_xor();
    assert!(fixture.found(BOND_LEFT_LACP).is_empty());

    fixture
        .connection("pve-03", ConnectionState::Silent)
        .advance_s(60);
    expect!["warning pve-03/bond0: bond0 of pve-03 was changed from LACP to balance-xor"]
        .assert_eq(&fixture.sentences(BOND_LEFT_LACP));
    assert_eq!(causes(&fixture, NODE_SILENT), [BOND_LEFT_LACP.name]);

    fixture.leave(3);
    assert_eq!(causes(&fixture, NODE_LEFT), [BOND_LEFT_LACP.name]);
}

#[test]
fn change_of_mode_in_a_maintenance_is_not_blamed() {
    let mut fixture = configured_xor();
    take(&mut fixture, "pve-03");
    fixture
        .connection("pve-03", ConnectionState::Silent)
        .advance_s(60);
    assert!(fixture.found(BOND_LEFT_LACP).is_empty());
}

#[test]
fn old_change_of_mode_is_not_blamed() {
    let mut fixture = running_xor();
    cut_off(fixture.advance_s(120));
    assert!(fixture.found(BOND_LEFT_LACP).is_empty());

    let mut fixture = configured_xor();
    fixture
        .advance_s(120)
        .connection("pve-03", ConnectionState::Silent)
        .advance_s(60);
    assert!(fixture.found(BOND_LEFT_LACP).is_empty());
}
