//! The laws of the diagnosis hold at each change of a recording, and on randomly edited facts.

use std::collections::{BTreeMap, BTreeSet};

use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::report::{Facts as _, Family, NodeReport};
use health::element::Element;
use health::element::purpose::Purpose;
use health::fault::{Kind, PresenceFault, Stall};
use health::state::State;
use judge::finding::Finding;
use judge::rule::{self, Urgency};
use judge::scene::Scene;
use judge::testing::{ClusterFixture, START_UNIX_MS};
use site::{Simulator, Site};
use views::convert::{cluster_health, node_health, overview};
use views::layout::summary::Summary;

use super::*;

/// The time that rules can take to name a change of corosync's membership or links, or a stopped LRM.
const REGROUPS_MS: u64 = 60_000;

/// Returns each way in which states, findings and the first screen contradict each other. Also
/// returns the unexplained elements whose rules wait for a timer.
fn contradictions(scene: &Scene<'_>, found: &[Finding]) -> (Vec<String>, BTreeSet<Element>) {
    let health = scene.health();
    let (mut wrong, mut waiting) = (Vec::new(), BTreeSet::new());

    let explained = explained_by(scene, found);
    let nodes = health.world.enrolled();
    let of_nodes = nodes.flat_map(|node| health.elements_of(&node.name));
    for element in health.shared_elements().into_iter().chain(of_nodes) {
        if health.state(&element) != State::Broken || is_explained(scene, &element, &explained) {
            continue;
        }
        match element {
            Element::Network(_) | Element::Knet { .. } => waiting.extend([element]),
            _ if has_passing_fault(scene, &element) => waiting.extend([element]),
            _ => wrong.push(format!(
                "no problem explains {element}: {}",
                health.status(&element)
            )),
        }
    }

    let problems = health.findings();
    for finding in found
        .iter()
        .filter(|finding| finding.is_fault() && !finding.is_settling)
    {
        for element in must_not_work(scene, finding) {
            let status = match &element {
                Element::Node(name) => health.node_summary(name, &problems),
                _ => health.status(&element),
            };
            if !status.is_absent && status.state <= State::Assumed {
                wrong.push(format!(
                    "{} touches {element}, which is {}",
                    finding.rule, status.state
                ));
            }
        }
    }

    let status = v1::ClusterStatus {
        nodes: health
            .world
            .enrolled()
            .map(|node| node_health(health, &node.name))
            .collect(),
        overview: Some(overview(scene)),
        ..cluster_health(health)
    };
    if Summary::new(&status, &[]).headline().text == "Nothing is wrong" {
        for node in health.world.enrolled() {
            let fresh = scene.node(&node.name);
            if fresh.is_none_or(|node| Family::ALL.iter().any(|family| node.has_failed(*family))) {
                wrong.push(format!("nothing is wrong, but {} is not read", node.name));
            }
        }
    }
    (wrong, waiting)
}

/// Whether the element has a fault that ends by itself or is followed by a named one.
fn has_passing_fault(scene: &Scene<'_>, element: &Element) -> bool {
    scene
        .health()
        .faults_on(element)
        .any(|(fault, _)| match &fault.kind {
            Kind::Presence(fault) => matches!(fault, PresenceFault::Leaving { .. }),
            Kind::Watchdog(fault) => fault.stall == Stall::Lrm { is_expected: true },
            _ => false,
        })
}

/// Returns the elements that the findings are about.
fn explained_by(scene: &Scene<'_>, found: &[Finding]) -> BTreeSet<Element> {
    let mut explained = BTreeSet::new();
    for finding in found
        .iter()
        .filter(|finding| finding.rule.urgency > Urgency::WeakPoint)
    {
        explained.extend(touched(scene, finding));
        if finding.subject == Element::Cluster && finding.is_fault() {
            explained.extend(finding.nodes.iter().cloned().map(Element::Membership));
        }
        explained.extend(
            finding
                .news
                .hurt
                .iter()
                .map(|hurt| Element::Guest(hurt.guest.id)),
        );
    }
    explained
}

/// Returns the elements that a finding names, and the needs on its storage.
fn touched(scene: &Scene<'_>, finding: &Finding) -> BTreeSet<Element> {
    let mut elements = BTreeSet::from_iter(finding.elements().cloned());
    if let Element::Storage(id) = &finding.subject {
        let nodes = finding
            .nodes
            .iter()
            .filter(|name| scene.node(name).is_some());
        elements
            .extend(nodes.map(|name| Element::Need(name.clone(), Purpose::Storage(id.clone()))));
    }

    // Their states are those of the votes.
    elements.retain(|element| !matches!(element, Element::Cluster | Element::Margin));
    elements
}

