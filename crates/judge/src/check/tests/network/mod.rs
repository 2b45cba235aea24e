//! Tests of rules, simulations and verdicts on whole network layouts.

mod changes;
mod meshes;
mod options;
mod servers;
mod tested;

use super::*;
use crate::testing::network::*;
use facts::network::link::Link;
use facts::network::routes::NeighbourEntry;
use facts::report::Family;
use facts::report::read_error::ReadError;
use health::whatif::{Certainty, FailureSet, Outcome, Rank};
use health::world::input::{Dependence, Input};

fn take_down(fixture: &ClusterFixture, switch: &str) -> Verdict {
    without_these(fixture, &[Element::Switch(switch.to_owned())])
}

fn what_if(fixture: &ClusterFixture, parts: impl IntoIterator<Item = Element>) -> Outcome {
    let mut what_if = fixture.scene().what_if().unwrap();
    what_if.simulate(&FailureSet::down(parts)).unwrap()
}

fn port(node: &str, port: &str) -> Element {
    Element::Iface(name(node), iface(port))
}

#[test]
fn switch_is_named_even_if_asked_by_its_id() {
    let fixture = separate();
    let topology =
        health::topology::Topology::from_cluster(&fixture.cluster, fixture.now, &fixture.site);
    assert!(topology.switches.iter().any(|(id, it)| id.0 != it.label));
    for (id, switch) in &topology.switches {
        let by_name = take_down(&fixture, &switch.label).sentence();
        assert_eq!(take_down(&fixture, &id.0).sentence(), by_name);
    }
}

#[test]
fn healthy_layouts_are_quiet_and_safe_to_reboot() {
    let layouts = [
        stock(3),
        separate(),
        trunk(ACTIVE_BACKUP),
        trunk(LACP),
        open_vswitch(),
    ];
    for (index, fixture) in layouts.into_iter().enumerate() {
        assert_eq!(alarms(&fixture), "", "layout {index}");
        let verdict = reboot(&fixture, "pve-02");
        assert_eq!(
            verdict.answer,
            Answer::Go,
            "{index}: {}",
            verdict.sentence()
        );
    }
}

