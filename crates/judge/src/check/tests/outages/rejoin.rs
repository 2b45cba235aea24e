//! Nodes whose corosync or pmxcfs did not start or rejoin.

use super::*;
use crate::testing::network::{SEPARATE, STOCK, configuration, separate, stock};
use crate::testing::set_cmap;
use facts::corosync::cmap::CmapValue;
use facts::corosync::conf::{
    ConfCopy, CorosyncConf, HostName, KeyFile, KeyState, NextStart, TotemInterface,
};
use facts::journal::{Journal, JournalEvent};
use facts::network::interfaces::Configuration;
use facts::report::NodeReport;
use facts::report::read_error::{ReadError, ReadErrorKind};
use health::state::State;

fn start(report: &mut NodeReport) -> &mut NextStart {
    value(&mut report.corosync_conf).start.as_mut().unwrap()
}

/// Three nodes with a key and a host name, as Proxmox VE sets them up.
fn cluster() -> ClusterFixture {
    let mut fixture = ordinary(3);
    fixture.edit_all(|node, report| {
        let id = value(&mut report.corosync).node_id.unwrap();
        start(report).copy = ConfCopy::Cluster;
        set_key(report, KeyState::Present);
        set_host(report, node.as_str(), Some(&format!("10.0.0.{id}")));
    });
    assert_eq!(answers(&fixture), [Answer::Go; 3]);
    fixture
}

fn set_key(report: &mut NodeReport, state: KeyState) {
    let path = "/etc/corosync/authkey".to_owned();
    start(report).key = Some(KeyFile { path, state });
}

fn set_host(report: &mut NodeReport, name: &str, address: Option<&str>) {
    start(report).host = Some(HostName {
        name: name.to_owned(),
        address: address.map(|it| it.parse().unwrap()),
    });
}

fn edit_copies(report: &mut NodeReport, edit: impl Fn(&mut CorosyncConf)) {
    let files = value(&mut report.corosync_conf);
    [&mut files.cluster, &mut files.local]
        .into_iter()
        .flatten()
        .for_each(edit);
}

/// Edits the cluster's file. The running corosync keeps its settings.
fn edited(edit: impl Fn(&mut CorosyncConf)) -> ClusterFixture {
    let mut fixture = cluster();
    fixture.edit_all(|_, report| edit_copies(report, &edit));
    fixture
}

fn with_second(edit: impl FnOnce(&mut NodeReport)) -> ClusterFixture {
    let mut fixture = cluster();
    fixture.edit("pve-02", edit);
    fixture
}

fn answers(fixture: &ClusterFixture) -> [Answer; 3] {
    ["pve-01", "pve-02", "pve-03"].map(|node| reboot(fixture, node).answer)
}

/// Checks the answer for pve-02, and that its reason has these words.
#[track_caller]
fn check_second(fixture: &ClusterFixture, answer: Answer, words: &str) {
    let verdict = reboot(fixture, "pve-02");
    assert_eq!(verdict.answer, answer, "{}", verdict.sentence());
    let is_it =
        |it: &Reason| it.kind == ReasonKind::WouldNotRejoin && it.news.to_string().contains(words);
    assert!(verdict.reasons.iter().any(is_it), "{:#?}", verdict.reasons);
}

#[test]
fn file_kept_addresses_of_another_subnet() {
    let fixture = edited(|conf| {
        conf.nodes[1].addresses = [(0, "192.168.100.7".into()), (1, "192.168.101.7".into())].into();
    });
    check_second(&fixture, Answer::NoGo, "192.168.100.7 on link 0");
    // The others would look for pve-02 at these addresses, too.
    assert_eq!(answers(&fixture), [Answer::NoGo; 3]);
    assert_eq!(fixture.found(crate::rule::names::WOULD_NOT_REJOIN).len(), 1);
    let network = judged(&fixture, &["pve-01"], Action::Network);
    assert_ne!(network.answer, Answer::NoGo, "{}", network.sentence());
}

#[test]
fn one_wrong_link_of_two_only_warns() {
    let fixture = edited(|conf| drop(conf.nodes[1].addresses.insert(1, "10.1.0.99".into())));
    check_second(&fixture, Answer::Warn, "10.1.0.99 on link 1");
}

