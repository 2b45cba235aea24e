//! Checks the alerts for each kind of failure. Each failure gets its own cluster, and every
//! outgoing message is recorded.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use fastrand::Rng;

use crate::cluster::{RELAXED_THRESHOLDS, TestCluster, declaration};
use crate::hook::{Delivery, Hook, Reply};
use crate::plan::Plan;

const NODES: usize = 4;
const LINKS: usize = 2;
const TOKEN_MS: u32 = 2_000;
/// The time allowed for corosync, the agents and the collector to settle.
const CALM: Duration = Duration::from_secs(15);
/// How long to collect messages. A warning is sent after one minute.
const COLLECT_FOR: Duration = Duration::from_secs(100);

const KINDS: u8 = 11;
/// A shell script that mounts a FUSE file system on `/etc/pve` whose server never answers.
const HANGING_PMXCFS: &str = "exec 3<>/dev/fuse; mount -ic -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 pmxcfs /etc/pve
    sleep 600 >/dev/null 2>&1 &";

/// A single failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trouble {
    NodeWithoutPower(String),
    CorosyncKilled(String),
    CorosyncFrozen(String),
    PmxcfsHangs(String),
    CableCut(String, usize),
    SwitchDark(usize),
    SwitchMute(usize),
    OneWayLink(String, usize),
    AgentKilled(String),
    CollectorCutOff,
    AllWithoutPower,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeWithoutPower(node) => write!(f, "{node} without power"),
            Self::CorosyncKilled(node) => write!(f, "corosync killed on {node}"),
            Self::CorosyncFrozen(node) => write!(f, "corosync frozen on {node}"),
            Self::PmxcfsHangs(node) => write!(f, "pmxcfs hangs on {node}"),
            Self::CableCut(node, link) => write!(f, "cable of {node} eth{link} cut"),
            Self::SwitchDark(link) => write!(f, "switch sw-{link} dark"),
            Self::SwitchMute(link) => write!(f, "switch sw-{link} mute"),
            Self::OneWayLink(node, link) => write!(f, "{node} eth{link} hears nothing"),
            Self::AgentKilled(node) => write!(f, "agent killed on {node}"),
            Self::CollectorCutOff => f.write_str("the collector's network cut"),
            Self::AllWithoutPower => f.write_str("all nodes without power"),
        }
    }
}

impl Trouble {
    /// Returns one failure of each kind.
    #[must_use]
    pub fn each() -> Vec<Self> {
        (0..KINDS)
            .map(|kind| Self::of(kind, "pve-03".to_owned(), 1))
            .collect()
    }

    fn random(random: &mut Rng) -> Self {
        let node = format!("pve-{:02}", random.usize(1..=NODES));
        Self::of(random.u8(0..KINDS), node, random.usize(0..LINKS))
    }

    fn of(kind: u8, node: String, link: usize) -> Self {
        match kind {
            0 => Self::NodeWithoutPower(node),
            1 => Self::CorosyncKilled(node),
            2 => Self::CorosyncFrozen(node),
            3 => Self::CableCut(node, link),
            4 => Self::SwitchDark(link),
            5 => Self::SwitchMute(link),
            6 => Self::OneWayLink(node, link),
            7 => Self::AgentKilled(node),
            8 => Self::CollectorCutOff,
            9 => Self::PmxcfsHangs(node),
            _ => Self::AllWithoutPower,
        }
    }

    /// Returns the rules that may report this failure, and text that the alert's headline must
    /// contain.
    fn expected(&self) -> (&'static [&'static str], String) {
        match self {
            Self::NodeWithoutPower(node)
            | Self::CorosyncKilled(node)
            | Self::CorosyncFrozen(node) => (&["corosync-node-left"], node.clone()),
            Self::PmxcfsHangs(node) => (&["pmxcfs-silent"], node.clone()),
            Self::CableCut(node, link) => (&["corosync-link-down"], format!("eth{link} of {node}")),
            Self::SwitchDark(link) => (&["switch-down"], format!("sw-{link}")),
            Self::SwitchMute(link) => (&["corosync-network-down"], link.to_string()),
            Self::OneWayLink(node, _) => (
                &["corosync-one-way-link", "corosync-link-down"],
                node.clone(),
            ),
            Self::AgentKilled(node) => (&["node-silent"], node.clone()),
            Self::CollectorCutOff | Self::AllWithoutPower => {
                (&["cluster-out-of-sight"], String::new())
            }
        }
    }

    fn inject(&self, cluster: &mut TestCluster) -> Result<()> {
        let rack = &mut cluster.rack;
        match self {
            Self::NodeWithoutPower(node) => rack.stop_node(node)?,
            Self::CorosyncKilled(node) => rack.kill_corosync(node)?,
            Self::CorosyncFrozen(node) => rack.freeze_corosync(node)?,
            Self::PmxcfsHangs(node) => ensure!(
                rack.command(node, "sh")?
                    .args(["-ec", HANGING_PMXCFS])
                    .status()?
                    .success(),
                "cannot mount FUSE"
            ),
            Self::CableCut(node, link) => rack.cut_cable(node, *link)?,
            Self::SwitchDark(link) => rack.kill_switch(*link)?,
            Self::SwitchMute(link) => rack.mute_switch(*link)?,
            Self::OneWayLink(node, link) => rack.deafen(node, *link)?,
            Self::AgentKilled(node) => {
                let agent = cluster.agents.iter_mut().find(|agent| agent.node() == node);
                agent.map_or(Ok(()), crate::Agent::kill)?;
            }
            Self::CollectorCutOff => {
                for link in 0..LINKS {
                    rack.cut_cable(cluster.collector.station(), link)?;
                }
            }
            Self::AllWithoutPower => {
                let nodes: Vec<String> = rack.nodes().map(str::to_owned).collect();
                nodes.iter().try_for_each(|node| rack.stop_node(node))?;
            }
        }
        cluster.forget_stopped_agents();
        Ok(())
    }
}

