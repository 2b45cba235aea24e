use facts::corosync::cmap::RECENT_LOSS;
use facts::network::active_tests::{Delivery, Echo};
use facts::report::Family;

use super::*;
use crate::description::Port;
use crate::event::Event;

fn simulate(description: &str) -> Simulator {
    Simulator::new(Site::parse(description).unwrap(), "lab", 0).unwrap()
}

fn advance(simulator: &mut Simulator, seconds: u64) {
    let end_ms = simulator.now_ms() + seconds * 1_000;
    simulator.advance_to(end_ms).unwrap();
}

fn quorate_nodes(simulator: &Simulator) -> Vec<usize> {
    let nodes = simulator.site.nodes();
    Vec::from_iter(
        nodes
            .filter(|node| simulator.is_quorate(*node))
            .map(|node| node.0),
    )
}

#[test]
fn every_site_works() {
    for site in Site::load_all().unwrap() {
        let name = site.name.clone();
        let mut simulator = Simulator::new(site, "lab", 0).unwrap();
        // The last timer is the one after which an active port has proof of its own.
        advance(&mut simulator, 360);
        assert_eq!(simulator.next_change_ms(), u64::MAX, "{name}");

        let mut links = simulator.ring.links.values();
        assert!(links.all(|knet| knet.is_up.value), "{name}");
        for node in simulator.site.nodes() {
            assert!(simulator.is_quorate(node), "{name}: {node}");
            for server in &simulator.files.servers {
                assert!(simulator.paths.passes(node, *server), "{name}: {server}");
            }
        }
    }
}

#[test]
fn reports_are_complete() {
    let optional = [Family::Bonds, Family::Lldp, Family::Ovs, Family::Ceph];
    for site in Site::load_all().unwrap() {
        let simulator = Simulator::new(site, "lab", 0).unwrap();
        for (family, state) in simulator.report(Node(2)).unwrap().read_states() {
            let is_missing = state.is_absent() && optional.contains(&family);
            assert!(state.known || is_missing, "{family:?}");
        }
    }
}

#[test]
fn trial_events_are_played_or_refused() {
    for name in ["mlag", "separate", "sdn", "qdevice", "halves"] {
        let healthy = Simulator::new(Site::load(name).unwrap(), "lab", 0).unwrap();
        let site = healthy.site();
        for event in Event::all(site) {
            if event.node(site).is_some_and(|node| node != Node(1)) {
                continue;
            }
            let mut simulator = healthy.clone();
            match simulator.inject(&event) {
                Ok(()) => advance(&mut simulator, 400),
                Err(error) => assert!(error.is::<NotSimulated>(), "{name}: {error:#}"),
            }
        }
    }
}

#[test]
fn active_backup_stays_on_a_mute_port() {
    let mut simulator = simulate("extends = 'active-backup'");
    simulator.play("switch sw-b goes mute").unwrap();
    advance(&mut simulator, 30);
    assert_eq!(quorate_nodes(&simulator), [1, 2]);

    simulator.play("switch sw-b loses power").unwrap();
    advance(&mut simulator, 10);
    assert_eq!(quorate_nodes(&simulator), [1, 2, 3]);
}

#[test]
fn only_a_routing_daemon_repairs_a_mesh() {
    for (site, passes) in [("mesh-routed", false), ("mesh-fabric", true)] {
        let mut simulator = simulate(&format!("extends = '{site}'"));
        simulator.play("cable pve-01/nic1 cut").unwrap();
        let peer = "10.15.0.12".parse().unwrap();
        assert_eq!(simulator.paths.passes(Node(1), peer), passes, "{site}");
    }
}

#[test]
fn watchdog_resets_and_ha_recovers() {
    let mut simulator = simulate("extends = 'separate'");
    let boot_id = simulator.boot_id(Node(2));
    simulator.play("cable pve-02/nic0 cut").unwrap();
    simulator.play("cable pve-02/nic1 cut").unwrap();

    advance(&mut simulator, 60);
    assert_eq!(simulator.boot_id(Node(2)), boot_id);
    advance(&mut simulator, 15);
    assert_ne!(simulator.boot_id(Node(2)), boot_id);

    advance(&mut simulator, 150);
    let guest = simulator.ha.guests().find(|guest| guest.id == 102).unwrap();
    assert_eq!((guest.node, guest.is_running), (Node(3), true));
}

#[test]
fn dropped_jumbo_frames_fail_echo_tests() {
    let mut simulator = simulate("extends = 'separate'");
    simulator.play("frames over 1500 dropped by sw-s").unwrap();
    advance(&mut simulator, 60);

    let report = simulator.report(Node(1)).unwrap();
    let echoes = &report.tests.known().unwrap().echoes;
    // Two partners in three networks, and two servers.
    assert_eq!(echoes.len(), 8);
    for echo in echoes {
        let expected = match echo.bytes {
            9_000 => Delivery::SmallOnly,
            _ => Delivery::Passed,
        };
        assert_eq!(echo.delivery, Some(expected), "{echo:?}");
    }
}

fn echoes(simulator: &Simulator, node: usize) -> Vec<Echo> {
    let report = simulator.report(Node(node)).unwrap();
    report.tests.known().unwrap().echoes.clone()
}

/// Returns the destinations of a node's echo tests that have this result.
fn destinations(simulator: &Simulator, node: usize, delivery: Delivery) -> Vec<String> {
    let mut echoes = echoes(simulator, node);
    echoes.retain(|echo| echo.delivery == Some(delivery));
    Vec::from_iter(echoes.iter().map(|echo| echo.destination.to_string()))
}

