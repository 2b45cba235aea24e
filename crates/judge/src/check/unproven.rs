//! Warns if HA can move a guest to a node on which one of its networks was never seen working.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::case::Case;
use super::verdict::Reason;
use crate::finding::text::Text;
use crate::forecast::placement::{GuestOutcome, Unproven};
use crate::request::kind::ReasonKind;
use crate::rule::names::NETWORK_UNPROVEN;
use facts::name::list::listed;
use facts::name::{IfaceName, NodeName, first_few};
use facts::report::Facts as _;
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::{self, Purpose};
use health::state::proof::Proof;
use health::topology::Stack;
use health::words::filter_step;
use health::world::filter::Filtering;

/// The maximum number of further guests that a reason names.
const MAX_NAMED: usize = 8;

/// Returns one warning for all networks that are not known to work where HA can move a guest, and a
/// note for each kind of gap in the evidence for the others.
pub(super) fn unproven_path_reasons(case: &Case<'_>, outcomes: &[GuestOutcome]) -> Vec<Reason> {
    let mut unproven = Vec::new();
    let mut untested: BTreeMap<Proof, Vec<&Unproven>> = BTreeMap::new();
    for path in outcomes.iter().flat_map(|outcome| &outcome.unproven) {
        if path.proof.is_proven() {
            untested.entry(path.proof).or_default().push(path);
        } else if path.stack.card().is_some() {
            unproven.push(path);
        }
    }

    let mut reasons = Vec::from_iter(unproven_warning(case, &unproven));
    for (proof, paths) in untested {
        reasons.push(untested_networks_note(proof, &paths));
    }

    let world = &case.health.world;
    let (mut uncounted, mut filtered) = (Vec::new(), Vec::new());
    for node in &world.nodes {
        if case.guests_moving_to(node.name()).next().is_none() {
            continue;
        }
        if node.guest_ports().is_none_or(|all| !all.is_counted) {
            uncounted.push(node.name());
        }
        if world.graph.needs_of(node.name()).iter().any(|need| {
            let filtering = world.filtering(node, &need.purpose);
            need.purpose.is_guest_network()
                && matches!(filtering, Filtering::Unread | Filtering::Unclear)
        }) {
            filtered.push(node.name());
        }
    }

    if !uncounted.is_empty() {
        let note = not_checked(format!(
            "whether guests get answers on {}",
            listed(uncounted)
        ));
        reasons.push(note.remedy("That takes a running agent with `guests.count_frames`."));
    }
    if !filtered.is_empty() {
        let nodes = listed(filtered);
        reasons.push(not_checked(format!(
            "what the packet filter on {nodes} does to guests"
        )));
    }
    reasons
}

/// Names the networks that have worked, but would not show every fault on a switch.
fn untested_networks_note(proof: Proof, paths: &[&Unproven]) -> Reason {
    let nodes = listed(BTreeSet::from_iter(paths.iter().map(|path| &path.node)));
    let networks = purpose::listed(BTreeSet::from_iter(paths.iter().map(|path| &path.purpose)));

    let what = match proof {
        Proof::Routed => return not_checked(format!("the routing of {networks} on {nodes}")),
        Proof::Unmeasured => format!("packet loss in {networks} on {nodes}"),
        _ => format!("switch changes since {networks} last had traffic on {nodes}"),
    };
    not_checked(what).remedy("With frame tests enabled, `quorate network test` tests this.")
}

fn not_checked(what: String) -> Reason {
    let text = Text::new("not checked", what);
    Reason::note(ReasonKind::NotChecked, Element::Cluster, text)
}