/// Returns what a problem touches. The symptoms of a detector's fault are only its possible causes,
/// and links or networks that it explains can still work.
fn must_not_work(scene: &Scene<'_>, finding: &Finding) -> BTreeSet<Element> {
    let mut own = finding.clone();
    own.explained_by = judge::finding::ExplainedBy::Nothing;
    own.suspects.clear();
    own.effects.retain(|element| matches!(element, Element::Need(_, purpose) if !matches!(purpose, Purpose::CephPublic | Purpose::CephCluster)));

    // A dead router explains why guests get no answers, also where their frames are seen to pass
    // (trial `guests-router-dies`).
    if finding.rule == rule::names::GATEWAY_DOWN {
        own.effects.retain(|element| {
            let is_guest_network =
                matches!(element, Element::Need(_, purpose) if purpose.is_guest_network());
            !is_guest_network || scene.health().is_in_doubt(element)
        });
    }

    // A NAS or the router can be a guest of the faulty node. For the other nodes it works until they
    // read otherwise (seed 1884 of `hold_on_edited_facts`).
    if let Element::Iface(faulty, _) = &finding.subject {
        own.effects.retain(|element| match element {
            Element::Need(node, purpose) if node != faulty => {
                let need = scene.world().graph.need(node, purpose);
                let paths = need.into_iter().flat_map(|need| &need.paths);
                let mut hosts = paths.flat_map(|path| &path.hosts);
                !hosts.any(|host| host.node == *faulty && host.guest.is_some())
            }
            _ => true,
        });
    }

    // During a migration, the guest can already run on its other node.
    let mut elements = touched(scene, &own);
    for hurt in &own.news.hurt {
        if scene
            .health()
            .guest(hurt.guest.id)
            .is_some_and(|guest| guest.node == hurt.guest.node)
        {
            elements.insert(Element::Guest(hurt.guest.id));
        }
    }
    elements
}

/// Whether a broken element is among those `explained`, follows from one of them, or is not in use.
fn is_explained(scene: &Scene<'_>, element: &Element, explained: &BTreeSet<Element>) -> bool {
    let (health, world) = (scene.health(), scene.world());
    let has_problem = |element: &Element| {
        explained.iter().any(|known| known.holds(element))
            || health
                .faults_on(element)
                .any(|(fault, _)| explained.contains(&fault.at))
    };
    if has_problem(element) {
        return true;
    }

    match element {
        Element::Cluster | Element::Margin => explained.iter().any(|known| {
            matches!(
                known,
                Element::Node(_) | Element::Membership(_) | Element::Qdevice
            )
        }),
        Element::Network(link) => explained
            .iter()
            .any(|known| matches!(known, Element::Knet { link: own, .. } if own == link)),
        Element::Switch(name) => health
            .ports_at(name)
            .into_iter()
            .any(|(node, port)| is_explained(scene, &Element::Iface(node, port), explained)),
        Element::Iface(node, name) => {
            let mut needs = world
                .graph
                .needs_of(node)
                .iter()
                .filter(|need| need.stacks().any(|stack| stack.uses(name)));
            !world.needs_link(node, name)
                && needs.all(|need| {
                    is_explained(
                        scene,
                        &Element::Need(node.clone(), need.purpose.clone()),
                        explained,
                    )
                })
        }
        Element::Need(node, purpose) => {
            let needs = world.graph.nodes[node].needs_and_storages();
            needs
                .filter(|need| need.purpose == *purpose)
                .all(|need| need.guests.is_empty())
        }
        Element::Guest(id) => {
            let node = health.guest(*id).unwrap().node;
            let guests = world.cluster.nodes[&node].seen.guests().unwrap();
            if guests
                .here
                .iter()
                .any(|guest| guest.id == *id && guest.running == Some(false))
            {
                return true;
            }

            let mut needs = world.graph.nodes[&node].needs_and_storages();
            needs.any(|need| {
                let own = Element::Need(node.clone(), need.purpose.clone());
                need.guests.contains(id) && has_problem(&own)
            })
        }
        _ => false,
    }
}

