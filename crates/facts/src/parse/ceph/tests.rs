//! Tests for the Ceph parsers.

use super::*;
use crate::proxmox::ceph::{HealthStatus, OkToStop};

macro_rules! written {
    ($name:literal) => {
        include_str!(concat!("../../../fixtures/ceph/written-quincy-", $name))
    };
}

macro_rules! captured {
    ($name:literal) => {
        include_str!(concat!(
            "../../../fixtures/ceph/captured-pacific-16.2.15-",
            $name
        ))
    };
}

#[test]
fn separates_quorum_members_from_all_monitors() {
    let ceph = parse(written!("quorum_status.json")).unwrap();
    assert_eq!(ceph.quorum_names.unwrap(), ["pve-01", "pve-03"]);
    let mons = ceph.monmap.unwrap().mons.unwrap();
    assert_eq!((mons.len(), mons[1].name.as_str()), (3, "pve-02"));
    assert_eq!(ceph.health, None);
}

#[test]
fn parses_health_checks_and_mutes() {
    let health = parse(written!("health-detail.json")).unwrap().health;
    let health = health.unwrap();
    assert_eq!(health.status, Some(HealthStatus::Warn));
    let muted = |name: &str| health.checks[name].muted;
    assert_eq!((muted("MON_DOWN"), muted("OSDMAP_FLAGS")), (false, true));
    let noout = parse(captured!("health-noout.json")).unwrap().health;
    let summary = &noout.unwrap().checks["OSDMAP_FLAGS"].summary.message;
    assert_eq!(summary, "noout flag(s) set");
}

#[test]
fn parses_osds_and_placement_groups() {
    let ceph = parse(written!("status.json")).unwrap();
    let osds = ceph.osdmap.unwrap();
    assert_eq!((osds.num_osds, osds.num_up_osds), (Some(12), Some(11)));
    let groups = &ceph.pgmap.unwrap().pgs_by_state[1];
    assert_eq!(groups.state_name, "active+undersized+degraded");
    assert_eq!(groups.count, 9);
    assert_eq!(ceph.health.unwrap().status, Some(HealthStatus::Warn));
    assert_eq!((ceph.monmap.unwrap().mons, ceph.daemons), (None, None));
}

