//! The words for a stalled daemon, and for the reset that follows.

use facts::name::enumerated;
use facts::name::list::listed;
use facts::report::read_error::ReadErrorKind;

use super::{Words, time_of_day};
use crate::element::Element;
use crate::fault::{Stall, WatchdogFault};
use crate::world::reset::Reset;

pub(super) fn describe(at: &Element, fault: &WatchdogFault) -> Words {
    let (name, reset) = (enumerated(at.nodes()), fault.reset.as_ref());
    let words = match &fault.stall {
        Stall::Corosync { failure, is_reporting, .. } => describe_corosync(&name, *failure, *is_reporting, reset),
        Stall::Pmxcfs { error, hangs, lacks_address } => {
            let silent = format!("pmxcfs on {name} does not answer");
            let mut words = match (reset, hangs) {
                (Some(_), _) => Words::new(&silent, "the HA watchdog is armed")
                    .counting_down(reset, "pmxcfs does not answer, and the HA watchdog is armed"),
                // Seen on a real cluster: a node was rebooted while pmxcfs hung, and a minute later
                // another node reset itself.
                (None, true) => Words::new(
                    format!("pmxcfs on {name} hangs, so do not reboot any node"),
                    "/etc/pve would block everywhere, and HA would fence every node where it is active",
                ),
                (None, false) => Words::new(&silent, "guests keep running, but nothing can be changed there"),
            };
            if *lacks_address {
                words = words.fix(format!("First put the address of {name} into its /etc/hosts. pmxcfs does not start without it."));
            }

            // Use one wording for all timeouts, whichever file the agent tried to read.
            let is_timeout = error.kind == ReadErrorKind::Timeout;
            words
                .in_short(format!("{silent}: {}", error.detail))
                .seen(if is_timeout { "/etc/pve does not answer" } else { &error.detail })
                .fix(format!("On {name}, run `systemctl restart pve-cluster` now. Guests and corosync keep running."))
                .fix("If that takes more than 15 s, press Ctrl-C and run: `systemctl kill -s KILL pve-cluster; umount -l /etc/pve; systemctl start pve-cluster`")
                .fix("Run `ls /etc/pve/nodes`. If it lists the nodes, the danger is over.")
                .fix("If it hangs or fails, find the cause in `journalctl -u pve-cluster` (a full or failing disk?), and repeat the restart. Do not restart corosync or HA services.")
        }
        Stall::Alarm { line, has_expired } => {
            let detail = match has_expired {
                true => "its watchdog has expired",
                false => "its HA manager must answer the watchdog before that",
            };
            Words::new(format!("the HA manager on {name} was late for its watchdog"), "")
                .counting_down(reset, detail)
                .seen(line)
                .fix(format!(
                    "There is no time to fix it. When {name} is back: `journalctl -b -1 -u pve-ha-lrm -u watchdog-mux -u \
                     corosync` says what held the HA manager up."
                ))
        }
        Stall::LostLock => Words::new(format!("the HA manager on {name} has lost its lock"), "")
            .counting_down(reset, "its HA manager must get its lock back before that")
            .in_short(format!("pve-ha-lrm on {name} has lost its lock"))
            .seen("lrm_status: lost_agent_lock")
            .fix(format!(
                "`pvecm status` on {name}: without quorum nobody gets a lock. Bring the network back at once; \
                 `journalctl -u pve-ha-lrm -u pve-cluster` says what the lock waits for."
            )),
        Stall::Lrm { .. } => {
            let detail = reset.map_or("its guests are not watched", |_| "the watchdog is armed");
            Words::new(format!("the HA manager on {name} has stopped"), detail)
                .counting_down(reset, "its HA manager has stopped, and the watchdog is armed")
                .in_short(format!("pve-ha-lrm on {name} has stopped"))
                .seen("lrm_status is more than 30 s old")
                .fix(format!(
                    "On {name}: `systemctl status pve-ha-lrm pve-cluster` and `journalctl -u pve-ha-lrm -u watchdog-mux`. Do not \
                     kill the LRM while it is armed: that lets its watchdog run out."
                ))
        }
    };
    words.quoting(fault.exit_reason.as_ref())
}

fn describe_corosync(
    name: &str,
    failure: ReadErrorKind,
    is_reporting: bool,
    reset: Option<&Reset>,
) -> Words {
    let (state, command) = match failure {
        ReadErrorKind::Timeout => (
            "corosync hangs",
            "systemctl kill -s KILL corosync; sleep 1; systemctl start corosync",
        ),
        ReadErrorKind::Crashed => ("corosync crashed", "systemctl start corosync"),
        _ => ("corosync is stopped", "systemctl start corosync"),
    };
    let call_to_act = format!("{state}; run `{command}` there now");

    let words = if is_reporting {
        let words = match reset.is_some_and(|reset| reset.is_ahead) {
            true => Words::new(format!("{name} lost its vote"), state)
                .counting_down(reset, &call_to_act),
            false => Words::new(format!("{name} runs without a vote"), call_to_act),
        };
        words.fix(format!("On {name}, run `{command}` now."))
    } else {
        let due_ms = reset.and_then(|reset| reset.due_unix_ms);
        let due = time_of_day(due_ms.unwrap_or_default());
        let detail = format!("{state}, and the reset was due at about {due}");
        let step = format!("Check the console of {name} if it is not back within minutes.");
        Words::new(format!("{name} stopped reporting"), detail).fix(step)
    };

    words
        .seen(state)
        .recovers_as(format!("corosync runs again on {name}"))
        .fix(
            "If corosync does not start, `journalctl -u corosync` says why. Change nothing else: \
             the reset keeps guests from running twice.",
        )
}

/// Returns the clause `pve-01..03 will reset themselves at about 03:13:05 UTC`.
pub fn coming_resets(resets: &[Reset]) -> String {
    let Some(due_ms) = resets.iter().filter_map(|reset| reset.due_unix_ms).min() else {
        return String::new();
    };

    let names = listed(resets.iter().map(|reset| &reset.node));
    let whom = if resets.len() == 1 {
        "itself"
    } else {
        "themselves"
    };
    format!("{names} will reset {whom} at about {}", time_of_day(due_ms))
}

impl Words {
    /// Makes the reset the news, if it is still to come: `pve-03 resets itself at about 03:13:05 UTC`.
    fn counting_down(self, reset: Option<&Reset>, detail: &str) -> Self {
        let Some(reset) = reset.filter(|reset| reset.is_ahead) else {
            return self;
        };

        let when = match reset.due_unix_ms {
            Some(due_ms) => format!("at about {}", time_of_day(due_ms)),
            None => format!("within {} s", reset.within_ms / 1_000),
        };
        Self {
            without_reset: Some((self.headline, self.details)),
            ..Self::new(format!("{} resets itself {when}", reset.node), detail)
        }
    }
}
