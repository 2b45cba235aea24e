use std::fmt::Write as _;

use expect_test::expect;
use serde_json::Value;

use super::*;
use crate::name::IfaceName;
use crate::network::bridge::VlanRange;
use crate::network::link::Address;
use crate::network::routes::{Lookup, NextHop, Route, RouteOrigin};
use crate::parse;

/// Parses a file in which ` / ` separates lines, and `+` is `auto` and `iface` in one.
fn file(text: &str) -> Configuration {
    let mut expanded = String::new();
    for line in text.lines().flat_map(|line| line.split(" / ")) {
        match line.trim().strip_prefix('+') {
            Some(rest) => {
                let name = rest.split(' ').next().unwrap();
                writeln!(expanded, "auto {name}\niface {rest}").unwrap();
            }
            None => writeln!(expanded, "{line}").unwrap(),
        }
    }
    parse::interfaces::parse("interfaces", &expanded)
        .unwrap()
        .value
}

fn name(name: &str) -> IfaceName {
    IfaceName::new(name).unwrap()
}

fn link(own: &str, kind: Option<&str>, addresses: &[&str]) -> Link {
    let mut link = Link::named(name(own));
    link.set_flags(true, true);
    link.kind = kind.map(str::to_owned);
    link.link_type = Some(if own == "lo" { "loopback" } else { "ether" }.to_owned());
    link.mtu_bytes = Some(1500);
    link.addresses = Some(addresses.iter().map(|text| address(text)).collect());
    link
}

fn address(text: &str) -> Address {
    let (address, length) = text.split_once('/').unwrap();
    Address {
        address: address.parse().unwrap(),
        prefix_len: length.parse().ok(),
        peer: None,
        scope: Some("global".to_owned()),
    }
}

fn hop(interface: &str, gateway: &str) -> NextHop {
    NextHop {
        interface: name(interface),
        gateway: gateway.parse().ok(),
    }
}

fn route(destination: &str, origin: RouteOrigin, interface: &str, gateway: &str) -> Route {
    Route {
        destination: destination.parse().unwrap(),
        metric: 0,
        origin,
        next_hops: vec![hop(interface, gateway)],
    }
}

fn state(links: Vec<Link>) -> Planned {
    Planned {
        links,
        bonds: Vec::new(),
        bridges: Vec::new(),
        ovs: None,
        routes: Routes::default(),
        missing_ports: Vec::new(),
        risky_options: Vec::new(),
    }
}

fn apply(state: &Planned, current: &Configuration, next: &Configuration) -> Option<Planned> {
    let running = Running {
        links: &state.links,
        bonds: &state.bonds,
        bridges: &state.bridges,
        ovs: state.ovs.as_ref(),
        routes: Some(&state.routes),
    };
    plan(next, current, &running)
}

/// Boots a node with four cards, and checks that applying the file again changes nothing.
#[track_caller]
fn boot(text: &str) -> Planned {
    let mut links = ["lo", "nic0", "nic1", "nic2", "nic3"].map(|it| link(it, None, &[]));
    links[1].altnames = vec!["enx00112233445566".to_owned()];
    links[1].addresses = Some(vec![address("192.0.2.1/24")]);
    let installer = file("iface nic0 / address 192.0.2.1/24");
    let booted = apply(&state(links.into()), &installer, &file(text)).unwrap();
    assert_stable(&booted, text);
    booted
}

#[track_caller]
fn assert_stable(state: &Planned, text: &str) {
    let quiet = Planned {
        risky_options: Vec::new(),
        ..state.clone()
    };
    assert_eq!(apply(state, &file(text), &file(text)), Some(quiet));
}

fn find<'a>(state: &'a mut Planned, name: &str) -> &'a mut Link {
    let mut links = state.links.iter_mut();
    links.find(|it| it.name.as_str() == name).unwrap()
}

