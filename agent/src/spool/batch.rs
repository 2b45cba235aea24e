//! Reads batches of records and reports the missing ones.
//!
//! A segment (one file of the on-disk queue) is read in chunks, and a read resumes where an earlier
//! one ended. So a long backlog is read only once, however small the batches are.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use super::record::{ScanItem, find_intact, scan_record_at};
use super::segment::{self, HEADER_BYTES, MAX_READ_BYTES};
use super::{Segment, SpoolItem};

/// Number of JSON bytes at which a batch is full.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// Number of bytes read from a segment file at a time. It exceeds the size of the longest record.
const CHUNK_BYTES: u64 = 128 << 10;
/// Number of recent read positions to remember. More than one is needed, because a read is repeated
/// if its acknowledgement is lost.
const MAX_PLACES: usize = 8;

/// The position of a record in its segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordPlace {
    pub(super) number: u64,
    /// Identifies the segment file by the number of its first record.
    pub(super) segment: u64,
    pub(super) at: u64,
}

/// The positions where recent reads ended. Only a cache, to avoid reading a segment from its start.
#[derive(Debug, Default)]
pub(super) struct RecordPlaces(VecDeque<RecordPlace>);

impl RecordPlaces {
    pub(super) fn find(&self, number: u64) -> Option<RecordPlace> {
        self.0.iter().find(|place| place.number == number).copied()
    }

    pub(super) fn keep(&mut self, place: RecordPlace) {
        self.0.retain(|kept| kept.number != place.number);
        self.0.push_back(place);
        if self.0.len() > MAX_PLACES {
            self.0.pop_front();
        }
    }
}

/// The reason why parsing a chunk of a segment file stopped, with the number of bytes consumed.
enum BatchEnd {
    /// The batch is full.
    Enough {
        bytes: usize,
    },
    /// The next record is damaged or continues in the next chunk.
    Part {
        bytes: usize,
    },
    Whole,
}

/// A batch of records and gaps that is being read from the queue.
pub(super) struct RecordBatch {
    pub(super) expected: u64,
    limit: usize,
    bytes: usize,
    pub(super) items: Vec<SpoolItem>,
}

impl RecordBatch {
    pub(super) fn new(number: u64, limit: usize) -> Self {
        Self {
            expected: number.max(1),
            limit,
            bytes: 0,
            items: Vec::new(),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= self.limit || self.bytes >= MAX_BATCH_BYTES
    }

    /// Adds a segment's records to the batch and returns the offset of the next record. Starts at
    /// `known` if that position is in this segment.
    pub(super) fn read_segment(
        &mut self,
        dir: &Path,
        segment: &Segment,
        known: Option<RecordPlace>,
    ) -> io::Result<u64> {
        let (mut at, next) = match known {
            Some(place) if place.segment == segment.first => (place.at, place.number),
            _ => (HEADER_BYTES as u64, segment.first),
        };
        let mut last = next.saturating_sub(1);
        let end = segment.bytes.min(MAX_READ_BYTES);

        let mut file = File::open(segment::path(dir, segment.first))?;
        let mut chunk_bytes = CHUNK_BYTES;
        loop {
            let rest = end.saturating_sub(at);
            let mut chunk = Vec::new();
            file.seek(SeekFrom::Start(at))?;
            let mut part = (&mut file).take(rest.min(chunk_bytes));
            part.read_to_end(&mut chunk)?;

            match self.add_chunk(&chunk, rest <= chunk_bytes, &mut last) {
                BatchEnd::Enough { bytes } => return Ok(at + bytes as u64),
                BatchEnd::Whole => return Ok(end),
                // A whole record always fits in one chunk, so this record is damaged. Read the rest
                // of the file to find the next intact one.
                BatchEnd::Part { bytes: 0 } => chunk_bytes = MAX_READ_BYTES,
                BatchEnd::Part { bytes } => at += bytes as u64,
            }
        }
    }

    /// Adds the records in one chunk of a segment file to the batch. `last` is the number of the
    /// previous record.
    fn add_chunk(&mut self, bytes: &[u8], is_last: bool, last: &mut u64) -> BatchEnd {
        let mut at = 0;
        while !self.is_full() {
            match scan_record_at(bytes, at) {
                ScanItem::Record { record, next } => {
                    let number = record.number;
                    if number >= self.expected {
                        self.add_gap_before(number);
                        if self.is_full() {
                            break;
                        }
                        self.expected = number.saturating_add(1);
                        self.bytes += record.json.len();
                        self.items.push(SpoolItem::Record(record));
                    }
                    (at, *last) = (next, number);
                }
                ScanItem::End if is_last => return BatchEnd::Whole,
                ScanItem::Torn | ScanItem::Damaged if is_last => {
                    match find_intact(bytes, at, *last) {
                        Some(intact) => at = intact,
                        None => return BatchEnd::Whole,
                    }
                }
                ScanItem::End | ScanItem::Torn | ScanItem::Damaged => {
                    return BatchEnd::Part { bytes: at };
                }
            }
        }
        BatchEnd::Enough { bytes: at }
    }

    /// Adds an item for the missing records before `number`, if there are any.
    pub(super) fn add_gap_before(&mut self, number: u64) {
        if number > self.expected && !self.is_full() {
            self.items.push(SpoolItem::Missing {
                from: self.expected,
                to: number - 1,
                count: number - self.expected,
            });
            self.expected = number;
        }
    }
}
