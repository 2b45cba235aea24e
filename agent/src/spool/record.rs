//! The on-disk format of a record: length, checksum, number, kind, journal cursor, JSON.

use serde::{Deserialize, Serialize};

/// Maximum size of a record's JSON.
pub(crate) const MAX_JSON_BYTES: usize = 60 << 10;
/// Maximum size of a journal cursor. journald's cursors are about 150 bytes long.
pub(crate) const MAX_CURSOR_BYTES: usize = 512;

const HEAD_BYTES: usize = 8;
const FIXED_BYTES: usize = 11;
const MAX_BODY_BYTES: usize = FIXED_BYTES + MAX_CURSOR_BYTES + MAX_JSON_BYTES;
/// The largest plausible jump between the numbers of two adjacent records.
const MAX_LEAP: u64 = 1 << 20;

/// The kind of a record, with its code on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordKind {
    /// A journal entry, stored as a `JournalEvent`. Its cursor is in the record's own cursor field.
    Journal = 1,
    /// Something that changed on the node.
    Change = 2,
    /// A stretch of the journal that could not be read: a [`JournalGap`].
    Gap = 3,
    /// Irrelevant entries were skipped; only the journal cursor advanced.
    Passed = 4,
}

impl RecordKind {
    const ALL: [Self; 4] = [Self::Journal, Self::Change, Self::Gap, Self::Passed];

    fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == code)
    }
}

/// A range of journal entries that were lost before they were read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JournalGap {
    /// The times of the last entry before the gap and the first one after it.
    pub from: Option<jiff::Timestamp>,
    pub to: Option<jiff::Timestamp>,
    /// The number of lost entries, or `None` if unknown.
    pub count: Option<u64>,
}

/// A record to append to the queue. It has no number yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRecord {
    pub kind: RecordKind,
    /// The cursor at which to resume the journal once this record is written.
    pub cursor: Option<String>,
    pub json: String,
}

/// A numbered record read from the queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub number: u64,
    pub kind: RecordKind,
    pub cursor: Option<String>,
    pub json: String,
}

/// Appends a record to `bytes`. The cursor and JSON must be within their size limits.
pub(super) fn encode(number: u64, new: &NewRecord, bytes: &mut Vec<u8>) {
    let cursor = new.cursor.as_deref().unwrap_or_default().as_bytes();
    let mut body = Vec::with_capacity(FIXED_BYTES + cursor.len() + new.json.len());
    body.extend_from_slice(&number.to_le_bytes());
    body.push(new.kind as u8);
    let cursor_len = u16::try_from(cursor.len()).unwrap_or(u16::MAX);
    body.extend_from_slice(&cursor_len.to_le_bytes());
    body.extend_from_slice(cursor);
    body.extend_from_slice(new.json.as_bytes());

    let length = u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes();
    bytes.extend_from_slice(&length);
    bytes.extend_from_slice(&checksum(&[&length, &body]).to_le_bytes());
    bytes.extend_from_slice(&body);
}

pub(super) fn encoded_bytes(new: &NewRecord) -> usize {
    let cursor_bytes = new.cursor.as_ref().map_or(0, String::len);
    HEAD_BYTES + FIXED_BYTES + cursor_bytes + new.json.len()
}

/// The result of reading at one offset of a segment file.
#[derive(Debug)]
pub(super) enum ScanItem {
    Record {
        record: Record,
        next: usize,
    },
    End,
    /// An unfinished write: the data ends within the record, or only zeros follow.
    Torn,
    Damaged,
}

pub(super) fn scan_record_at(bytes: &[u8], at: usize) -> ScanItem {
    let rest = bytes.get(at..).unwrap_or_default();
    if rest.is_empty() {
        return ScanItem::End;
    }
    if let Some((record, length)) = decode(rest) {
        return ScanItem::Record {
            record,
            next: at + length,
        };
    }

    let is_whole = body_length(rest).is_some_and(|length| rest.len() >= HEAD_BYTES + length);
    let is_zero = rest.iter().all(|byte| *byte == 0);
    if is_zero || !is_whole {
        ScanItem::Torn
    } else {
        ScanItem::Damaged
    }
}

