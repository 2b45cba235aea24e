//! Status, network views, pages, verdict and diagnosis agree on the state of each element, on
//! simulated sites with random faults and failed readings.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::report::Family;
use facts::report::read_error::ReadError;
use health::cluster::ConnectionState;
use health::element::Element;
use judge::check::{self, Action, ReasonKind, Request};
use judge::finding::Finding;
use judge::report::doctor::{Background, Diagnosis};
use judge::rule::{self, Urgency};
use judge::testing::{ClusterFixture, START_UNIX_MS, iface, name};
use proto::json::word;
use proto::v1::{self, Answer, subject::Kind};
use site::{Event, NotSimulated, Simulator, Site};
use views::convert::FromModel as _;
use views::convert::{IntoMessage, ReasonExt, cluster_health, diagnosis, node_health, overview};
use views::html::links::Links;
use views::layout::details::Details;
use views::page::cluster::Mode;
use views::page::thing::ElementPage;
use views::{Page, PageContext};

use crate::{first_screen, sample};

/// Simulates up to two faults, and then lets up to two readings fail. Returns what it did, too.
fn draw(sites: &[Site], random: &mut fastrand::Rng) -> (ClusterFixture, String) {
    let site = random.choice(sites).unwrap();
    let mut simulator = Simulator::new(site.clone(), "lab", START_UNIX_MS).unwrap();
    let mut fixture = ClusterFixture::new(simulator.reports().unwrap());
    let mut story = site.name.clone();

    let mut events = Event::all(site);
    events.retain(|event| !matches!(event, Event::Edit(..) | Event::Units(..)));
    for _ in 0..random.usize(1..=2) {
        let Some(event) = random.choice(&events).cloned() else {
            break;
        };
        match simulator.inject(&event) {
            Err(error) if error.is::<NotSimulated>() => continue,
            injected => injected.unwrap(),
        }
        story += &format!(", {event}");
        events.retain(|next| next.can_follow(&event, site));
    }

    // After two seconds, corosync has not noticed anything yet.
    let seconds: u64 = random.choice([2, 45]).unwrap();
    simulator
        .advance_to(simulator.now_ms() + seconds * 1_000)
        .unwrap();
    story += &format!(", {seconds} s");
    for node in site.nodes() {
        if simulator.runs_agent(node) && simulator.reaches_collector(node) {
            fixture.edit(&node.to_string(), |report| {
                *report = simulator.report(node).unwrap()
            });
        } else {
            fixture.connection(&node.to_string(), ConnectionState::Silent);
        }
    }
    fixture.advance_s(seconds);

    for _ in 0..random.usize(0..=2) {
        let node = random
            .choice(Vec::from_iter(site.nodes()))
            .unwrap()
            .to_string();
        let family = *random.choice(Family::ALL.iter()).unwrap();
        let failed = family.failed(ReadError::timeout("timed out"));
        fixture.edit(&node, |report| drop(report.replace(failed)));
        story += &format!(", {node} cannot read {}", family.key());
    }

    (fixture, story)
}