#[test]
fn counted_packets_pass_on_every_site() {
    for site in Site::load_all().unwrap() {
        let name = site.name.clone();
        let mut simulator = Simulator::new(site, "lab", 0).unwrap();
        simulator.count_packets(1).unwrap();
        advance(&mut simulator, 30);

        for echo in echoes(&simulator, 2) {
            assert_eq!(echo.delivery, Some(Delivery::Passed), "{name}: {echo:?}");
            assert!(!echo.has_lossy_round(), "{name}: {echo:?}");
        }
    }
}

#[test]
fn loss_shows_in_echoes_and_pings_until_the_repair() {
    let mut simulator = simulate("extends = 'separate'");
    let knet_loss = |simulator: &Simulator, peer: usize| {
        let report = simulator.report(Node(1)).unwrap();
        let key = format!("stats.knet.node{peer}.link0.{RECENT_LOSS}");
        report.cmap.known().unwrap().count(&key)
    };

    simulator.play("cable pve-02/nic1 loses 10 %").unwrap();
    advance(&mut simulator, 180);
    assert_eq!(destinations(&simulator, 1, Delivery::Lossy), ["10.20.0.12"]);
    assert!((120..260).contains(&knet_loss(&simulator, 2).unwrap()));
    assert_eq!(knet_loss(&simulator, 3), None);

    let mut all = echoes(&simulator, 1).into_iter();
    let lossy = all.find(Echo::has_lossy_round).unwrap();
    assert!((140..240).contains(&lossy.loss_permille.unwrap()));
    assert_eq!(lossy.rounds[0].sent, 96);

    simulator.play("cable pve-02/nic1 is repaired").unwrap();
    advance(&mut simulator, 200);
    assert_eq!(destinations(&simulator, 1, Delivery::Lossy), [""; 0]);
    assert_eq!(knet_loss(&simulator, 2), None);
}

#[test]
fn defects_show_in_counted_echoes() {
    for (site, part, defect, delivery, expected) in [
        (
            "separate",
            "cable pve-02/nic3",
            "is mute",
            Delivery::Lost,
            "fe80::2",
        ),
        (
            "separate",
            "port pve-02/nic2",
            "is dead",
            Delivery::Lost,
            "10.40.0.12",
        ),
        (
            "separate",
            "port pve-03/nic2",
            "drops frames over 1500",
            Delivery::SmallOnly,
            "10.40.0.13",
        ),
        (
            "separate",
            "host nas",
            "loses 20 %",
            Delivery::Lossy,
            "10.40.0.3",
        ),
        (
            "halves",
            "link sw-a/sw-c",
            "loses 5 %",
            Delivery::Lossy,
            "10.20.0.13",
        ),
    ] {
        let mut simulator = simulate(&format!("extends = '{site}'"));
        simulator.count_packets(1).unwrap();

        simulator.play(&format!("{part} {defect}")).unwrap();
        advance(&mut simulator, 90);
        assert_eq!(destinations(&simulator, 1, delivery), [expected], "{part}");

        simulator.play(&format!("{part} is repaired")).unwrap();
        advance(&mut simulator, 180);
        assert_eq!(destinations(&simulator, 1, delivery), [""; 0], "{part}");
    }
}

#[test]
fn routing_daemon_avoids_a_mute_cable() {
    let mut simulator = simulate("extends = 'mesh-fabric'");
    let peer = "10.15.0.12".parse().unwrap();
    simulator.play("cable pve-01/nic1 is mute").unwrap();
    assert!(!simulator.paths.passes(Node(1), peer));

    advance(&mut simulator, 6);
    assert!(simulator.paths.passes(Node(1), peer));
}

#[test]
fn defects_touch_only_what_is_in_use() {
    for (site, card, defect, touches) in [
        ("stock", "nic0", Defect::Lossy(5), true),
        ("stock", "nic0", Defect::TooSmall(1_500), false),
        ("stock", "nic1", Defect::Dead, false),
        ("active-backup", "nic1", Defect::Dead, true),
        ("active-backup", "nic1", Defect::Mute, false),
        ("separate", "nic3", Defect::TooSmall(1_400), true),
        ("round-robin", "nic1", Defect::Mute, true),
        ("round-robin", "nic2", Defect::Mute, true),
        ("vxlan", "nic1", Defect::TooSmall(1_500), true),
    ] {
        let simulator = simulate(&format!("extends = '{site}'"));
        let (node, card) = (Node(1), card.to_owned());
        let cable = Part::Cable(Port { node, card });
        let needs = simulator.needs_touched_by(&cable, defect).unwrap();
        assert_eq!(!needs.is_empty(), touches, "{site}: {cable} {defect}");
    }
}

#[test]
fn invalid_events_say_why() {
    let mut simulator = simulate("extends = 'stock'");
    for (line, why) in [
        ("switch sw-a explodes", "no such event"),
        ("frobnicate", "no such event"),
        ("switch sw-x loses power", "no switch \"sw-x\""),
        ("cable pve-04/nic0 cut", "no node \"pve-04\""),
        ("cable pve-01/nic9 cut", "no card pve-01/nic9"),
        ("switch sw-a reboots for ever", "no duration"),
    ] {
        let error = format!("{:#}", simulator.play(line).unwrap_err());
        assert!(error.contains(line) && error.contains(why), "{error}");
    }
}
