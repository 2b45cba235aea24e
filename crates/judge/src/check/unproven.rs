//! Warns if HA can move a guest to a node on which one of its networks was never seen working.

use std::collections::{BTreeMap, BTreeSet};

use super::case::Case;
use super::verdict::Reason;
use crate::finding::text::Text;
use crate::forecast::placement::{GuestOutcome, Unproven};
use crate::request::kind::ReasonKind;
use facts::name::list::listed;
use facts::name::{IfaceName, NodeName, first_few};
use facts::report::Facts as _;
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::{self, Purpose};
use health::state::Guest;
use health::state::proof::Proof;
use health::topology::Stack;

/// The maximum number of further guests that a reason names.
const MAX_NAMED: usize = 8;

/// Warns of networks that were never seen working where HA can move a guest. There is one warning
/// for each card or bond, because its switch ports are the place to look at.
pub(super) fn unproven_path_reasons(case: &Case<'_>, outcomes: &[GuestOutcome]) -> Vec<Reason> {
    let mut by_card: BTreeMap<(&NodeName, &IfaceName), Vec<&Unproven>> = BTreeMap::new();
    let mut untested: BTreeMap<Proof, Vec<&Unproven>> = BTreeMap::new();
    for path in outcomes.iter().flat_map(|outcome| &outcome.unproven) {
        if path.proof.is_proven() {
            untested.entry(path.proof).or_default().push(path);
        } else if let Some(card) = path.stack.card() {
            by_card.entry((&path.node, card)).or_default().push(path);
        }
    }

    let mut reasons = Vec::new();
    for ((node, card), paths) in by_card {
        if let Some(node) = case.node(node) {
            reasons.extend(unproven_card_warning(case, node, card, &paths));
        }
    }
    for (proof, paths) in untested {
        reasons.push(untested_networks_note(proof, &paths));
    }
    reasons.extend(uncounted_note(case));
    reasons
}

/// Names the destinations that do not count the frames of their guests.
fn uncounted_note(case: &Case<'_>) -> Option<Reason> {
    let mut nodes = Vec::from_iter(&case.health.world.nodes);
    nodes.retain(|node| {
        node.guest_ports().is_none_or(|all| !all.is_counted)
            && case.guests_moving_to(node.name()).next().is_some()
    });
    if nodes.is_empty() {
        return None;
    }

    let nodes = listed(nodes.into_iter().map(FreshNode::name));
    let text = Text::new(
        "not checked",
        format!("whether guests get answers on {nodes}"),
    );
    Some(
        Reason::note(ReasonKind::NotChecked, Element::Cluster, text)
            .remedy("That takes a running agent with `guests.count_frames`."),
    )
}

/// Names the networks that have worked, but would not show every fault on a switch.
fn untested_networks_note(proof: Proof, paths: &[&Unproven]) -> Reason {
    let nodes = listed(BTreeSet::from_iter(paths.iter().map(|path| &path.node)));
    let networks = purpose::listed(BTreeSet::from_iter(paths.iter().map(|path| &path.purpose)));

    let detail = match proof {
        Proof::Unmeasured => format!("packet loss in {networks} on {nodes}"),
        _ => format!("switch changes since {networks} last had traffic on {nodes}"),
    };
    let text = Text::new("not checked", detail);
    Reason::note(ReasonKind::NotChecked, Element::Cluster, text)
        .remedy("With frame tests enabled, `quorate network test` tests this.")
}

/// Builds the warning for one card or bond that is not known to carry the networks which moved
/// guests would need.
fn unproven_card_warning(
    case: &Case<'_>,
    node: &FreshNode<'_>,
    card: &IfaceName,
    paths: &[&Unproven],
) -> Option<Reason> {
    let first = paths
        .iter()
        .min_by_key(|path| (&path.guest, &path.purpose))?;
    let (name, guest) = (node.name(), &first.guest);
    let headline = match &first.purpose {
        Purpose::Migration if guest.node == *name => format!("{guest} might fail to leave {name}"),
        Purpose::Migration => format!("{guest} might fail to migrate to {name}"),
        Purpose::Storage(_) => format!("{guest} might lose its disks if HA moves it to {name}"),
        _ => format!("{guest} might lose its network if HA moves it to {name}"),
    };

    let mut by_proof: BTreeMap<Proof, BTreeSet<&Purpose>> = BTreeMap::new();
    for path in paths {
        by_proof
            .entry(path.proof)
            .or_default()
            .insert(&path.purpose);
    }

    let (mut text, mut evidence) = (Text::from(headline), Vec::new());
    for (proof, purposes) in by_proof {
        let networks = purpose::listed(purposes);
        text = text.and(&format!(
            "{card} is not known to carry {networks} ({proof})"
        ));
        evidence.extend(case.evidence(node, proof.family(), format!("{networks}: {proof}")));
    }

    let mut others = BTreeSet::from_iter(paths.iter().map(|path| &path.guest));
    others.remove(guest);
    let text = text.and(&other_guests_clause(others));

    let mut steps = Vec::new();
    for step in paths.iter().map(|path| step_to_test_path(node, path)) {
        if !steps.contains(&step) {
            steps.push(step);
        }
    }

    let subject = Element::Iface(name.clone(), card.clone());
    let reason = Reason::warning(ReasonKind::PathUnproven, subject, text);
    Some(reason.seen(evidence).remedy_in_steps(steps))
}

/// Names further affected guests as `likewise A, B and 3 more`. Empty if there are none.
fn other_guests_clause(guests: BTreeSet<&Guest>) -> String {
    if guests.is_empty() {
        return String::new();
    }

    format!("likewise {}", first_few(guests, MAX_NAMED))
}

/// Returns the step after which the path is either proven or known to be broken.
fn step_to_test_path(node: &FreshNode<'_>, path: &Unproven) -> String {
    let name = node.name();
    if let Proof::SizeUntested(_) = path.proof {
        return "Allow UDP port 9 to the storage server, or UDP ports 7460 to 7468 between the nodes. Then \
                run `quorate network test`."
            .to_owned();
    }
    if matches!(path.proof, Proof::NoGuestAnswered | Proof::Strangers) {
        return format!(
            "Migrate one guest of {} to {name} that you can do without, and let it ping its gateway. Then check again.",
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
