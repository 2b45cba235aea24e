//! Tests for the sentences that describe changes.

use expect_test::{Expect, expect};
use jiff::Timestamp;

use super::*;
use crate::corosync::Corosync;
use crate::name::IfaceName;
use crate::network::bond::Bond;
use crate::network::bridge::Bridge;
use crate::network::link::{Address, Link};

fn known<T>(value: T) -> Reading<T> {
    Reading::Known {
        value,
        at: Timestamp::UNIX_EPOCH,
        problems: Vec::new(),
    }
}

#[track_caller]
fn check(before: &Fact, after: &Fact, expect: &Expect) {
    let changes = changes(before, after);
    let sentences: Vec<&str> = changes
        .iter()
        .map(|change| change.sentence.as_str())
        .collect();
    expect.assert_eq(&sentences.join("\n"));
}

/// An interface that is administratively up, with these addresses.
fn interface(name: &str, carrier: bool, mtu_bytes: u32, addresses: &[&str]) -> Fact {
    let address = |text: &&str| Address {
        address: text.parse().unwrap(),
        prefix_len: Some(24),
        peer: None,
        scope: None,
    };
    let mut link = Link::named(IfaceName::new(name).unwrap());
    link.set_flags(true, carrier);
    link.mtu_bytes = Some(mtu_bytes);
    link.addresses = Some(addresses.iter().map(address).collect());
    Fact::Links(known(vec![link]))
}

fn link(addresses: &[&str]) -> Fact {
    interface("eth0", true, 1500, addresses)
}

#[test]
fn pulled_cable_is_reported_in_one_line() {
    let down = interface("eth0", false, 1500, &[]);
    check(&link(&[]), &down, &expect!["eth0: lost its carrier"]);
    check(&down, &link(&[]), &expect!["eth0: has carrier"]);
    let changes = changes(&link(&[]), &down);
    let paths: Vec<&str> = changes[0]
        .changes
        .iter()
        .map(|one| one.path.as_str())
        .collect();
    assert!(paths.contains(&"carrier"), "{paths:?}");
}

#[test]
fn address_mtu_and_interface_changes_are_described() {
    let one = ["10.20.0.11"];
    let two = ["10.20.0.11", "10.30.0.11"];
    check(
        &link(&one),
        &link(&two),
        &expect!["eth0: got the address 10.30.0.11/24"],
    );
    check(
        &link(&two),
        &link(&one),
        &expect!["eth0: lost the address 10.30.0.11/24"],
    );
    let jumbo = interface("eth0", true, 9000, &[]);
    check(
        &link(&[]),
        &jumbo,
        &expect!["eth0: MTU is 9000 bytes, was 1500 bytes"],
    );
    check(
        &link(&[]),
        &interface("eth1", true, 1500, &[]),
        &expect![[r#"
            eth0 is gone
            eth1 is new (interface, with carrier)"#]],
    );
}

#[test]
fn carrier_flap_between_readings_is_reported() {
    let with = |count: u64| {
        let Fact::Links(Reading::Known { mut value, .. }) = link(&[]) else {
            panic!()
        };
        let counters = value[0].statistics.get_or_insert_default();
        counters.carrier_changes = Some(count);
        Fact::Links(known(value))
    };
    check(
        &with(2),
        &with(4),
        &expect!["eth0: its carrier changed 2 times between two readings, and is now as before"],
    );
    assert_eq!(changes(&with(2), &with(2)), []);
}

fn bond(port: &str) -> Fact {
    let text = format!(
        "Ethernet Channel Bonding Driver: v6.12\n\nBonding Mode: IEEE 802.3ad Dynamic link aggregation\nMII Status: up\n\n\
         Slave Interface: eno0\nMII Status: up\nSpeed: 10000 Mbps\nDuplex: full\n\n\
         Slave Interface: eno1\n{port}Duplex: full\n"
    );
    let name = crate::name::IfaceName::new("bond0").unwrap();
    let bond: Bond = crate::parse::bonding::parse(name, &text).unwrap().value;
    Fact::Bonds(known(vec![bond]))
}

#[test]
fn bond_port_change_mentions_the_remaining_ports() {
    let up = bond("MII Status: up\nSpeed: 10000 Mbps\n");
    check(
        &up,
        &bond("MII Status: down\nSpeed: 10000 Mbps\n"),
        &expect!["bond0: port eno1 is down; 1 of 2 ports up"],
    );
    check(
        &up,
        &bond("MII Status: up\nSpeed: 100 Mbps\n"),
        &expect!["bond0: port eno1: speed is 100 Mbit/s, was 10000 Mbit/s; 2 of 2 ports up"],
    );
}

#[test]
fn vlan_removed_from_a_bridge_is_reported() {
    let bridges = |vlans: &str| {
        let json = format!(
            r#"[{{"name":"vmbr0","operstate":"UP","vlan_filtering":true,"vlan_protocol":null,"default_pvid":1,
            "stp_state":0,"forward_delay_ms":null,"vlans":null,
            "ports":[{{"name":"bond0","state":"forwarding","vlans":{vlans}}}]}}]"#
        );
        let bridges: Vec<Bridge> = serde_json::from_str(&json).unwrap();
        Fact::Bridges(known(bridges))
    };
    let all = bridges(r#"[{"first":1,"last":40,"pvid":false,"untagged":false}]"#);
    let less = bridges(
        r#"[{"first":1,"last":29,"pvid":false,"untagged":false},{"first":31,"last":40,"pvid":false,"untagged":false}]"#,
    );
    check(&all, &less, &expect!["vmbr0: port bond0 lost VLAN 30"]);
    check(&less, &all, &expect!["vmbr0: port bond0 got VLAN 30"]);
}

