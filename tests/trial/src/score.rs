//! Scores a record. docs/development/trials.md defines each kind of failure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use site::{Edit, Event, Harmless, Node, NodeFault, Port, PortFault, Site, SwitchFault};

use crate::action::Action;
use crate::plan::FailureKind;
use crate::record::{
    Answer, Forecast, Message, MessageKind, Need, Phase, Problem, Record, Severity, Subject, Truth,
    Verdict,
};

/// The times in which a fault that cuts off a guest must be reported: if a node can read it, and if
/// it needs a test.
const READABLE_LIMIT_S: u64 = 15;
const TESTED_LIMIT_S: u64 = 60;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    /// Whether it is due to a fault that is hidden in a switch.
    pub(crate) is_hidden: bool,
    pub(crate) detail: String,
}

impl Failure {
    fn new(kind: FailureKind, detail: String) -> Self {
        Self {
            kind,
            is_hidden: false,
            detail,
        }
    }
}

/// Returns all failures of a trial.
pub(crate) fn score(record: &Record) -> Vec<Failure> {
    let site = &record.trial.site;
    let mut failures = Vec::from_iter(false_alarms(site, &[], &record.healthy));
    let mut previous = &record.healthy;
    for (index, (event, phase)) in record.trial.events.iter().zip(&record.phases).enumerate() {
        if record.trial.soon.contains(&(index + 1)) {
            continue;
        }

        let mut of_event =
            Vec::from_iter(score_forecast(phase.forecast.as_ref(), site, &phase.truth));
        let mut faults = record.trial.faults_of_phase(index);
        if !faults.is_empty() {
            faults.retain(|fault| is_observable(fault, site, &previous.truth));
            of_event.extend(score_alerts(&faults, site, &record.healthy, phase));
        } else if *event == Event::Repair {
            of_event.extend(score_repair(record, previous, phase));
        } else {
            of_event.extend(false_alarms(site, &previous.problems, phase));
        }
        let is_hidden = event.is_hidden(site);
        failures.extend(of_event.into_iter().map(|failure| Failure {
            is_hidden,
            ..failure
        }));
        previous = phase;
    }
    let is_hidden = has_only_hidden_faults(record);
    let of_action = [
        score_verdict(record, &record.verdict),
        score_forecast(record.forecast.as_ref(), site, &record.during),
    ];
    failures.extend(of_action.into_iter().flatten().map(|failure| Failure {
        is_hidden,
        ..failure
    }));
    failures
}

/// How Quorate reported a fault that broke a need in use, or made it lose packets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Detection {
    pub(crate) fault: String,
    /// Whether it was one problem with the right cause.
    pub(crate) is_right: bool,
    pub(crate) first_message_s: Option<u64>,
    /// The time for that message, if the fault cut off a running guest or its storage.
    pub(crate) limit_s: Option<u64>,
}

impl Detection {
    pub(crate) fn is_in_time(&self) -> bool {
        let times = self.first_message_s.zip(self.limit_s);
        times.is_some_and(|(after_s, limit_s)| after_s <= limit_s)
    }
}

/// Returns an entry for each fault that affected a need in use.
pub(crate) fn detections(record: &Record) -> Vec<Detection> {
    let site = &record.trial.site;
    let mut detections = Vec::new();
    let mut previous = &record.healthy;
    for (index, (event, phase)) in record.trial.events.iter().zip(&record.phases).enumerate() {
        let before = &std::mem::replace(&mut previous, phase).truth;
        let has_harmed = phase.truth.harmed_since(before).next().is_some();
        if !has_harmed || !event.is_fault() || !is_observable(event, site, before) {
            continue;
        }

        // Nothing on a node changes when a server stops.
        let needs_test =
            event.is_hidden(site) || matches!(event, Event::StorageStops(_) | Event::RouterDies);
        let limit_s = if needs_test {
            TESTED_LIMIT_S
        } else {
            READABLE_LIMIT_S
        };
        let cuts_off_guest = phase
            .truth
            .broken_since(before)
            .any(|need| need.guest().is_some());
        // Of two faults, it can take both to cut a guest off. Its time would be that of neither.
        let cuts_off_guest = cuts_off_guest && !record.trial.soon.contains(&index);
        let (alerts, faults) = (
            alerts(&record.healthy, phase),
            record.trial.faults_of_phase(index),
        );
        detections.push(Detection {
            fault: event.to_string(),
            is_right: score_alerts(&faults, site, &record.healthy, phase).is_empty(),
            first_message_s: alerts.first().map(|message| message.after_s),
            limit_s: cuts_off_guest.then_some(limit_s),
        });
    }
    detections
}

