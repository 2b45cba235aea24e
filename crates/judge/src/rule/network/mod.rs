//! The rules about bridges, VLANs, switches and paths.

pub(super) mod stack;
pub(crate) mod test_places;
pub(super) mod vlans;

pub mod address_duplicate;
pub mod bridge_loop;
pub mod gateway_down;
pub mod mtu_mismatch;
pub mod path_test_failed;
pub mod switch_down;
pub mod vlan_missing;