/// For each element, the words that are shown for its state, and where.
#[derive(Default)]
struct Shown(BTreeMap<String, BTreeMap<String, BTreeSet<&'static str>>>);

fn key(element: &Element) -> String {
    format!("{:?}", v1::Subject::from_model(element).kind)
}

fn need_key(node: &str, purpose: &v1::Purpose) -> String {
    let need = v1::NodeNeed {
        node: node.to_owned(),
        purpose: Some(purpose.clone()),
    };
    format!("{:?}", Some(Kind::Need(need)))
}

fn interface_key(node: &str, interface: &str) -> String {
    key(&Element::Iface(name(node), iface(interface)))
}

fn subsystem_key(subsystem: &v1::Subsystem) -> String {
    key(&match subsystem.name.as_str() {
        "HA" => Element::Ha,
        "Ceph" => Element::CephCluster,
        _ => Element::Qdevice,
    })
}

impl Shown {
    fn add(&mut self, view: &'static str, key: String, word: impl Into<String>) {
        let words = self.0.entry(key).or_default();
        words.entry(word.into()).or_default().insert(view);
    }

    fn says(&self, element: &Element, word: &str) -> bool {
        self.0
            .get(&key(element))
            .is_some_and(|words| words.contains_key(word))
    }

    fn add_status(&mut self, status: &v1::ClusterStatus) {
        for subsystem in &status.subsystems {
            let (first_word, _) = subsystem.sentence.split_once(',').unwrap();
            self.add("status", subsystem_key(subsystem), first_word);
            self.add(
                "status JSON",
                subsystem_key(subsystem),
                word(subsystem.state()),
            );
        }

        for node in &status.nodes {
            let membership = Element::Membership(name(&node.node));
            self.add("status", key(&membership), word(node.membership()));
            for bond in node.bonds.iter().flat_map(|bonds| &bonds.bonds) {
                self.add(
                    "status",
                    interface_key(&node.node, &bond.name),
                    word(bond.state()),
                );
            }
        }

        let matrix = status.link_matrix.as_ref().unwrap();
        for link in &matrix.links {
            let number = link.link.try_into().unwrap();
            for (from, row) in matrix.nodes.iter().zip(&link.rows) {
                for (to, state) in matrix.nodes.iter().zip(row.states()) {
                    let element = Element::knet(&name(from), &name(to), number);
                    self.add("status", key(&element), word(state));
                }
            }
        }
    }

    fn add_attachment(
        &mut self,
        view: &'static str,
        purposes: &[v1::Purpose],
        attachment: &v1::Attachment,
    ) {
        for purpose in purposes {
            self.add(
                view,
                need_key(&attachment.node, purpose),
                word(attachment.state()),
            );
        }
        for port in &attachment.ports {
            self.add(
                view,
                interface_key(&attachment.node, &port.name),
                word(port.state()),
            );
        }
    }

    fn add_networks(&mut self, view: &'static str, response: &v1::GetNetworkResponse) {
        for network in &response.networks {
            for attachment in &network.attachments {
                self.add_attachment(view, &network.purposes, attachment);
            }
        }

        for vlan in &response.guest_vlans {
            let purpose = v1::Purpose {
                kind: Some(v1::purpose::Kind::Guests(v1::GuestNetwork {
                    bridge: vlan.bridge.clone(),
                    vlan: vlan.tag,
                })),
            };
            for cell in &vlan.nodes {
                self.add(view, need_key(&cell.node, &purpose), word(cell.state()));
            }
        }
    }

    /// Reads the ports and the bonds from the HTML of a node's page.
    fn add_node_page(&mut self, node: &v1::NodeStatus, html: &str) {
        for row in html.split("data-label=\"Port\"><span").skip(1) {
            let (port, word) = (between(row, ">", "<"), between(row, "aria-label=\"", "\""));
            self.add("page", interface_key(&node.node, port), word);
        }

        for bond in node.bonds.iter().flat_map(|bonds| &bonds.bonds) {
            let start = format!("</svg>{}", &bond.sentence[..bond.name.len() + 3]);
            let (before, _) = html.split_once(&start).unwrap();
            let (_, label) = before.rsplit_once("aria-label=").unwrap();
            self.add(
                "page",
                interface_key(&node.node, &bond.name),
                between(label, "\"", "\""),
            );
        }
    }

    fn add_start_page(&mut self, status: &v1::ClusterStatus, html: &str) {
        for subsystem in &status.subsystems {
            let start = format!("<dt>{}</dt><dd class=\"verdict ", subsystem.name);
            let symbol = between(html, &start, "\"");
            self.add("page", subsystem_key(subsystem), word_of_symbol(symbol));
        }

        for node in &status.overview().nodes {
            let row = between(html, &format!("data-node=\"{}\"", node.name), "</tr>");
            for (_, card) in node.cards() {
                let (_, item) = row.split_once(&format!("title=\"{}: ", card.name)).unwrap();
                let word = between(item, "aria-label=\"", "\"");
                self.add("page", interface_key(&node.name, &card.name), word);
            }
            for need in &node.needs {
                let key = need_key(&node.name, need.purpose.as_ref().unwrap());
                // A storage that nothing uses can be asleep. The first screen calls it "not in use",
                // and gives the reason for which the other views call it broken.
                let kind = need.purpose.as_ref().and_then(|it| it.kind.as_ref());
                let is_asleep = matches!(kind, Some(v1::purpose::Kind::Storage(_)))
                    && need.state() == v1::State::Absent
                    && need.guests.is_empty()
                    && !need.problems.is_empty();
                match is_asleep {
                    true => self.add("overview", key, "broken"),
                    false => self.add("overview", key, word(need.state())),
                }
            }
        }
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).unwrap().1.split_once(end).unwrap().0
}

fn word_of_symbol(symbol: &str) -> &str {
    match symbol {
        "good" => "working",
        "warn" => "degraded",
        "bad" => "broken",
        other => other,
    }
}

fn html(page: &dyn Page) -> String {
    page.content()
        .regions
        .into_iter()
        .map(|region| region.html)
        .collect()
}

/// Collects what status, `network`, `path` and the pages show.
fn show(fixture: &ClusterFixture) -> Shown {
    let scene = fixture.scene();
    let names = Vec::from_iter(fixture.cluster.nodes.keys().map(NodeName::to_string));
    let mut shown = Shown::default();

    let mut sample = sample::healthy("drawn", &names);
    sample.status = cluster_health(scene.health());
    for node in fixture.cluster.nodes.keys() {
        sample.status.nodes.push(node_health(scene.health(), node));
    }
    shown.add_status(&sample.status);

    shown.add_networks("network", &views::convert::networks(&scene));
    let traced = views::convert::trace(&scene, &names[0], Some(&names[1])).unwrap();
    for path in &traced.paths {
        for end in path.source.iter().chain(&path.destination) {
            shown.add_attachment("path", &path.purposes, end);
        }
    }

    sample.status.overview = Some(overview(&scene));
    let context = PageContext {
        links: &Links::default(),
        now: sample::now(),
        can_act: false,
    };
    shown.add_start_page(
        &sample.status,
        &html(&first_screen(&sample, context, Mode::Live)),
    );

    let status = &sample.status;
    for node in &status.nodes {
        let page = ElementPage {
            context,
            status,
            details: Details::of_node(status, &node.node).unwrap(),
            problem_numbers: Vec::new(),
            proxmox_host: None,
            take_down: None,
            forecast: None,
            history: &[],
        };
        shown.add_node_page(node, &html(&page));
    }

    for guest in status.overview().nodes.iter().flat_map(|node| &node.guests) {
        let state = scene.health().state(&Element::Guest(guest.id));
        assert_eq!(guest.state(), state.into_message(), "{guest}");
    }

    shown
}

/// Returns how the verdict on a reboot contradicts the states that are shown.
fn verdict_contradictions(
    fixture: &ClusterFixture,
    found: &[Finding],
    target: &NodeName,
    shown: &Shown,
) -> Vec<String> {
    let request = Request::of_nodes([target.clone()], Action::Reboot);
    let verdict: v1::Verdict = check::check(&fixture.scene(), found, &request).into_message();
    let mut wrong = Vec::new();

    // What the verdict reports as lost is not shown as working.
    for reason in &verdict.reasons {
        for element in lost_elements(reason, found) {
            if shown.says(&element, "working") {
                wrong.push(format!("{element} is working, but: {}", reason.headline));
            }
        }
    }

    // What is shown as broken on a node that stays is at least a note below a GO.
    let scene = fixture.scene();
    let health = scene.health();
    for node in fixture.cluster.nodes.keys().filter(|node| *node != target) {
        let is_member = shown.says(&Element::Membership(node.clone()), "working");
        if !is_member && matches!(verdict.answer(), Answer::Go | Answer::Warn) {
            wrong.push(format!("{node} is no member, but: {}", verdict.sentence));
        }

        let mut subjects = verdict.reasons.iter().flat_map(|reason| &reason.subject);
        if verdict.answer() != Answer::Go
            || subjects.any(|subject| involves_node(subject, node.as_str()))
        {
            continue;
        }

        for element in health.elements_of(node) {
            // A reboot is a way to repair the target's own links.
            let stays = !element.nodes().contains(&target);
            if stays && shown.says(&element, "broken") && !health.guests_on(&element).is_empty() {
                wrong.push(format!("{element} is broken, but: {}", verdict.sentence));
            }
        }
    }

    wrong
}

/// Returns the elements that a reason says do not work.
fn lost_elements(reason: &v1::Reason, found: &[Finding]) -> Vec<Element> {
    for finding in found {
        if finding.rule.urgency == Urgency::WeakPoint {
            continue;
        }

        let is_its_finding = reason.rule.as_deref() == Some(finding.rule.name)
            && reason.subject == Some((&finding.subject).into_message());
        if is_its_finding {
            // An interface is also named as a symptom if only a part of its traffic is lost.
            let mut lost = Vec::from_iter(finding.shows_at().iter().cloned());
            lost.retain(|element| !matches!(element, Element::Iface(..)));
            lost.extend(finding.effects.get(&finding.subject).cloned());
            return lost;
        }
    }

    match reason
        .subject
        .as_ref()
        .and_then(|subject| subject.kind.as_ref())
    {
        _ if reason.answer() == Answer::Go => Vec::new(),
        Some(Kind::Node(node))
            if reason.is(ReasonKind::NodeDown) && reason.answer() != Answer::Unknown =>
        {
            vec![Element::Membership(name(node))]
        }
        Some(Kind::Ceph(_)) if reason.is(ReasonKind::CephHealth) => vec![Element::CephCluster],
        _ if reason.is(ReasonKind::HaMaster) && reason.answer() == Answer::NoGo => {
            vec![Element::Ha]
        }
        _ => Vec::new(),
    }
}

#[test]
fn all_views_agree_on_each_element() {
    let cases = if std::env::var_os("QUORATE_LONG").is_some() {
        500
    } else {
        30
    };
    let sites = Site::load_all().unwrap();
    let (mut wrong, mut compared) = (Vec::new(), BTreeSet::new());

    for seed in 0..cases {
        let random = &mut fastrand::Rng::with_seed(seed);
        let (fixture, story) = draw(&sites, random);
        let found = rule::findings(&fixture.scene());
        let mut shown = show(&fixture);

        let target = random.choice(fixture.cluster.nodes.keys()).unwrap();
        let mut problems = verdict_contradictions(&fixture, &found, target, &shown);

        let scene = fixture.scene();
        let doctor = diagnosis(&scene, &Diagnosis::new(&scene, Background::default()));
        shown.add_networks("doctor", doctor.network.as_ref().unwrap());

        for (element, words) in &shown.0 {
            if words.len() > 1 {
                problems.push(format!("{element}: {words:?}"));
            }
            if words.contains_key("broken") && doctor.status() == v1::DiagnosisStatus::Ok {
                problems.push(format!("{element} is broken, but doctor says OK"));
            }
            for (word, views) in words {
                if views.contains("page") && views.len() > 1 {
                    compared.insert(word.clone());
                }
            }
        }

        if let Some(first) = problems.first() {
            wrong.push(format!("seed {seed} ({story}): {first}"));
        }
    }

    assert!(wrong.is_empty(), "{wrong:#?}");
    for word in ["working", "degraded", "broken", "unknown"] {
        assert!(compared.contains(word), "no element was {word}");
    }
}

/// Whether the subject is on this node, or is a corosync path from or to it.
fn involves_node(subject: &v1::Subject, name: &str) -> bool {
    match &subject.kind {
        Some(Kind::Path(path)) => path.from == name || path.to == name,
        _ => subject.is_on_node(name),
    }
}
