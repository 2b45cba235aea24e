//! The words for Ceph.

use facts::name::enumerated;
use facts::name::first_few;
use facts::name::list::listed;
use facts::text::counted;

use super::Words;
use crate::element::Element;
use crate::fault::{CephFault, Complaint, DownDaemons};

/// The most health checks that are named.
const MAX_CHECKS: usize = 3;

pub(super) fn describe(at: &Element, kind: &CephFault) -> Words {
    match kind {
        CephFault::DaemonsDown(down) => daemons(at, down),
        CephFault::Blocked { groups, hosts } => {
            let groups = counted(*groups, "placement group");
            let mut words = Words::new("Ceph blocks I/O", format!("too few OSDs for {groups}"));
            if !hosts.is_empty() {
                words = words.and(&format!("OSDs are down on {}", listed(hosts)));
            }
            words
                .seen("placement groups are inactive")
                .fix("Bring back the OSDs that `ceph osd tree down` lists, or their nodes or network. Do not lower `min_size`: that risks the data.")
        }
        CephFault::Unanswered {
            nodes,
            answers_others,
        } => {
            let detail = match answers_others {
                true => "another node still reaches its monitors",
                false => "its monitors have no quorum, or cannot be reached",
            };
            Words::new(format!("Ceph does not answer on {}", listed(nodes)), detail)
                .seen("the query timed out")
                .fix("Check Ceph's public network, and `systemctl status 'ceph-mon@*'` on each node. More than half of the monitors must run.")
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
            let detail = format!(
                "between the OSDs of {}, on {}",
                listed(hosts),
                enumerated(networks)
            );
            Words::new(format!("Ceph's heartbeats{with} are slow"), detail)
                .seen("slow OSD heartbeats")
                .fix("Check the cables, MTU and switch ports of that network, and the load of these nodes. `ceph health detail` lists the slowest OSDs.")
        }
        CephFault::Complains { checks, is_error } => complaints(checks, *is_error),
    }
}

fn daemons(host: &Element, down: &DownDaemons) -> Words {
    let (mut lost, mut names) = (Vec::new(), Vec::new());
    if !down.monitors.is_empty() {
        lost.push("its monitor".to_owned());
        names.push(format!("monitor {}", enumerated(&down.monitors)));
    }
    if !down.osds.is_empty() {
        let noun = if down.osds.len() == 1 { "OSD" } else { "OSDs" };
        lost.push(counted(down.osds.len(), "OSD"));
        names.push(format!("{noun} {}", listed(&down.osds)));
    }

    let names = format!("{} down", enumerated(names));
    let mut words = Words::new(format!("Ceph lost {} on {host}", enumerated(lost)), &names);
    if down.is_out {
        words = words.and("Ceph has stopped waiting, and copies the data elsewhere if it can");
    }
    words.in_short(&names).seen(names).fix(format!(
        "On {host}, `systemctl status 'ceph-mon@*' 'ceph-osd@*'` says why a daemon stopped. If they run, check Ceph's network. \
         Reboot no other Ceph node meanwhile."
    ))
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
        Some(check) if check.name == "OSD_FULL" => Words::new("Ceph is full, and accepts no writes", "").fix(
            "`ceph osd df` shows the full OSDs. Add disks or delete data. To get room for that, run \
             `ceph osd set-full-ratio 0.96`, and set it back to 0.95 afterwards.",
        ),
        Some(_) => Words::new("a flag stops all writes to Ceph", "").fix("`ceph osd dump` shows the flags. `ceph osd unset pause` ends a pause."),
        None => Words::new(format!("Ceph says {status}"), "").in_short(&summary).fix("`ceph health detail` explains each check."),
    };
    for check in checks.iter().take(MAX_CHECKS) {
        words = words.and(&check.message);
    }
    words.seen(summary)
}
