//! The spool: an on-disk queue of events for the collector. It holds numbered records in a few
//! files of bounded size, called segments.
//!
//! A journal record includes the journal cursor after it, in the same write. Reading therefore
//! resumes at the cursor of the last intact record, and every line is in the spool exactly once, no
//! matter when the agent is killed. Record numbers are consecutive: a gap means a lost record, and
//! is reported to the reader.
//!
//! Reading the journal and sending the records happen elsewhere.

mod batch;
mod directory;
mod position;
mod record;
mod segment;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use facts::system::spool::SpoolState;
use proto::hex::to_hex;
use tokio::sync::watch;

use batch::{RecordBatch, RecordPlace, RecordPlaces};
use directory::SpoolDirectory;
use position::AckPosition;
pub(crate) use record::{JournalGap, MAX_CURSOR_BYTES};
use record::{MAX_JSON_BYTES, encode, encoded_bytes};
pub use record::{NewRecord, Record, RecordKind};
use segment::{HEADER_BYTES, Scan, SegmentHeader};

/// The lowest allowed size limit of the queue. A smaller queue could not drop its oldest file and
/// still keep newer ones.
pub const MIN_MAX_BYTES: u64 = 1 << 20;
const MIN_SEGMENT_BYTES: u64 = 128 << 10;
const SEGMENTS: u64 = 16;
/// The file that is locked. It holds the name of the node.
const LOCK: &str = "lock";
/// No node writes this many records, and a collector refuses numbers that are much higher.
const MAX_NUMBER: u64 = 1 << 62;
const LOCK_ATTEMPTS: u32 = 20;
const BETWEEN_LOCK_ATTEMPTS: Duration = Duration::from_millis(25);

#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    #[error("cannot open the spool {dir}")]
    Open { dir: PathBuf, source: io::Error },
    #[error("the spool {dir} is in use: another agent runs here")]
    InUse { dir: PathBuf },
    #[error("cannot write the spool {dir}")]
    Write { dir: PathBuf, source: io::Error },
    #[error("cannot read the spool {dir}")]
    Read { dir: PathBuf, source: io::Error },
}

/// An item read from the queue: a record, or a range of missing records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpoolItem {
    Record(Record),
    /// Records that no longer exist: dropped because the spool was full, damaged, or already
    /// acknowledged.
    Missing {
        from: u64,
        to: u64,
        count: u64,
    },
}

/// Which records the spool has. It is published, so that no connection waits for a disk that hangs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpoolRange {
    /// Random, and chosen when the spool is created. Record numbers are unique per id.
    pub id: [u8; 16],
    pub first: u64,
    pub next: u64,
    /// The first record that this process has written.
    pub first_own: u64,
}

#[derive(Debug)]
struct Segment {
    first: u64,
    bytes: u64,
}

/// The on-disk event queue, opened and locked for this process.
#[derive(Debug)]
pub struct Spool {
    dir: PathBuf,
    /// The lock file, which keeps other agents out while the queue is open.
    lock: File,
    max_bytes: u64,
    segment_bytes: u64,
    /// The queue's files, oldest first. New records are appended to the last one.
    segments: VecDeque<Segment>,
    newest: File,
    range: SpoolRange,
    cursor: Option<String>,
    position: AckPosition,
    places: RecordPlaces,
    /// The copy of `range` that the streams read.
    published: watch::Sender<SpoolRange>,
    /// Whether the newest file ends in a failed write, and must be truncated before the next one.
    needs_truncation: bool,
    dropped: u64,
    overflows: u64,
    damaged: u64,
    cut: u64,
    left_out: u64,
    not_written: Option<String>,
}

impl Spool {
    /// Opens or creates the spool. `max_bytes` is raised to at least [`MIN_MAX_BYTES`].
    pub fn open(dir: &Path, max_bytes: u64) -> Result<Self, SpoolError> {
        let failed = |source| SpoolError::Open {
            dir: dir.to_owned(),
            source,
        };
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700);
        builder.create(dir).map_err(failed)?;

        let mut options = OpenOptions::new();
        options.create(true).truncate(false).write(true).mode(0o600);
        let lock = options.open(dir.join(LOCK)).map_err(failed)?;
        lock_with_retries(&lock).map_err(|error| match error {
            TryLockError::WouldBlock => SpoolError::InUse {
                dir: dir.to_owned(),
            },
            TryLockError::Error(source) => failed(source),
        })?;

