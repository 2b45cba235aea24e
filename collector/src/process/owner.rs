//! Switches from root to the owner of the state directory.
//!
//! The collector runs as its own user, but root runs the setup commands. They switch to that user
//! first, so that they neither create files that the collector cannot read nor report such files as
//! readable.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::unistd::{Gid, Uid, geteuid, setgid, setgroups, setuid};

use crate::access::identity::audit::AuditActor;

/// If running as root, permanently switches to the owner of the state directory. Does nothing if
/// the directory does not exist yet. Call this before starting any thread.
pub(crate) fn switch_to_owner(state_dir: &Path) -> io::Result<()> {
    let Ok(metadata) = std::fs::metadata(state_dir) else {
        return Ok(());
    };
    if !geteuid().is_root() || metadata.uid() == 0 {
        return Ok(());
    }

    // Record the real user for the audit log while it is still known.
    AuditActor::terminal();
    let group = Gid::from_raw(metadata.gid());
    setgroups(&[group])?;
    setgid(group)?;
    Ok(setuid(Uid::from_raw(metadata.uid()))?)
}
