//! Judges a cluster from one reading of each node, without a collector.
//!
//! It runs the same rules and simulations as a collector. It has no history and knows no maintenances.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use facts::corosync::conf::CorosyncConf;
use facts::journal::Ending;
use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::state::Stake;
use jiff::Timestamp;

use crate::advice::{self, Review};
use crate::check::version::NewerVersion;
use crate::finding::cause::Causes;
use crate::finding::merge;
use crate::finding::{Finding, Severity};
use crate::forecast::Forecaster;
use crate::report::why;
use crate::rule::{self, Urgency};
use crate::scene::Scene;
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::element::purpose::Purpose;
use health::whatif::risks::{self, Depth, UNKNOWN_SWITCHES};
use health::whatif::{Outcome, Rank};
use health::words::{Loss, Words};

const NEVER_CHECKED: [&str; 2] = [
    "who else is in maintenance, so this is no permission to reboot",
    "problems that need history or network tests, such as flapping links",
];

/// The result of one look at a cluster.
#[derive(Debug)]
pub struct Diagnosis {
    /// The cluster's name. Empty if no node reports one.
    pub cluster: String,
    pub read: Vec<NodeName>,
    /// The number of the cluster's nodes, read or not.
    pub nodes: usize,
    /// Sorted by section, and in each the worst first.
    pub entries: Vec<Entry>,
    /// All findings, before they were grouped into entries.
    pub found: Vec<Finding>,
    /// The recommendations of Proxmox that the cluster is known to follow.
    pub passed: Vec<&'static str>,
    /// The limits of this diagnosis, each as a noun phrase.
    pub not_checked: Vec<String>,
}

/// The parts of a diagnosis, the most pressing first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    Broken,
    /// A node or one of its sources could not be read.
    Unread,
    NextBoot,
    WeakPoint,
    Restart,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub section: Section,
    /// Its rule is [`rule::RuleId::UNKNOWN`] if the entry does not come from a rule.
    pub finding: Finding,
    /// The subjects on other nodes that have the same fault. The finding's text includes them.
    pub other_subjects: Vec<Element>,
    /// The findings that this one explains, the worst first.
    pub effects: Vec<Finding>,
    /// The time of a past event.
    pub at: Option<Timestamp>,
    /// The address of the section in Proxmox's manual that recommends the remedy.
    pub source: Option<String>,
}

/// The results of reading the nodes, other than their facts.
#[derive(Debug, Default)]
pub struct Background {
    /// Whether only one node was asked for. Otherwise every node without facts counts as unread.
    pub is_local: bool,
    pub unread: Vec<UnreadNode>,
    pub restarts: Vec<Restart>,
    pub not_checked: Vec<String>,
}

#[derive(Debug)]
pub struct UnreadNode {
    pub name: NodeName,
    pub why: String,
    pub remedy: String,
}

impl Diagnosis {
    pub fn new(scene: &Scene<'_>, background: Background) -> Self {
        let mut found = rule::findings(scene);
        found.extend(advice::slow_findings(scene));
        let review = Review::new(scene);
        found.retain(|finding| !finding.is_settling);
        let nodes = &scene.world().nodes;
        let conf = scene.world().nodelist();

        let mut not_checked = NEVER_CHECKED.map(str::to_owned).to_vec();
        not_checked.extend(background.not_checked);
        not_checked.extend(describe_partly_read_sources(nodes));
        not_checked.extend(NewerVersion::find(scene).map(|newer| newer.not_checked()));
        not_checked.extend(review.not_checked);

        let mut entries = entries_by_cause(&found);
        entries.extend(unread_node_entries(&background.unread));
        entries.extend(nodes.iter().filter_map(unread_sources_entry));
        if let Some(conf) = conf {
            // Without the others' cabling, every link would look like the last one.
            let points = if background.is_local && conf.nodes.len() > 1 {
                Err("only this node was read".to_owned())
            } else {
                single_points_of_failure(scene, nodes, &mut not_checked)
            };
            match points {
                Ok(groups) => {
                    for group in groups {
                        add_single_point(&mut entries, &group);
                    }
                }
                Err(why) => not_checked.push(format!("single points of failure ({why})")),
            }
        }
        entries.extend(restart_entries(background.restarts));

        let read = Vec::from_iter(nodes.iter().map(|node| node.name().clone()));
        let mut asked = BTreeSet::from_iter(read.iter().cloned());
        asked.extend(background.unread.into_iter().map(|node| node.name));
        let mut others = cluster_members(nodes, conf);
        others.retain(|name| !asked.contains(name));
        if !background.is_local {
            entries.extend(others.iter().map(missing_capture_entry));
        } else if !others.is_empty() {
            not_checked.push(format!("the state of {}", listed(&others)));
        }

        let mut entries = merge_across_nodes(entries);
        entries.sort_by_key(|entry| (entry.section, Reverse(entry.severity())));
        let cluster = conf.and_then(|conf| conf.totem.cluster_name.clone());
        Self {
            cluster: cluster.unwrap_or_default(),
            read,
            nodes: asked.len() + others.len(),
            entries,
            found,
            passed: review.passed,
            not_checked,
        }
    }

