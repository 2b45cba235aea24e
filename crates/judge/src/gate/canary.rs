//! Refuses to restart a node with an update that damaged another node with the same hardware.

use std::collections::BTreeSet;

use super::case::Case;
use super::verdict::Reason;
use crate::kind::ReasonKind;
use crate::lease::CardState;
use crate::lease::canary::{Damage, Regression, is_kernel};
use crate::recovery::{cards, is_installed_since_boot, kernels};
use crate::request::Action;
use crate::text::Text;
use facts::kernel::version_numbers;
use facts::name::IfaceName;
use facts::name_list::listed;
use facts::report::Facts as _;
use facts::shell;
use facts::shell_command::ShellCommand;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::world::configured::is_used_at_boot;

/// The maximum number of packages that a remedy names. The next verdict names the rest.
const MAX_NAMED: usize = 20;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    let Some(leases) = case.scene.leases else {
        return;
    };
    if !case.request.action.stops_guests() {
        return;
    }

    for regression in leases.regressions() {
        for node in case.targets() {
            if let Some(damage) = repeatable_damage(case, regression, node) {
                reasons.push(regression_blocker(case, regression, damage, node));
                break;
            }
        }
    }
}

/// Returns a damage that the node's next upgrade or boot would repeat.
fn repeatable_damage<'a>(
    case: &Case<'_>,
    regression: &'a Regression,
    node: &FreshNode<'_>,
) -> Option<&'a Damage> {
    let gets_kernel = regression
        .kernel
        .iter()
        .any(|kernel| would_get_kernel(case, node, kernel));

    for damage in &regression.damages {
        let gets_update = gets_kernel
            || regression
                .suspects(damage)
                .any(|package| would_get_package(case, regression, node, package));
        if gets_update
            && let Some(cards) = cards(node)
            && is_exposed_to_damage(regression, damage, node, &cards)
        {
            return Some(damage);
        }
    }
    None
}

/// Whether the node can install such a package. Its list of updates is up to a day old, so an upgrade
/// can bring any.
fn can_install(case: &Case<'_>, node: &FreshNode<'_>, matches: impl Fn(&str) -> bool) -> bool {
    let updates = node
        .packages()
        .and_then(|packages| packages.updates.as_ref());
    case.request.action == Action::Upgrade
        || updates.is_none_or(|all| all.keys().any(|name| matches(name)))
}

fn is_older_version(version: &str, other: &str) -> bool {
    version_numbers(version).lt(version_numbers(other))
}

/// Whether the node is about to move to this kernel or past it. It is if that cannot be told.
fn would_get_kernel(case: &Case<'_>, node: &FreshNode<'_>, kernel: &str) -> bool {
    let Some(kernels) = kernels(node) else {
        return true;
    };
    let next = kernels.next.as_ref().map(|next| next.version.as_str());
    if !is_older_version(&kernels.running, kernel) {
        return kernels.running != kernel && next == Some(kernel);
    }

    let is_waiting = can_install(case, node, is_kernel);
    next.is_none_or(|next| !is_older_version(next, kernel))
        || (is_waiting && kernels.pinned.is_none())
}

/// Whether the node is about to install this version or a later one, or has not booted with it yet.
fn would_get_package(
    case: &Case<'_>,
    regression: &Regression,
    node: &FreshNode<'_>,
    (name, version): (&String, &String),
) -> bool {
    let Some(packages) = node.packages() else {
        return true;
    };
    let Some(installed) = packages.versions.get(name) else {
        return false;
    };
    if is_older_version(installed, version) {
        return !packages.on_hold.contains(name)
            && can_install(case, node, |package| package == name);
    }
    if *node.name() == regression.node {
        return false;
    }

    let booted_at = node.power().and_then(|power| power.booted_at);
    let is_old_boot = booted_at.is_none_or(|at| at.as_millisecond() < regression.since_unix_ms);
    match is_installed_since_boot(node, name) {
        // A node that has a later version can have booted this one already.
        Some(true) => installed == version || is_old_boot,
        Some(false) => false,
        None => is_old_boot,
    }
}

/// Whether the node has the hardware and the need that were damaged, and is not prepared.
fn is_exposed_to_damage(
    regression: &Regression,
    damage: &Damage,
    node: &FreshNode<'_>,
    cards: &[CardState],
) -> bool {
    match damage {
        Damage::Renamed { card: old, to } => cards.iter().any(|card| {
            let has_new_name = card.name == *old && is_used_at_boot(node, to.as_str());
            matches_damaged_card(regression, old, card) && !card.is_pinned && !has_new_name
        }),
        Damage::CardLost(lost) => cards
            .iter()
            .any(|card| matches_damaged_card(regression, lost, card)),
        Damage::Broken(purpose) => has_same_drivers(regression, cards) && has_need(node, purpose),
        Damage::StayedDown => has_same_drivers(regression, cards),
    }
}