/// Returns the offset of the first intact record that starts past the offset `after`.
pub(super) fn find_intact(bytes: &[u8], after: usize, last_number: u64) -> Option<usize> {
    (after + 1..bytes.len()).find(|at| {
        let rest = bytes.get(*at..).unwrap_or_default();
        // Check the number first: computing the checksum at every byte would be slow.
        let number = rest.get(HEAD_BYTES..).and_then(le_u64);
        number.is_some_and(|number| number > last_number && number - last_number <= MAX_LEAP)
            && decode(rest).is_some()
    })
}

/// Decodes the record at the start of `rest`, and returns it with its length. Returns `None` if it
/// is incomplete or damaged.
fn decode(rest: &[u8]) -> Option<(Record, usize)> {
    let length = body_length(rest)?;
    let (head, tail) = rest.split_at_checked(HEAD_BYTES)?;
    let body = tail.get(..length)?;
    let (length_bytes, stated) = head.split_at_checked(4)?;
    if checksum(&[length_bytes, body]) != le_u32(stated)? {
        return None;
    }

    let number = le_u64(body)?;
    let kind = RecordKind::from_code(*body.get(8)?)?;
    let cursor_len = usize::from(u16::from_le_bytes(body.get(9..11)?.try_into().ok()?));
    let (cursor, json) = body.get(FIXED_BYTES..)?.split_at_checked(cursor_len)?;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    let record = Record {
        number,
        kind,
        cursor: text(cursor).filter(|cursor| !cursor.is_empty()),
        json: text(json)?,
    };
    Some((record, HEAD_BYTES + length))
}

/// Returns the body length from the record's head, if it is plausible.
fn body_length(rest: &[u8]) -> Option<usize> {
    let length = usize::try_from(le_u32(rest)?).ok()?;
    (FIXED_BYTES..=MAX_BODY_BYTES)
        .contains(&length)
        .then_some(length)
}

pub(super) fn le_u64(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(..8)?.try_into().ok()?))
}

pub(super) fn le_u32(bytes: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(..4)?.try_into().ok()?))
}

/// CRC-32 as in Ethernet and gzip.
pub(super) fn checksum(parts: &[&[u8]]) -> u32 {
    let mut crc = flate2::Crc::new();
    for part in parts {
        crc.update(part);
    }
    crc.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new(json: &str) -> NewRecord {
        NewRecord {
            kind: RecordKind::Journal,
            cursor: Some("s=1;i=2".to_owned()),
            json: json.to_owned(),
        }
    }

    #[test]
    fn checksum_is_standard_crc32() {
        assert_eq!(checksum(&[b"1234", b"56789"]), 0xcbf4_3926);
    }

    #[test]
    fn detects_every_truncation_and_bit_flip() {
        let mut bytes = Vec::new();
        encode(7, &new("{}"), &mut bytes);
        assert_eq!(bytes.len(), encoded_bytes(&new("{}")));
        assert!(
            matches!(scan_record_at(&bytes, 0), ScanItem::Record { record, next }
            if record.number == 7 && next == bytes.len())
        );
        for end in 1..bytes.len() {
            assert!(
                matches!(scan_record_at(&bytes[..end], 0), ScanItem::Torn),
                "{end}"
            );
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(
                matches!(
                    scan_record_at(&flipped, 0),
                    ScanItem::Torn | ScanItem::Damaged
                ),
                "{bit}"
            );
        }
    }

    #[test]
    fn finds_next_record_after_damage() {
        let mut bytes = Vec::new();
        encode(1, &new("{}"), &mut bytes);
        let second = bytes.len();
        encode(2, &new("{}"), &mut bytes);
        let third = bytes.len();
        encode(3, &new("{}"), &mut bytes);
        bytes[second + 12] ^= 1;
        assert!(matches!(scan_record_at(&bytes, second), ScanItem::Damaged));
        assert_eq!(find_intact(&bytes, second, 1), Some(third));
        assert_eq!(find_intact(&bytes, third, 3), None);
    }
}
