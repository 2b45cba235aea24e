//! Changed options in the network files of pve-02, of which a comparison of paths shows nothing.

use super::changes::edited;
use super::*;
use facts::network::interfaces::LastApplied;

fn lacp() -> String {
    TRUNK.replace("{mode}", LACP)
}

fn pending(fixture: &ClusterFixture, before: &str, after: &str) -> ClusterFixture {
    let mut fixture = fixture.clone();
    fixture.edit("pve-02", |report| {
        let files = value(&mut report.interfaces);
        files.current = Some(configuration(before, 2));
        files.pending = Some(configuration(after, 2));
    });
    fixture
}

fn in_place(fixture: &ClusterFixture, before: LastApplied, after: &str) -> ClusterFixture {
    let mut current = configuration(after, 2);
    current.last_applied = before;

    let mut fixture = fixture.clone();
    fixture.edit("pve-02", |report| {
        value(&mut report.interfaces).current = Some(current)
    });
    fixture
}

/// Judges a reboot with a pending change, and checks that an edit in place gets the same answer.
#[track_caller]
fn judge(fixture: &ClusterFixture, before: &str, after: &str) -> Verdict {
    let verdict = reboot(&pending(fixture, before, after), "pve-02");

    let earlier = LastApplied::Earlier(Box::new(configuration(before, 2)));
    let by_hand = reboot(&in_place(fixture, earlier, after), "pve-02");
    assert_eq!(by_hand.answer, verdict.answer, "{after}");
    verdict
}

/// Adds an option to a stanza. It comes first, so it wins over an existing one.
fn with_option(text: &str, interface: &str, option: &str) -> String {
    let head = format!("iface {interface} ");
    let line = text.lines().find(|line| line.starts_with(&head)).unwrap();
    text.replace(line, &format!("{line}\n {option}"))
}

fn table(fixture: &ClusterFixture, text: &str, options: &[(&str, &str)]) -> String {
    let mut table = String::new();
    for (interface, option) in options {
        let verdict = judge(fixture, text, &with_option(text, interface, option));
        assert_ne!(verdict.answer, Answer::Go, "{option}");
        table += &format!(
            "{}: {}\n",
            verdict.answer,
            verdict.reasons[0].news.cause.clone()
        );
    }
    table
}

