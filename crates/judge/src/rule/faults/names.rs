//! The name under which each kind of fault is reported, and how it counts in alerts.

use crate::finding::help_page::HelpPage;
use crate::finding::rule_spec::*;
use facts::journal::Certainty;
use health::element::Element;
use health::fault::*;
use health::state::{Problem, Severity};

const ACCEPTABLE: bool = true;
/// No verdict depends on it, or it can get worse unnoticed, or it is about votes or a certain failure.
const BINDING: bool = false;

macro_rules! rules {
    ($($id:ident: $name:literal, $page:ident, $urgency:ident, $maintenance:ident, $acceptable:ident, $recovery:literal;)+) => {
        $(pub const $id: RuleId = RuleId::new(&Rule {
            name: $name,
            page: HelpPage::$page,
            recovery: $recovery,
            urgency: Urgency::$urgency,
            maintenance: InMaintenance::$maintenance,
            acceptable: $acceptable,
        });)+

        pub(in crate::rule) const ALL: &[RuleId] = &[$($id,)+];
    };
}

rules! {
    BOND_DOWN: "bond-down", Bond, IfItLasts, Expected, ACCEPTABLE, "the bond carries traffic again";
    BOND_FLAPPING: "bond-flapping", Bond, IfItLasts, Expected, BINDING, "the bond is stable again";
    BOND_NO_LACP_PARTNER: "bond-no-lacp-partner", Bond, IfItLasts, Expected, ACCEPTABLE, "LACP is answered again";
    BOND_LACP_MISMATCH: "bond-lacp-mismatch", Bond, IfItLasts, Expected, ACCEPTABLE, "LACP is in sync again";
    BOND_DEGRADED: "bond-degraded", Bond, IfItLasts, Expected, ACCEPTABLE, "all ports are up again";
    BOND_NO_MONITORING: "bond-no-monitoring", Bond, WeakPoint, Expected, ACCEPTABLE, "the bond monitors its ports";
    LINK_HUNG: "link-hung", Port, IfItLasts, Expected, ACCEPTABLE, "the card has stopped hanging";
    LINK_FLAPPING: "link-flapping", Port, IfItLasts, Expected, BINDING, "the link is stable again";
    LINK_ERRORS: "link-errors", PacketLoss, IfItLasts, Expected, BINDING, "the errors have stopped";
    LINK_SLOW: "link-slow", Port, IfItLasts, Expected, ACCEPTABLE, "the link runs at its usual speed";

    BRIDGE_MISSING: "bridge-missing", Bridge, IfItLasts, Expected, ACCEPTABLE, "the bridge is back";
    BRIDGE_WITHOUT_PORT: "bridge-without-port", Bridge, IfItLasts, Expected, ACCEPTABLE, "the bridge has its ports again";
    PATH_BROKEN: "path-broken", Bridge, IfItLasts, Expected, ACCEPTABLE, "the path works again (or is no longer needed)";
    ROUTE_DIVERTED: "corosync-route-diverted", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "corosync's route is right again";
    SWITCH_CONTRADICTED: "switch-contradicted", Switch, IfItLasts, Expected, BINDING, "the cabling matches collector.toml again";
    FRAME_TESTS_STOPPED: "frame-tests-stopped", Switch, AtOnce, NeverExpected, BINDING, "frame tests are no longer stopped";
    STORAGE_INACTIVE: "storage-inactive", Storage, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "it is active again (or no longer needed)";

    CEPH_UNAVAILABLE: "ceph-unavailable", Ceph, IfItLasts, NeverExpected, BINDING, "it is available again";
    CEPH_DAEMONS_DOWN: "ceph-daemons-down", Ceph, IfItLasts, Expected, BINDING, "no Ceph daemon is down any more";
    CEPH_ERROR: "ceph-error", Ceph, IfItLasts, NeverExpected, BINDING, "it reports no error any more";
    HA_NO_MASTER: "ha-no-master", Ha, IfItLasts, NeverExpected, BINDING, "it has a master again";
    HA_SERVICE_ERROR: "ha-service-error", Ha, IfItLasts, NeverExpected, BINDING, "the HA error is gone";
    HA_DISARMED: "ha-disarmed", Ha, IfItLasts, Expected, BINDING, "it is armed again";
    PMXCFS_FAILED: "pmxcfs-failed", Pmxcfs, AtOnce, NeverExpected, BINDING, "it was restarted";
    QDEVICE_NOT_VOTING: "corosync-qdevice-not-voting", Votes, IfItLasts, Expected, BINDING, "it votes again";

    NODE_FAILING: "node-failing", NodeHealth, IfItLasts, Expected, ACCEPTABLE, "the node's journal no longer shows the errors";
    KERNEL_ERRORS: "node-kernel-errors", NodeHealth, WeakPoint, Expected, ACCEPTABLE, "the kernel no longer logs the errors";
    CLOCK_UNSYNCHRONISED: "node-clock-unsynchronised", NodeHealth, IfItLasts, Expected, BINDING, "it is synchronised again";
    CERTIFICATE: "node-certificate", NodeHealth, IfItLasts, Expected, BINDING, "the certificate was renewed";
    CONFIG_DRIFT: "corosync-config-drift", CorosyncConf, IfItLasts, Expected, BINDING, "corosync.conf is the same as on the others again";

    KEY_COPIED: "node-key-copied", Agent, IfItLasts, NeverExpected, BINDING, "its key was revoked, or the second machine has stopped using it";
    AGENT_PROBLEM: "agent-problem", Agent, WeakPoint, NeverExpected, BINDING, "it is in order again";
    COLLECTOR_STORE: "collector-store", Collector, IfItLasts, NeverExpected, BINDING, "it works again";
    COLLECTOR_MEMBER: "collector-member", Collector, IfItLasts, NeverExpected, BINDING, "it is no longer missing";
    COLLECTOR_CONFIG: "collector-config", Collector, IfItLasts, NeverExpected, BINDING, "it is in order again";
    COLLECTOR_RECEIVER: "collector-receiver", Collector, IfItLasts, NeverExpected, BINDING, "deliveries stopped failing";
    COLLECTOR_UPKEEP: "collector-upkeep", Collector, WeakPoint, NeverExpected, BINDING, "nothing is due any more";
    COLLECTOR_BUG: "collector-bug", Collector, IfItLasts, NeverExpected, BINDING, "it works again";

    NODE_IN_MAINTENANCE: "node-in-maintenance", Maintenance, IfItLasts, Plan, BINDING, "the maintenance ended";
    SWITCH_IN_MAINTENANCE: "switch-in-maintenance", Maintenance, IfItLasts, Plan, BINDING, "the maintenance ended";
    MAINTENANCE_OVERDUE: "maintenance-overdue", Maintenance, IfItLasts, Plan, BINDING, "the overdue maintenance ended";
    MAINTENANCE_WITHDRAWN: "maintenance-withdrawn", Maintenance, IfItLasts, NeverExpected, BINDING, "the withdrawn maintenance ended";
    MAINTENANCE_OVERRIDDEN: "maintenance-overridden", Maintenance, IfItLasts, NeverExpected, BINDING, "the forced maintenance ended";
    MAINTENANCE_NODE_REVOKED: "maintenance-node-revoked", Maintenance, IfItLasts, NeverExpected, BINDING, "the maintenance of the revoked node ended";
    MAINTENANCE_BROKEN: "maintenance-broken", Maintenance, IfItLasts, NeverExpected, BINDING, "the warning about `maintenance end --force` expired";

    NEED_UNEXPLAINED: "cause-unknown", GuestNetwork, IfItLasts, Expected, ACCEPTABLE, "it works again (or is no longer needed)";

    SWITCH_DOWN: "switch-down", Switch, AtOnce, ExpectedOnTarget, ACCEPTABLE, "the links are back";
    BRIDGE_LOOP: "bridge-loop", Switch, IfItLasts, NeverExpected, ACCEPTABLE, "the loop is gone";
    MTU_MISMATCH: "mtu-mismatch", Mtu, IfItLasts, Expected, ACCEPTABLE, "large frames pass again";
    VLAN_MISSING: "vlan-missing", Vlan, IfItLasts, Expected, ACCEPTABLE, "no VLAN is missing any more";
    PATH_TEST_FAILED: "path-test-failed", PacketLoss, IfItLasts, Expected, ACCEPTABLE, "no test fails there any more";
    ADDRESS_DUPLICATE: "address-duplicate", Address, IfItLasts, NeverExpected, ACCEPTABLE, "only one machine uses the address";
    GATEWAY_DOWN: "gateway-down", Address, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "the gateway answers again";

    PORT_CHANGED: "port-changed", Bridge, IfItLasts, Expected, BINDING, "the configuration matches its cards again";
    PORT_DOWN: "port-down", Port, IfItLasts, Expected, ACCEPTABLE, "the link is back (or no longer needed)";
    PORT_UNREACHABLE: "port-unreachable", Port, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "the node is reachable over it again";
    GUEST_DETACHED: "guest-detached", GuestNetwork, AtOnce, NeverExpected, BINDING, "no guest is detached any more";
    GUEST_UNANSWERED: "guest-unanswered", GuestNetwork, AtOnce, ExpectedOnTarget, ACCEPTABLE, "no guest waits for answers there any more";
    BOND_LEFT_LACP: "bond-left-lacp", Bond, IfItLasts, Expected, ACCEPTABLE, "the bond carries traffic again";

    CEPH_HEARTBEATS_SLOW: "ceph-heartbeats-slow", Ceph, IfItLasts, Expected, BINDING, "Ceph's heartbeats are fast again";
    REPLICATION_FAILING: "replication-failing", Storage, IfItLasts, Expected, BINDING, "its enabled replication jobs work";

    CLUSTER_OUT_OF_SIGHT: "cluster-out-of-sight", Agent, IfItLasts, NeverExpected, BINDING, "the cluster is watched again";
    LATE_HISTORY: "late-history", NodeDown, AtOnce, NeverExpected, BINDING, "all late events have arrived";
    NODE_SILENT: "node-silent", Agent, IfItLasts, ExpectedOnTarget, BINDING, "its agent reports again";
    NODE_SHUTTING_DOWN: "node-shutting-down", Maintenance, IfItLasts, Plan, BINDING, "the shutdown is over";
    NODE_SHUTDOWN_HANGS: "node-shutdown-hangs", Migration, IfItLasts, NeverExpected, BINDING, "the shutdown no longer hangs";
    NODE_UNRELIABLE: "node-unreliable", NodeDown, WeakPoint, Expected, ACCEPTABLE, "the node's record shows no repeat any more";
    NODE_OVERLOADED: "node-overloaded", NodeHealth, IfItLasts, Expected, ACCEPTABLE, "the load is normal again";
    SERVICES_UNSTABLE: "services-unstable", Pmxcfs, IfItLasts, Expected, ACCEPTABLE, "corosync, pmxcfs and HA run smoothly again";
    NODES_DISAGREE: "nodes-disagree", Agent, IfItLasts, NeverExpected, BINDING, "the reports agree again";
    NODE_CLOCK_SKEW: "node-clock-skew", NodeHealth, IfItLasts, Expected, BINDING, "the clock is right again";

    NOT_RUNNING: "corosync-not-running", NodeReset, AtOnce, NeverExpected, BINDING, "corosync runs again";
    QUORUM_LOST: "corosync-quorum-lost", Quorum, AtOnce, NeverExpected, BINDING, "quorum is back";
    NODE_LEFT: "corosync-node-left", NodeDown, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "back in the cluster";
    TWO_QUORATE_PARTS: "corosync-two-quorate-parts", Quorum, AtOnce, NeverExpected, BINDING, "the split brain ended";
    MEMBERSHIP_STUCK: "corosync-membership-stuck", Quorum, AtOnce, NeverExpected, BINDING, "corosync has completed its membership";
    PMXCFS_SILENT: "pmxcfs-silent", Pmxcfs, AtOnce, ExpectedOnTarget, BINDING, "pmxcfs answers again";
    KNET_NETWORK_DOWN: "corosync-network-down", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "the network is up again";
    KNET_LINK_DOWN: "corosync-link-down", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "the corosync link is up again";
    KNET_ONE_WAY_LINK: "corosync-one-way-link", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "the link works both ways again";
    EXPECTED_LOWERED: "corosync-expected-lowered", Quorum, AtOnce, NeverExpected, BINDING, "expected votes match corosync.conf again";
    RETRANSMITS: "corosync-retransmits", PacketLoss, IfItLasts, Expected, BINDING, "corosync's retransmits have stopped";
    WOULD_NOT_REJOIN: "corosync-would-not-rejoin", CorosyncConf, IfItLasts, NeverExpected, BINDING, "corosync's files no longer prevent a rejoin";
    REJOIN_RISK: "corosync-rejoin-risk", CorosyncConf, IfItLasts, NeverExpected, ACCEPTABLE, "the files that corosync needs are in order again";
    KNET_PACKET_LOSS: "corosync-packet-loss", PacketLoss, IfItLasts, Expected, ACCEPTABLE, "corosync loses no packets any more";
    KNET_LINK_FLAPPING: "corosync-link-flapping", CorosyncLink, IfItLasts, Expected, BINDING, "the corosync link is stable again";
    KNET_LATENCY: "corosync-latency", PacketLoss, IfItLasts, Expected, ACCEPTABLE, "corosync's latency is normal again";

    MIGRATION_FAILING: "migration-failing", Migration, AtOnce, NeverExpected, BINDING, "no migration fails any more";
    HA_WATCHDOG_EXPIRING: "ha-watchdog-expiring", NodeReset, AtOnce, NeverExpected, BINDING, "the HA watchdog alarm ended";
    HA_LRM_LOST_LOCK: "ha-lrm-lost-lock", NodeReset, AtOnce, NeverExpected, BINDING, "the HA manager stopped waiting for its lock";
    HA_LRM_SILENT: "ha-lrm-silent", NodeReset, AtOnce, ExpectedOnTarget, BINDING, "the HA manager runs again";
    HA_MAINTENANCE_LASTING: "ha-maintenance-lasting", Ha, IfItLasts, Expected, BINDING, "HA's maintenance mode has ended";

    NODE_WOULD_NOT_RETURN: "node-would-not-return", NextBoot, IfItLasts, Expected, BINDING, "the boot problem is fixed";
    BOOT_WOULD_FAIL: "boot-would-fail", NextBoot, IfItLasts, Expected, BINDING, "the next boot is repaired";
    BOOT_AT_RISK: "boot-at-risk", NextBoot, IfItLasts, Expected, ACCEPTABLE, "the risk at the next boot is gone";
    GUEST_NOT_STARTED: "guest-not-started", NextBoot, AtOnce, NeverExpected, BINDING, "no guest waits for its start any more";
    MOUNT_NOT_AT_BOOT: "mount-not-at-boot", NextBoot, IfItLasts, Expected, ACCEPTABLE, "no guest depends on a mount that a boot would lose";
    CONNECTION_BLOCKED: "connection-blocked", Storage, IfItLasts, Expected, ACCEPTABLE, "no new connection is blocked any more";
    UPDATE_FAILED: "update-failed", Maintenance, WeakPoint, NeverExpected, ACCEPTABLE, "no other node is about to get that update";
    NO_BACKUP_SEEN: "no-backup-seen", Storage, WeakPoint, NeverExpected, ACCEPTABLE, "every guest has a recent backup";
    CEPH_WARNING: "ceph-warning", Ceph, WeakPoint, NeverExpected, ACCEPTABLE, "Ceph no longer warns of it";
    BOOT_WEAK_POINT: "boot-weak-point", NextBoot, WeakPoint, Expected, BINDING, "the boot setup is in order";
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
            Trouble::Unreachable => PORT_UNREACHABLE,
            Trouble::NoGateway(_) => GATEWAY_DOWN,
            _ => PATH_TEST_FAILED,
        },
        Kind::Card(fault) if fault.trouble == CardTrouble::Detached => GUEST_DETACHED,
        Kind::Card(_) => GUEST_UNANSWERED,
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
        Kind::Start(_) => GUEST_NOT_STARTED,
        Kind::Rejoin(fault) if fault.is_certain => WOULD_NOT_REJOIN,
        Kind::Rejoin(_) => REJOIN_RISK,
        Kind::Replication(_) => REPLICATION_FAILING,
        Kind::Own(fault) => match fault {
            OwnFault::KeyCopied => KEY_COPIED,
            OwnFault::Agent(_) | OwnFault::Departed => AGENT_PROBLEM,
            OwnFault::StoreFails { .. } => COLLECTOR_STORE,
            OwnFault::MemberDown => COLLECTOR_MEMBER,
            OwnFault::ReloadFailed | OwnFault::SettingsIgnored | OwnFault::RouteUnmatched(_) => {
                COLLECTOR_CONFIG
            }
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
        HaFault::SeenStalled { .. } => return None,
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
        BootFault::Mounts { .. } => MOUNT_NOT_AT_BOOT,
        BootFault::Connections(_) => CONNECTION_BLOCKED,
        BootFault::Setup { outlook, .. } => match outlook {
            Outlook::Fails => BOOT_WOULD_FAIL,
            Outlook::MightFail => BOOT_AT_RISK,
            Outlook::WeakPoint => BOOT_WEAK_POINT,
        },
    }
}