#[test]
fn empty_health_object_has_unknown_status() {
    let ceph = parse(r#"{"health":{},"osdmap":{"num_osds":3}}"#).unwrap();
    assert_eq!(ceph.health.unwrap().status, None);
}

#[test]
fn parses_daemon_hosts_and_rejects_partial_lists() {
    let daemons = parse(written!("node_ls.json")).unwrap().daemons.unwrap();
    let on = |host: &str| {
        let there = daemons.iter().filter(|daemon| daemon.host == host);
        let names = there.map(|daemon| format!("{}.{}", daemon.kind, daemon.id));
        names.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(on("pve-03"), "mon.pve-03 osd.3 osd.4 mds.pve-03");
    assert_eq!(on("pve-02"), "mon.pve-02 osd.2 mgr.pve-02");
    for half in [
        r#"{"mon":{"a":["a"]},"osd":{"a":[0,{}]},"mds":{},"mgr":{}}"#,
        r#"{"mon":{"a":["a"]},"osd":{"a":[0,null]},"mds":{},"mgr":{}}"#,
        r#"{"mon":{"a":["a"]},"osd":{"a":[0]},"mds":[7],"mgr":{}}"#,
    ] {
        assert!(parse(half).is_err(), "{half}");
    }
    let daemons = parse(captured!("node_ls.json")).unwrap().daemons.unwrap();
    assert_eq!(daemons.len(), 7);
}

macro_rules! reef {
    ($name:literal) => {
        include_str!(concat!(
            "../../../fixtures/ceph/captured-reef-18.2.7-",
            $name
        ))
    };
}

#[test]
fn node_ls_has_no_mds_key_without_cephfs() {
    let daemons = parse(reef!("rbd-only-node_ls.json")).unwrap().daemons;
    let daemons = daemons.unwrap();
    assert_eq!(daemons.len(), 8);
    assert!(daemons.iter().all(|daemon| daemon.kind != DaemonKind::Mds));
}

#[test]
fn metadata_servers_are_counted_from_ceph_status() {
    let count = |text: &str| parse(text).unwrap().fsmap.unwrap().num_daemons();
    assert_eq!(count(reef!("rbd-only-status.json")), Some(0));
    assert_eq!(count(reef!("cephfs-recovering-status.json")), Some(2));
    assert_eq!(count(r#"{"fsmap":{"epoch":1,"by_rank":[]}}"#), Some(0));
    assert_eq!(count(r#"{"fsmap":{"epoch":1}}"#), None);
}

#[test]
fn ok_to_stop_answer_parses_without_its_empty_lists() {
    let no = reef!("osd-ok-to-stop-no.txt");
    let no = check_stop(DaemonKind::Osd, no, &["1"], Some(false));
    assert_eq!(no.inactive_pgs, ["4.0"]);
    let no_pools = r#"{"ok_to_stop":true,"osds":[2],"num_ok_pgs":0,"num_not_ok_pgs":0}"#;
    check_stop(DaemonKind::Osd, no_pools, &["2"], Some(true));
}

#[test]
fn rejects_error_messages_and_unrelated_or_truncated_text() {
    let stderr = "[errno 110] RADOS timed out (error connecting to the cluster)";
    assert_eq!(parse(stderr), Err(Unreadable::tool_failed(stderr)));
    assert_eq!(parse(" \r\n"), Err(Unreadable::Empty));
    let foreign = parse(r#"{"active":true,"mode":"upmap"}"#);
    assert!(matches!(foreign, Err(Unreadable::Foreign { .. })));
    let status = written!("status.json");
    for length in (2..status.len() - 2).step_by(7) {
        assert!(parse(&status[..length]).is_err(), "{length}");
    }
}

#[track_caller]
fn check_stop(what: DaemonKind, text: &str, ids: &[&str], ok: Option<bool>) -> OkToStop {
    let answer = ok_to_stop::parse(what, text).unwrap();
    assert_eq!(answer.ids, ids, "{text}");
    assert_eq!(answer.ok, ok, "{text}");
    answer
}

/// The captured cluster has one monitor, three OSDs, an MDS with a standby, and pools of two
/// copies.
#[test]
fn parses_captured_ok_to_stop_answers() {
    use DaemonKind::{Mds, Mon, Osd};
    let yes = captured!("osd-ok-to-stop-yes.json");
    check_stop(Osd, yes, &["0"], Some(true));
    let no = captured!("osd-ok-to-stop-no.txt");
    let no = check_stop(Osd, no, &["0", "1"], Some(false));
    assert_eq!(no.inactive_pgs.len(), 12, "one of them twice");
    assert!(no.text.contains("unsafe to stop osd(s)"), "{}", no.text);
    let no = captured!("mon-ok-to-stop-no.txt");
    check_stop(Mon, no, &[], Some(false));
    // The misspelling "insufficent" is in Ceph's own message.
    let no = check_stop(Mds, captured!("mds-ok-to-stop-no.txt"), &[], Some(false));
    assert!(no.text.contains("insufficent standby"), "{}", no.text);
    let yes = captured!("mds-ok-to-stop-yes.txt");
    check_stop(Mds, yes, &["pve-01"], Some(true));
    // Ceph answers yes for an OSD and a monitor that do not exist.
    let unknown = captured!("osd-ok-to-stop-unknown.json");
    check_stop(Osd, unknown, &["99"], Some(true));
    let unknown = captured!("mon-ok-to-stop-unknown.txt");
    check_stop(Mon, unknown, &["nobody"], Some(true));
    let again = "Error EAGAIN: 5 pgs have unknown state; cannot draw any conclusions";
    check_stop(Osd, again, &[], None);
}

#[test]
fn contradictory_ok_to_stop_answer_counts_as_no() {
    for text in [
        r#"{"ok_to_stop":true,"osds":[3],"num_not_ok_pgs":2}"#,
        r#"{"ok_to_stop":true,"osds":[3],"unknown_pgs":["1.0"]}"#,
        "{\"ok_to_stop\":true,\"osds\":[3]}\nError EBUSY: unsafe to stop osd(s) at this time",
    ] {
        check_stop(DaemonKind::Osd, text, &["3"], Some(false));
    }
}

#[test]
fn unreadable_ok_to_stop_answer_is_never_a_yes() {
    for text in [
        "ok",
        "",
        "true",
        "HEALTH_OK",
        "not ok to stop",
        r#"{"ok_to_stop":tru"#,
        r#"{"ok_to_stop":"true","osds":[3]}"#,
        "quorum should be preserved (a,b) after stopping [c]",
        "Error ENOENT: osd.99 does not exist",
        "{\"ok_to_stop\":true,\"osds\":[3]}\nError EINVAL: must specify one or more OSDs",
        "[errno 110] RADOS timed out (error connecting to the cluster)",
    ] {
        assert!(ok_to_stop::parse(DaemonKind::Osd, text).is_err(), "{text}");
    }
}

macro_rules! reef {
    ($name:literal) => {
        include_str!(concat!(
            "../../../fixtures/ceph/captured-reef-18.2.7-",
            $name
        ))
    };
}

#[test]
fn osd_is_down_unless_it_was_taken_out_on_purpose() {
    let down = |text: &str| parse(text).unwrap().osds_down.unwrap();
    let info = reef!("auto-out-osd_info.json");
    let osd = |id, is_out| DownOsd { id, is_out };
    assert_eq!(down(info), [osd(2, true)]);
    assert_eq!(down(&info.replace("\"in\":0", "\"in\":1")), [osd(2, false)]);
    assert_eq!(down(&info.replace("\"autoout\",", "")), []);
    for state in ["new", "destroyed"] {
        assert_eq!(down(&info.replace("exists", state)), []);
    }
    assert_eq!(down("[]\n"), []);
    assert!(parse("[errno 110] RADOS timed out").is_err());
}

#[test]
fn slow_heartbeats_name_each_pair_once_per_network() {
    let slow = |text: &str| parse(text).unwrap().slow_heartbeats;
    let health = reef!("slow-heartbeats-health-detail.json");
    let pairs = slow(health).unwrap();
    let back = pairs.iter().filter(|it| it.is_back).map(|it| it.osds);
    assert_eq!(Vec::from_iter(back), [[0, 1], [0, 2], [1, 2]]);
    assert_eq!(pairs.len(), 6);
    let muted = health.replace("\"muted\":false", "\"muted\":true");
    assert_eq!(slow(&muted), Some(Vec::new()));
    // `status` has no details.
    assert_eq!(slow(reef!("rbd-only-status.json")), None);
}

#[test]
fn only_groups_without_enough_osds_are_blocked() {
    let blocked = |text| parse(text).unwrap().blocked_pgs();
    assert_eq!(blocked(reef!("two-osds-down-status.json")), Some(8));
    assert_eq!(blocked(reef!("cephfs-recovering-status.json")), Some(0));
}

#[test]
fn pools_are_no_list_of_osds() {
    let ceph = parse(reef!("osd_pool_ls_detail.json")).unwrap();

    let pool = &ceph.pools.unwrap()[0];
    assert_eq!((pool.pool_name.as_str(), pool.min_size), ("rbd", 1));
    assert_eq!(ceph.osds_down, None);
}
