//! Checks what the HA manager will do with the targets' services, and whether it can.

use super::case::Case;
use super::ha_capacity::{self, MovingService};
use super::verdict::Reason;
use crate::cluster::FreshNode;
use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::request::Action;
use crate::rule::ha_view::{best, has_master};
use crate::text::Text;
use facts::ha::{Armed, Ha, HaNodeState, HaService, ServiceState};
use facts::ha_config::{HaConfig, ShutdownPolicy};
use facts::name::NodeName;
use facts::report::{Facts as _, Family};

/// Proof that HA's handling of every service on the targets is known, and that nothing holds up
/// their shutdown.
#[derive(Debug)]
pub(super) struct NothingStuck(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<NothingStuck> {
    let before = reasons.len();
    let (mut notes, mut leaving) = (Vec::new(), Vec::new());
    for node in case.targets() {
        match ha_of(case, node) {
            Some(ha) => leaving.extend(services(case, node, ha, reasons, &mut notes)),
            None if case.is_absent(node, Family::Ha) => {}
            None => {
                let name = node.name();
                let text = match is_quorate(node) {
                    true => case.gap(node, Family::Ha),
                    false => {
                        format!("{name} reports no quorum, so its HA state can be outdated").into()
                    }
                };
                reasons.push(
                    Reason::missing(ReasonKind::HaUnknown, Thing::Node(name.clone()), text)
                        .remedy(format!(
                            "`quorate-agent snapshot` on {name} shows what the agent cannot read, and why."
                        )),
                );
            }
        }
    }
    let is_clear = reasons.len() == before;
    reasons.extend(notes);
    reasons.extend(in_maintenance(case));
    ha_capacity::evaluate(case, &leaving, reasons);
    is_clear.then_some(NothingStuck(()))
}

/// The node's own HA state. For a node outside the membership, that of a quorate member.
fn ha_of<'a>(case: &'a Case<'_>, node: &'a FreshNode<'_>) -> Option<&'a Ha> {
    // Without quorum, HA's files are readable but can be stale.
    let has_ha_view = |node: &&FreshNode<'_>| is_quorate(node) && case.is_whole(node, Family::Ha);
    let of_others = || {
        case.others()
            .find(has_ha_view)
            .filter(|_| case.is_out(node.name()))
    };
    Some(node).filter(has_ha_view).or_else(of_others)?.ha()
}

fn is_quorate(node: &FreshNode<'_>) -> bool {
    node.corosync().and_then(|corosync| corosync.quorate) == Some(true)
}

/// Adds reasons about the node's services. Returns those that HA moves elsewhere.
fn services<'a>(
    case: &Case<'_>,
    node: &'a FreshNode<'_>,
    ha: &'a Ha,
    reasons: &mut Vec<Reason>,
    notes: &mut Vec<Reason>,
) -> Vec<MovingService<'a>> {
    let name = node.name();
    let here: Vec<(&String, &HaService)> = ha
        .services()
        // A service with an unreadable node counts on every node, and a moving one on both ends.
        .filter(|(_, service)| {
            let comes = is_in_transit(service) && service.target.as_ref() == Some(name);
            comes || service.node.as_ref().is_none_or(|on| on == name)
        })
        .collect();
    if case.request.action == Action::Network {
        notes.extend(watchdog(case, node, ha));
        return Vec::new();
    }
    reasons.extend(would_hang(case, node, ha));
    reasons.extend(not_taken_up(case, node, ha, &here));
    let mut leaving = Vec::new();
    for (id, service) in &here {
        let subject = Thing::Service((*id).clone());
        if is_in_transit(service) {
            let way = match (&service.node, &service.target) {
                (Some(from), Some(to)) => format!(" from {from} to {to}"),
                _ => String::new(),
            };
            let text = Text::new(format!("HA is moving {id}{way}"), "wait about a minute");
            reasons.push(
                Reason::blocker(ReasonKind::ServiceStuck, subject, text)
                    .seen(case.evidence(node, Family::Ha, "manager_status"))
                    .remedy("`ha-manager status` shows when it is done."),
            );
            continue;
        }
        if let Some(reason) = stays(case, node, ha, id, service) {
            notes.push(reason);
            continue;
        }
        let what = what_becomes(&ha.config, case.request.action);
        if what == ServiceFate::Moves
            && let Some(why) = ha_capacity::tied(case, node, id)
        {
            let text = Text::new(
                format!("{id} cannot leave {name}"),
                format!(
                    "{why}, and with shutdown_policy migrate the shutdown waits for it forever"
                ),
            );
            reasons.push(
                Reason::blocker(ReasonKind::ServiceStuck, subject, text)
                    .seen(case.evidence(node, Family::Guests, why))
                    .remedy(format!("Stop it first (`ha-manager set {id} --state stopped`), or remove what ties it to this node."))
                    .undo(format!("`ha-manager set {id} --state started`")),
            );
        } else {
            let text = format!("{id}: HA {}", what.words(name));
            notes.push(Reason::note(ReasonKind::ServiceMoves, subject, text));
            let is_to_run = service.state != Some(ServiceState::Stopped);
            let service = id.as_str();
            leaving.extend(
                (what != ServiceFate::Freezes && is_to_run)
                    .then_some(MovingService { node, service }),
            );
        }
    }
    leaving
}

