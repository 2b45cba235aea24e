//! The name under which each kind of fault is reported, and how it counts in alerts and verdicts.

use crate::rule_spec::*;
use facts::journal::Certainty;
use health::element::Element;
use health::fault::*;
use health::state::{Problem, Severity};

/// Something in use has fewer or worse paths, which matters for work on any other node.
const REDUNDANCY: Rule = Rule {
    name: "",
    page: "",
    recovery: "",
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
};
/// The same, counted over some minutes. It cannot be accepted, because it can get worse unnoticed.
const UNSTABLE: Rule = Rule {
    acceptable: false,
    ..REDUNDANCY
};
const CAPACITY: Rule = Rule {
    gate: warns_elsewhere(When::TrafficMoves),
    ..REDUNDANCY
};
const FAILOVER: Rule = Rule {
    urgency: Urgency::WeakPoint,
    gate: warns_elsewhere(When::PathGoesDown),
    ..REDUNDANCY
};

const STORAGE: Rule = Rule {
    maintenance: InMaintenance::ExpectedOnTarget,
    ..CAPACITY
};
const ROUTE: Rule = Rule {
    gate: counts(
        ReasonKind::Fault,
        GatePolicy::Warn(When::NetworkChanges),
        GatePolicy::Warn(When::Always),
    ),
    ..REDUNDANCY
};
/// Forecasts for a switch are only as good as its known cabling.
const CABLING: Rule = Rule {
    gate: warns_elsewhere(When::PathGoesDown),
    acceptable: false,
    ..REDUNDANCY
};
/// The faults of the port and its bond count in a verdict.
const TEST: Rule = Rule {
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    ..CABLING
};

/// The gate reads the same facts itself, or no action depends on them.
const UNGATED: Rule = Rule {
    gate: GateEffect::Ignore,
    acceptable: false,
    ..REDUNDANCY
};
/// The same, and planned work never predicts it.
const OUTAGE: Rule = Rule {
    maintenance: InMaintenance::NeverExpected,
    ..UNGATED
};
const VOTE: Rule = Rule {
    gate: counts(
        ReasonKind::Redundancy,
        GatePolicy::Warn(When::Always),
        GatePolicy::Warn(When::Always),
    ),
    ..UNGATED
};
/// A shutdown needs pmxcfs to stop or move the guests.
const PMXCFS: Rule = Rule {
    urgency: Urgency::AtOnce,
    gate: counts(
        ReasonKind::NodeUnwell,
        GatePolicy::Warn(When::Always),
        GatePolicy::Block(When::Always),
    ),
    ..OUTAGE
};

const NOTED: Rule = Rule {
    gate: GateEffect::Note(ReasonKind::Fault),
    ..UNGATED
};
const UNWELL: Rule = Rule {
    gate: counts(
        ReasonKind::NodeUnwell,
        GatePolicy::Note,
        GatePolicy::Warn(When::NodeIsNeeded),
    ),
    ..REDUNDANCY
};
/// The lines are too few, or too easy to forge, for an alert.
const SUSPECT: Rule = Rule {
    urgency: Urgency::WeakPoint,
    ..UNWELL
};
/// At a restart corosync reads the file, while its peers keep their running configuration.
const DRIFT: Rule = Rule {
    gate: counts(
        ReasonKind::ConfigDiffers,
        GatePolicy::Warn(When::NodeRestarts),
        GatePolicy::Warn(When::NodeRestarts),
    ),
    ..UNGATED
};

const UPKEEP: Rule = Rule {
    urgency: Urgency::WeakPoint,
    ..OUTAGE
};
/// Every verdict uses the node's reports, which may be forged.
const FORGERY: Rule = Rule {
    gate: counts(
        ReasonKind::Fault,
        GatePolicy::Warn(When::Always),
        GatePolicy::Warn(When::Always),
    ),
    ..OUTAGE
};

const PLAN: Rule = Rule {
    maintenance: InMaintenance::Plan,
    ..OUTAGE
};
const ENDED_LEASE: Rule = Rule {
    gate: GateEffect::Note(ReasonKind::Fault),
    ..OUTAGE
};

const SWITCH: Rule = Rule {
    urgency: Urgency::AtOnce,
    ..CARD
};

