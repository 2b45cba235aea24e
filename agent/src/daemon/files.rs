//! Triggers a new read of the affected data sources when files in certain directories change
//! (inotify(7)). Nothing below `/etc/pve` is watched: inotify does not see writes by other nodes
//! there, and a watch would prevent unmounting.

use std::io;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::thread;
use std::time::Instant;

use inotify::{EventMask, Inotify, WatchDescriptor, WatchMask};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};

use crate::daemon::limits::Limits;
use crate::source::Wake;
use crate::source::wakes::Wakes;

/// The administrator's units. Its directories, which hold drop-ins and enable units, are watched too.
const UNITS: &str = "/etc/systemd/system";
/// Each kernel has a directory here, in which DKMS and depmod change the index of drivers.
const MODULES: &str = "/usr/lib/modules";
const WATCHED: &[(&str, Wake)] = &[
    ("/etc/network", Wake::Boot),
    ("/etc/network/interfaces.d", Wake::Boot),
    ("/etc/network/if-pre-up.d", Wake::Boot),
    ("/etc/network/if-up.d", Wake::Boot),
    ("/etc/network/ifupdown2", Wake::Boot),
    ("/etc/network/ifupdown2/policy.d", Wake::Boot),
    // ifupdown2 saves its state here after it has applied the files.
    ("/run/network", Wake::Boot),
    ("/etc/systemd/network", Wake::Boot),
    ("/usr/local/lib/systemd/network", Wake::Boot),
    ("/run/systemd/network", Wake::Boot),
    ("/etc/default", Wake::Boot),
    ("/etc/default/grub.d", Wake::Boot),
    ("/etc/kernel", Wake::Boot),
    // `proxmox-boot-tool refresh` leaves its only visible trace here.
    ("/etc/apt/apt.conf.d", Wake::Boot),
    ("/boot", Wake::Boot),
    ("/boot/grub", Wake::Boot),
    ("/etc/modprobe.d", Wake::Boot),
    ("/etc/ssh", Wake::Boot),
    ("/etc/ssh/sshd_config.d", Wake::Boot),
    ("/etc/udev/rules.d", Wake::Boot),
    (UNITS, Wake::Boot),
    ("/run/systemd/generator", Wake::Boot),
    ("/run/udev/links", Wake::Boot),
    ("/var/lib/dpkg", Wake::Boot),
    ("/var/lib/dpkg/updates", Wake::Boot),
    ("/var/lib/pve-manager", Wake::Updates),
    ("/etc/corosync", Wake::Pve),
    ("/etc", Wake::Etc),
    ("/var/log/pve/tasks", Wake::Tasks),
    ("/run/systemd", Wake::Power),
    ("/run/systemd/shutdown", Wake::Power),
    // quorate-shutdown.service touches a file here.
    ("/run/quorate", Wake::Power),
];
/// Interval in milliseconds between attempts to watch directories that did not exist.
const RETRY_MS: u16 = 60_000;
/// Size of the buffer for inotify events. It can be small, because they are handled one by one.
const BUFFER_BYTES: usize = 2048;
const STACK_BYTES: usize = 64 << 10;

/// Starts a thread that sleeps until a file changes and then wakes its sources. It runs for the
/// life of the process.
pub(super) fn listen(wakes: Wakes, limits: Limits) -> io::Result<()> {
    let inotify = Inotify::init()?;
    let thread = thread::Builder::new()
        .name("files".to_owned())
        .stack_size(STACK_BYTES);
    thread.spawn(move || {
        if forward_events(inotify, &wakes, &limits).is_err() {
            // Record the failure. Changes are still found later by periodic polling.
            limits.hit("changes of files cannot be heard any more", 1);
        }
    })?;
    Ok(())
}

/// Wakes the sources that each inotify event concerns. Returns only on an error.
fn forward_events(mut inotify: Inotify, wakes: &Wakes, limits: &Limits) -> io::Result<()> {
    let mut buffer = [0; BUFFER_BYTES];
    let (mut watched, mut watched_at) = (Vec::new(), None::<Instant>);
    loop {
        if watched_at.is_none_or(|at| at.elapsed().as_millis() >= RETRY_MS.into()) {
            watch_all(&inotify, &mut watched);
            watched_at = Some(Instant::now());
        }
        match poll(
            &mut [PollFd::new(inotify.as_fd(), PollFlags::POLLIN)],
            RETRY_MS,
        ) {
            Ok(0) | Err(Errno::EINTR) => continue,
            Ok(_) => {}
            Err(error) => return Err(error.into()),
        }

        for event in inotify.read_events(&mut buffer)? {
            let name = event.name.unwrap_or_default().to_string_lossy();
            // pvestatd takes this lock every 10 s, and writes the lists only if a task has ended.
            // The guests are still read then: nothing else shows so soon that a disk is gone.
            if name == ".active.lock" {
                wakes.wake(Wake::Guests);
                continue;
            }

            for (watch, wake) in &watched {
                let is_relevant = match wake {
                    // The other files beside the list of updates change every minute.
                    Wake::Updates => name == "pkgupdates",
                    // A list is written under another name first.
                    Wake::Tasks => !name.contains(".tmp"),
                    _ => true,
                };
                if *watch == event.wd && is_relevant {
                    wakes.wake(*wake);
                    // A task creates none of the directories.
                    watched_at = watched_at.filter(|_| *wake == Wake::Tasks);
                }
            }
            // Other files in /etc change too often to read the boot files each time.
            if name == "fstab" {
                wakes.wake(Wake::Boot);
            }
            if event.mask.contains(EventMask::Q_OVERFLOW) {
                limits.hit("changes of files lost, and all looked at instead", 1);
                wakes.wake_all();
                watched_at = None;
            }
            if event.mask.contains(EventMask::IGNORED) {
                watched.retain(|(watch, _)| *watch != event.wd);
            }
        }
    }
}

/// Adds a watch for each directory that exists now. Called repeatedly, because directories can
/// appear later, such as the one for a scheduled shutdown. Adding an existing watch again is
/// harmless.
fn watch_all(inotify: &Inotify, watched: &mut Vec<(WatchDescriptor, Wake)>) {
    let mask = WatchMask::CREATE
        | WatchMask::CLOSE_WRITE
        | WatchMask::MOVE
        | WatchMask::DELETE
        | WatchMask::ONLYDIR;

    let fixed = WATCHED
        .iter()
        .map(|(dir, wake)| (PathBuf::from(dir), *wake));
    let for_boot = subdirectories(UNITS).chain(subdirectories(MODULES));
    for (dir, wake) in fixed.chain(for_boot.map(|dir| (dir, Wake::Boot))) {
        // A missing directory is retried later.
        if let Ok(watch) = inotify.watches().add(dir, mask)
            && !watched.iter().any(|(known, _)| *known == watch)
        {
            watched.push((watch, wake));
        }
    }
}

/// Lists the directories in `parent`, and skips what cannot be read.
fn subdirectories(parent: &'static str) -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir(parent).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
}
