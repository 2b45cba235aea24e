//! Reserved disk space, so that revocation works on a full disk.

use std::fs::{File, remove_file};
use std::io::{self, Write as _};
use std::path::PathBuf;

use nix::sys::statvfs::statvfs;

use super::{Identities, random};

/// The reserve file, next to identity.db.
const FILE: &str = "reserve";
const BLOCK: usize = 1 << 16;
const BLOCKS: u64 = 64;
const SIZE: u64 = BLOCKS << 16;

impl Identities {
    /// Creates the reserve if it is missing and twice its size is free.
    pub(crate) fn keep_reserve(&self) -> io::Result<()> {
        let path = self.reserve();
        let has_it = path.metadata().is_ok_and(|kept| kept.len() == SIZE);
        if has_it || self.free_bytes()? < 2 * SIZE {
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

    /// Releases the reserve if the disk is full.
    pub(super) fn use_reserve(&self) {
        if self.free_bytes().is_ok_and(|free| free < SIZE) {
            // If this fails, the database reports the full disk.
            let _ = remove_file(self.reserve());
        }
    }

    fn reserve(&self) -> PathBuf {
        self.path.with_file_name(FILE)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let disk = statvfs(&self.path)?;
        Ok(disk.blocks_available() * disk.fragment_size())
    }
}
