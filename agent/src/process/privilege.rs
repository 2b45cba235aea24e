//! Tells what this process cannot read for lack of privileges. The systemd unit sets them.

use std::fs;
use std::sync::LazyLock;

use nix::unistd::geteuid;

/// The bit of this capability in a set: see capabilities(7).
const CAP_NET_ADMIN: u64 = 1 << 12;

/// Returns whether the kernel shows a bond's LACP partners to this process.
pub(crate) fn may_see_lacp() -> bool {
    static HAS_NET_ADMIN: LazyLock<bool> = LazyLock::new(|| {
        has_net_admin(&fs::read_to_string("/proc/self/status").unwrap_or_default())
    });
    *HAS_NET_ADMIN
}

fn has_net_admin(status: &str) -> bool {
    let Some(set) = status.lines().find_map(|line| line.strip_prefix("CapEff:")) else {
        return false;
    };
    u64::from_str_radix(set.trim(), 16).is_ok_and(|set| set & CAP_NET_ADMIN != 0)
}

/// Returns a message for each kind of data that this process cannot read for lack of privileges.
pub(crate) fn blind_spots() -> Vec<String> {
    blind_spots_of(geteuid().is_root(), may_see_lacp())
}

/// Returns a message for each kind of data that is unreadable with these privileges.
fn blind_spots_of(is_root: bool, may_see_lacp: bool) -> Vec<String> {
    let mut spots = Vec::new();
    if !may_see_lacp {
        spots.push(
            "The LACP partners of 802.3ad bonds stay unknown: reading them needs CAP_NET_ADMIN.",
        );
    }
    if !is_root {
        spots.extend([
            "corosync answers only root: membership, votes, quorum and ring links stay unknown.",
            "Only root, or a member of systemd-journal, sees the node's journal: its messages may stay unknown.",
            "Most of /etc/pve is shown only to root and the group www-data: HA, members and the cluster's \
             configuration may stay unknown.",
            "lldpd answers only root and the group _lldpd, and Open vSwitch only root: the switches may stay unknown.",
        ]);
    }
    spots.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_missing_privilege_produces_a_warning() {
        assert!(blind_spots_of(true, true).is_empty());
        let only_lacp = blind_spots_of(true, false);
        assert!(only_lacp[0].contains("LACP") && only_lacp.len() == 1);
        let nobody = blind_spots_of(false, false).join(" ");
        for topic in ["LACP", "corosync", "journal", "/etc/pve", "lldpd"] {
            assert!(nobody.contains(topic), "{topic}");
        }
        assert_eq!(
            blind_spots().is_empty(),
            geteuid().is_root() && may_see_lacp()
        );
    }

    #[test]
    fn only_the_effective_set_counts() {
        assert!(has_net_admin("CapPrm:\t0\nCapEff:\t0000000000001000\n"));
        assert!(!has_net_admin("CapEff:\t2000\nCapBnd:\t3000\n"));
        assert!(!has_net_admin(""));
    }
}
