//! The words for a stalled daemon, and for the reset that follows.

use facts::name::enumerated;
use facts::name::list::listed;
use facts::report::read_error::{ReadError, ReadErrorKind};

use super::presence::COROSYNC_LOG;
use super::{Loss, News, Words, time_of_day};
use crate::element::Element;
use crate::fault::{Stall, WatchdogFault};
use crate::world::reset::Reset;

const LRM_LOG: &str = "journalctl -u pve-ha-lrm -u watchdog-mux -n 30";

pub fn describe(at: &Element, fault: &WatchdogFault) -> Words {
    let name = enumerated(at.nodes());
    let words = match &fault.stall {
        Stall::Corosync {
            failure,
            is_reporting,
            ..
        } => describe_corosync(&name, *failure, *is_reporting, fault),
        Stall::Pmxcfs {
            error,
            hangs,
            lacks_address,
        } => {
            let words = describe_pmxcfs(&name, error, *hangs);
            match lacks_address {
                // It does not start without that.
                true => words.look(format!(
                    "Put the address of {name} into its /etc/hosts, then restart pve-cluster."
                )),
                false => words.read(&name, "journalctl -u pve-cluster -n 30"),
            }
        }
        Stall::Alarm { line, has_expired } => {
            let state = if *has_expired {
                "has expired"
            } else {
                "is about to expire"
            };
            let wait = format!(
                "It is too late to act. Afterwards, `quorate why {name}` tells what happened."
            );
            Words::new(format!("the HA watchdog of {name} {state}"))
                .seen(line)
                .wait(wait)
        }
        Stall::LostLock => Words::new(format!("the HA manager on {name} has lost its lock"))
            .in_short(format!("pve-ha-lrm on {name} has lost its lock"))
            .seen("lrm_status: lost_agent_lock")
            .look(format!(
                "Check the corosync links of {name} at once: the lock needs quorum."
            )),
        Stall::Lrm { .. } => Words::new(format!("the HA manager on {name} has stopped"))
            .in_short(format!("pve-ha-lrm on {name} has stopped"))
            .seen("lrm_status is more than 30 s old")
            .read(&name, LRM_LOG)
            .caution("Do not kill it: that resets the node."),
    };
    words.quoting(fault.exit_reason.as_ref())
}

fn describe_pmxcfs(name: &str, error: &ReadError, hangs: bool) -> Words {
    let silent = format!("pmxcfs on {name} does not answer");
    let words = match hangs {
        // Seen on a real cluster: a node was rebooted while pmxcfs hung, and a minute later another
        // node reset itself.
        true => Words::new(format!("pmxcfs on {name} hangs"))
            .caution("Reboot no node until it answers: HA would reset others."),
        false => Words::new(&silent),
    };

    // Use one wording for all timeouts, whichever file the agent tried to read.
    let is_timeout = error.kind == ReadErrorKind::Timeout;
    words
        .in_short(format!("{silent}: {}", error.detail))
        .seen(if is_timeout {
            "/etc/pve does not answer"
        } else {
            &error.detail
        })
}

fn describe_corosync(
    name: &str,
    failure: ReadErrorKind,
    is_reporting: bool,
    fault: &WatchdogFault,
) -> Words {
    let (state, command) = match failure {
        ReadErrorKind::Timeout => (
            "hangs",
            "systemctl kill -s KILL corosync; sleep 1; systemctl start corosync",
        ),
        ReadErrorKind::Crashed => ("crashed", "systemctl start corosync"),
        _ => ("is stopped", "systemctl start corosync"),
    };

    let words = Words::new(format!("corosync {state} on {name}"));
    let words = if !is_reporting {
        let due_ms = fault.reset.as_ref().and_then(|reset| reset.due_unix_ms);
        let due = time_of_day(due_ms.unwrap_or_default());
        words
            .harm(
                Loss::Node,
                format!("{name} stopped reporting, and its reset was due at about {due}"),
            )
            .wait(format!(
                "Check the console of {name} if it is not back within minutes."
            ))
    } else {
        let words = words.harm(Loss::Node, format!("{name} has no vote"));
        match fault.exit_reason {
            // It has said why it exits, and would do so again.
            Some(_) => words.read(name, COROSYNC_LOG),
            None => words.run(name, command),
        }
    };
    words
        .seen(format!("corosync {state}"))
        .recovers_as(format!("corosync runs again on {name}"))
}

/// Makes the coming resets the harm: `pve-01..03 will reset at about 03:13:05 UTC`.
pub(crate) fn announce_resets(news: &mut News, resets: &[Reset]) {
    let Some(first) = resets.first() else {
        return;
    };

    let when = match resets.iter().filter_map(|reset| reset.due_unix_ms).min() {
        Some(due_ms) => format!("at about {}", time_of_day(due_ms)),
        None => format!("within {} s", first.within_ms / 1_000),
    };
    let why = if news.loss == Loss::Quorum {
        ", without quorum"
    } else {
        ""
    };
    news.harm = format!(
        "{} will reset {when}{why}",
        listed(resets.iter().map(|reset| &reset.node))
    );
    news.loss = Loss::Reset;
}