#[test]
fn only_switch_for_storage_or_guests_is_refused() {
    let fixture = separate();
    expect!["NO-GO - do not take down switch sw-s: 3 guests would lose storage: storage nas has no path without switch sw-s"].assert_eq(&take_down(&fixture, "sw-s").sentence());
    expect!["NO-GO - do not take down switch sw-g: 3 guests would lose a network: guest network vmbr1 has no path without switch sw-g"].assert_eq(&take_down(&fixture, "sw-g").sentence());
    assert_eq!(take_down(&fixture, "sw-s").answer, Answer::NoGo);
    assert_eq!(take_down(&fixture, "sw-g").answer, Answer::NoGo);
    let verdict = take_down(&fixture, "sw-c");
    assert_eq!(verdict.answer, Answer::Go);
    assert_eq!(verdict.not_checked, [""; 0]);

    let outcome = what_if(&fixture, [Element::Switch("sw-s".to_owned())]);
    assert_eq!(outcome.rank, Rank::NetworkLost);
    expect![[r#"If switch sw-s dies, all three nodes lose storage nas (affects VM 101 "web-1", VM 102 "web-2" and VM 103 "web-3"); quorum is kept: 3 of 3 votes, 2 needed."#]].assert_eq(&outcome.sentence());
}

#[test]
fn switch_is_unknown_while_a_node_hides_its_needs() {
    let spoilers: [fn(&mut NodeReport); 4] = [
        |report| report.guests = Reading::NeverHeard,
        |report| report.storage = Reading::NeverHeard,
        |report| report.routes = Reading::NeverHeard,
        |report| value(&mut report.guests).here[0].config = None,
    ];
    for spoil in spoilers {
        let mut fixture = separate();
        fixture.edit("pve-03", spoil);
        expect(
            &take_down(&fixture, "sw-c"),
            Answer::Unknown,
            ReasonKind::NetworkUnknown,
        );
    }
}

#[test]
fn storage_name_that_does_not_resolve_can_be_behind_any_switch() {
    let mut fixture = separate();
    fixture.edit_all(|_, report| {
        storage_config(report, "nas").server = Some("nas.lan".to_owned());
    });
    expect(
        &take_down(&fixture, "sw-s"),
        Answer::Warn,
        ReasonKind::NetworkUnknown,
    );
    fixture.edit_all(|_, report| {
        value(&mut report.routes)
            .names
            .insert("nas.lan".to_owned(), ip(NAS));
    });
    assert_eq!(take_down(&fixture, "sw-s").answer, Answer::NoGo);
    assert_eq!(take_down(&fixture, "sw-c").answer, Answer::Go);
}

#[test]
fn only_known_storage_types_are_traced() {
    for (kind, answers) in [
        ("nvmeof", [Answer::NoGo, Answer::Go]),
        ("novel", [Answer::Warn; 2]),
    ] {
        let mut fixture = separate();
        fixture.edit_all(|_, report| storage_config(report, "nas").kind = kind.to_owned().into());

        let found = ["sw-s", "sw-c"].map(|switch| take_down(&fixture, switch).answer);
        assert_eq!(found, answers, "{kind}");
    }
}

#[test]
fn bridge_without_ports_is_internal() {
    let text = format!("{STOCK}\nauto vmbr9\niface vmbr9 inet manual\n bridge-ports none\n");
    let mut fixture = layout(3, &text, &["10.10.0"], &[]);
    fixture.edit_all(|_, report| card(report).bridge = Some("vmbr9".to_owned()));
    assert_eq!(alarms(&fixture), "");
    assert!(
        what_if(&fixture, [port("pve-01", "nic0")])
            .needs
            .iter()
            .all(|it| !matches!(it.purpose, health::element::purpose::Purpose::Guests { .. }))
    );
}

#[test]
fn ha_must_not_move_a_guest_to_a_node_without_its_network() {
    let verdict = |broken: &str| {
        let mut fixture = separate();
        migrate_by_ha(&mut fixture);
        assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
        pull(&mut fixture, broken, "nic3");
        reboot(&fixture, "pve-01")
    };
    expect(&verdict("pve-02"), Answer::NoGo, ReasonKind::GuestStranded);
    expect(&verdict("pve-03"), Answer::Warn, ReasonKind::GuestStranded);
}

#[test]
fn node_that_runs_router_or_storage_is_part_of_the_path() {
    const GUEST: &str = "bc:24:11:00:00:01";
    let mut fixture = stock(3);
    fixture.edit("pve-01", |report| {
        card(report).hardware_address = Some(mac(GUEST))
    });
    let entry = neighbour(GATEWAY, "vmbr0", GUEST);
    fixture.edit_all(|_, report| value(&mut report.routes).neighbours = vec![entry.clone()]);
    let verdict = reboot(&fixture, "pve-01");
    expect(&verdict, Answer::NoGo, ReasonKind::NetworkLost);
    expect!["NO-GO - do not reboot pve-01: 2 guests would lose storage: storage nas is served by guest 101 on pve-01"].assert_eq(&verdict.sentence());
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
    assert!(
        what_if(&fixture, [port("pve-01", "nic0")])
            .needs
            .iter()
            .any(|it| it.nodes.contains(&name("pve-02")))
    );
}

#[test]
fn standby_port_warns_until_it_has_carried_the_traffic() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    declare_servers(&mut fixture, "sw-a", &[NAS, GATEWAY]);
    declare_servers(&mut fixture, "sw-b", &[NAS, GATEWAY]);
    let untested = |fixture: &ClusterFixture| {
        let mut reasons = take_down(fixture, "sw-a").reasons;
        reasons.retain(|it| it.kind == ReasonKind::StandbyUntested && it.answer == Answer::Warn);
        Vec::from_iter(
            reasons
                .iter()
                .map(|it| format!("{}: {}", it.subject, it.news)),
        )
    };
    expect![[r#"
        pve-01/nic1: pve-01..03 might lose storage nas and 3 more: the traffic would fail over to nic1, which has never carried it
        pve-02/nic1: pve-01..03 might lose storage nas and 3 more: the traffic would fail over to nic1, which has never carried it
        pve-03/nic1: pve-01..03 might lose storage nas and 3 more: the traffic would fail over to nic1, which has never carried it"#]].assert_eq(&untested(&fixture).join("\n"));
    assert_eq!(take_down(&fixture, "sw-b").answer, Answer::Go);

    // Each step is a port that is active on pve-01 for some seconds, as the node's agent sees it.
    let mut memory = facts::proof::ProofMemory::default();
    let mut activate = |fixture: &mut ClusterFixture, port: &str, seconds| {
        for seconds in [0, seconds] {
            let now = jiff::Timestamp::from_millisecond(fixture.advance_s(seconds).now.unix_ms);
            fixture.edit("pve-01", |report| {
                value(&mut report.bonds)[0].active_slave = Some(iface(port));
                memory.update(report, now.unwrap());
                value(&mut report.agent).proofs = memory.ports().to_vec();
            });
        }
    };
    activate(&mut fixture, "nic1", 20);
    activate(&mut fixture, "nic0", 1);
    assert_eq!(untested(&fixture).len(), 3);
    activate(&mut fixture, "nic1", 400);
    activate(&mut fixture, "nic0", 2);
    assert_eq!(untested(&fixture).len(), 2);
    assert_eq!(untested(fixture.restart_collector()).len(), 2);
}

#[test]
fn link_between_switches_can_fail() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    let link = || [Element::SwitchLink("sw-a".to_owned(), "sw-b".to_owned())];
    assert_eq!(what_if(&fixture, link()).partitions.len(), 1);
    fixture.edit("pve-03", |report| {
        value(&mut report.bonds)[0].active_slave = Some(iface("nic1"))
    });
    let outcome = what_if(&fixture, link());
    assert_eq!(
        (&outcome.partitions[1].nodes, outcome.partitions[1].quorate),
        (&vec![name("pve-03")], Certainty::No)
    );

    let is_listed = |fixture: &ClusterFixture| {
        let what_if = fixture.scene().what_if().unwrap();
        what_if
            .parts()
            .any(|part| matches!(part, Element::SwitchLink(..)))
    };
    assert!(is_listed(&fixture) && !is_listed(&trunk(LACP)) && !is_listed(&separate()));
}

#[test]
fn qdevice_votes_for_the_node_that_still_reaches_it() {
    let mut fixture = stock(2);
    crate::testing::with_qdevice(&mut fixture);
    fixture.edit_all(|_, report| {
        let files = value(&mut report.corosync_conf);
        let conf = files.local.as_mut().unwrap();
        conf.quorum.device.as_mut().unwrap().host = Some("10.10.0.250".to_owned());
        files.cluster = Some(conf.clone());
    });
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Warn);
    let entry = neighbour("10.10.0.250", "vmbr0", OUTSIDE);
    fixture.edit_all(|_, report| value(&mut report.routes).neighbours = vec![entry.clone()]);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    for (lost, kept) in [("pve-01", "pve-02"), ("pve-02", "pve-01")] {
        let partitions = what_if(&fixture, [port(lost, "nic0")]).partitions;
        let quorate = |node| {
            partitions
                .iter()
                .find(|it| it.nodes == [name(node)])
                .unwrap()
                .quorate
        };
        assert_eq!(
            (quorate(lost), quorate(kept)),
            (Certainty::No, Certainty::Yes)
        );
    }

    fixture.edit("pve-01", |report| {
        card(report).hardware_address = Some(mac(OUTSIDE))
    });
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::NoGo);
}

