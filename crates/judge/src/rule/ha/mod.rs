//! The rules about the HA stack.

pub mod ha_cannot_recover;
pub mod ha_lrm_lost_lock;
pub mod ha_lrm_silent;
pub mod ha_maintenance_lasting;
pub mod ha_watchdog_expiring;
pub mod migration_failing;
