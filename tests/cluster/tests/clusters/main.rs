//! Tests on local clusters of real corosyncs, agents and collectors, one module per capability.
//! Every test builds what it needs. They share one binary because thirty took minutes to link;
//! `cargo xtask test --all` runs each test in its own process. It leaves those whose reason begins
//! with `long:` to `--long`.
//!
//! Needs root, and what `xtask/src/test/needs.rs` lists.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "all of this is tests"
)]

mod alerts;
mod audit;
mod automation;
mod backup;
mod ceph;
mod changes;
mod chats;
mod check;
mod collectors;
mod corosync_dies;
mod counterparts;
mod demo;
mod doctor;
mod documented;
mod evacuation;
mod events;
mod faults;
mod first_screen;
mod fleet;
mod healthy;
mod http;
mod install;
mod kinds;
mod logins;
mod maintenances;
mod members;
mod mutes;
mod network_test;
mod network_view;
mod on_a_node;
mod outage_alert;
mod owner;
mod page;
mod python;
mod rack;
mod rack_stories;
mod readme;
mod recovery;
mod rolling;
mod run;
mod shutdown;
mod stopped_collector;
mod units;
mod upgrade;
mod why;
mod wire;

use std::process::Output;

use quorate_tests::TestCluster;
use serde_json::Value;

/// Runs `quorate` with these arguments as the operator.
fn ask(cluster: &TestCluster, args: &[&str]) -> Output {
    cluster.collector.cli_output(&cluster.rack, args).unwrap()
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Standard output followed by standard error.
fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat()).into_owned()
}

/// The error message that ends a program's output.
#[track_caller]
fn error_of(output: &str) -> &str {
    let Some((_, error)) = output.split_once("error: ") else {
        panic!("no error in: {output}")
    };
    error.trim_end()
}

/// A placeholder for a value that a test does not know: see [`has_sentence`].
const ANY: u64 = 987_654_321;

/// Whether a line of `text` contains `sentence`. Where `sentence` has [`ANY`], any value matches.
fn has_sentence(text: &str, sentence: &str) -> bool {
    let any = ANY.to_string();
    text.lines()
        .any(|line| sentence.split(&any).all(|part| line.contains(part)))
}

/// Reads a number, such as an iteration count or a seed, from an environment variable.
fn wanted(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().unwrap())
}
