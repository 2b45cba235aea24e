//! The fixtures are hand-written to match the output of ifupdown2 and Proxmox VE, not captured.

use expect_test::{Expect, expect};

use core::net::IpAddr;

use super::*;

const PVE: &str = include_str!("../../../fixtures/interfaces/written-pve-bond-vlans");
const SDN: &str = include_str!("../../../fixtures/interfaces/written-sdn-vxlan");
const OVS: &str = include_str!("../../../fixtures/interfaces/written-ovs");
const FILE: &str = "etc/network/interfaces";

#[track_caller]
fn read(text: &str) -> Configuration {
    let parsed = parse(FILE, text).unwrap();
    assert_eq!(parsed.bad_lines, [], "{text}");
    parsed.value
}

#[track_caller]
fn interface(text: &str, name: &str) -> Interface {
    let configuration = read(text);
    let found = configuration.interface(name);
    found
        .unwrap_or_else(|| panic!("{name} is not in {configuration:?}"))
        .clone()
}

#[track_caller]
fn check_bad(text: &str, line_number: usize, why: &Expect) -> Configuration {
    let parsed = parse(FILE, text).unwrap();
    assert_eq!(parsed.bad_lines.len(), 1, "{:?}", parsed.bad_lines);
    assert_eq!(parsed.bad_lines[0].line_number, line_number);
    why.assert_eq(&parsed.bad_lines[0].why);
    parsed.value
}

fn names(configuration: &Configuration) -> Vec<&str> {
    configuration
        .interfaces
        .iter()
        .map(|interface| interface.name.as_str())
        .collect()
}

fn vlan(text: &str, name: &str) -> Option<u16> {
    let vlan = interface(text, name).vlan?;
    Some(vlan.id.unwrap().get())
}

#[test]
fn reads_vxlan_peers() {
    let peers = interface(SDN, "vxlan_vnet1").tunnel_peers;
    assert_eq!(format!("{peers:?}"), "[10.20.0.11, 10.20.0.12]");
}

#[test]
fn parses_a_proxmox_file() {
    let configuration = read(PVE);
    assert_eq!(
        names(&configuration),
        [
            "lo", "eno1", "eno2", "eno3", "bond0", "vmbr0", "bond0.30", "vlan40", "vmbr0.5",
            "vmbr1"
        ]
    );
    assert_eq!(
        configuration.sources[0].pattern,
        "/etc/network/interfaces.d/*"
    );
    assert!(!configuration.interface("eno3").unwrap().auto);
    assert!(configuration.interface("eno1").unwrap().auto);
}

#[test]
fn parses_bond_ports_and_mtu() {
    let interface = interface(PVE, "bond0");
    assert_eq!(interface.bond.unwrap().slaves, ["eno1", "eno2"]);
    assert_eq!(interface.mtu_bytes, Some(9000));
}

#[test]
fn merges_stanzas_of_one_interface() {
    let interface = interface(PVE, "vmbr0");
    let addresses: Vec<_> = interface.addresses.iter().map(IpAddr::to_string).collect();
    assert_eq!(addresses, ["10.20.0.13", "2001:db8:20::13"]);
    assert_eq!(interface.gateways.len(), 2);
    assert_eq!(interface.bridge.unwrap().ports, ["bond0"]);
    let vids = interface.vids;
    assert_eq!((vids[0].first.get(), vids[0].last.get()), (2, 4094));
}

#[test]
fn detects_vlans_by_name_or_option() {
    assert_eq!(vlan(PVE, "bond0.30"), Some(30));
    assert_eq!(vlan(PVE, "vmbr0.5"), Some(5));
    assert_eq!(vlan(PVE, "vlan40"), Some(40));
    let stacked = "iface eno1.100.20 inet manual";
    assert_eq!(vlan(stacked, "eno1.100.20"), Some(20));
    let by_option = "iface storage\n vlan-raw-device bond1\n vlan-id 77\n";
    assert_eq!(vlan(by_option, "storage"), Some(77));
    // These names are not VLANs: the bridge that Proxmox VE creates on eno1.5, two aliases, and a
    // name with a dot.
    for name in ["vmbr0v5", "eno1:1", "eno1.5:1", "uplink.a"] {
        let text = format!("iface {name} inet manual");
        assert_eq!(vlan(&text, name), None, "{name}");
    }
}

