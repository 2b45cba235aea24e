//! The words for Ceph.

use facts::name::enumerated;
use facts::name::first_few;
use facts::name::list::listed;

use super::{Loss, Words, by_number};
use crate::element::Element;
use crate::fault::{CephFault, Complaint, DownDaemons};

/// The most health checks that are named.
const MAX_CHECKS: usize = 3;

pub(super) fn describe(at: &Element, kind: &CephFault) -> Words {
    match kind {
        CephFault::DaemonsDown(down) => daemons(at, down),
        CephFault::Blocked { groups, hosts } => {
            let (cause, step) = match hosts.is_empty() {
                true => (
                    "it has too few OSDs".to_owned(),
                    "Bring back the OSDs that are down.".to_owned(),
                ),
                false => (
                    format!("OSDs are down on {}", listed(hosts)),
                    "Bring back those OSDs or their nodes.".to_owned(),
                ),
            };
            Words::new(format!("Ceph blocks I/O, because {cause}"))
                .loses(Loss::Service)
                .in_short("Ceph blocks I/O")
                .seen(format!("inactive placement groups: {groups}"))
                .look(step)
                .caution("Do not lower `min_size`: that risks the data.")
        }
        CephFault::Unanswered {
            nodes,
            answers_others,
        } => {
            let nodes = listed(nodes);
            Words::new(format!("Ceph does not answer on {nodes}"))
                .seen("the query timed out")
                .loses(Loss::Service)
                .look(match answers_others {
                    true => format!("Check Ceph's public network on {nodes}."),
                    false => "Check Ceph's monitors, and its public network.".to_owned(),
                })
        }
        CephFault::SlowHeartbeats {
            hosts,
            blamed,
            networks,
        } => {
            let with = blamed
                .as_ref()
                .map(|host| format!(" with {host}"))
                .unwrap_or_default();
            Words::new(format!("Ceph's heartbeats{with} are slow"))
                .seen("slow OSD heartbeats")
                .look(format!(
                    "Check the cables and the load of {} on {}.",
                    enumerated(networks),
                    listed(hosts)
                ))
        }
        CephFault::Complains { checks, is_error } => complaints(checks, *is_error),
    }
}

fn daemons(host: &Element, down: &DownDaemons) -> Words {
    let mut names = Vec::new();
    if !down.monitors.is_empty() {
        names.push(format!("monitor {}", enumerated(&down.monitors)));
    }
    if !down.osds.is_empty() {
        let noun = by_number(down.osds.len(), "OSD", "OSDs");
        names.push(format!("{noun} {}", listed(&down.osds)));
    }

    let is = by_number(down.monitors.len() + down.osds.len(), "is", "are");
    let names = format!("{} {is} down", enumerated(names));
    Words::new(format!("Ceph's {names} on {host}"))
        .harm(Loss::Redundancy, "Ceph has less redundancy")
        .in_short(&names)
        .seen(names)
        .read(host, "journalctl -u 'ceph-*' -n 30")
        .caution("Reboot no other Ceph node meanwhile.")
}

fn complaints(checks: &[Complaint], is_error: bool) -> Words {
    let status = if is_error {
        "HEALTH_ERR"
    } else {
        "HEALTH_WARN"
    };
    let names = first_few(checks.iter().map(|check| &check.name), MAX_CHECKS);
    let summary = match checks.is_empty() {
        true => format!("{status} without a reason"),
        false => format!("{status} ({names})"),
    };

    let mut words = match checks.iter().find(|check| check.stops_writes) {
        Some(check) if check.name == "OSD_FULL" => {
            Words::new("Ceph is full, and accepts no writes").look("Add disks, or delete data.")
        }
        Some(_) => Words::new("a flag stops all writes to Ceph")
            .look("Look at Ceph's global flags for a pause."),
        None => Words::new(format!("Ceph says {summary}"))
            .in_short(&summary)
            .read("any node", "ceph health detail"),
    };
    for check in checks.iter().take(MAX_CHECKS) {
        words = words.seen(&check.message);
    }
    words.seen(summary)
}
