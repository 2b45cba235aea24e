//! The words for a node that is silent, out of the cluster, or going down.

use facts::name::enumerated;
use facts::name::list::listed;
use facts::system::power::PowerState;

use super::{Words, clock};
use crate::element::Element;
use crate::fault::{Absence, CorosyncState, PresenceFault, Shutdown};
use crate::world::membership::VoteMargin;

pub(super) fn describe(at: &Element, kind: &PresenceFault) -> Words {
    let name = enumerated(at.nodes());
    match kind {
        PresenceFault::OutOfSight(agents) => Words::new("Quorate sees no node", format!("none of {agents} agents reaches the collector"))
            .seen("its agent stopped reporting")
            .fix(
                "Check the collector's own network first: does it reach any node? Then `pvecm status` on a node, which \
                 does not need the collector.",
            ),
        PresenceFault::AgentSilent { is_alone, card, earlier_report } => {
            let mut words = match is_alone {
                true => Words::new(format!("{name} does not answer"), "the node, its network or its agent is down"),
                false => Words::new(format!("the agent on {name} stopped reporting"), "the node itself runs"),
            };
            if !is_alone && let Some(card) = card {
                words = words.and(&format!("either the agent or its path over {card} has failed"));
            }
            if let Some(at) = earlier_report {
                words = words.and(&format!("its last report was at about {at:.0}"));
            }
            words
                .seen("its agent stopped reporting")
                .recovers_as(format!("{name} reports again"))
                .fix(format!(
                    "`systemctl status quorate-agent` and `journalctl -u quorate-agent` on {name}; from there, does the \
                     collector's port 7460 answer?"
                ))
        }

        PresenceFault::Leaving { has_corosync: true } => Words::new(format!("no node reaches {name}"), ""),
        PresenceFault::Leaving { .. } => Words::new(format!("{name} runs without corosync"), ""),
        PresenceFault::Left(absence) => describe_absence(&name, absence),

        PresenceFault::ShutdownScheduled(at) => {
            let at = at.map(|at| format!(" for {at:.0}")).unwrap_or_default();
            let words = Words::new(format!("a shutdown of {name} is scheduled{at}"), "");
            with_shutdown_steps(words, &name, PowerState::ShutdownScheduled)
        }
        PresenceFault::ShuttingDown(shutdown) => {
            with_shutdown_steps(describe_shutdown(&name, shutdown), &name, PowerState::ShuttingDown)
        }
        PresenceFault::ShutdownHangs { since_unix_ms, units } => {
            let mut words = Words::new(format!("the shutdown of {name} hangs"), format!("no progress since {}", clock(*since_unix_ms)));
            if !units.is_empty() {
                words = words.and(&format!("it waits for {}", listed(units)));
            }
            words
                .seen(PowerState::ShuttingDown.to_string())
                .recovers_as(format!("the shutdown of {name} no longer hangs"))
                .fix(format!("On {name}, `systemctl list-jobs` shows what the shutdown waits for."))
                .fix(
                    "If that is pve-ha-lrm, `ha-manager status` shows the guests that cannot move, or a \
                     missing master. Move or stop those guests through HA.",
                )
        }
    }
}

fn describe_absence(name: &str, absence: &Absence) -> Words {
    let (what, fix) = match absence.corosync {
        None => (
            "is down or cut off",
            format!(
                "Check the console and the power of {name}. If it runs, check its cables and switch ports. Do not reboot another node before {name} is back."
            ),
        ),
        Some(CorosyncState::Answers) => (
            "runs, but is cut off from the others",
            format!(
                "Check the cables and switch ports of {name}'s corosync networks; `corosync-cfgtool -s` there shows which are down."
            ),
        ),
        Some(CorosyncState::Ended) => (
            "runs without corosync, and has no vote",
            format!("On {name}: `systemctl status corosync`, then `systemctl start corosync`."),
        ),
        Some(CorosyncState::Unresponsive) => (
            "has no vote, and its corosync does not answer",
            format!(
                "Read `journalctl -u corosync` on {name}. If corosync keeps forming a membership, a network drops \
                 packets, possibly at another node: check the links and bonds of all nodes."
            ),
        ),
    };

    let votes = absence.votes_left.map(describe_votes).unwrap_or_default();
    Words::new(format!("{name} {what}"), votes)
        .quoting(absence.exit_reason.as_ref())
        .in_short(format!(
            "{name} is not among the members of {}",
            listed(&absence.missed_by)
        ))
        .seen(format!("{name} is not among the members"))
        .recovers_as(format!("{name} is back in the cluster"))
        .fix(fix)
}

fn describe_shutdown(name: &str, shutdown: &Shutdown) -> Words {
    if !shutdown.already_down.is_empty() {
        let down = listed(&shutdown.already_down);
        let votes = shutdown
            .votes_left
            .map_or_else(|| "no quorum".to_owned(), describe_votes);
        Words::new(
            format!("{name} shuts down while {down} is still down"),
            votes,
        )
    } else if shutdown.is_reporting {
        Words::new(format!("{name} is shutting down"), "its vote still counts")
    } else {
        Words::new(
            format!("{name} was shutting down at its last report"),
            "it is not back yet",
        )
    }
}

fn with_shutdown_steps(words: Words, name: &str, state: PowerState) -> Words {
    words
        .seen(state.to_string())
        .fix(format!("Touch no other node until {name} is back. `systemctl list-jobs` there shows what it waits for."))
}

/// Returns `7 of 8 votes left, can lose 2 more`.
fn describe_votes(votes: VoteMargin) -> String {
    let can_lose = match votes.margin {
        0 => "cannot lose another one".to_owned(),
        margin => format!("can lose {margin} more"),
    };
    format!(
        "{} of {} votes left, {can_lose}",
        votes.total, votes.expected
    )
}
