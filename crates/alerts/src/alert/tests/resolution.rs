//! A property of all rules, on simulated sites with random findings, repairs and failed readings:
//! RESOLVED is sent only for an element that works, and every problem ends after the repairs.

use fastrand::Rng;
use site::{Simulator, Site};

use super::grouping::AlertPipeline;
use super::*;
use facts::report::Family;
use facts::report::read_error::ReadError;
use health::cluster::ConnectionState;
use health::state::State;
use judge::rule::Urgency;
use judge::testing::{ClusterFixture, START_UNIX_MS};

const SITES: [&str; 8] = [
    "simulated/mlag-pair",
    "mlag",
    "separate",
    "active-backup",
    "ceph",
    "qdevice",
    "stock",
    "mlag-no-lldp",
];

/// A finding that is present, with the event that repairs it.
struct Damage {
    repair: String,
    /// The element that certainly does not work meanwhile.
    broken: Option<Element>,
}

struct Run {
    seed: u64,
    random: Rng,
    site: Simulator,
    pipeline: AlertPipeline,
    damages: Vec<Damage>,
    failed_readings: Vec<(site::Node, Family)>,
    boot_ids: BTreeMap<site::Node, String>,
    resolved: usize,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let name = SITES[usize::try_from(seed).unwrap() % SITES.len()];
        let nodes = if name == "qdevice" {
            2
        } else {
            random.usize(3..=4)
        };
        let site = Site::parse(&format!("extends = '{name}'\nnodes = {nodes}\n")).unwrap();
        let site = Simulator::new(site, "pve", START_UNIX_MS).unwrap();

