//! Infers the cause of an outage from what failed first and who saw it, and says what to do.

use std::collections::BTreeSet;

use facts::journal::{Ending, FenceCause, Meaning};
use facts::name::NodeName;
use facts::name_list::listed;
use facts::past::Past;
use facts::shell;

use super::clock::{MINUTE, Ms, SECOND};
use super::outage::{Case, Fate, Outage, was_running};
use super::timeline::{LEAVING, Moment, Timeline, What};
use super::words;

/// Nodes that went within this time of each other went together.
const TOGETHER: Ms = 15 * SECOND;

type Nodes = BTreeSet<NodeName>;

#[derive(Debug)]
pub(super) enum Cause {
    /// A node logged this fault before anything else failed.
    Symptom(Moment),
    /// Cards of these nodes lost their links first.
    CarrierLost(Nodes),
    /// These nodes left on purpose, and the rest had too few votes.
    TooFewVotes(Nodes),
    CorosyncStopped(Nodes),
    /// HA did not feed the watchdog, though nothing shows a loss of quorum.
    HaStuck(Nodes),
    /// These nodes ran, but their corosync did not.
    Stalled(Nodes),
    /// These nodes ran while a majority could not reach them.
    CutOff(Nodes),
    /// Running nodes lost each other, and no majority remained.
    SharedNetwork,
    KernelCrash,
    /// These nodes ended without a trace at the same time.
    DiedTogether(Nodes),
    Unknown,
}

/// Returns the first moment of the outage that shows something going wrong.
pub(super) fn first_failure<'a>(timeline: &'a Timeline, outage: &Outage) -> Option<&'a Moment> {
    let mut moments = timeline.between(outage.at - 2 * MINUTE, outage.last_case_at());
    moments.find(|moment| match moment.what {
        What::CardDown(_) | What::CorosyncPaused | What::LinkDown(_) | What::QdeviceLost => true,
        What::Symptom(Meaning::CardError, _) => true,
        What::PowerButton | What::HaLockLost | What::WatchdogRanOut => true,
        What::Lost | What::Left | What::QuorumLost | What::ShutdownAsked | What::Symptom(..) => {
            moment.at >= outage.at
        }
        _ => false,
    })
}

impl Cause {
    /// Infers the most likely cause of an outage from what failed first and how the nodes ended.
    pub(super) fn of(past: &Past, timeline: &Timeline, outage: &Outage) -> Self {
        let stopped = fenced_nodes(outage, FenceCause::CorosyncStopped);
        if !stopped.is_empty() {
            return Self::CorosyncStopped(stopped);
        }

        if let Some(first) = first_failure(timeline, outage)
            && let Some(cause) = Self::of_first_failure(timeline, first)
        {
            return cause;
        }
        if !outage.with_fate(Fate::Ended(Ending::Crashed)).is_empty() {
            return Self::KernelCrash;
        }
        if let Some(cause) = Self::from_network_split(past, timeline, outage) {
            return cause;
        }

        let stuck = fenced_nodes(outage, FenceCause::HaStuck);
        if !stuck.is_empty() {
            return Self::HaStuck(stuck);
        }

        let together = nodes_that_died_together(outage);
        if together.len() > 1 {
            return Self::DiedTogether(together);
        }
        Self::Unknown
    }

    /// Returns the cause that the first failure of an outage points to, if it points to one.
    fn of_first_failure(timeline: &Timeline, first: &Moment) -> Option<Self> {
        match &first.what {
            What::Symptom(Meaning::WatchdogNear | Meaning::HaLoopSlow, _) => {
                Some(Self::HaStuck(Nodes::from([first.node.clone()])))
            }
            What::Symptom(Meaning::PmxcfsRetries, _) => None,
            What::Symptom(..) => Some(Self::Symptom(first.clone())),
            What::CorosyncPaused => Some(Self::Stalled(Nodes::from([first.node.clone()]))),
            What::CardDown(_) => Self::from_carrier_loss(timeline, first.at),
            What::Left | What::ShutdownAsked | What::PowerButton => {
                Self::from_planned_stop(timeline, first.at)
            }
            _ => None,
        }
    }