#[test]
fn any_vlan_of_a_node_can_be_simulated() {
    let mut fixture = trunk(LACP);
    fixture.edit_all(|_, report| {
        let template = link(report, "bond0.40").clone();
        let spare = Link {
            name: iface("bond0.48"),
            vlan: Some(vlan(48)),
            addresses: Some(Vec::new()),
            ..template
        };
        value(&mut report.links).push(spare);
    });
    let outcome = what_if(&fixture, [Element::SiteVlan(vlan(48))]);
    assert_eq!(outcome.rank, Rank::Nothing);
    assert!(!outcome.never_checked.is_empty());
    assert_eq!(
        what_if(&fixture, [Element::SiteVlan(vlan(30))]).rank,
        Rank::NetworkLost
    );
}

#[test]
fn node_is_not_back_until_its_paths_are() {
    let mut fixture = trunk(LACP);
    let before = crate::maintenance::recovery::before(&fixture.scene(), &name("pve-03"));
    let gateway = Element::Need(name("pve-03"), health::element::purpose::Purpose::Gateway);
    assert!(before.serving.contains(&gateway));
    fixture.edit("pve-03", |report| {
        value(&mut report.routes)
            .table
            .retain(|it| it.destination.prefix_len() > 0)
    });
    assert!(
        !crate::maintenance::recovery::before(&fixture.scene(), &name("pve-03"))
            .serving
            .contains(&gateway)
    );
}

