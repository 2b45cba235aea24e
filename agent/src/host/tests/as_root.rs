//! Tests with a file system that really hangs: a FUSE mount whose server never answers, like pmxcfs
//! when corosync stalls.
//!
//! Needs root and `/dev/fuse`. The mount is private to the test's thread and its children, and
//! disappears with them.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};

use super::{Host, HostError, Timeouts};
use crate::testing::wait_until;

const DEADLINE: Duration = Duration::from_secs(2);
/// Time limit for calls that must return immediately. It allows for a busy machine.
const AT_ONCE: Duration = Duration::from_secs(10);

/// Mounts a FUSE file system that never answers, and returns the server's file descriptor. Every
/// access to the mount blocks while that descriptor is open.
fn mount_silent(on: &Path) -> File {
    unshare(CloneFlags::CLONE_NEWNS).expect("this test needs root");
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
    let mut options = File::options();
    let server = options.read(true).write(true).open("/dev/fuse").unwrap();
    let fd = server.as_raw_fd();
    let how = format!("fd={fd},rootmode=40000,user_id=0,group_id=0");
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("silent"), on, Some("fuse"), flags, Some(how.as_str())).unwrap();
    server
}

/// Runs the test on its own thread, which can then enter a private mount namespace.
fn in_private(test: impl FnOnce(&Path) + Send) {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("etc/pve")).unwrap();
    fs::create_dir_all(dir.path().join("proc")).unwrap();
    fs::write(dir.path().join("proc/version"), "Linux").unwrap();
    thread::scope(|scope| scope.spawn(|| test(dir.path())).join().unwrap());
}

#[test]
#[ignore = "needs root"]
fn hanging_mount_blocks_only_one_child() {
    in_private(|root| {
        let server = mount_silent(&root.join("etc/pve"));
        let timeouts = Timeouts::new(DEADLINE);
        let host = || Host::with_root(root, Some(timeouts.clone()));

        // Eight threads read several files each at the same time, as the running agent does.
        let began = Instant::now();
        let start = Barrier::new(8);
        thread::scope(|scope| {
            for number in 0..8 {
                let (start, host) = (&start, &host);
                scope.spawn(move || {
                    let host = host();
                    start.wait();
                    for file in ["etc/pve/.members", "etc/pve/corosync.conf"] {
                        let message = host.read(file).unwrap_err();
                        assert!(is_hanging(&message), "{number}: {message}");
                    }
                    assert_eq!(host.read("proc/version").unwrap().unwrap().text, "Linux");
                });
            }
        });
        wait_until(|| stuck() > 0);
        assert!(began.elapsed() < AT_ONCE, "{:?}", began.elapsed());
        assert_eq!(stuck(), 1, "one read is stuck, and no other");

        // A hundred later calls fail at once.
        let began = Instant::now();
        for _ in 0..100 {
            let message = host().list("etc/pve/nodes").unwrap_err();
            assert!(matches!(message, HostError::Hangs { .. }), "{message}");
        }
        assert!(began.elapsed() < AT_ONCE, "{:?}", began.elapsed());
        assert_eq!(stuck(), 1);

        // Once the server and the mount are gone, the stuck read returns and reads work again.
        drop(server);
        umount2(&root.join("etc/pve"), MntFlags::MNT_DETACH).unwrap();
        fs::write(root.join("etc/pve/.members"), "{}").unwrap();
        let began = Instant::now();
        loop {
            match host().read("etc/pve/.members") {
                Ok(text) => break assert_eq!(text.unwrap().text, "{}"),
                Err(message) => assert!(began.elapsed() < AT_ONCE, "{message}"),
            }
        }

        // That read did not wait for the stuck child, which may be awake but not yet have run.
        wait_until(|| stuck() == 0);
        assert!(began.elapsed() < AT_ONCE, "{:?}", began.elapsed());
    });
}

#[test]
#[ignore = "needs root"]
fn link_to_a_hanging_storage_blocks_no_other() {
    in_private(|root| {
        let nas = root.join("nas");
        fs::create_dir(&nas).unwrap();
        std::os::unix::fs::symlink(&nas, root.join("iso")).unwrap();
        let _server = mount_silent(&nas);
        let host = Host::live_below(root, &Timeouts::new(DEADLINE));

        assert_eq!(host.is_missing("/iso/a.iso"), None);
        assert_eq!(host.hanging_mounts(), [nas.display().to_string()]);
        assert_eq!(host.is_missing("/b.iso"), Some(true));

        let names = ["iso/a.iso", "nas/a.iso", "b.iso"].map(str::to_owned);
        assert_eq!(host.missing_below("/", names.into()).unwrap(), ["b.iso"]);
    });
}

fn is_hanging(error: &HostError) -> bool {
    match error {
        HostError::Deadline { .. } => true,
        HostError::Hangs { on, .. } => on.ends_with("/etc/pve"),
        _ => false,
    }
}

/// Counts the threads of child processes that wait for a FUSE server. None of this process may.
fn stuck() -> usize {
    for thread in threads(Path::new("/proc/self")).unwrap() {
        assert!(!waits_for_fuse(&thread));
    }

    // The threads' `children` files would miss a child while the thread that started it exits.
    let our_child = format!("PPid:\t{}", std::process::id());
    let mut count = 0;
    for process in fs::read_dir("/proc").unwrap().flatten() {
        let status = fs::read_to_string(process.path().join("status")).unwrap_or_default();
        if !status.lines().any(|line| line == our_child) {
            continue;
        }

        // The child may have ended since its status was read.
        for thread in threads(&process.path()).unwrap_or_default() {
            count += usize::from(waits_for_fuse(&thread));
        }
    }
    count
}

fn threads(process: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(process.join("task"))?;
    Ok(entries.flatten().map(|entry| entry.path()).collect())
}

fn waits_for_fuse(thread: &Path) -> bool {
    let places = ["wchan", "stack"].map(|name| fs::read_to_string(thread.join(name)));
    places.iter().flatten().any(|place| place.contains("fuse"))
}