    /// Blames the network cards that lost their carrier at about this time, if corosync noticed it.
    fn from_carrier_loss(timeline: &Timeline, at: Ms) -> Option<Self> {
        let (mut nodes, mut is_noticed) = (Nodes::new(), false);
        for moment in timeline.between(at, at + LEAVING) {
            match moment.what {
                What::CardDown(_) => {
                    nodes.insert(moment.node.clone());
                }
                What::LinkDown(_) | What::Lost => is_noticed = true,
                _ => {}
            }
        }
        is_noticed.then_some(Self::CarrierLost(nodes))
    }

    /// Blames the nodes that left on purpose just before quorum was lost.
    fn from_planned_stop(timeline: &Timeline, at: Ms) -> Option<Self> {
        let mut later = timeline.between(at, at + 10 * MINUTE);
        let loss = later.find(|moment| moment.what == What::QuorumLost)?;

        let nodes: Nodes = timeline
            .between(loss.at - TOGETHER, loss.at + SECOND)
            .filter(|moment| moment.what == What::Left)
            .map(|moment| moment.node.clone())
            .collect();
        (!nodes.is_empty()).then_some(Self::TooFewVotes(nodes))
    }

    /// Explains the loss of nodes that kept running.
    fn from_network_split(past: &Past, timeline: &Timeline, outage: &Outage) -> Option<Self> {
        let mut moments = timeline.between(outage.at - MINUTE, outage.last_case_at() + MINUTE);

        let (mut cut_off, mut is_split) = (Nodes::new(), false);
        for moment in moments.clone() {
            if moment.what == What::Lost
                && let Some(peer) = &moment.peer
                && was_running(past, peer, moment.at)
            {
                is_split = true;
                if timeline.keeps_quorum(&moment.node, moment.at) {
                    cut_off.insert(peer.clone());
                }
            }
        }
        if cut_off.is_empty() {
            return is_split.then_some(Self::SharedNetwork);
        }

        let has_noticed = moments.any(|moment| {
            cut_off.contains(&moment.node)
                && matches!(
                    moment.what,
                    What::LinkDown(_) | What::Lost | What::QuorumLost
                )
        });
        if has_noticed {
            Some(Self::CutOff(cut_off))
        } else {
            Some(Self::Stalled(cut_off))
        }
    }

    /// Explains the inferred cause in a sentence. `None` if there is nothing to infer.
    pub(super) fn inference(&self) -> Option<String> {
        Some(match self {
            Self::Symptom(first) => format!(
                "The probable cause is what came first: {}.",
                words::describe_moment(first)
            ),
            Self::CarrierLost(nodes) if nodes.len() == 1 => format!(
                "Corosync lost contact right after the card's link went down. So the cause is \
                 probably that card of {}, its cable or its switch port.",
                listed(nodes)
            ),
            Self::CarrierLost(nodes) => format!(
                "Cards of {} lost their links together, so a switch probably failed or restarted.",
                listed(nodes)
            ),
            Self::TooFewVotes(nodes) => {
                format!("Without {}, the others had too few votes.", listed(nodes))
            }
            Self::CorosyncStopped(nodes) => format!(
                "Corosync was stopped on {} while HA was armed. Without it, HA cannot feed the \
                 watchdog.",
                listed(nodes)
            ),
            Self::HaStuck(nodes) => format!(
                "HA on {} stood still, and nothing points to the network. The usual cause is a \
                 hung /etc/pve (pmxcfs). A hung HA daemon or a stalled system disk looks the same.",
                listed(nodes)
            ),
            Self::Stalled(nodes) => format!(
                "Corosync on {} probably did not run for a while: an overloaded or frozen node, \
                 rather than the network.",
                listed(nodes)
            ),
            Self::CutOff(nodes) => format!(
                "{0} kept running while cut off, and the others still reached each other. So the \
                 fault was probably on the way to {0}: a card, a cable or a switch port.",
                listed(nodes)
            ),
            Self::SharedNetwork => "Running nodes lost each other, and no majority remained. So \
                the network between them probably failed, or was saturated."
                .to_owned(),
            Self::DiedTogether(nodes) => format!(
                "{} went together, so the cause is probably something that they share, such as a \
                 power feed or a UPS.",
                listed(nodes)
            ),
            Self::KernelCrash | Self::Unknown => return None,
        })
    }