/// The alert messages sent for one injected failure.
#[derive(Debug)]
pub struct Outcome {
    pub trouble: Trouble,
    /// The time from the failure until the collector stored its first event. Message times also
    /// count from the failure.
    evidence: Option<Duration>,
    messages: Vec<(Duration, String, String)>,
}

impl Outcome {
    /// Returns whether exactly one message was sent, and it describes this failure.
    #[must_use]
    pub fn is_right(&self) -> bool {
        let (rules, named) = self.trouble.expected();
        match self.messages.as_slice() {
            [(_, rule, headline)] => rules.contains(&rule.as_str()) && headline.contains(&named),
            _ => false,
        }
    }
}

/// Formats a table row: `| pve-03 without power | 2.1 s | 17.4 s | 1 | CRITICAL pve: pve-03 is down
/// … |`.
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |after: Option<Duration>| match after {
            Some(after) => format!("{:.1} s", after.as_secs_f64()),
            None => "-".to_owned(),
        };
        let first = self.messages.first();
        let words: Vec<&str> = self
            .messages
            .iter()
            .map(|(_, _, words)| words.as_str())
            .collect();
        write!(
            f,
            "| {} | {} | {} | {} | {} |",
            self.trouble,
            seconds(self.evidence),
            seconds(first.map(|(after, ..)| *after)),
            self.messages.len(),
            words.join(" / ")
        )
    }
}

/// Returns `count` random failures.
#[must_use]
pub fn random_troubles(seed: u64, count: usize) -> Vec<Trouble> {
    let mut random = Rng::with_seed(seed);
    (0..count).map(|_| Trouble::random(&mut random)).collect()
}

/// Runs all failures on `at_once` clusters in parallel, and passes each result to `progress` as it
/// arrives. Returns the results in input order.
pub fn run(
    troubles: &[Trouble],
    at_once: usize,
    progress: &(dyn Fn(&Outcome) + Sync),
) -> Result<Vec<Outcome>> {
    let (next, outcomes) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(trouble) = troubles.get(number) else {
                return;
            };
            let outcome = run_one(trouble);
            if let Ok(outcome) = &outcome {
                progress(outcome);
            }
            let mut outcomes = outcomes.lock().unwrap_or_else(PoisonError::into_inner);
            outcomes.push((number, outcome));
        }
    };
    thread::scope(|scope| {
        for _ in 0..at_once {
            scope.spawn(work);
        }
    });
    let mut outcomes = outcomes
        .into_inner()
        .unwrap_or_else(PoisonError::into_inner);
    outcomes.sort_by_key(|(number, _)| *number);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

fn run_one(trouble: &Trouble) -> Result<Outcome> {
    let plan = Plan::new(NODES, LINKS).token_ms(TOKEN_MS);
    let toml = format!("{RELAXED_THRESHOLDS}{}", declaration(&plan));
    let mut cluster = TestCluster::with_config(plan, &toml)?;
    if let Trouble::PmxcfsHangs(node) = trouble {
        // Make pmxcfs (`/etc/pve`) look present. The agent then polls it every five seconds instead
        // of once a minute.
        std::fs::write(
            cluster.rack.path(node, "/etc/pve/.version")?,
            r#"{"starttime": 1, "clinfo": 1, "vmlist": 1}"#,
        )?;
        for agent in cluster
            .agents
            .iter_mut()
            .filter(|agent| agent.node() == node)
        {
            agent.kill()?;
            agent.start(&cluster.rack)?;
        }
    }
    let init = cluster.rack.init(cluster.collector.station())?;
    let hook = Hook::listen(init, |_| Reply::Status(200))?;
    let receiver = hook.receiver();
    cluster
        .collector
        .configure(&cluster.rack, &format!("{toml}{receiver}"))?;
    thread::sleep(CALM);
    hook.forget();
    let (begun, begun_unix) = (Instant::now(), SystemTime::now());
    trouble.inject(&mut cluster)?;
    thread::sleep(COLLECT_FOR);
    let begun_ms = begun_unix.duration_since(UNIX_EPOCH)?.as_millis();
    let status = cluster.collector.cluster(&cluster.rack, false)?;
    let id = status.id;
    let events = cluster.collector.events(&cluster.rack, &id)?.into_iter();
    let after = events.filter_map(|event| {
        let kept_ms = u128::try_from(event.stored_unix_ms).ok()?;
        let after_ms = u64::try_from(kept_ms.checked_sub(begun_ms)?).ok()?;
        Some(Duration::from_millis(after_ms))
    });
    let text = |one: &Delivery, pointer| {
        let text = one.body.pointer(pointer).and_then(|text| text.as_str());
        text.unwrap_or_default().to_owned()
    };
    let calls =
        |one: &Delivery| !["changed", "over", "joined"].contains(&text(one, "/kind").as_str());
    let messages = hook.taken().into_iter().filter(calls).map(|one| {
        let after = one.arrived.duration_since(begun);
        (after, text(&one, "/incident/rule"), text(&one, "/summary"))
    });
    Ok(Outcome {
        trouble: trouble.clone(),
        evidence: after.min(),
        messages: messages.collect(),
    })
}