/// The node that is worked on loses it too, but work on another node must not hide it.
const CARD: Rule = Rule {
    maintenance: InMaintenance::ExpectedOnTarget,
    ..REDUNDANCY
};

const SERVER: Rule = Rule {
    maintenance: InMaintenance::ExpectedOnTarget,
    ..CAPACITY
};

/// A measurement that spikes on a healthy cluster.
const SPIKY: Rule = Rule {
    gate: counts(
        ReasonKind::Fault,
        GatePolicy::WarnIfItLasts(When::NetworkChanges),
        GatePolicy::WarnIfItLasts(When::Always),
    ),
    ..REDUNDANCY
};

/// Which packets get through changes with every address that a switch learns or forgets.
const LOOP: Rule = Rule {
    gate: blocks_elsewhere(ReasonKind::Fault),
    ..CONFLICT
};

const CONFLICT: Rule = Rule {
    maintenance: InMaintenance::NeverExpected,
    gate: counts(
        ReasonKind::Fault,
        GatePolicy::Warn(When::Always),
        GatePolicy::Warn(When::Always),
    ),
    ..REDUNDANCY
};

const URGENT: Rule = Rule {
    urgency: Urgency::AtOnce,
    ..OUTAGE
};

const SPLIT: Rule = Rule {
    gate: VOTE.gate,
    ..URGENT
};

const STUCK: Rule = Rule {
    gate: blocks_elsewhere(ReasonKind::NodeUnwell),
    ..URGENT
};

/// A shutdown needs quorum, pmxcfs and the HA manager to stop or move the guests.
const RESET: Rule = Rule {
    gate: blocks_elsewhere(ReasonKind::NodeGoing),
    ..URGENT
};

/// The same, for a daemon that a shutdown stops.
const DAEMON: Rule = Rule {
    maintenance: InMaintenance::ExpectedOnTarget,
    ..RESET
};

const ABSENCE: Rule = Rule {
    maintenance: InMaintenance::ExpectedOnTarget,
    ..UNGATED
};

const SHUTDOWN: Rule = Rule {
    maintenance: InMaintenance::Plan,
    ..UNGATED
};

const LOAD: Rule = Rule {
    gate: counts(
        ReasonKind::NodeUnwell,
        GatePolicy::Note,
        GatePolicy::Warn(When::NodeRestarts),
    ),
    ..REDUNDANCY
};

const STALLS: Rule = Rule {
    gate: counts(
        ReasonKind::NodeUnwell,
        GatePolicy::Note,
        GatePolicy::Warn(When::Always),
    ),
    ..REDUNDANCY
};

const NO_REJOIN: Rule = Rule {
    gate: GateEffect::CountsOnAffected {
        kind: ReasonKind::WouldNotRejoin,
        on_target: GatePolicy::Block(When::NodeRestarts),
    },
    ..OUTAGE
};

const MAY_NOT_REJOIN: Rule = Rule {
    gate: GateEffect::CountsOnAffected {
        kind: ReasonKind::WouldNotRejoin,
        on_target: GatePolicy::Warn(When::NodeRestarts),
    },
    acceptable: true,
    ..OUTAGE
};

const NO_RETURN: Rule = Rule {
    gate: counts(
        ReasonKind::WouldNotReturn,
        GatePolicy::Block(When::Always),
        GatePolicy::Note,
    ),
    ..UNGATED
};

const NO_BOOT: Rule = Rule {
    gate: counts(
        ReasonKind::WouldNotReturn,
        GatePolicy::Block(When::NodeRestarts),
        GatePolicy::Note,
    ),
    ..UNGATED
};

const BOOT_RISK: Rule = Rule {
    gate: counts(
        ReasonKind::BootRisk,
        GatePolicy::Warn(When::NodeRestarts),
        GatePolicy::Note,
    ),
    ..REDUNDANCY
};

const WEAKNESS: Rule = Rule {
    urgency: Urgency::WeakPoint,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    ..UNGATED
};

const fn blocks_elsewhere(kind: ReasonKind) -> GateEffect {
    counts(
        kind,
        GatePolicy::Warn(When::Always),
        GatePolicy::BlockIfCritical(When::Always),
    )
}

