//! Checks the verdicts of `quorate check` (the gate) against a real cluster of eight nodes, with or
//! without faults.
//!
//! The gate is asked about a node, which is then stopped whatever the verdict. A GO or WARN is
//! wrong if another node loses quorum. A NO-GO or UNKNOWN for a harmless stop is counted, with its
//! reasons.
//!
//! The nodes simulate their boot ([`crate::Plan::simulating_boot`]); corosync, the network, the
//! agents and the collector are real.

mod trouble;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;

use crate::clock::{TIMEOUT, wait_until};
use crate::cluster::{RELAXED_THRESHOLDS, TestCluster, declaration};
use crate::plan::Plan;
use crate::truth::real::{Real, settle};
use trouble::Trouble;

const NODES: usize = 8;
const LINKS: usize = 2;
/// corosync's token timeout. It is shorter than the default, so that failures are detected in
/// seconds.
const TOKEN_MS: u32 = 2_000;
const AT_MOST: usize = 2;
/// The collector.toml section that declares that the collector runs outside the cluster.
const EXTERNAL: &str = "[[dependency]]\nservice = \"collector\"\non = \"external\"\n";
/// A threshold that turns off flap detection. The test injects faults in quick succession, which
/// would otherwise count as flapping.
const NO_FLAPS: &str = "flaps = 1000\n";

/// The results of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    /// How often each answer was given.
    pub answers: BTreeMap<String, usize>,
    /// The number of GO or WARN verdicts after which the other nodes stayed quorate.
    pub confirmed: usize,
    /// The situations in which quorum was lost after a GO or WARN.
    pub wrong: Vec<String>,
    /// The number of NO-GO or UNKNOWN verdicts where stopping the node turned out harmless, by the
    /// kinds of their reasons.
    pub harmless_refused: BTreeMap<String, usize>,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: usize = self.answers.values().sum();
        write!(f, "{all} situations:")?;
        for (answer, count) in &self.answers {
            write!(f, " {count} {answer}")?;
        }
        write!(
            f,
            "; {} times the node was stopped after a GO or WARN and the others stayed quorate, {} times not",
            self.confirmed,
            self.wrong.len()
        )?;
        for (kinds, count) in &self.harmless_refused {
            write!(f, "\nrefused {count} times though it was harmless: {kinds}")?;
        }
        Ok(())
    }
}

/// Builds the test cluster, with its switches declared.
pub fn start_cluster() -> Result<TestCluster> {
    let plan = Plan::new(NODES, LINKS).token_ms(TOKEN_MS).simulating_boot();
    let toml = format!(
        "{RELAXED_THRESHOLDS}{NO_FLAPS}{}{EXTERNAL}",
        declaration(&plan)
    );
    TestCluster::with_config(plan, &toml)
}

/// Runs `situations` random test cases, and passes a description of each to `progress`.
pub fn run(seed: u64, situations: usize, progress: &dyn Fn(&str)) -> Result<Tally> {
    let mut cluster = start_cluster()?;
    let mut random = Rng::with_seed(seed);
    let mut tally = Tally::default();
    for _ in 0..situations {
        let played = play(&mut cluster, &mut random)?;
        progress(&played.to_string());
        tally.take(&played)?;
    }
    Ok(tally)
}

struct Played {
    troubles: Vec<Trouble>,
    target: String,
    verdict: Verdict,
    /// The nodes that lost quorum.
    lost: Vec<String>,
}

impl fmt::Display for Played {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let troubles: Vec<String> = self.troubles.iter().map(Trouble::to_string).collect();
        let before = match troubles.as_slice() {
            [] => "nothing is wrong".to_owned(),
            troubles => troubles.join(" and "),
        };
        let outcome = match self.lost.as_slice() {
            [] => "harmless".to_owned(),
            lost => format!("quorum lost on {}", lost.join(", ")),
        };
        let (sentence, target) = (&self.verdict.sentence, &self.target);
        write!(f, "{before}; {sentence}; {target} was stopped: {outcome}")
    }
}

