//! Watches directories for file changes with inotify.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::DirEntryExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use inotify::{Inotify, WatchMask};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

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
        let left = until.saturating_duration_since(Instant::now());
        // Rounded up: a wait of less than a millisecond must not spin.
        let timeout = PollTimeout::try_from(left + Duration::from_millis(1));
        let mut waited_for = vec![PollFd::new(stop.as_fd(), PollFlags::POLLIN)];
        waited_for.extend(inotify.map(|one| PollFd::new(one.as_fd(), PollFlags::POLLIN)));
        let polled = poll(&mut waited_for, timeout.unwrap_or(PollTimeout::MAX));
        let is_ready = |place: usize| {
            let flags = waited_for.get(place).and_then(PollFd::revents);
            flags.is_some_and(|flags| !flags.is_empty())
        };
        if is_ready(0) {
            return WaitOutcome::Stopped;
        }
        if is_ready(1) {
            return WaitOutcome::Changed;
        }
        let is_over = polled == Ok(0) || Instant::now() >= until;
        if is_over {
            return WaitOutcome::TimeOut;
        }
    }
}

/// Lists the directories' files by name and inode, to detect creation, renaming and removal.
pub(crate) fn listing(dirs: &[PathBuf]) -> BTreeSet<(OsString, u64)> {
    let mut listing = BTreeSet::new();
    for entries in dirs.iter().filter_map(|dir| std::fs::read_dir(dir).ok()) {
        let entries = entries.flatten();
        listing.extend(entries.map(|entry| (entry.file_name(), entry.ino())));
    }
    listing
}

/// Returns when each of the directories' files was last written.
pub(crate) fn write_times(dirs: &[PathBuf]) -> BTreeSet<(PathBuf, SystemTime)> {
    let entries = dirs.iter().filter_map(|dir| std::fs::read_dir(dir).ok());
    let files = entries.flatten().flatten();
    files
        .filter_map(|file| Some((file.path(), file.metadata().ok()?.modified().ok()?)))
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
        let before = listing(&dirs);
        std::fs::write(dir.path().join("a"), "x").unwrap();
        assert_ne!(listing(&dirs), before);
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
