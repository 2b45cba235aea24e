//! Reserved disk space, so that starting and revocation work on a full disk.

use std::fs::{File, remove_file};
use std::io::{self, Write as _};
use std::path::Path;

use nix::sys::statvfs::statvfs;

use super::{Identities, random};

/// The name of the placeholder file that reserves disk space, in the state directory.
const FILE: &str = "reserve";
const BLOCK: usize = 1 << 16;
const BLOCKS: u64 = 64;
const SIZE: u64 = BLOCKS << 16;

impl Identities {
    /// Creates the placeholder file if it is missing and the disk has twice its size free.
    pub(crate) fn reserve_disk_space(&self) -> io::Result<()> {
        let path = self.state_dir().join(FILE);
        let is_complete = path.metadata().is_ok_and(|file| file.len() == SIZE);
        if is_complete || free_bytes(self.state_dir())? < 2 * SIZE {
            return Ok(());
        }

        let mut file = File::create(path)?;
        for _ in 0..BLOCKS {
            // Use random data: zeros take no space on a compressing file system.
            let block = random::<BLOCK>().map_err(io::Error::other)?;
            file.write_all(&block)?;
        }
        file.sync_all()
    }

    /// If the disk is full, shrinks the placeholder file enough for one small write, so that people
    /// can still log in. Half of the file stays for revocations.
    pub(super) fn free_disk_space_for_login(&self) {
        // If this fails, the database reports the full disk.
        let _ = release_one_block(self.state_dir());
    }
}

/// Shrinks the placeholder file by one block if the disk is full, but never below half its size.
fn release_one_block(state_dir: &Path) -> io::Result<()> {
    let block = SIZE / BLOCKS;
    if free_bytes(state_dir)? >= block {
        return Ok(());
    }

    let file = File::options().write(true).open(state_dir.join(FILE))?;
    let left = file.metadata()?.len().saturating_sub(block);
    if left >= SIZE / 2 {
        file.set_len(left)?;
        file.sync_all()?;
    }
    Ok(())
}

/// Deletes the placeholder file if the disk is full, to make room for a write.
pub(super) fn release_if_disk_full(state_dir: &Path) {
    if free_bytes(state_dir).is_ok_and(|free| free < SIZE) {
        // If this fails, the database reports the full disk.
        drop(remove_file(state_dir.join(FILE)));
    }
}

fn free_bytes(path: &Path) -> io::Result<u64> {
    let disk = statvfs(path)?;
    Ok(disk.blocks_available() * disk.fragment_size())
}
