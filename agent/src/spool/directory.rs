//! Scans the directory of the spool (the on-disk event queue) at startup, and finds where to
//! continue writing.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::Segment;
use super::segment::{HEADER_BYTES, MAX_READ_BYTES, Scan, SegmentHeader, list, path, read, scan};

/// The files found in a spool's directory.
pub(super) struct SpoolDirectory {
    pub(super) segments: VecDeque<Segment>,
    /// The header of the newest segment, if it is intact.
    pub(super) header: Option<SegmentHeader>,
    /// The result of scanning the records of the newest segment file.
    pub(super) scan: Option<Scan>,
    /// The newest intact header in any segment file.
    any_header: Option<SegmentHeader>,
}

impl SpoolDirectory {
    /// Lists the segments in `dir`, deletes those that are marked as dropped, and scans the newest.
    pub(super) fn in_dir(dir: &Path) -> io::Result<Self> {
        let mut found = Self {
            segments: VecDeque::new(),
            header: None,
            scan: None,
            any_header: None,
        };
        for first in list(dir)? {
            let bytes = std::fs::metadata(path(dir, first))?.len();
            found.header = SegmentHeader::decode(&read(dir, first, HEADER_BYTES as u64)?);
            found.any_header = found.header.clone().or(found.any_header);
            found.segments.push_back(Segment { first, bytes });
        }

        let oldest = found.any_header.as_ref().map_or(0, |header| header.oldest);
        while let Some(segment) = found.segments.front()
            && segment.first < oldest
        {
            std::fs::remove_file(path(dir, segment.first))?;
            found.segments.pop_front();
        }

        // Scan the newest segment last. If its header is lost, the journal cursor can be in an
        // earlier segment.
        let mut cursor = None;
        let from = if found.header.is_some() {
            found.segments.len().saturating_sub(1)
        } else {
            0
        };
        for segment in found.segments.iter_mut().skip(from) {
            let bytes = read(dir, segment.first, MAX_READ_BYTES)?;
            let header = SegmentHeader::decode(&bytes);
            let before = header.and_then(|header| header.cursor).or(cursor);
            let scan = scan(&bytes, segment.first, before);
            cursor = scan.cursor.clone();
            segment.bytes = scan.end as u64;
            found.scan = Some(scan);
        }
        Ok(found)
    }

    /// Builds the header for a segment file created at startup, either because the queue is new or
    /// because the newest file's header is damaged.
    pub(super) fn fresh_header(&self, next: u64) -> io::Result<SegmentHeader> {
        let known = self.any_header.as_ref();
        Ok(SegmentHeader {
            id: known.map_or_else(random_id, |header| Ok(header.id))?,
            first: next,
            oldest: self.segments.front().map_or(next, |segment| segment.first),
            dropped: known.map_or(0, |header| header.dropped),
            overflows: known.map_or(0, |header| header.overflows),
            cursor: self.scan.as_ref().and_then(|scan| scan.cursor.clone()),
        })
    }
}

fn random_id() -> io::Result<[u8; 16]> {
    let mut id = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut id)?;
    Ok(id)
}