fn assert_laws_hold(paths: impl IntoIterator<Item = PathBuf>) {
    let mut wrong = BTreeSet::new();
    for path in paths {
        let file = Command::new("xzcat").arg(&path).output().unwrap().stdout;
        let (mut lines, mut checked) = (Vec::new(), 0);
        let mut since_ms: BTreeMap<Element, u64> = BTreeMap::new();
        replay_and_inspect(&mut file.as_slice(), &mut |now, outcome, keeper| {
            let (Outcome::Problems(_) | Outcome::End { .. }, Some(view)) = (outcome, keeper) else {
                return;
            };

            // The view's own findings can be older than its facts.
            let scene = view
                .scene(now)
                .with_maintenances(view.maintenances.as_deref());
            let (found, waiting) = contradictions(&scene, &rule::findings(&scene));
            lines.extend(found);
            checked += 1;

            since_ms.retain(|element, _| waiting.contains(element));
            for element in waiting {
                if now.mono_ms
                    > *since_ms.entry(element.clone()).or_insert(now.mono_ms) + REGROUPS_MS
                {
                    lines.push(format!("still no problem explains {element}"));
                }
            }
        })
        .unwrap();

        assert!(checked > 0, "{path:?}");
        let name = path.file_name().unwrap().display();
        wrong.extend(lines.iter().map(|line| format!("{name}: {line}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn hold_on_some_recordings() {
    let names = [
        "storage-cable",
        "three-nodes-mtu",
        "ceph-osd-killed",
        "apply-storage-vlan",
        "net-change-foreign-mac",
        "guests-router-dies",
    ];
    assert_laws_hold(names.map(|name| trials().join(format!("{name}.jsonl.xz"))));
}

#[test]
#[ignore = "long: alone: replays every trial"]
fn hold_on_all_recordings() {
    check_all_trials(assert_laws_hold);
}

/// Changes one value somewhere below `json`, and returns its path.
fn edit_value(json: &mut Value, random: &mut fastrand::Rng) -> String {
    match json {
        Value::Bool(flag) => *flag = !*flag,
        Value::Number(_) => *json = (*random.choice(&[0, 1, 100, 1_400, 9_000]).unwrap()).into(),
        Value::Array(items) if !items.is_empty() => {
            let index = random.usize(..items.len());
            if random.u8(..4) > 0 {
                return format!("[{index}]{}", edit_value(&mut items[index], random));
            }
            items.remove(index);
            return format!("[{index}] removed");
        }
        Value::Object(fields) if !fields.is_empty() => {
            let (key, value) = random.choice(fields.iter_mut()).unwrap();
            return format!(".{key}{}", edit_value(value, random));
        }
        _ => *json = Value::Null,
    }
    format!(" = {json}")
}

/// Edits one reading, or lets it fail. Returns what it did.
fn edit_report(report: &mut NodeReport, random: &mut fastrand::Rng) -> String {
    loop {
        let family = *random.choice(Family::ALL).unwrap();
        if random.u8(..20) == 0 {
            report.replace(family.failed(ReadError::timeout("timed out")));
            return format!("{} fails", family.key());
        }

        let Reading::Known { mut value, at, .. } = report.fact(family).to_json() else {
            continue;
        };
        let edit = edit_value(&mut value, random);
        if let Ok(fact) = family.known(&value.to_string(), at, Vec::new()) {
            report.replace(fact);
            return format!("{}{edit}", family.key());
        }
    }
}

#[test]
fn hold_on_edited_facts() {
    let cases = if std::env::var_os("QUORATE_LONG").is_some() {
        3_000
    } else {
        100
    };
    let mut healthy = Vec::new();
    for site in Site::load_all().unwrap() {
        let simulator = Simulator::new(site.clone(), "lab", START_UNIX_MS).unwrap();
        healthy.push((site.name, ClusterFixture::new(simulator.reports().unwrap())));
    }

    let (mut wrong, mut with_faults) = (Vec::new(), 0);
    for seed in 0..cases {
        let random = &mut fastrand::Rng::with_seed(seed);
        let (mut story, mut fixture) = random.choice(&healthy).unwrap().clone();
        for _ in 0..random.usize(1..=8) {
            let node = random
                .choice(fixture.cluster.nodes.keys())
                .unwrap()
                .to_string();
            fixture.edit(&node, |report| {
                story += &format!(", {node} {}", edit_report(report, random))
            });
        }

        let scene = fixture.scene();
        let found = rule::findings(&scene);
        with_faults += u64::from(found.iter().any(Finding::is_fault));
        assert!(!rule::has_panicked(&found), "seed {seed}: {story}");
        if let Some(first) = contradictions(&scene, &found).0.first() {
            wrong.push(format!("seed {seed}: {first} ({story})"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(
        with_faults > cases / 10,
        "only {with_faults} cases have a fault"
    );
}
