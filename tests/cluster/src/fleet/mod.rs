//! Simulates thousands of agents in one process. Each has its own certificate, mutual TLS
//! connection and stream.
//!
//! They use the real agent's protocol code (`proto`), and send the reports of a simulated [`site`].
//! They read nothing from this machine except its clocks. Their progress is printed as JSON lines: see
//! [`tally`].

mod agent;
mod audit;
mod enrol;
mod report;
mod site;
mod spool;
mod tally;
mod thief;
pub mod watch;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use facts::name::identity::ClusterId;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use self::site::{DemoSite, NodeFacts};
use agent::Agent;
use tally::Tally;

pub(crate) use self::site::{DEMO_NAME, demo_site};

pub(crate) const FIRST_CLUSTER: &str = "f1ee7000-0000-4000-8000-000000000000";

/// The command line of `fleet`.
#[derive(Debug, Clone, clap::Parser)]
#[command(
    name = "fleet",
    about = "Simulated agents for one collector; prints one JSON line per event",
    after_help = "SIGUSR1 toggles a storm: every second, one agent in a hundred loses or regains a cable."
)]
pub struct Options {
    /// Number of agents
    #[arg(long, default_value_t = 8)]
    agents: usize,
    /// The collector's fleet listener [default: the address returned at enrolment]
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// The collector's enrolment listener
    #[arg(long, value_name = "HOST:PORT", requires = "token")]
    enrolment: Option<String>,
    /// Comma-separated tokens, one per cluster
    #[arg(long, requires = "enrolment", value_delimiter = ',')]
    token: Vec<String>,
    /// UUID of the first cluster; the others increment it
    #[arg(long, default_value = FIRST_CLUSTER)]
    cluster_id: String,
    /// Number of agents per cluster
    #[arg(long, default_value_t = 32)]
    per_cluster: usize,
    /// Stores certificates here, and reuses existing ones
    #[arg(long, value_name = "DIR")]
    identities: Option<PathBuf>,
    /// Events per agent and second
    #[arg(long, default_value_t = 0.0)]
    events_per_second: f64,
    /// The first agent changes a link 10,000 times a second
    #[arg(long)]
    flap: bool,
    /// Stops flapping after this time, then reports and prints the final link state
    #[arg(long, value_name = "SECONDS", requires = "flap")]
    flap_for: Option<u64>,
    /// Each agent's bond loses and regains a port from time to time
    #[arg(long)]
    pull_cables: bool,
    /// Behaves like a real cluster: guests under HA, periodic measurements and compression
    #[arg(long)]
    lifelike: bool,
    /// Simulates the demo's site. Each line of standard input is an event, such as `switch sw-b loses power`
    #[arg(long, conflicts_with = "lifelike")]
    site: bool,
    /// Simulates this site instead of the demo's
    #[arg(long, value_name = "TOML", requires = "site")]
    description: Option<String>,
    /// Lets the site's events take as long as real ones, such as 90 s for a boot
    #[arg(long, requires = "site")]
    delays: bool,
    /// Adds guests to the demo's site until it has this many
    #[arg(long, default_value_t = 0)]
    guests: usize,
    /// Polls problems with this operator file, and prints them when they change
    #[arg(long, value_name = "FILE")]
    watch_problems: Option<PathBuf>,
    /// Prints a line for each acknowledgement of events
    #[arg(long)]
    print_acks: bool,
    /// The version that the agents report
    #[arg(long, value_name = "VERSION", default_value = env!("CARGO_PKG_VERSION"))]
    agent_version: String,
    /// The node name that all agents claim, regardless of their certificates
    #[arg(long, value_name = "NODE")]
    claim_node: Option<String>,
    /// Only lists the stored events, using this operator file
    #[arg(long, value_name = "FILE")]
    audit: Option<PathBuf>,
    /// Only attacks the collector with this certificate from --identities, until SIGTERM
    #[arg(long, value_name = "FILE")]
    attack: Option<PathBuf>,
    /// Run time [default: until SIGTERM]
    #[arg(long)]
    seconds: Option<u64>,
}

const LONGEST_START: Duration = Duration::from_secs(60);
/// The largest number of agents that the naming scheme allows.
const MAX_AGENTS: usize = 20_000;

/// Runs the fleet with these options.
pub fn run(options: &Options) -> Result<()> {
    ensure!(
        (1..=MAX_AGENTS).contains(&options.agents) && options.per_cluster > 0,
        "a fleet has 1 to {MAX_AGENTS} agents"
    );
    ensure!(
        !options.site || options.agents <= options.per_cluster,
        "the site is one cluster"
    );
    let (_, most_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most_files, most_files)?;
    // With `--lifelike`, several of these processes run side by side, so each gets one thread.
    let mut builder = if options.lifelike {
        Builder::new_current_thread()
    } else {
        Builder::new_multi_thread()
    };
    let runtime = builder.enable_all().build()?;
    let done = runtime.block_on(live(options));
    // Limit the wait: tasks can still be trying to connect to an absent collector.
    runtime.shutdown_timeout(Duration::from_secs(1));
    done
}

