//! Checks that each target is up, and that its files, packages and disks let it come back
//! unchanged.

use super::Action;
use super::case::Case;
use super::verdict::Reason;
use crate::finding::text::Text;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use facts::name::list::listed;
use facts::network::interfaces::{Configuration, LastApplied};
use facts::report::{Facts as _, Family};
use facts::shell;
use facts::system::power::PowerState;
use facts::system::units::UnitStart;
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::topology::Change;

/// The maximum number of changed options that a reason quotes.
const MAX_QUOTED_OPTIONS: usize = 5;

/// Proof that every target node reports and is running.
#[derive(Debug)]
pub(super) struct ComesBack(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<ComesBack> {
    let before = reasons.len();
    for name in case.silent_targets() {
        reasons.push(silent_target_reason(case, name));
    }
    for node in case.targets() {
        reasons.extend(target_power_state_reason(case, node));
    }
    let is_clear = reasons.len() == before;

    for node in case.targets() {
        reasons.extend(
            premature_reload_reason(case, node).or_else(|| network_change_reason(case, node)),
        );
        reasons.extend(unchecked_edits_note(node));
        reasons.extend(edited_scripts_warning(case, node));
        reasons.extend(stopped_firewall_warning(case, node));
    }
    super::reload::evaluate(case, reasons);
    reasons.extend(undo_note(case));

    // A request for a switch or a network passes this check, because Quorate cannot know whether it
    // will come back.
    let has_target = !case.request.elements.is_empty() || case.targets().next().is_some();
    (has_target && is_clear).then_some(ComesBack(()))
}

/// A silent target is unknown even if it has no vote. It may only be cut off, and then still runs its
/// guests, and its files can have changed unseen.
fn silent_target_reason(case: &Case<'_>, name: &NodeName) -> Reason {
    let (text, remedy) = match case.cause_of_silence(name) {
        Some(port) => (Text::from(port), port.news.step_line()),
        None if case.is_out(name) => (
            Text::new(
                format!("{name} is out of the cluster and does not report"),
                "its guests may still run, and its files cannot be checked",
            ),
            format!(
                "Look at the console of {name}. If it is off or hangs, `quorate maintenance begin` accepts `--override {name}`."
            ),
        ),
        None => (
            format!("the agent on {name} does not report").into(),
            format!("Run `systemctl status quorate-agent` on {name}."),
        ),
    };
    Reason::missing(ReasonKind::TargetSilent, Element::Node(name.clone()), text).remedy(remedy)
}

/// Objects to a target that is booting or shutting down, or does not report whether it is.
fn target_power_state_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (name, power) = (node.name(), node.power()?);
    let (answer, kind, text) = match power.state {
        PowerState::Running => return None,
        PowerState::ShutdownScheduled => (
            Answer::NoGo,
            ReasonKind::NodeGoing,
            format!("a shutdown of {name} is scheduled already"),
        ),
        PowerState::ShuttingDown => (
            Answer::NoGo,
            ReasonKind::NodeGoing,
            format!("{name} is shutting down already"),
        ),
        PowerState::Booting => (
            Answer::NoGo,
            ReasonKind::NodeComing,
            format!("{name} has not finished booting"),
        ),
        PowerState::Unknown => (
            Answer::Unknown,
            ReasonKind::ReturnUnknown,
            format!("{name} does not report if it is running or shutting down"),
        ),
    };

    let seen = case.evidence(node, Family::Power, power.state.to_string());
    Some(Reason::new(answer, kind, Element::Node(name.clone()), text).seen(seen))
}

/// Warns if the node's firewall is stopped now but starts at boot. It is often stopped because its
/// rules do harm.
fn stopped_firewall_warning(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (name, boot) = (node.name(), node.boot()?);
    let unit = boot.stopped_firewall.as_ref()?;
    let start = boot.units.as_ref().and_then(|all| all.at_boot.get(unit));
    if !case.request.action.stops_guests() || start.is_some_and(|start| *start != UnitStart::Starts)
    {
        return None;
    }

    let text = Text::new(
        format!("{name} or its guests might be cut off after the boot"),
        "its firewall is stopped now, but is enabled and starts at boot",
    );
    let reason = Reason::warning(ReasonKind::BootRisk, Element::Node(name.clone()), text)
        .seen(case.evidence(node, Family::Boot, format!("{unit} does not run")))
        .remedy(format!(
            "Check the firewall's rules. Then try them with a console at hand: `{}` on {name}. `{}` takes them out again.",
            shell!("systemctl start {}", unit),
            shell!("systemctl stop {}", unit)
        ));
    Some(reason)
}

