//! Tries what a boot or the arrival of a guest will do, without changing anything.
//!
//! A verdict can ask for that, but the node's own configuration says what is tried. Only what has
//! failed is tried again unasked, so that its repair shows.

mod connections;
mod mounts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::proxmox::logins::REUSE_MINUTES;
use facts::report::reading::{ReadProblem, Reading};
use facts::system::rehearsal::{BlockedConnection, Rehearsal, Rejection, Tester};
use jiff::Timestamp;

use crate::host::{Host, is_denial};
use crate::process::lock::locked;
use crate::source::proxmox::{guests, storage};
use crate::source::reading_builder::ReadingBuilder;

/// The shortest pause between two tries of a step, whatever a collector asks.
const MIN_PAUSE: Duration = Duration::from_secs(10);
/// No further node's guests are looked at after this time.
const MAX_VOLUME_SEARCH: Duration = Duration::from_secs(2);
const MAX_NODES: usize = 64;

/// Each tester, a path that exists if the node uses it, and its command. None of them starts anything.
const TESTS: &[(Tester, &str, &str, &[&str])] = &[
    (Tester::Sshd, "run/sshd", "/usr/sbin/sshd", &["-t"]),
    (Tester::Lvm, "run/lvm", "/usr/sbin/lvmconfig", &[]),
    (
        Tester::Ceph,
        "etc/ceph/ceph.conf",
        "/usr/bin/ceph-conf",
        &["--list-all-sections"],
    ),
];

/// The nodes whose guests may come, if a verdict has asked since the last reading.
static ASKED: Mutex<Option<BTreeSet<NodeName>>> = Mutex::new(None);
static LAST: Mutex<Steps> = Mutex::new(Steps {
    tests: Step::new(),
    connections: Step::new(),
    volumes: BTreeMap::new(),
});

struct Steps {
    tests: Step<Rejection>,
    connections: Step<BlockedConnection>,
    /// By the node that has the guests.
    volumes: BTreeMap<NodeName, Step<String>>,
}

/// The last try of one step.
struct Step<T> {
    ended: Option<Instant>,
    failures: Vec<T>,
    /// The errors that kept a part of it from being tried.
    problems: Vec<ReadProblem>,
}

impl<T> Step<T> {
    const fn new() -> Self {
        Self {
            ended: None,
            failures: Vec::new(),
            problems: Vec::new(),
        }
    }

    fn is_within(&self, time: Duration) -> bool {
        self.ended.is_some_and(|ended| ended.elapsed() < time)
    }

    /// Runs the step if that is asked for or it has failed, unless it has just run.
    fn run(&mut self, is_asked: bool, step: impl FnOnce(&mut ReadingBuilder) -> Vec<T>) {
        if self.is_within(MIN_PAUSE) || (!is_asked && self.failures.is_empty()) {
            return;
        }

        let mut builder = ReadingBuilder::default();
        self.failures = step(&mut builder);
        self.problems = builder.into_problems();
        self.ended = Some(Instant::now());
    }
}

/// Makes the next reading try all steps, for the guests of these nodes.
pub(crate) fn ask_for(leaving: impl Iterator<Item = NodeName>) {
    let mut asked = locked(&ASKED);
    let nodes = asked.get_or_insert_default();
    nodes.extend(leaving.take(MAX_NODES.saturating_sub(nodes.len())));
}

pub(crate) fn collect(host: &Host) -> Reading<Rehearsal> {
    if host.is_captured() {
        return Reading::Absent;
    }

    let asked = locked(&ASKED).take();
    let storages = storage::read_configs(host).unwrap_or_default();
    let mut last = locked(&LAST);
    last.tests
        .run(asked.is_some(), |builder| run_tests(host, builder));
    last.connections.run(asked.is_some(), |builder| {
        connections::blocked(host, &storages, builder)
    });

    let mut builder = ReadingBuilder::default();
    let leaving = asked.unwrap_or_default();
    look_for_volumes(host, leaving, &mut last.volumes, &mut builder);
    let mut value = Rehearsal {
        lost_mounts: mounts::lost_at_boot(host, &storages, &mut builder),
        rejections: last.tests.failures.clone(),
        blocked: last.connections.failures.clone(),
        missing_volumes: BTreeSet::new(),
    };

    let mut problems = builder.into_problems();
    problems.extend_from_slice(&last.tests.problems);
    problems.extend_from_slice(&last.connections.problems);
    for step in last.volumes.values() {
        value.missing_volumes.extend(step.failures.iter().cloned());
        problems.extend_from_slice(&step.problems);
    }
    Reading::Known {
        value,
        at: Timestamp::now(),
        problems,
    }
}

/// Has the daemons test their own configuration.
fn run_tests(host: &Host, builder: &mut ReadingBuilder) -> Vec<Rejection> {
    let mut rejections = Vec::new();
    for &(tester, sign_of_use, program, args) in TESTS {
        if !host.exists(sign_of_use) {
            continue;
        }
        let output = builder.or_record_error(program, host.run_tool(program, args));
        let Some(output) = output.filter(|output| !output.is_success) else {
            continue;
        };

        let rejection = Rejection::new(tester, &output.text());
        if is_denial(&rejection.error) {
            builder.record_problem(program, rejection.error);
        } else {
            rejections.push(rejection);
        }
    }
    rejections
}

fn look_for_volumes(
    host: &Host,
    leaving: BTreeSet<NodeName>,
    volumes: &mut BTreeMap<NodeName, Step<String>>,
    builder: &mut ReadingBuilder,
) {
    volumes.retain(|_, step| step.is_within(Duration::from_mins(REUSE_MINUTES)));

    let began = Instant::now();
    for node in leaving {
        let is_full = volumes.len() >= MAX_NODES && !volumes.contains_key(&node);
        if is_full || began.elapsed() > MAX_VOLUME_SEARCH {
            return builder.record_problem(node.as_str(), "its guests' volumes were not looked up");
        }

        let step = volumes.entry(node.clone()).or_insert_with(Step::new);
        step.run(true, |builder| guests::missing_for(host, &node, builder));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_runs_when_asked_or_failing_and_never_in_its_pause() {
        for (is_asked, has_failed, ago_s, runs) in [
            (false, false, 60, false),
            (true, false, 60, true),
            (false, true, 60, true),
            (true, true, 0, false),
        ] {
            let mut step = Step::new();
            step.failures = Vec::from_iter(has_failed.then_some("old"));
            step.ended = Instant::now().checked_sub(Duration::from_secs(ago_s));

            step.run(is_asked, |_| vec!["new"]);
            assert_eq!(step.failures == ["new"], runs);
        }
    }
}