        let fixture = ClusterFixture::new(site.reports().unwrap());
        let nodes = site.site().nodes();
        Self {
            seed,
            random,
            boot_ids: nodes.map(|node| (node, site.boot_id(node))).collect(),
            site,
            pipeline: AlertPipeline::new(&fixture, route(&["chat"])),
            damages: Vec::new(),
            failed_readings: Vec::new(),
            resolved: 0,
        }
    }

    fn random_node(&mut self) -> site::Node {
        site::Node(self.random.usize(1..=self.site.site().nodes))
    }

    fn damage(&mut self) {
        let on = self.random_node();
        let mut cards = Vec::from_iter(&self.site.site().cards);
        cards.retain(|(_, plugs)| !plugs.switches.is_empty());
        let (card, plugs) = self.random.choice(cards).unwrap();
        let switch = self.random.choice(&plugs.switches).unwrap();

        let mbps = plugs.mbps.unwrap_or(10_000).to_string();
        let name = node(&on.to_string());
        let port = Element::Iface(name.clone(), IfaceName::new(card).unwrap());
        let (what, record, repair, broken) = match self.random.u8(..10) {
            0..=2 => (format!("cable {on}/{card}"), "cut", "mended", Some(port)),
            3 => (
                format!("switch {switch}"),
                "loses power",
                "gets power",
                None,
            ),
            4 => (
                format!("switch {switch}"),
                "goes mute",
                "speaks again",
                None,
            ),
            5 => (
                format!("node {on}"),
                "loses power",
                "gets power",
                Some(Element::Membership(name)),
            ),
            6 => (format!("corosync {on}"), "crashes", "starts", None),
            7 => (format!("pmxcfs {on}"), "hangs", "answers", None),
            8 => (format!("agent {on}"), "stops", "starts", None),
            _ => (format!("speed {on}/{card}"), "100", mbps.as_str(), None),
        };

        let repair = format!("{what} {repair}");
        if self.damages.iter().all(|damage| damage.repair != repair) {
            self.site.play(&format!("{what} {record}")).unwrap();
            self.damages.push(Damage { repair, broken });
        }
    }

    fn act(&mut self) {
        match self.random.u8(..8) {
            0..=2 => self.damage(),
            3..=5 if !self.damages.is_empty() => {
                let index = self.random.usize(..self.damages.len());
                self.site.play(&self.damages.remove(index).repair).unwrap();
            }
            6 => self.failed_readings.clear(),
            _ => {
                let on = self.random_node();
                for _ in 0..3 {
                    let family = *self.random.choice(Family::ALL).unwrap();
                    self.failed_readings.push((on, family));
                }
            }
        }
    }

    fn report(&mut self) {
        let cluster = &mut self.pipeline.cluster;
        for (on, boot_id) in &mut self.boot_ids {
            let name = on.to_string();
            if !self.site.runs_agent(*on) || !self.site.reaches_collector(*on) {
                cluster.connection(&name, ConnectionState::Silent);
                continue;
            }

            let mut report = self.site.report(*on).unwrap();
            for (_, family) in self.failed_readings.iter().filter(|(node, _)| node == on) {
                report.replace(family.failed(ReadError::other("permission denied")));
            }
            cluster.edit(&name, |old| *old = report);
            if std::mem::replace(boot_id, self.site.boot_id(*on)) != *boot_id {
                cluster.reboot(&name);
            }
            cluster.connection(&name, ConnectionState::Connected);
        }
    }

    fn advance(&mut self, steps: usize, step_s: u64) {
        for _ in 0..steps {
            let end_ms = self.site.now_ms() + step_s * 1_000;
            self.site.advance_to(end_ms).unwrap();
            self.pipeline.cluster.advance_s(step_s);
            self.report();

            let findings = judge::rule::findings(&self.pipeline.cluster.scene());
            for message in self.pipeline.run(&findings, &[0]) {
                if message.kind == MessageKind::Over {
                    self.check_resolved(&message);
                }
            }
        }
    }

    fn check_resolved(&mut self, message: &Message) {
        self.resolved += 1;
        let record = self.pipeline.chat.problems.get(message.record).unwrap();
        assert!(!record.is_open(), "seed {}: {message:#?}", self.seed);
        if record.details.rests_on.is_empty() {
            return;
        }

        let element = record.details.element.as_ref().unwrap_or(&record.subject);
        let scene = self.pipeline.cluster.scene();
        let health = scene.health();
        let status = health.status(element);
        if status.is_absent || health.world.is_unused(element) {
            return;
        }

        let mut broken = self.damages.iter().flat_map(|damage| &damage.broken);
        let is_degraded = status.state == State::Degraded
            && (message.text().contains("is degraded")
                || matches!(
                    element,
                    Element::Cluster | Element::Node(_) | Element::Ha | Element::CephCluster
                ));
        assert!(
            (status.state <= State::Assumed || is_degraded)
                && !broken.any(|broken| broken == element),
            "seed {}: {element} is {status}: {message:#?}",
            self.seed
        );
    }

    fn repair_all(&mut self) {
        self.failed_readings.clear();
        for damage in std::mem::take(&mut self.damages) {
            self.site.play(&damage.repair).unwrap();
        }
    }

    fn check_all_over(&self) {
        let chat = &self.pipeline.chat;
        for record in chat.problems.open() {
            assert!(
                record.rule.urgency == Urgency::WeakPoint
                    || record.details.severity == Severity::Info,
                "seed {}: {record:#?} {:?}",
                self.seed,
                self.pipeline.watch.unconfirmed()
            );
        }
        for (_, thread) in chat.alerts.threads_of("chat") {
            assert!(thread.is_over, "seed {}: {thread:#?}", self.seed);
        }
    }
}

#[test]
fn resolved_only_if_working_and_always_after_repair() {
    let seeds = std::env::var_os("QUORATE_LONG").map_or(3, |_| 160);

    let mut resolved = 0;
    for seed in 0..seeds {
        let mut run = Run::new(seed);
        for _ in 0..12 {
            run.act();
            let steps = run.random.usize(1..=8);
            run.advance(steps, 20);
        }

        run.repair_all();
        run.advance(8, 20);
        run.advance(9, 200);
        run.check_all_over();
        resolved += run.resolved;
    }
    assert!(resolved > 0);
}