    /// Returns the severity of the worst entry. Weak points are advice, and do not count.
    pub fn severity(&self) -> Severity {
        self.entries
            .iter()
            .filter(|entry| entry.section != Section::WeakPoint)
            .map(Entry::severity)
            .fold(Severity::Info, Ord::max)
    }

    /// Whether all nodes and their sources could be read.
    pub fn is_complete(&self) -> bool {
        !self.read.is_empty() && self.count(Section::Unread) == 0
    }

    /// `1 problem, 2 pieces of advice; read 7 of 8 nodes`
    pub fn summary(&self) -> String {
        let mut parts = vec![match self.count(Section::Broken) {
            0 => "no problem found".to_owned(),
            faults => counted(faults, "problem"),
        }];
        match self.count(Section::NextBoot) {
            0 => {}
            count => parts.push(counted(count, "boot problem")),
        }
        match self.count(Section::WeakPoint) {
            0 => {}
            1 => parts.push("1 piece of advice".to_owned()),
            count => parts.push(format!("{count} pieces of advice")),
        }

        let (read, all) = (self.read.len(), counted(self.nodes, "node"));
        format!("{}; read {read} of {all}", parts.join(", "))
    }

    fn count(&self, section: Section) -> usize {
        self.entries
            .iter()
            .filter(|entry| entry.section == section)
            .count()
    }
}

impl Entry {
    fn new(section: Section, finding: Finding) -> Self {
        Self {
            section,
            source: advice::source_of(finding.rule),
            finding,
            other_subjects: Vec::new(),
            effects: Vec::new(),
            at: None,
        }
    }

    /// The severity of the finding or of its worst effect.
    pub fn severity(&self) -> Severity {
        let effects = self.effects.iter().map(|effect| effect.severity);
        effects.fold(self.finding.severity, Ord::max)
    }
}

