//! Formats the state of a collector that runs on several machines: its members and their shared
//! PostgreSQL database.

use proto::v1;

use crate::render::terminal;

/// Formats the collector's members, and the state of their PostgreSQL database.
pub(super) fn render(store: &v1::StoreStatus, width: usize) -> String {
    let mut lines = Vec::new();
    for cluster in &store.remote_clusters {
        lines.push(format!(
            "! no member answers for the cluster {}",
            cluster.name
        ));
    }

    if let Some(why) = &store.error {
        lines.push(format!(
            "! PostgreSQL does not answer, so every verdict is UNKNOWN: {why}"
        ));
    } else {
        let members = Vec::from_iter(store.members.iter().map(describe_member));
        lines.push(format!("members: {}", members.join(", ")));
        lines.push(match store.synchronous_standbys.as_deref() {
            None => "! PostgreSQL waits for no standby: a failover can lose a maintenance. Set synchronous_standby_names".to_owned(),
            Some(standbys) => format!("store: PostgreSQL answers, and waits for {standbys}"),
        });
    }

    terminal::wrap_all(&lines, 2, Some(width))
}

fn describe_member(member: &v1::StoreMember) -> String {
    match (member.is_alive, member.clusters) {
        (false, _) => format!("{} (DOWN)", member.name),
        (true, 1) => format!("{} (1 cluster)", member.name),
        (true, many) => format!("{} ({many} clusters)", member.name),
    }
}