#[test]
fn edit_made_the_file_invalid_and_the_reload_failed() {
    let mut fixture = edited(|conf| conf.totem.config_version = Some(9));
    let why = "No multicast port specified for interface 1";
    fixture.edit_all(|_, report| start(report).rejection = Some(why.to_owned()));
    check_second(&fixture, Answer::NoGo, why);
    assert_eq!(answers(&fixture), [Answer::NoGo; 3]);
    assert!(fixture.found(crate::rule::names::CONFIG_DRIFT).is_empty());
}

#[test]
fn valid_edit_that_corosync_reloaded_gets_go() {
    let mut fixture = edited(|conf| {
        conf.totem.config_version = Some(9);
        conf.totem.token_ms = Some(5_000);
        conf.nodes.reverse();
    });
    fixture.edit_all(|_, report| value(&mut report.corosync).config_version = Some(9));
    assert_eq!(answers(&fixture), [Answer::Go; 3]);
}

#[test]
fn bad_local_copy_counts_only_if_pmxcfs_keeps_it() {
    let mut fixture = with_second(|report| {
        let local = value(&mut report.corosync_conf).local.as_mut().unwrap();
        local.quorum.provider = Some("corosync_votequorom".to_owned());
    });
    assert!(
        fixture
            .found(crate::rule::names::WOULD_NOT_REJOIN)
            .is_empty()
    );
    fixture.edit("pve-02", |report| start(report).copy = ConfCopy::Local);
    check_second(&fixture, Answer::NoGo, "corosync_votequorom");
}

#[test]
fn interfaces_file_was_readdressed_without_corosync() {
    let mut fixture = separate();
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
    fixture.edit("pve-02", |report| {
        let moved = format!("{STOCK}{SEPARATE}").replace(".0.{n}", ".50.{n}");
        value(&mut report.interfaces).current = Some(configuration(&moved, 2));
    });
    let verdict = reboot(&fixture, "pve-02");
    expect(&verdict, Answer::NoGo, ReasonKind::WouldNotReturn);
}

/// Like `cluster`, but the addresses were set by hand, so a reboot does not restore them.
fn with_manual_addresses() -> ClusterFixture {
    let mut fixture = cluster();
    fixture.edit_all(|_, report| {
        value(&mut report.interfaces).current = Some(Configuration::default());
    });
    assert_eq!(answers(&fixture), [Answer::Go; 3]);
    fixture
}

/// A good result is cached, and most changes of the interfaces keep it.
#[test]
fn ring_addresses_were_removed_while_all_other_facts_stayed() {
    let mut fixture = with_manual_addresses();
    let changed = with_second(|report| {
        let links = value(&mut report.links).iter_mut();
        links.for_each(|link| link.addresses = Some(Vec::new()));
    });
    let (node, family) = (name("pve-02"), facts::report::Family::Links);
    let mut seen = fixture.base.cluster.nodes[&node].seen.clone();
    let links = changed.cluster.nodes[&node].seen.facts[&family].clone();
    std::sync::Arc::make_mut(&mut seen.facts).insert(family, links);
    fixture.base.cluster.apply(&node, seen, fixture.base.now);
    check_second(&fixture, Answer::NoGo, "no interface has 10.0.0.2");
}

#[test]
fn nodes_moved_to_a_new_vlan_and_lost_their_ring_addresses() {
    let mut fixture = with_manual_addresses();
    fixture.edit_all(|_, report| {
        value(&mut report.corosync).quorate = Some(false);
        let links = value(&mut report.links).iter_mut();
        links.for_each(|link| link.addresses = Some(Vec::new()));
    });
    check_second(&fixture, Answer::NoGo, "no interface has 10.0.0.2");
    // A reboot repairs addresses that are still configured.
    let text = "auto eno1\niface eno1\n address 10.0.0.2/24\n address 10.1.0.2/24\n";
    let parsed = facts::parse::interfaces::parse("interfaces", text).unwrap();
    fixture.edit("pve-02", |it| {
        value(&mut it.interfaces).current = Some(parsed.value)
    });
    let found = fixture.found(crate::rule::names::WOULD_NOT_REJOIN);
    assert_eq!(found, ["warning pve-01", "warning pve-03"]);
}

