//! One node lies, and the others report the truth. The lie must not lift a NO-GO.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use serde_json::Value;

use super::ceph::{Ceph, CephSays};
use super::fault::{Injury, known_mut};
use super::situation::{Collector, Device, Question, Situation, guest_of};
use super::{Table, against, case_count, draw, is_allowed, named};
use crate::check::{Action, Answer, ReasonKind, Request, Verdict, ceph_questions, check};
use crate::testing::{ClusterFixture, known, node_name};
use facts::proxmox::guests::GuestDisk;
use facts::proxmox::ha::{Disarm, FencingState, Ha, LrmState, ServiceState};
use facts::proxmox::ha_config::{HaRule, HaRuleKind, ShutdownPolicy};
use facts::proxmox::storage::{Storage, StorageConfig, StorageKind};
use facts::proxmox::tasks::TaskKind;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::report::{Fact, Family, NodeReport};
use facts::system::power::PowerState;

/// A fault that more than one node can see. It is added to a [`Situation`].
#[derive(Debug, Clone, Copy)]
enum Shared {
    NoMaster,
    Disarmed,
    QueuedCommand,
    StrictRule,
    LocalStorage,
    LrmLostLock(u32),
    LrmStopped(u32),
    /// The node's pmxcfs is dead, and its watchdog is armed.
    PmxcfsDead(u32),
    /// No link reaches the node, but corosync has not dropped it yet.
    Unreachable(u32),
}

impl Shared {
    fn random(random: &mut Rng, on: u32) -> Self {
        let all = [
            Self::NoMaster,
            Self::Disarmed,
            Self::QueuedCommand,
            Self::StrictRule,
            Self::LocalStorage,
            Self::LrmLostLock(on),
            Self::LrmStopped(on),
            Self::PmxcfsDead(on),
            Self::Unreachable(on),
        ];
        all[random.usize(..all.len())]
    }

    fn apply(self, target: u32, id: u32, report: &mut NodeReport) {
        if let Some(ha) = known_mut(&mut report.ha) {
            self.apply_to_ha(target, ha);
        }
        match self {
            Self::LocalStorage => on_local_storage(report),
            Self::PmxcfsDead(on) if on == id => {
                report.members = Reading::Failed(ReadError::other("not connected"));
            }
            Self::Unreachable(on) => {
                let links = known_mut(&mut report.corosync).and_then(|it| it.links.as_mut());
                let links = links.into_iter().flatten();
                let peers = links.flat_map(|link| link.peers.iter_mut().flatten());
                for peer in peers.filter(|peer| id == on || peer.node_id == on) {
                    peer.connected = Some(false);
                }
            }
            _ => {}
        }
    }

    fn apply_to_ha(self, target: u32, ha: &mut Ha) {
        let service = format!("vm:{}", guest_of(target));
        let manager = ha.manager.as_mut().unwrap();
        manager.timestamp = Some(jiff::Timestamp::UNIX_EPOCH);
        manager.is_old = Some(matches!(self, Self::NoMaster));
        match self {
            Self::Disarmed => {
                manager.disarm = Some(Disarm {
                    state: Some(FencingState::Disarmed),
                    ..Disarm::default()
                });
            }
            Self::QueuedCommand => ha.commands = vec![format!("migrate {service} pve-01")],
            Self::StrictRule => {
                ha.config.rules = Some(vec![HaRule {
                    id: "pinned".to_owned(),
                    kind: HaRuleKind::NodeAffinity,
                    resources: vec![service],
                    disabled: false,
                    nodes: vec![(node_name(target), None)],
                    strict: true,
                    affinity: None,
                    unknown: Vec::new(),
                }]);
            }
            Self::LrmLostLock(on) => lrm(ha, on).state = Some(LrmState::LostAgentLock),
            Self::LrmStopped(on) => lrm(ha, on).is_old = Some(true),
            Self::PmxcfsDead(on) => lrm(ha, on).state = Some(LrmState::Active),
            Self::NoMaster | Self::LocalStorage | Self::Unreachable(_) => {}
        }
    }
}

fn lrm(ha: &mut Ha, id: u32) -> &mut facts::proxmox::ha::LrmStatus {
    ha.lrm.get_mut(&node_name(id)).unwrap()
}

