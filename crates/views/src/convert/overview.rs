//! Collects the health of each node, with its ports, needs and guests.

use std::collections::{BTreeMap, BTreeSet};

use super::IntoMessage as _;
use facts::name::{IfaceName, NodeName};
use facts::proxmox::guests::GuestKind;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::Prediction;
use health::state::{Finding, Guest, Harm, State};
use health::topology::{
    GraphNode, Need, PathState, PortGrouping, Reporter, Stack, SwitchBasis, SwitchId, SwitchOf,
};
use health::world::knet;
use judge::scene::Scene;
use proto::v1;

use super::network::{Survey, port_message};
use super::state::state_to_proto;
use super::text;

/// Describes all nodes and switches.
pub fn overview(scene: &Scene<'_>) -> v1::Overview {
    let builder = Builder::new(scene);
    let names = builder.survey.health.world.node_names();

    v1::Overview {
        nodes: names
            .iter()
            .map(|name| builder.node_overview(name))
            .collect(),
        switches: builder.switch_overviews(),
    }
}

/// Combines predicted resets. Returns `None` if there are none.
pub fn pending_reset<'a>(
    predictions: impl IntoIterator<Item = &'a Prediction>,
) -> Option<v1::PendingReset> {
    let mut nodes = BTreeSet::new();
    let mut times = Vec::new();
    for prediction in predictions {
        nodes.extend(prediction.boot_ids.keys());
        times.push(prediction.due_unix_ms);
    }

    Some(v1::PendingReset {
        nodes: nodes.iter().map(ToString::to_string).collect(),
        // An unknown time is the earliest.
        due_unix_ms: times.into_iter().min()?,
    })
}

struct Builder<'a> {
    scene: Scene<'a>,
    survey: Survey<'a>,
    findings: Vec<Finding>,
    /// The worst harm of each guest that is hurt.
    harms: BTreeMap<u32, Harm>,
    /// The node of each guest. A silent node still lists those that HA has moved away.
    homes: BTreeMap<u32, &'a NodeName>,
}

impl<'a> Builder<'a> {
    fn new(scene: &'a Scene<'a>) -> Self {
        let survey = Survey::new(scene);
        let findings = scene.health().findings();

        let mut harms = BTreeMap::new();
        for hurt in findings.iter().flat_map(|found| &found.news.hurt) {
            let worst = harms.entry(hurt.guest.id).or_insert(hurt.harm);
            *worst = hurt.harm.min(*worst);
        }

        let mut homes = BTreeMap::new();
        let reporting = scene.nodes().map(|node| node.node);
        for node in reporting.chain(survey.health.world.enrolled()) {
            for guest in node.seen.guests().iter().flat_map(|guests| &guests.here) {
                homes.entry(guest.id).or_insert(&node.name);
            }
        }

        Self {
            scene: scene.clone(),
            survey,
            findings,
            harms,
            homes,
        }
    }

    fn switch_overviews(&self) -> Vec<v1::SwitchOverview> {
        let mut switches = Vec::new();
        for (id, switch) in &self.survey.topology.switches {
            switches.push(v1::SwitchOverview {
                id: id.0.clone(),
                name: switch.label.clone(),
                state: state_to_proto(self.survey.health.state(&Element::Switch(id.0.clone()))),
                is_lacp_system: switch.basis == SwitchBasis::Lacp,
            });
        }

        switches.sort_by(|left, right| left.name.cmp(&right.name));
        switches
    }

    /// Describes a node's health, ports, needs and guests.
    fn node_overview(&self, name: &NodeName) -> v1::NodeOverview {
        let health = &self.survey.health;
        let traced = self.survey.topology.graph.nodes.get(name);
        let membership = health.status(&Element::Membership(name.clone()));
        let own = health.node_summary(name, &self.findings);

        let mut message = v1::NodeOverview {
            name: name.to_string(),
            state: state_to_proto(own.state),
            problems: own.problems().into_iter().map(str::to_owned).collect(),
            membership: state_to_proto(membership.state_if_present()),
            ..v1::NodeOverview::default()
        };
        let (Some(node), Some(traced)) = (self.survey.node(name.as_str()), traced) else {
            return message;
        };

        message.is_current = traced.is_current;
        if let Some(fresh) = self.scene.node(name) {
            message.latency_us = median_latency_us(&fresh);
        }
        for port in traced.ports.keys() {
            message.ports.extend(self.port_overview(node, traced, port));
        }
        for need in traced.needs_and_storages() {
            message.needs.extend(self.need_overview(node, need));
        }
        message.guests = self.guest_overviews(node, traced);
        message
    }

