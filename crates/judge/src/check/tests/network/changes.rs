//! Changes to the network files of pve-02.

use super::*;
use crate::check::tests::guests::migrating;
use crate::testing::boot::healthy_kernels;
use facts::network::active_tests::Delivery;
use facts::proxmox::packages::Packages;
use facts::system::kernel::{Loader, Naming};
use health::cluster::tested_testing::{bad_end, set_echoes};

#[track_caller]
pub(super) fn edited(text: &str, edits: &[(&str, &str)]) -> String {
    let mut text = text.to_owned();
    for (old, new) in edits {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    text
}

/// Returns the answer for a pending change, and checks that a hand-edited file gets the same one.
#[track_caller]
fn judge(mut fixture: ClusterFixture, text: &str, edits: &[(&str, &str)]) -> (Answer, String) {
    let edited = edited(text, edits);
    fixture.edit("pve-02", |report| {
        value(&mut report.interfaces).pending = Some(configuration(&edited, 2))
    });
    let verdict = judged(&fixture, &["pve-02"], Action::Network);
    let mut kinds = verdict.reasons.iter().map(|reason| reason.kind);
    assert!(kinds.any(|kind| kind == ReasonKind::NetworkUndo));

    fixture.edit("pve-02", |report| {
        let files = value(&mut report.interfaces);
        files.current = files.pending.take();
    });
    let by_hand = reboot(&fixture, "pve-02");
    assert_eq!(
        by_hand.answer,
        verdict.answer,
        "{}\n{}",
        by_hand.sentence(),
        verdict.sentence()
    );
    (verdict.answer, verdict.summary)
}

#[track_caller]
fn on_trunk(edits: &[(&str, &str)]) -> (Answer, String) {
    judge(trunk(LACP), &TRUNK.replace("{mode}", LACP), edits)
}

#[test]
fn harmless_changes_get_go() {
    for edit in [
        ("auto vmbr0", "# Guests.\nauto vmbr0"),
        (
            "auto bond0.40",
            "auto bond0.50\niface bond0.50 inet manual\nauto bond0.40",
        ),
        ("20 30 31", "30 40-50"),
        ("bond-lacp-rate 1", "bond-lacp-rate 0"),
        (
            "iface bond0.40 inet static",
            "iface bond0.40 inet static\n address 10.41.0.2/24",
        ),
    ] {
        let (answer, why) = on_trunk(&[edit]);
        assert_eq!(answer, Answer::Go, "{edit:?}: {why}");
    }
}

/// Judges an edit on a site whose guests are in a VXLAN or EVPN zone, over a card of its own.
#[track_caller]
fn on_overlay(is_evpn: bool, edit: (&str, &str)) -> (Answer, String) {
    let mut tunnel = VXLAN.replace("nic2", "nic1").replace("10.40.", "10.70.");
    if is_evpn {
        let lines = tunnel.lines().filter(|line| !line.contains("remoteip"));
        tunnel = Vec::from_iter(lines).join("\n") + "\n";
        tunnel = tunnel.replace("id 10", "id 10\n vxlan-local-tunnelip 10.70.0.{n}");
    }
    let storage = "auto nic2\niface nic2 inet static\n address 10.40.0.{n}/24\n";
    let text = format!("{STOCK}{storage}{tunnel}");

    let mut fixture = layout(3, &text, &["10.10.0"], &["sw-m", "sw-c", "sw-s"]);
    fixture.edit_all(|_, report| card(report).bridge = Some("net".to_owned()));
    judge(fixture, &text, &[edit])
}

#[test]
fn underlay_needs_room_for_the_headers_of_a_tunnel() {
    for is_evpn in [false, true] {
        let (answer, why) = on_overlay(is_evpn, ("mtu 9000", "mtu 1500"));
        assert_eq!(answer, Answer::NoGo, "{why}");
        assert!(why.contains("the MTU is 1450 instead of 1500"), "{why}");

        let (answer, why) = on_overlay(is_evpn, ("mtu 9000", "mtu 1550"));
        assert_eq!(answer, Answer::Go, "{why}");
    }
}

#[test]
fn tunnel_that_loses_its_underlay_gets_no_go_ahead() {
    for is_evpn in [false, true] {
        for edit in [("address 10.70.", "address 10.71."), ("auto nic1", "")] {
            let (answer, why) = on_overlay(is_evpn, edit);
            assert_ne!(answer, Answer::Go, "{edit:?}: {why}");
        }
    }
}

#[test]
fn changes_that_break_a_need_are_refused() {
    let edits = [
        ("bond0.20", "bond0.120"),
        ("10.20.0.{n}", "10.20.0.5{n}"),
        ("20 30 31", "50"),
        ("bond0.40", "bond0.41"),
        ("mtu 9000", "mtu 1500"),
        ("10.40.0.{n}", "10.40.0.{next}"),
        ("802.3ad", "balance-rr"),
        ("auto vmbr0\n", ""),
        ("nic0 nic1", "nic8 nic9"),
        (" gateway 10.10.0.254\n", ""),
        ("auto bond0.40\n", ""),
    ];
    let summaries = edits.map(|edit| {
        let (answer, why) = on_trunk(&[edit]);
        assert_eq!(answer, Answer::NoGo, "{edit:?}: {why}");
        why
    });
    expect![[r#"
        pve-02 would lose corosync link 0 by a reboot or reload: its pending change has `iface bond0.120`, so the traffic is in VLAN 120, unlike on the other nodes
        pve-02 would lose corosync link 0 by a reboot or reload: its pending change has `address 10.20.0.52/24` for bond0.20, so address 10.20.0.2 is missing
        pve-02 would lose guest VLAN 30 on vmbr0 by a reboot or reload: its pending change has `bridge-vids 50` for vmbr0, so bond0 does not carry VLAN 30
        pve-02 would lose storage nas by a reboot or reload: its pending change has `iface bond0.41`, so the traffic is in VLAN 41, unlike on the other nodes
        pve-02 would lose storage nas by a reboot or reload: its pending change has `mtu 1500` for bond0, so the MTU is 1500 instead of 9000, unlike on the other nodes
        pve-02 would lose a network by a reboot or reload: its pending change has `address 10.40.0.3/24` for bond0.40, but 10.40.0.3 belongs to pve-03
        pve-02 would lose storage nas and 6 more by a reboot or reload: its pending change has `bond-mode balance-rr` for bond0, so LACP is off, although the switch expects it
        pve-02 would lose guest VLAN 30 on vmbr0 by a reboot or reload: its pending change lacks `auto vmbr0`, so vmbr0 is missing
        pve-02 would lose storage nas and 6 more by a reboot or reload: its pending change has `bond-slaves nic8 nic9` for bond0, but nic8 does not exist
        pve-02 would lose the gateway by a reboot or reload: its pending change lacks `gateway 10.10.0.254` for vmbr0, so there is no route
        pve-02 would lose storage nas by a reboot or reload: its pending change lacks `auto bond0.40`, so the traffic goes to router 10.10.0.254, unlike on the other nodes"#]].assert_eq(&summaries.join("\n"));
}

#[test]
fn untried_paths_and_lost_redundancy_warn() {
    for edit in [
        ("nic0 nic1", "nic0"),
        ("gateway 10.10.0.254", "gateway 10.10.0.99"),
    ] {
        let (answer, why) = on_trunk(&[edit]);
        assert_eq!(answer, Answer::Warn, "{edit:?}: {why}");
    }
    let (answer, why) = judge(
        separate(),
        &format!("{STOCK}{SEPARATE}"),
        &[("10.20.0.{n}", "10.20.0.5{n}")],
    );
    assert_eq!(answer, Answer::Warn, "{why}");
}

#[test]
fn stopped_guest_needs_its_network_only_if_it_starts_at_boot() {
    let change = |onboot, edit| {
        let mut fixture = trunk(LACP);
        fixture.edit("pve-02", |report| {
            let guest = &mut value(&mut report.guests).here[0];
            guest.running = Some(false);
            guest.config.as_mut().unwrap().onboot = onboot;
        });
        assert_eq!(alarms(&fixture), "");
        judge(fixture, &TRUNK.replace("{mode}", LACP), &[edit])
    };
    let (answer, why) = change(true, ("20 30 31", "20 31"));
    expect!["WARN: pve-02 might lose guest VLAN 30 on vmbr0 by a reboot or reload: its pending change has `bridge-vids 20 31` for vmbr0, so bond0 does not carry VLAN 30"].assert_eq(&format!("{answer}: {why}"));
    assert_eq!(change(false, ("20 30 31", "20 31")).0, Answer::Go);
    assert_eq!(change(true, ("20 30 31", "20 30")).0, Answer::Go);
}

#[test]
fn regrouped_ports_warn() {
    let standby = TRUNK.replace("{mode}", ACTIVE_BACKUP);
    let results = [
        judge(stock(3), STOCK, &[("ports nic0", "ports nic0 nic1")]),
        on_trunk(&[("nic0 nic1", "nic0 nic2")]),
        judge(
            trunk(ACTIVE_BACKUP),
            &standby,
            &[("active-backup", "balance-rr")],
        ),
    ];
    let lines = results.map(|(answer, why)| format!("{answer}: {why}"));
    expect![[r#"
        WARN: pve-02 might lose storage nas and 6 more by a reboot or reload: its pending change has `bridge-ports nic0 nic1` for vmbr0, so a bridge without spanning tree joins nic0 and nic1, which can make a loop
        WARN: pve-02 might lose storage nas and 6 more by a reboot or reload: its pending change has `bond-slaves nic0 nic2` for bond0, so the traffic uses nic2 for the first time
        WARN: pve-02 might lose storage nas and 6 more by a reboot or reload: its pending change has `bond-mode balance-rr` for bond0, so bond0 has another mode, which must suit the switches"#]].assert_eq(&lines.join("\n"));
}

#[test]
fn uplink_must_keep_the_untagged_traffic_of_the_node() {
    for option in ["bridge-pvid 31", "bridge-allow-untagged no"] {
        let stanza = format!("bond-miimon 100\n {option}");
        let (answer, why) = on_trunk(&[("bond-miimon 100", &stanza)]);
        assert_eq!(answer, Answer::NoGo, "{option}: {why}");
    }
}

#[test]
fn storage_that_was_mounted_by_hand_might_use_any_address() {
    let change = |edit| judge(with_manual_mount(), &format!("{STOCK}{SEPARATE}"), &[edit]);
    let (answer, why) = change(("auto nic2\n", ""));
    expect!["WARN: pve-02 might lose storage nas by a reboot or reload: its pending change lacks `auto nic2`, so nic2 changes, and the traffic might use it"].assert_eq(&format!("{answer}: {why}"));
    assert_eq!(change(("auto nic2", "# Storage.\nauto nic2")).0, Answer::Go);
}

#[test]
fn pinned_names_need_a_boot() {
    let layouts = [
        (separate(), format!("{STOCK}{SEPARATE}")),
        (trunk(LACP), TRUNK.replace("{mode}", LACP)),
    ];
    for (mut fixture, text) in layouts {
        let text = format!(
            "iface nic0 inet manual\niface nic1 inet manual\niface nic3 inet manual\n{text}"
        );
        fixture.edit("pve-02", |report| {
            let pinned = configuration(&text.replace("nic", "lan"), 2);
            value(&mut report.interfaces).pending = Some(pinned);
        });
        assert_eq!(reboot(&fixture, "pve-02").answer, Answer::NoGo);
        let mut kernels = healthy_kernels();
        kernels.loader = Loader::default();
        for (number, card) in kernels.cards.iter_mut().enumerate() {
            card.name = iface(&format!("nic{number}"));
            card.naming = Naming::LinkFile(format!("lan{number}"));
        }
        fixture.edit("pve-02", |report| {
            value(&mut report.boot).kernels = Some(Box::new(kernels));
        });
        let verdict = reboot(&fixture, "pve-02");
        assert_eq!(verdict.answer, Answer::Go, "{}", verdict.sentence());
        expect(
            &judged(&fixture, &["pve-02"], Action::Network),
            Answer::NoGo,
            ReasonKind::NetworkWaits,
        );
    }
}

/// Debian 12's ifupdown2 answers "bridge port old0 does not exist" for an alternative name.
#[test]
fn alternative_names_work_only_since_proxmox_9() {
    let mut fixture = trunk(LACP);
    let text = TRUNK.replace("{mode}", LACP);
    for (version, expected) in [("9.0.3", Answer::Go), ("8.4.1", Answer::NoGo)] {
        fixture.edit_all(|_, report| {
            report.packages = known(Packages {
                manager_version: Some(version.to_owned()),
                unsettled: Some(Vec::new()),
                ..Packages::default()
            });
            for link in value(&mut report.links) {
                let number = link.name.as_str().strip_prefix("nic");
                link.altnames = Vec::from_iter(number.map(|it| format!("lan{it}")));
            }
        });
        let (answer, why) = judge(fixture.clone(), &text, &[("nic0 nic1", "lan0 lan1")]);
        assert_eq!(answer, expected, "{version}: {why}");
    }
}

fn swap_cards(fixture: ClusterFixture) -> (Answer, String) {
    let swap = [("nic2", "nic-"), ("nic3", "nic2"), ("nic-", "nic3")];
    judge(fixture, &format!("{STOCK}{SEPARATE}"), &swap)
}

#[test]
fn swapped_cards_are_refused() {
    let (answer, why) = swap_cards(separate());
    assert_eq!(answer, Answer::NoGo, "{why}");
}

#[test]
fn swapped_cards_are_refused_after_lldp_has_expired() {
    let mut fixture = separate();
    fixture.edit_all(|_, report| {
        let silent = [Some(iface("nic2")), Some(iface("nic3"))];
        value(&mut report.lldp).retain(|neighbour| !silent.contains(&neighbour.interface));
    });

    let (answer, why) = swap_cards(fixture);
    assert_eq!(answer, Answer::NoGo, "{why}");
}

#[test]
fn move_to_a_port_that_fails_its_tests_is_refused() {
    let mut fixture = separate();
    fixture.edit_all(|_, report| value(&mut report.lldp).clear());
    fixture.restart_collector();
    set_echoes(&mut fixture, "10.40.0", bad_end(2, Delivery::Lost));

    let (answer, why) = swap_cards(fixture);
    assert_eq!(answer, Answer::NoGo, "{why}");
    assert!(why.contains("test packets are lost on nic2"), "{why}");
}

#[test]
fn change_that_follows_the_other_nodes_is_a_repair() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-02", |report| {
        link(report, "bond0.40").mtu_bytes = Some(1_500)
    });
    let (answer, why) = judge(fixture, &TRUNK.replace("{mode}", LACP), &[]);
    assert_eq!(answer, Answer::Go, "{why}");
}

const ALL: [&str; 3] = ["pve-01", "pve-02", "pve-03"];

/// Prepares the same edit on all nodes of a cluster with HA.
fn prepared(edit: (&str, &str)) -> ClusterFixture {
    let text = edited(&TRUNK.replace("{mode}", LACP), &[edit]);
    let mut fixture = migrating(trunk(LACP));
    for (node, number) in ALL.into_iter().zip(1..) {
        fixture.edit(node, |report| {
            value(&mut report.interfaces).pending = Some(configuration(&text, number))
        });
    }
    fixture
}

#[test]
fn only_a_change_that_can_interrupt_counts_as_an_outage() {
    use Answer::{Go, NoGo, Warn};

    let vlan = "auto bond0.50\niface bond0.50 inet static\n address 10.50.0.{n}/24\nauto bond0.40";
    let same_address = vlan.replace("{n}", "1");
    for (edit, expected) in [
        (("20 30 31", "20 30 31 50"), [Go, Go]),
        (("auto bond0.40", vlan), [Go, Go]),
        (("auto bond0.40", &same_address), [Go, Warn]),
        (("bond-lacp-rate 1", "bond-lacp-rate 0"), [Warn, NoGo]),
        (("mtu 9000", "mtu 9100"), [Warn, NoGo]),
        (("nic0 nic1", "nic0"), [Warn, NoGo]),
        (("20 30 31", "50"), [NoGo, NoGo]),
    ] {
        let fixture = prepared(edit);
        for (nodes, answer) in [&ALL[..1], &ALL].into_iter().zip(expected) {
            let verdict = judged(&fixture, nodes, Action::Network);
            assert_eq!(verdict.answer, answer, "{edit:?}: {}", verdict.sentence());
        }
    }
}

#[test]
fn added_vlan_costs_no_vote() {
    let verdict = judged(&prepared(("30 31", "30 31 50")), &ALL, Action::Network);
    expect!["GO - safe to change the network of pve-01, pve-02 and pve-03: 3 of 3 votes remain, 2 needed"].assert_eq(&verdict.sentence());
}

#[test]
fn unchanged_hook_runs_again() {
    let mut fixture = prepared(("30 31", "30 31\n post-up systemctl restart frr"));
    fixture.edit_all(|_, report| {
        let files = value(&mut report.interfaces);
        files.current = files.pending.clone();
    });
    expect(
        &judged(&fixture, &ALL, Action::Network),
        Answer::NoGo,
        ReasonKind::VotesShort,
    );
}

#[test]
fn reload_of_all_nodes_finds_a_forgotten_file() {
    let mut fixture = migrating(trunk(LACP));
    expect(
        &judged(&fixture, &ALL, Action::Network),
        Answer::Warn,
        ReasonKind::NetworkWaits,
    );

    let text = edited(TRUNK, &[("{mode}", LACP), ("20 30 31", "50")]);
    fixture.edit("pve-02", |report| {
        value(&mut report.interfaces).pending = Some(configuration(&text, 2))
    });
    expect(
        &judged(&fixture, &ALL, Action::Network),
        Answer::NoGo,
        ReasonKind::WouldNotReturn,
    );
}
