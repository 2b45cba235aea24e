//! The simulated sites of the fleet: clusters that only report, and the demo's, which also plays events.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use facts::report::{Fact, Family, NodeReport};
use jiff::Timestamp;
use proto::fact::ReadFact;
use proto::v1;
use serde_json::json;
use site::{GuestGroup, Node, Simulator, Site};

// The fleet also runs on machines that do not have the sources.
const FLEET: &str = include_str!("../../../sites/simulated/fleet.toml");
const DEMO: &str = include_str!("../../../sites/simulated/demo.toml");

/// The name of the demo's cluster, which says on every screen that it is not real.
pub(crate) const DEMO_NAME: &str = "simulated";
/// The load of a node in production: HA guests, spread over VLANs.
const GUESTS_PER_NODE: usize = 30;
const GUEST_VLANS: std::ops::Range<u16> = 100..110;
/// Above the ids of the demo's own guests.
const FIRST_COPY_ID: usize = 10_000;
/// The interval at which a node of the demo reads its facts, even if nothing has happened.
const READ_EVERY: Duration = Duration::from_secs(10);

/// What the agent of one node sends.
#[derive(Debug, Clone)]
pub(super) struct NodeFacts {
    pub(super) facts: Arc<[v1::Fact]>,
    pub(super) boot_id: String,
}

impl NodeFacts {
    fn new(report: &NodeReport, boot_id: String) -> Self {
        let facts = Family::ALL.iter().map(|family| report.fact(*family));
        Self {
            facts: facts.filter_map(to_wire).collect(),
            boot_id,
        }
    }
}

/// Returns the facts of each node in a healthy cluster.
pub(super) fn healthy_cluster(nodes: usize, has_guests: bool) -> Result<Vec<NodeFacts>> {
    let simulator = simulate(fleet_site(nodes, has_guests)?, "fleet")?;
    let mut all = Vec::new();
    for node in simulator.site().nodes() {
        let report = simulator.report(node)?;
        all.push(NodeFacts::new(&report, simulator.boot_id(node)));
    }
    Ok(all)
}

fn fleet_site(nodes: usize, has_guests: bool) -> Result<Site> {
    let mut site = Site::parse(FLEET)?;
    site.nodes = nodes;
    if !has_guests {
        return Ok(site);
    }

    for card in site.cards.values_mut() {
        card.vlans.extend(GUEST_VLANS);
    }
    for (number, tag) in (1..=GUESTS_PER_NODE).zip(GUEST_VLANS.cycle()) {
        let group = GuestGroup {
            id: 100 * number,
            bridge: "vmbr0".to_owned(),
            tag: Some(tag),
            storage: Some("nas".to_owned()),
            ha: true,
            vm: true,
            ..GuestGroup::default()
        };
        site.guests.insert(format!("guest{number}"), group);
    }
    Ok(site)
}

/// Returns the demo's site, with copies of its guests until there are `min_guests`.
pub(crate) fn demo_site(nodes: usize, min_guests: usize) -> Result<Site> {
    let mut site = Site::parse(DEMO)?;
    site.nodes = nodes;
    // As in a real cluster, the agents see that guests get answers.
    let mut gateways = BTreeSet::new();
    for group in site.guests.values_mut() {
        let vlan = group.tag.unwrap_or_default();
        (group.busy, group.gateway) = (true, Some(format!("10.{vlan}.0.1")));
        gateways.insert((vlan, format!("10.{vlan}.0.1/24")));
    }
    if let Some(router) = site.hosts.get_mut("router") {
        router.addresses.extend(gateways);
    }

    let mut missing = min_guests.saturating_sub(site.guests().len());
    let originals = site.guests.clone();
    for (copy, (name, original)) in (1..).zip(originals.iter().cycle()) {
        if missing == 0 {
            break;
        }
        let group = GuestGroup {
            id: FIRST_COPY_ID + copy * nodes,
            id_step: None,
            names: Vec::new(),
            nodes: (1..=nodes.min(missing)).collect(),
            ..original.clone()
        };
        missing -= group.nodes.len();
        site.guests.insert(format!("{name}{copy}"), group);
    }
    Ok(site)
}

fn simulate(site: Site, cluster_name: &str) -> Result<Simulator> {
    Simulator::new(site, cluster_name, Timestamp::now().as_millisecond())
}