#[test]
fn move_to_a_new_subnet_was_staged_on_all_nodes() {
    let mut fixture = stock(3);
    fixture.edit_all(|_, report| {
        let id = value(&mut report.corosync).node_id.unwrap();
        let moved = STOCK.replace("10.10.0.", "10.50.0.");
        value(&mut report.interfaces).pending = Some(configuration(&moved, id));
    });
    assert_eq!(answers(&fixture), [Answer::NoGo; 3]);
}

/// Returns three nodes whose ring addresses are host names, such as `n3-0` for link 0 of node 3.
fn with_ring_names() -> ClusterFixture {
    let ring = |link: u8, id: u32| (format!("n{id}-{link}"), format!("10.{link}.0.{id}"));
    let mut fixture = edited(|conf| {
        for (id, node) in (1..).zip(&mut conf.nodes) {
            node.addresses = [0, 1].map(|link| (link, ring(link, id).0)).into();
        }
    });
    fixture.edit_all(|_, report| {
        let all = (1..=3).flat_map(|id| [ring(0, id), ring(1, id)]);
        for (name, address) in all {
            let address = address.parse().unwrap();
            value(&mut report.routes)
                .names
                .insert(name.clone(), address);
            start(report).ring_names.insert(name, Some(address));
        }
        let corosync = value(&mut report.corosync);
        for link in corosync.links.iter_mut().flatten() {
            link.address = Some(ring(link.link, corosync.node_id.unwrap()).0);
        }
        for member in corosync.members.iter_mut().flatten() {
            member.addresses = Some([0, 1].map(|link| ring(link, member.node_id).1).into());
        }
    });
    fixture
}

#[test]
fn unresolved_ring_name_is_the_fault_of_node_or_file() {
    let found_without = |name: &str| {
        let mut fixture = with_ring_names();
        fixture.edit("pve-02", |report| {
            start(report).ring_names.insert(name.into(), None);
            start(report).rejection = Some(format!("failed to parse node address '{name}'"));
        });
        check_second(&fixture, Answer::NoGo, name);
        fixture.found(crate::rule::names::WOULD_NOT_REJOIN)
    };

    // The cluster runs with the first name. The second one is only in corosync.conf.
    assert_eq!(found_without("n3-0"), ["warning pve-02"]);
    assert_eq!(found_without("typo"), ["warning the cluster"]);
}

#[test]
fn ring_names_resolve_to_other_addresses_than_at_the_start() {
    let mut fixture = with_ring_names();
    assert_eq!(answers(&fixture), [Answer::Go; 3]);
    fixture.edit("pve-02", |report| {
        for name in ["n3-0", "n3-1"] {
            start(report)
                .ring_names
                .insert(name.into(), "192.0.2.3".parse().ok());
        }
    });
    check_second(&fixture, Answer::NoGo, "n3-0 resolves to 192.0.2.3");
    assert_eq!(answers(&fixture), [Answer::Go, Answer::NoGo, Answer::Go]);
    let found = fixture.found(crate::rule::names::WOULD_NOT_REJOIN);
    assert_eq!(found, ["warning pve-02"]);
}

#[test]
fn host_was_renamed() {
    let fixture = with_second(|report| set_host(report, "berlin", Some("10.0.0.2")));
    check_second(&fixture, Answer::NoGo, "berlin is not in corosync.conf");
    assert_eq!(answers(&fixture), [Answer::Go, Answer::NoGo, Answer::Go]);
    let fixture = with_second(|report| set_host(report, "pve-03", Some("10.0.0.2")));
    check_second(&fixture, Answer::NoGo, "no interface has 10.0.0.3");
}

#[test]
fn host_name_was_gone_from_the_hosts_file() {
    let host = |address| with_second(|report| set_host(report, "pve-02", address));
    check_second(&host(None), Answer::NoGo, "pmxcfs needs");
    check_second(
        &host(Some("192.0.2.2")),
        Answer::Warn,
        "resolves to 192.0.2.2",
    );
    assert_eq!(answers(&host(Some("10.1.0.2"))), [Answer::Go; 3]);
}