fn table(vlans: Option<&Vec<VlanRange>>) -> String {
    let range = |it: &VlanRange| match (it.pvid, it.first == it.last) {
        (true, _) => format!("{}u", it.first),
        (_, true) => it.first.to_string(),
        _ => format!("{}-{}", it.first, it.last),
    };
    let ranges: Vec<_> = vlans.into_iter().flatten().map(range).collect();
    ranges.join(",")
}

fn describe_link(link: &Link) -> String {
    let mut text = link.name.to_string();
    let parts = [
        link.kind.clone(),
        link.vlan.map(|id| id.to_string()),
        link.link.as_ref().map(|it| format!("on {it}")),
        link.master.as_ref().map(|it| format!("in {it}")),
        link.mtu_bytes
            .filter(|it| *it != 1500)
            .map(|it| format!("mtu {it}")),
        (link.admin_up != Some(true)).then(|| "down".to_owned()),
        (link.carrier != Some(true)).then(|| format!("carrier {:?}", link.carrier)),
        link.stp.then(|| "stp".to_owned()),
    ];
    for part in parts.into_iter().flatten() {
        write!(text, " {part}").unwrap();
    }
    for it in addresses::global_addresses(link) {
        write!(text, " {}/{}", it.address, it.prefix_len.unwrap()).unwrap();
    }
    text
}

fn describe(state: &Planned) -> Vec<String> {
    let links = state.links.iter().map(describe_link);
    let mut lines: Vec<String> = links.filter(|line| line.contains(' ')).collect();
    for bond in &state.bonds {
        let active = bond.active_slave.as_ref().map(IfaceName::as_str);
        let rate = bond.lacp.as_ref().and_then(|it| it.rate.as_ref());
        let mode = bond.mode.as_ref().unwrap();
        lines.push(format!("{}: {mode} {rate:?} {active:?}", bond.name));
    }
    for bridge in state
        .bridges
        .iter()
        .filter(|it| it.vlan_filtering == Some(true))
    {
        let own = (bridge.name.as_ref().unwrap(), &bridge.vlans);
        let ports = bridge.ports.iter().map(|it| (&it.name, &it.vlans));
        for (name, vlans) in [own].into_iter().chain(ports) {
            lines.push(format!("{name}: vlans {}", table(vlans.as_ref())));
        }
    }
    for bridge in state.ovs.iter().flat_map(|it| &it.bridges) {
        lines.push(format!(
            "ovs {} stp {}",
            bridge.name.as_ref().unwrap(),
            bridge.stp
        ));
        for port in &bridge.ports {
            let (name, tag, trunks) = (port.name.as_ref().unwrap(), port.tag, &port.trunks);
            lines.push(format!(
                "ovs port {name} {tag:?} {trunks:?} access {}",
                port.is_access
            ));
        }
    }
    for route in &state.routes.table {
        let hop = &route.next_hops[0];
        let via = hop
            .gateway
            .map(|it| format!(" via {it}"))
            .unwrap_or_default();
        lines.push(format!(
            "{}{via} dev {} {}",
            route.destination, hop.interface, route.metric
        ));
    }
    lines.extend(
        state
            .missing_ports
            .iter()
            .map(|it| format!("missing {it:?}")),
    );
    lines
}

fn booted(text: &str) -> String {
    describe(&boot(text)).join("\n")
}

/// Describes an edit, which must have the same effect in a pending file and in the current one.
#[track_caller]
fn edited(state: &Planned, text: &str, from: &str, to: &str) -> String {
    assert!(text.contains(from));
    let next = file(&text.replace(from, to));
    let after = describe(&apply(state, &file(text), &next).unwrap());
    assert_eq!(after, describe(&apply(state, &next, &next).unwrap()));
    difference(&describe(state), &after)
}

fn difference(before: &[String], after: &[String]) -> String {
    let gone = before
        .iter()
        .filter(|it| !after.contains(it))
        .map(|it| format!("- {it}\n"));
    let new = after
        .iter()
        .filter(|it| !before.contains(it))
        .map(|it| format!("+ {it}\n"));
    gone.chain(new).collect()
}

