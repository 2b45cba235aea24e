//! The collector as a program on its machine.

pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod memory;
pub(crate) mod owner;
pub(crate) mod runtime;
pub(crate) mod systemd;
