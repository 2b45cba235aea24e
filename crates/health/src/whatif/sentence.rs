//! The wording of a simulation result, shared by the terminal, the web UI and chat messages.

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::Item;
use super::failure::FailureMode;
use super::mask::NodeMask;
use super::simulation::{RawPartition, SimulationResult, UnknownReason};
use super::{Certainty, LossGroup, NeedLoss, WhatIf};
use crate::element::Element;
use crate::element::purpose::{self, Purpose};
use crate::state::{Guest, Harm};
use crate::topology::{Need, ServicePlace, SwitchId, SwitchOf};
use crate::words::by_number;
use facts::name::list::listed;
use facts::name::{IfaceName, LinkNumber, NodeName, enumerated, first_few};
use facts::proxmox::ha::Armed;
use facts::report::Facts as _;
use quorum::partition::QuorumReason;

/// The maximum number of nodes that are listed without ranges.
const MAX_NAMES: usize = 3;
/// The maximum number of reasons of one kind that are listed.
const MAX_REASONS: usize = 8;

/// Everything that one set of nodes loses.
struct Loss {
    nodes: NodeMask,
    is_certain: bool,
    /// The names of the storages and networks.
    needs: Vec<String>,
    links: Vec<LinkNumber>,
}

/// The nodes that HA resets after the failures, might reset, or leaves running without quorum.
#[derive(Default)]
struct WatchdogEffects {
    sure: NodeMask,
    doubtful: NodeMask,
    unarmed: NodeMask,
    /// These keep quorum, and are reset only if regrouping takes too long.
    if_slow: NodeMask,
}

impl WhatIf {
    /// Describes each consequence in a clause: `all eight nodes lose corosync link 0`,
    /// `quorum is kept: 8 of 8 votes, 5 needed`.
    pub(super) fn consequences(&self, result: &SimulationResult) -> Vec<String> {
        let mut clauses = self.loss_clauses(result);
        clauses.extend(self.lost_peer_clauses(result));
        clauses.extend(self.quorum_clauses(result));
        clauses.extend(self.fencing_clauses(result));
        clauses.retain(|clause| !clause.is_empty());
        clauses
    }

    /// Describes the worst consequence alone: `all eight nodes would lose quorum and reset`.
    pub(super) fn worst_harm(&self, result: &SimulationResult) -> String {
        let WatchdogEffects {
            sure,
            doubtful,
            unarmed,
            ..
        } = self.watchdog_effects(result);
        let (armed, resets) = (
            sure.or(&doubtful),
            if sure.is_empty() { "might" } else { "would" },
        );
        let losing = armed.or(&unarmed);

        let mut partitions = result.partitions.iter();
        if !partitions.any(|it| it.is_changed && it.vote.quorate == Certainty::No)
            || losing.is_empty()
        {
            let losses = &result.affected.needs;
            let groups = LossGroup::of(losses, |_| ());
            let worst = groups
                .iter()
                .max_by_key(|it| (it.first.is_certain, it.guests.len()));
            return worst
                .map(|it| self.describe_loss(it, losses))
                .unwrap_or_default();
        }

        let who = self.name_nodes(&losing);
        if armed.is_empty() {
            format!("{who} would lose quorum")
        } else if sure == losing {
            format!("{who} would lose quorum and reset")
        } else {
            let armed = self.name_nodes(if sure.is_empty() { &armed } else { &sure });
            format!("{who} would lose quorum, and {armed} {resets} reset")
        }
    }

