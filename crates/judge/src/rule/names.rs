//! The rules of all problems. Those here have no detector: records of maintenance, obstacles to work and late events.

// Callers find every rule here, whether a detector or this crate defines it.
pub use health::fault::*;

health::rules! {
    NODE_IN_MAINTENANCE: "node-in-maintenance", Maintenance, IfItLasts, Plan, BINDING, "the maintenance ended";
    SWITCH_IN_MAINTENANCE: "switch-in-maintenance", Maintenance, IfItLasts, Plan, BINDING, "the maintenance ended";
    MAINTENANCE_OVERDUE: "maintenance-overdue", Maintenance, IfItLasts, Plan, BINDING, "the overdue maintenance ended";
    MAINTENANCE_WITHDRAWN: "maintenance-withdrawn", Maintenance, IfItLasts, NeverExpected, BINDING, "the withdrawn maintenance ended";
    MAINTENANCE_OVERRIDDEN: "maintenance-overridden", Maintenance, IfItLasts, NeverExpected, BINDING, "the forced maintenance ended";
    MAINTENANCE_NODE_REVOKED: "maintenance-node-revoked", Maintenance, IfItLasts, NeverExpected, BINDING, "the maintenance of the revoked node ended";
    MAINTENANCE_BROKEN: "maintenance-broken", Maintenance, IfItLasts, NeverExpected, BINDING, "the warning about `maintenance end --force` expired";
    LATE_HISTORY: "late-history", NodeDown, AtOnce, NeverExpected, BINDING, "all late events have arrived";
    UPDATE_FAILED: "update-failed", Maintenance, WeakPoint, NeverExpected, ACCEPTABLE, "no other node is about to get that update";
    NO_BACKUP_SEEN: "no-backup-seen", Storage, WeakPoint, NeverExpected, ACCEPTABLE, "every guest has a recent backup";
    NETWORK_UNPROVEN: "network-unproven", GuestNetwork, WeakPoint, NeverExpected, ACCEPTABLE, "every network that HA needs was seen working";
    CEPH_WARNING: "ceph-warning", Ceph, WeakPoint, NeverExpected, ACCEPTABLE, "Ceph no longer warns of it";
}
