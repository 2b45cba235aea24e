//! Describes a maintenance in words.

use facts::name::identity::short_name;
use proto::v1::Maintenance;

/// Describes who holds a maintenance and why: `anna works on pve-03: new kernel`.
pub(crate) fn describe_work(maintenance: &Maintenance) -> String {
    format!(
        "{} works on {}: {}",
        short_name(&maintenance.owner),
        maintenance.target(),
        maintenance.reason
    )
}