#[test]
fn leaving_node_is_reported_with_members_votes_and_links() {
    let corosync = |json: serde_json::Value| {
        let mut whole = serde_json::to_value(Corosync::default()).unwrap();
        for (key, value) in json.as_object().unwrap() {
            whole[key] = value.clone();
        }
        Fact::Corosync(known(serde_json::from_value(whole).unwrap()))
    };
    let member = |id: u32| {
        serde_json::json!({"node_id": id, "name": format!("pve-0{id}"), "votes": 1,
        "addresses": null, "local": null, "qdevice_flags": null, "state": null, "joined": null, "config_version": null})
    };
    let peer = |id: u32, connected: bool| {
        serde_json::json!({"node_id": id, "connected": connected, "enabled": true,
        "address": null, "mtu_bytes": null, "local": null, "status": null})
    };
    let links = |connected: bool| {
        serde_json::json!([{"link": 0, "transport": null, "address": "10.20.0.11",
        "status": null, "faulty": null, "positions": null, "peers": [peer(2, connected), peer(3, true)]}])
    };
    let before = corosync(
        serde_json::json!({"quorate": true, "total_votes": 3, "expected_votes": 3, "quorum": 2,
        "members": [member(1), member(2), member(3)], "links": links(true)}),
    );
    let after = corosync(
        serde_json::json!({"quorate": true, "total_votes": 2, "expected_votes": 3, "quorum": 2,
        "members": [member(1), member(3)], "not_members": [member(2)], "links": links(false)}),
    );
    check(
        &before,
        &after,
        &expect![[r#"
        membership: pve-02 (node 2) left; 2 of 3 nodes are members
        quorum: 2 of 3 votes, 2 needed
        link 0: no longer connected to pve-02 (node 2)"#]],
    );

    let with_peers = |connected: bool| {
        let mut links = links(connected);
        links[0]["peers"][1] = peer(3, connected);
        corosync(serde_json::json!({"links": links}))
    };
    check(
        &with_peers(true),
        &with_peers(false),
        &expect!["link 0: no longer connected to any other node"],
    );
}

#[test]
fn read_failure_is_reported_once() {
    let failed = |why: &str| Fact::Members(Reading::Failed(ReadError::other(why)));
    check(
        &Fact::Members(Reading::Absent),
        &failed("x"),
        &expect!["members cannot be read: x"],
    );
    assert_eq!(changes(&failed("12:01 x"), &failed("13:02 x")), []);
    check(
        &failed("x"),
        &Fact::Members(Reading::Absent),
        &expect!["members: no longer present"],
    );
    assert_eq!(
        changes(&Fact::Members(Reading::NeverHeard), &failed("x")),
        []
    );
}

#[track_caller]
#[test]
fn generic_change_hides_raw_values() {
    use crate::network::lldp::Neighbour;
    let with_neighbour = |switch: Option<&str>| {
        let neighbour = |port: &str, switch: Option<&str>| {
            let mut neighbour = Neighbour {
                interface: crate::name::IfaceName::new("eno1").ok(),
                port: Some(port.to_owned()),
                ..Neighbour::default()
            };
            neighbour.chassis.name = switch.map(str::to_owned);
            neighbour
        };
        Fact::Lldp(known(vec![neighbour("a", None), neighbour("b", switch)]))
    };
    assert_eq!(changes(&with_neighbour(None), &with_neighbour(None)), []);
    check(
        &with_neighbour(None),
        &with_neighbour(Some("sw-a")),
        &expect!["the LLDP neighbours changed"],
    );
}

/// The interface of [`link`], modified by `change`.
fn link_with(change: impl FnOnce(&mut Link)) -> Fact {
    let Fact::Links(Reading::Known { mut value, .. }) = link(&["10.20.0.11"]) else {
        panic!()
    };
    change(&mut value[0]);
    Fact::Links(known(value))
}

#[test]
fn unreadable_addresses_are_unknown_not_lost() {
    let with = link_with(|_| {});
    let unknown = link_with(|link| link.addresses = None);
    check(&with, &unknown, &expect!["eth0: its addresses are unknown"]);
    check(
        &unknown,
        &with,
        &expect!["eth0: its addresses are 10.20.0.11/24"],
    );
}

#[test]
fn restored_carrier_is_reported_with_its_speed() {
    let at = |speed: Option<u32>| {
        link_with(|link| {
            link.carrier = Some(speed.is_some());
            link.speed_mbps = speed;
        })
    };
    check(
        &at(None),
        &at(Some(100)),
        &expect!["eth0: has carrier; speed is 100 Mbit/s"],
    );
    check(
        &at(Some(1000)),
        &at(Some(100)),
        &expect!["eth0: speed is 100 Mbit/s, was 1000 Mbit/s"],
    );
    check(
        &at(Some(1000)),
        &at(None),
        &expect!["eth0: lost its carrier"],
    );
}

#[test]
fn changed_routes_are_not_events() {
    let routes = |gateway: &str| {
        let json = format!(
            r#"{{"table":[{{"destination":"0.0.0.0/0","metric":0,"origin":"daemon",
                "next_hops":[{{"interface":"vmbr0","gateway":"{gateway}"}}]}}],
                "lookups":[],"names":{{}},"neighbours":[],"ignores_dead_links":false}}"#
        );
        Fact::Routes(known(serde_json::from_str(&json).unwrap()))
    };
    assert_eq!(changes(&routes("10.0.0.1"), &routes("10.0.0.2")), []);
}
