//! `cargo xtask trial`: asks Quorate about an action on a real cluster, does it, and scores the answer.

/// Build a site, inject faults, ask Quorate, perform the action and score the result. Needs root
///
/// Without options, runs one random trial. docs/development/trials.md explains sites, faults and scores.
#[derive(Debug, Default, clap::Args)]
pub struct Trial {
    /// Seed of the first trial [default: random]
    #[arg(long)]
    pub seed: Option<u64>,
    /// Number of trials, with consecutive seeds
    #[arg(long, default_value_t = 1)]
    pub count: u64,
    /// Make the first event of each random trial a network fault
    #[arg(long, conflicts_with_all = ["named_cases", "cases", "action", "hidden_faults"])]
    pub network_faults: bool,
    /// Use only this site
    #[arg(long, value_name = "NAME")]
    pub site: Option<String>,
    /// Run this fixed case of tests/trial/cases.toml
    #[arg(long = "case", value_name = "NAME", conflicts_with_all = ["seed", "count", "site"])]
    pub named_cases: Vec<String>,
    /// Run a set of fixed cases
    #[arg(long, value_name = "SET", conflicts_with_all = ["seed", "count", "named_cases"])]
    pub cases: Option<CaseSet>,
    /// Inject this fault or harmless event, as --list prints it
    #[arg(long = "event", value_name = "TEXT", requires = "action")]
    pub events: Vec<String>,
    /// Perform this action, as --list prints it
    #[arg(long, value_name = "TEXT", requires = "site", conflicts_with_all = ["seed", "count", "cases"])]
    pub action: Option<String>,
    /// Give the guests of --site the habits that this seed draws
    #[arg(long, value_name = "SEED", requires = "action")]
    pub habits: Option<u64>,
    /// Measure on a real Ceph the agent's CPU time, and whether 200 checks in a row are answered
    #[arg(long, exclusive = true)]
    pub measure_ceph: bool,
    /// Enable frame tests on all nodes
    #[arg(long)]
    pub frame_tests: bool,
    /// Inject each fault that can hide in a switch, with frame tests; fails unless 95 % are located
    #[arg(long, conflicts_with_all = ["seed", "count", "named_cases", "cases", "action"])]
    pub hidden_faults: bool,
    /// Measure with packet captures that network tests do no harm, and what they cost
    #[arg(long, exclusive = true)]
    pub measure_tests: bool,
    /// Run `quorate rollout run` on eight nodes, with each of these troubles [default: all]
    #[arg(long, value_name = "TROUBLE", num_args = 0.., exclusive = true)]
    pub rollout: Option<Vec<String>>,
    /// List the sites, or the events and actions of --site
    #[arg(long)]
    pub list: bool,
    /// Number of trials that run at once [default: the number of processors]
    #[arg(long, value_name = "N")]
    pub jobs: Option<std::num::NonZeroUsize>,
    /// Start no further trial after this time
    #[arg(long, value_name = "N")]
    pub minutes: Option<u64>,
    /// Run only the trials that have no result in target/trial, even from older code. With --record,
    /// only the recorded results count
    #[arg(long)]
    pub resume: bool,
    /// Add the trials to docs/scoreboard.md; each replaces its result of an earlier commit
    #[arg(long)]
    pub record: bool,
    /// Save each trial's recording and truth in tests/trial/recordings
    #[arg(long)]
    pub save: bool,
    /// Replay the saved trials, all or those of --case, and compare with their live scores
    #[arg(long)]
    pub replay: bool,
    /// Run the commands and apply the edits that the alerts of these saved trials print
    #[arg(long, requires = "named_cases", conflicts_with_all = ["replay", "save", "record"])]
    pub follow: bool,
    /// Also replay with this quorate-collector of another build, and list what differs
    #[arg(long, value_name = "FILE", requires = "replay")]
    pub against: Option<std::path::PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum CaseSet {
    /// Every fixed case
    All,
    /// Three cases, which show that trials work
    Smoke,
}