#[test]
fn risky_options_are_quoted() {
    let options = [
        ("bond0.40", "address 10.40.0.200/24"),
        ("vmbr0", "address 10.10.0.254/24"),
        ("bond0.40", "vlan-protocol 802.1ad"),
        ("vmbr0", "bridge-vlan-protocol 802.1AD"),
        ("vmbr0", "hwaddress ether 02:00:00:00:03:01"),
        ("bond0.40", "gateway 10.40.0.1"),
        ("bond0", "bond-miimon 0"),
        ("vmbr0", "bridge-stp on"),
        ("vmbr0", "address 10.40.0.77/24"),
        ("bond0", "bond-miimon 60000"),
        ("bond0", "bond-min-links 2"),
        ("bond0", "bond-ad-actor-system 02:00:00:00:00:01"),
        ("vmbr0", "bridge-stp perhaps"),
        ("vmbr0", "never_seen_before 7"),
        ("vmbr0", "post-up iptables -P INPUT DROP"),
        ("vmbr0", "post-up ip link set nic0 down"),
        ("vmbr0", "pre-up TOKEN=hunter2 /root/login"),
        ("vmbr0", "wpa-psk hunter2"),
    ];
    let table = table(&trunk(LACP), &lacp(), &options);
    assert!(!table.contains("hunter2"));
    expect![[r#"
        NO-GO: its pending change has `address 10.40.0.200/24` for bond0.40, so 10.40.0.200 is in use already
        NO-GO: its pending change has `address 10.10.0.254/24` for vmbr0, so 10.10.0.254 is in use already
        NO-GO: its pending change has `vlan-protocol 802.1ad` for bond0.40, so bond0.40 changes its VLAN protocol
        NO-GO: its pending change has `bridge-vlan-protocol 802.1AD` for vmbr0, so vmbr0 changes its VLAN protocol
        WARN: in its pending change, `hwaddress ether 02:00:00:00:03:01` on vmbr0 has an unknown effect
        WARN: in its pending change, `gateway 10.40.0.1` on bond0.40 competes with another route
        WARN: in its pending change, `bond-miimon 0` on bond0 hides a dead port from the bond
        WARN: in its pending change, `bridge-stp on` on vmbr0 can block a port or make a loop
        WARN: in its pending change, `address 10.40.0.77/24` on vmbr0 competes with another route
        WARN: in its pending change, `bond-miimon 60000` on bond0 has an unknown effect
        WARN: in its pending change, `bond-min-links 2` on bond0 has an unknown effect
        WARN: in its pending change, `bond-ad-actor-system 02:00:00:00:00:01` on bond0 has an unknown effect
        WARN: in its pending change, `bridge-stp perhaps` on vmbr0 has an unknown effect
        WARN: in its pending change, `never-seen-before 7` on vmbr0 has an unknown effect
        WARN: in its pending change, `post-up iptables ...` on vmbr0 has an unknown effect
        WARN: in its pending change, `post-up ip ...` on vmbr0 has an unknown effect
        WARN: in its pending change, `pre-up ...` on vmbr0 has an unknown effect
        WARN: in its pending change, `wpa-psk ...` on vmbr0 has an unknown effect
    "#]].assert_eq(&table);
}

#[test]
fn other_layouts_warn_too() {
    let standby = TRUNK.replace("{mode}", ACTIVE_BACKUP);
    let xor = TRUNK.replace("{mode}", "bond-mode balance-xor");
    let ovs = [
        ("bond0", "ovs_options vlan_mode=native-tagged"),
        ("bond0", "ovs_extra del-port vmbr0 bond0"),
    ];
    let guests = [("vmbr1", "mtu 1400"), ("vmbr1", "bridge-pvid 31")];

    let tables = [
        table(
            &trunk(ACTIVE_BACKUP),
            &standby,
            &[("bond0", "bond-primary nic1")],
        ),
        table(
            &trunk("bond-mode balance-xor"),
            &xor,
            &[("bond0", "bond-mode 0")],
        ),
        table(&open_vswitch(), OPEN_VSWITCH, &ovs),
        table(&separate(), &format!("{STOCK}{SEPARATE}"), &guests),
    ];
    expect![[r#"
        WARN: in its pending change, `bond-primary nic1` on bond0 moves the traffic to a standby port
        WARN: in its pending change, `bond-mode balance-rr` on bond0 has an unknown effect
        WARN: in its pending change, `ovs-options vlan_mode=native-tagged` on bond0 has an unknown effect
        WARN: in its pending change, `ovs-extra ...` on bond0 has an unknown effect
        WARN: its pending change has `mtu 1400` for vmbr1, so the MTU is 1400 instead of 1500, unlike on the other nodes
        WARN: in its pending change, `bridge-pvid 31` on vmbr1 has an unknown effect
    "#]]
    .assert_eq(&tables.concat());
}

/// The parser does not record these keys, so the prediction alone has to notice their harm.
#[test]
fn every_judged_key_can_refuse() {
    let (fixture, text) = (trunk(LACP), lacp());
    for (old, new) in [
        ("10.20.0.{n}/24", "10.20.0.5{n}/24"),
        ("10.40.0.{n}/24", "10.40.0.{n}\n netmask 255.255.255.240"),
        ("10.40.0.{n}/24", "10.40.0.{n}\n pointopoint 10.40.0.9"),
        ("gateway 10.10.0.254", "gateway 10.10.0.99"),
        ("mtu 9000", "mtu 1500"),
        ("bridge-ports bond0", "bridge-ports nic2"),
        ("bridge-vids 20 30 31", "bridge-trunk 20"),
        ("bond-slaves nic0 nic1", "slaves nic0"),
        ("bond-slaves nic0 nic1", "bond-ports nic0"),
        ("auto vmbr0", "iface nic2\n bond-master bond0\nauto vmbr0"),
        ("10.40.0.{n}/24", "10.40.0.{n}/24\n vlan-id 41"),
        ("10.40.0.{n}/24", "10.40.0.{n}/24\n vlan-raw-device nic2"),
        ("10.40.0.{n}/24", "10.40.0.{n}/24\n link-down yes"),
        (
            "mtu 1500",
            "mtu 1500\n up ip route add 10.40.0.200 via 10.10.0.9",
        ),
    ] {
        let after = edited(&text, &[(old, new)]);
        let verdict = reboot(&pending(&fixture, &text, &after), "pve-02");
        assert_ne!(verdict.answer, Answer::Go, "{new}");
    }

    let fixture = open_vswitch();
    for (old, new) in [
        ("ovs_bonds nic0 nic1", "ovs_bonds nic0"),
        ("OVSBond\n ovs_bridge vmbr0", "OVSBond\n ovs_bridge vmbr1"),
        ("OVSIntPort", "OVSPort"),
        ("tag=20", "tag=21"),
        ("tag=20", "tag=20\n ovs_mtu 1200"),
        ("active-backup", "active-backup trunks=99"),
        ("active-backup", "active-backup lacp=active"),
    ] {
        let after = edited(OPEN_VSWITCH, &[(old, new)]);
        let verdict = reboot(&pending(&fixture, OPEN_VSWITCH, &after), "pve-02");
        assert_ne!(verdict.answer, Answer::Go, "{new}");
    }
}

#[test]
fn reload_cuts_off_tagged_guests_of_an_unaware_bridge() {
    let after = edited(&lacp(), &[(" bridge-vlan-aware yes\n", "")]);
    let fixture = pending(&trunk(LACP), &lacp(), &after);

    let reload = judged(&fixture, &["pve-02"], Action::Network);
    expect(&reload, Answer::NoGo, ReasonKind::NetworkWaits);
    expect!["pve-02 might lose guest VLAN 30 on vmbr0 by a reboot or reload: its pending change lacks `bridge-vlan-aware yes` for vmbr0, so vmbr0 is no longer VLAN-aware, and running guests lose their tag"].assert_eq(&reload.summary);
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Warn);
}

#[test]
fn only_a_change_of_an_unknown_option_counts() {
    let fixture = trunk(LACP);
    let hook = "post-up ethtool -K nic0 tso off";
    let before = with_option(&lacp(), "vmbr0", &format!("{hook}\n bridge-mcsnoop 0"));

    let mut lines = Vec::new();
    for edit in [
        ("bridge-mcsnoop 0", "# Reviewed.\n bridge_mcsnoop   0"),
        ("bridge-mcsnoop 0", "bridge-mcsnoop 1"),
        ("bridge-mcsnoop 0", ""),
        ("tso off", "tso on"),
    ] {
        let verdict = judge(&fixture, &before, &edited(&before, &[edit]));
        lines.push(format!("{}: {}", verdict.answer, verdict.summary));
    }
    expect![[r#"
        GO: 2 of 3 votes remain, 2 needed
        WARN: pve-02 might lose a network by a reboot or reload: in its pending change, `bridge-mcsnoop 1` on vmbr0 has an unknown effect
        WARN: pve-02 might lose a network by a reboot or reload: in its pending change, removing `bridge-mcsnoop 0` from vmbr0 has an unknown effect
        WARN: pve-02 might lose a network by a reboot or reload: in its pending change, `post-up ethtool ...` on vmbr0 has an unknown effect"#]].assert_eq(&lines.join("\n"));
}

#[test]
fn harmless_edits_get_go() {
    let (fixture, text) = (trunk(LACP), lacp());
    let (first, rest) = text.split_at(text.find("auto vmbr0").unwrap());
    let bridge = "auto vmbr7\niface vmbr7 inet static\n address 10.77.0.1/24\n bridge-ports none\n \
                  bridge-stp on\n bridge-fd 2\n";
    let vlan = "auto vlan50\niface vlan50\n vlan-raw-device bond0\n vlan-protocol 802.1q\n";
    let unused = "iface nic3 inet dhcp\n link-speed 100\n";
    let by_gui = [
        (
            "bond-miimon 100",
            "bond-miimon 100\n bond-xmit-hash-policy layer3+4",
        ),
        (
            "bridge-ports bond0",
            "bridge_ports bond0\n bridge-stp off\n bridge-fd 0",
        ),
        ("802.3ad", "4"),
        (
            "10.40.0.{n}/24",
            "10.40.0.{n}\n netmask 255.255.255.0\n vlan-id 40",
        ),
    ];

    for after in [
        format!("{rest}{first}"),
        format!("{text}{bridge}{vlan}{unused}"),
        format!(
            "auto lo\niface lo inet loopback\n{}",
            edited(&text, &by_gui)
        ),
        with_option(&text, "vmbr0", "alias Guests\n dns-nameservers 10.10.0.53"),
        with_option(&text, "vmbr0", "up ip route add 10.99.0.0/24 via 10.10.0.9"),
        with_option(&text, "vmbr0", "post-down iptables -t nat -F"),
        with_option(&text, "bond0", "bond-miimon 200"),
    ] {
        let verdict = judge(&fixture, &text, &after);
        assert_eq!(verdict.answer, Answer::Go, "{}", verdict.sentence());
    }
}

#[test]
fn pinning_the_present_hardware_address_gets_go() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-02", |report| {
        link(report, "vmbr0").mac = Some(mac(OUTSIDE))
    });

    let after = with_option(&lacp(), "vmbr0", &format!("hwaddress {OUTSIDE}"));
    assert_eq!(judge(&fixture, &lacp(), &after).answer, Answer::Go);
}

#[test]
fn unseen_edit_is_compared_with_the_running_network() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-02", |report| {
        link(report, "vmbr0").mac = Some(mac(OUTSIDE))
    });

    for (interface, option, answer) in [
        ("vmbr0", "hwaddress 02:00:00:00:03:01", Answer::Warn),
        ("vmbr0", "bridge-stp on", Answer::Warn),
        ("bond0", "bond-miimon 0", Answer::Warn),
        ("vmbr0", "bridge-mcsnoop 0", Answer::Go),
    ] {
        let after = with_option(&lacp(), interface, option);
        let verdict = reboot(&in_place(&fixture, LastApplied::Unknown, &after), "pve-02");
        assert_eq!(verdict.answer, answer, "{option}");
        if answer == Answer::Go {
            assert!(
                verdict
                    .not_checked
                    .join("; ")
                    .contains("network files of pve-02")
            );
        }
    }
}