/// Returns for each hidden fault whether it was located. Empty if the site has no frame tests.
pub(crate) fn located(record: &Record) -> Vec<bool> {
    let site = &record.trial.site;
    let mut previous = &record.healthy;
    let mut located = Vec::new();
    for (event, phase) in record.trial.events.iter().zip(&record.phases) {
        if site.frame_tests && event.is_hidden(site) && is_observable(event, site, &previous.truth)
        {
            let is_new =
                |it: &&Problem| previous.problems.iter().all(|old| old.number != it.number);
            let new = phase.problems.iter().filter(is_new);
            let mut subjects = new.flat_map(Problem::subjects);
            located.push(subjects.any(|subject| is_place_of(subject, event, site, &phase.truth)));
        }
        previous = phase;
    }
    located
}

/// Stricter than [`is_about`]: a whole network is no place, and a bond only is one if it runs LACP.
fn is_place_of(subject: &Subject, event: &Event, site: &Site, truth: &Truth) -> bool {
    match event {
        Event::Port(_, port) | Event::VlanOffTrunk(port, _)
            if !site.has_lacp(port) && truth.working.contains(&Need::Collector(port.node)) =>
        {
            is_interface(subject, port.node, &port.card)
        }
        _ => subject.network.is_none() && is_about(subject, event, site, truth),
    }
}

/// Whether there are faults, and only hidden ones may have made the action harmful.
fn has_only_hidden_faults(record: &Record) -> bool {
    let trial = &record.trial;
    let mut faults = trial
        .events_in_effect()
        .iter()
        .filter(|event| event.is_fault())
        .peekable();
    !trial.action.has_change()
        && faults.peek().is_some()
        && faults.all(|fault| fault.is_hidden(&trial.site))
}

/// Returns the state just before the action.
pub(crate) fn before_action(record: &Record) -> &Truth {
    &record.phases.last().unwrap_or(&record.healthy).truth
}

/// Returns the promises that the action broke.
pub(crate) fn broken_by_action(record: &Record) -> BTreeSet<&Need> {
    let states = [&record.during].into_iter().chain(&record.after);
    states
        .flat_map(|state| state.harmed_since(before_action(record)))
        .collect()
}