    pub(super) fn remedy(&self) -> Option<String> {
        Some(match self {
            Self::Symptom(first) => return symptom_remedy(first),
            Self::CarrierLost(nodes) | Self::CutOff(nodes) => format!(
                "Check the corosync cable of {}, and the switch's log for that time.",
                listed(nodes)
            ),
            Self::TooFewVotes(_) => "Run `pvecm status` before you take a node down. A cluster of \
                two nodes needs a QDevice."
                .to_owned(),
            Self::CorosyncStopped(_) => {
                "Stop pve-ha-lrm and pve-ha-crm before you stop corosync.".to_owned()
            }
            Self::HaStuck(nodes) => format!(
                "On {}, check the system disk's health and load. If it happens again, `ls \
                 /etc/pve` shows whether pmxcfs hangs.",
                listed(nodes)
            ),
            Self::Stalled(nodes) => format!(
                "Look at the load, the memory and the swap of {} at that time.",
                listed(nodes)
            ),
            Self::SharedNetwork => "Read the log of corosync's switch, and look for heavy traffic \
                on its network at that time."
                .to_owned(),
            Self::KernelCrash => KERNEL_REMEDY.to_owned(),
            Self::DiedTogether(_) => {
                "Read the log of the UPS or the power distribution.".to_owned()
            }
            Self::Unknown => return None,
        })
    }

    pub(super) fn is_network_fault(&self) -> bool {
        matches!(
            self,
            Self::CarrierLost(_) | Self::CutOff(_) | Self::SharedNetwork
        )
    }
}

const KERNEL_REMEDY: &str = "Look for a crash dump in /var/lib/systemd/pstore. Try another kernel \
    (`proxmox-boot-tool kernel list`), and test the memory.";

fn symptom_remedy(symptom: &Moment) -> Option<String> {
    let What::Symptom(meaning, subject) = &symptom.what else {
        return None;
    };
    let remedy = match (meaning, subject) {
        (Meaning::CardHung, Some(card)) => &format!(
            "Try the card without offloading (`{}`), and update its firmware.",
            shell!("ethtool -K {} tso off gso off", card)
        ),
        (Meaning::CardError, _) => "Check the card's seat, cable and firmware.",
        (Meaning::DaemonFailed, Some(daemon)) => {
            &format!("Read the last lines of {daemon}, and look for an update of it.")
        }
        (Meaning::KernelFault, _) => KERNEL_REMEDY,
        (Meaning::MachineCheck, _) => "Read the BMC's event log, and test the memory.",
        (Meaning::StorageError | Meaning::StorageFailure | Meaning::HungTask, _) => {
            "Check the disks and their cables (`smartctl -x`, `zpool status`), and any network \
             storage."
        }
        (Meaning::OutOfMemory, _) => "Give the guests or ZFS's cache less memory.",
        (Meaning::PmxcfsFailed, _) => "Check that the system disk works and has free space.",
        _ => return None,
    };
    Some(format!("On {}: {remedy}", symptom.node))
}

/// Returns the nodes that were fenced for this cause, certainly or probably.
fn fenced_nodes(outage: &Outage, cause: FenceCause) -> Nodes {
    let mut nodes = outage.with_fate(Fate::Ended(Ending::Fenced(cause)));
    nodes.extend(outage.with_fate(Fate::Ended(Ending::ProbablyFenced(cause))));
    nodes.into_iter().cloned().collect()
}

/// Returns the largest group of nodes that ended without a trace at the same time.
fn nodes_that_died_together(outage: &Outage) -> Nodes {
    let cases = outage.cases.iter();
    let silent = Vec::from_iter(cases.filter(|case| case.fate == Fate::Ended(Ending::NoTrace)));
    let largest = simultaneous_groups(&silent).max_by_key(|group| group.len());
    let cases = largest.unwrap_or_default().iter();
    cases.map(|case| case.node.clone()).collect()
}

/// Splits cases, oldest first, into those that happened together.
pub(super) fn simultaneous_groups<'a>(
    cases: &'a [&'a Case],
) -> impl Iterator<Item = &'a [&'a Case]> {
    cases.chunk_by(|case, next| next.at - case.at <= TOGETHER)
}
