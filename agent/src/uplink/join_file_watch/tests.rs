use std::sync::Arc;

use facts::corosync::Member;
use facts::corosync_conf::{ConfNode, CorosyncConf, CorosyncConfFiles};
use facts::reading::Problem;
use jiff::Timestamp;
use proto::fact::ReadFact;

use super::*;

fn post(latest_facts: &LatestFacts, fact: Fact) {
    latest_facts.post(ReadFact {
        fact: Arc::new(fact),
        read_at_boottime_ms: 0,
    });
}

fn known<T>(value: T, problems: Vec<Problem>) -> Reading<T> {
    Reading::Known {
        value,
        at: Timestamp::UNIX_EPOCH,
        problems,
    }
}

fn conf(latest_facts: &LatestFacts, names: &[&str], problems: Vec<Problem>) {
    let node = |name: &&str| ConfNode {
        name: Some((*name).to_owned()),
        ..ConfNode::default()
    };
    let files = CorosyncConfFiles {
        cluster: Some(CorosyncConf {
            nodes: names.iter().map(node).collect(),
            ..CorosyncConf::default()
        }),
        local: None,
        start: None,
    };
    post(
        latest_facts,
        Fact::CorosyncConf(known(Box::new(files), problems)),
    );
}

fn corosync(latest_facts: &LatestFacts, node_id: u32) {
    let member = |node_id| Member {
        node_id,
        ..Member::default()
    };
    let corosync = Corosync {
        quorate: Some(true),
        node_id: Some(node_id),
        members: Some(vec![member(1), member(2)]),
        ..Corosync::default()
    };
    post(latest_facts, Fact::Corosync(known(corosync, Vec::new())));
}

pub(in crate::uplink) fn lowest_of_two(latest_facts: &LatestFacts) {
    conf(latest_facts, &["a", "b"], Vec::new());
    corosync(latest_facts, 1);
}

#[tokio::test]
async fn check_is_due_after_a_nodelist_change_and_periodically() {
    let (latest_facts, mut invited) = (LatestFacts::default(), JoinFileWatch::default());
    let now = Instant::now();
    let mut due = |latest_facts: &LatestFacts, at| {
        invited.due(latest_facts, at).map(|(_, names)| names.len())
    };
    assert_eq!(due(&latest_facts, now), None, "nothing is known");
    lowest_of_two(&latest_facts);
    assert_eq!(due(&latest_facts, now), Some(2));
    assert_eq!(due(&latest_facts, now), None);
    assert_eq!(due(&latest_facts, now + EVERY), Some(2));
    conf(&latest_facts, &["a", "b", "c"], Vec::new());
    assert_eq!(due(&latest_facts, now + EVERY), Some(3));
    let bad = Problem::whole("etc/pve/corosync.conf", "a line".to_owned());
    conf(&latest_facts, &["a"], vec![bad]);
    assert_eq!(
        due(&latest_facts, now + EVERY * 3),
        None,
        "a name may be missing"
    );
}

#[tokio::test]
async fn node_with_second_lowest_id_checks_after_a_delay() {
    let (latest_facts, mut invited) = (LatestFacts::default(), JoinFileWatch::default());
    lowest_of_two(&latest_facts);
    corosync(&latest_facts, 2);
    let now = Instant::now();
    assert!(invited.due(&latest_facts, now).is_none());
    assert!(invited.due(&latest_facts, now + HEAD_START).is_some());
}