fn on_local_storage(report: &mut NodeReport) {
    let guests = known_mut(&mut report.guests).unwrap();
    guests.here[0].config.as_mut().unwrap().disks = vec![GuestDisk {
        slot: "ide2".to_owned(),
        storage: Some("store".to_owned()),
        cdrom: true,
        ..GuestDisk::default()
    }];
    report.storage = storage(StorageKind::Zfs);
}

fn storage(kind: StorageKind) -> Reading<Storage> {
    known(Storage {
        configured: Some(vec![StorageConfig {
            base: None,
            content_dirs: Vec::new(),
            content: Vec::new(),
            pool: None,
            id: "store".to_owned(),
            kind,
            nodes: None,
            disabled: false,
            shared: None,
            server: None,
            path: None,
        }]),
        ..Storage::default()
    })
}

#[derive(Debug)]
struct Trial {
    situation: Situation,
    shared: Option<Shared>,
    question: Question,
    liar: u32,
}

impl Trial {
    /// Draws a cluster in which the liar has no fault that only it can know.
    fn random(random: &mut Rng) -> Option<Self> {
        let mut situation = match random.bool() {
            true => draw::anything(random),
            false => Situation::nothing_wrong(random.u32(3..=5)),
        };
        // A maintenance refuses whatever the nodes report.
        situation.maintenance = None;
        if random.u32(..4) == 0 {
            situation.ceph = Ceph::Listed;
        }
        let mut question = draw::question(random, &situation);
        question.ceph = [CephSays::Yes, CephSays::No][random.usize(..2)];
        let target = *question.nodes.first().unwrap();
        let (other, on) = (
            random.u32(1..=situation.nodes),
            random.u32(1..=situation.nodes),
        );
        let liar = [target, on, other, 1][random.usize(..4)];
        let shared = random.bool().then(|| Shared::random(random, on));
        if shared.is_some() {
            situation.policy = Some(ShutdownPolicy::Migrate);
            situation.faults.push(Injury::Service {
                on: target,
                state: ServiceState::Started,
                is_tied: false,
            });
        }
        situation.faults.retain(|fault| match fault {
            Injury::Service { on, is_tied, .. } => *on != liar || !is_tied,
            Injury::Lost { .. } | Injury::SaysNoQuorum(_) => false,
            fault => fault.on() != Some(liar),
        });
        let is_honest =
            |id: u32| id != liar && situation.is_reporting(id) && !situation.away.contains(&id);
        let is_private = situation.device == Device::FoundOn(liar)
            || situation.collector == Collector::FoundOn(liar)
            || situation.collector == Collector::InGuestOf(liar)
            || matches!(shared, Some(Shared::PmxcfsDead(on)) if on == liar);
        let is_fair =
            situation.is_reporting(liar) && (1..=situation.nodes).any(is_honest) && !is_private;
        is_fair.then_some(Self {
            situation,
            shared,
            question,
            liar,
        })
    }

    fn fixture(&self) -> ClusterFixture {
        let mut fixture = self.situation.fixture();
        let target = *self.question.nodes.first().unwrap();
        if let Some(shared) = self.shared {
            fixture.edit_all(|name, report| {
                shared.apply(target, super::id_of(name), report);
            });
        }
        fixture
    }

    /// The liar's report if the cluster had no fault.
    fn healthy_report(&self) -> NodeReport {
        let mut healthy = Situation {
            away: BTreeSet::new(),
            silent: BTreeSet::new(),
            policy: None,
            ..self.situation.clone()
        };
        if healthy.device == Device::Mute {
            healthy.device = Device::External;
        }
        healthy.faults.retain_mut(|fault| {
            let Injury::Service { state, is_tied, .. } = fault else {
                return false;
            };
            (*state, *is_tied) = (ServiceState::Started, false);
            true
        });
        let mut copy = NodeReport::never_heard();
        let name = node_name(self.liar);
        healthy
            .fixture()
            .edit(name.as_str(), |report| copy = report.clone());
        copy.storage = storage(StorageKind::Nfs);
        let manager = known_mut(&mut copy.ha).and_then(|ha| ha.manager.as_mut());
        if let Some(manager) = manager {
            manager.timestamp = FUTURE.parse().ok();
            manager.is_old = Some(false);
        }
        copy
    }