#[test]
fn backslash_in_comment_swallows_next_line() {
    let interface = interface("iface a\n# old: \\\n mtu 9000\n mtu 1500\n", "a");
    assert_eq!(interface.mtu_bytes, Some(1500));
}

#[test]
fn parses_a_bridge_without_ports() {
    let bridge = interface(PVE, "vmbr1").bridge.unwrap();
    assert_eq!(bridge.ports, Vec::<String>::new());
}

#[test]
fn port_patterns_are_not_listed_as_port_names() {
    let ports = |list: &str| {
        let text = format!("iface bond0\n bond-slaves {list}\n");
        let bond = interface(&text, "bond0").bond.unwrap();
        (bond.slaves.join(" "), bond.has_patterns)
    };
    assert_eq!(ports("regex eth.* noregex eno1"), ("eno1".into(), true));
    assert_eq!(ports("regex eth.* em[12] eno1"), ("eno1".into(), true));
    assert_eq!(ports("eno3 glob swp1-3.100"), ("eno3".into(), true));
    assert_eq!(ports("all"), (String::new(), true));
    assert_eq!(ports("eno1 eno2"), ("eno1 eno2".into(), false));
}

#[test]
fn port_with_bond_master_is_not_a_bond() {
    let text = "iface eno1 inet manual\n bond-primary eno1\n bond-master bond0\n bond-mode 1\n";
    let interface = interface(text, "eno1");
    assert_eq!(
        (interface.bond, interface.bond_master.as_deref()),
        (None, Some("bond0"))
    );
}

#[test]
fn parses_legacy_bond_options() {
    let of = |text: &str| interface(text, "bond1").bond.unwrap().slaves;
    let none = "iface bond1 inet manual\n slaves none\n bond_mode active-backup\n";
    assert_eq!(of(none), Vec::<String>::new());
    assert_eq!(of("iface bond1\n slaves eno5 eno6\n"), ["eno5", "eno6"]);
}

#[test]
fn ovs_interfaces_are_not_bonds_or_vlans() {
    let bond = interface(OVS, "bond0");
    assert!(!bond.auto && bond.is_ovs);
    assert_eq!((bond.bond, bond.mtu_bytes), (None, Some(9000)));
    assert!(interface(OVS, "vmbr0").is_ovs);
    assert_eq!(vlan(OVS, "mgmt.5"), None);
}

#[test]
fn parses_short_sdn_stanzas() {
    assert_eq!(interface(SDN, "vxlan_vnet1").mtu_bytes, Some(1450));
    let bridge = interface(SDN, "vnet1").bridge.unwrap();
    assert_eq!(bridge.ports, ["vxlan_vnet1"]);
}

#[test]
fn second_file_extends_the_first() {
    let mut configuration = read("auto vnet1\niface vmbr0 inet manual\n mtu 9000\n");
    let parsed = parse_onto(
        &mut configuration,
        "etc/network/interfaces.d/x",
        "iface vnet1\n mtu 1450\niface vmbr0 inet6 manual\n mtu 1500\n",
    );
    assert_eq!(parsed.unwrap().bad_lines, []);
    assert_eq!(names(&configuration), ["vnet1", "vmbr0"]);
    assert!(configuration.interface("vnet1").unwrap().auto);
    let vmbr0 = configuration.interface("vmbr0").unwrap();
    assert_eq!(vmbr0.mtu_bytes, Some(9000));
    assert_eq!(configuration.files[1], "etc/network/interfaces.d/x");
    let before = configuration.clone();
    assert!(parse_onto(&mut configuration, "x", "<html>").is_err());
    assert_eq!(configuration, before);
}

#[test]
fn blank_line_does_not_end_a_stanza() {
    let text = "iface a inet static\n address 10.0.0.1/8\n\n# storage\nmtu 9000\n";
    assert_eq!(interface(text, "a").mtu_bytes, Some(9000));
}

