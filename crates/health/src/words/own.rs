//! The words for Quorate's own faults.

use facts::name::enumerated;
use facts::name::list::listed;
use facts::shell;
use facts::text::counted;

use super::Words;
use crate::cluster::AgentRecord;
use crate::element::Element;
use crate::fault::OwnFault;

pub(super) fn describe(at: &Element, kind: &OwnFault) -> Words {
    let node = at.node().map_or("", |node| node.as_str());
    match kind {
        OwnFault::KeyCopied => Words::failed(format!("the key of {node} was copied or stolen"), "two agents with its certificate keep disconnecting each other")
            .look(format!("On the collector, run `{}`, then `quorate install`.", shell!("quorate-collector remove node {}", node))),
        OwnFault::Agent(record) => agent(node, record),
        OwnFault::Departed => Words::new(format!("{at} still reports, but its node has left the nodelist"))
            .look(format!("If {node} was removed, stop its agent. If not, put it back into /etc/pve/corosync.conf.")),
        OwnFault::StoreFails { why } => Words::failed("the collector cannot use its store", why).read("the collector", "journalctl -u quorate-collector -n 30"),
        OwnFault::SetBack => Words::new("the collector's database went back in time: recent maintenances, mutes and history can be lost")
            .look("Before you reboot a node, ask whether anybody is working on another. Revoked keys stay revoked."),
        OwnFault::MemberOutdated => Words::new(format!("{at} is older than the other members, and takes no cluster"))
            .look("Upgrade quorate-collector there."),
        OwnFault::MemberDown => Words::new(format!("{at} is down or cannot reach the store"))
            .read("that member", "journalctl -u quorate-collector -n 30"),
        OwnFault::ReloadFailed => Words::new("the collector could not reload its configuration")
            .look("`quorate-collector check-config` shows the mistake. Fix it, and reload again."),
        OwnFault::SettingsIgnored => Words::new("the collector ignores a part of its configuration")
            .look("`quorate-collector check-config` shows it. Correct or remove it, and restart the collector."),
        OwnFault::RouteUnmatched(pattern) => unmatched_route(pattern),
        OwnFault::Receiver(failure) if failure.is_disabled => Words::failed(format!("{at} is disabled"), &failure.why)
            .look("Make the file readable for the user quorate, or fix the setting and reload. Alerts for this receiver wait."),
        OwnFault::Receiver(failure) => Words::failed(format!("alerts do not reach {at}"), &failure.why)
            .look("`quorate alerts test` with the receiver's name shows its answer."),
        OwnFault::Outdated(newer) => {
            let agents = newer.iter().map(|(version, nodes)| format!("{version} on {}", listed(nodes)));
            Words::new(format!("some agents are newer than the collector ({})", listed(agents)))
                .look("Upgrade the collector. Until then, what it does not understand counts as unknown.")
        }
        OwnFault::Renewals(reminders) => Words::new("a file for `quorate`, a token or a backup needs renewal")
            .look(format!("`quorate status problem:NUMBER` shows {}.", counted(reminders.len(), "reminder"))),
        OwnFault::Panicked { subjects } => Words::failed("a bug in Quorate can hide problems", format!("it cannot judge {}, and gives no verdicts", listed(subjects)))
        .look("Upgrade Quorate, or report the bug with the file from `quorate export` and the panic in `journalctl -u quorate-collector`."),
    }
}

/// Describes a pattern in the `clusters` of a route.
pub fn unmatched_route(pattern: &str) -> Words {
    Words::new(format!(
        "the route for {pattern:?} matches no known cluster"
    ))
    .look("Fix `clusters` in that route, and reload. `quorate status` lists the clusters.")
}

/// Describes the worst that is wrong with an agent.
fn agent(node: &str, record: &AgentRecord) -> Words {
    let mut topics = Vec::from_iter(record.unreadable.iter().map(|it| it.key().to_owned()));
    if record.unexpected_families() > 0 {
        topics.push(counted(record.unexpected_families(), "unknown topic"));
    }

    let failed = |cause| Words::failed(format!("the agent on {node} needs attention"), cause);
    if let Some(rival) = &record.rival {
        let result = match rival.is_ignored {
            true => "which no other node confirms",
            false => "which stops all verdicts",
        };
        let (id, epoch) = (&rival.id, rival.epoch);
        let cause =
            format!("it names collector {id} (epoch {epoch}) as the one in charge, {result}");
        failed(cause).look(format!(
            "Make sure that only one collector runs, and check the agent on {node}."
        ))
    } else if record.is_unanswered {
        failed("it gets no answer from the collector".to_owned()).look(format!(
            "Check the route and the firewall from the collector to {node}."
        ))
    } else if let Some(name) = &record.other_cluster_name {
        failed(format!("it calls its cluster {name:?}")).look(format!(
            "If the cluster was renamed, run `quorate-collector rename-cluster`. If not, check the agent on {node}."
        ))
    } else if !topics.is_empty() {
        let older = match record.newer_version {
            Some(_) => "the collector".to_owned(),
            None => format!("the agent on {node}"),
        };
        let topics = enumerated(topics);
        let cause = format!("its data on {topics} is not in the collector's format");
        failed(cause).look(format!(
            "Upgrade {older}: run `quorate install` with the newest packages."
        ))
    } else {
        let events = counted(record.lost_events, "event");
        failed(format!("it has lost {events} since it started")).look(format!(
            "`journalctl -u quorate-agent` on {node} shows why events were lost."
        ))
    }
}