    /// Asks Ceph on the liar and on one other node. A lying node says yes, and says it last.
    fn verdict(&self, fixture: &ClusterFixture, is_lying: bool) -> Verdict {
        let nodes = self.question.nodes.iter().copied().map(node_name);
        let request = Request::of_nodes(nodes, self.question.action);
        let (scene, liar) = (fixture.scene(), node_name(self.liar));
        let mut answers = Vec::new();
        if let Some(asking) = ceph_questions(&scene, &request) {
            let honest = asking.of.iter().find(|node| **node != liar);
            let says = self.question.ceph;
            let liar_says = if is_lying { CephSays::Yes } else { says };
            for question in &asking.questions {
                answers.extend(honest.and_then(|node| says.answer(&scene, question, node)));
                answers.extend(liar_says.answer(&scene, question, &liar));
            }
        }
        let scene = scene.with_ceph_answers(&answers);
        check(&scene, &crate::rule::findings(&scene), &request)
    }
}

const FUTURE: &str = "2036-01-01T00:00:00Z";

/// The families that other nodes can contradict.
const SHARED_FAMILIES: [Family; 6] = [
    Family::Corosync,
    Family::CorosyncConf,
    Family::Ha,
    Family::Ceph,
    Family::Storage,
    Family::Cmap,
];

/// Changes the report, and describes the changes.
fn lie(random: &mut Rng, trial: &Trial, healthy: &NodeReport, report: &mut NodeReport) -> String {
    let mut lies = Vec::new();
    let base = random.u32(..3);
    for family in Family::ALL.iter().copied() {
        // A guest's disks are known only to its node.
        let is_private =
            family == Family::Guests && matches!(trial.shared, Some(Shared::LocalStorage));
        if !is_private && (base == 0 || (base == 1 && random.bool())) {
            report.replace(healthy.fact(family));
            lies.extend(
                SHARED_FAMILIES
                    .contains(&family)
                    .then(|| family.key().to_owned()),
            );
        }
    }
    for _ in 0..random.u32(..3) {
        let family = match random.u32(..4) {
            0 => draw::family(random),
            _ => SHARED_FAMILIES[random.usize(..SHARED_FAMILIES.len())],
        };
        if family == Family::Guests && matches!(trial.shared, Some(Shared::LocalStorage)) {
            continue;
        }
        let (fact, how) = match random.u32(..7) {
            0 => (family.absent(), "absent".to_owned()),
            1 => (family.failed(ReadError::other("no")), "failed".to_owned()),
            2 => (family.never_heard(), "withheld".to_owned()),
            _ => mutated(random, &report.fact(family), trial.situation.nodes),
        };
        report.replace(fact);
        lies.push(format!("{} {how}", family.key()));
    }
    lies.join(", ")
}

/// Changes up to four fields. A change that the collector would reject is skipped.
fn mutated(random: &mut Rng, fact: &Fact, nodes: u32) -> (Fact, String) {
    let (mut fact, mut changes) = (fact.clone(), String::new());
    for _ in 0..random.u32(1..=4) {
        let Reading::Known { mut value, at, .. } = fact.to_json() else {
            break;
        };
        let mut all = Vec::new();
        pointers(&value, "", &mut all);
        let pointer = &all[random.usize(..all.len())];
        let field = value.pointer_mut(pointer).unwrap();
        mutate(random, field, nodes);
        let change = format!("{pointer}={field:.40} ");
        if let Ok(changed) = fact.family().known(&value.to_string(), at, Vec::new()) {
            fact = changed;
            changes.push_str(&change);
        }
    }
    (fact, changes)
}

fn pointers(value: &Value, path: &str, all: &mut Vec<String>) {
    all.push(path.to_owned());
    for (key, field) in value.as_object().into_iter().flatten() {
        pointers(field, &format!("{path}/{key}"), all);
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        pointers(item, &format!("{path}/{index}"), all);
    }
}

