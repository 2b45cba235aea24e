//! The agent's own process: clocks, log, locks, privileges, helper processes and exit codes.

pub(crate) mod clock;
pub(crate) mod cost;
pub(crate) mod exit;
pub(crate) mod helper;
pub(crate) mod lock;
pub(crate) mod log;
pub(crate) mod privilege;
pub(crate) mod runtime;
pub(crate) mod tick;
pub(crate) mod wait;
