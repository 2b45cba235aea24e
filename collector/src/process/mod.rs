//! The collector's process: logging, user, threads and systemd.

pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod owner;
pub(crate) mod running;
pub(crate) mod runtime;
pub(crate) mod systemd;