/// A reason if HA does nothing for this service when its node goes down.
fn stays(
    case: &Case<'_>,
    node: &FreshNode<'_>,
    ha: &Ha,
    id: &str,
    service: &HaService,
) -> Option<Reason> {
    let (name, subject) = (node.name(), Thing::Service(id.to_owned()));
    if ha.is_disarmed() || ha.is_disarming() {
        let text = Text::new(
            format!("{id} goes down with {name}"),
            "HA is disarmed and does not move it",
        );
        return Some(
            Reason::warning(ReasonKind::ServiceMoves, subject, text)
                .seen(case.evidence(node, Family::Ha, "manager_status: disarm"))
                .remedy("`ha-manager crm-command arm-ha`")
                .undo("`ha-manager crm-command disarm-ha freeze`"),
        );
    }
    let text = Text::new(format!("{id} is in state error"), "HA does not move it");
    (service.state == Some(ServiceState::Error))
        .then(|| Reason::note(ReasonKind::ServiceMoves, subject, text))
}

/// Warns of other nodes in HA maintenance. Somebody could take them down at any moment.
fn in_maintenance<'a>(case: &'a Case<'_>) -> impl Iterator<Item = Reason> + 'a {
    let view = best(&case.fresh_nodes).into_iter();
    let all = view.flat_map(|(reader, ha)| {
        let states = ha.manager.iter().flat_map(|manager| &manager.node_status);
        states.map(move |(node, state)| (reader, node, state))
    });
    let others =
        all.filter(|(_, node, state)| **state == HaNodeState::Maintenance && !case.is_target(node));
    others.map(|(reader, node, _)| {
        let text = Text::new(format!("{node} is in HA maintenance"), "somebody could take it down at any moment");
        let seen = case.node(reader).and_then(|reader| case.evidence(reader, Family::Ha, format!("{node}: maintenance")));
        Reason::warning(ReasonKind::NodeGoing, Thing::Node(node.clone()), text)
            .seen(seen)
            .remedy(format!(
                "Ask who works on {node}. `ha-manager crm-command node-maintenance disable {node}` ends it."
            ))
    })
}

fn is_in_transit(service: &HaService) -> bool {
    matches!(
        service.state,
        Some(
            ServiceState::Migrate
                | ServiceState::Relocate
                | ServiceState::Fence
                | ServiceState::Recovery
        )
    )
}