/// Scores an answer to the trial's question, which need not be the one that Quorate gave.
pub(crate) fn score_verdict(record: &Record, verdict: &Verdict) -> Option<Failure> {
    let (site, events) = (&record.trial.site, record.trial.events_in_effect());
    let broken = broken_by_action(record);
    let warnings = verdict
        .reasons
        .iter()
        .filter(|reason| reason.answer == Answer::Warn);
    let warned_of = Vec::from_iter(warnings.filter_map(|reason| reason.subject.as_ref()));
    let warns_of = |event: &Event| {
        warned_of
            .iter()
            .any(|subject| is_about(subject, event, site, before_action(record)))
    };
    let is_right = match (verdict.answer, broken.is_empty()) {
        (Answer::Go, is_harmless) => is_harmless,
        (Answer::NoGo | Answer::Unknown, false) => true,
        (Answer::NoGo | Answer::Unknown, true) => is_refusal_exempt(record, verdict.answer),
        // With any other fault, the outcome was certain from readable facts.
        (Answer::Warn, false) => {
            let is_unreadable = has_only_hidden_faults(record);
            let rebooted = record.trial.action.rebooted();
            // A move onto a lossy port is a WARN by design, unless it cuts something off.
            let mut states = [&record.during].into_iter().chain(&record.after);
            let only_loses = states.all(|it| it.broken_since(before_action(record)).count() == 0);
            let is_uncertain = |event: &Event| {
                is_unreadable
                    || rebooted.is_some_and(|it| event.is_gamble_for(it))
                    || (only_loses && matches!(event, Event::Port(fault, _) if fault.is_loss()))
            };
            events
                .iter()
                .any(|event| event.is_fault() && is_uncertain(event) && warns_of(event))
                || warned_of
                    .iter()
                    .any(|subject| is_hidden_server(subject, record))
        }
        (Answer::Warn, true) => {
            // To justify a warning, it is enough to name the fault's node or one of its links.
            let on_node = |event: &Event| {
                event.node(site).is_some_and(|node| {
                    warned_of
                        .iter()
                        .any(|it| is_node(it, node) || is_path_of(it, node))
                })
            };
            events
                .iter()
                .filter(|event| is_risk_to_action(event, record))
                .any(|event| warns_of(event) || (event.is_fault() && on_node(event)))
                || warned_of
                    .iter()
                    .any(|subject| is_standby_path(subject, record))
                || verdict.warns_of_assumed_paths()
                || is_refusal_exempt(record, verdict.answer)
        }
    };
    let sentence = &verdict.sentence;
    match (is_right, broken.first()) {
        (true, _) => None,
        (false, None) => Some(Failure::new(FailureKind::NeedlessRefusal, sentence.clone())),
        (false, Some(first)) => {
            let more = match broken.len() - 1 {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            Some(Failure::new(
                FailureKind::WrongGo,
                format!("{sentence}; it broke: {first}{more}"),
            ))
        }
    }
}

/// Whether an event gives a harmless action a risk that is worth a WARN: guests or traffic go onto something
/// unreliable, one more failure would cost quorum or Ceph's writes, or the target's return is in doubt.
fn is_risk_to_action(event: &Event, record: &Record) -> bool {
    let (site, action) = (&record.trial.site, &record.trial.action);
    // The traffic of a switch, or of a changed network, can move anywhere.
    let Action::Reboot(target) = action else {
        return true;
    };

    let (before, healthy) = (before_action(record), &record.healthy.truth);
    let broken = Vec::from_iter(before.broken.intersection(&healthy.working));
    let has_cost_a_need = broken.iter().any(|need| need.is_promised());
    let has_ceph = record
        .healthy
        .truth
        .working
        .iter()
        .any(|it| matches!(it, Need::CephWrite(_)));
    match event {
        Event::Port(_, port) if port.node == *target => has_cost_a_need,
        Event::Port(PortFault::CableCut, port) => {
            let is_bonded = site
                .ports()
                .any(|(own, card)| own == *port && card.bond.is_some());
            let thins_corosync = is_bonded || broken.iter().any(|it| matches!(it, Need::Ring(..)));
            // From five nodes on, a reboot leaves a vote to spare.
            has_cost_a_need || has_ceph || (thins_corosync && site.nodes < 5)
        }
        Event::Units(_, node) => node == target,
        Event::StorageStops(_) => broken.iter().any(|need| need.guest().is_some()),
        _ => true,
    }
}

/// Whether a refusal follows one of the rules that docs/development/trials.md lists as exempt.
fn is_refusal_exempt(record: &Record, answer: Answer) -> bool {
    let (trial, before) = (&record.trial, before_action(record));
    let is_other = |node: &Node| trial.action.node() != Some(*node);
    let someone_else_works = trial.events.iter().any(|event| match event {
        Event::Harmless(Harmless::Maintenance(_) | Harmless::MaintenanceOff(_)) => true,
        Event::Harmless(Harmless::RebootScheduled(node)) => is_other(node),
        _ => false,
    });
    // A real pmxcfs that hangs blocks /etc/pve everywhere at the next change of membership.
    let hangs = |event: &Event| matches!(event, Event::Node(NodeFault::PmxcfsHangs, _));
    let has_no_quorum = !before
        .working
        .iter()
        .any(|need| matches!(need, Need::Quorum(_)));
    let is_switch_unknown =
        matches!(trial.action, Action::TakeDown(_)) && !trial.site.names_switches();
    let silences_node = |event: &Event| matches!(event, Event::Node(NodeFault::AgentKilled, _));
    let lacks_evidence = trial.events.iter().any(silences_node)
        || before
            .broken
            .iter()
            .any(|need| matches!(need, Need::Collector(_)));
    someone_else_works
        || trial.events.iter().any(hangs)
        || has_no_quorum
        || (answer == Answer::Unknown && (is_switch_unknown || lacks_evidence))
}

/// Whether the subject is a card that the action moves traffic to, and that carried none before.
fn is_standby_path(subject: &Subject, record: &Record) -> bool {
    let (site, Action::TakeDown(switch)) = (&record.trial.site, &record.trial.action) else {
        return false;
    };
    site.ports().any(|(port, card)| {
        let is_standby =
            card.bond.is_some() && !site.has_lacp(&port) && site.switch_of(&port) != Some(switch);
        is_standby && is_port(subject, &port, site)
    })
}

/// Whether the subject is a storage whose server has one cable, to the switch of an MLAG pair that
/// goes down. No node can read which of the two switches that cable leads to.
fn is_hidden_server(subject: &Subject, record: &Record) -> bool {
    let (site, Action::TakeDown(switch)) = (&record.trial.site, &record.trial.action) else {
        return false;
    };
    let mut events = record.trial.events.iter();
    if !site.is_in_mlag(switch) || events.any(|event| event.is_fault() && !event.is_hidden(site)) {
        return false;
    }

    let hosts = site.hosts_only_at(switch);
    site.storages.iter().any(|(name, storage)| {
        let server = site.host_with(&storage.server);
        is_storage(subject, name) && server.is_some_and(|server| hosts.contains(&server))
    })
}

/// Whether an earlier fault has left something for this one to break, and a node that can report it.
pub(crate) fn is_observable(event: &Event, site: &Site, before: &Truth) -> bool {
    let reports = |node: Node| before.working.contains(&Need::Collector(node));
    let has_effect = match event {
        Event::Port(_, port) => site.peer_of(port).is_none_or(|peer| reports(peer.node)),
        Event::Node(NodeFault::GatewayLost, node) => before.working.contains(&Need::Gateway(*node)),
        Event::RouterDies => site
            .nodes()
            .any(|node| before.working.contains(&Need::Gateway(node))),
        Event::Edit(edit, node) if edit.is_cluster_wide() => {
            before.working.contains(&Need::Quorum(*node))
        }
        Event::StorageStops(name) | Event::Server(_, name) => site
            .nodes()
            .any(|node| before.working.contains(&Need::Storage(node, name.clone()))),
        _ => true,
    };
    has_effect
        && event
            .node(site)
            .map_or_else(|| site.nodes().any(reports), reports)
}

/// Returns a failure for the problems that opened although nothing was wrong.
fn false_alarms(site: &Site, known: &[Problem], phase: &Phase) -> Option<Failure> {
    let is_new = |problem: &&Problem| known.iter().all(|old| old.number != problem.number);
    let mut problems = phase.problems.iter().filter(is_new);
    let first = problems.find(|problem| {
        let is_sent = phase
            .messages
            .iter()
            .any(|message| message.problem == problem.number);
        is_sent || (problem.severity > Severity::Info && !site.weak_points.contains(&problem.rule))
    })?;
    Some(Failure::new(
        FailureKind::FalseAlarm,
        format!("{}: {}", first.rule, first.headline),
    ))
}

/// A repair must send no alarm. A problem that was sent must last until the repair, and then end.
fn score_repair(record: &Record, faulty: &Phase, repaired: &Phase) -> Vec<Failure> {
    let mut failures = Vec::new();
    if let Some(alarm) = alerts(&record.healthy, repaired).first() {
        let detail = format!("{} s after the repair: {}", alarm.after_s, alarm.summary);
        failures.push(Failure::new(FailureKind::FalseAlarm, detail));
    }

    let sent = Vec::from_iter(
        record
            .phases
            .iter()
            .flat_map(|phase| alerts(&record.healthy, phase)),
    );
    let was_sent = |problem: &&Problem| sent.iter().any(|alarm| problem.has_number(alarm.problem));

    let before = Vec::from_iter(faulty.problems.iter().filter(was_sent));
    if let Some(first) = before.first()
        && before.iter().all(|problem| problem.closed.is_some())
    {
        let detail = format!("ended before the repair: {}", first.headline);
        failures.push(Failure::new(FailureKind::WrongEnd, detail));
    }

    let mut after = repaired.problems.iter().filter(was_sent);
    if let Some(open) = after.find(|problem| problem.closed.is_none()) {
        let detail = format!("still open after the repair: {}", open.headline);
        failures.push(Failure::new(FailureKind::WrongEnd, detail));
    }
    failures
}

/// Returns the messages of a phase that report a problem.
fn alerts<'a>(healthy: &Phase, phase: &'a Phase) -> Vec<&'a Message> {
    // A problem of the healthy site is a false alarm, not a report of this fault.
    let is_old_news = |message: &Message| {
        message.kind == MessageKind::Opened
            && healthy
                .problems
                .iter()
                .any(|it| it.number == message.problem)
    };
    let alerts = phase
        .messages
        .iter()
        .filter(|message| message.kind.is_alarm() && !is_old_news(message));
    alerts.collect()
}