    /// Describes a loss by its guests, or else by its nodes: `32 guests would lose their storage`.
    pub fn describe_loss(&self, group: &LossGroup<'_>, losses: &[NeedLoss]) -> String {
        let verb = if group.first.is_certain {
            "would"
        } else {
            "might"
        };
        let mut lost: BTreeMap<u32, BTreeSet<&Purpose>> = BTreeMap::new();
        for loss in losses
            .iter()
            .filter(|it| group.purposes.contains(&&it.purpose))
        {
            for id in loss.guests.iter().filter(|id| group.guests.contains(id)) {
                lost.entry(*id).or_default().insert(&loss.purpose);
            }
        }

        let harms = BTreeSet::from_iter(lost.values().map(Harm::of_losing));
        let what = match Vec::from_iter(harms).as_slice() {
            [] => {
                let what = first_few(purpose::names(group.purposes.iter().copied()), 2);
                return format!("{} {verb} lose {what}", listed(&group.nodes));
            }
            [Harm::Storage] => "storage",
            [Harm::OneNetwork] => "a network",
            [Harm::StorageAndNetwork] => "storage and network",
            _ => "storage or network",
        };
        match lost.len() {
            1 => format!("{} {verb} lose {what}", self.guest_names(group)),
            count => format!("{count} guests {verb} lose {what}"),
        }
    }

    /// Names a part, and a switch by its label: an id from LLDP is a hardware address.
    pub(crate) fn name_of(&self, part: &Element) -> String {
        let item = self.catalog.items.iter().find(|item| item.part == *part);
        match (part, item) {
            (Element::Switch(_), Some(item)) => format!("switch {}", item.label),
            (Element::SwitchLink(..), Some(item)) => format!("the link between {}", item.label),
            _ => part.to_string(),
        }
    }

    /// Describes the failures: `switch sw-a dies and node pve-01 fails`.
    pub(super) fn premise(&self, result: &SimulationResult) -> String {
        if result.failed.is_empty() {
            return "nothing fails".to_owned();
        }

        let mut clauses = Vec::new();
        for (item, mode) in self.catalog.items_of(&result.failed) {
            clauses.push(failure_clause(&item.part, &item.label, mode));
        }
        clauses.join(" and ")
    }

    /// Describes what nodes lose, with one clause for each set of nodes:
    /// `pve-03 loses corosync link 0 and storage nas (affects VM 103 "db")`.
    fn loss_clauses(&self, result: &SimulationResult) -> Vec<String> {
        let mut losses = self.lost_needs(result);
        for (index, state) in self.present.links.iter().enumerate() {
            for is_certain in [true, false] {
                let nodes = self.nodes_losing_link(result, index, !is_certain);
                let same = losses
                    .iter_mut()
                    .find(|loss| loss.nodes == nodes && loss.is_certain == is_certain);
                match same {
                    Some(loss) => loss.links.push(state.link),
                    None if nodes.is_empty() => {}
                    None => losses.push(Loss {
                        nodes,
                        is_certain,
                        needs: Vec::new(),
                        links: vec![state.link],
                    }),
                }
            }
        }

        losses.iter().map(|loss| self.loss_clause(loss)).collect()
    }

    /// Returns the lost storages and networks other than corosync's.
    fn lost_needs(&self, result: &SimulationResult) -> Vec<Loss> {
        let groups = LossGroup::of(&result.affected.needs, |_| ());

        let mut losses = Vec::new();
        for group in groups.iter().take(MAX_REASONS) {
            let mut needs = purpose::shortened(group.purposes.iter().copied());
            if let Some(last) = needs.last_mut()
                && !group.guests.is_empty()
            {
                *last = format!("{last} (affects {})", self.guest_names(group));
            }

            let nodes = group.nodes.iter();
            losses.push(Loss {
                nodes: NodeMask::from_places(nodes.filter_map(|name| self.present.place(name))),
                is_certain: group.first.is_certain,
                needs,
                links: Vec::new(),
            });
        }
        losses
    }