const MLAG: &str = "+lo inet loopback / iface nic0 inet manual / iface nic1 inet manual
    +bond0 / bond-slaves nic0 nic1 / bond-mode 802.3ad / bond-lacp-rate 1 / mtu 9000
    +vmbr0 / address 10.10.0.11/24 / gateway 10.10.0.1 / bridge-ports bond0 / bridge-stp off
    bridge-vlan-aware yes / bridge-vids 30 31 / mtu 1500
    +bond0.20 / address 10.20.0.11/24 / mtu 1500
    +bond0.40 / address 10.40.0.11/24";

/// The fixtures hold the state of real kernels after ifupdown2 has applied the file.
#[test]
fn applied_files_of_real_nodes_change_nothing() {
    for fixture in [
        include_str!("../../../fixtures/applied/mlag.json"),
        include_str!("../../../fixtures/applied/mesh-stp.json"),
        include_str!("../../../fixtures/applied/sdn.json"),
        include_str!("../../../fixtures/applied/separate.json"),
    ] {
        let node: Value = serde_json::from_str(fixture).unwrap();
        let mut running = state(serde_json::from_value(node["links"].clone()).unwrap());
        running.bonds = serde_json::from_value(node["bonds"].clone()).unwrap();
        running.bridges = serde_json::from_value(node["bridges"].clone()).unwrap();
        let configuration = file(node["file"].as_str().unwrap());
        let mut planned = apply(&running, &configuration, &configuration).unwrap();
        // The recordings have neither routes nor `stp`.
        planned.routes = Routes::default();
        planned
            .risky_options
            .retain(|risky| risky.kind != OptionRisk::SpanningTree);
        for (planned, running) in planned.links.iter_mut().zip(&running.links) {
            planned.stp = running.stp;
            assert_eq!(planned, running);
        }
        assert_eq!(planned, running);
    }
}

#[test]
fn applied_file_of_a_captured_node_changes_nothing() {
    macro_rules! captured {
        ($tree:literal, $file:literal) => {
            String::from_utf8_lossy(include_bytes!(concat!(
                "../../../fixtures/trees/",
                $tree,
                $file
            )))
        };
        ($tree:literal) => {
            [
                captured!($tree, "/etc/network/interfaces"),
                captured!($tree, "/commands/ip_-j_-d_-s_addr"),
                captured!($tree, "/proc/net/bonding/bond0"),
            ]
        };
    }
    let mut differences = String::new();
    for [text, links, bond] in [
        captured!("lab-pve-01-healthy"),
        captured!("lab-pve-01-one-port-down"),
    ] {
        let mut running = state(parse::ip::parse(&links).unwrap().value);
        running.bonds = vec![parse::bonding::parse(name("bond0"), &bond).unwrap().value];
        let mut planned = apply(&running, &file(&text), &file(&text)).unwrap();
        assert_eq!(planned.bonds, running.bonds);
        (planned.bridges, planned.routes) = Default::default();
        differences += &difference(&describe(&running), &describe(&planned));
    }
    assert_eq!(differences, "");
}