/// The demo's site, which runs in real time. Clones share the site.
#[derive(Debug, Clone)]
pub(super) struct DemoSite {
    simulator: Arc<Mutex<Simulator>>,
    started: Instant,
}

impl DemoSite {
    /// Without `has_delays`, events take their full effect at once.
    pub(super) fn new(site: Site, has_delays: bool) -> Result<Self> {
        let mut simulator = simulate(site, DEMO_NAME)?;
        if !has_delays {
            simulator.skip_delays();
        }
        simulator.play("upgrade of all is offered")?;
        Ok(Self {
            simulator: Arc::new(Mutex::new(simulator)),
            started: Instant::now(),
        })
    }

    /// Plays each line of standard input as an event.
    pub(super) fn play_input(&self) {
        let site = self.clone();
        std::thread::spawn(move || {
            for line in std::io::stdin().lines().map_while(Result::ok) {
                if let Err(error) = site.now().and_then(|mut simulator| simulator.play(&line)) {
                    #[allow(clippy::print_stderr, reason = "the fleet is a command-line tool")]
                    {
                        eprintln!("error: {error:#}");
                    }
                }
            }
        });
    }

    fn now(&self) -> Result<MutexGuard<'_, Simulator>> {
        let simulator = self.simulator.lock();
        let mut simulator = simulator.unwrap_or_else(PoisonError::into_inner);
        simulator.advance_to(u64::try_from(self.started.elapsed().as_millis())?)?;
        Ok(simulator)
    }

    pub(super) fn node(&self, number: usize) -> DemoNode {
        DemoNode {
            site: self.clone(),
            node: Node(number),
            last_read: None,
            interval: READ_EVERY,
            report: NodeReport::never_heard(),
        }
    }
}

/// The source of a simulated agent's facts in the demo.
#[derive(Debug)]
pub(super) struct DemoNode {
    site: DemoSite,
    node: Node,
    /// The site's revision and the time at which `report` was read.
    last_read: Option<(u64, Instant)>,
    interval: Duration,
    report: NodeReport,
}

/// The difference between two reports of a node.
#[derive(Debug)]
pub(super) struct Update {
    pub(super) all: NodeFacts,
    pub(super) changed: Vec<v1::Fact>,
    /// The changes as JSON, as a real agent describes them.
    pub(super) events: Vec<String>,
}

impl DemoNode {
    pub(super) fn is_connected(&self) -> Result<bool> {
        let simulator = self.site.now()?;
        Ok(simulator.runs_agent(self.node) && simulator.reaches_collector(self.node))
    }

    /// Reads the node's facts. Returns `None` if that is not due.
    pub(super) fn update(&mut self) -> Result<Option<Update>> {
        let simulator = self.site.now()?;
        if let Some((revision, at)) = self.last_read
            && revision == simulator.revision()
            && at.elapsed() < self.interval
        {
            return Ok(None);
        }

        let (began, nodes) = (Instant::now(), u32::try_from(simulator.site().nodes)?);
        self.last_read = Some((simulator.revision(), began));
        let (report, boot_id) = (simulator.report(self.node)?, simulator.boot_id(self.node));
        drop(simulator);

        let mut update = Update {
            all: NodeFacts::new(&report, boot_id),
            changed: Vec::new(),
            events: Vec::new(),
        };
        for family in Family::ALL {
            let (before, after) = (self.report.fact(*family), report.fact(*family));
            for change in facts::change::changes(&before, &after) {
                let mut json = serde_json::to_value(change)?;
                if let Some(fields) = json.as_object_mut() {
                    fields.insert("at".to_owned(), json!(Timestamp::now()));
                }
                update.events.push(json.to_string());
            }
            if facts::report::measure::send_delay(&before, &after).is_some() {
                update.changed.extend(to_wire(after));
            }
        }
        self.report = report;

        // All nodes share one process. On a slow machine, their readings must leave half of the
        // time to their connections, or those time out.
        self.interval = READ_EVERY.max(began.elapsed() * nodes * 2);
        Ok(Some(update))
    }
}

fn to_wire(fact: Fact) -> Option<v1::Fact> {
    let read = ReadFact {
        fact: Arc::new(fact),
        read_at_boottime_ms: 0,
    };
    read.to_wire()
}

#[cfg(test)]
mod tests;