const fn counts(kind: ReasonKind, on_target: GatePolicy, elsewhere: GatePolicy) -> GateEffect {
    GateEffect::Counts {
        kind,
        on_target,
        elsewhere,
    }
}

const fn warns_elsewhere(when: When) -> GateEffect {
    counts(ReasonKind::Fault, GatePolicy::Note, GatePolicy::Warn(when))
}

macro_rules! rules {
    ($($id:ident: $name:literal, $class:ident, $recovery:literal;)+) => {
        $(pub const $id: RuleId = RuleId::new(&Rule {
            name: $name,
            page: include_str!(concat!("../../../../../docs/rules/", $name, ".md")),
            recovery: $recovery,
            ..$class
        });)+

        pub(in crate::rule) const ALL: &[RuleId] = &[$($id,)+];
    };
}

rules! {
    BOND_DOWN: "bond-down", REDUNDANCY, "the bond carries traffic again";
    BOND_FLAPPING: "bond-flapping", UNSTABLE, "the bond is stable again";
    BOND_NO_LACP_PARTNER: "bond-no-lacp-partner", REDUNDANCY, "LACP is answered again";
    BOND_LACP_MISMATCH: "bond-lacp-mismatch", REDUNDANCY, "LACP is in sync again";
    BOND_DEGRADED: "bond-degraded", REDUNDANCY, "all ports are up again";
    BOND_NO_MONITORING: "bond-no-monitoring", FAILOVER, "the bond monitors its ports";
    LINK_HUNG: "link-hung", REDUNDANCY, "the card has stopped hanging";
    LINK_FLAPPING: "link-flapping", UNSTABLE, "the link is stable again";
    LINK_ERRORS: "link-errors", UNSTABLE, "the errors have stopped";
    LINK_SLOW: "link-slow", CAPACITY, "the link runs at its usual speed";

    BRIDGE_MISSING: "bridge-missing", CAPACITY, "the bridge is back";
    BRIDGE_WITHOUT_PORT: "bridge-without-port", REDUNDANCY, "the bridge has its ports again";
    PATH_BROKEN: "path-broken", CAPACITY, "the path works again (or is no longer needed)";
    ROUTE_DIVERTED: "corosync-route-diverted", ROUTE, "corosync's route is right again";
    SWITCH_CONTRADICTED: "switch-contradicted", CABLING, "the cabling matches collector.toml again";
    FRAME_TESTS_STOPPED: "frame-tests-stopped", TEST, "frame tests are no longer stopped";
    STORAGE_INACTIVE: "storage-inactive", STORAGE, "it is active again (or no longer needed)";

    CEPH_UNAVAILABLE: "ceph-unavailable", OUTAGE, "it is available again";
    CEPH_DAEMONS_DOWN: "ceph-daemons-down", UNGATED, "no Ceph daemon is down any more";
    CEPH_ERROR: "ceph-error", OUTAGE, "it reports no error any more";
    HA_NO_MASTER: "ha-no-master", OUTAGE, "it has a master again";
    HA_SERVICE_ERROR: "ha-service-error", OUTAGE, "the HA error is gone";
    HA_DISARMED: "ha-disarmed", UNGATED, "it is armed again";
    PMXCFS_FAILED: "pmxcfs-failed", PMXCFS, "it was restarted";
    QDEVICE_NOT_VOTING: "corosync-qdevice-not-voting", VOTE, "it votes again";

    NODE_FAILING: "node-failing", UNWELL, "the node's journal no longer shows the errors";
    KERNEL_ERRORS: "node-kernel-errors", SUSPECT, "the kernel no longer logs the errors";
    CLOCK_UNSYNCHRONISED: "node-clock-unsynchronised", NOTED, "it is synchronised again";
    CERTIFICATE: "node-certificate", UNGATED, "the certificate was renewed";
    CONFIG_DRIFT: "corosync-config-drift", DRIFT, "corosync.conf is the same as on the others again";

    KEY_COPIED: "node-key-copied", FORGERY, "its key was revoked, or the second machine has stopped using it";
    AGENT_PROBLEM: "agent-problem", UPKEEP, "it is in order again";
    COLLECTOR_STORE: "collector-store", OUTAGE, "it works again";
    COLLECTOR_MEMBER: "collector-member", OUTAGE, "it is no longer missing";
    COLLECTOR_CONFIG: "collector-config", OUTAGE, "it is in order again";
    COLLECTOR_RECEIVER: "collector-receiver", OUTAGE, "deliveries stopped failing";
    COLLECTOR_UPKEEP: "collector-upkeep", UPKEEP, "nothing is due any more";
    COLLECTOR_BUG: "collector-bug", OUTAGE, "it works again";

    NODE_IN_MAINTENANCE: "node-in-maintenance", PLAN, "the maintenance ended";
    SWITCH_IN_MAINTENANCE: "switch-in-maintenance", PLAN, "the maintenance ended";
    LEASE_OVERDUE: "lease-overdue", PLAN, "the overdue maintenance ended";
    LEASE_WITHDRAWN: "lease-withdrawn", OUTAGE, "the withdrawn maintenance ended";
    LEASE_OVERRIDDEN: "lease-overridden", OUTAGE, "the forced maintenance ended";
    LEASE_NODE_REVOKED: "lease-node-revoked", OUTAGE, "the maintenance of the revoked node ended";
    LEASE_BROKEN: "lease-broken", ENDED_LEASE, "the warning about `maintenance break` expired";

    NEED_UNEXPLAINED: "cause-unknown", CAPACITY, "it works again (or is no longer needed)";

    SWITCH_DOWN: "switch-down", SWITCH, "the links are back";
    BRIDGE_LOOP: "bridge-loop", LOOP, "the loop is gone";
    MTU_MISMATCH: "mtu-mismatch", CAPACITY, "large frames pass again";
    VLAN_MISSING: "vlan-missing", CAPACITY, "no VLAN is missing any more";
    PATH_TEST_FAILED: "path-test-failed", CAPACITY, "no test fails there any more";
    ADDRESS_DUPLICATE: "address-duplicate", CONFLICT, "only one machine uses the address";
    GATEWAY_DOWN: "gateway-down", SERVER, "the gateway answers again";

    PORT_CHANGED: "port-changed", UNGATED, "the configuration matches its cards again";
    PORT_DOWN: "port-down", REDUNDANCY, "the link is back (or no longer needed)";
    PORT_UNREACHABLE: "port-unreachable", CARD, "the node is reachable over it again";
    PORT_HEARS_NOTHING: "port-hears-nothing", CAPACITY, "no guest waits for frames there any more";
    BOND_LEFT_LACP: "bond-left-lacp", REDUNDANCY, "the bond carries traffic again";

    CEPH_HEARTBEATS_SLOW: "ceph-heartbeats-slow", UNGATED, "Ceph's heartbeats are fast again";
    REPLICATION_FAILING: "replication-failing", UNGATED, "its enabled replication jobs work";

    CLUSTER_OUT_OF_SIGHT: "cluster-out-of-sight", OUTAGE, "the cluster is watched again";
    LATE_HISTORY: "late-history", URGENT, "all late events have arrived";
    NODE_SILENT: "node-silent", ABSENCE, "its agent reports again";
    NODE_SHUTTING_DOWN: "node-shutting-down", SHUTDOWN, "the shutdown is over";
    NODE_SHUTDOWN_HANGS: "node-shutdown-hangs", OUTAGE, "the shutdown no longer hangs";
    NODE_UNRELIABLE: "node-unreliable", SUSPECT, "the node's record shows no repeat any more";
    NODE_OVERLOADED: "node-overloaded", LOAD, "the load is normal again";
    SERVICES_UNSTABLE: "services-unstable", STALLS, "corosync, pmxcfs and HA run smoothly again";
    NODES_DISAGREE: "nodes-disagree", OUTAGE, "the reports agree again";
    NODE_CLOCK_SKEW: "node-clock-skew", NOTED, "the clock is right again";

    NOT_RUNNING: "corosync-not-running", RESET, "corosync runs again";
    QUORUM_LOST: "corosync-quorum-lost", URGENT, "quorum is back";
    NODE_LEFT: "corosync-node-left", ABSENCE, "back in the cluster";
    TWO_QUORATE_PARTS: "corosync-two-quorate-parts", SPLIT, "the split brain ended";
    MEMBERSHIP_STUCK: "corosync-membership-stuck", STUCK, "corosync has completed its membership";
    PMXCFS_SILENT: "pmxcfs-silent", DAEMON, "pmxcfs answers again";
    KNET_NETWORK_DOWN: "corosync-network-down", REDUNDANCY, "the network is up again";
    KNET_LINK_DOWN: "corosync-link-down", REDUNDANCY, "the corosync link is up again";
    KNET_ONE_WAY_LINK: "corosync-one-way-link", REDUNDANCY, "the link works both ways again";
    EXPECTED_LOWERED: "corosync-expected-lowered", SPLIT, "expected votes match corosync.conf again";
    RETRANSMITS: "corosync-retransmits", UNSTABLE, "corosync's retransmits have stopped";
    WOULD_NOT_REJOIN: "corosync-would-not-rejoin", NO_REJOIN, "corosync's files no longer prevent a rejoin";
    REJOIN_RISK: "corosync-rejoin-risk", MAY_NOT_REJOIN, "the files that corosync needs are in order again";
    KNET_PACKET_LOSS: "corosync-packet-loss", REDUNDANCY, "corosync loses no packets any more";
    KNET_LINK_FLAPPING: "corosync-link-flapping", UNSTABLE, "the corosync link is stable again";
    KNET_LATENCY: "corosync-latency", SPIKY, "corosync's latency is normal again";

    MIGRATION_FAILING: "migration-failing", URGENT, "no migration fails any more";
    HA_WATCHDOG_EXPIRING: "ha-watchdog-expiring", RESET, "the HA watchdog alarm ended";
    HA_LRM_LOST_LOCK: "ha-lrm-lost-lock", RESET, "the HA manager stopped waiting for its lock";
    HA_LRM_SILENT: "ha-lrm-silent", DAEMON, "the HA manager runs again";
    HA_MAINTENANCE_LASTING: "ha-maintenance-lasting", UNGATED, "HA's maintenance mode has ended";

    NODE_WOULD_NOT_RETURN: "node-would-not-return", NO_RETURN, "the boot problem is fixed";
    BOOT_WOULD_FAIL: "boot-would-fail", NO_BOOT, "the next boot is repaired";
    BOOT_AT_RISK: "boot-at-risk", BOOT_RISK, "the risk at the next boot is gone";
    BOOT_WEAK_POINT: "boot-weak-point", WEAKNESS, "the boot setup is in order";
}