/// Objects to reloading network files that use card names which exist only after the next boot.
fn premature_reload_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let name = node.name();
    let graph = case.scene.cluster.graph(case.scene.now);
    let own = graph.nodes.get(name)?;
    let change = own.change_by_reload.as_ref()?;
    if case.request.action != Action::Network || own.change.as_ref() == Some(change) {
        return None;
    }

    let (answer, harms) = match change.describe(true) {
        fatal if fatal.is_empty() => (Answer::Warn, change.describe(false)),
        fatal => (Answer::NoGo, fatal),
    };
    if harms.is_empty() {
        return None;
    }

    let text = Text::from_clauses(
        format!("the cards of {name} get their new names only at a boot"),
        harms,
    );
    let subject = Element::Node(name.clone());
    let reason = Reason::new(answer, ReasonKind::NetworkWaits, subject, text);
    Some(reason.remedy(format!("Reboot {name} instead of applying the files.")))
}

/// Describes what applying the node's network files does. Fatal harm is a separate, blocking finding.
fn network_change_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (name, files) = (node.name(), node.interfaces()?);
    let graph = case.scene.cluster.graph(case.scene.now);
    let change = graph.nodes.get(name)?.change.as_ref();
    if change.is_some_and(|change| !change.describe(true).is_empty()) {
        return None;
    }

    let is_pending = files.pending.is_some();
    let is_edited = files.current.as_ref().is_some_and(Configuration::is_edited);
    let is_reload = case.request.action == Action::Network;
    let (answer, details) = match change {
        Some(change) => match describe_change_risks(change, is_pending) {
            Some(risks) if is_reload && change.cuts_off_running_guests() => (Answer::NoGo, risks),
            Some(risks) => (Answer::Warn, risks),
            None if is_pending => (
                Answer::Go,
                vec!["no path that is in use changes".to_owned()],
            ),
            None => return None,
        },
        None if is_pending || is_edited => (
            Answer::Warn,
            vec!["their effect cannot be predicted".to_owned()],
        ),
        None => return None,
    };

    let (what, file) = match is_pending {
        true => ("the pending network changes", "interfaces.new"),
        false => ("the edits to /etc/network/interfaces", "interfaces"),
    };
    let text = Text::from_clauses(format!("this applies {what} on {name}"), details);
    let subject = Element::Node(name.clone());
    let reason = Reason::new(answer, ReasonKind::NetworkWaits, subject, text).seen(case.evidence(
        node,
        Family::Interfaces,
        file,
    ));
    Some(reason.remedy(match is_pending {
        true => format!("`rm /etc/network/interfaces.new` on {name} discards them."),
        false => format!(
            "`ifquery -a -c` on {name} shows how the file differs from the running network."
        ),
    }))
}

/// Describes the harms that are not fatal, and the options whose effect is in doubt.
fn describe_change_risks(change: &Change, is_pending: bool) -> Option<Vec<String>> {
    let mut risks = change.describe(false);
    if is_pending {
        for (owner, port) in &change.missing_ports {
            risks.push(format!("port {port} of {owner} does not exist"));
        }
    }

    let doubts = change.doubts.iter().take(MAX_QUOTED_OPTIONS);
    risks.extend(doubts.map(ToString::to_string));
    if change.doubts.len() > MAX_QUOTED_OPTIONS {
        let more = counted(change.doubts.len() - MAX_QUOTED_OPTIONS, "more option");
        risks.push(format!("likewise {more}"));
    }

    (!risks.is_empty()).then_some(risks)
}

/// Points to the way back from a network change. A refused change needs it most, if it is overridden.
fn undo_note(case: &Case<'_>) -> Option<Reason> {
    if case.request.action != Action::Network || case.request.nodes.is_empty() {
        return None;
    }

    let text = Text::new(
        "try the change so that it undoes itself",
        "the steps are in /usr/share/doc/quorate/network-changes.md",
    );
    Some(Reason::note(ReasonKind::NetworkUndo, case.subject(), text))
}

/// Warns of scripts that have never run at a boot. Nobody can predict what they do.
fn edited_scripts_warning(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let scripts = &node.boot()?.edited_network_scripts;
    if scripts.is_empty() || !case.request.action.stops_guests() {
        return None;
    }

    let name = node.name();
    let text = Text::new(
        format!("the network of {name} may come up differently"),
        format!("edited since its last boot: {}", listed(scripts)),
    );
    let reason = Reason::warning(ReasonKind::BootRisk, Element::Node(name.clone()), text);
    Some(reason.remedy("Read the change, and have the node's console at hand during the boot."))
}

/// Notes that an edit may have changed options that are not judged, and nobody knows which.
pub(super) fn unchecked_edits_note(node: &FreshNode<'_>) -> Option<Reason> {
    let current = node.interfaces()?.current.as_ref()?;
    if current.last_applied != LastApplied::Unknown || !current.has_unjudged_options() {
        return None;
    }

    let name = node.name();
    let detail = format!("edits to hooks and uncommon options in the network files of {name}");
    let text = Text::new("not checked", detail);
    let subject = Element::Node(name.clone());
    Some(Reason::note(ReasonKind::NotChecked, subject, text))
}