/// Returns the nodes that corosync.conf or the pmxcfs of any node lists.
fn cluster_members(nodes: &[FreshNode<'_>], conf: Option<&CorosyncConf>) -> BTreeSet<NodeName> {
    let mut names = BTreeSet::new();
    if let Some(conf) = conf {
        names.extend(health::world::membership::names(conf).map(|(_, name)| name));
    }
    for members in nodes.iter().filter_map(|node| node.members()) {
        names.extend(members.nodes.iter().map(|member| member.name.clone()));
    }
    names
}

/// Returns an entry for each finding that no other one explains.
fn entries_by_cause(found: &[Finding]) -> Vec<Entry> {
    let causes = Causes::among(found);
    let mut effects = BTreeMap::<_, Vec<Finding>>::new();
    let mut roots = Vec::new();
    for finding in found {
        match causes.cause_of(finding) {
            Some(cause) => effects
                .entry(cause.key())
                .or_default()
                .push(finding.clone()),
            None => roots.push(finding),
        }
    }

    let mut entries = Vec::new();
    for root in roots {
        let effects = effects.remove(&root.key()).unwrap_or_default();
        let section = effects
            .iter()
            .map(section_of)
            .fold(section_of(root), Ord::min);
        entries.push(Entry {
            effects,
            ..Entry::new(section, root.clone())
        });
    }
    entries
}

/// Makes one entry of the same fault on several nodes.
fn merge_across_nodes(entries: Vec<Entry>) -> Vec<Entry> {
    let groups = merge::group(entries, |first, other| {
        first.section == other.section && first.finding.shares_line_with(&other.finding)
    });

    let mut merged = Vec::new();
    for group in &groups {
        let findings = Vec::from_iter(group.iter().map(|entry| &entry.finding));
        let (Some(first), Some(finding)) = (group.first(), Finding::merged(&findings)) else {
            continue;
        };

        let subjects = findings.iter().skip(1).map(|other| other.subject.clone());
        let mut effects = Vec::from_iter(group.iter().flat_map(|entry| entry.effects.clone()));
        effects.sort_by_key(|effect| Reverse((effect.severity, effect.rule.urgency)));
        merged.push(Entry {
            other_subjects: subjects.collect(),
            effects,
            at: first.at,
            ..Entry::new(first.section, finding)
        });
    }
    merged
}

/// Returns the section of the diagnosis in which a finding is listed.
fn section_of(finding: &Finding) -> Section {
    match finding.stakes.keys().next() {
        _ if finding.rule.urgency == Urgency::WeakPoint => Section::WeakPoint,
        Some(Stake::Files(_) | Stake::Boot(_) | Stake::Rejoin(_)) => Section::NextBoot,
        _ if finding.severity == Severity::Info && !finding.is_plan() => Section::WeakPoint,
        _ => Section::Broken,
    }
}

/// Builds a warning for the section that lists what could not be read. Nodes with the same `values`
/// share an entry.
fn unread_entry(name: &NodeName, words: Words, remedy: &str, values: Vec<u32>) -> Entry {
    let finding = Finding::new(Severity::Warning, Element::Node(name.clone()), words.news)
        .affects([name])
        .identified_by(values)
        .look(remedy);
    Entry::new(Section::Unread, finding)
}

fn unread_node_entries(nodes: &[UnreadNode]) -> Vec<Entry> {
    // The numbers that identify the errors start above those of the sources.
    let first_number = u32::from(u8::MAX);
    let by_error = merge::group(nodes, |first, other| first.why == other.why);

    let mut entries = Vec::new();
    for (group, number) in by_error.into_iter().zip(first_number..) {
        for node in group {
            let words =
                Words::new(&node.why).harm(Loss::Part, format!("cannot read {}", node.name));
            entries.push(unread_entry(&node.name, words, &node.remedy, vec![number]));
        }
    }
    entries
}

fn missing_capture_entry(name: &NodeName) -> Entry {
    let remedy = format!("Run `quorate-agent capture` on {name}, and add its tree to --root.");
    let words = Words::new(format!("no capture of {name}"));
    unread_entry(name, words, &remedy, Vec::new())
}

/// Returns an entry if the node has readings in which a fault can hide.
fn unread_sources_entry(node: &FreshNode<'_>) -> Option<Entry> {
    let gaps = node.gaps();
    let (_, first) = gaps.first()?;
    let sources = Vec::from_iter(gaps.iter().map(|(family, _)| family.key()));

    let name = node.name();
    let headline = format!("cannot read {} on {name}", sources.join(", "));
    let remedy = format!("`quorate-agent snapshot` on {name} shows the error of each source.");
    let words = Words::new(first.to_string()).harm(Loss::Part, headline);
    let families = gaps.iter().map(|(family, _)| *family as u32);
    Some(unread_entry(name, words, &remedy, families.collect()))
}

/// Names the sources of which only a part could be read.
fn describe_partly_read_sources(nodes: &[FreshNode<'_>]) -> Vec<String> {
    let mut phrases = Vec::new();
    for &family in Family::ALL {
        let mut names = Vec::new();
        for node in nodes {
            if node
                .fact(family)
                .is_some_and(|fact| !fact.read_state().problems.is_empty())
            {
                names.push(node.name());
            }
        }

        if !names.is_empty() {
            let (source, names) = (family.key(), listed(names));
            phrases.push(format!("unreadable parts of {source} on {names}"));
        }
    }
    phrases
}

/// Simulates every single failure. Returns those that can cost a network or quorum, grouped by weakness.
fn single_points_of_failure(
    scene: &Scene<'_>,
    nodes: &[FreshNode<'_>],
    not_checked: &mut Vec<String>,
) -> Result<Vec<Vec<Outcome>>, String> {
    if witness::quorate(nodes).is_empty() {
        return Err("no node reports quorum".to_owned());
    }
    let mut what_if = scene.what_if().map_err(|error| error.to_string())?;
    if what_if.has_unknown_switches() {
        not_checked.push(UNKNOWN_SWITCHES.to_owned());
    }

    let mut risks = risks::risks(&mut what_if, Depth::Singles).risks;
    risks.retain(|risk| risk.worst >= Rank::NetworkLost);
    let ranked = Forecaster::new(scene, nodes).ranked(risks);

    let outcomes = Vec::from_iter(ranked.into_iter().map(|forecast| forecast.outcome));
    Ok(merge::group(outcomes, |first, other| {
        weakness_key(first) == weakness_key(other)
    }))
}

/// Returns a key that is equal for failures in which the same kind of part takes down the same
/// networks.
fn weakness_key(risk: &Outcome) -> impl PartialEq + '_ {
    let part = risk
        .failures
        .first()
        .map(|failure| discriminant(&failure.part));

    // The guest networks differ from node to node.
    let mut purposes = BTreeSet::from_iter(risk.needs.iter().map(|loss| &loss.purpose));
    purposes.retain(|purpose| !matches!(purpose, Purpose::Guests { .. }));
    (
        part,
        risk.worst >= Rank::QuorumLostForSome,
        risk.rank == risk.worst,
        purposes,
    )
}

/// Adds an entry for failures with one weakness. If a rule states it, they become that entry's example.
fn add_single_point(entries: &mut Vec<Entry>, group: &[Outcome]) {
    let Some((risk, similar)) = group.split_first() else {
        return;
    };
    let Some(mut point) = single_point_entry(risk, similar) else {
        return;
    };

    // A second card or switch is the wrong advice for a cluster that has one, and whose cable is loose.
    let rests_on_network = risk.failures.iter().any(|it| is_network_part(&it.part));
    let is_broken_part =
        |entry: &Entry| entry.section == Section::Broken && is_network_part(&entry.finding.subject);
    if rests_on_network && entries.iter().any(is_broken_part) {
        let step = "Repair the network first, and then run `quorate doctor` again.";
        point.finding = point.finding.look(step);
    }

    let rule = match risk.failures.first().map(|failure| &failure.part) {
        Some(Element::Node(_)) if risk.rank == Rank::QuorumLostEverywhere => Some(advice::MARGIN),
        Some(Element::Iface(..)) if !risk.networks.is_empty() => Some(advice::SINGLE_LINK),
        _ => None,
    };

    let of_rule = entries
        .iter_mut()
        .find(|entry| entry.section == Section::WeakPoint && Some(entry.finding.rule) == rule);
    match of_rule {
        Some(Entry { finding, .. }) => {
            finding.remarks.extend_from_slice(&point.finding.remarks);
            finding.severity = finding.severity.max(point.severity());
        }
        None => entries.push(point),
    }
}

fn is_network_part(element: &Element) -> bool {
    matches!(
        element,
        Element::Iface(..) | Element::Switch(_) | Element::LacpSystem(_) | Element::SwitchLink(..)
    )
}

/// Builds the entry for a single point of failure, such as `quorum depends on one switch`. The
/// `similar` failures are only counted.
fn single_point_entry(risk: &Outcome, similar: &[Outcome]) -> Option<Entry> {
    let add_vote =
        "Add a node or a QDevice outside the cluster, and let no node depend on another one.";
    let add_card = "Give this network a second card: a bond, or another corosync link.";
    let add_switch = "Connect the nodes to a second, independent switch.";
    let (part, remedy) = match &risk.failures.first()?.part {
        Element::Node(_) => ("one node", add_vote),
        Element::Qdevice => ("the QDevice", add_vote),
        Element::Iface(..) => ("one cable", add_card),
        Element::Switch(_) => ("one switch", add_switch),
        Element::LacpSystem(_) => ("one switch pair", add_switch),
        Element::SwitchLink(..) => ("one link between switches", add_switch),
        // No node can see whether a storage server is redundant.
        _ => return None,
    };

    let what = match risk.worst {
        Rank::QuorumLostEverywhere => "quorum",
        Rank::QuorumLostForSome | Rank::Fencing => "a node's quorum",
        _ => "a network or storage",
    };
    let (verb, mut example) = match risk.rank == risk.worst {
        true => ("depends", format!("if {}, {}", risk.premise, risk.harm)),
        false => (
            "might depend",
            format!("it is not known what happens if {}", risk.premise),
        ),
    };
    if !similar.is_empty() {
        example = format!(
            "{example} (and {})",
            counted(similar.len(), "similar failure")
        );
    }

    // A result that depends on unknown cabling is no reason for a warning.
    let severity = if risk.rank >= Rank::NetworkLost {
        Severity::Warning
    } else {
        Severity::Info
    };
    let finding = Finding::new(
        severity,
        Element::Cluster,
        format!("{what} {verb} on {part}"),
    )
    .remark(example)
    .look(remedy);
    Some(Entry::new(Section::WeakPoint, finding))
}

/// The start of a node's present boot, and how the one before it ended.
#[derive(Debug, Clone)]
pub struct Restart {
    pub node: NodeName,
    pub booted: Timestamp,
    pub ending: Ending,
}

/// Returns the newest restart first. Nodes that booted together for one reason share an entry.
fn restart_entries(mut all: Vec<Restart>) -> Vec<Entry> {
    all.sort_by_key(|restart| (restart.ending, restart.booted));
    let groups = all.chunk_by(|restart, next| {
        restart.ending == next.ending && next.booted.duration_since(restart.booted).as_mins() < 2
    });

    let mut entries = Vec::new();
    for group in groups {
        let Some(first) = group.first() else {
            continue;
        };
        let ending = why::ending(group.iter().map(|restart| &restart.node), first.ending);
        let sentence = format!("{ending}, and booted at this time");
        let mut finding = Finding::new(Severity::Info, Element::Cluster, sentence);
        if first.ending != Ending::ShutDown {
            let remedy = "`quorate why --since 30d` explains it from all nodes' journals.";
            finding = finding.look(remedy);
        }

        entries.push(Entry {
            at: Some(first.booted),
            ..Entry::new(Section::Restart, finding)
        });
    }
    entries.sort_by_key(|entry| Reverse(entry.at));
    entries
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use expect_test::expect;
    use facts::report::NodeReport;
    use facts::report::read_error::ReadError;
    use facts::report::reading::{ReadProblem, Reading};

    use super::*;
    use crate::testing::{ClusterFixture, name};
    use health::cluster::Cluster;

    fn diagnose(fixture: &ClusterFixture) -> Diagnosis {
        Diagnosis::new(&fixture.scene(), Background::default())
    }

    fn has(diagnosis: &Diagnosis, section: Section) -> bool {
        diagnosis.entries.iter().any(|it| it.section == section)
    }

    fn lines(diagnosis: &Diagnosis, section: Section) -> String {
        let entries = diagnosis
            .entries
            .iter()
            .filter(|entry| entry.section == section);
        let line = |entry: &Entry| {
            format!(
                "{} | {}",
                crate::testing::all_words(&entry.finding),
                entry.finding.news.step_line()
            )
        };
        Vec::from_iter(entries.map(line)).join("\n")
    }

    #[test]
    fn healthy_cluster_has_no_fault() {
        let diagnosis = diagnose(&ClusterFixture::healthy());
        assert!(!has(&diagnosis, Section::Broken), "{diagnosis:#?}");
        assert_eq!(diagnosis.severity(), Severity::Info);
        assert!(diagnosis.is_complete());
        assert_eq!((diagnosis.read.len(), diagnosis.nodes), (8, 8));
    }

    #[test]
    fn every_finding_appears_once_and_the_worst_comes_first() {
        let mut fixture = ClusterFixture::healthy();
        fixture.leave(3);
        let diagnosis = diagnose(&fixture);
        assert_eq!(diagnosis.severity(), Severity::Critical);
        assert_eq!(diagnosis.entries[0].severity(), Severity::Critical);
        let entries = diagnosis.entries.iter();
        let shown = entries.flat_map(|it| it.effects.iter().chain([&it.finding]));
        let shown = shown.filter(|it| it.rule != rule::RuleId::UNKNOWN);
        assert_eq!(shown.count(), rule::findings(&fixture.scene()).len());
    }

    #[test]
    fn unread_node_or_source_is_unknown() {
        let mut fixture = ClusterFixture::healthy();
        fixture.cluster.forget(&name("pve-08"));
        let background = Background {
            unread: vec![UnreadNode {
                name: name("pve-08"),
                why: "Host key verification failed.".to_owned(),
                remedy: "Log in once.".to_owned(),
            }],
            ..Background::default()
        };
        let diagnosis = Diagnosis::new(&fixture.scene(), background);
        assert!(!diagnosis.is_complete());
        assert_eq!((diagnosis.read.len(), diagnosis.nodes), (7, 8));

        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-02", |report| {
            report.storage = Reading::Failed(ReadError::other("denied"));
        });
        assert!(!diagnose(&fixture).is_complete());
    }

    #[test]
    fn missing_captures_are_one_entry() {
        let mut fixture = ClusterFixture::healthy();
        for node in ["pve-06", "pve-07", "pve-08"] {
            fixture.cluster.forget(&name(node));
        }
        expect!["no capture of pve-06; the same on pve-07, pve-08 | Run `quorate-agent capture` on pve-06, and add its tree to --root."].assert_eq(&lines(&diagnose(&fixture), Section::Unread));
    }

    #[test]
    fn unread_file_of_a_source_is_unknown() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-02", |report| {
            if let Reading::Known { problems, .. } = &mut report.bonds {
                problems.push(ReadProblem::whole("proc/net/bonding/bond1", "denied"));
            }
        });
        assert!(!diagnose(&fixture).is_complete());
    }

    #[test]
    fn missing_node_is_unknown_unless_only_one_was_asked_for() {
        let mut fixture = ClusterFixture::healthy();
        fixture.cluster.forget(&name("pve-08"));
        assert!(!diagnose(&fixture).is_complete());
        let local = Background {
            is_local: true,
            ..Background::default()
        };
        let diagnosis = Diagnosis::new(&fixture.scene(), local);
        assert!(!has(&diagnosis, Section::Unread), "{diagnosis:#?}");
    }

    #[test]
    fn one_node_alone_names_no_single_point_of_the_cluster() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.cluster.forget(&name("pve-02"));
        fixture.cluster.forget(&name("pve-03"));
        let local = Background {
            is_local: true,
            ..Background::default()
        };
        let diagnosis = Diagnosis::new(&fixture.scene(), local);
        let unchecked = "single points of failure (only this node was read)";
        assert!(diagnosis.not_checked.iter().any(|it| it == unchecked));
    }

    #[test]
    fn source_that_a_starting_agent_has_not_read_is_unknown() {
        let mut fixture = ClusterFixture::healthy();
        let mut report = NodeReport::never_heard();
        for family in Family::ALL {
            report.replace(family.absent());
        }
        let mut has_unread = |report: &NodeReport| {
            fixture.cluster = Cluster::of_one(&name("pve-02"), report, fixture.now);
            has(&diagnose(&fixture), Section::Unread)
        };
        assert!(!has_unread(&report));
        report.bonds = Reading::NeverHeard;
        assert!(has_unread(&report));
    }

    #[test]
    fn stale_source_is_unknown() {
        let mut fixture = ClusterFixture::healthy();
        let node = name("pve-02");
        let mut seen = fixture.base.cluster.nodes[&node].seen.clone();
        let facts = Arc::make_mut(&mut seen.facts);
        facts.get_mut(&Family::Storage).unwrap().read_at_ms = -86_400_000;
        fixture.base.cluster.apply(&node, seen, fixture.base.now);
        assert!(!diagnose(&fixture).is_complete());
    }

    #[test]
    fn unknown_switches_are_only_not_checked() {
        let diagnosis = diagnose(&crate::testing::network::stock(3));
        assert!(
            diagnosis
                .not_checked
                .iter()
                .any(|line| line == UNKNOWN_SWITCHES)
        );
        assert!(!lines(&diagnosis, Section::WeakPoint).contains("unknown switches"));
    }

    #[test]
    fn one_card_is_one_weak_point() {
        let diagnosis = diagnose(&crate::testing::network::stock(3));
        expect![[r#"
            corosync has one link only: if its network fails, all nodes lose each other; if nic0 of pve-01 fails, pve-01 would lose quorum (and 2 similar failures) | Add `ring1_addr` on another network (another switch, no bond of the first) to every node in a copy of /etc/pve/corosync.conf, and raise config_version. Test it with `corosync -t -c COPY`, and copy it back; `corosync-cfgtool -s` shows both links then.
            every corosync link shares its ports with guests or storage: on pve-01..03; a full port delays corosync, and the node can drop out | Give corosync a link on a card of its own, and the highest `knet_link_priority`; 1 Gbit/s is enough. Until then limit what can fill the ports (`bwlimit` in datacenter.cfg)."#]].assert_eq(&lines(&diagnosis, Section::WeakPoint));
    }

    #[test]
    fn loose_cable_is_no_reason_to_buy_a_card() {
        let mut fixture = crate::testing::network::separate();
        let advice = |fixture: &ClusterFixture| lines(&diagnose(fixture), Section::WeakPoint);
        assert!(advice(&fixture).contains("a second card"));

        crate::testing::network::pull(&mut fixture, "pve-02", "nic1");
        let advice = advice(&fixture);
        assert!(advice.contains("Repair the network first"), "{advice}");
        assert!(!advice.contains("a second card"), "{advice}");
    }

    #[test]
    fn shared_switch_pair_leads_its_entry() {
        let mut fixture = crate::testing::network::trunk(crate::testing::network::LACP);
        fixture.edit_all(|_, report| report.lldp = Reading::Absent);
        fixture.restart_collector();
        let entries = diagnose(&fixture).entries;
        let simulated = entries
            .iter()
            .find(|entry| entry.finding.rule == rule::RuleId::UNKNOWN);
        expect!["quorum depends on one switch pair"]
            .assert_eq(&simulated.unwrap().finding.news.to_string());
    }

    #[test]
    fn two_nodes_are_single_points_of_failure() {
        let diagnosis = diagnose(&ClusterFixture::with_nodes(2));
        let entry = diagnosis
            .entries
            .iter()
            .find(|entry| entry.finding.rule == crate::advice::MARGIN);
        assert_eq!(entry.unwrap().severity(), Severity::Warning);
        expect![[r#"
            no node can fail without an outage: all votes are needed; if node pve-01 fails, pve-02 would lose quorum (and 1 similar failure) | Add a qdevice: `pvecm qdevice setup ADDRESS`, with a small machine outside the cluster.
            migrations use the ports of the link that corosync prefers: on pve-01, pve-02; a migration can fill them and delay corosync | Choose another network with `migration: secure,network=CIDR` in /etc/pve/datacenter.cfg, or give another link the highest `knet_link_priority`.
            quorum might depend on one switch: it is not known what happens if switch sw-b drops all traffic with its links up | Connect the nodes to a second, independent switch."#]].assert_eq(&lines(&diagnosis, Section::WeakPoint));
        assert_eq!(diagnosis.severity(), Severity::Info);
    }
}