#[test]
fn agent_behind_a_dead_card_is_not_to_be_restarted() {
    let mut fixture = separate();
    fixture
        .connection("pve-03", ConnectionState::Silent)
        .advance_s(60);
    disconnect(&mut fixture, 1, |one, other| one == 3 || other == 3);
    let reasons = reboot(&fixture, "pve-01").reasons;
    let silent = reasons.iter().find(|it| it.kind == ReasonKind::AgentSilent);
    expect!["Check the cable of pve-03 nic0 (sw-m port Ethernet3)."]
        .assert_eq(&silent.unwrap().news.step_line());
}

#[test]
fn guest_does_not_move_to_a_node_whose_agent_is_silent() {
    // HA moves the guest of pve-01 to pve-02.
    for (silent, answer) in [("pve-02", Answer::Unknown), ("pve-05", Answer::Warn)] {
        let mut fixture = stock(5);
        migrate_by_ha(&mut fixture);
        fixture.connection(silent, ConnectionState::Silent);
        expect(&reboot(&fixture, "pve-01"), answer, ReasonKind::AgentSilent);

        // The other nodes know as well what HA will do.
        fixture.edit("pve-01", |report| {
            report.replace(Family::Ha.failed(ReadError::other("it failed")));
        });
        let reasons = reboot(&fixture, "pve-01").reasons;
        let reason = reasons.iter().find(|it| it.kind == ReasonKind::AgentSilent);
        assert_eq!(reason.unwrap().answer, answer);
    }
}

#[test]
fn vote_of_a_node_whose_agent_is_silent_is_not_relied_on() {
    for (nodes, answer) in [(3, Answer::Unknown), (5, Answer::Warn)] {
        let mut fixture = stock(nodes);
        fixture.connection("pve-03", ConnectionState::Silent);
        expect(&reboot(&fixture, "pve-01"), answer, ReasonKind::AgentSilent);
    }
}

#[test]
fn guest_does_not_move_to_a_node_that_lacks_a_reading() {
    let answer_without = |node: &str, family: Family| {
        let mut fixture = stock(5);
        migrate_by_ha(&mut fixture);
        fixture.edit(node, |report| {
            report.replace(family.failed(ReadError::other("it failed")));
        });
        reboot(&fixture, "pve-01").answer
    };

    // HA moves the guest of pve-01 to pve-02.
    for &family in Family::ALL {
        if Input::of(family).elsewhere == Dependence::Refusal {
            let answer = answer_without("pve-02", family);
            assert!(answer >= Answer::Unknown, "{family:?}: {answer}");
        }
    }
    assert_eq!(answer_without("pve-05", Family::Links), Answer::Warn);
}

#[test]
fn last_member_of_an_open_vswitch_bond_is_refused() {
    let mut fixture = open_vswitch();
    pull(&mut fixture, "pve-02", "nic1");
    assert_eq!(take_down(&fixture, "sw-a").answer, Answer::NoGo);
}

#[test]
fn ha_guest_cannot_move_onto_a_storage_that_its_node_serves() {
    let mut fixture = separate();
    migrate_by_ha(&mut fixture);
    fixture.edit_all(|node, report| {
        storage_config(report, "nas").server = Some("10.40.0.1".to_owned());
        if *node != name("pve-01") {
            value(&mut report.guests).here[0]
                .config
                .as_mut()
                .unwrap()
                .disks
                .clear();
        }
    });
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::GuestStranded,
    );
}