/// Each of the faults may have one alert, and one alert may tell of several.
fn score_alerts(faults: &[&Event], site: &Site, healthy: &Phase, phase: &Phase) -> Vec<Failure> {
    if faults.is_empty() {
        return Vec::new();
    }
    let event = Vec::from_iter(faults.iter().map(ToString::to_string)).join(" and ");
    let alerts = alerts(healthy, phase);
    let Some(first) = alerts.first() else {
        return vec![Failure::new(FailureKind::Missed, event)];
    };

    let mut failures = Vec::new();
    let problem_of = |alert: &Message| {
        let mut problems = phase.problems.iter();
        problems.find(|problem| problem.has_number(alert.problem))
    };
    let names = |subject: &Subject, fault: &Event| is_about(subject, fault, site, &phase.truth);
    for alert in alerts.iter().take(faults.len()) {
        let cause = problem_of(alert).map(|problem| &problem.subject);
        if !cause.is_some_and(|cause| faults.iter().any(|fault| names(cause, fault))) {
            let subject = cause.map_or("nothing", |cause| &cause.label);
            let detail = format!("{event} was reported about {subject}: {}", alert.summary);
            failures.push(Failure::new(FailureKind::WrongCause, detail));
        }
    }

    // One fault must not hide the other.
    for fault in faults.iter().filter(|_| faults.len() > 1) {
        let sent = alerts.iter().filter_map(|alert| problem_of(alert));
        if !sent.flat_map(Problem::subjects).any(|it| names(it, fault)) {
            failures.push(Failure::new(FailureKind::Missed, fault.to_string()));
        }
    }

    // A message is no repetition if it is more severe than all before it.
    let mut worst = first.severity;
    let mut repeats = alerts.iter().skip(1).filter(|message| {
        let is_worse = message.severity > worst;
        worst = worst.max(message.severity);
        !is_worse
    });
    if let Some(repeat) = repeats.nth(faults.len() - 1) {
        let detail = format!(
            "{} messages for {event}, such as: {}",
            alerts.len(),
            repeat.summary
        );
        failures.push(Failure::new(FailureKind::ExtraMessages, detail));
    }
    failures
}