/// Whether a card is in use, and corresponds to the canary's damaged one.
fn matches_damaged_card(regression: &Regression, damaged: &IfaceName, card: &CardState) -> bool {
    // The canary's other cards have shown that they are not affected.
    let is_other_slot = card.driver.is_some() && !regression.drivers.contains_key(&card.name);
    card.is_used
        && regression.drivers.get(damaged) == Some(&card.driver)
        && (card.name == *damaged || is_other_slot)
}

/// Whether the node's cards in service use the same drivers as the canary's, or one set of drivers
/// contains the other.
fn has_same_drivers(regression: &Regression, cards: &[CardState]) -> bool {
    let in_service = cards.iter().filter(|card| card.is_in_service());
    let own = BTreeSet::from_iter(in_service.map(|card| &card.driver));

    let mut of_canary = BTreeSet::new();
    for (card, driver) in &regression.drivers {
        if !regression.spare.contains(card) {
            of_canary.insert(driver);
        }
    }

    // One of the two nodes can have more cards.
    own.is_subset(&of_canary) || of_canary.is_subset(&own)
}

/// Whether the node uses this network or storage. `true` if its needs are not all known.
fn has_need(node: &FreshNode<'_>, purpose: &Purpose) -> bool {
    let graph = node.cluster.graph(node.now);
    let Some(own) = graph.nodes.get(node.name()).filter(|own| own.is_complete) else {
        return true;
    };

    match purpose {
        Purpose::Storage(id) => own.storage(id).is_some(),
        _ => own.need(purpose).is_some(),
    }
}

/// Builds the NO-GO reason for a target whose update would repeat the damage to the canary.
fn regression_blocker(
    case: &Case<'_>,
    regression: &Regression,
    damage: &Damage,
    target: &FreshNode<'_>,
) -> Reason {
    let nodes = case.fresh_nodes.iter();
    let exposed = nodes.filter(|node| repeatable_damage(case, regression, node).is_some());
    let exposed = Vec::from_iter(exposed.map(FreshNode::name));
    let have = if exposed.len() == 1 { "has" } else { "have" };
    let same = damage.card().map_or("hardware", |_| "card");
    let detail = format!(
        "{} {have} the same {same} and the same update ({})",
        listed(exposed),
        describe_update(regression, damage)
    );

    let mut steps = Vec::new();
    if let Damage::Renamed { .. } = damage {
        let pin =
            "Pin the names of the cards with link files first: see `quorate explain boot-at-risk`.";
        steps.push(pin.to_owned());
    } else {
        steps.extend(steps_to_avoid_update(case, regression, damage, target));
    }
    let kind = ReasonKind::CanaryFailed;
    steps.push(format!(
        "If the cause is fixed in another way: `{}`.",
        shell!(
            "quorate mute {} --accept={} --for 30d --reason TEXT",
            regression.node,
            kind.name()
        )
    ));

    let text = Text::new(regression.headline(damage), detail);
    Reason::blocker(kind, Element::Node(regression.node.clone()), text).remedy_in_steps(steps)
}

/// Names the kernel and the first packages that can have caused the damage.
fn describe_update(regression: &Regression, damage: &Damage) -> String {
    let mut parts = Vec::new();
    if let Some(version) = &regression.kernel {
        parts.push(format!("kernel {version}"));
    }
    for (name, version) in regression.suspects(damage).take(3) {
        parts.push(format!("{name} {version}"));
    }
    parts.join(", ")
}

fn steps_to_avoid_update(
    case: &Case<'_>,
    regression: &Regression,
    damage: &Damage,
    target: &FreshNode<'_>,
) -> Vec<String> {
    let (mut waiting, mut installed) = (Vec::new(), Vec::new());
    for (name, version) in regression.suspects(damage) {
        if !would_get_package(case, regression, target, (name, version)) {
            continue;
        }

        let own = target
            .packages()
            .and_then(|packages| packages.versions.get(name));
        if own.is_none_or(|own| is_older_version(own, version)) {
            waiting.push(name.as_str());
        } else {
            installed.push(name.as_str());
        }
    }

    let mut steps = Vec::new();
    if regression.kernel.is_some() {
        let pin = "Keep the running kernel with `proxmox-boot-tool kernel pin VERSION`.";
        steps.push(pin.to_owned());
    }
    if !waiting.is_empty() {
        let names = ShellCommand::default().args(waiting.into_iter().take(MAX_NAMED));
        let command = shell!("apt-mark hold").append(&names);
        steps.push(format!("Hold back the update with `{command}`."));
    }
    if !installed.is_empty() {
        let names = ShellCommand::default().args(installed.into_iter().take(MAX_NAMED));
        steps.push(format!(
            "Downgrade and hold what is already installed: `{names}`."
        ));
    }
    steps
}