#[test]
fn router_guest_is_found_on_the_node_that_took_it_over() {
    let mut fixture = stock(5);
    let entry = neighbour(GATEWAY, "vmbr0", OUTSIDE);
    fixture.edit_all(|_, report| value(&mut report.routes).neighbours = vec![entry.clone()]);
    fixture.edit("pve-05", |report| {
        card(report).hardware_address = Some(mac(OUTSIDE))
    });
    fixture
        .connection("pve-05", ConnectionState::Silent)
        .leave(5);
    fixture.edit("pve-01", |report| {
        card(report).hardware_address = Some(mac(OUTSIDE))
    });
    assert_eq!(
        what_if(&fixture, [Element::Node(name("pve-01"))]).rank,
        Rank::NetworkLost
    );
}

#[test]
fn shared_volume_group_depends_on_its_iscsi_target() {
    use facts::proxmox::storage::StorageKind;
    let verdict = |base: Option<&str>, switch| {
        let mut fixture = separate();
        fixture.edit_all(|_, report| {
            let group = storage_config(report, "nas");
            let mut target = group.clone();
            (target.id, target.kind) = ("san".to_owned(), StorageKind::Iscsi);
            (group.kind, group.server, group.shared) = (StorageKind::Lvm, None, Some(true));
            group.base = base.map(str::to_owned);
            let storages = value(&mut report.storage).configured.as_mut().unwrap();
            storages.push(target);
        });
        take_down(&fixture, switch).answer
    };
    assert_eq!(verdict(Some("san"), "sw-s"), Answer::NoGo);
    assert_eq!(verdict(Some("san"), "sw-c"), Answer::Go);
    assert_eq!(verdict(None, "sw-c"), Answer::Warn);
}

#[test]
fn iscsi_multipath_survives_one_switch_only() {
    let mut fixture = separate();
    fixture.edit_all(|_, report| {
        storage_config(report, "nas").kind = facts::proxmox::storage::StorageKind::Iscsi;
    });
    assert_eq!(take_down(&fixture, "sw-s").answer, Answer::NoGo);
    fixture.edit_all(|_, report| {
        value(&mut report.storage).iscsi_portals = vec![vec![ip("10.20.0.200"), ip(NAS)]];
    });
    assert_eq!(take_down(&fixture, "sw-s").answer, Answer::Go);
    pull(&mut fixture, "pve-02", "nic2");
    expect!["warning pve-02/nic2: pve-02 nic2 lost link"].assert_eq(&alarms(&fixture));
    expect(
        &take_down(&fixture, "sw-c"),
        Answer::NoGo,
        ReasonKind::NetworkLost,
    );
}

#[test]
fn further_portals_are_tested_only_for_iscsi() {
    use facts::proxmox::storage::StorageKind;

    let second = ip("10.20.0.200");
    for (kind, expected) in [(StorageKind::Iscsi, Some(3_260)), (StorageKind::Nfs, None)] {
        let mut fixture = separate();
        fixture.edit("pve-01", |report| {
            storage_config(report, "nas").kind = kind.clone();
            value(&mut report.storage).iscsi_portals = vec![vec![second, ip(NAS)]];
        });

        let scene = fixture.scene();
        let node = scene.nodes().next().unwrap();
        let servers = facts::proof::endpoints::servers(&node, node.name()).unwrap();
        let tested = servers.iter().find(|server| server.address == second);
        assert_eq!(tested.and_then(|server| server.port), expected);
    }
}

fn start_backup(fixture: &mut ClusterFixture, node: &str) {
    fixture.edit(node, |report| {
        let mut task = task(TaskKind::Backup, Some(true));
        task.storage = Some("pbs".to_owned());
        value(&mut report.tasks).running.push(task);
    });
}

fn set_backup_server(fixture: &mut ClusterFixture, address: &str) {
    fixture.edit_all(|_, report| {
        storage_config(report, "pbs").server = Some(address.to_owned());
    });
}

#[test]
fn node_with_the_backup_server_must_stay_during_a_backup() {
    let mut fixture = stock(3);
    set_backup_server(&mut fixture, "10.10.0.1");
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    start_backup(&mut fixture, "pve-02");
    expect!["NO-GO - do not reboot pve-01: pve-02, pve-03 would lose storage pbs: storage pbs, to which a job is writing, is served by pve-01"].assert_eq(&reboot(&fixture, "pve-01").sentence());
}

