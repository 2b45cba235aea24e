//! The upgrade and the reboot that a rollout does when it has no commands of the operator.
//!
//! A dpkg that loses its terminal halfway leaves a node that may not boot. So the upgrade runs as a
//! unit on the node, and this side only starts it and asks how far it is.

mod simulation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::name::list::{group_by_key, listed};
use facts::text::error_chain;

use super::login::Login;
use crate::command::maintenance::run::print_status;
use crate::ssh::{self, SshError};
use simulation::Objection;
pub(super) use simulation::Simulation;

const APT: &str = include_str!("apt.sh");
/// The time limit for everything but the upgrade itself. Fetching the lists takes longest.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Each question is a login, with lines in the node's journal.
const ASK_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub(super) enum UpgradeError {
    #[error("cannot start it")]
    Start(#[source] SshError),
    #[error("{0}; see /var/log/quorate-upgrade.log there")]
    Failed(String),
    #[error("it has not ended in time, and goes on; see /var/log/quorate-upgrade.log there")]
    Unfinished,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lists {
    Refresh,
    Keep,
}

/// Simulates the upgrade of these nodes. Fails with the lines that say what speaks against it.
pub(super) fn simulate(
    login: &(impl Login + Sync),
    nodes: &[NodeName],
    lists: Lists,
) -> Result<BTreeMap<NodeName, Simulation>, Vec<String>> {
    let mode = match lists {
        Lists::Refresh => "refresh",
        Lists::Keep => "simulate",
    };
    let answers = ssh::in_parallel(nodes, |node| run_script(login, node, mode));

    let (mut simulations, mut objections) = (BTreeMap::new(), Vec::new());
    for (node, answer) in nodes.iter().cloned().zip(answers) {
        match answer {
            Ok(text) => drop(simulations.insert(node, Simulation::parse(&text))),
            Err(error) => objections.push((node, Objection::NoLogin(error_chain(&error)))),
        }
    }
    objections.extend(simulation::objections(&simulations));
    if objections.is_empty() {
        return Ok(simulations);
    }
    Err(describe(&objections))
}

/// Says each objection once, with its nodes. Those with the same step share it.
fn describe(objections: &[(NodeName, Objection)]) -> Vec<String> {
    let mut lines = Vec::new();
    for (step, block) in group_by_key(objections, |(_, objection)| objection.step()) {
        for (objection, same) in group_by_key(block, |&(_, objection)| objection) {
            let nodes = listed(same.iter().map(|(node, _)| node));
            lines.push(format!("On {nodes}, {objection}"));
        }
        lines.push(format!("  do   {step}"));
    }
    lines
}

/// Upgrades the node, or joins the upgrade that runs there. Returns the files with a package's version
/// of a file that was edited and has been kept.
pub(super) fn install(
    login: &impl Login,
    node: &NodeName,
    limit: Duration,
) -> Result<Vec<String>, UpgradeError> {
    run_script(login, node, "start").map_err(UpgradeError::Start)?;
    wait(login, node, limit)
}

/// Waits for the end of the node's upgrade, and returns what [`install`] does.
pub(super) fn wait(
    login: &impl Login,
    node: &NodeName,
    limit: Duration,
) -> Result<Vec<String>, UpgradeError> {
    let (begun, mut printed) = (Instant::now(), String::new());
    while begun.elapsed() <= limit {
        let line = match run_script(login, node, "state") {
            // The upgrade itself restarts sshd and systemd.
            Err(error) => format!(
                "{node} does not answer, and its upgrade goes on: {}",
                error_chain(&error)
            ),
            Ok(text) => match tagged(&text, "State").next() {
                Some("exited") => return Ok(tagged(&text, "Kept").map(str::to_owned).collect()),
                Some("failed" | "dead") => {
                    let why = tagged(&text, "Error")
                        .next()
                        .unwrap_or("apt did not finish");
                    return Err(UpgradeError::Failed(why.to_owned()));
                }
                _ => match tagged(&text, "Configured").next() {
                    None | Some("" | "0") => format!("{node} downloads and unpacks its packages"),
                    Some(count) => format!("{node} sets up package {count}"),
                },
            },
        };

        if line != printed {
            print_status(&line);
            printed = line;
        }
        sleep(ASK_EVERY);
    }
    Err(UpgradeError::Unfinished)
}

pub(super) fn reboot(login: &impl Login, node: &NodeName) -> Result<(), SshError> {
    login.run(node, "systemctl reboot", TIMEOUT).map(drop)
}

fn run_script(login: &impl Login, node: &NodeName, mode: &'static str) -> Result<String, SshError> {
    login.run(node, &format!("set -- {mode}\n{APT}"), TIMEOUT)
}

/// Returns the rest of each line that begins with this word.
fn tagged<'a>(text: &'a str, tag: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines()
        .filter_map(move |line| line.strip_prefix(tag)?.strip_prefix(' '))
}