/// Blocks a shutdown that would hang. The node's LRM waits until a master has frozen or moved its
/// services. If HA is disarmed with `freeze`, that has happened; with `ignore`, it never will.
fn would_hang(case: &Case<'_>, node: &FreshNode<'_>, ha: &Ha) -> Option<Reason> {
    let name = node.name();
    if ha.manager.as_ref()?.active_services(name) == Some(0) {
        return None;
    }
    let (why, seen, remedy) = if ha.is_disarmed() || ha.is_disarming() {
        (
            "HA is disarmed and ignores its services",
            "manager_status: disarm",
            "`ha-manager crm-command arm-ha`",
        )
    } else if has_master(&case.fresh_nodes) == Some(false) {
        (
            "no HA manager leads the cluster",
            "manager_status is no longer updated",
            "After a crash or a power cut a new master takes over within 2 minutes: `ha-manager status` shows it. If \
             not, run `systemctl restart pve-ha-crm` on one node after the other.",
        )
    } else {
        return None;
    };
    let text = Text::new(why, format!("the shutdown of {name} would hang"));
    Some(
        Reason::blocker(ReasonKind::HaMaster, Thing::Node(name.clone()), text)
            .seen(case.evidence(node, Family::Ha, seen))
            .remedy(remedy),
    )
}

/// Blocks while an HA command is queued that affects the node or its services.
fn not_taken_up(
    case: &Case<'_>,
    node: &FreshNode<'_>,
    ha: &Ha,
    here: &[(&String, &HaService)],
) -> Option<Reason> {
    let name = node.name();
    let concerns = |command: &&String| {
        let mut words = command.split_whitespace();
        let is_of_all = words.next().is_some_and(|word| word.ends_with("arm-ha"));
        let names = |word: &str| word == name.as_str() || here.iter().any(|(id, _)| *id == word);
        is_of_all && !here.is_empty() || words.any(names)
    };
    let command = ha.commands.iter().find(concerns)?;
    let text = Text::new(
        format!("HA was just asked to `{command}` and has not begun"),
        "wait 10 s",
    );
    Some(
        Reason::blocker(ReasonKind::ServiceStuck, Thing::Node(name.clone()), text)
            .seen(case.evidence(node, Family::Ha, format!("crm_commands: {command}")))
            .remedy("Watch `ha-manager status`."),
    )
}

/// Warns of an armed watchdog. A network change moves no service, and can cut the node off.
fn watchdog(case: &Case<'_>, node: &FreshNode<'_>, ha: &Ha) -> Option<Reason> {
    let name = node.name();
    if ha.armed(name) == Armed::No {
        return None;
    }
    let text = Text::new(
        format!("the watchdog of {name} could be armed"),
        "if the change cuts it off for a minute, it resets itself",
    );
    Some(
        Reason::warning(
            ReasonKind::WatchdogArmed,
            Thing::Node(name.clone()),
            text,
        )
        .seen(case.evidence(node, Family::Ha, "lrm_status"))
        .remedy(format!(
            "`ha-manager crm-command node-maintenance enable {name}` moves its services away first."
        ))
        .undo(format!(
            "`ha-manager crm-command node-maintenance disable {name}`"
        )),
    )
}

/// The fate of a service when its node goes down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServiceFate {
    Freezes,
    IsTakenOver,
    Moves,
}

impl ServiceFate {
    fn words(self, node: &NodeName) -> String {
        match self {
            Self::Freezes => format!("stops it, and it stays down until {node} is back"),
            Self::IsTakenOver => "stops it, and another node takes it over".to_owned(),
            Self::Moves => "moves it to another node first".to_owned(),
        }
    }
}

fn what_becomes(config: &HaConfig, action: Action) -> ServiceFate {
    let policy = config.datacenter.as_ref();
    let policy = policy.and_then(|datacenter| datacenter.shutdown_policy.as_ref());
    match policy {
        Some(ShutdownPolicy::Freeze) => ServiceFate::Freezes,
        Some(ShutdownPolicy::Failover) => ServiceFate::IsTakenOver,
        Some(ShutdownPolicy::Migrate) => ServiceFate::Moves,
        // Assume that an unknown policy is the one that can hold up the shutdown.
        Some(ShutdownPolicy::Other(_)) => ServiceFate::Moves,
        Some(ShutdownPolicy::Conditional) | None if action == Action::Shutdown => {
            ServiceFate::IsTakenOver
        }
        Some(ShutdownPolicy::Conditional) | None => ServiceFate::Freezes,
    }
}
