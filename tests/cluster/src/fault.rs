//! The faults of the demo's site, and what Quorate must show for each.

use judge::rule::RuleId;

/// Something that can be wrong with the demo's site of eight nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DemoFault {
    pub subject: &'static str,
    /// The words for causing and for repairing it.
    pub verbs: [&'static str; 2],
    /// The simulator's events that do so.
    events: [&'static str; 2],
    /// The rule that finds it.
    pub rule: RuleId,
    /// The nodes that the first screen must mark.
    pub nodes: &'static [&'static str],
    /// The id and name of each guest that it leaves down or cut off.
    pub guests: &'static [(u32, &'static str)],
    /// The node or switch whose verdict it changes most.
    pub target: &'static str,
    /// What to look at on the first screen.
    pub look_at: &'static str,
}

impl DemoFault {
    /// A node's failure is last, because HA does not move its guests back.
    pub const ALL: [Self; 6] = [
        Self::SWITCH_OFF,
        Self::CABLE_PULLED,
        Self::VLAN_MISSING,
        Self::MTU_WRONG,
        Self::BOOT_BROKEN,
        Self::NODE_OFF,
    ];

    pub const SWITCH_OFF: Self = Self {
        subject: "sw-b",
        verbs: ["switch off", "switch on"],
        events: ["switch sw-b loses power", "switch sw-b gets power"],
        rule: judge::rule::names::SWITCH_DOWN,
        nodes: &[
            "pve-01", "pve-02", "pve-03", "pve-04", "pve-05", "pve-06", "pve-07", "pve-08",
        ],
        guests: &[],
        target: "sw-a",
        look_at: "Every port under sw-b is down, but there is only one problem, and no guest is hurt. Simulate a failure of sw-a to see what is at stake.",
    };

    pub const CABLE_PULLED: Self = Self {
        subject: "eno3 of pve-03",
        verbs: ["pull", "plug in"],
        events: ["cable pve-03/eno3 cut", "cable pve-03/eno3 mended"],
        rule: judge::rule::names::PORT_DOWN,
        nodes: &["pve-03"],
        guests: &[],
        target: "sw-b",
        look_at: "In the row of pve-03, one port under sw-a and one corosync link are down. Open the node to see the switch port.",
    };

    pub const VLAN_MISSING: Self = Self {
        subject: "VLAN 102 on pve-04",
        verbs: ["remove", "restore"],
        events: [
            "change vlan-missing applied on pve-04",
            "change vlan-missing reverted on pve-04",
        ],
        rule: judge::rule::names::VLAN_MISSING,
        nodes: &["pve-04"],
        guests: &[(402, "db")],
        target: "pve-03",
        look_at: "VM 402 \"db\" has no network, and the row of pve-04 lacks VLAN 102. Within a minute, its problem also shows the change behind it.",
    };

    pub const MTU_WRONG: Self = Self {
        subject: "the storage MTU of pve-06",
        verbs: ["lower", "restore"],
        events: [
            "change storage-mtu applied on pve-06",
            "change storage-mtu reverted on pve-06",
        ],
        rule: judge::rule::names::MTU_MISMATCH,
        nodes: &["pve-06"],
        guests: &[],
        target: "pve-06",
        look_at: "Under Storage link, pve-06 has MTU 1500 and all others have 9000.",
    };

    pub const BOOT_BROKEN: Self = Self {
        subject: "the next boot of pve-07",
        verbs: ["break", "repair"],
        events: [
            "upgrade of pve-07 is interrupted",
            "upgrade of pve-07 is offered",
        ],
        rule: judge::rule::names::BOOT_WOULD_FAIL,
        nodes: &["pve-07"],
        guests: &[],
        target: "pve-07",
        look_at: "pve-07 runs, but \"Safe to reboot?\" says NO-GO. Open the node to see why.",
    };

    pub const NODE_OFF: Self = Self {
        subject: "pve-05",
        verbs: ["stop", "start"],
        events: ["node pve-05 loses power", "node pve-05 gets power"],
        rule: judge::rule::names::NODE_LEFT,
        nodes: &["pve-05"],
        guests: &[(504, "print")],
        target: "pve-03",
        look_at: "Quorum is 7 of 8. After two and a half minutes HA restarts three guests elsewhere, and VM 504 \"print\" stays down. See how the last column changes.",
    };

    /// Returns the simulator's event that causes the fault, or the one that repairs it.
    #[must_use]
    pub fn event(self, is_present: bool) -> &'static str {
        let [cause, repair] = self.events;
        if is_present { cause } else { repair }
    }
}