/// Builds the warning. Its headline, subject and first step are about the path with the worst evidence.
fn unproven_warning(case: &Case<'_>, paths: &[&Unproven]) -> Option<Reason> {
    let worst = paths
        .iter()
        .min_by_key(|path| (Reverse(path.proof), &path.guest, &path.node, &path.purpose))?;
    let (name, guest) = (&worst.node, &worst.guest);
    let headline = match &worst.purpose {
        Purpose::Migration if guest.node == *name => format!("{guest} might fail to leave {name}"),
        Purpose::Migration => format!("{guest} might fail to migrate to {name}"),
        Purpose::Storage(_) => format!("{guest} might lose its disks if HA moves it to {name}"),
        _ => format!("{guest} might lose its network if HA moves it to {name}"),
    };

    let mut by_proof: BTreeMap<Reverse<Proof>, Vec<&Unproven>> = BTreeMap::new();
    for path in paths {
        by_proof.entry(Reverse(path.proof)).or_default().push(path);
    }

    let (mut text, mut evidence, mut steps) = (Text::from(headline), Vec::new(), Vec::new());
    for (Reverse(proof), paths) in by_proof {
        let mut by_node: BTreeMap<&NodeName, BTreeSet<&Purpose>> = BTreeMap::new();
        for path in &paths {
            by_node.entry(&path.node).or_default().insert(&path.purpose);
        }

        let mut by_networks: BTreeMap<String, Vec<&NodeName>> = BTreeMap::new();
        for (name, purposes) in by_node {
            let networks = purpose::listed(purposes);
            let words = format!("{networks}: {proof}");
            if let Some(node) = case.node(name) {
                evidence.extend(case.evidence(node, proof.family(), words));
            }
            by_networks.entry(networks).or_default().push(name);
        }
        for (networks, nodes) in by_networks {
            let nodes = listed(nodes);
            text = text.and(&format!("{nodes} might not carry {networks} ({proof})"));
        }

        let first = paths.iter().min_by_key(|path| (&path.node, &path.purpose));
        let step =
            first.and_then(|path| Some(step_to_test_path(case, case.node(&path.node)?, path)));
        steps.extend(step.filter(|step| !steps.contains(step)));
    }

    let mut others = BTreeSet::from_iter(paths.iter().map(|path| &path.guest));
    others.remove(guest);
    if !others.is_empty() {
        text = text.and(&format!("likewise {}", first_few(others, MAX_NAMED)));
    }

    let subject = Element::Iface(name.clone(), worst.stack.card()?.clone());
    let reason = Reason::warning(ReasonKind::PathUnproven, subject, text);
    let reason = reason.seen(evidence).remedy_in_steps(steps);
    Some(case.unless_accepted(reason, case.finding(NETWORK_UNPROVEN, &Element::Cluster)))
}

/// Returns the step after which the path is either proven or known to be broken.
fn step_to_test_path(case: &Case<'_>, node: &FreshNode<'_>, path: &Unproven) -> String {
    let name = node.name();
    if let Filtering::Drops(filter) = case.health.world.filtering(node, &path.purpose) {
        return filter_step(filter.tool, name.as_str()).to_string();
    }
    if path.proof == Proof::GuestsUnanswered {
        return format!(
            "On {name}, let a guest of {} ping its gateway.",
            path.purpose
        );
    }
    if path.proof == Proof::FailedMove {
        return format!(
            "Look at the switch port and the packet filter of {name}. Then try {} there with one guest.",
            path.purpose
        );
    }
    if let Proof::SizeUntested(_) = path.proof {
        return "Allow UDP port 9 to the storage server, or UDP ports 7460 to 7468 between the nodes. Then \
                run `quorate network test`."
            .to_owned();
    }
    if matches!(
        path.proof,
        Proof::NoGuestAnswered | Proof::Strangers | Proof::GuestsFellSilent
    ) {
        return format!(
            "Migrate a guest that you can do without to {name}, and let it ping its gateway in {}.",
            path.purpose
        );
    }
    if path.proof == Proof::Unanswered {
        return format!(
            "Find out why {name} reaches no other node in {}. `quorate network test` tries again.",
            path.purpose
        );
    }
    if path.stack.is_evpn {
        return "Only a vnet without a gateway can be tested. Add one to the EVPN zone, then run `quorate \
                network test`."
            .to_owned();
    }
    if !path.is_testable {
        return format!(
            "No test covers {}. Let {name} or a guest on it ping another node or its guest there, then check again.",
            path.purpose
        );
    }

    let frames = node.tests().and_then(|tests| tests.frames.as_ref());
    let mut tested = frames.into_iter().flat_map(|frames| &frames.ports);
    match only_port(&path.stack) {
        Some(port) if !tested.any(|known| known.name == *port && known.is_named) => format!(
            "If the switches allow one more MAC address on {port}, run `{}` once on each node. Then run \
             `quorate network test`.",
            shell!("quorate-agent frame-tests enable --port {}", port)
        ),
        None if frames.is_none() => {
            "Run `quorate-agent frame-tests enable` once on each node, then `quorate network test`."
                .to_owned()
        }
        _ => "Run `quorate network test`.".to_owned(),
    }
}

/// Returns the stack's port if it has exactly one. Frame tests skip such a port unless root names
/// it.
fn only_port(stack: &Stack) -> Option<&IfaceName> {
    match stack.ports.as_slice() {
        [port] => Some(&port.name),
        _ => None,
    }
}
