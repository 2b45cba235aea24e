//! Tests `quorate network` on a real cluster, before and after a cable is cut.
//!
//! Needs root, corosync, iproute2 and util-linux.
use quorate_tests::{Plan, RELAXED_THRESHOLDS, TIMEOUT, TestCluster, declaration, wait_until};
use serde_json::Value;

use super::{ask, error_of, json, text};

/// Returns the network or the path of a corosync link, or null.
fn of_link(list: &Value, link: usize) -> Value {
    let is_it = |one: &&Value| {
        let mut purposes = one["purposes"].as_array().into_iter().flatten();
        purposes.any(|purpose| purpose["corosync_link"] == link)
    };
    let mut all = list.as_array().into_iter().flatten();
    all.find(is_it).cloned().unwrap_or_default()
}

/// Waits until link 1 between pve-01 and pve-03 has this state, and returns its path.
fn wait_for_path(cluster: &TestCluster, state: &str) -> Value {
    let mut path = Value::Null;
    let seen = wait_until("the state of the path", TIMEOUT, || {
        let traced = json(&ask(cluster, &["network", "pve-01", "pve-03", "--json"]));
        path = of_link(&traced["paths"], 1);
        Ok((path["state"] == state).then_some(()))
    });
    assert!(seen.is_ok(), "not {state}: {path:#}");
    path
}

#[test]
#[ignore = "needs root"]
fn network_and_path_show_a_cut_cable() {
    let plan = Plan::new(3, 2);
    let toml = format!("{RELAXED_THRESHOLDS}\n{}", declaration(&plan));
    let mut cluster = TestCluster::with_config(plan, &toml).unwrap();

    let path = wait_for_path(&cluster, "working");
    assert_eq!(path["mtu_bytes"], 1_500);
    let points = path["single_points"].as_array().unwrap().iter();
    let points = Vec::from_iter(points.map(|it| it["label"].as_str().unwrap()));
    assert_eq!(points, ["pve-01/eth1", "pve-03/eth1", "switch sw-1"]);

    cluster.rack.cut_cable("pve-03", 1).unwrap();
    let shown = wait_until("the cut cable to be shown", TIMEOUT, || {
        let screen = text(&ask(&cluster, &["network"]));
        Ok(screen.contains("pve-03: eth1 is down").then_some(()))
    });
    shown.unwrap();
    wait_for_path(&cluster, "broken");
    let own = json(&ask(&cluster, &["network", "pve-03", "--json"]));
    let network = of_link(&own["networks"], 1);
    assert_eq!(network["state"], "broken", "{own:#}");
    let port = &network["attachments"][0]["ports"][0];
    assert_eq!(port["state"], "broken");
    assert_eq!(port["switch"], "sw-1");

    for thing in ["sw-1", "link1", "pve-03/eth1"] {
        let shown = json(&ask(&cluster, &["network", thing, "--json"]));
        assert!(of_link(&shown["networks"], 0).is_null(), "{thing}");
        assert!(of_link(&shown["networks"], 1).is_object(), "{thing}");
    }
    for words in [&["network"][..], &["network", "pve-01", "pve-03"]] {
        let screen = text(&ask(&cluster, words));
        assert!(
            screen.lines().all(|line| line.chars().count() <= 80),
            "{screen}"
        );
    }

    cluster.rack.plug_cable("pve-03", 1).unwrap();
    wait_for_path(&cluster, "working");

    let typo = ask(&cluster, &["network", "pve-3"]);
    assert_eq!(typo.status.code(), Some(3));
    let expected = "cannot find anything named pve-3; did you mean pve-03?";
    assert_eq!(error_of(&text(&typo)), expected);
}
