//! Describes a maintenance lease in words.

use facts::identity::short_name;
use proto::v1::Lease;

/// Describes who holds a maintenance lease and why: `anna works on pve-03: new kernel`.
pub(crate) fn describe_work(lease: &Lease) -> String {
    format!(
        "{} works on {}: {}",
        short_name(&lease.owner),
        lease.target(),
        lease.reason
    )
}