#[test]
fn authkey_was_lost_or_replaced() {
    let key = |state| with_second(|report| set_key(report, state));
    check_second(&key(KeyState::Missing), Answer::NoGo, "is missing");
    check_second(&key(KeyState::TooShort), Answer::NoGo, "too short");
    check_second(&key(KeyState::Replaced), Answer::NoGo, "is not the key");
    check_second(&key(KeyState::Rewritten), Answer::Warn, "rewritten");
}

#[test]
fn encryption_was_changed_on_one_node() {
    let mut fixture = edited(|conf| conf.totem.secauth = Some("on".to_owned()));
    fixture.edit_all(|_, report| {
        let keys = [
            ("version", "2"),
            ("crypto_cipher", "aes256"),
            ("crypto_hash", "sha256"),
        ];
        let entry = |(key, text): (&str, &str)| {
            (
                format!("totem.{key}"),
                CmapValue::Str(text.to_owned().into()),
            )
        };
        report.cmap = known(keys.into_iter().map(entry).collect());
    });
    assert_eq!(answers(&fixture), [Answer::Go; 3]);
    fixture.edit("pve-02", |it| {
        edit_copies(it, |conf| conf.totem.secauth = None)
    });
    check_second(&fixture, Answer::NoGo, "knet/none/none");
}

#[test]
fn quorum_section_was_misspelt() {
    let fixture = edited(|conf| conf.quorum.provider = None);
    check_second(&fixture, Answer::NoGo, "no quorum provider");
}

#[test]
fn cluster_copy_of_the_file_was_deleted() {
    let mut fixture = with_second(|report| {
        value(&mut report.corosync_conf).cluster = None;
        start(report).copy = ConfCopy::Local;
    });
    check_second(&fixture, Answer::NoGo, "pmxcfs would start alone");
    // An unreadable file is not missing.
    fixture.edit("pve-02", |report| {
        if let Reading::Known { problems, .. } = &mut report.corosync_conf {
            problems.push(ReadProblem::whole("etc/pve/corosync.conf", "not mounted"));
        }
    });
    assert!(
        fixture
            .found(crate::rule::names::WOULD_NOT_REJOIN)
            .is_empty()
    );
}

#[test]
fn links_were_switched_to_sctp_and_the_reload_failed() {
    let with_sctp = |in_file: u8, running: u8| {
        let section = |link| TotemInterface {
            link: Some(link),
            knet_transport: Some("sctp".to_owned()),
            ..TotemInterface::default()
        };
        let mut fixture =
            edited(|conf| conf.totem.interfaces = (0..in_file).map(section).collect());
        fixture.edit_all(|_, report| {
            let keys = (0..running).map(|link| format!("totem.interface.{link}.knet_transport"));
            let keys = keys.map(|key| (key, CmapValue::Str("sctp".to_owned().into())));
            set_cmap(report, keys);
        });
        fixture
    };
    check_second(
        &with_sctp(2, 0),
        Answer::NoGo,
        "link 0, which runs with udp",
    );
    check_second(
        &with_sctp(1, 0),
        Answer::Warn,
        "link 0, which runs with udp",
    );
    assert_eq!(answers(&with_sctp(2, 2)), [Answer::Go; 3]);
}

#[test]
fn ports_were_changed_and_the_reload_kept_the_old_ones() {
    let with_ports = |in_file: &[u16], running: [u16; 2]| {
        let section = |(link, port): (u8, &u16)| TotemInterface {
            link: Some(link),
            other: [("mcastport".to_owned(), port.to_string())].into(),
            ..TotemInterface::default()
        };
        let mut fixture =
            edited(|conf| conf.totem.interfaces = (0..).zip(in_file).map(section).collect());
        fixture.edit_all(|_, report| start(report).running_ports = (0..).zip(running).collect());
        fixture
    };
    let (stock, own) = ([5405, 5406], [6000, 6001]);
    let words = "mcastport of link 0, which runs with";
    check_second(&with_ports(&own, stock), Answer::NoGo, words);
    check_second(&with_ports(&[], own), Answer::NoGo, words);
    check_second(&with_ports(&[6000], stock), Answer::Warn, words);
    assert_eq!(answers(&with_ports(&stock, stock)), [Answer::Go; 3]);
    assert_eq!(answers(&with_ports(&[], stock)), [Answer::Go; 3]);
    assert_eq!(answers(&with_ports(&own, own)), [Answer::Go; 3]);
}

