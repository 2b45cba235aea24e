//! Tests with output captured from Ceph 18.2.7, run from the parser through to the verdict. The
//! cluster has three nodes and only RBD.

use serde_json::{Map, Value};

use super::*;
use facts::parse::ceph::{ok_to_stop, parse};
use facts::proxmox::ceph::Ceph;

macro_rules! captured {
    ($name:literal) => {
        include_str!(concat!(
            "../../../../facts/fixtures/ceph/captured-reef-18.2.7-",
            $name
        ))
    };
}

const STATUS: &str = captured!("rbd-only-status.json");
const NODE_LS: &str = captured!("rbd-only-node_ls.json");

/// The verdict on rebooting pve-03, whose monitor and OSD are ok to stop.
fn verdict(status: &str, node_ls: &str) -> Verdict {
    let answers = [
        captured!("rbd-only-quorum_status.json"),
        captured!("rbd-only-health-detail.json"),
        status,
        node_ls,
    ];
    let parts = answers.into_iter().map(|text| parse(text).unwrap());
    let ceph = parts.reduce(Ceph::or).unwrap();
    let mut fixture = ordinary(3);
    fixture.edit_all(|_, report| report.ceph = known(ceph.clone()));
    let request = request(&["pve-03"], Action::Reboot);
    let asking = ceph_questions(&fixture.scene(), &request).unwrap();
    for question in asking.questions {
        let text = match question.what {
            CephDaemons::Mon => captured!("mon-ok-to-stop-yes.txt"),
            CephDaemons::Osd => captured!("osd-ok-to-stop-yes.json"),
            CephDaemons::Mds => captured!("mds-ok-to-stop-no.txt"),
        };
        for node in ["pve-01", "pve-02"] {
            fixture.ceph_answers.push(CephAnswer {
                said: Ok(ok_to_stop::parse(question.what.kind(), text).unwrap()),
                question: question.clone(),
                node: name(node),
                asked_at_ms: fixture.now.mono_ms,
            });
        }
    }
    reboot(&fixture, "pve-03")
}

fn edited(json: &str, edit: impl FnOnce(&mut Map<String, Value>)) -> String {
    let mut object = serde_json::from_str(json).unwrap();
    edit(&mut object);
    Value::Object(object).to_string()
}

fn without(json: &str, key: &str) -> String {
    edited(json, |object| drop(object.remove(key).unwrap()))
}

#[track_caller]
fn check_unknown(status: &str, node_ls: &str) {
    let verdict = verdict(status, node_ls);
    expect(&verdict, Answer::Unknown, ReasonKind::CephNotAsked);
}

#[test]
fn healthy_ceph_without_cephfs_is_go() {
    expect(&verdict(STATUS, NODE_LS), Answer::Go, ReasonKind::CephOk);
}

#[test]
fn daemon_kind_missing_from_the_list_gives_unknown_verdict() {
    for kind in ["mon", "osd", "mgr"] {
        check_unknown(STATUS, &without(NODE_LS, kind));
    }
    check_unknown(captured!("cephfs-recovering-status.json"), NODE_LS);
}

#[test]
fn verdict_is_unknown_if_ceph_status_lacks_a_daemon_map() {
    check_unknown(&without(STATUS, "fsmap"), NODE_LS);
    check_unknown(&without(STATUS, "osdmap"), &without(NODE_LS, "osd"));
    check_unknown(&without(STATUS, "mgrmap"), &without(NODE_LS, "mgr"));
}

#[test]
fn unlisted_mds_gives_unknown_verdict() {
    // The active MDS is on pve-03, and there is one standby.
    let status = captured!("cephfs-recovering-status.json");
    let listing = |hosts: &[&str]| {
        let mds = hosts
            .iter()
            .map(|host| ((*host).to_owned(), Value::from(vec![*host])));
        edited(NODE_LS, |object| {
            object.insert("mds".to_owned(), mds.collect());
        })
    };
    check_unknown(status, &listing(&["pve-01"]));
    let both = verdict(status, &listing(&["pve-01", "pve-03"]));
    expect(&both, Answer::NoGo, ReasonKind::CephNotOk);
}