/// Returns the name under which a problem is reported. `None` if it only shows as a state.
pub(super) fn rule_of(problem: &Problem<'_>) -> Option<RuleId> {
    Some(match &problem.fault.kind {
        Kind::Link(fault) => rule_of_link(fault, &problem.fault.at)?,

        Kind::Setting(fault) => rule_of_setting(fault)?,

        Kind::Network(fault) => match fault {
            NetworkFault::Switch(_) => SWITCH_DOWN,
            NetworkFault::Vlans(_) => VLAN_MISSING,
            NetworkFault::Mtu(_) => MTU_MISMATCH,
            NetworkFault::SharedIp { .. } | NetworkFault::SharedMac(_) => ADDRESS_DUPLICATE,
            NetworkFault::CardsChanged { .. } => PORT_CHANGED,
            NetworkFault::LeftLacp { .. } => BOND_LEFT_LACP,
        },
        Kind::Path(fault) => match fault.trouble {
            Trouble::LacksVlans => VLAN_MISSING,
            Trouble::Narrow(_) => MTU_MISMATCH,
            Trouble::Deaf => PORT_HEARS_NOTHING,
            Trouble::Unreachable => PORT_UNREACHABLE,
            Trouble::NoGateway(_) => GATEWAY_DOWN,
            _ => PATH_TEST_FAILED,
        },
        Kind::Knet(fault) => rule_of_knet(fault),
        Kind::Loop(_) => BRIDGE_LOOP,

        // A backup server can sleep between jobs.
        Kind::Storage(_) if problem.lost_needs.is_empty() => return None,
        Kind::Storage(_) => STORAGE_INACTIVE,

        Kind::Ceph(fault) => match fault {
            CephFault::DaemonsDown(_) => CEPH_DAEMONS_DOWN,
            CephFault::Blocked { .. } | CephFault::Unanswered { .. } => CEPH_UNAVAILABLE,
            // Ceph warns during each recovery, and `ceph health` is the place for that.
            CephFault::Complains { .. } if problem.severity == Severity::Info => return None,
            CephFault::SlowHeartbeats { .. } => CEPH_HEARTBEATS_SLOW,
            CephFault::Complains { .. } => CEPH_ERROR,
        },
        Kind::Ha(fault) => rule_of_ha(fault)?,
        Kind::Qdevice(_) => QDEVICE_NOT_VOTING,

        Kind::Presence(fault) => rule_of_presence(fault)?,
        Kind::Quorum(fault) => match fault {
            QuorumFault::Lost(_) => QUORUM_LOST,
            QuorumFault::Split { .. } => TWO_QUORATE_PARTS,
            QuorumFault::Lowered { .. } => EXPECTED_LOWERED,
            QuorumFault::Stuck(_) => MEMBERSHIP_STUCK,
        },
        Kind::Watchdog(fault) => match fault.stall {
            Stall::Corosync { .. } => NOT_RUNNING,
            Stall::Pmxcfs { .. } => PMXCFS_SILENT,
            Stall::Alarm { .. } => HA_WATCHDOG_EXPIRING,
            Stall::LostLock => HA_LRM_LOST_LOCK,
            Stall::Lrm { is_expected: true } => return None,
            Stall::Lrm { .. } => HA_LRM_SILENT,
        },

        Kind::Host(fault) => rule_of_host(fault),
        Kind::Boot(fault) => rule_of_boot(fault),
        Kind::Rejoin(fault) if fault.is_certain => WOULD_NOT_REJOIN,
        Kind::Rejoin(_) => REJOIN_RISK,
        Kind::Replication(_) => REPLICATION_FAILING,
        Kind::Own(fault) => match fault {
            OwnFault::KeyCopied => KEY_COPIED,
            OwnFault::Agent(_) | OwnFault::Departed => AGENT_PROBLEM,
            OwnFault::StoreFails { .. } => COLLECTOR_STORE,
            OwnFault::MemberDown => COLLECTOR_MEMBER,
            OwnFault::ReloadFailed | OwnFault::RouteUnmatched(_) => COLLECTOR_CONFIG,
            OwnFault::Receiver(_) => COLLECTOR_RECEIVER,
            OwnFault::Outdated(_) | OwnFault::Renewals(_) => COLLECTOR_UPKEEP,
            OwnFault::Panicked { .. } => COLLECTOR_BUG,
        },

        Kind::Unexplained => NEED_UNEXPLAINED,
    })
}

