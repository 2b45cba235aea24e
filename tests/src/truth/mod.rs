//! Checks `what-if` against reality: asks before a failure, injects it into a real cluster, and
//! compares each node's corosync with the prediction.
//!
//! One seed determines everything, and racks with different plans run in parallel. "No prediction"
//! counts as agreement only if the real nodes do not all reach each other.

mod fault;
mod judge;
pub(crate) mod real;
mod trial;

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Context as _, Result};
use fastrand::Rng;

use crate::cluster::TestCluster;
use crate::plan::Plan;
use judge::Judgement;

/// corosync's token timeout, shorter than the default so that failures are detected in seconds. A
/// node that gets no CPU for this long drops out of the cluster.
const TOKEN_MS: u32 = 2_000;
/// The number of failures run on one test cluster. Building a cluster takes longer than running a
/// failure, so it is reused.
const FAILURES_PER_RACK: usize = 4;

/// The results of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    pub agreed: usize,
    /// The number of failures without a prediction, where not all nodes reached each other
    /// directly.
    pub unpredicted: usize,
    pub disagreements: Vec<String>,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total = self.agreed + self.unpredicted + self.disagreements.len();
        write!(
            f,
            "{} of {total} failures matched the prediction ({} had none, because the nodes were not a clique); {} did not",
            self.agreed + self.unpredicted,
            self.unpredicted,
            self.disagreements.len()
        )
    }
}

/// Returns the named cluster layouts to test, the most different ones first.
///
/// None uses last_man_standing: after a node returned to such a cluster of five, its corosyncs
/// (3.1.7) formed new memberships endlessly and used up both cores.
fn plans() -> Vec<(&'static str, Plan)> {
    let plan = |nodes, links| Plan::new(nodes, links).token_ms(TOKEN_MS);
    vec![
        ("eight nodes, two links", plan(8, 2)),
        ("four nodes in halves, two links", plan(4, 2).halves()),
        ("five nodes, one link", plan(5, 1)),
        ("three nodes, three links", plan(3, 3)),
        (
            "eight nodes in halves, one link, auto_tie_breaker",
            plan(8, 1).halves().quorum("auto_tie_breaker: 1"),
        ),
        ("two nodes, two_node", plan(2, 2).quorum("two_node: 1")),
        (
            "five nodes, two links, wait_for_all",
            plan(5, 2).quorum("wait_for_all: 1"),
        ),
        ("eight nodes in halves, two links", plan(8, 2).halves()),
        (
            "four nodes, one link, auto_tie_breaker",
            plan(4, 1)
                .quorum("auto_tie_breaker: 1")
                .quorum("auto_tie_breaker_node: highest"),
        ),
        ("eight nodes in halves, one link", plan(8, 1).halves()),
    ]
}

/// Runs `failures` failures on `at_once` racks in parallel, and passes each result to `progress`.
pub fn run(
    seed: u64,
    failures: usize,
    at_once: usize,
    progress: &(dyn Fn(&str) + Sync),
) -> Result<Tally> {
    let plans = plans();
    let racks = failures.div_ceil(FAILURES_PER_RACK).clamp(1, plans.len());
    let shares: Vec<usize> = (0..racks)
        .map(|rack| failures / racks + usize::from(rack < failures % racks))
        .collect();
    let next = AtomicUsize::new(0);
    let tally = Mutex::new(Tally::default());
    let failed = Mutex::new(Vec::new());
    let work = || {
        while let Some((rack, share)) = take(&next, &shares) {
            let Some((name, plan)) = plans.get(rack) else {
                return;
            };
            let random = Rng::with_seed(seed.wrapping_add(rack as u64));
            let result = play(name, plan, random, *share, rack == 0, &tally, progress);
            if let Err(error) = result.with_context(|| format!("the rack of {name}")) {
                progress(&format!("{error:#}"));
                failed
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .push(error);
                return;
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..at_once {
            scope.spawn(work);
        }
    });
    match failed
        .into_inner()
        .unwrap_or_else(PoisonError::into_inner)
        .pop()
    {
        Some(error) => Err(error),
        None => Ok(tally.into_inner().unwrap_or_else(PoisonError::into_inner)),
    }
}

fn take<'a>(next: &AtomicUsize, shares: &'a [usize]) -> Option<(usize, &'a usize)> {
    let rack = next.fetch_add(1, Ordering::Relaxed);
    shares.get(rack).map(|share| (rack, share))
}

fn play(
    name: &str,
    plan: &Plan,
    mut random: Rng,
    share: usize,
    also_via_cli: bool,
    tally: &Mutex<Tally>,
    progress: &(dyn Fn(&str) + Sync),
) -> Result<()> {
    let mut cluster = TestCluster::start(plan.clone())?;
    for round in 0..share {
        let result = trial::run(&mut cluster, &mut random, also_via_cli && round == 0)?;
        let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
        match result.judgement {
            Judgement::Agreed => {
                tally.agreed += 1;
                progress(&format!("{name}: {}: as predicted", result.what));
            }
            Judgement::NotForetold => {
                tally.unpredicted += 1;
                progress(&format!("{name}: {}: open, and no clique", result.what));
            }
            Judgement::Disagreed(why) => {
                let text = format!(
                    "{name}: {}: NOT as predicted:\n  {}\npredicted:\n  {}",
                    result.what,
                    why.join("\n  "),
                    result.trace.join("\n  ")
                );
                progress(&text);
                tally.disagreements.push(text);
            }
        }
    }
    Ok(())
}