#[test]
fn backup_server_on_its_own_cable_can_sleep() {
    let extra = "auto nic1\niface nic1 inet static\n address 10.50.0.{n}/24\n";
    let mut fixture = layout(3, &format!("{STOCK}{extra}"), &["10.10.0"], &[]);
    set_backup_server(&mut fixture, "10.50.0.200");
    pull(&mut fixture, "pve-02", "nic1");
    assert_eq!(alarms(&fixture), "");
    start_backup(&mut fixture, "pve-02");
    expect!["warning pve-02/nic1: pve-02 lost storage pbs: pve-02 nic1 lost link"]
        .assert_eq(&alarms(&fixture));
}

#[test]
fn storage_with_unknown_users_is_not_idle() {
    let mut unread = separate();
    unread.edit("pve-02", |report| report.guests = Reading::NeverHeard);
    let mut by_hand = with_manual_mount();
    set_backup_server(&mut by_hand, NAS);
    for mut fixture in [unread, by_hand] {
        pull(&mut fixture, "pve-02", "nic2");
        let found = alarms(&fixture);
        assert!(found.contains("pve-02 nic2 lost link"), "{found}");
    }
}

/// Creates a cluster whose HA guests migrate over nic1.
fn with_migration_network() -> ClusterFixture {
    let extra = "auto nic1\niface nic1 inet static\n address 10.50.0.{n}/24\n";
    let mut fixture = layout(3, &format!("{STOCK}{extra}"), &["10.10.0"], &[]);
    migrate_by_ha(&mut fixture);
    fixture.edit_all(|_, report| {
        let datacenter = value(&mut report.ha).config.datacenter.as_mut().unwrap();
        datacenter.migration_network = Some("10.50.0.0/24".to_owned());
    });
    fixture
}

#[test]
fn ha_needs_the_migration_network() {
    let mut fixture = with_migration_network();
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
    pull(&mut fixture, "pve-02", "nic1");
    expect!["NO-GO - do not reboot pve-02: HA could not move the guests off pve-02: pve-02 nic1 lost link"].assert_eq(&reboot(&fixture, "pve-02").sentence());
    pull(&mut fixture, "pve-03", "nic1");
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::GuestStranded,
    );
}

#[test]
fn silent_member_might_still_take_the_guests() {
    let mut fixture = with_migration_network();
    pull(&mut fixture, "pve-02", "nic1");
    fixture.connection("pve-03", ConnectionState::Silent);
    let verdict = reboot(&fixture, "pve-01");
    let subject = Element::Need(name("pve-01"), health::element::purpose::Purpose::Migration);
    let reason = verdict.reasons.iter().find(|it| it.subject == subject);
    let reason = reason.unwrap();
    assert_eq!(reason.answer, Answer::Unknown);
    expect!["HA could not move the guests off pve-01: pve-02 nic1 lost link"]
        .assert_eq(&reason.news.to_string());
}

#[test]
fn configured_address_or_gateway_that_is_gone_is_a_problem() {
    let mut fixture = with_migration_network();
    fixture.edit("pve-02", |it| link(it, "nic1").addresses = Some(Vec::new()));
    expect!["warning pve-02/nic1: pve-02 lost the migration network: on pve-02, address 10.50.0.2 is missing"]
    .assert_eq(&alarms(&fixture));

    let mut fixture = separate();
    fixture.edit("pve-02", |report| {
        value(&mut report.routes)
            .table
            .retain(|it| it.destination.prefix_len() > 0);
    });
    expect!["critical pve-02: pve-02 lost the gateway: pve-02 lacks a route"]
        .assert_eq(&alarms(&fixture));
}

#[test]
fn storage_that_was_mounted_by_hand_is_named_as_not_checked() {
    let outcome = what_if(&with_manual_mount(), [Element::Node(name("pve-02"))]);
    assert!(
        outcome
            .not_checked
            .contains(&"whether pve-02 provides storage nas".to_owned())
    );
    let verdict = reboot(&with_manual_mount(), "pve-02");
    assert_eq!(
        (verdict.answer, verdict.not_checked),
        (Answer::Go, outcome.not_checked)
    );
}

