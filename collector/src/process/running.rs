//! Lets a command find the running collector, with or without systemd.
//!
//! The collector locks a file, and the kernel names the holder. Unlike a process id in a file, that
//! is never out of date.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::unistd::Pid;

/// Relative to the state directory.
const FILE: &str = "running.lock";
const WHOLE_FILE: libc::flock = libc::flock {
    l_type: libc::F_WRLCK as libc::c_short,
    l_whence: libc::SEEK_SET as libc::c_short,
    l_start: 0,
    l_len: 0,
    l_pid: 0,
};

/// Locks a file in the state directory until the result is dropped, so that commands can find this
/// process. The collector also runs if that fails.
pub(crate) fn hold_lock(state_dir: &Path) -> Option<File> {
    let file = File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(state_dir.join(FILE))
        .ok()?;
    fcntl(&file, FcntlArg::F_SETLK(&WHOLE_FILE)).ok()?;
    Some(file)
}

/// Returns the id of the process that holds the collector's lock file, if any.
pub(crate) fn collector_pid(state_dir: &Path) -> Option<Pid> {
    let file = File::open(state_dir.join(FILE)).ok()?;
    let mut lock = WHOLE_FILE;
    fcntl(&file, FcntlArg::F_GETLK(&mut lock)).ok()?;
    (lock.l_pid > 0).then_some(Pid::from_raw(lock.l_pid))
}
