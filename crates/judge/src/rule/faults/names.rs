//! The name under which each kind of fault is reported, and how it counts in alerts and verdicts.

use crate::rule_spec::*;
use facts::journal::Certainty;
use health::fault::*;
use health::state::{Problem, Severity};

/// Something in use has fewer or worse paths, which matters for work on any other node.
pub(in crate::rule) const REDUNDANCY: Rule = Rule {
    name: "",
    page: "",
    recovery: "",
    input: RuleInput::Facts,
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
    input: RuleInput::Rates,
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

/// A path is broken, which matters when traffic has to take it.
const PATH: Rule = Rule {
    input: RuleInput::Guests,
    ..CAPACITY
};
const STORAGE: Rule = Rule {
    maintenance: InMaintenance::ExpectedOnTarget,
    ..PATH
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
const HA: Rule = Rule {
    input: RuleInput::Quorate,
    ..OUTAGE
};
const HA_SETTING: Rule = Rule {
    input: RuleInput::Quorate,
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

const OWN: Rule = Rule {
    input: RuleInput::Monitoring,
    ..OUTAGE
};
const UPKEEP: Rule = Rule {
    urgency: Urgency::WeakPoint,
    ..OWN
};
/// Every verdict uses the node's reports, which may be forged.
const FORGERY: Rule = Rule {
    input: RuleInput::Identities,
    gate: counts(
        ReasonKind::Fault,
        GatePolicy::Warn(When::Always),
        GatePolicy::Warn(When::Always),
    ),
    ..OUTAGE
};

const LEASE: Rule = Rule {
    input: RuleInput::Leases,
    ..OUTAGE
};
const PLAN: Rule = Rule {
    maintenance: InMaintenance::Plan,
    ..LEASE
};
const ENDED_LEASE: Rule = Rule {
    gate: GateEffect::Note(ReasonKind::Fault),
    ..LEASE
};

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

    BRIDGE_MISSING: "bridge-missing", PATH, "the bridge is back";
    BRIDGE_WITHOUT_PORT: "bridge-without-port", REDUNDANCY, "the bridge has its ports again";
    PATH_BROKEN: "path-broken", PATH, "the path works again (or is no longer needed)";
    ROUTE_DIVERTED: "corosync-route-diverted", ROUTE, "corosync's route is right again";
    SWITCH_CONTRADICTED: "switch-contradicted", CABLING, "the cabling matches collector.toml again";
    FRAME_TESTS_STOPPED: "frame-tests-stopped", TEST, "frame tests are no longer stopped";
    STORAGE_INACTIVE: "storage-inactive", STORAGE, "it is active again (or no longer needed)";

    CEPH_UNAVAILABLE: "ceph-unavailable", OUTAGE, "it is available again";
    CEPH_DAEMONS_DOWN: "ceph-daemons-down", UNGATED, "no Ceph daemon is down any more";
    CEPH_ERROR: "ceph-error", OUTAGE, "it reports no error any more";
    HA_NO_MASTER: "ha-no-master", HA, "it has a master again";
    HA_SERVICE_ERROR: "ha-service-error", HA, "the HA error is gone";
    HA_DISARMED: "ha-disarmed", HA_SETTING, "it is armed again";
    PMXCFS_FAILED: "pmxcfs-failed", PMXCFS, "it was restarted";
    QDEVICE_NOT_VOTING: "corosync-qdevice-not-voting", VOTE, "it votes again";

    NODE_FAILING: "node-failing", UNWELL, "the node's journal no longer shows the errors";
    KERNEL_ERRORS: "node-kernel-errors", SUSPECT, "the kernel no longer logs the errors";
    CLOCK_UNSYNCHRONISED: "node-clock-unsynchronised", NOTED, "it is synchronised again";
    CERTIFICATE: "node-certificate", UNGATED, "the certificate was renewed";
    CONFIG_DRIFT: "corosync-config-drift", DRIFT, "corosync.conf is the same as on the others again";

    KEY_COPIED: "node-key-copied", FORGERY, "its key was revoked, or the second machine has stopped using it";
    AGENT_PROBLEM: "agent-problem", UPKEEP, "it is in order again";
    COLLECTOR_STORE: "collector-store", OWN, "it works again";
    COLLECTOR_MEMBER: "collector-member", OWN, "it is no longer missing";
    COLLECTOR_CONFIG: "collector-config", OWN, "it is in order again";
    COLLECTOR_RECEIVER: "collector-receiver", OWN, "deliveries stopped failing";
    COLLECTOR_UPKEEP: "collector-upkeep", UPKEEP, "nothing is due any more";
    COLLECTOR_BUG: "collector-bug", OWN, "it works again";

    NODE_IN_MAINTENANCE: "node-in-maintenance", PLAN, "the maintenance ended";
    SWITCH_IN_MAINTENANCE: "switch-in-maintenance", PLAN, "the maintenance ended";
    LEASE_OVERDUE: "lease-overdue", PLAN, "the overdue maintenance ended";
    LEASE_WITHDRAWN: "lease-withdrawn", LEASE, "the withdrawn maintenance ended";
    LEASE_OVERRIDDEN: "lease-overridden", LEASE, "the forced maintenance ended";
    LEASE_NODE_REVOKED: "lease-node-revoked", LEASE, "the maintenance of the revoked node ended";
    LEASE_BROKEN: "lease-broken", ENDED_LEASE, "the warning about `maintenance break` expired";

    NEED_UNEXPLAINED: "cause-unknown", PATH, "it works again (or is no longer needed)";
}

/// Returns the name under which a problem is reported. `None` if it only shows as a state.
pub(super) fn rule_of(problem: &Problem<'_>) -> Option<RuleId> {
    Some(match &problem.fault.kind {
        Kind::Link(fault) => match fault {
            // `port-down` reports it, together with the other end of the cable.
            LinkFault::NoLink { .. } => return None,
            LinkFault::LacksPorts(count) if count.is_enough() => BOND_DEGRADED,
            LinkFault::LacksPorts(_) => BOND_DOWN,
            LinkFault::Hung(_) => LINK_HUNG,
            LinkFault::Flaps { ports, .. } if ports.is_empty() => LINK_FLAPPING,
            LinkFault::Flaps { .. } | LinkFault::FailsOver(_) => BOND_FLAPPING,
            LinkFault::HalfDuplex | LinkFault::Errors(_) | LinkFault::Overflows { .. } => {
                LINK_ERRORS
            }
            LinkFault::Slow { .. } => LINK_SLOW,
            LinkFault::Unmonitored => BOND_NO_MONITORING,
            LinkFault::PortUnanswered(_) | LinkFault::BondUnanswered { .. } => BOND_NO_LACP_PARTNER,
            LinkFault::LacpSplit { .. } | LinkFault::Churned { .. } => BOND_LACP_MISMATCH,
        },

        Kind::Setting(fault) => match fault {
            // If a path needs the interface, that path has a defect.
            SettingFault::Missing { is_bridge: false } => return None,
            SettingFault::Missing { .. } => BRIDGE_MISSING,
            SettingFault::LacksPorts(_) => BRIDGE_WITHOUT_PORT,
            SettingFault::Defect(_) => PATH_BROKEN,
            SettingFault::Diverted { .. } => ROUTE_DIVERTED,
            SettingFault::Contradicted(_) => SWITCH_CONTRADICTED,
            SettingFault::ShutByTest | SettingFault::TestsStopped(_) => FRAME_TESTS_STOPPED,
        },

        // A backup server can sleep between jobs.
        Kind::Storage(_) if problem.lost_needs.is_empty() => return None,
        Kind::Storage(_) => STORAGE_INACTIVE,

        Kind::Ceph(fault) => match fault {
            CephFault::DaemonsDown(_) => CEPH_DAEMONS_DOWN,
            CephFault::Blocked { .. } | CephFault::Unanswered { .. } => CEPH_UNAVAILABLE,
            // Ceph warns during each recovery, and `ceph health` is the place for that.
            CephFault::Complains { .. } if problem.severity == Severity::Info => return None,
            CephFault::Complains { .. } => CEPH_ERROR,
        },
        Kind::Ha(fault) => match fault {
            HaFault::NoMaster => HA_NO_MASTER,
            HaFault::Disarmed => HA_DISARMED,
            HaFault::Service {
                state: Stuck::InError,
                ..
            } => HA_SERVICE_ERROR,
            // The service waits for its node, whose absence is the news.
            HaFault::Service { .. } => return None,
            HaFault::PmxcfsFailed { .. } => PMXCFS_FAILED,
        },
        Kind::Qdevice(_) => QDEVICE_NOT_VOTING,

        Kind::Host(fault) => match fault {
            HostFault::Fails { first, .. } if first.certainty == Certainty::Certain => NODE_FAILING,
            HostFault::Fails { .. } => KERNEL_ERRORS,
            HostFault::Unsynchronised { .. } => CLOCK_UNSYNCHRONISED,
            HostFault::Expires(_) => CERTIFICATE,
            HostFault::Drifted(_) => CONFIG_DRIFT,
        },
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
        Kind::OfRule(_) => return None,
    })
}
