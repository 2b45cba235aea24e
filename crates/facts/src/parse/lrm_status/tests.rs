//! The fixtures are hand-written from the source code of pve-ha-manager, not captured.

use jiff::Timestamp;

use super::*;
use crate::proxmox::ha::{Armed, Ha};

const LRM: &str = include_str!("../../../fixtures/lrm_status/written-active.json");
const MANAGER: &str = include_str!("../../../fixtures/manager_status/written-four-nodes.json");

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

#[track_caller]
fn lrm(text: &str) -> LrmStatus {
    let parsed = parse(text).unwrap();
    assert_eq!(parsed.bad_lines, [], "{text}");
    parsed.value
}

#[track_caller]
fn manager(text: &str) -> ManagerStatus {
    let parsed = parse_manager_status(text).unwrap();
    assert_eq!(parsed.bad_lines, [], "{text}");
    parsed.value
}

#[test]
fn parses_an_active_lrm() {
    let status = lrm(LRM);
    assert_eq!(status.mode, Some(LrmMode::Active));
    assert_eq!(status.state, Some(LrmState::Active));
    assert_eq!(status.timestamp, Timestamp::from_second(1_700_000_000).ok());
}

#[test]
fn parses_the_manager_status() {
    let status = manager(MANAGER);
    assert_eq!(status.master_node, Some(node("pve-01")));
    assert_eq!(status.timestamp, Timestamp::from_second(1_700_000_004).ok());
    assert_eq!(status.node_status[&node("pve-03")], HaNodeState::Unknown);
    let services = status.service_status.as_ref().unwrap();
    let vm = &services["vm:100"];
    assert_eq!(vm.state, Some(ServiceState::Migrate));
    assert_eq!(
        (vm.target.clone(), vm.running),
        (Some(node("pve-02")), Some(true))
    );
}