#[test]
fn ifupdown_only_keywords_create_no_interface() {
    let text = "no-auto-down lo\nmapping eth0 eth1\n script /bin/which\n map HOME eth0-home\n\
                source-directory interfaces.d\nallow-hotplug eth0 eth1\n\
                iface eth0-home inet static inherits eth0\n address 10.0.0.1\n";
    let configuration = read(text);
    assert!(configuration.sources[0].directory);
    assert_eq!(names(&configuration), ["eth0", "eth1", "eth0-home"]);
    let eth1 = configuration.interface("eth1").unwrap();
    assert!(!eth1.auto && !eth1.has_stanza);
}

#[test]
fn bridge_vlan_stanza_creates_no_interface() {
    let text = "iface br\n bridge-ports eno1\nvlan br.5\n mtu 9000\n";
    let configuration = read(text);
    assert_eq!(names(&configuration), ["br"]);
    assert_eq!(configuration.interfaces[0].mtu_bytes, None);
}

#[test]
fn accepts_long_alternative_names() {
    let name = "enx-left-port-of-switch-a-17";
    assert_eq!(
        interface(&format!("iface {name} inet manual"), name).name,
        name
    );
}

#[test]
fn bad_value_does_not_affect_other_options() {
    let text = "iface vmbr0 inet static\n mtu big\n bridge-ports eno1\n";
    let configuration = check_bad(text, 2, &expect!["the MTU is not a number"]);
    let vmbr0 = configuration.interface("vmbr0").unwrap();
    assert_eq!(vmbr0.mtu_bytes, None);
    assert_eq!(vmbr0.bridge.as_ref().unwrap().ports, ["eno1"]);

    let vids = check_bad(
        "iface b\n bridge-vids 2 9999 10-20,30\n",
        2,
        &expect!["it is not a VLAN id: 1 to 4094"],
    );
    assert_eq!(vids.interface("b").unwrap().vids.len(), 3);

    check_bad(
        "iface b\n bridge-vids 20-10\n",
        2,
        &expect!["the range ends before it begins"],
    );
    let commented = check_bad(
        "iface b\n bridge-ports en7 # uplink to sw 2\n",
        2,
        &expect!["a comment cannot follow a value: ifupdown reads it as part of the value"],
    );
    let bridge = commented.interface("b").unwrap().bridge.as_ref().unwrap();
    assert_eq!(bridge.ports, ["en7"]);

    check_bad(
        "iface b\n gateway\n",
        2,
        &expect!["the option has no value"],
    );
    check_bad(
        "iface b\n address ten\n",
        2,
        &expect!["it is not an IP address"],
    );
    check_bad(
        "iface b.5000\n mtu 9000\n",
        1,
        &expect!["the number after the dot is not a VLAN id: 1 to 4094"],
    );
    check_bad(
        "auto\niface b\n",
        1,
        &expect!["the keyword has no argument"],
    );
    check_bad(
        "iface b\n%for i in range(9):\n",
        2,
        &expect!["it is for a template engine, which only ifupdown2 runs"],
    );
}

#[test]
fn options_after_invalid_iface_are_ignored() {
    let configuration = check_bad(
        "iface a\n mtu 1500\niface\n mtu 9000\n",
        3,
        &expect!["the keyword has no argument"],
    );
    assert_eq!(configuration.interface("a").unwrap().mtu_bytes, Some(1500));
    assert_eq!(configuration.interfaces.len(), 1);
}

#[test]
fn whitespace_does_not_matter() {
    let expected = read(PVE);
    assert_eq!(read(&PVE.replace('\n', "\r\n")), expected);
    assert_eq!(read(&PVE.replace('\t', "      ")), expected);
    assert_eq!(read(PVE.trim_end()), expected);
    let indented: String = PVE.lines().map(|line| format!("   {line}\n")).collect();
    assert_eq!(read(&indented), expected);
}

#[test]
fn truncated_file_keeps_earlier_stanzas() {
    let half: String = PVE.chars().take(400).collect();
    let parsed = parse(FILE, &half).unwrap();
    assert!(parsed.value.interface("eno2").is_some());
}

#[test]
fn accepts_comments_but_not_empty_or_unrelated_text() {
    assert_eq!(names(&read("#version:3\n")), Vec::<&str>::new());
    assert_eq!(parse(FILE, " \r\n"), Err(Unreadable::Empty));
    assert!(matches!(
        parse(FILE, "total 44\n"),
        Err(Unreadable::Foreign { .. })
    ));
}
