//! A segment, which is one file of the spool (the on-disk event queue): a header, then records.
//!
//! The header holds the data that must survive when all earlier records are gone: the spool's id
//! and the journal cursor.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use super::record::{
    MAX_CURSOR_BYTES, ScanItem, checksum, find_intact, le_u32, le_u64, scan_record_at,
};

pub(super) const HEADER_BYTES: usize = 1024;
/// Maximum number of bytes read from a segment file into memory, however large the file is.
pub(super) const MAX_READ_BYTES: u64 = 64 << 20;
const MAGIC: &[u8; 8] = b"QUORSPL1";
const SUFFIX: &str = ".segment";
const FIXED_BYTES: usize = 58;

/// The first bytes of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    pub(super) id: [u8; 16],
    /// The number of the segment's first record.
    pub(super) first: u64,
    /// The number of the oldest record still kept when this segment was created. Segments with only
    /// older records must be removed.
    pub(super) oldest: u64,
    pub(super) dropped: u64,
    pub(super) overflows: u64,
    /// The cursor of the last journal record before this segment.
    pub(super) cursor: Option<String>,
}

impl SegmentHeader {
    fn encode(&self) -> Vec<u8> {
        let cursor = self.cursor.as_deref().unwrap_or_default();
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&self.id);
        for number in [self.first, self.oldest, self.dropped, self.overflows] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        let length = u16::try_from(cursor.len()).unwrap_or(u16::MAX);
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(cursor.as_bytes());
        bytes.resize(HEADER_BYTES - 4, 0);
        bytes.extend_from_slice(&checksum(&[&bytes]).to_le_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (body, stored_checksum) = bytes
            .get(..HEADER_BYTES)?
            .split_at_checked(HEADER_BYTES - 4)?;
        if checksum(&[body]) != le_u32(stored_checksum)? || !body.starts_with(MAGIC) {
            return None;
        }

        let number = |at: usize| le_u64(body.get(at..)?);
        let length = usize::from(u16::from_le_bytes(body.get(56..58)?.try_into().ok()?));
        let cursor = body.get(FIXED_BYTES..FIXED_BYTES + length.min(MAX_CURSOR_BYTES))?;
        let cursor = String::from_utf8(cursor.to_vec()).ok()?;
        Some(Self {
            id: body.get(8..24)?.try_into().ok()?,
            first: number(24)?,
            oldest: number(32)?,
            dropped: number(40)?,
            overflows: number(48)?,
            cursor: Some(cursor).filter(|cursor| !cursor.is_empty()),
        })
    }
}

pub(super) fn path(dir: &Path, first: u64) -> PathBuf {
    dir.join(format!("{first:020}{SUFFIX}"))
}

/// Returns the first record number of each segment, in order. Removes half-written files left by a
/// kill.
pub(super) fn list(dir: &Path) -> io::Result<Vec<u64>> {
    let mut firsts = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        if name.ends_with(".new") {
            std::fs::remove_file(dir.join(name.as_ref()))?;
        } else if let Some(first) = name.strip_suffix(SUFFIX) {
            firsts.extend(first.parse::<u64>());
        }
    }
    firsts.sort_unstable();
    Ok(firsts)
}

/// Creates a segment atomically: writes a temporary file, syncs it and renames it.
pub(super) fn create(dir: &Path, header: &SegmentHeader) -> io::Result<File> {
    let final_path = path(dir, header.first);
    let temporary = final_path.with_extension("new");
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;

    let created = file
        .write_all(&header.encode())
        .and_then(|()| file.sync_all())
        .and_then(|()| std::fs::rename(&temporary, &final_path))
        .and_then(|()| File::open(dir)?.sync_all());
    if created.is_err() {
        // Ignore errors: a leftover temporary file is removed at the next start.
        let _ = std::fs::remove_file(&temporary);
    }
    created.map(|()| file)
}

pub(super) fn read(dir: &Path, first: u64, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path(dir, first))?;
    file.take(max_bytes).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The result of scanning the newest segment.
#[derive(Debug)]
pub(super) struct Scan {
    /// The number of the next record.
    pub(super) next: u64,
    /// The offset at which to write the next record.
    pub(super) end: usize,
    pub(super) cursor: Option<String>,
    pub(super) damaged: u64,
    pub(super) cut: u64,
    /// Whether the segment ends in a damaged record, whose number must not be reused.
    pub(super) is_number_lost: bool,
}

/// Walks through a segment's records to find the next number, the write offset and the last journal
/// cursor. Damaged records are skipped and counted.
pub(super) fn scan(bytes: &[u8], first: u64, cursor: Option<String>) -> Scan {
    let mut scan = Scan {
        next: first,
        end: HEADER_BYTES,
        cursor,
        damaged: 0,
        cut: 0,
        is_number_lost: false,
    };
    loop {
        match scan_record_at(bytes, scan.end) {
            ScanItem::Record { record, next } => {
                scan.next = record.number.saturating_add(1);
                scan.cursor = record.cursor.or(scan.cursor);
                scan.end = next;
            }
            ScanItem::End => return scan,
            ScanItem::Torn | ScanItem::Damaged => {
                let last = scan.next.saturating_sub(1);
                let Some(intact) = find_intact(bytes, scan.end, last) else {
                    break;
                };
                scan.damaged += 1;
                scan.end = intact;
            }
        }
    }

    if matches!(scan_record_at(bytes, scan.end), ScanItem::Damaged) {
        // The record could have been intact once and already sent, so its number is not reused.
        scan.damaged += 1;
        scan.next = scan.next.saturating_add(1);
        scan.is_number_lost = true;
    }
    scan.cut = bytes.len().saturating_sub(scan.end) as u64;
    scan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips_and_detects_damage() {
        let header = SegmentHeader {
            id: [7; 16],
            first: 3,
            oldest: 2,
            dropped: 1,
            overflows: 1,
            cursor: Some("s=1;i=2".to_owned()),
        };
        let mut bytes = header.encode();
        assert_eq!(bytes.len(), HEADER_BYTES);
        assert_eq!(SegmentHeader::decode(&bytes), Some(header));
        bytes[60] ^= 1;
        assert_eq!(SegmentHeader::decode(&bytes), None);
        assert_eq!(SegmentHeader::decode(&bytes[..99]), None);
    }
}