#[test]
fn boots_a_bond_with_vlans() {
    expect![[r#"
        nic0 in bond0 mtu 9000
        nic1 in bond0 mtu 9000
        bond0 bond in vmbr0 mtu 9000
        bond0.20 vlan 20 on bond0 10.20.0.11/24
        bond0.40 vlan 40 on bond0 mtu 9000 10.40.0.11/24
        vmbr0 bridge 10.10.0.11/24
        bond0: 802.3ad Some(Fast) None
        vmbr0: vlans 1u
        bond0: vlans 1u,30-31
        10.10.0.0/24 dev vmbr0 0
        10.20.0.0/24 dev bond0.20 0
        10.40.0.0/24 dev bond0.40 0
        0.0.0.0/0 via 10.10.0.1 dev vmbr0 0"#]]
    .assert_eq(&booted(MLAG));
}

fn edits_of_mlag(edits: &[(&str, &str)]) -> String {
    let state = boot(MLAG);
    let mut text = String::new();
    for (from, to) in edits {
        write!(
            text,
            "{from:?} to {to:?}\n{}",
            edited(&state, MLAG, from, to)
        )
        .unwrap();
    }
    text
}

#[test]
fn predicts_edits_of_vlans_addresses_and_mtus() {
    let text = edits_of_mlag(&[
        ("+vmbr0", "# Guests. / +vmbr0"),
        ("bond0.20", "bond0.120"),
        ("10.20.0.11", "10.20.0.51"),
        ("bridge-vids 30 31", "bridge-vids 50"),
        (" / bridge-vids 30 31", ""),
        ("bridge-vlan-aware yes / ", ""),
        (" / mtu 9000", ""),
    ]);
    expect![[r##"
        "+vmbr0" to "# Guests. / +vmbr0"
        "bond0.20" to "bond0.120"
        - bond0.20 vlan 20 on bond0 10.20.0.11/24
        - 10.20.0.0/24 dev bond0.20 0
        + bond0.120 vlan 120 on bond0 10.20.0.11/24
        + 10.20.0.0/24 dev bond0.120 0
        "10.20.0.11" to "10.20.0.51"
        - bond0.20 vlan 20 on bond0 10.20.0.11/24
        + bond0.20 vlan 20 on bond0 10.20.0.51/24
        "bridge-vids 30 31" to "bridge-vids 50"
        - bond0: vlans 1u,30-31
        + bond0: vlans 1u,50
        " / bridge-vids 30 31" to ""
        - bond0: vlans 1u,30-31
        + bond0: vlans 1u
        "bridge-vlan-aware yes / " to ""
        - vmbr0: vlans 1u
        - bond0: vlans 1u,30-31
        " / mtu 9000" to ""
        - nic0 in bond0 mtu 9000
        - nic1 in bond0 mtu 9000
        - bond0 bond in vmbr0 mtu 9000
        - bond0.40 vlan 40 on bond0 mtu 9000 10.40.0.11/24
        + nic0 in bond0
        + nic1 in bond0
        + bond0 bond in vmbr0
        + bond0.40 vlan 40 on bond0 10.40.0.11/24
    "##]]
    .assert_eq(&text);
}

#[test]
fn predicts_edits_of_bonds_gateways_and_auto() {
    let text = edits_of_mlag(&[
        ("802.3ad", "active-backup / bond-primary nic1"),
        ("+vmbr0", "iface vmbr0"),
        ("+bond0 ", "iface bond0 "),
        (" / gateway 10.10.0.1", ""),
        ("gateway 10.10.0.1", "gateway 10.10.0.2"),
        ("slaves nic0 nic1", "slaves nic8 nic9"),
        ("slaves nic0 nic1", "slaves nic0 nic2"),
    ]);
    expect![[r#"
        "802.3ad" to "active-backup / bond-primary nic1"
        - bond0: 802.3ad Some(Fast) None
        + bond0: active-backup None Some("nic1")
        "+vmbr0" to "iface vmbr0"
        - bond0 bond in vmbr0 mtu 9000
        - vmbr0 bridge 10.10.0.11/24
        - vmbr0: vlans 1u
        - bond0: vlans 1u,30-31
        - 10.10.0.0/24 dev vmbr0 0
        - 0.0.0.0/0 via 10.10.0.1 dev vmbr0 0
        + bond0 bond mtu 9000
        "+bond0 " to "iface bond0 "
        " / gateway 10.10.0.1" to ""
        - 0.0.0.0/0 via 10.10.0.1 dev vmbr0 0
        "gateway 10.10.0.1" to "gateway 10.10.0.2"
        - 0.0.0.0/0 via 10.10.0.1 dev vmbr0 0
        + 0.0.0.0/0 via 10.10.0.2 dev vmbr0 0
        "slaves nic0 nic1" to "slaves nic8 nic9"
        - nic0 in bond0 mtu 9000
        - nic1 in bond0 mtu 9000
        - bond0 bond in vmbr0 mtu 9000
        - bond0.20 vlan 20 on bond0 10.20.0.11/24
        - bond0.40 vlan 40 on bond0 mtu 9000 10.40.0.11/24
        - vmbr0 bridge 10.10.0.11/24
        + nic0 mtu 9000 down carrier None
        + nic1 mtu 9000 down carrier None
        + bond0 bond in vmbr0 mtu 9000 carrier Some(false)
        + bond0.20 vlan 20 on bond0 carrier Some(false) 10.20.0.11/24
        + bond0.40 vlan 40 on bond0 mtu 9000 carrier Some(false) 10.40.0.11/24
        + vmbr0 bridge carrier Some(false) 10.10.0.11/24
        + missing ("bond0", "nic8")
        + missing ("bond0", "nic9")
        "slaves nic0 nic1" to "slaves nic0 nic2"
        - nic1 in bond0 mtu 9000
        + nic1 mtu 9000 down carrier None
        + nic2 in bond0 mtu 9000
    "#]]
    .assert_eq(&text);
}

#[test]
fn card_that_is_down_has_an_unknown_carrier() {
    let text = "+vmbr0 / address 10.0.0.1/24 / bridge-ports nic0";
    let mut state = boot(text);
    find(&mut state, "nic1").set_flags(false, false);
    expect![[r#"
        - nic0 in vmbr0
        - nic1 down carrier None
        - vmbr0 bridge 10.0.0.1/24
        + nic0 down carrier None
        + nic1 in vmbr0 carrier None
        + vmbr0 bridge carrier None 10.0.0.1/24
    "#]]
    .assert_eq(&edited(&state, text, "nic0", "nic1"));
}

#[test]
fn boots_port_vlans_aliases_and_altnames() {
    expect![[r#"
        nic0 in vmbr0
        nic1 in vmbr0
        nic2 in vmbr0
        nic3 10.3.0.1/24
        vlan9 vlan 9 on vmbr0 10.9.0.1/16 fd00::1/64 10.8.0.1/24
        vmbr0 bridge
        vmbr0: vlans 1u,9
        nic0: vlans 2-4,5u,6-4094
        nic1: vlans 7u
        nic2: vlans 10,20-35
        10.3.0.0/24 dev nic3 0
        10.8.0.0/24 dev vlan9 0
        10.9.0.0/16 dev vlan9 0
        fd00::/64 dev vlan9 256
        ::/0 via fe80::1 dev vlan9 5"#]].assert_eq(&booted(
        "+vmbr0 / bridge-ports enx00112233445566 nic1 nic2 / bridge-vlan-aware yes
        bridge-vids 2-4094 / bridge-pvid 5
        iface nic1 / bridge-access 7
        iface nic2 / bridge-vids 20-30 10 25-35 / bridge-allow-untagged no
        +vlan9 inet static / address 10.9.0.1 / netmask 255.255.0.0 / vlan-raw-device vmbr0 / mtu 9000
        iface vlan9 inet6 static / address fd00::1 / netmask 64 / gateway fe80::1 / metric 5
        +vlan9:1 / address 10.8.0.1/24
        allow-hotplug nic3 / iface nic3 / address 10.3.0.1/24
        +nic7.5 / address 10.7.0.1/24",
    ));
}

#[test]
fn netmask_belongs_to_the_address_before_it() {
    let state = booted(
        "+nic0 / netmask 255.255.0.0 / address 10.9.0.1
        +nic1 / address 10.1.0.1/24 / address 10.2.0.1 / netmask 255.255.0.0",
    );

    assert!(state.contains("nic0 10.9.0.1/32"), "{state}");
    assert!(state.contains("nic1 10.1.0.1/24 10.2.0.1/16"), "{state}");
}

#[test]
fn boots_sdn_zones() {
    let text = "+vmbr0 / address 10.0.0.1/24 / bridge-ports nic0
        +ln_a / link-type veth / veth-peer-name pr_a
        +pr_a / link-type veth / veth-peer-name ln_a
        +vmbr0v30 / bridge_ports nic0.30 pr_a
        +a / bridge_ports ln_a
        +b / address 10.5.0.1/24 / bridge_ports vxlan_b / mtu 1450 / vrf vrf_z
        +vrf_z / vrf-table auto
        +vxlan_b / vxlan-id 5 / vxlan_remoteip 10.0.0.2 / bridge-learning off / mtu 1450";
    assert_eq!(
        file(text).interface("vxlan_b").unwrap().tunnel_peers.len(),
        1
    );
    expect![[r#"
        nic0 in vmbr0
        a bridge
        b bridge in vrf_z mtu 1450 10.5.0.1/24
        ln_a veth on pr_a in a
        nic0.30 vlan 30 on nic0 in vmbr0v30
        pr_a veth on ln_a in vmbr0v30
        vmbr0 bridge 10.0.0.1/24
        vmbr0v30 bridge
        vrf_z vrf
        vxlan_b vxlan in b mtu 1450
        10.0.0.0/24 dev vmbr0 0"#]]
    .assert_eq(&booted(text));
}

#[test]
fn predicts_open_vswitch() {
    let text = "+bond0 / ovs_bonds nic0 nic1 / ovs_type OVSBond / ovs_bridge vmbr0 / ovs_mtu 9000
        ovs_options bond_mode=balance-tcp lacp=active tag=1 vlan_mode=native-untagged trunks=20,4-5
        allow-vmbr0 nic2 / iface nic2 / ovs_type OVSPort / ovs_bridge vmbr0
        +vlan20 / address 10.20.0.1/24 / ovs_type OVSIntPort / ovs_bridge vmbr0 / ovs_options tag=20
        +vmbr0 / ovs_type OVSBridge / ovs_ports bond0 nic2 vlan20 / ovs_mtu 9000
        up ovs-vsctl set Bridge ${IFACE} rstp_enable=true";
    expect![[r#"
        nic0 in ovs-system mtu 9000
        nic1 in ovs-system mtu 9000
        nic2 in ovs-system
        bond0 openvswitch mtu 9000
        vlan20 openvswitch 10.20.0.1/24
        vmbr0 openvswitch mtu 9000
        ovs vmbr0 stp true
        ovs port bond0 Some(1) [4, 5, 20] access false
        ovs port nic2 None [] access false
        ovs port vlan20 Some(20) [] access true
        ovs port vmbr0 None [] access false
        10.20.0.0/24 dev vlan20 0"#]]
    .assert_eq(&booted(text));
    let state = boot(text);
    let edits = [
        ("tag=20", "tag=21"),
        ("+vlan20", "iface vlan20"),
        ("nic0 nic1", "nic0 nic9"),
    ];
    let edits = edits.map(|(from, to)| edited(&state, text, from, to));
    expect![[r#"
        - ovs port vlan20 Some(20) [] access true
        + ovs port vlan20 Some(21) [] access true

        - vlan20 openvswitch 10.20.0.1/24
        - ovs port vlan20 Some(20) [] access true
        - 10.20.0.0/24 dev vlan20 0

        - nic1 in ovs-system mtu 9000
        + nic1 mtu 9000 down carrier None
        + missing ("bond0", "nic9")
    "#]]
    .assert_eq(&edits.join("\n"));
}

#[test]
fn predicts_a_routed_mesh_and_a_hoster() {
    let text = "+nic0 inet static / address 198.51.100.5/32 / pointopoint 198.51.100.1
        gateway 198.51.100.1 / post-up echo 1 > /proc/sys/net/ipv4/ip_forward
        up route add -net 203.0.113.0 netmask 255.255.255.192 gw 198.51.100.1 dev nic0
        +nic1 / address 10.15.0.1/24 / up ip route add 10.15.0.2/32 dev $IFACE || true
        +nic2 / address 10.15.0.1/24 / up /sbin/ip r a 10.15.0.3 dev nic2 metric 7
        post-up ip link set dev nic2 mtu 9000; ip addr add 10.16.0.1/24 dev nic2
        post-up ip route add 10.17.0.0/16 via 10.16.0.9 && ip route add 10.18.0.0/16 via 10.99.0.1";
    expect![[r#"
        nic0 198.51.100.5/32
        nic1 10.15.0.1/24
        nic2 mtu 9000 10.15.0.1/24 10.16.0.1/24
        10.15.0.0/24 dev nic1 0
        10.15.0.0/24 dev nic2 0
        10.16.0.0/24 dev nic2 0
        198.51.100.1/32 dev nic0 0
        0.0.0.0/0 via 198.51.100.1 dev nic0 0
        203.0.113.0/26 via 198.51.100.1 dev nic0 0
        10.15.0.2/32 dev nic1 0
        10.15.0.3/32 dev nic2 7
        10.17.0.0/16 via 10.16.0.9 dev nic2 0"#]]
    .assert_eq(&booted(text));
    expect![[r#"
        - 10.15.0.2/32 dev nic1 0
        + 10.15.0.2/32 dev nic2 0
    "#]]
    .assert_eq(&edited(&boot(text), text, "dev $IFACE", "dev nic2"));
}

#[test]
fn carries_over_what_the_files_do_not_create() {
    let text = "+lo inet loopback / +nic1 inet manual / +nic2 inet dhcp
        +vmbr0 / address 10.0.0.1/24 / bridge-ports nic0
        post-up ip link add link nic3 name nic3.7 type vlan id 7";
    let mut state = boot(text);
    let mut assign = |name: &str, text: &str| {
        find(&mut state, name)
            .addresses
            .as_mut()
            .unwrap()
            .push(address(text));
    };
    assign("lo", "10.15.0.1/32");
    assign("nic2", "10.2.0.77/24");
    assign("vmbr0", "2001:db8::5054:ff:fe00:1/64");
    let vlan = |own: &str, id, master: Option<&str>| Link {
        link: own.split('.').next().map(name),
        vlan: crate::name::VlanId::new(id).ok(),
        master: master.map(name),
        ..link(own, Some("vlan"), &[])
    };
    state.links.extend([
        link("wg0", Some("wireguard"), &["10.9.0.1/24"]),
        link("docker0", Some("bridge"), &["172.17.0.1/16"]),
        link("vmbr0v30", Some("bridge"), &[]),
        vlan("nic0.30", 30, Some("vmbr0v30")),
        vlan("nic3.7", 7, None),
    ]);
    state.routes.table.extend([
        route("10.15.0.2/32", RouteOrigin::Daemon, "nic1", "10.15.0.2"),
        route("0.0.0.0/0", RouteOrigin::Static, "nic2", "10.2.0.1"),
        route("10.8.0.0/16", RouteOrigin::Static, "wg0", ""),
        route("10.7.0.0/16", RouteOrigin::Static, "vmbr0", "10.0.0.7"),
    ]);
    assert_stable(&state, text);
    let changed = |from, to| {
        let after = apply(&state, &file(text), &file(&text.replace(from, to))).unwrap();
        difference(&describe(&state), &describe(&after))
    };
    let edits = [
        changed("+nic1", "iface nic1"),
        changed("dhcp", "manual"),
        changed("ports nic0", "ports nic3"),
        changed("10.0.0.1/24", "10.1.0.1/24"),
    ];
    expect![[r#"
        - 10.15.0.2/32 via 10.15.0.2 dev nic1 0
        + nic1 down carrier None

        - nic2 10.2.0.77/24
        - 0.0.0.0/0 via 10.2.0.1 dev nic2 0

        - nic0 in vmbr0
        - vmbr0v30 bridge
        - nic0.30 vlan 30 on nic0 in vmbr0v30
        + nic0 down carrier None
        + nic3 in vmbr0

        - vmbr0 bridge 10.0.0.1/24 2001:db8::5054:ff:fe00:1/64
        - 10.0.0.0/24 dev vmbr0 0
        - 10.7.0.0/16 via 10.0.0.7 dev vmbr0 0
        + vmbr0 bridge 2001:db8::5054:ff:fe00:1/64 10.1.0.1/24
        + 10.1.0.0/24 dev vmbr0 0
    "#]]
    .assert_eq(&edits.join("\n"));
}

#[test]
fn keeps_only_lookups_from_policy_routing() {
    let text = "+nic0 / address 10.0.0.1/24 / gateway 10.0.0.254 / +nic1 / address 10.1.0.1/24";
    let mut state = boot(text);
    let lookup = |destination: &str, next_hop| Lookup {
        destinations: vec![destination.parse().unwrap()],
        next_hop: Some(next_hop),
    };
    let policy = lookup("10.9.0.1", hop("nic1", "10.1.0.254"));
    state.routes.lookups = vec![
        lookup("10.0.0.1", hop("lo", "")),
        lookup("10.8.0.1", hop("nic0", "10.0.0.254")),
        policy.clone(),
    ];
    let lookups = |next: &str| {
        apply(&state, &file(text), &file(next))
            .unwrap()
            .routes
            .lookups
    };
    assert_eq!(lookups(text), [policy]);
    assert_eq!(lookups(&text.replace("10.1.0.1", "10.1.0.2")), []);
}

#[test]
fn unpredictable_and_unrelated_files_give_no_plan() {
    let state = boot(MLAG);
    for more in [
        "%for i in range(9):",
        "+vmbr${i} / bridge-ports none",
        "+vmbr1 / bridge-ports regex nic.*",
        "+bond1 / bond-slaves glob nic2-3",
        "source /etc/pve/local/interfaces",
    ] {
        let next = file(&format!("{MLAG}\n{more}"));
        assert_eq!(apply(&state, &file(MLAG), &next), None, "{more}");
    }
    let unrelated = file("+lo inet loopback / +nic0 inet dhcp");
    assert_eq!(apply(&state, &unrelated, &unrelated), None);
}

#[test]
fn survives_cycles_and_long_chains() {
    expect![[r#"
        a bridge carrier Some(false)
        b bond in a carrier Some(false)
        b: balance-rr None None
        missing ("b", "a")
        missing ("a", "a.5")
        missing ("a", "a")"#]]
    .assert_eq(&booted(
        "+a / bridge-ports b a.5 a / +b / bond-slaves a / +vlan5 / vlan-raw-device vlan5",
    ));
    let chain = (0..20_000).map(|at| format!("+b{at} / bridge-ports b{}\n", at + 1));
    let chain = file(&chain.collect::<String>());
    assert_eq!(apply(&boot(MLAG), &file(MLAG), &chain), None);
}

#[test]
fn boots_thousands_of_interfaces() {
    let vnets = (100..2100).map(|id| format!("\n+v{id} / bridge_ports vmbr0.{id}"));
    let state = boot(&format!("{MLAG}{}", vnets.collect::<String>()));
    let vmbr0 = state
        .bridges
        .iter()
        .find(|it| it.name == Some(name("vmbr0")));
    assert_eq!(table(vmbr0.unwrap().vlans.as_ref()), "1u,100-2099");
}

#[test]
fn hook_text_is_not_stored() {
    let configuration = file(
        "+wg0 / pre-up ip link add wg0 type wireguard / up wg set wg0 private-key hunter2
        up curl -u hunter2 example.com / up ip xfrm state add auth md5 hunter2 / up hunter2
        up ip tunnel add gre1 mode gre remote 10.0.0.2 key hunter2 dev nic0
        up ip macsec add m0 tx sa 0 key 01 hunter2 / ovs_options other_config:psk=hunter2",
    );
    let json = serde_json::to_string(&configuration).unwrap();
    assert!(!json.contains("hunter2"), "{json}");
    assert!(json.contains(r#""links":["wg0","gre1"]"#), "{json}");
    assert_eq!(
        serde_json::from_str::<Configuration>(&json).unwrap(),
        configuration
    );
}
