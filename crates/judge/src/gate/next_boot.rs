//! Checks that each target is up, and that its files, packages and disks let it come back
//! unchanged.

use super::case::Case;
use super::verdict::Reason;
use super::{Action, inputs};
use crate::answer::Answer;
use crate::kind::ReasonKind;
use crate::text::Text;
use facts::power::PowerState;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

/// Proof that every target node is running and has reported all data that the rules about its
/// return read.
#[derive(Debug)]
pub(super) struct ComesBack(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<ComesBack> {
    // A request for a switch or a network passes this check, because Quorate cannot know whether it
    // will come back.
    let mut is_any = !case.request.things.is_empty();
    // A node that is already out needs no report of its own, and has no vote to lose.
    for name in case.silent_targets().filter(|name| case.is_out(name)) {
        is_any = true;
        let text = Text::new(
            format!("{name} is already out of the cluster"),
            "it does not report if it would come back",
        );
        reasons.push(Reason::warning(
            ReasonKind::TargetSilent,
            Element::Node(name.clone()),
            text,
        ));
    }
    let before = reasons.len();
    for name in case.silent_targets().filter(|name| !case.is_out(name)) {
        let (text, remedy) = match case.cause_of_silence(name) {
            Some(port) => (port.text, port.remedy.join(" ")),
            None => (
                format!("the agent on {name} does not report").into(),
                format!("Run `systemctl status quorate-agent` on {name}."),
            ),
        };
        reasons.push(
            Reason::missing(ReasonKind::TargetSilent, Element::Node(name.clone()), text)
                .remedy(remedy),
        );
    }
    for node in case.targets() {
        state(case, node, reasons);
        reasons.extend(inputs::missing_on_target(case, node));
    }
    let restarts = case.request.action.stops_guests();
    let restarted = case.targets().filter(|_| restarts);
    reasons.extend(restarted.filter_map(corosync_unknown));
    let is_clear = reasons.len() == before;
    for node in case.targets() {
        reasons.extend(early_reload(case, node).or_else(|| network(case, node)));
    }
    is_any |= case.targets().next().is_some();
    (is_any && is_clear).then_some(ComesBack(()))
}

/// Returns a reason if the agent failed to check corosync's next start.
fn corosync_unknown(node: &FreshNode<'_>) -> Option<Reason> {
    let headline = format!("{} cannot check if corosync would start", node.name());
    let why = if *node.fact(Family::CorosyncConf)? == Family::CorosyncConf.absent() {
        "it has no corosync.conf".to_owned()
    } else {
        node.corosync_conf()?.start.as_ref()?.errors.join("; ")
    };
    if why.is_empty() {
        return None;
    }

    let text = Text::new(headline, why);
    Some(inputs::unread(
        node,
        Answer::Unknown,
        ReasonKind::ReturnUnknown,
        text,
    ))
}

fn state(case: &Case<'_>, node: &FreshNode<'_>, reasons: &mut Vec<Reason>) {
    let name = node.name();
    let Some(power) = node.power() else {
        return;
    };
    let (new_reason, kind, text) = match power.state {
        PowerState::Running => return,
        PowerState::ShutdownScheduled => (
            Reason::blocker as fn(ReasonKind, Element, String) -> Reason,
            ReasonKind::NodeGoing,
            format!("a shutdown of {name} is scheduled already"),
        ),
        PowerState::ShuttingDown => (
            Reason::blocker as _,
            ReasonKind::NodeGoing,
            format!("{name} is shutting down already"),
        ),
        PowerState::Booting => (
            Reason::blocker as _,
            ReasonKind::NodeComing,
            format!("{name} has not finished booting"),
        ),
        PowerState::Unknown => (
            Reason::missing as _,
            ReasonKind::ReturnUnknown,
            format!("{name} does not report if it is running or shutting down"),
        ),
    };
    let seen = case.evidence(node, Family::Power, power.state.to_string());
    reasons.push(new_reason(kind, Element::Node(name.clone()), text).seen(seen));
}

/// Objects to a reload of files that use the names which the cards get only at the next boot.
fn early_reload(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let name = node.name();
    let graph = case.scene.cluster.graph(case.scene.now);
    let own = graph.nodes.get(name)?;
    let change = own
        .change_by_reload
        .as_ref()
        .filter(|it| case.request.action == Action::Network && Some(*it) != own.change.as_ref())?;
    let (answer, harms) = match change.describe(true) {
        fatal if fatal.is_empty() => (Answer::Warn, change.describe(false)),
        fatal => (Answer::NoGo, fatal),
    };
    harms.first()?;
    let text = Text::new(
        format!("the cards of {name} get their new names only at a boot"),
        harms.join("; "),
    );
    let subject = Element::Node(name.clone());
    let reason = Reason::new(answer, ReasonKind::NetworkWaits, subject, text);
    Some(reason.remedy(format!("Reboot {name} instead of applying the files.")))
}

/// Describes what applying the node's network files does. Fatal harm is a separate, blocking finding.
fn network(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (name, files) = (node.name(), node.interfaces()?);
    let graph = case.scene.cluster.graph(case.scene.now);
    let change = graph.nodes.get(name)?.change.as_ref();
    let is_pending = files.pending.is_some();
    let mut risks = change
        .map(|change| change.describe(false))
        .unwrap_or_default();
    let missing = change
        .into_iter()
        .flat_map(|change| &change.missing_ports)
        .filter(|_| is_pending);
    risks.extend(missing.map(|(owner, port)| format!("port {port} of {owner} does not exist")));
    let is_fatal = change.is_some_and(|change| !change.describe(true).is_empty());
    let (answer, detail) = match change {
        _ if is_fatal => return None,
        _ if !risks.is_empty() => (Answer::Warn, risks.join("; ")),
        _ if !is_pending => return None,
        Some(_) => (Answer::Go, "no path that is in use changes".to_owned()),
        None => (Answer::Warn, "their effect cannot be predicted".to_owned()),
    };
    let (what, file) = match is_pending {
        true => ("the pending network changes", "interfaces.new"),
        false => ("the edits to /etc/network/interfaces", "interfaces"),
    };
    let text = Text::new(format!("this applies {what} on {name}"), detail);
    let reason = Reason::new(
        answer,
        ReasonKind::NetworkWaits,
        Element::Node(name.clone()),
        text,
    )
    .seen(case.evidence(node, Family::Interfaces, file));
    if !is_pending {
        return Some(reason.remedy(format!(
            "`ifquery -a -c` on {name} shows how the file differs from the running network."
        )));
    }
    if case.request.action != Action::Network {
        return Some(reason.remedy(format!(
            "`rm /etc/network/interfaces.new` on {name} discards them."
        )));
    }
    Some(
        reason
            .remedy(format!(
                "Set up an automatic rollback on {name} first: `cp /etc/network/interfaces /root/interfaces.old`, then \
                 `systemd-run --unit=network-back --on-active=3min sh -c 'cp /root/interfaces.old /etc/network/interfaces; \
                 ifreload -a'`."
            ))
            .undo("`systemctl stop network-back.timer` keeps the new network."),
    )
}
