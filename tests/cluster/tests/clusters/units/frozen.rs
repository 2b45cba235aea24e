//! A frozen disk: every write blocks until it is thawed (fsfreeze(8)).

use std::path::{Path, PathBuf};
use std::process::Command;

use super::notify::{Running, Systemd, WATCHDOG, collector, init};

/// An ext4 image file, mounted for this test.
struct Disk {
    at: PathBuf,
}

impl Disk {
    fn mount(dir: &Path) -> Self {
        let (image, at) = (dir.join("image"), dir.join("disk"));
        std::fs::create_dir(&at).unwrap();
        run(Command::new("truncate").args(["--size", "64M"]).arg(&image));
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image));
        run(Command::new("mount")
            .args(["-o", "loop"])
            .args([&image, &at]));
        Self { at }
    }

    fn stands_still(&self) {
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.at));
    }

    fn goes_on(&self) {
        run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.at));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Thaw the disk, so that blocked writers continue and it can be unmounted.
        let _ = Command::new("fsfreeze")
            .arg("--unfreeze")
            .arg(&self.at)
            .output();
        let _ = Command::new("umount").arg("--lazy").arg(&self.at).output();
    }
}

fn run(command: &mut Command) {
    let done = command.output().unwrap();
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{command:?}: {stderr}");
}

#[test]
#[ignore = "needs root"]
fn collector_on_frozen_disk_becomes_unready_but_keeps_running() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::mount(dir.path());
    let state = disk.at.join("state");
    init(dir.path(), &state);
    let systemd = Systemd::new(dir.path());
    let mut command = collector(dir.path(), &state, &["run"]);
    systemd.runs(&mut command);

    disk.stands_still();
    let running = Running::start(command);
    let notifications = systemd.receive_for(WATCHDOG).concat();
    assert!(!notifications.contains("READY"), "{notifications}");
    disk.goes_on();
    systemd.expect("READY=1");
    systemd.expect_pings(WATCHDOG);

    disk.stands_still();
    // Creating a token writes to the file that the running collector reads.
    let mut writes = collector(dir.path(), &state, &["add", "token"]);
    let writes = std::thread::spawn(move || writes.output().unwrap());
    systemd.expect_pings(WATCHDOG * 3);
    disk.goes_on();
    assert!(writes.join().unwrap().status.success());
    systemd.expect_pings(WATCHDOG);
    running.ends_well();
}
