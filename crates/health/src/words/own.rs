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
        OwnFault::KeyCopied => Words::new(format!("the key of {node} was copied or stolen"), "two agents with its certificate keep disconnecting each other")
            .and("its reports can be forged")
            .fix(format!("On the collector, run `{}`.", shell!("quorate-collector node revoke {}", node)))
            .fix(format!("Run `quorate install` again, which gives {node} a new key."))
            .fix("See what the key was used for: `journalctl QUORATE_AUDIT=true` on the collector."),
        OwnFault::Agent(record) => agent(node, record),
        OwnFault::Departed => Words::new(format!("{at} needs attention"), "it still reports, but its node has left the nodelist")
            .fix(format!("If {node} was removed, stop its agent. If not, put it back into /etc/pve/corosync.conf.")),
        OwnFault::StoreFails { why } => Words::new("the collector cannot use its store", why).fix(
            "Check the disk or the database: `journalctl -u quorate-collector` has the details. Until then, \
             the agents keep their events, and maintenance cannot begin.",
        ),
        OwnFault::MemberDown => Words::new(format!("{at} is down or cannot reach the store"), "the other members take over its clusters")
            .fix("Run `systemctl status quorate-collector` on that member."),
        OwnFault::ReloadFailed => Words::new("the collector could not reload its configuration", "the old settings stay in use, and a restart can fail")
            .fix("`quorate-collector check-config` shows the mistake. Fix it, and reload again."),
        OwnFault::SettingsIgnored => Words::new("the collector ignores a part of its configuration", "a key or a name is mistyped, or from another version")
            .fix("`quorate-collector check-config` shows it. Correct or remove it, and restart the collector."),
        OwnFault::RouteUnmatched(pattern) => unmatched_route(pattern),
        OwnFault::Receiver(failure) if failure.is_disabled => Words::new(format!("{at} is disabled"), &failure.why)
            .fix("Make the file readable for the user quorate, or fix the setting and reload. Alerts for this receiver wait."),
        OwnFault::Receiver(failure) => Words::new(format!("alerts do not reach {at}"), &failure.why)
            .fix("`quorate alerts test` with the receiver's name shows its answer."),
        OwnFault::Outdated(newer) => {
            let mut words = Words::new("upgrade the collector", "");
            for (version, nodes) in newer {
                words = words.and(&format!("the agent on {} has the later version {version}", listed(nodes)));
            }
            words.fix("Upgrade the collector. Until then, what it does not understand counts as unknown.")
        }
        // The reminders go into the fix, because no other field may name people.
        OwnFault::Renewals(reminders) => Words {
            fix: reminders.clone(),
            ..Words::new(
                "a file for `quorate`, a token or a backup needs renewal",
                format!("`quorate why --problems` shows {}", counted(reminders.len(), "reminder")),
            )
        },
        OwnFault::Panicked { subjects } => Words::new(
            "a bug in Quorate can hide problems",
            format!("it cannot judge {}, and gives no verdicts", listed(subjects)),
        )
        .fix("Upgrade Quorate, or report the bug with the file from `quorate export` and the panic in `journalctl -u quorate-collector`."),
    }
}

/// Describes a pattern in the `clusters` of a route.
pub fn unmatched_route(pattern: &str) -> Words {
    Words::new(
        format!("the route for {pattern:?} matches no known cluster"),
        "",
    )
    .fix("Fix `clusters` in that route, and reload. `quorate status` lists the clusters.")
}

/// Lists what is wrong with an agent, the worst first.
fn agent(node: &str, record: &AgentRecord) -> Words {
    let mut words = Words::new(format!("the agent on {node} needs attention"), "");
    if let Some(rival) = &record.rival {
        let result = match rival.is_ignored {
            true => "which no other node confirms",
            false => "which stops all verdicts",
        };
        words = words
            .and(&format!(
                "it names collector {} (epoch {}) as the one in charge, {result}",
                rival.id, rival.epoch
            ))
            .fix(format!(
                "Make sure that only one collector runs, and check the agent on {node}."
            ));
    }
    if let Some(number) = record.reused_event {
        words = words
            .and(&format!(
                "it reuses event number {number}, so new events look like duplicates"
            ))
            .fix(format!(
                "Remove the agent's spool on {node}: it was restored or copied."
            ));
    }
    if record.is_unanswered {
        words = words
            .and("it gets no answer from the collector")
            .fix(format!(
                "Check the route and the firewall from the collector to {node}."
            ));
    }
    if let Some(name) = &record.other_cluster_name {
        words = words.and(&format!("it calls its cluster {name:?}")).fix(format!(
            "If the cluster was renamed, run `quorate-collector node rename-cluster`. If not, check the agent on {node}."
        ));
    }

    let mut topics = Vec::from_iter(
        record
            .unreadable
            .iter()
            .map(|family| family.key().to_owned()),
    );
    if record.unexpected_families() > 0 {
        topics.push(counted(record.unexpected_families(), "unknown topic"));
    }
    if !topics.is_empty() {
        let older = match record.newer_version {
            Some(_) => "the collector".to_owned(),
            None => format!("the agent on {node}"),
        };
        words = words
            .and(&format!(
                "its data on {} is not in the collector's format",
                enumerated(topics)
            ))
            .fix(format!(
                "Upgrade {older}: run `quorate install` with the newest packages."
            ));
    }

    if record.lost_events > 0 {
        words = words
            .and(&format!(
                "it has lost {} since it started",
                counted(record.lost_events, "event")
            ))
            .fix(format!(
                "`journalctl -u quorate-agent` on {node} shows why events were lost."
            ));
    }
    words
}