    /// Describes one loss: `pve-03 loses corosync link 0 and storage nas`.
    fn loss_clause(&self, loss: &Loss) -> String {
        let verb = match (loss.is_certain, loss.nodes.len()) {
            (false, _) => "might lose",
            (true, 1) => "loses",
            (true, _) => "lose",
        };

        let mut what = Vec::new();
        match loss.links.as_slice() {
            [] => {}
            [link] => what.push(format!("corosync link {link}")),
            links => what.push(format!("corosync links {}", enumerated(links))),
        }
        what.extend(loss.needs.iter().cloned());
        format!(
            "{} {verb} {}",
            self.name_nodes(&loss.nodes),
            enumerated(what)
        )
    }

    /// Names the first few guests of a group, and counts the rest.
    fn guest_names(&self, group: &LossGroup<'_>) -> String {
        let names = group.guests.iter().map(|id| self.guest_name(*id, group));
        Guest::name_some(names)
    }

    /// Names a guest as one of the group's nodes reports it, or else by its id alone.
    fn guest_name(&self, id: u32, group: &LossGroup<'_>) -> String {
        for name in &group.nodes {
            if let Some(node) = self.nodes.get(*name)
                && let Some(guest) = node.seen.known_guests().find(|guest| guest.id == id)
            {
                return Guest::new(&node.name, guest).to_string();
            }
        }
        format!("guest {id}")
    }

    /// Describes the nodes that lose each other on a corosync link that both still have.
    fn lost_peer_clauses(&self, result: &SimulationResult) -> Vec<String> {
        let mut clauses = Vec::new();
        for (index, state) in self.present.links.iter().enumerate() {
            let mut nodes = NodeMask::default();
            let mut is_certain = true;
            for cut in result.affected.cuts.iter().filter(|cut| cut.link == index) {
                nodes.set(cut.from);
                is_certain &= cut.is_certain;
            }
            if nodes.is_empty() {
                continue;
            }

            let verb = if is_certain { "lose" } else { "might lose" };
            let whom = match nodes.len() {
                2 => "each other",
                _ => "some of their peers",
            };
            let (who, link) = (self.name_nodes(&nodes), state.link);
            clauses.push(format!("{who} {verb} {whom} on corosync link {link}"));
        }
        clauses
    }

    /// Describes whether quorum is kept, uncertain or lost, and which nodes are cut off.
    fn quorum_clauses(&self, result: &SimulationResult) -> Vec<String> {
        if let Some(kept) = partition_with_quorum(result, Certainty::Yes) {
            let verb = if result.failed.is_empty() {
                "is OK"
            } else {
                "is kept"
            };
            let mut clauses = vec![format!("quorum {verb}: {}", votes_clause(kept))];
            clauses.extend(self.minority_clauses(result));
            return clauses;
        }

        match partition_with_quorum(result, Certainty::Unknown) {
            Some(doubtful) => vec![format!(
                "quorum is uncertain: {}",
                self.quorum_reason(doubtful)
            )],
            None => vec![no_quorum_clause(result)],
        }
    }

    /// Describes the partitions beside the quorate one. Those with the same fate share a clause.
    fn minority_clauses(&self, result: &SimulationResult) -> Vec<String> {
        let mut cut_off: Vec<(String, NodeMask, usize)> = Vec::new();
        let mut doubtful = NodeMask::default();
        for partition in &result.partitions {
            match partition.vote.quorate {
                Certainty::Yes => {}
                Certainty::Unknown => doubtful = doubtful.or(&partition.nodes),
                Certainty::No => {
                    let votes = votes_clause(partition);
                    match cut_off.iter_mut().find(|(other, ..)| *other == votes) {
                        Some((_, nodes, parts)) => {
                            *nodes = nodes.or(&partition.nodes);
                            *parts += 1;
                        }
                        None => cut_off.push((votes, partition.nodes, 1)),
                    }
                }
            }
        }

        let mut clauses = Vec::new();
        for (votes, nodes, parts) in cut_off {
            let who = self.name_nodes(&nodes);
            let verb = by_number(nodes.len(), "is", "are");
            let each = if parts == 1 { "" } else { "each part has " };
            clauses.push(format!(
                "{who} {verb} cut off without quorum: {each}{votes}"
            ));
        }
        if !doubtful.is_empty() {
            clauses.push(format!("{} might lose quorum", self.name_nodes(&doubtful)));
        }
        clauses
    }

