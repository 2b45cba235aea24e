//! Settings in HA's configuration that are new, or that this version does not know.

use super::guests::{datacenter, edit_ha, migrating, rules};
use super::*;
use crate::testing::network::{set_inactive, stock};
use expect_test::expect;
use facts::parse::ha_config::{parse_groups, parse_resources};

fn resources(fixture: &mut ClusterFixture, text: &str) {
    let parsed = parse_resources(text).unwrap().value;
    edit_ha(fixture, |ha| ha.config.resources = Some(parsed.clone()));
}

fn groups(fixture: &mut ClusterFixture, text: &str) {
    resources(fixture, "vm: 101\n\tgroup east\n");
    let parsed = parse_groups(text).unwrap().value;
    edit_ha(fixture, |ha| ha.config.groups = Some(parsed.clone()));
}

type File = fn(&mut ClusterFixture, &str);

fn judge(file: File, text: &str) -> Verdict {
    let mut fixture = migrating(stock(3));
    file(&mut fixture, &text.replace(" / ", "\n\t"));
    reboot(&fixture, "pve-01")
}

#[test]
fn unknown_settings_are_quoted() {
    let cases: &[(File, &str)] = &[
        (
            rules,
            "node-affinity: n / resources vm:101 / nodes pve-02 / priority 3",
        ),
        (
            rules,
            "node-affinity: n / resources vm:101 / nodes pve-01 / affinity loose",
        ),
        (
            rules,
            "resource-affinity: r / resources vm:101,vm:102 / affinity negative / strict 0",
        ),
        (rules, "start-order: first / resources vm:101"),
        (rules, "node-affinity: n / tags db / nodes pve-01"),
        (groups, "group: east / nodes pve-02 / exclusive 1"),
        (resources, "vm: 101 / migrate never"),
        (resources, "vm: 101 / state parked"),
        (datacenter, "ha: shutdown_policy=drain"),
        (datacenter, "ha: shutdown_policy=migrate,timeout=60"),
        (datacenter, "crs: ha=clever"),
        (datacenter, "fencing: hardware"),
    ];

    let mut lines = String::new();
    for (file, text) in cases {
        let verdict = judge(*file, text);
        expect(&verdict, Answer::Warn, ReasonKind::HaSettingUnknown);
        lines += &format!("{}\n", verdict.summary);
    }
    expect![[r#"
        HA might not move vm:101: Quorate does not know `priority 3` in HA rule n
        HA might not move vm:101: Quorate does not know `affinity loose` in HA rule n
        HA might not move vm:101: Quorate does not know `strict 0` in HA rule r
        HA might not move vm:101: Quorate does not know `start-order: first` in HA rule first
        HA might not move vm:101: Quorate does not know `tags db` in HA rule n
        HA might not move vm:101: Quorate does not know `exclusive 1` in HA group east
        HA might not move vm:101: Quorate does not know `migrate never` in resources.cfg
        HA might not move vm:101: Quorate does not know `state parked` in resources.cfg
        HA might not move vm:101: Quorate does not know `ha: shutdown_policy=drain` in datacenter.cfg
        HA might not move vm:101: Quorate does not know `ha: timeout=60` in datacenter.cfg
        HA might not move vm:101: Quorate does not know `crs: ha=clever` in datacenter.cfg
        HA might not move vm:101: Quorate does not know `fencing: hardware` in datacenter.cfg
    "#]].assert_eq(&lines);
}

#[test]
fn known_and_unrelated_settings_get_go() {
    let cases: &[(File, &str)] = &[
        (
            rules,
            "node-affinity: n / resources vm:102 / nodes pve-02 / priority 3",
        ),
        (rules, "start-order: first / resources vm:101 / disable"),
        (
            rules,
            "node-affinity: n / resources vm:101 / nodes pve-02 / affinity positive / comment x",
        ),
        (
            groups,
            "group: east / nodes pve-02 / nofailback 1\n\ngroup: west / exclusive 1",
        ),
        (
            resources,
            "vm: 101 / state enabled / failback 0 / max_restart 2 / max_relocate 2",
        ),
        (resources, "vm: 101 / auto-rebalance 0"),
        (
            datacenter,
            "crs: ha=dynamic,ha-auto-rebalance=1,ha-rebalance-on-start=1",
        ),
        (
            datacenter,
            "keyboard: de\nfencing: watchdog\nmigration: insecure",
        ),
    ];

    for (file, text) in cases {
        let verdict = judge(*file, text);
        assert_eq!(verdict.answer, Answer::Go, "{}", verdict.sentence());
    }
}

#[test]
fn negative_node_affinity_allows_the_other_nodes() {
    let avoiding = |nodes: &str| {
        format!(
            "node-affinity: n\n\tresources vm:101\n\tnodes {nodes}\n\taffinity negative\n\tstrict 1\n"
        )
    };

    let stuck = judge(rules, &avoiding("pve-02,pve-03"));
    expect(&stuck, Answer::NoGo, ReasonKind::ServiceStuck);

    let stuck = judge(rules, &avoiding("pve-02,pve-03,removed"));
    expect(&stuck, Answer::NoGo, ReasonKind::ServiceStuck);

    let mut fixture = migrating(stock(3));
    rules(&mut fixture, &avoiding("pve-02"));
    fixture.edit("pve-02", |report| {
        value(&mut report.guests).here[0].running = Some(false)
    });
    set_inactive(&mut fixture, "pve-02", "nas");
    let verdict = reboot(&fixture, "pve-01");
    let mut notes = verdict.reasons.iter();
    let moves = notes
        .find(|note| note.kind == ReasonKind::GuestsMove)
        .unwrap();
    assert_eq!(moves.evidence[0].words, r#"VM 101 "web-1" to pve-03"#);
}

#[test]
fn unknown_states_are_quoted() {
    fn novel<T: From<String>>() -> T {
        "novel".to_owned().into()
    }
    let edits: [fn(&mut facts::proxmox::ha::Ha); 5] = [
        |ha| ha.lrm.get_mut(&name("pve-01")).unwrap().mode = Some(novel()),
        |ha| ha.lrm.get_mut(&name("pve-02")).unwrap().state = Some(novel()),
        |ha| {
            let nodes = &mut ha.manager.as_mut().unwrap().node_status;
            nodes.insert(name("pve-03"), novel());
        },
        |ha| {
            let services = ha.manager.as_mut().unwrap().service_status.as_mut();
            services.unwrap().get_mut("vm:101").unwrap().state = Some(novel());
        },
        |ha| {
            ha.manager.as_mut().unwrap().disarm = Some(facts::proxmox::ha::Disarm {
                mode: None,
                state: Some(novel()),
            });
        },
    ];

    for edit in edits {
        let mut fixture = migrating(stock(3));
        edit_ha(&mut fixture, edit);
        let verdict = reboot(&fixture, "pve-01");
        expect(&verdict, Answer::Warn, ReasonKind::HaSettingUnknown);
        assert!(verdict.summary.contains("`novel`"), "{}", verdict.summary);
    }
}
