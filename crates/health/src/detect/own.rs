//! The faults of Quorate's agents and collector, which the collector knows first-hand.

use std::collections::BTreeMap;

use crate::element::{CollectorPart, Element};
use crate::fault::{Fault, Kind, OwnFault};
use crate::world::World;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let monitoring = &world.cluster.monitoring;
    let mut add = |at, kind| faults.push(Fault::new(at, Kind::Own(kind)));

    for node in &world.cluster.identities.cloned {
        add(Element::Node(node.clone()), OwnFault::KeyCopied);
    }
    for node in &monitoring.departed {
        add(Element::Agent(node.clone()), OwnFault::Departed);
    }

    let mut newer: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (node, agent) in &monitoring.agents {
        if agent.has_fault() && !monitoring.departed.contains(node) {
            add(
                Element::Agent(node.clone()),
                OwnFault::Agent(Box::new(agent.clone())),
            );
        }
        if let Some(version) = &agent.newer_version {
            newer.entry(version.clone()).or_default().push(node.clone());
        }
    }

    let mut add = |part, kind| add(Element::Collector(part), kind);
    if !newer.is_empty() {
        add(CollectorPart::Version, OwnFault::Outdated(newer));
    }
    if !monitoring.reminders.is_empty() {
        add(
            CollectorPart::Renewals,
            OwnFault::Renewals(monitoring.reminders.clone()),
        );
    }

    let Some(collector) = &monitoring.collector else {
        return;
    };
    if let Some(why) = &collector.store_error {
        add(
            CollectorPart::Store,
            OwnFault::StoreFails { why: why.clone() },
        );
    }
    for name in &collector.members_down {
        add(CollectorPart::Member(name.clone()), OwnFault::MemberDown);
    }
    for name in &collector.members_outdated {
        add(
            CollectorPart::Member(name.clone()),
            OwnFault::MemberOutdated,
        );
    }
    if collector.was_set_back {
        add(CollectorPart::History, OwnFault::SetBack);
    }
    if collector.has_reload_failed {
        add(CollectorPart::Configuration, OwnFault::ReloadFailed);
    } else if collector.has_ignored_settings {
        add(CollectorPart::Configuration, OwnFault::SettingsIgnored);
    }
    for pattern in &collector.unmatched_routes {
        add(
            CollectorPart::Route(pattern.clone()),
            OwnFault::RouteUnmatched(pattern.clone()),
        );
    }
    for (name, failure) in &collector.failing_receivers {
        add(
            CollectorPart::Receiver(name.clone()),
            OwnFault::Receiver(failure.clone()),
        );
    }
}
