use expect_test::{Expect, expect};
use serde_json::json;

use super::*;
use crate::setup::machine::Machine;
use crate::setup::site::Survey;
use crate::ssh::Shell;

fn host(name: &str, architecture: &str) -> Host {
    Host {
        machine: Machine::new(name.to_owned(), Shell::Local),
        survey: Survey {
            architecture: architecture.to_owned(),
            installed: vec!["lldpd".to_owned()],
            resolves_collector: true,
            ..Survey::default()
        },
    }
}

fn site(collector: CollectorPlace) -> Site {
    let names = ["pve-01", "pve-02", "pve-03"];
    Site {
        nodes: names.map(|name| host(name, "amd64")).into(),
        skipped: Vec::new(),
        collector: Some(collector),
        address: "monitor".to_owned(),
        login: String::new(),
    }
}

fn outside(host: Host) -> CollectorPlace {
    CollectorPlace::Outside(Box::new(host))
}

fn install(host: &mut Host, packages: &[&str]) {
    let names = || packages.iter().map(|name| (*name).to_owned());
    host.survey.installed.extend(names());
    host.survey.present.extend(names());
    host.survey.has_repository = true;
}

fn enrol(node: &mut Host) {
    install(node, &[AGENT, CLI]);
    let enrolment =
        json!({"cluster": "ours", "certificate": "current", "authority": {"collector": "id"}});
    node.survey.enrolment = serde_json::from_value(enrolment).unwrap();
    node.survey.has_shared_dir = true;
}

fn collector_of(clusters: &[&str]) -> Host {
    let mut host = host("monitor", "arm64");
    install(&mut host, &[COLLECTOR, CLI]);
    let row = |id: &&str| json!({"cluster": {"id": id, "name": id}, "name": "pve-01", "standing": "enrolled", "certificate": "current"});
    host.survey.is_collector_set_up = true;
    host.survey.collector_nodes =
        serde_json::from_value(clusters.iter().map(row).collect()).unwrap();
    host
}

fn repository() -> Source {
    Source {
        files: None,
        repository: Some(Vec::new()),
        version: "2".to_owned(),
    }
}

fn plan<'a>(site: &'a Site, source: &Source) -> Result<Plan<'a>, SetupError> {
    Plan::install(site, source, &CollectorSettings::default())
}

#[track_caller]
fn check(plan: Result<Plan<'_>, SetupError>, expected: &Expect) {
    expected.assert_eq(&plan.unwrap().render(None));
}