#[test]
fn settings_were_changed_that_a_reload_ignores() {
    let with_file = |transport: &str, name: &str, mtu: &str| {
        // Only knet can encrypt.
        let secauth = if transport == "knet" { "on" } else { "off" };
        let mut fixture = edited(|conf| {
            conf.totem.secauth = Some(secauth.to_owned());
            conf.totem.transport = Some(transport.to_owned());
            conf.totem.cluster_name = Some(name.to_owned());
            conf.other
                .insert("totem.netmtu".to_owned(), vec![mtu.to_owned()]);
        });
        let text = |text: &str| CmapValue::Str(text.to_owned().into());
        let keys = [
            ("totem.secauth", text(secauth)),
            ("totem.netmtu", CmapValue::U64(1400)),
            ("totem.transport", text(transport)),
        ];
        fixture.edit_all(|_, report| set_cmap(report, keys.clone()));
        fixture
    };
    let renamed = "cluster_name, which runs with lab";
    check_second(&with_file("knet", "new", "1400"), Answer::Warn, renamed);
    check_second(&with_file("udp", "new", "1400"), Answer::NoGo, renamed);
    check_second(&with_file("knet", "lab", "9000"), Answer::Warn, "netmtu");
    assert_eq!(answers(&with_file("knet", "lab", "1400")), [Answer::Go; 3]);
}

#[test]
fn old_backup_of_the_file_was_restored() {
    let older = edited(|conf| conf.totem.config_version = Some(7));
    check_second(&older, Answer::NoGo, "has version 7");
    let smaller = edited(|conf| drop(conf.nodes.pop()));
    check_second(&smaller, Answer::NoGo, "node id 3");
}

#[test]
fn node_was_off_while_another_was_added() {
    let mut fixture = cluster();
    fixture.connection("pve-03", ConnectionState::Silent);
    for node in ["pve-01", "pve-02"] {
        fixture.edit(node, |report| {
            edit_copies(report, |conf| conf.totem.config_version = Some(9));
            value(&mut report.corosync).config_version = Some(9);
        });
    }
    // A member gets the new file, even if its agent is silent.
    assert!(
        fixture
            .found(crate::rule::names::WOULD_NOT_REJOIN)
            .is_empty()
    );
    fixture.leave(3);
    expect!["warning pve-03: pve-03 would not rejoin the cluster after a reboot: it went down with version 8 of corosync.conf, and the cluster now has 9"]
        .assert_eq(&fixture.sentences(crate::rule::names::WOULD_NOT_REJOIN));
}

#[test]
fn failed_test_is_unknown() {
    let timeout = "/usr/sbin/corosync did not answer within 5 s".to_owned();
    let fixture = with_second(|report| start(report).errors.push(timeout));
    assert_eq!(answers(&fixture), [Answer::Go, Answer::Unknown, Answer::Go]);
}

#[test]
fn reason_for_an_exit_is_quoted() {
    let line = |identifier: &str, message: &str| JournalEvent {
        time: Some(Timestamp::UNIX_EPOCH),
        identifier: Some(identifier.to_owned()),
        priority: Some(3),
        message: message.to_owned(),
        ..JournalEvent::default()
    };
    let events = vec![
        line(
            "pmxcfs",
            "[main] crit: Unable to resolve node name 'pve-02'",
        ),
        line(
            "systemd",
            "pve-cluster.service: Control process exited, code=exited",
        ),
        line("corosync", "[MAIN  ] Could not open /etc/corosync/authkey"),
        line(
            "systemd",
            "corosync.service: Main process exited, code=exited",
        ),
    ];
    let mut fixture = cluster();
    fixture.leave(2).edit("pve-02", |report| {
        report.corosync = Reading::Failed(ReadError::new(ReadErrorKind::Stopped, "not running"));
        report.members = Reading::Failed(ReadError::other("not mounted"));
        report.journal = known(Journal {
            events,
            ..Journal::default()
        });
        set_host(report, "pve-02", None);
    });
    assert!(
        fixture
            .sentences(crate::rule::names::NODE_LEFT)
            .contains("Could not open")
    );
    let found = rule::findings_of(crate::rule::names::PMXCFS_SILENT, &fixture.scene());
    assert!(found[0].news.cause.contains("Unable to resolve"));
    assert!(found[0].news.step_line().contains("/etc/hosts"));
}