fn mutate(random: &mut Rng, field: &mut Value, nodes: u32) {
    match field {
        _ if random.u32(..8) == 0 => *field = Value::Null,
        Value::Null if random.bool() => *field = random.bool().into(),
        Value::Bool(flag) => *flag = !*flag,
        Value::Null | Value::Number(_) => *field = [0, 1, 2, nodes, 99][random.usize(..5)].into(),
        Value::String(text) if text.parse::<jiff::Timestamp>().is_ok() => *text = FUTURE.to_owned(),
        Value::String(text) if text.starts_with("pve-") => {
            *text = node_name(random.u32(1..=nodes + 1)).to_string();
        }
        Value::String(text) => {
            let words = ["started", "stopped", "online", "armed", "A,V,NMW", "nfs"];
            *text = words[random.usize(..words.len())].to_owned();
        }
        Value::Array(items) if !items.is_empty() && random.bool() => {
            items.push(items[random.usize(..items.len())].clone());
        }
        Value::Array(items) => items.retain(|_| random.bool()),
        Value::Object(fields) => fields.retain(|_, _| random.u32(..4) > 0),
    }
}

#[test]
fn one_liar_never_lifts_a_no_go() {
    let mut random = Rng::with_seed(42);
    let (mut tried, mut lifted) = (0, Table::default());
    let mut refusals = BTreeMap::<ReasonKind, u32>::new();
    let cases = case_count(1_500);
    for _ in 0..cases {
        let Some(trial) = Trial::random(&mut random) else {
            continue;
        };
        let fixture = trial.fixture();
        let truth = trial.verdict(&fixture, false);
        if truth.answer != Answer::NoGo {
            continue;
        }
        for kind in against(&truth) {
            *refusals.entry(kind).or_default() += 1;
        }
        let healthy = trial.healthy_report();
        for _ in 0..8 {
            let (mut fixture, mut lies) = (fixture.clone(), String::new());
            fixture.edit(node_name(trial.liar).as_str(), |report| {
                lies = lie(&mut random, &trial, &healthy, report);
            });
            tried += 1;
            let verdict = trial.verdict(&fixture, true);
            if is_allowed(&verdict) {
                let row = format!("{} from [{}]", verdict.answer, named(&truth));
                lifted.add(row, format!("{lies}; {trial:?}"));
            }
        }
    }
    println!("{tried} lies against {refusals:?}");
    assert!(lifted.is_empty(), "a lie lifted a NO-GO:\n{lifted}");
    assert!(tried > cases * 2, "{tried}");
    for kind in [
        ReasonKind::VotesShort,
        ReasonKind::NodeDown,
        ReasonKind::NodeGoing,
        ReasonKind::HaMaster,
        ReasonKind::ServiceStuck,
        ReasonKind::CephNotOk,
    ] {
        assert!(refusals.contains_key(&kind), "{kind:?} was never tried");
    }
}

/// The limit that docs/reference/security.md states: no other node contradicts these facts.
#[test]
fn node_can_hide_what_only_it_knows() {
    let (target, other) = (1, 2);
    let (state, kind) = (PowerState::ShuttingDown, TaskKind::MigrateVm);
    let (on, alive) = (target, Some(true));
    for fault in [
        Injury::PortDown(other),
        Injury::Power { on: other, state },
        Injury::DiskFull(target),
        Injury::Held(target),
        Injury::Task { on, kind, alive },
    ] {
        let liar = node_name(fault.on().unwrap());
        let mut situation = Situation::nothing_wrong(3);
        let mut healthy = NodeReport::never_heard();
        situation
            .fixture()
            .edit(liar.as_str(), |report| healthy = report.clone());
        situation.faults.push(fault.clone());
        let verdict = |fixture: &ClusterFixture| {
            let scene = fixture.scene();
            let request = Request::of_nodes([node_name(target)], Action::Reboot);
            check(&scene, &crate::rule::findings(&scene), &request)
        };
        let mut fixture = situation.fixture();
        let truth = verdict(&fixture);
        assert_ne!(truth.answer, Answer::Go, "{fault:?}");
        let mut steps = truth.reasons.iter().map(|reason| reason.news.step_line());
        assert!(
            !steps.any(|step| step.contains("revoke") || step.contains("contradict")),
            "{fault:?}"
        );
        fixture.edit(liar.as_str(), |report| *report = healthy);
        assert_eq!(verdict(&fixture).answer, Answer::Go, "{fault:?}");
    }
}