#[test]
fn collector_inside_is_planned_with_its_limits() {
    let mut site = site(CollectorPlace::Inside(2));
    site.nodes[1].survey.installed.clear();
    let expected = expect![[r#"
        The plan, one machine after the other:
          pve-03
            add Quorate's apt repository
            install quorate-collector, quorate
            set up a collector at monitor
            start the collector
          pve-01, pve-02
            add Quorate's apt repository
            install quorate-agent, quorate
            join the collector
          pve-03
            install quorate-agent
            join the collector

        No network, corosync or guest is changed. At the end, the first receiver of alerts gets a test.

        The collector runs inside the cluster. While pve-03 is down or cut off, you get no alerts, no page and no GO. `quorate check pve-03` says NO-GO until you accept that, and shows how. To hear when the collector stops, add --heartbeat-url-file with the URL of an outside dead man's switch, such as Healthchecks or Uptime Kuma.

        lldpd is missing on pve-02. With it, Quorate knows the switch and port of each cable: it reports a dead switch by name, and finds links that share a switch. It is not installed now, because it announces the node on every port. To add it at any time: `apt install lldpd`.
    "#]];
    check(plan(&site, &repository()), &expected);
}

#[test]
fn second_run_plans_what_is_left() {
    let mut site = site(outside(collector_of(&["ours"])));
    enrol(&mut site.nodes[0]);
    install(&mut site.nodes[1], &[AGENT, CLI]);
    install(&mut site.nodes[2], &[CLI]);
    let expected = expect![[r#"
        The plan, one machine after the other:
          monitor
            start the collector
          pve-01
            check that the agent reports
          pve-02
            join the collector
          pve-03
            install quorate-agent
            join the collector

        No network, corosync or guest is changed. At the end, the first receiver of alerts gets a test.
    "#]];
    check(plan(&site, &repository()), &expected);
}

#[test]
fn upgrade_begins_with_the_collector() {
    let mut collector = collector_of(&["ours"]);
    collector.survey.outdated = collector.survey.installed.clone();
    let known = collector.survey.collector_nodes.as_mut().unwrap();
    for name in ["pve-02", "pve-03"] {
        let row = json!({"cluster": {"id": "ours", "name": "ours"}, "name": name, "standing": "enrolled", "certificate": "current"});
        known.push(serde_json::from_value(row).unwrap());
    }

    let mut site = site(outside(collector));
    site.nodes.iter_mut().for_each(enrol);
    site.nodes[0].survey.outdated = vec![AGENT.to_owned()];
    site.nodes[2].survey.outdated = vec![AGENT.to_owned(), CLI.to_owned()];
    let expected = expect![[r#"
        The plan, one machine after the other:
          monitor
            upgrade quorate-collector, quorate to 2
            start the collector
          pve-01
            upgrade quorate-agent to 2
            check that the agent reports
          pve-02
            check that the agent reports
          pve-03
            upgrade quorate-agent, quorate to 2
            check that the agent reports

        The collector and each agent restart once, which sends no alert. No network, corosync or guest is changed.
    "#]];
    check(plan(&site, &repository()), &expected);

    // A new node is an installation, which ends with a test alert.
    site.nodes[1] = host("pve-02", "amd64");
    assert!(!plan(&site, &repository()).unwrap().is_upgrade());
}

#[test]
fn missing_package_is_found_before_any_change() {
    let site = site(outside(host("monitor", "arm64")));
    let names = [CLI, AGENT, COLLECTOR].map(|name| format!("{name}_1_amd64.deb"));
    let source = Source {
        files: Some(("dir".into(), names.into())),
        repository: None,
        version: "1".to_owned(),
    };
    expect![[
        "dir has no quorate-collector_1_arm64.deb: add it, from the same release as the others"
    ]]
    .assert_eq(&plan(&site, &source).unwrap_err().to_string());
    let error = plan(&site, &Source::default()).unwrap_err();
    assert!(matches!(error, SetupError::NoSource));
}

#[test]
fn new_collector_needs_a_name_that_every_node_resolves() {
    let mut site = site(outside(host("monitor", "amd64")));
    site.nodes[2].survey.resolves_collector = false;
    let error = plan(&site, &repository()).unwrap_err();
    assert!(matches!(error, SetupError::Unresolved { .. }));
}

#[test]
fn enrolled_cluster_gets_no_second_collector() {
    for collector in [host("monitor", "amd64"), collector_of(&["other"])] {
        let mut site = site(outside(collector));
        enrol(&mut site.nodes[1]);
        let error = plan(&site, &repository()).unwrap_err();
        assert!(matches!(error, SetupError::OtherCollector { .. }));
    }
}

#[test]
fn removal_stops_all_services_first_and_ends_on_this_node() {
    let mut site = site(outside(collector_of(&["ours"])));
    site.nodes.iter_mut().for_each(enrol);
    install(&mut site.nodes[2], &[COLLECTOR]);
    let expected = expect![[r#"
        The plan, one machine after the other:
          monitor
            stop the collector
          pve-01..03
            stop the agent
          pve-02
            remove Quorate's apt repository
            purge quorate-agent, quorate
          pve-03
            purge quorate-agent
          monitor
            remove Quorate's apt repository
            purge quorate-collector, quorate
          pve-01
            remove /etc/pve/priv/quorate
            remove Quorate's apt repository
            purge quorate-agent, quorate

        This deletes the collector's CA, configuration and history for good. To keep CA and history, first run `quorate-collector backup FILE` on monitor.
    "#]];
    check(Plan::uninstall(&site), &expected);
}

#[test]
fn collector_that_may_serve_another_cluster_is_not_removed() {
    let mut unknown = collector_of(&[]);
    unknown.survey.collector_nodes = None;
    for collector in [collector_of(&["ours", "other"]), unknown] {
        let mut site = site(outside(collector));
        site.nodes.iter_mut().for_each(enrol);
        assert!(Plan::uninstall(&site).is_err());
    }
}

#[test]
fn collector_is_removed_after_the_agents_are_gone() {
    for (cluster_id, is_ours) in [(Some("ours"), true), (Some("other"), false), (None, false)] {
        let mut site = site(outside(collector_of(&["ours"])));
        site.nodes[0].survey.cluster_id = cluster_id.map(str::to_owned);
        assert_eq!(Plan::uninstall(&site).is_ok(), is_ours);
    }
}

#[test]
fn node_without_the_accepted_certificate_joins_again() {
    for (cluster, standing, certificate, expected) in [
        ("ours", "enrolled", Some("other"), NameState::Taken),
        ("ours", "enrolled", None, NameState::Taken),
        ("ours", "revoked", None, NameState::Revoked),
        ("other", "enrolled", Some("current"), NameState::Free),
    ] {
        let mut collector = collector_of(&[cluster]);
        let known = &mut collector.survey.collector_nodes.as_mut().unwrap()[0];
        known.standing = standing.to_owned();
        known.certificate = certificate.map(str::to_owned);
        let mut site = site(outside(collector));
        enrol(&mut site.nodes[0]);

        let action = join_or_check(&site, &site.nodes[0]);
        assert!(
            matches!(action, Action::Join(name) if name == expected),
            "{action}"
        );
    }
}

#[test]
fn node_from_another_cluster_joins_this_one() {
    let mut site = site(outside(collector_of(&["new"])));
    site.nodes[0].survey.cluster_id = Some("new".to_owned());
    enrol(&mut site.nodes[1]);

    let text = plan(&site, &repository()).unwrap().render(None);
    assert!(text.contains("pve-02\n    join the collector\n"), "{text}");
    assert!(
        text.contains("pve-02 reported for another cluster"),
        "{text}"
    );
}

#[test]
fn frame_tests_come_with_their_risk_and_are_never_enabled_twice() {
    let mut site = site(CollectorPlace::Inside(0));
    site.nodes[1].survey.has_frame_tests = true;
    let mut plan = Plan::default();
    plan.add_frame_tests(&site);
    let expected = expect![[r#"
        The plan, one machine after the other:
          pve-01, pve-03
            enable frame tests, and restart the agent
            check that the agent reports

        Frame tests find a VLAN that is missing on a switch port, also on a standby port, before a guest or a failover needs it. They have a risk: each port gets one more MAC address in every VLAN in use. That can trip port security, which shuts the port down, or a hoster's filter. They have not been tried on real switches yet. Nothing is sent before you run `quorate network test`.
    "#]];
    check(Ok(plan), &expected);

    for node in &mut site.nodes {
        node.survey.has_frame_tests = true;
    }
    let mut plan = Plan::default();
    plan.add_frame_tests(&site);
    assert!(plan.is_empty() && plan.notes.is_empty());
}
