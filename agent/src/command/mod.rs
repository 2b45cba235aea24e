//! The subcommands of `quorate-agent`, except for the daemon.

pub(crate) mod capture;
pub(crate) mod frame_tests;
pub(crate) mod join;
pub(crate) mod json_text;
pub(crate) mod leave;
pub(crate) mod snapshot;