    /// Sorts the nodes of the partitions that change by what their watchdogs do.
    fn watchdog_effects(&self, result: &SimulationResult) -> WatchdogEffects {
        let mut effects = WatchdogEffects::default();
        for partition in &result.partitions {
            if !partition.is_changed || partition.had_quorum == Some(false) {
                continue;
            }

            for place in partition.nodes.iter() {
                let Some(armed) = self.present.armed.get(place).copied() else {
                    continue;
                };
                match (partition.vote.quorate, armed) {
                    (Certainty::No, Armed::Yes) => effects.sure.set(place),
                    (Certainty::No, Armed::No) => effects.unarmed.set(place),
                    (_, Armed::No) => {}
                    (Certainty::Yes, _) => effects.if_slow.set(place),
                    _ => effects.doubtful.set(place),
                }
            }
        }
        effects
    }

    /// Describes the nodes that HA resets or might reset, and those that keep running without
    /// quorum.
    fn fencing_clauses(&self, result: &SimulationResult) -> Vec<String> {
        let WatchdogEffects {
            sure,
            doubtful,
            unarmed,
            if_slow,
        } = self.watchdog_effects(result);
        let soon = format!(
            "(HA fencing) {} s or more after corosync reports the loss",
            self.fences_after_s()
        );

        let mut clauses = Vec::new();
        if !sure.is_empty() {
            let resets = by_number(sure.len(), "resets itself", "reset themselves");
            clauses.push(format!("{} {resets} {soon}", self.name_nodes(&sure)));
        }
        if !doubtful.is_empty() {
            let whom = by_number(doubtful.len(), "itself", "themselves");
            clauses.push(format!(
                "{} might reset {whom} {soon}",
                self.name_nodes(&doubtful)
            ));
        }

        if !unarmed.is_empty() {
            // Fencing is worth a word only if it hits other nodes.
            let why = match clauses.is_empty() {
                true => "",
                false => " (only nodes with active HA are fenced)",
            };
            clauses.push(format!(
                "{} will keep running with a read-only /etc/pve{why}",
                self.name_nodes(&unarmed)
            ));
        }

        if let Some(regrouping) = self.regrouping(result)
            && regrouping.is_dangerous
            && !if_slow.is_empty()
        {
            clauses.push(format!(
                "regrouping takes {}, so HA might reset {} although quorum is kept",
                format_seconds(regrouping.ms),
                self.name_nodes(&if_slow)
            ));
        }
        clauses
    }

    /// Names a set of nodes: `all eight nodes`, `pve-01 and pve-02`, `pve-01, pve-04..08`.
    pub(super) fn name_nodes(&self, nodes: &NodeMask) -> String {
        let mut all = NodeMask::default();
        for membership in &self.present.memberships {
            all = all.or(&membership.members);
        }

        let names: Vec<&NodeName> = nodes.iter().filter_map(|place| self.name(place)).collect();
        let many = names.len();
        match names.as_slice() {
            [] => "nobody".to_owned(),
            _ if *nodes == all && many > 2 => format!("all {} nodes", number_in_words(many)),
            _ if many > MAX_NAMES => facts::name::list::listed(&names),
            _ => enumerated(names),
        }
    }

    /// Explains why a partition has or lacks quorum, or why that is unknown.
    pub(super) fn quorum_reason(&self, partition: &RawPartition) -> String {
        match partition.doubt {
            None => partition.vote.reason.to_string(),
            Some(UnknownReason::NoClique) => format!(
                "some connections between {} are missing, so it is unknown which of them stay together",
                self.name_nodes(&partition.nodes)
            ),
            Some(UnknownReason::WhoReachesWhom) => {
                format!(
                    "the links that {} would keep are unknown",
                    self.name_nodes(&partition.nodes)
                )
            }
            Some(UnknownReason::Qdevice) => {
                "it depends on the qdevice, which might be lost too".to_owned()
            }
        }
    }