#[test]
fn stopped_and_frozen_services_are_not_active() {
    let status = manager(MANAGER);
    for (name, services) in [("pve-01", 2), ("pve-02", 0), ("pve-03", 0), ("pve-04", 0)] {
        assert_eq!(
            status.active_services(&node(name)),
            Some(services),
            "{name}"
        );
    }
    assert_eq!(
        manager(r#"{"timestamp":1}"#).active_services(&node("pve-01")),
        None
    );
}

#[test]
fn unreadable_service_counts_as_active_on_every_node() {
    let text = r#"{"service_status":{"vm:1":7,"vm:2":{"node":"pve 1","state":"started"},"vm:3":{"node":"pve2","state":"stopped"}}}"#;
    let parsed = parse_manager_status(text).unwrap();
    assert_eq!(parsed.bad_lines.len(), 2);
    assert_eq!(parsed.bad_lines[0].line, "vm:1: 7");
    assert!(parsed.bad_lines[1].line.starts_with("vm:2.node: \"pve 1\""));
    assert_eq!(parsed.value.active_services(&node("pve9")), Some(2));
}

#[test]
fn parses_the_disarm_state() {
    let status =
        manager(r#"{"timestamp":1,"disarm":{"mode":"freeze","state":"disarmed","nodes":2}}"#);
    let disarm = status.disarm.unwrap();
    assert_eq!(disarm.mode.as_deref(), Some("freeze"));
    assert_eq!(disarm.state, Some(FencingState::Disarmed));
}

#[track_caller]
fn check_armed(mode: &str, state: &str, active_services: Option<usize>, expected: Armed) {
    let status = lrm(&format!(r#"{{"mode":"{mode}","state":"{state}"}}"#));
    assert_eq!(
        status.armed(active_services),
        expected,
        "{mode} {state} {active_services:?}"
    );
}

#[test]
fn lrm_with_lock_holds_the_watchdog_unless_disarming() {
    for mode in ["active", "restart", "shutdown", "maintenance", "hyperdrive"] {
        for services in [None, Some(0), Some(3)] {
            check_armed(mode, "active", services, Armed::Yes);
            check_armed(mode, "lost_agent_lock", services, Armed::Yes);
        }
    }
}

#[test]
fn watchdog_of_active_lrm_in_disarm_mode_is_unknown() {
    check_armed("disarm", "active", Some(3), Armed::Unknown);
    check_armed("disarm", "lost_agent_lock", Some(3), Armed::Yes);
}

#[test]
fn lrm_waiting_for_its_lock_holds_no_watchdog() {
    for mode in ["active", "restart", "shutdown", "disarm"] {
        check_armed(mode, "wait_for_agent_lock", None, Armed::No);
    }
}

#[test]
fn watchdog_in_maintenance_is_held_while_services_remain() {
    for (services, expected) in [
        (Some(0), Armed::No),
        (Some(1), Armed::Yes),
        (None, Armed::Unknown),
    ] {
        check_armed("maintenance", "maintenance", services, expected);
        check_armed("maintenance", "wait_for_agent_lock", services, expected);
        check_armed("active", "maintenance", services, expected);
    }
}

#[test]
fn unknown_lrm_state_gives_unknown_watchdog_state() {
    check_armed("active", "wait_for_enlightenment", Some(0), Armed::Unknown);
    assert_eq!(lrm(r#"{"mode":"disarm"}"#).armed(Some(0)), Armed::Unknown);
    let parsed = parse(r#"{"state":["active"],"mode":"active"}"#).unwrap();
    assert_eq!(parsed.bad_lines.len(), 1);
    assert_eq!(parsed.value.armed(Some(0)), Armed::Unknown);
    assert_eq!(Ha::default().armed(&node("pve1")), Armed::Unknown);
}

#[test]
fn watchdog_in_maintenance_depends_on_the_managers_service_list() {
    let maintenance = lrm(r#"{"mode":"maintenance","state":"maintenance"}"#);
    let mut ha = Ha {
        lrm: BTreeMap::from([
            (node("pve-01"), maintenance.clone()),
            (node("pve-02"), maintenance),
        ]),
        ..Ha::default()
    };
    assert_eq!(ha.armed(&node("pve-01")), Armed::Unknown);
    ha.manager = Some(manager(MANAGER));
    assert_eq!(ha.armed(&node("pve-01")), Armed::Yes);
    assert_eq!(ha.armed(&node("pve-02")), Armed::No);
}

#[test]
fn accepts_perl_number_formats() {
    let time = |value: &str| lrm(&format!(r#"{{"timestamp":{value}}}"#)).timestamp;
    for value in [
        "1700000000",
        "\"1700000000\"",
        "1700000000.25",
        "\" 1700000000 \"",
    ] {
        assert_eq!(
            time(value),
            Timestamp::from_second(1_700_000_000).ok(),
            "{value}"
        );
    }
    for value in ["1e99", "\"soon\"", "[]", "99999999999999", "1.x"] {
        let Ok(parsed) = parse(&format!(r#"{{"state":"active","timestamp":{value}}}"#)) else {
            continue;
        };
        assert_eq!(parsed.value.timestamp, None, "{value}");
        assert_eq!(parsed.bad_lines.len(), 1, "{value}");
        assert_eq!(parsed.value.state, Some(LrmState::Active));
    }
}

#[test]
fn keeps_unknown_values_and_ignores_unknown_keys() {
    let status = lrm(r#"{"mode":"dreaming","state":"active","colour":{"a":[1]}}"#);
    assert_eq!(status.mode, Some(LrmMode::Other("dreaming".into())));
}

#[test]
fn malformed_node_does_not_affect_other_nodes() {
    let text =
        r#"{"node_status":{"pve1":"online","not a node":"online","pve2":3},"service_status":[]}"#;
    let parsed = parse_manager_status(text).unwrap();
    assert_eq!(parsed.bad_lines.len(), 3);
    assert_eq!(parsed.value.node_status.len(), 1);
    assert_eq!(parsed.value.service_status, None);
}

#[test]
fn whitespace_does_not_matter() {
    assert_eq!(lrm(&LRM.replace(',', ",\r\n\t")), lrm(LRM));
    assert_eq!(lrm(LRM.trim_end()), lrm(LRM));
    assert_eq!(lrm(&format!("\u{feff}  {LRM}")), lrm(LRM));
}

#[test]
fn rejects_broken_or_unrelated_text() {
    assert_eq!(parse("\r\n"), Err(Unreadable::Empty));
    assert!(matches!(parse(&LRM[..90]), Err(Unreadable::BadLine(_))));
    assert!(matches!(
        parse("{\"mode\":\"act\u{fffd}"),
        Err(Unreadable::BadLine(_))
    ));
    for foreign in [
        "{}",
        "[]",
        "3",
        "null",
        "cat: lrm_status: No such file or directory",
        "{\"a\":1}",
    ] {
        assert!(
            matches!(parse(foreign), Err(Unreadable::Foreign { .. })),
            "{foreign}"
        );
        assert!(
            matches!(
                parse_manager_status(foreign),
                Err(Unreadable::Foreign { .. })
            ),
            "{foreign}"
        );
    }
    let deep = "[".repeat(100_000);
    assert!(parse(&format!("{{\"mode\":{deep}")).is_err());
}
