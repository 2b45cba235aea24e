//! Queries the local corosync through its libraries (libquorum, libvotequorum, libcmap, libcfg).
//!
//! [`run`] watches corosync for as long as the agent runs. Membership and votes are reported at
//! once, because corosync sends notifications for them. Link states have no notifications and are
//! polled, so they lag by about a second. Everything is reread twice a minute. [`read_once`]
//! queries once, for a snapshot.
//!
//! Every library call can block forever: a corosync that is stopped or not scheduled neither
//! answers nor refuses. All calls therefore run on a thread that is allowed to hang, and the caller
//! waits with a deadline. [`supervisor::Supervisor`] enforces it for `run`, the host for
//! `read_once`.
//!
//! Fields that only the command-line tools print (`date`, the links' `status`) stay unknown.

mod backoff;
mod connection;
mod error;
mod keys;
mod links;
pub(crate) mod map;
mod pings;
mod supervisor;
#[cfg(test)]
mod testing;
mod votes;
mod watch;

pub(crate) use connection::read_once;
pub(crate) use supervisor::run;

#[cfg(test)]
mod tests {
    mod as_root;
}
