//! Watches directories for file changes with inotify.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::DirEntry;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::DirEntryExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use inotify::{Inotify, WatchMask};
use nix::poll::{PollFd, PollFlags};

use crate::process::wait::poll_until;

/// Size of the buffer for inotify events. It can be small, because their contents are ignored.
const BUFFER_BYTES: usize = 4 << 10;

/// Watches a set of directories that can grow.
#[derive(Debug)]
pub(crate) struct DirWatcher {
    inotify: Inotify,
}

/// The reason why a wait returned: a file changed, the timeout expired, or a stop was requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitOutcome {
    Changed,
    TimeOut,
    Stopped,
}

impl DirWatcher {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            inotify: Inotify::init()?,
        })
    }

    /// Adds watches. Skips directories that are missing or already watched.
    pub(crate) fn watch(&self, dirs: &[PathBuf]) {
        let mask = WatchMask::MODIFY
            | WatchMask::CREATE
            | WatchMask::MOVED_TO
            | WatchMask::DELETE
            | WatchMask::ONLYDIR;
        for dir in dirs {
            // Ignore errors: without a watch, periodic polling still finds the changes.
            let _ = self.inotify.watches().add(dir, mask);
        }
    }

    /// Discards all pending events and returns whether there were any.
    pub(crate) fn drain(&mut self) -> bool {
        let mut buffer = [0; BUFFER_BYTES];
        let mut any = false;
        while let Ok(events) = self.inotify.read_events(&mut buffer) {
            any |= events.count() > 0;
        }
        any
    }

    /// Waits for a change, for `stop` (a pipe whose other end closes), or for the timeout.
    pub(crate) fn wait(&self, stop: &impl AsFd, max_wait: Duration) -> WaitOutcome {
        wait(Some(&self.inotify), stop, max_wait)
    }
}

/// Waits for `stop` or for the timeout.
pub(crate) fn pause(stop: &impl AsFd, max_wait: Duration) -> WaitOutcome {
    wait(None, stop, max_wait)
}

fn wait(inotify: Option<&Inotify>, stop: &impl AsFd, max_wait: Duration) -> WaitOutcome {
    let until = Instant::now() + max_wait;
    loop {
        let mut fds = vec![PollFd::new(stop.as_fd(), PollFlags::POLLIN)];
        if let Some(inotify) = inotify {
            fds.push(PollFd::new(inotify.as_fd(), PollFlags::POLLIN));
        }
        // After an error, the loop goes on.
        let _ = poll_until(&mut fds, until);

        if fds.first().is_some_and(is_ready) {
            return WaitOutcome::Stopped;
        }
        if fds.get(1).is_some_and(is_ready) {
            return WaitOutcome::Changed;
        }
        if Instant::now() >= until {
            return WaitOutcome::TimeOut;
        }
    }
}

fn is_ready(fd: &PollFd<'_>) -> bool {
    fd.revents().is_some_and(|flags| !flags.is_empty())
}

/// Returns the entries of all directories that can be read.
pub(crate) fn entries(dirs: &[PathBuf]) -> impl Iterator<Item = DirEntry> {
    dirs.iter()
        .filter_map(|dir| std::fs::read_dir(dir).ok())
        .flatten()
        .filter_map(Result::ok)
}

/// Lists the directories' files by name and inode, to detect creation, renaming and removal.
pub(crate) fn file_names_and_inodes(dirs: &[PathBuf]) -> BTreeSet<(OsString, u64)> {
    entries(dirs)
        .map(|entry| (entry.file_name(), entry.ino()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_reports_whether_it_ended_by_change_or_stop_or_timeout() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = [dir.path().to_owned(), dir.path().join("not-there")];
        let mut changes = DirWatcher::new().unwrap();
        changes.watch(&dirs);
        let (stop, stopper) = io::pipe().unwrap();
        let short = Duration::from_millis(1);
        assert_eq!(changes.wait(&stop, short), WaitOutcome::TimeOut);
        let before = file_names_and_inodes(&dirs);
        std::fs::write(dir.path().join("a"), "x").unwrap();
        assert_ne!(file_names_and_inodes(&dirs), before);
        assert_eq!(
            changes.wait(&stop, Duration::from_secs(600)),
            WaitOutcome::Changed
        );
        assert!(changes.drain());
        assert_eq!(changes.wait(&stop, short), WaitOutcome::TimeOut);
        drop(stopper);
        assert_eq!(pause(&stop, Duration::from_secs(600)), WaitOutcome::Stopped);
    }
}