    /// Explains an outcome step by step, in complete sentences: paths, partitions, fencing and
    /// regrouping.
    pub(super) fn explanation(&self, result: &SimulationResult) -> Vec<String> {
        let mut trace = Vec::new();
        for (item, mode) in self.catalog.items_of(&result.failed) {
            trace.extend(self.failed_part_sentence(item, mode));
        }

        for loss in self.lost_needs(result) {
            trace.push(self.loss_clause(&loss) + ".");
        }
        for clause in self.lost_peer_clauses(result) {
            trace.push(clause + ".");
        }
        trace.extend(self.lost_link_sentences(result));

        for partition in &result.partitions {
            let decided = match partition.vote.quorate {
                Certainty::Yes => "quorate",
                Certainty::No => "not quorate",
                Certainty::Unknown => "not certain",
            };
            let be = by_number(partition.nodes.len(), "is", "are");
            trace.push(format!(
                "{} {be} {decided}: {}.",
                self.name_nodes(&partition.nodes),
                self.quorum_reason(partition)
            ));
        }
        for clause in self.fencing_clauses(result) {
            trace.push(clause + ".");
        }

        if let Some(regrouping) = self.regrouping(result) {
            let mut words = format!(
                "Writes to /etc/pve pause for {}, until corosync has formed a new membership.",
                format_seconds(regrouping.ms)
            );
            if regrouping.twice_outlasts_the_watchdog {
                words.push_str(" Two losses in a row outlast the watchdog's 60 s.");
            }
            trace.push(words);
        }

        let gone = self.names(&result.removed);
        if let Some(ServicePlace::Node(node)) = &self.collector
            && gone.contains(node)
        {
            trace.push(format!(
                "The collector runs on {node} and goes down with it: monitoring stops."
            ));
        }
        if let Some(ServicePlace::Node(node)) = &self.qdevice
            && gone.contains(node)
        {
            trace.push(format!(
                "The qdevice runs on {node}: its votes are lost too."
            ));
        }
        trace
    }

    /// Describes the nodes that lose a corosync link, and then those that might.
    fn lost_link_sentences(&self, result: &SimulationResult) -> Vec<String> {
        let mut sentences = Vec::new();
        for perhaps in [false, true] {
            for (index, state) in self.present.links.iter().enumerate() {
                let nodes = self.nodes_losing_link(result, index, perhaps);
                let loses = match (nodes.len(), perhaps) {
                    (0, _) => continue,
                    (_, true) => "might lose",
                    (1, false) => "has no connection left on",
                    (_, false) => "have no connection left on",
                };
                let (who, link) = (self.name_nodes(&nodes), state.link);
                sentences.push(format!("{who} {loses} corosync link {link}."));
            }
        }
        sentences
    }

    /// Describes the ports of a failed switch, or how a bond notices a mute interface. `None` for
    /// other parts.
    fn failed_part_sentence(&self, item: &Item, mode: FailureMode) -> Option<String> {
        let Element::Switch(switch) = &item.part else {
            let waits = matches!(item.part, Element::Iface(..)) && mode == FailureMode::Mute;
            return waits.then(|| {
                format!(
                    "{} keeps its carrier: a bond notices after 3 s with fast LACP, after 90 s with slow LACP, and never in other modes.",
                    item.part
                )
            });
        };

        let ports = &self.topology.switches.get(&SwitchId(switch.clone()))?.ports;
        let first = ports.iter().next()?;
        Some(match ports.len() {
            1 => format!("Switch {} carries {}/{}.", item.label, first.0, first.1),
            many => format!(
                "Switch {} carries {}/{} and {} more.",
                item.label,
                first.0,
                first.1,
                counted(many - 1, "port")
            ),
        })
    }

