//! An agent has one collector: a second one refuses it, and the first one gets every journal line,
//! even across a crash.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.

use proto::broken::ConnectionLost;
use proto::v1::event::Event as Kind;
use quorate_tests::{
    Agent, CLUSTER_ID, Collector, Journal, Rack, Speaker, TIMEOUT, give_cluster_id, spoken,
    wait_until,
};
use serde_json::Value;

/// The journal identifier for the test's log lines. The agent follows it, and nothing else in the
/// test cluster uses it.
const SPEAKER: &str = "pmxcfs";

/// Returns the numbers of the test's log lines that the collector has stored, in its order.
fn received(collector: &Collector, rack: &Rack) -> Vec<u64> {
    let events = collector.events(rack, CLUSTER_ID).unwrap().into_iter();
    let lines = events.filter_map(|kept| match kept.event?.event? {
        Kind::JournalJson(json) => spoken(&json, SPEAKER).unwrap(),
        _ => None,
    });
    lines.collect()
}

fn cluster(collector: &Collector, rack: &Rack) -> Value {
    let status = collector.status(rack).unwrap();
    status["clusters"][0].clone()
}

/// Waits until the agent is connected.
fn wait_for_agent(collector: &Collector, rack: &Rack) {
    wait_until("the agent to be connected", TIMEOUT, || {
        let cluster = cluster(collector, rack);
        let is_connected = cluster["nodes"][0]["agent_state"] == "connected";
        Ok(is_connected.then_some(()))
    })
    .unwrap();
}

fn wait_for_lines(collector: &Collector, rack: &Rack, expect: &[u64]) {
    let mut last = Vec::new();
    let all = wait_until("all lines to arrive", TIMEOUT, || {
        last = received(collector, rack);
        Ok((last == expect).then_some(()))
    });
    assert!(all.is_ok(), "{all:?}: {last:?} instead of {expect:?}");
}

#[test]
#[ignore = "needs root"]
fn agent_refuses_a_second_collector() {
    let mut rack = Rack::new(2, 1).unwrap();
    give_cluster_id(&rack, CLUSTER_ID).unwrap();
    let mut collector = Collector::start(&mut rack, 1).unwrap();
    let second = Collector::start_second(&mut rack, 1, "second").unwrap();
    let node = rack.nodes().next().unwrap().to_owned();
    let _journal = Journal::start(&rack, &node).unwrap();

    let invitation = collector.token(&rack, &[]).unwrap();
    let mut agent = Agent::join(&rack, &node, &invitation.enrolment, &invitation.token).unwrap();
    let invitation = second.token(&rack, &[]).unwrap();
    let refused = agent.join_also(&rack, &invitation.enrolment, &invitation.token);
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("quorate-agent leave"), "{refused}");
    assert_eq!(
        second.status(&rack).unwrap()["clusters"],
        Value::Array(vec![])
    );

    agent.start(&rack).unwrap();
    wait_for_agent(&collector, &rack);
    assert_eq!(cluster(&collector, &rack)["is_authority"], true);

    // The collector is down while more is logged: the agent resumes where it stopped.
    let speaker = Speaker::start(&rack, &node, SPEAKER).unwrap();
    wait_until("the first line", TIMEOUT, || {
        Ok((!received(&collector, &rack).is_empty()).then_some(()))
    })
    .unwrap();
    collector.kill().unwrap();
    let stderr = &agent.program().unwrap().stderr;
    let status = tonic::Status::from_error(Box::new(std::fmt::Error));
    let lost = ConnectionLost::from_status(&status).unwrap().to_string();
    let broke = stderr.expect("what happened", TIMEOUT, |line| line.text.contains(&lost));
    let broke = broke.unwrap().text;
    assert!(!broke.contains("h2"), "{broke}");
    let lines = speaker.stop().unwrap();
    collector.run(&rack).unwrap();
    wait_for_lines(&collector, &rack, &Vec::from_iter(1..=lines));
}