    /// Describes a port with its switch, and its bond or bridge. Returns `None` for a port that no
    /// need uses.
    fn port_overview(
        &self,
        node: &Reporter<'_>,
        traced: &GraphNode,
        name: &IfaceName,
    ) -> Option<v1::PortOverview> {
        let known = traced.ports.get(name)?;
        let stack = traced
            .needs
            .iter()
            .flat_map(Need::stacks)
            .find(|stack| stack.has_port(name))?;

        let mut port = port_message(&self.survey, node, name);
        port.is_standby = stack
            .ports
            .iter()
            .any(|port| port.name == *name && port.is_standby);

        let switch = match self.survey.topology.switch_of(node.name(), name) {
            _ if !traced.is_current => self.last_switch(node.name(), name),
            SwitchOf::Known(id) | SwitchOf::System(id) => Some(id.clone()),
            SwitchOf::OneOf(_) | SwitchOf::None | SwitchOf::Unknown => None,
        };

        let is_remembered = !traced.is_current && known.state != PathState::Unknown;
        Some(v1::PortOverview {
            port: Some(port),
            switch_id: switch.map(|id| id.0),
            uplink: uplink_name(node, stack, name),
            had_link: is_remembered.then_some(known.state == PathState::Up),
        })
    }

    /// Returns the switch of a port on a node that does not report, if other nodes see it.
    fn last_switch(&self, node: &NodeName, port: &IfaceName) -> Option<SwitchId> {
        let id = SwitchId(self.scene.world().last_switch(node, port)?.clone());
        self.survey
            .topology
            .switches
            .contains_key(&id)
            .then_some(id)
    }

    /// Describes the state of one need of a node. Returns `None` for a network that the node lacks
    /// on purpose.
    fn need_overview(&self, node: &Reporter<'_>, need: &Need) -> Option<v1::NeedOverview> {
        let attachment = self.survey.attachment(node, need, None);
        // A backup server can sleep between its jobs. It is then "not in use", with the reason.
        let is_idle = matches!(need.purpose, Purpose::Storage(_)) && !need.is_in_use();
        let state = Some(attachment.state?).filter(|state| !is_idle || *state != State::Broken);

        Some(v1::NeedOverview {
            purpose: Some((&need.purpose).into_message()),
            name: need.purpose.to_string(),
            state: state_to_proto(state),
            ports: attachment
                .port_names
                .iter()
                .map(ToString::to_string)
                .collect(),
            mtu_bytes: attachment.message.mtu_bytes,
            problems: attachment.message.problems,
            guests: need.guests.clone(),
        })
    }

    /// Describes the guests on a node, except templates and those that have moved to another node.
    fn guest_overviews(&self, node: &Reporter<'_>, traced: &GraphNode) -> Vec<v1::GuestOverview> {
        let mut needs_by_guest: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
        for (index, need) in traced.needs_and_storages().enumerate() {
            for id in &need.guests {
                needs_by_guest.entry(*id).or_default().push(index);
            }
        }

        // The last reading is used even if it is old. The states are then unknown.
        let known = self.scene.cluster.nodes.get(node.name());
        let reports = known.and_then(|known| known.seen.guests());

        // Guests with the same needs have the same state, so it is worked out once for them.
        let mut states: BTreeMap<_, State> = BTreeMap::new();
        let mut guests = Vec::new();
        for report in reports.iter().flat_map(|guests| &guests.here) {
            let id = report.id;
            let is_template = report.config.as_ref().is_some_and(|config| config.template);
            if is_template || self.homes.get(&id) != Some(&node.name()) {
                continue;
            }

            let state_inputs = (
                needs_by_guest.get(&id),
                report.running,
                report.config.is_some(),
            );
            let own_state = *states
                .entry(state_inputs)
                .or_insert_with(|| self.survey.health.state(&Element::Guest(id)));

            guests.push(v1::GuestOverview {
                id,
                is_container: report.kind == GuestKind::Container,
                name: Guest::new(node.name(), report).name,
                is_stopped: report.running == Some(false),
                is_managed: node
                    .ha()
                    .map(|ha| ha.service(&report.service_id()).is_some()),
                state: state_to_proto(own_state),
                harm: self
                    .harms
                    .get(&id)
                    .map(|harm| text::harm_to_proto(*harm).into()),
            });
        }
        guests
    }
}

/// Returns the name of the bond or bridge that a port of `stack` belongs to.
fn uplink_name(node: &Reporter<'_>, stack: &Stack, port: &IfaceName) -> Option<String> {
    if let PortGrouping::Bond(bond) = &stack.grouping {
        return Some(bond.bond.to_string());
    }

    let mut links = node.known_links().iter();
    let link = links.find(|link| link.name == *port)?;
    link.master.as_ref().map(ToString::to_string)
}

/// Returns the median round-trip time to the node's peers.
fn median_latency_us(node: &FreshNode<'_>) -> Option<u64> {
    // knet reports 0 for the node itself, and for a link that never worked.
    let statistics = knet::statistics(node, facts::corosync::cmap::RECENT_LATENCY);
    let mut all = Vec::from_iter(statistics.map(|(.., us)| us).filter(|us| *us > 0));

    all.sort_unstable();
    all.get(all.len() / 2).copied()
}