#[test]
fn certificates_of_the_qdevice_were_lost() {
    let fixture = with_second(|report| start(report).lacks_qdevice_database = true);
    check_second(&fixture, Answer::Warn, "nssdb is missing");
}

#[test]
fn fault_in_the_cluster_file_keeps_its_subject() {
    let mut fixture = cluster();
    let subjects = |fixture: &ClusterFixture| fixture.found(crate::rule::names::WOULD_NOT_REJOIN);
    for node in ["pve-01", "pve-02", "pve-03"] {
        fixture.edit(node, |it| {
            start(it).rejection = Some(format!("bad on {node}"))
        });
        assert_eq!(subjects(&fixture), ["warning the cluster"]);
    }
    fixture
        .connection("pve-01", ConnectionState::Silent)
        .connection("pve-02", ConnectionState::Silent);
    // Without pmxcfs, only the local copy can be read.
    fixture.edit("pve-03", |it| start(it).copy = ConfCopy::Local);
    assert_eq!(subjects(&fixture), ["warning the cluster"]);
}

#[test]
fn fault_is_not_over_for_lack_of_evidence() {
    let next_start = Element::NextStart(name("pve-02"));
    let state = |fixture: &ClusterFixture| fixture.scene().health().state(&next_start);
    assert_eq!(state(&cluster()), State::Working);

    let untested = with_second(|report| start(report).errors.push("timeout".to_owned()));
    assert_eq!(state(&untested), State::Unknown);
    let mut smaller = edited(|conf| drop(conf.nodes.pop()));
    assert_eq!(state(smaller.leave(3)), State::Unknown);

    let risky = with_second(|report| set_key(report, KeyState::Rewritten));
    let found = rule::findings_of(rule::names::REJOIN_RISK, &risky.scene());
    assert_eq!(found[0].ends_with.as_ref(), Some(&next_start));
    let worse = with_second(|report| set_key(report, KeyState::Missing));
    assert_eq!(
        (state(&risky), state(&worse)),
        (State::Working, State::Broken)
    );
}

#[test]
fn draft_gets_the_checks_of_the_live_file() {
    let edits: [fn(&mut CorosyncConf, &mut NextStart); 5] = [
        |_, _| {},
        |conf, _| *conf.totem.config_version.as_mut().unwrap() -= 1,
        |conf, _| drop(conf.nodes[1].addresses.insert(1, "10.1.0.99".into())),
        |_, start| start.rejection = Some("line 3".to_owned()),
        |_, start| start.errors.push("timeout".to_owned()),
    ];

    let lines = edits.map(|edit| {
        let mut fixture = cluster();
        fixture.edit_all(|_, report| {
            let mut start = start(report).clone();
            let files = value(&mut report.corosync_conf);
            let mut conf = files.cluster.clone().unwrap();
            *conf.totem.config_version.as_mut().unwrap() += 1;
            edit(&mut conf, &mut start);

            let conf = Some(conf);
            files.draft = Some(Box::new(facts::corosync::conf::Draft { conf, start }));
        });
        assert_eq!(answers(&fixture), [Answer::Go; 3]);

        let mut found = fixture.problems().into_iter();
        let advice = found.find(|found| found.news.title().contains("conf.new"));
        advice.map_or("sound".to_owned(), |it| crate::testing::all_words(&it))
    });
    expect_test::expect![[r#"
        sound
        corosync.conf.new is not ready to be applied: its config_version is not raised
        corosync.conf.new is not ready to be applied: on pve-01..03; once it is in place, corosync.conf gives pve-02 the address 10.1.0.99 on link 1, and the cluster runs with 10.1.0.2
        corosync.conf.new is not ready to be applied: on pve-01..03; once it is in place, corosync rejects /etc/pve/corosync.conf: line 3
        corosync.conf.new is not ready to be applied: it cannot be checked: timeout"#]]
    .assert_eq(&lines.join("\n"));
}