fn rule_of_link(fault: &LinkFault, at: &Element) -> Option<RuleId> {
    Some(match fault {
        LinkFault::NoLink { outage, .. } => match &outage.as_ref()?.other_end {
            // The first end of a cable stands for both.
            Some(other_end) if other_end < at => return None,
            _ => PORT_DOWN,
        },
        LinkFault::LacksPorts(count) if count.is_enough() => BOND_DEGRADED,
        LinkFault::LacksPorts(_) => BOND_DOWN,
        LinkFault::Hung(_) => LINK_HUNG,
        LinkFault::Flaps { ports, .. } if ports.is_empty() => LINK_FLAPPING,
        LinkFault::Flaps { .. } | LinkFault::FailsOver(_) => BOND_FLAPPING,
        LinkFault::HalfDuplex | LinkFault::Errors(_) | LinkFault::Overflows { .. } => LINK_ERRORS,
        LinkFault::Slow { .. } => LINK_SLOW,
        LinkFault::Unmonitored => BOND_NO_MONITORING,
        LinkFault::PortUnanswered(_) | LinkFault::BondUnanswered { .. } => BOND_NO_LACP_PARTNER,
        LinkFault::LacpSplit { .. } | LinkFault::Churned { .. } => BOND_LACP_MISMATCH,
    })
}