impl Tally {
    fn take(&mut self, played: &Played) -> Result<()> {
        let answer = &played.verdict.answer;
        *self.answers.entry(answer.clone()).or_default() += 1;
        let is_allowed = answer == "GO" || answer == "WARN";
        match (is_allowed, played.lost.is_empty()) {
            (true, true) => self.confirmed += 1,
            (true, false) => self.wrong.push(played.to_string()),
            (false, true) => {
                let kinds = played.verdict.against();
                ensure!(!kinds.is_empty(), "no reason is given: {played}");
                *self.harmless_refused.entry(kinds).or_default() += 1;
            }
            (false, false) => {}
        }
        Ok(())
    }
}

/// The relevant fields of `quorate check --json`.
#[derive(Debug, serde::Deserialize)]
pub(crate) struct Verdict {
    answer: String,
    sentence: String,
    reasons: Vec<Reason>,
}

#[derive(Debug, serde::Deserialize)]
struct Reason {
    kind: String,
    weight: String,
}

impl Verdict {
    fn has(&self, kind: &str) -> bool {
        self.reasons.iter().any(|reason| reason.kind == kind)
    }

    /// Returns the kinds of all reasons with the weight `blocker` or `missing`.
    fn against(&self) -> String {
        let reasons = self.reasons.iter();
        let heavy = reasons.filter(|it| it.weight == "blocker" || it.weight == "missing");
        let kinds: BTreeSet<&str> = heavy.map(|reason| reason.kind.as_str()).collect();
        Vec::from_iter(kinds).join(", ")
    }
}

fn play(cluster: &mut TestCluster, random: &mut Rng) -> Result<Played> {
    let mut troubles: Vec<Trouble> = Vec::new();
    for _ in 0..random.usize(0..=AT_MOST) {
        let trouble = Trouble::random(NODES, LINKS, random);
        if troubles
            .iter()
            .all(|other| trouble.is_compatible_with(other))
        {
            troubles.push(trouble);
        }
    }
    for trouble in &troubles {
        trouble.inject(cluster)?;
    }
    let before = settle(&cluster.rack)?;
    cluster.wait_until_seen()?;
    for trouble in &troubles {
        trouble.wait_until_reported(cluster)?;
    }
    let target = format!("pve-{:02}", random.usize(1..=NODES));
    let verdict = check(cluster, &target)?;
    let lost = stop(cluster, &target, &before)?;
    for trouble in &troubles {
        trouble.repair(cluster)?;
    }
    if !cluster.rack.running().any(|node| node == target) {
        cluster.rack.start_node(&target)?;
    }
    cluster.recover()?;
    wait_until_all_is_well(cluster)?;
    Ok(Played {
        troubles,
        target,
        verdict,
        lost,
    })
}

/// Returns the gate's verdict on rebooting `node`.
pub(crate) fn check(cluster: &TestCluster, node: &str) -> Result<Verdict> {
    let output = cluster
        .collector
        .cli_output(&cluster.rack, &["check", node, "--json"])?;
    serde_json::from_slice(&output.stdout).context("a verdict is JSON")
}

/// Powers off the node, and returns the nodes that lost quorum.
fn stop(cluster: &mut TestCluster, target: &str, before: &Real) -> Result<Vec<String>> {
    if cluster.rack.running().any(|node| node == target) {
        cluster.rack.stop_node(target)?;
    }
    cluster.forget_stopped_agents();
    let after = settle(&cluster.rack)?;
    let running: Vec<String> = cluster.rack.running().map(str::to_owned).collect();
    let is_lost = |node: &String| {
        before.is_quorate(node) == Some(true) && after.is_quorate(node) != Some(true)
    };
    Ok(running.into_iter().filter(is_lost).collect())
}

/// Waits until `quorate check` answers GO, so that one test case does not affect the next.
fn wait_until_all_is_well(cluster: &TestCluster) -> Result<()> {
    let mut output = String::new();
    let well = wait_until("the gate to say GO to a healthy cluster", TIMEOUT, || {
        let verdict = check(cluster, "pve-01")?;
        output.clone_from(&verdict.sentence);
        Ok((verdict.answer == "GO").then_some(()))
    });
    well.with_context(|| output.clone())
}