    /// Describes the missing information that makes the result uncertain, and how to provide it.
    pub(super) fn missing_information(&self, result: &SimulationResult) -> Vec<String> {
        let is_quorum_unknown = partition_with_quorum(result, Certainty::Unknown).is_some();
        let has_unknown_link = result.affected.unknown.iter().any(|mask| !mask.is_empty());
        let is_in_doubt = |purpose: &Purpose| match purpose {
            Purpose::Corosync(_) => has_unknown_link,
            Purpose::Qdevice => !result.affected.qdevice_unknown.is_empty() && is_quorum_unknown,
            _ => result
                .affected
                .needs
                .iter()
                .any(|loss| !loss.is_certain && loss.purpose == *purpose),
        };

        let mut unknown = Vec::new();
        let parts = self.failed_parts(result);
        let is_split = parts
            .iter()
            .any(|part| matches!(part, Element::SwitchLink(..)));
        if is_split && !result.affected.needs.is_empty() {
            unknown.push(
                "Servers and routers count as being on either of the two switches.".to_owned(),
            );
        }
        unknown.extend(self.unknown_path_notes(is_in_doubt, has_unknown_link));
        unknown.extend(self.unknown_switch_note(is_in_doubt));

        if is_quorum_unknown && has_doubt(result, UnknownReason::NoClique) {
            unknown.push(
                "Corosync is unpredictable when some nodes do not reach each other. Repair the link that is down between \
                 them first (`corosync-cfgtool -n` shows it)."
                    .to_owned(),
            );
        }
        if has_doubt(result, UnknownReason::Qdevice) && self.qdevice.is_none() {
            unknown.push(
                "The qdevice runs at an unknown place, so its votes do not count: declare it as [[dependency]] in \
                 collector.toml, with the node or the guest that it runs on, or \"external\"."
                    .to_owned(),
            );
        }
        unknown
    }

    pub(super) fn failed_parts(&self, result: &SimulationResult) -> Vec<&Element> {
        let items = self.catalog.items_of(&result.failed);
        items.map(|(item, _)| &item.part).collect()
    }

    /// Explains why paths cannot be followed to their ports.
    fn unknown_path_notes(
        &self,
        counts: impl Fn(&Purpose) -> bool,
        with_corosync: bool,
    ) -> Vec<String> {
        let mut unknown = Vec::new();
        for name in &self.present.names {
            if self.absent.contains(name) {
                continue;
            }

            let node = self.topology.graph.node(name);
            let mut needs = node.needs.iter().filter(|need| counts(&need.purpose));
            if node.is_current {
                let untraced = needs
                    .filter(|need| !has_known_ports(need))
                    .map(|need| &need.purpose);
                let untraced = Vec::from_iter(untraced);
                if !untraced.is_empty() {
                    let what = purpose::listed(untraced);
                    unknown.push(format!(
                        "The ports that {name} uses for {what} are unknown."
                    ));
                }
            } else if with_corosync || needs.next().is_some() {
                unknown.push(format!(
                    "{name} does not report its interfaces, so its paths are unknown."
                ));
            }
        }
        unknown.truncate(MAX_REASONS);
        unknown
    }

    /// Returns the ports whose switch is unknown, among those of the needs that `counts` accepts.
    pub(super) fn ports_with_unknown_switch(
        &self,
        counts: impl Fn(&Purpose) -> bool,
    ) -> BTreeSet<(&NodeName, &IfaceName)> {
        let mut ports = BTreeSet::new();
        for (name, node) in self.topology.graph.current() {
            for need in node.needs.iter().filter(|need| counts(&need.purpose)) {
                for port in need.paths.iter().flat_map(|path| &path.stack.ports) {
                    ports.insert((name, &port.name));
                }
            }
        }

        ports.retain(|(node, port)| {
            !matches!(
                self.topology.switch_of(node, port),
                SwitchOf::Known(_) | SwitchOf::None
            )
        });
        ports
    }