fn rule_of_setting(fault: &SettingFault) -> Option<RuleId> {
    Some(match fault {
        // If a path needs the interface, that path has a defect.
        SettingFault::Missing(InterfaceKind::Other) => return None,
        SettingFault::Missing(InterfaceKind::Vlan) => VLAN_MISSING,
        SettingFault::Missing(InterfaceKind::Bridge) => BRIDGE_MISSING,
        SettingFault::LacksPorts(_) => BRIDGE_WITHOUT_PORT,
        SettingFault::Defect(_) => PATH_BROKEN,
        SettingFault::Diverted { .. } => ROUTE_DIVERTED,
        SettingFault::Contradicted(_) => SWITCH_CONTRADICTED,
        SettingFault::ShutByTest | SettingFault::TestsStopped(_) => FRAME_TESTS_STOPPED,
    })
}

fn rule_of_ha(fault: &HaFault) -> Option<RuleId> {
    Some(match fault {
        HaFault::NoMaster => HA_NO_MASTER,
        HaFault::LongMaintenance { .. } => HA_MAINTENANCE_LASTING,
        HaFault::Migration(_) => MIGRATION_FAILING,
        HaFault::Disarmed => HA_DISARMED,
        HaFault::Service {
            state: Stuck::InError,
            ..
        } => HA_SERVICE_ERROR,
        // The service waits for its node, whose absence is the news.
        HaFault::Service { .. } => return None,
        HaFault::PmxcfsFailed { .. } => PMXCFS_FAILED,
    })
}

