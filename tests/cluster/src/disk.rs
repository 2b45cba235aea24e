//! A small disk for tests: an ext4 image that is mounted in one container only.
//!
//! It can fill up, and it can fail like a real disk: the kernel finds an error and rejects all
//! writes, even to open files.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use nix::sys::stat::{major, minor};

use crate::rack::Rack;

/// The path of the disk image, on the container's tmpfs.
const IMAGE: &str = "/run/disk.img";
const FILLER: &str = "filler";
/// The unit of the kernel's block statistics.
const SECTOR_BYTES: u64 = 512;

/// A mounted disk image that lasts as long as the test cluster.
#[derive(Debug)]
pub struct Disk {
    station: &'static str,
    at: &'static str,
}

impl Disk {
    /// Creates the disk and mounts it at `at`.
    pub(crate) fn mount(
        rack: &Rack,
        station: &'static str,
        at: &'static str,
        mib: u32,
    ) -> Result<Self> {
        let size = format!("{mib}M");
        run(rack, station, "truncate", &["--size", &size, IMAGE])?;
        // Reserve no blocks for root, so that the disk can fill completely. Use the block size of
        // a real disk: with the 1 KiB of a small one, SQLite gets SIGBUS if 8 to 32 KiB are free.
        run(
            rack,
            station,
            "mkfs.ext4",
            &["-q", "-F", "-m", "0", "-b", "4096", IMAGE],
        )?;
        run(rack, station, "mkdir", &["-p", at])?;
        let disk = Self { station, at };
        disk.mount_again(rack)?;
        Ok(disk)
    }

    /// Fills the disk to the last byte.
    pub fn fill(&self, rack: &Rack) -> Result<()> {
        let mut file = std::fs::File::create(self.path(rack)?.join(FILLER))?;
        let mut block = vec![0_u8; 1 << 20];
        while !block.is_empty() {
            match file.write(&block) {
                Ok(written) if written > 0 => {}
                _ => block.truncate(block.len() / 2),
            }
        }
        // Syncing can fail, because delayed allocations might not fit.
        let _ = file.sync_all();
        Ok(())
    }

    pub fn make_room(&self, rack: &Rack) -> Result<()> {
        std::fs::remove_file(self.path(rack)?.join(FILLER)).context("the disk was not filled")
    }

    /// Triggers a file system error, which makes the disk read-only.
    ///
    /// The disk is frozen meanwhile. Otherwise Linux 6.18 sometimes reports a write as stored
    /// although ext4 stopped in the middle of it (seen after 2 of 36 errors).
    pub fn fail(&self, rack: &Rack) -> Result<()> {
        let device = std::fs::read_link(self.device(rack)?)?;
        let name = device.file_name().context("a device without a name")?;
        let trigger = PathBuf::from("/sys/fs/ext4").join(name);
        run(rack, self.station, "fsfreeze", &["--freeze", self.at])?;
        let failed = std::fs::write(trigger.join("trigger_fs_error"), "1");
        run(rack, self.station, "fsfreeze", &["--unfreeze", self.at])?;
        failed.context("the disk cannot fail")
    }

    /// Remounts the disk after a failure. All files on it must be closed first.
    pub fn put_back(&self, rack: &Rack) -> Result<()> {
        run(rack, self.station, "umount", &[self.at])?;
        self.mount_again(rack)
    }

    /// Makes the disk read-only or writable, without an error. Files can stay open for reading.
    pub fn set_writable(&self, rack: &Rack, is_writable: bool) -> Result<()> {
        let options = if is_writable {
            "remount,rw"
        } else {
            "remount,ro"
        };
        run(rack, self.station, "mount", &["-o", options, self.at])
    }

    /// Flushes the file system, and returns how much was written to the device so far.
    pub fn written_bytes(&self, rack: &Rack) -> Result<u64> {
        run(rack, self.station, "sync", &["--file-system", self.at])?;
        let stat = std::fs::read_to_string(self.device(rack)?.join("stat"))?;
        let sectors = stat.split_whitespace().nth(6);
        let sectors: u64 = sectors.context("no count of written sectors")?.parse()?;
        Ok(sectors * SECTOR_BYTES)
    }

    /// Returns the device's directory in sysfs.
    fn device(&self, rack: &Rack) -> Result<PathBuf> {
        let number = std::fs::metadata(self.path(rack)?)?.dev();
        let (major, minor) = (major(number), minor(number));
        Ok(PathBuf::from(format!("/sys/dev/block/{major}:{minor}")))
    }

    fn mount_again(&self, rack: &Rack) -> Result<()> {
        let options = ["-o", "loop,errors=remount-ro", IMAGE, self.at];
        run(rack, self.station, "mount", &options)
    }

    fn path(&self, rack: &Rack) -> Result<PathBuf> {
        rack.path(self.station, self.at)
    }
}

fn run(rack: &Rack, station: &str, program: &str, args: &[&str]) -> Result<()> {
    let output = rack.command(station, program)?.args(args).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {args:?}: {stderr}");
    Ok(())
}