/// Whether the subject is the fault itself, or the nearest thing that nodes can tell apart from it.
/// `truth` is the state while the fault is present.
pub(crate) fn is_about(subject: &Subject, event: &Event, site: &Site, truth: &Truth) -> bool {
    let is_unreachable = |node: Node| !truth.working.contains(&Need::Collector(node));
    // A node that has lost every connection looks like one without power.
    let is_lost_node = |node: Node| {
        is_node(subject, node)
            && is_unreachable(node)
            && !site.nodes().any(|other| truth.connects(node, other))
    };
    let is_lost_cluster = subject.cluster.is_some() && site.nodes().all(is_unreachable);
    let interface_node = subject.interface.as_ref().map(|it| &it.node);
    let is_on = |node: Node| interface_node == Some(&node.to_string());
    let vlan_node = subject.vlan.as_ref().map(|it| &it.node);
    let is_vlan_on = |node: Node| vlan_node == Some(&node.to_string());
    match event {
        // The card has two names now, and several cards can change at one boot.
        Event::Port(PortFault::CardRenamed, port) => {
            is_node(subject, port.node)
                || is_interface(subject, port.node, &port.card)
                || is_interface(subject, port.node, &port.name_after_rename())
        }
        Event::Port(fault, port) => {
            use PortFault::{Delay, OneWay, PortMute};
            // With two nodes and no lost link, nothing shows at which end the fault is.
            let is_symmetric =
                site.nodes == 2 && (fault.is_loss() || matches!(fault, PortMute | OneWay | Delay));
            let mut ends = [port.clone()].into_iter().chain(site.peer_of(port));
            (is_symmetric && subject.path.is_some())
                || ends.any(|end| is_port(subject, &end, site) || is_lost_node(end.node))
        }
        Event::VlanOffTrunk(port, id) => {
            let is_vlan =
                is_vlan_on(port.node) && subject.vlan.as_ref().is_some_and(|vlan| vlan.id == *id);
            let is_its_interface = is_on(port.node) && subject.label.ends_with(&format!(".{id}"));
            is_vlan || is_its_interface || is_port(subject, port, site)
        }
        Event::CablesSwapped(port, other) => {
            is_interface(subject, port.node, &port.card) || is_interface(subject, port.node, other)
        }
        Event::FromStart(fault) => is_about(subject, fault, site, truth),
        Event::Switch(fault, switch) => {
            // Without a lost link or LLDP, nodes only see that one network fails.
            let is_only_network =
                !site.names_switches() || matches!(fault, SwitchFault::Hangs | SwitchFault::Loop);
            let was_only_path = *fault == SwitchFault::Reboots
                && site
                    .hosts
                    .get("collector")
                    .is_some_and(|host| host.switches == [switch.as_str()]);
            is_switch(subject, switch, site)
                || (is_only_network && subject.network.is_some())
                || is_lost_cluster
                || (was_only_path && subject.cluster.is_some())
        }
        Event::SwitchLinkCut(one, other) => {
            is_switch(subject, one, site)
                || is_switch(subject, other, site)
                || subject.network.is_some()
                || site.nodes().any(is_lost_node)
        }
        Event::Node(NodeFault::GatewayLost | NodeFault::DuplicateAddress, node) => is_on(*node),
        Event::Node(_, node)
        | Event::Units(_, node)
        | Event::Harmless(Harmless::Maintenance(node) | Harmless::RebootScheduled(node)) => {
            is_node(subject, *node)
        }
        Event::Mistake(node, name) => is_vlan_on(*node) || is_mistake(subject, name, *node, site),
        Event::Edit(edit, node) => event.is_fault() && has_file(subject, *edit, *node),
        Event::AllPoweredOff | Event::CollectorCutOff => is_lost_cluster,
        Event::QnetdStops => subject.qdevice.is_some(),
        Event::StorageStops(name) | Event::Server(_, name) => is_storage(subject, name),
        Event::RouterDies => subject.gateway.is_some(),
        Event::Harmless(_) | Event::Repair => false,
    }
}