fn rule_of_presence(fault: &PresenceFault) -> Option<RuleId> {
    Some(match fault {
        PresenceFault::OutOfSight(_) => CLUSTER_OUT_OF_SIGHT,
        PresenceFault::AgentSilent { .. } => NODE_SILENT,
        // Corosync drops the node within seconds, unless this was only a restart.
        PresenceFault::Leaving { .. } => return None,
        PresenceFault::Left(_) => NODE_LEFT,
        PresenceFault::ShutdownScheduled(_) | PresenceFault::ShuttingDown(_) => NODE_SHUTTING_DOWN,
        PresenceFault::ShutdownHangs { .. } => NODE_SHUTDOWN_HANGS,
    })
}

fn rule_of_knet(fault: &KnetFault) -> RuleId {
    match fault.trouble {
        KnetTrouble::Down { .. } if fault.is_whole_network => KNET_NETWORK_DOWN,
        KnetTrouble::Down { .. } => KNET_LINK_DOWN,
        KnetTrouble::OneWay(_) => KNET_ONE_WAY_LINK,
        KnetTrouble::Flaps(_) => KNET_LINK_FLAPPING,
        KnetTrouble::Slow { .. } => KNET_LATENCY,
        KnetTrouble::Lossy { .. } => KNET_PACKET_LOSS,
        KnetTrouble::Narrow { .. } => MTU_MISMATCH,
        KnetTrouble::Retransmits(_) => RETRANSMITS,
    }
}

fn rule_of_host(fault: &HostFault) -> RuleId {
    match fault {
        HostFault::Fails { first, .. } if first.certainty == Certainty::Certain => NODE_FAILING,
        HostFault::Fails { .. } => KERNEL_ERRORS,
        HostFault::Unsynchronised { .. } => CLOCK_UNSYNCHRONISED,
        HostFault::Skewed { .. } | HostFault::CollectorSkewed { .. } => NODE_CLOCK_SKEW,
        HostFault::Expires(_) => CERTIFICATE,
        HostFault::Drifted(_) => CONFIG_DRIFT,
        HostFault::Unreliable(_) => NODE_UNRELIABLE,
        HostFault::Overloaded(_) => NODE_OVERLOADED,
        HostFault::Unstable { .. } => SERVICES_UNSTABLE,
        HostFault::Disagreement { .. } => NODES_DISAGREE,
    }
}

fn rule_of_boot(fault: &BootFault) -> RuleId {
    match fault {
        BootFault::Files { .. } => NODE_WOULD_NOT_RETURN,
        BootFault::Setup { outlook, .. } => match outlook {
            Outlook::Fails => BOOT_WOULD_FAIL,
            Outlook::MightFail => BOOT_AT_RISK,
            Outlook::WeakPoint => BOOT_WEAK_POINT,
        },
    }
}