    /// Lists what no simulation can tell about the failure of these parts, or about any failure.
    pub(crate) fn never_checked(&self, parts: Option<&[&Element]>) -> Vec<String> {
        let is_general = parts.is_none();

        let (mut has_switch, mut has_network, mut has_node) = (is_general, is_general, is_general);
        for part in parts.unwrap_or_default() {
            match part {
                Element::Node(_) => has_node = true,
                Element::Qdevice | Element::Storage(_) => {}
                Element::Switch(_) | Element::LacpSystem(_) | Element::UnknownSwitches => {
                    has_switch = true;
                    has_network = true;
                }
                _ => has_network = true,
            }
        }

        let mut lines = Vec::new();
        if has_switch {
            lines.push(
                "other devices on a failed switch, such as switches and the guests' routers"
                    .to_owned(),
            );
        }
        if has_network {
            lines.push("manual mounts and other traffic outside Proxmox VE".to_owned());
        }
        if has_node {
            lines.push("services that guests provide to other guests".to_owned());

            let mut nodes = self.topology.graph.current();
            if nodes.any(|(_, node)| node.need(&Purpose::CephPublic).is_some()) {
                lines.push("whether Ceph keeps enough copies without a failed node".to_owned());
            }
        }
        lines
    }

    /// Lists what is not known of this cluster, and matters if these parts fail.
    pub(crate) fn not_checked(&self, parts: &[&Element]) -> Vec<String> {
        let mut lines = Vec::from_iter(self.untraced_services(parts));

        let mut unread = Vec::new();
        for name in &self.present.names {
            let node = self.topology.graph.node(name);
            let is_known = node.is_current && node.is_complete;
            if !is_known && !self.absent.contains(name) {
                unread.push(name);
            }
        }
        if !unread.is_empty() {
            let nodes = facts::name::list::listed(unread);
            lines.push(format!(
                "the guests and storages of {nodes}, which are not all known"
            ));
        }
        lines
    }

    /// Names the networks and storages of guests that a failed node might provide, because their
    /// paths are unknown.
    fn untraced_services(&self, parts: &[&Element]) -> Option<String> {
        let failed = Vec::from_iter(parts.iter().filter_map(|part| match part {
            Element::Node(name) => Some(name),
            _ => None,
        }));
        if failed.is_empty() {
            return None;
        }

        let mut purposes = BTreeSet::new();
        for (name, node) in self.topology.graph.current() {
            if failed.contains(&name) {
                continue;
            }
            for need in &node.needs {
                if !need.guests.is_empty() && !need.is_traced() {
                    purposes.insert(&need.purpose);
                }
            }
        }
        if purposes.is_empty() {
            return None;
        }

        let (nodes, purposes) = (enumerated(&failed), purpose::listed(purposes));
        Some(format!("whether {nodes} provides {purposes}"))
    }

    /// Says how many ports of the needs that `counts` accepts have an unknown switch, and how to
    /// fix that.
    fn unknown_switch_note(&self, counts: impl Fn(&Purpose) -> bool) -> Option<String> {
        let used = self.ports_with_unknown_switch(counts);
        let (node, port) = used.first()?;
        let many = used.len();
        let system = used
            .iter()
            .any(|(node, port)| !matches!(self.topology.switch_of(node, port), SwitchOf::Unknown));
        let lacp = if system {
            " LACP alone does not tell the two switches of a pair apart."
        } else {
            ""
        };
        Some(format!(
            "The switch of {} ({node}/{port}{}) is unknown.{lacp} Install lldpd on the nodes, or declare the ports as \
             [[switch]] in collector.toml.",
            counted(many, "port"),
            if many > 1 { ", …" } else { "" }
        ))
    }
}