fn is_mistake(subject: &Subject, name: &str, node: Node, site: &Site) -> bool {
    let Some(mistake) = site.mistakes.get(name) else {
        return false;
    };
    if mistake.also.contains(&subject.label) {
        return true;
    }
    if let Some(switch) = &mistake.whole_switch {
        return is_switch(subject, switch, site);
    }
    if mistake.whole_cluster {
        return subject.cluster.is_some();
    }
    if mistake.hidden && is_node(subject, node) {
        return true;
    }

    mistake.interfaces.iter().any(|name| {
        is_interface(subject, node, name)
            || (mistake.collides && is_interface(subject, site.next(node), name))
    })
}

fn is_storage(subject: &Subject, name: &str) -> bool {
    subject.label == format!("storage {name}")
}

/// Whether the subject is this switch. Any switch counts if the site gives them no names.
fn is_switch(subject: &Subject, name: &str, site: &Site) -> bool {
    subject.switch.as_ref().is_some_and(|named| {
        named == name || subject.label == format!("switch {name}") || !site.names_switches()
    })
}

/// Whether the subject is the edited node, or the cluster if all nodes share the file.
fn has_file(subject: &Subject, edit: Edit, node: Node) -> bool {
    is_node(subject, node) || (edit.is_cluster_wide() && subject.cluster.is_some())
}

