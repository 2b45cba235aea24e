//! Plays one fault and its repair to the rules, in virtual time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use alerts::problem::{ProblemWatch, WINDOW_MS};
use anyhow::{Result, bail};
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::{Cluster, ConnectionState, HeldFact, NodeFacts, Now};
use health::trend::{FINE_STEP, Metric, Minutes, Sampler, Trends, unix_ms};
use judge::maintenance::record::Maintenances;
use judge::rule::Urgency;
use judge::scene::{Scene, Thresholds};
use site::{Node, Simulator, Site};

use super::Past;
use crate::fault::DemoFault;
use crate::fleet::DEMO_NAME;

/// The seconds after a fault and after its repair at which the rules run. They are few, because the
/// demo waits for them.
const AFTER_FAULT_S: [u64; 5] = [1, 12, 25, 45, 160];
const AFTER_REPAIR_S: [u64; 8] = [10, 45, 90, 130, 180, 300, 600, 1_200];
/// The collector's uptime at the start. A new collector would wait for its nodes.
const UPTIME_MS: u64 = 3_600_000;

struct Episode<'a> {
    past: &'a mut Past,
    start_unix_ms: i64,
    simulator: Simulator,
    cluster: Cluster,
    watch: ProblemWatch,
    sampler: Sampler,
    trends: Trends,
}

pub(super) fn play(
    past: &mut Past,
    site: &Site,
    fault: DemoFault,
    start: Minutes,
    duration: Minutes,
) -> Result<()> {
    let mut episode = Episode {
        past,
        start_unix_ms: unix_ms(start),
        simulator: Simulator::new(site.clone(), DEMO_NAME, unix_ms(start))?,
        cluster: Cluster::default(),
        watch: ProblemWatch::waiting(WINDOW_MS),
        sampler: Sampler::default(),
        trends: Trends::new(FINE_STEP),
    };
    episode.evaluate(0)?;

    episode.simulator.play(fault.event(true))?;
    let repair_s = u64::from(duration) * 60;
    for second in AFTER_FAULT_S {
        episode.evaluate(second)?;
    }

    episode.simulator.advance_to(repair_s * 1_000)?;
    episode.remove_measurements_of_dead_nodes(start..start + duration)?;
    episode.simulator.play(fault.event(false))?;
    for second in AFTER_REPAIR_S {
        episode.evaluate(repair_s + second)?;
        if episode.past.problems.open().next().is_none() {
            episode.finish();
            return Ok(());
        }
    }
    bail!("the problem about {} does not end", fault.subject)
}

impl Episode<'_> {
    fn evaluate(&mut self, second: u64) -> Result<()> {
        let ms = second * 1_000;
        let now = Now {
            mono_ms: UPTIME_MS + ms,
            unix_ms: self.start_unix_ms + ms.cast_signed(),
        };
        self.simulator.advance_to(ms)?;
        for node in self.simulator.site().nodes() {
            self.receive(node, now)?;
        }
        self.sampler.sample(&self.cluster, now, &mut self.trends);

        let (thresholds, maintenances) = (Thresholds::default(), Maintenances::default());
        let declared = health::topology::Site::default();
        let scene = Scene::new(&self.cluster, now, &thresholds, &declared)
            .with_maintenances(Some(&maintenances));
        let mut findings = self.watch.findings(&self.past.problems, &scene);
        // Weak points never end, so they are left to the real collector.
        findings.retain(|finding| finding.rule.urgency > Urgency::WeakPoint);

        for transition in self.watch.update(&self.past.problems, &findings, &scene) {
            self.past.problems.apply(&transition);
            self.past.transitions.push(transition);
        }
        Ok(())
    }

    fn receive(&mut self, node: Node, now: Now) -> Result<()> {
        let name = NodeName::new(node.to_string())?;
        if !self.simulator.runs_agent(node) {
            if let Some(known) = self.cluster.nodes.get(&name) {
                let mut seen = known.seen.clone();
                seen.connection = ConnectionState::Silent;
                self.cluster.apply(&name, seen, now);
            }
            return Ok(());
        }

        let (mut facts, read_at_ms) = (BTreeMap::new(), now.mono_ms.cast_signed());
        for family in Family::ALL {
            let fact = Arc::new(self.simulator.read(node, *family)?);
            facts.insert(*family, HeldFact { fact, read_at_ms });
        }
        let seen = NodeFacts {
            connection: ConnectionState::Connected,
            heard_at_ms: Some(now.mono_ms),
            boot_id: self.simulator.boot_id(node),
            skew_ms: None,
            facts: Arc::new(facts),
        };
        self.cluster.apply(&name, seen, now);
        Ok(())
    }

    fn remove_measurements_of_dead_nodes(&mut self, period: Range<Minutes>) -> Result<()> {
        for node in self.simulator.site().nodes() {
            if self.simulator.has_power(node) {
                continue;
            }

            let name = NodeName::new(node.to_string())?;
            for day in self
                .past
                .trends
                .iter_mut()
                .filter_map(|day| day.nodes.get_mut(&name))
            {
                for series in &mut day.series {
                    series.points.retain(|time, _| !period.contains(time));
                }
            }
        }
        Ok(())
    }

    /// Keeps the changes and the counts. The simulator's levels are constant, and would spoil the rhythm.
    fn finish(mut self) {
        for node in self.trends.nodes.values_mut() {
            node.series
                .retain(|series| matches!(series.metric, Metric::LinkDrops | Metric::PortFlaps));
        }
        self.past.trends.push(self.trends);
    }
}