        let open = || Self::open_existing(dir, lock.try_clone()?, max_bytes.max(MIN_MAX_BYTES));
        let why = match open() {
            Ok(spool) if spool.range.next < MAX_NUMBER => return Ok(spool),
            Ok(_) => "its numbers are impossible".to_owned(),
            // The spool can be in order on a disk that is full or read-only.
            Err(error)
                if matches!(
                    error.kind(),
                    StorageFull | QuotaExceeded | ReadOnlyFilesystem
                ) =>
            {
                return Err(failed(error));
            }
            Err(error) => error.to_string(),
        };
        remove_contents(dir).map_err(failed)?;
        tracing::warn!("starting a new spool, because the old one is damaged: {why}");
        open().map_err(failed)
    }

    /// Empties the spool if it comes from another node, as on a cloned disk. Its events are not ours.
    pub fn claim(&mut self, node: &str) -> io::Result<()> {
        let path = self.dir.join(LOCK);
        let owner = std::fs::read(&path)?;
        if owner == node.as_bytes() {
            return Ok(());
        }

        // Version 0.1.0 wrote no owner.
        if !owner.is_empty() {
            self.cursor = None;
            self.start_again("it belongs to another node")?;
        }
        std::fs::write(path, node)
    }

    /// Becomes a spool with a new id. It keeps the cursor, and one batch of the records that this process
    /// has written and no collector has.
    pub fn start_again(&mut self, why: &str) -> io::Result<()> {
        let from = self.range.first_own.max(self.acknowledged() + 1);
        let mut kept = Vec::new();
        for item in self.read_from(from, usize::MAX).unwrap_or_default() {
            if let SpoolItem::Record(Record {
                kind, cursor, json, ..
            }) = item
            {
                kept.push(NewRecord { kind, cursor, json });
            }
        }

        remove_contents(&self.dir)?;
        let mut new = Self::open_existing(&self.dir, self.lock.try_clone()?, self.max_bytes)?;
        tracing::warn!("starting a new spool, because {why}");
        new.cursor = self.cursor.take();
        // Streams go on listening to the old channel.
        new.published = self.published.clone();
        new.publish_range();
        *self = new;
        self.append(&kept).map_err(io::Error::other)
    }

    /// Restores the spool's state from the locked directory, and repairs a damaged end. An empty
    /// directory gets its first segment.
    fn open_existing(dir: &Path, lock: File, max_bytes: u64) -> io::Result<Self> {
        let found = SpoolDirectory::in_dir(dir)?;
        let next = found.scan.as_ref().map_or(1, |scan| scan.next);
        let newest = match (&found.header, found.segments.back()) {
            (Some(_), Some(newest)) => OpenOptions::new()
                .read(true)
                .write(true)
                .open(segment::path(dir, newest.first))?,
            _ => segment::create(dir, &found.fresh_header(next)?)?,
        };
        let header = match &found.header {
            Some(header) => header.clone(),
            None => {
                let bytes = segment::read(dir, next, HEADER_BYTES as u64)?;
                SegmentHeader::decode(&bytes).ok_or_else(|| {
                    io::Error::other("a segment that was just written has no valid header")
                })?
            }
        };

        let range = SpoolRange {
            id: header.id,
            first: next,
            next,
            first_own: next,
        };
        let mut spool = Self {
            dir: dir.to_owned(),
            lock,
            max_bytes,
            segment_bytes: (max_bytes / SEGMENTS).max(MIN_SEGMENT_BYTES),
            segments: found.segments,
            newest,
            range,
            cursor: found
                .scan
                .as_ref()
                .map_or(header.cursor, |scan| scan.cursor.clone()),
            position: AckPosition::load(dir, &header.id),
            places: RecordPlaces::default(),
            published: watch::Sender::new(range),
            needs_truncation: false,
            dropped: header.dropped,
            overflows: header.overflows,
            damaged: found.scan.as_ref().map_or(0, |scan| scan.damaged),
            cut: 0,
            left_out: 0,
            not_written: None,
        };

        if found.header.is_none() {
            // If the damaged segment had no records, the new one has the same name and replaces it.
            spool.segments.pop_back_if(|newest| newest.first == next);
            spool.segments.push_back(Segment {
                first: next,
                bytes: HEADER_BYTES as u64,
            });
        } else if let Some(scan) = found.scan {
            spool.cut = scan.cut;
            let repaired = spool.repair_end(&scan);
            spool.not_written = repaired.err().map(|error| error.to_string());
        }
        spool.publish_range();
        Ok(spool)
    }

    /// Truncates an incomplete last record. If that fails, it is retried before the next write.
    fn repair_end(&mut self, scan: &Scan) -> io::Result<()> {
        self.needs_truncation = scan.cut > 0;
        self.truncate_failed_write()?;
        if scan.is_number_lost {
            // The file name of a new segment ensures that the lost record number is never reused.
            self.begin_segment()?;
        }
        Ok(())
    }

    /// Returns the cursor at which to resume reading the journal.
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    /// The number that the next record will have.
    pub fn next_number(&self) -> u64 {
        self.range.next
    }

    /// Writes records, syncing once per segment. On `Ok` they are on disk. After an error,
    /// [`Self::cursor`] and [`Self::next_number`] show how far the write got.
    pub fn append(&mut self, records: &[NewRecord]) -> Result<(), SpoolError> {
        let written = self.try_append(records);
        self.not_written = written.as_ref().err().map(io::Error::to_string);
        self.publish_range();
        written.map_err(|source| self.write_error(source))
    }

    /// Writes the records, and starts a new segment whenever the newest is full.
    fn try_append(&mut self, records: &[NewRecord]) -> io::Result<()> {
        let mut rest = records;
        while !rest.is_empty() {
            self.truncate_failed_write()?;

            let room = self.segment_bytes.saturating_sub(self.newest_bytes());
            let (mut bytes, mut next, mut cursor) = (Vec::new(), self.range.next, None);
            while let Some((record, tail)) = rest.split_first() {
                let (record, is_left_out) = within_limits(record);
                if (bytes.len() + encoded_bytes(&record)) as u64 > room {
                    break;
                }
                self.left_out += u64::from(is_left_out);
                encode(next, &record, &mut bytes);
                next += 1;
                cursor = record.cursor.clone().or(cursor);
                rest = tail;
            }

            if bytes.is_empty() {
                self.begin_segment()?;
                continue;
            }
            self.write(&bytes)?;
            self.range.next = next;
            self.cursor = cursor.or(self.cursor.take());
        }
        Ok(())
    }

    /// Appends bytes to the newest segment and syncs them. A failed write is truncated.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let at = self.newest_bytes();
        let written = self
            .newest
            .write_all_at(bytes, at)
            .and_then(|()| self.newest.sync_data());
        if let Err(error) = written {
            self.needs_truncation = true;
            // If truncating fails, it is retried before the next write. A restart in between is
            // safe: the write left whole records and at most one torn record.
            let _ = self.truncate_failed_write();
            return Err(error);
        }

        if let Some(newest) = self.segments.back_mut() {
            newest.bytes += bytes.len() as u64;
        }
        Ok(())
    }

    fn truncate_failed_write(&mut self) -> io::Result<()> {
        if self.needs_truncation {
            self.newest.set_len(self.newest_bytes())?;
            self.newest.sync_data()?;
            self.needs_truncation = false;
        }
        Ok(())
    }

    fn newest_bytes(&self) -> u64 {
        self.segments.back().map_or(0, |newest| newest.bytes)
    }

    fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// Returns the number of the first record after the segment at `index`.
    fn first_after(&self, index: usize) -> u64 {
        self.segments
            .get(index + 1)
            .map_or(self.range.next, |segment| segment.first)
    }

    /// Starts a new segment, and drops the oldest ones if the size limit requires it.
    fn begin_segment(&mut self) -> io::Result<()> {
        let mut bytes = self.bytes();
        let mut oldest = self.first_number();
        let mut segments_to_drop = 0;
        let mut lost = 0;
        for (index, segment) in self.segments.iter().enumerate() {
            if bytes + self.segment_bytes <= self.max_bytes {
                break;
            }
            let next_first = self.first_after(index);
            lost += next_first.saturating_sub(segment.first.max(self.acknowledged() + 1));
            bytes = bytes.saturating_sub(segment.bytes);
            segments_to_drop += 1;
            oldest = next_first;
        }

        // The new header records which segments are dropped before they are deleted, so a crash in
        // between is safe.
        let header = SegmentHeader {
            id: self.range.id,
            first: self.range.next,
            oldest,
            dropped: self.dropped + lost,
            overflows: self.overflows + u64::from(lost > 0),
            cursor: self.cursor.clone(),
        };
        self.newest = segment::create(&self.dir, &header)?;
        self.segments.push_back(Segment {
            first: self.range.next,
            bytes: HEADER_BYTES as u64,
        });
        (self.dropped, self.overflows) = (header.dropped, header.overflows);

        for _ in 0..segments_to_drop {
            self.remove_oldest()?;
        }
        Ok(())
    }

    fn remove_oldest(&mut self) -> io::Result<()> {
        if let Some(segment) = self.segments.front() {
            match std::fs::remove_file(segment::path(&self.dir, segment.first)) {
                // Ignore a file that is already gone, so that the later ones are still removed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed?,
            }
            self.segments.pop_front();
        }
        Ok(())
    }

    /// Returns the first stored record number, or the next number if the spool is empty.
    pub fn first_number(&self) -> u64 {
        self.segments
            .front()
            .map_or(self.range.next, |segment| segment.first)
    }

    /// Subscribes to the range of records, which is published after each append.
    pub fn listen(&self) -> watch::Receiver<SpoolRange> {
        self.published.subscribe()
    }

    fn publish_range(&mut self) {
        self.range.first = self.first_number();
        self.published.send_replace(self.range);
    }

    /// Returns the number of the last record that the collector has acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.position.up_to().min(self.range.next.saturating_sub(1))
    }

    /// Notes that the collector has all records up to this number, and frees their segments. The
    /// last segment stays, and with it the journal cursor.
    pub fn acknowledge(&mut self, up_to: u64, now: Instant) -> Result<(), SpoolError> {
        let last = self.range.next.saturating_sub(1);
        let saved = self.position.advance(up_to.min(last), now);
        while self.segments.len() > 1 && self.first_after(0) <= self.acknowledged() + 1 {
            self.remove_oldest()
                .map_err(|source| self.write_error(source))?;
        }
        saved.map_err(|source| self.write_error(source))
    }

    fn write_error(&self, source: io::Error) -> SpoolError {
        SpoolError::Write {
            dir: self.dir.clone(),
            source,
        }
    }

    /// Reads at most `limit` items, starting at `number`. Gaps before, between and after the
    /// records are returned as items.
    pub fn read_from(&mut self, number: u64, limit: usize) -> Result<Vec<SpoolItem>, SpoolError> {
        let mut batch = RecordBatch::new(number, limit);
        let known = self.places.find(batch.expected);
        let mut reached = None;
        for (index, segment) in self.segments.iter().enumerate() {
            let next_first = self.first_after(index);
            if batch.is_full() {
                break;
            }
            if next_first <= batch.expected || segment.bytes <= HEADER_BYTES as u64 {
                continue;
            }
            let taken = batch.read_segment(&self.dir, segment, known);
            let at = taken.map_err(|source| SpoolError::Read {
                dir: self.dir.clone(),
                source,
            })?;
            reached = Some((segment.first, at));
        }

        batch.add_gap_before(self.range.next);
        if let Some((segment, at)) = reached {
            self.places.keep(RecordPlace {
                number: batch.expected,
                segment,
                at,
            });
        }
        Ok(batch.items)
    }

    pub fn state(&self) -> SpoolState {
        let (first, last) = (self.first_number(), self.range.next.saturating_sub(1));
        let has_any = first <= last;
        SpoolState {
            id: to_hex(&self.range.id),
            first: has_any.then_some(first),
            last: has_any.then_some(last),
            bytes: self.bytes(),
            max_bytes: self.max_bytes,
            records_dropped: self.dropped,
            overflows: self.overflows,
            records_damaged: self.damaged,
            bytes_cut: self.cut,
            records_left_out: self.left_out,
            not_written: self.not_written.clone(),
        }
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // Ignore errors: an outdated position only causes some records to be sent twice.
        let _ = self.position.write();
    }
}

/// Removes everything but the lock.
fn remove_contents(dir: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if !path.ends_with(LOCK) {
            std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path))?;
        }
    }
    Ok(())
}

/// Takes the exclusive file lock, retrying briefly. After an agent is killed, a child process that
/// it was spawning can hold the lock a moment longer.
fn lock_with_retries(lock: &File) -> Result<(), TryLockError> {
    for _ in 1..LOCK_ATTEMPTS {
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(BETWEEN_LOCK_ATTEMPTS),
            taken => return taken,
        }
    }
    lock.try_lock()
}

/// Applies the size limits to a record. Also returns whether its JSON was left out.
fn within_limits(record: &NewRecord) -> (NewRecord, bool) {
    let mut record = record.clone();
    if record
        .cursor
        .as_ref()
        .is_some_and(|cursor| cursor.len() > MAX_CURSOR_BYTES)
    {
        record.cursor = None;
    }

    let is_too_long = record.json.len() > MAX_JSON_BYTES;
    if is_too_long {
        record.json = format!(r#"{{"left_out_bytes":{}}}"#, record.json.len());
    }
    (record, is_too_long)
}
