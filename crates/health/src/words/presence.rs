//! The words for a node that is silent, out of the cluster, or going down.

use facts::name::enumerated;
use facts::name::list::listed;
use facts::system::power::PowerState;

use super::{Loss, Words, clock};
use crate::element::Element;
use crate::fault::{Absence, CorosyncState, PresenceFault, Shutdown};

pub(super) const COROSYNC_LOG: &str = "journalctl -u corosync -n 30";

pub(super) fn describe(at: &Element, kind: &PresenceFault) -> Words {
    let name = enumerated(at.nodes());
    match kind {
        PresenceFault::OutOfSight(agents) => {
            Words::new(format!("the agents of all {agents} nodes are silent"))
                .harm(Loss::Node, "the monitoring hears from no node")
                .seen("its agent stopped reporting")
                .look("Check the network of Quorate's collector first, then the nodes' power.")
        }
        PresenceFault::AgentSilent { is_alone, card } => {
            let words = match is_alone {
                true => Words::new(format!("{name} does not answer"))
                    .loses(Loss::Node)
                    .look(format!("Check the power and the network of {name}.")),
                false => Words::new(format!("{name} runs, but its agent stopped reporting"))
                    .read(&name, "journalctl -u quorate-agent -n 30"),
            };
            let doubt = card
                .as_ref()
                .filter(|_| !is_alone)
                .map(|card| format!("It can also be the cable of {card}."));
            words
                .caution(doubt.unwrap_or_default())
                .seen("its agent stopped reporting")
                .recovers_as(format!("{name} reports again"))
        }

        PresenceFault::Leaving { has_corosync: true } => {
            Words::new(format!("no node reaches {name}"))
        }
        PresenceFault::Leaving { .. } => Words::new(format!("{name} runs without corosync")),
        PresenceFault::Left(absence) => describe_absence(&name, absence),

        PresenceFault::ShutdownScheduled(at) => {
            let at = at.map(|at| format!(" for {at:.0}")).unwrap_or_default();
            let words = Words::new(format!("a shutdown of {name} is scheduled{at}"));
            with_shutdown_steps(words, &name, PowerState::ShutdownScheduled)
        }
        PresenceFault::ShuttingDown(shutdown) => with_shutdown_steps(
            describe_shutdown(&name, shutdown),
            &name,
            PowerState::ShuttingDown,
        ),
        PresenceFault::ShutdownHangs {
            since_unix_ms,
            units,
        } => {
            let words = match units.is_empty() {
                true => Words::new(format!("the shutdown of {name} hangs")),
                false => Words::failed(
                    format!("the shutdown of {name} hangs"),
                    format!("it waits for {}", listed(units)),
                ),
            };
            words
                .seen(format!("no progress since {}", clock(*since_unix_ms)))
                .recovers_as(format!("the shutdown of {name} no longer hangs"))
                .read(&name, "systemctl list-jobs")
        }
    }
}

fn describe_absence(name: &str, absence: &Absence) -> Words {
    let state = |what: &str| Words::new(format!("{name} {what}")).loses(Loss::Node);
    let words = match absence.corosync {
        None => state("is down or cut off").look(format!(
            "Check the power, the console and the cables of {name}."
        )),
        Some(CorosyncState::Answers) => state("runs, but is cut off from the others").look(
            format!("Check the cables and switch ports of corosync on {name}."),
        ),
        // It has said why it exits, and would do so again.
        Some(CorosyncState::Ended) if absence.exit_reason.is_some() => {
            state("runs without corosync, and has no vote").read(name, COROSYNC_LOG)
        }
        Some(CorosyncState::Ended) => {
            state("runs without corosync, and has no vote").run(name, "systemctl start corosync")
        }
        Some(CorosyncState::Unresponsive) => {
            state("has no vote, and its corosync does not answer").read(name, COROSYNC_LOG)
        }
    };

    let caution = match absence.has_no_margin {
        true => "Reboot no other node: that would cost quorum.",
        false => "",
    };
    words
        .caution(caution)
        .quoting(absence.exit_reason.as_ref())
        .in_short(format!(
            "{name} is not among the members of {}",
            listed(&absence.missed_by)
        ))
        .seen(format!("{name} is not among the members"))
        .recovers_as(format!("{name} is back in the cluster"))
}

fn describe_shutdown(name: &str, shutdown: &Shutdown) -> Words {
    if !shutdown.already_down.is_empty() {
        let down = listed(&shutdown.already_down);
        Words::new(format!("{name} shuts down while {down} is still down"))
    } else if shutdown.is_reporting {
        Words::new(format!("{name} is shutting down"))
    } else {
        Words::new(format!("{name} was shutting down at its last report"))
    }
}

fn with_shutdown_steps(words: Words, name: &str, state: PowerState) -> Words {
    let words = words.seen(state.to_string());
    words.wait(format!("Touch no other node until {name} is back."))
}