/// Returns the first partition for which this is the answer to whether it has quorum.
fn partition_with_quorum(result: &SimulationResult, quorate: Certainty) -> Option<&RawPartition> {
    result
        .partitions
        .iter()
        .find(|partition| partition.vote.quorate == quorate)
}

/// Whether the quorum of any partition is unknown for this reason.
fn has_doubt(result: &SimulationResult, reason: UnknownReason) -> bool {
    result
        .partitions
        .iter()
        .any(|partition| partition.doubt == Some(reason))
}

/// Describes a result in which no partition has quorum.
fn no_quorum_clause(result: &SimulationResult) -> String {
    let partitions = &result.partitions;
    let Some(largest) = partitions
        .iter()
        .max_by_key(|partition| partition.vote.votes)
    else {
        return "no node is left".to_owned();
    };

    let had_quorum = partitions
        .iter()
        .any(|partition| partition.had_quorum == Some(true));
    let lost = if had_quorum && !result.failed.is_empty() {
        "quorum is lost everywhere"
    } else {
        "there is no quorum"
    };

    if partitions.len() == 1 {
        format!("{lost}: {}", votes_clause(largest))
    } else if partitions
        .iter()
        .all(|partition| partition.nodes.len() == 1)
    {
        format!("{lost}: every node is isolated")
    } else {
        format!(
            "{lost}: the largest of {} parts has {}",
            partitions.len(),
            votes_clause(largest)
        )
    }
}

/// Describes one failure: `node pve-01 fails`, `switch sw-a dies`.
fn failure_clause(part: &Element, label: &str, mode: FailureMode) -> String {
    let mute = mode == FailureMode::Mute;
    match part {
        Element::Node(node) => format!("node {node} fails"),
        Element::Iface(node, iface) if mute => {
            format!("{iface} of {node} drops all traffic with its link up")
        }
        Element::Iface(node, iface) => format!("{iface} of {node} fails"),
        Element::Switch(_) if mute => {
            format!("switch {label} drops all traffic with its links up")
        }
        Element::Switch(_) => format!("switch {label} dies"),
        Element::LacpSystem(id) => format!("all switches of LACP system {id} die"),
        Element::SwitchLink(..) => format!("the link between the switches {label} fails"),
        Element::UnknownSwitches => "all unknown switches die at once".to_owned(),
        Element::SiteVlan(id) => format!("VLAN {id} is gone"),
        Element::Network(link) => format!("corosync network {link} is gone"),
        Element::Qdevice => "the qdevice is gone".to_owned(),
        other => format!("{other} fails"),
    }
}

/// Formats a partition's votes, and the quorum rule that applies, as one clause.
fn votes_clause(partition: &RawPartition) -> String {
    match &partition.vote.cause {
        // wait_for_all makes no difference while there are too few votes.
        Some(QuorumReason::WaitsForAll { votes, of, needed }) if votes < needed => {
            format!("{votes} of {of} votes, {needed} needed")
        }
        Some(cause) => format!("{cause:#}"),
        None => partition.vote.reason.to_string(),
    }
}

fn number_in_words(many: usize) -> String {
    const WORDS: [&str; 13] = [
        "no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten",
        "eleven", "twelve",
    ];
    WORDS
        .get(many)
        .map_or_else(|| many.to_string(), |word| (*word).to_owned())
}

fn counted(many: usize, what: &str) -> String {
    let s = if many == 1 { "" } else { "s" };
    format!("{} {what}{s}", number_in_words(many))
}

fn format_seconds(ms: u64) -> String {
    format!("{}.{} s", ms / 1_000, ms % 1_000 / 100)
}

/// Whether every path of the need is traced to a port, or stays inside the node.
fn has_known_ports(need: &Need) -> bool {
    need.is_traced()
        && need
            .stacks()
            .all(|stack| stack.is_internal || !stack.ports.is_empty())
}
