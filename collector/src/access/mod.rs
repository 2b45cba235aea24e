//! Who may connect, and what each may do.

pub mod addresses;
pub mod identity;
pub mod permission;