#[test]
fn node_that_serves_a_manual_mount_must_stay() {
    let mut fixture = with_manual_mount();
    for node in ["pve-02", "pve-03"] {
        fixture.edit(node, |report| {
            storage_config(report, "nas").server = Some("10.40.0.1".to_owned());
        });
    }
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::NetworkLost,
    );
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
}

fn with_manual_mount() -> ClusterFixture {
    let mut fixture = separate();
    fixture.edit_all(|_, report| {
        let nas = storage_config(report, "nas");
        (nas.kind, nas.server, nas.shared) = (
            facts::proxmox::storage::StorageKind::Directory,
            None,
            Some(true),
        );
    });
    fixture
}

#[test]
fn node_that_is_out_blocks_a_switch_only_if_its_guests_may_need_it() {
    let mut fixture = layout(
        5,
        &format!("{STOCK}{SEPARATE}"),
        &["10.20.0", "10.10.0"],
        &["sw-m", "sw-c", "sw-s", "sw-g"],
    );
    let alone = {
        let mut own = None;
        fixture.edit("pve-05", |report| {
            own = Some(value(&mut report.corosync).clone())
        });
        let mut own = own.unwrap();
        own.members.as_mut().unwrap().retain(|it| it.node_id == 5);
        (own.quorate, own.total_votes) = (Some(false), Some(1));
        own
    };
    without(&mut fixture, 5);
    fixture.edit("pve-05", |report| report.corosync = known(alone));
    for link in [0, 1] {
        disconnect(&mut fixture, link, |one, other| (one == 5) != (other == 5));
    }
    expect(
        &take_down(&fixture, "sw-g"),
        Answer::Warn,
        ReasonKind::NodeDown,
    );
    fixture.edit("pve-05", |report| {
        card(report).bridge = Some("vmbr1".to_owned())
    });
    expect(
        &take_down(&fixture, "sw-g"),
        Answer::NoGo,
        ReasonKind::NetworkLost,
    );

    // Without its ports, the simulation knows no more than about a silent node.
    let mut unread = fixture.clone();
    unread.edit("pve-05", |report| {
        report.links = Reading::Failed(ReadError::timeout("stuck"));
    });
    assert_eq!(take_down(&unread, "sw-g").answer, Answer::NoGo);

    fixture.connection("pve-05", ConnectionState::Silent);
    expect(
        &take_down(&fixture, "sw-g"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
    // Its last known paths use this switch only for corosync.
    let verdict = take_down(&fixture, "sw-c");
    let down = verdict
        .reasons
        .iter()
        .find(|it| it.kind == ReasonKind::NodeDown);
    assert_eq!(down.unwrap().answer, crate::check::Answer::Warn);
}

#[test]
fn leftover_bridge_on_a_removed_card_does_not_block() {
    let text = format!("{STOCK}auto vmbr1\niface vmbr1 inet manual\n bridge-ports nic9\n");
    let fixture = layout(3, &text, &["10.10.0"], &[]);
    assert_ne!(reboot(&fixture, "pve-01").answer, Answer::NoGo);
}

#[test]
fn last_exit_node_of_a_used_zone_must_stay() {
    let with = |vnet: &str, exits: &[&str]| {
        let mut fixture = separate();
        fixture.edit_all(|_, report| {
            value(&mut report.routes).zones = vec![facts::network::routes::RoutedZone {
                id: "out".to_owned(),
                vnets: vec![iface(vnet)],
                exit_nodes: exits.iter().map(|it| name(it)).collect(),
            }];
        });
        assert_eq!(alarms(&fixture), "");
        reboot(&fixture, "pve-01")
    };
    expect!["NO-GO - do not reboot pve-01: 2 guests would lose a network: the exit of SDN zone out is served by pve-01"].assert_eq(&with("vmbr1", &["pve-01"]).sentence());
    assert_eq!(with("vmbr1", &["pve-01", "removed"]).answer, Answer::NoGo);
    assert_eq!(with("vmbr1", &["pve-01", "pve-02"]).answer, Answer::Go);
    assert_eq!(with("vmbr1", &["pve-02"]).answer, Answer::Go);
    assert_eq!(with("unused", &["pve-01"]).answer, Answer::Go);
}