async fn live(options: &Options) -> Result<()> {
    if let Some(file) = &options.audit {
        return audit::run(file).await;
    }
    if let Some(file) = &options.attack {
        return thief::run(file).await;
    }
    if let Some(file) = &options.watch_problems {
        return watch::run(file).await;
    }
    let names = names(options)?;
    let tally = Arc::new(Tally::new(options.agents, options.print_acks));
    let enrolled = enrol::all(options, names, &tally).await?;
    let reports = reports(options)?;
    let demo = options.site.then(|| match &options.description {
        Some(text) => DemoSite::new(::site::Site::parse(text)?, options.delays),
        None => DemoSite::new(demo_site(options.agents, options.guests)?, options.delays),
    });
    let demo = demo.transpose()?.inspect(DemoSite::play_input);
    tally.begin();
    let mut agents = JoinSet::new();
    let is_changing = Arc::new(AtomicBool::new(false));
    let (mut toggles, toggled) = (
        signal(SignalKind::user_defined1())?,
        Arc::clone(&is_changing),
    );
    agents.spawn(async move {
        while toggles.recv().await.is_some() {
            toggled.fetch_not(Ordering::Relaxed);
        }
    });
    for (number, (enrolled, facts)) in (1..).zip(enrolled.into_iter().zip(reports)) {
        let part = agent::Part {
            site: demo.as_ref().map(|demo| demo.node(number)),
            ..part(options, number, &is_changing)
        };
        let agent = Agent::new(enrolled, facts, part, &tally)?;
        agents.spawn(agent.live());
    }
    let mut sigterm = signal(SignalKind::terminate())?;
    let end = async {
        match options.seconds {
            Some(seconds) => {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                // Do not stop before the agents have their first replies, which can take
                // longer on a busy machine.
                let _ = tokio::time::timeout(LONGEST_START, tally.started()).await;
            }
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        () = end => {}
        _ = sigterm.recv() => {}
        () = tally.print_states() => {}
    }
    // Stop the agents first, or one could print a connection error after the summary.
    agents.shutdown().await;
    tally.summary();
    Ok(())
}

/// Returns the behaviour of the agent with this number, which starts at 1.
fn part(options: &Options, number: usize, is_changing: &Arc<AtomicBool>) -> agent::Part {
    agent::Part {
        events_per_second: options.events_per_second,
        flaps: options.flap && number == 1,
        is_lifelike: options.lifelike,
        is_changing: Arc::clone(is_changing),
        pulls_cables: options.pull_cables,
        flaps_for: options.flap_for.map(Duration::from_secs),
        address: options.address.clone(),
        version: options.agent_version.clone(),
        claims_node: options.claim_node.clone(),
        site: None,
    }
}

/// Returns the facts of each agent. All full clusters are alike.
fn reports(options: &Options) -> Result<Vec<NodeFacts>> {
    let (agents, per_cluster) = (options.agents, options.per_cluster);
    let mut reports = Vec::new();
    if agents >= per_cluster {
        let full = site::healthy_cluster(per_cluster, options.lifelike)?;
        reports.extend(full.into_iter().cycle().take(agents - agents % per_cluster));
    }
    reports.extend(site::healthy_cluster(
        agents % per_cluster,
        options.lifelike,
    )?);
    Ok(reports)
}

/// A node of the fleet, before it has a certificate.
#[derive(Debug, Clone)]
struct Name {
    cluster: ClusterId,
    cluster_name: String,
    node: String,
    /// The names of all nodes in this node's cluster.
    nodelist: Arc<[String]>,
    token: Option<String>,
}

fn names(options: &Options) -> Result<Vec<Name>> {
    let first = ClusterId::new(options.cluster_id.as_str())?;
    let (head, last) = first
        .as_str()
        .rsplit_once('-')
        .context("the id of the first cluster is no UUID")?;
    let last = u64::from_str_radix(last, 16).context("the id of the first cluster is no UUID")?;
    let mut names = Vec::with_capacity(options.agents);
    for cluster in 0..options.agents.div_ceil(options.per_cluster) {
        let id = (last + cluster as u64) & 0xffff_ffff_ffff;
        let id = ClusterId::new(format!("{head}-{id:012x}"))?;
        let size = options.per_cluster.min(options.agents - names.len());
        let nodelist: Arc<[String]> = (1..=size).map(|node| format!("pve-{node:02}")).collect();
        names.extend(nodelist.iter().map(|node| Name {
            cluster: id.clone(),
            cluster_name: match options.site {
                true => DEMO_NAME.to_owned(),
                false => format!("fleet-{}", last + cluster as u64 + 1),
            },
            node: node.clone(),
            nodelist: Arc::clone(&nodelist),
            token: options.token.get(cluster).cloned(),
        }));
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn names_are_unique_and_clusters_have_requested_size() {
        let words = ["fleet", "--agents", "70", "--per-cluster", "32"];
        let names = names(&Options::parse_from(words)).unwrap();
        assert_eq!(names.len(), 70);
        let keys: std::collections::BTreeSet<_> = names
            .iter()
            .map(|name| (name.cluster.clone(), name.node.clone()))
            .collect();
        assert_eq!(keys.len(), 70);
        assert_eq!(names.last().unwrap().nodelist.len(), 6);
        assert!(names.last().unwrap().cluster.as_str().ends_with("000002"));
    }

    #[test]
    fn every_agent_has_a_complete_report() {
        let words = ["fleet", "--agents", "7", "--per-cluster", "3"];
        let reports = reports(&Options::parse_from(words)).unwrap();
        assert_eq!(reports.len(), 7);
        for report in reports {
            assert_eq!(report.facts.len(), facts::report::Family::ALL.len());
        }
    }
}