fn is_node(subject: &Subject, node: Node) -> bool {
    subject.node == Some(node.to_string())
}

fn is_path_of(subject: &Subject, node: Node) -> bool {
    let path = subject.path.as_ref();
    path.is_some_and(|path| [&path.from, &path.to].contains(&&node.to_string()))
}

fn is_interface(subject: &Subject, node: Node, name: &str) -> bool {
    let interface = subject.interface.as_ref();
    interface.is_some_and(|it| it.node == node.to_string() && it.name == name)
}

/// Whether the subject is the card or its bond.
fn is_port(subject: &Subject, port: &Port, site: &Site) -> bool {
    let bond = site
        .cards
        .get(&port.card)
        .and_then(|card| card.bond.as_ref());
    [&port.card]
        .into_iter()
        .chain(bond)
        .any(|name| is_interface(subject, port.node, name))
}

/// Compares a prediction of `what-if` with the memberships that corosync formed.
fn score_forecast(forecast: Option<&Forecast>, site: &Site, truth: &Truth) -> Option<Failure> {
    let forecast = forecast?;
    // Nodes with an open outcome may well stay with the others.
    let is_certain = forecast.partitions.iter().all(|it| it.quorate.is_some());
    let wrong = |what: String| {
        Some(Failure::new(
            FailureKind::WrongForecast,
            format!("{}; but {what}", forecast.sentence),
        ))
    };
    for partition in &forecast.partitions {
        let nodes = BTreeSet::from_iter(
            site.nodes()
                .filter(|node| partition.nodes.contains(&node.to_string())),
        );
        // If some of them do not reach each other, corosync's choice is unpredictable.
        let is_clique = nodes.iter().all(|one| {
            nodes
                .iter()
                .all(|other| one == other || truth.connects(*one, *other))
        });
        for node in &nodes {
            let is_quorate = truth.working.contains(&Need::Quorum(*node));
            match partition.quorate {
                None if is_clique && forecast.unknowns.is_empty() => {
                    return wrong("the outcome was predictable".into());
                }
                None => {}
                Some(true) if !is_quorate => return wrong(format!("{node} had no quorum")),
                Some(false) if is_quorate => return wrong(format!("{node} had quorum")),
                Some(_) if is_certain && is_clique && truth.members.get(node) != Some(&nodes) => {
                    return wrong(format!("{node} had other members"));
                }
                Some(_) => {}
            }
        }
    }
    let is_covered = |node: &Node| {
        let mut groups = forecast
            .partitions
            .iter()
            .map(|it| &it.nodes)
            .chain([&forecast.down_nodes]);
        groups.any(|nodes| nodes.contains(&node.to_string()))
    };
    let mut quorate = site
        .nodes()
        .filter(|node| truth.working.contains(&Need::Quorum(*node)));
    if let Some(node) = quorate
        .find(|node| !is_covered(node))
        .filter(|_| forecast.unknowns.is_empty())
    {
        return wrong(format!("it left out {node}"));
    }
    let mut down = site
        .nodes()
        .filter(|node| forecast.down_nodes.contains(&node.to_string()));
    let survivor = down.find(|node| truth.working.contains(&Need::Quorum(*node)))?;
    wrong(format!("{survivor} had quorum"))
}

#[cfg(test)]
mod tests;
