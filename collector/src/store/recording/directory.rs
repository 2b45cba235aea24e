//! The files of the recordings. A chunk is a part of a segment, as compressed JSON lines. It is
//! written once, so that no input reaches the disk twice.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, Write};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use facts::name::identity::ClusterId;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde_json::{Value, json};

use super::anonymize::Anonymizer;
use super::{DAY_MS, ExportError, MAX_EXPORT_BYTES, Names, SEGMENT_MS};
use crate::store::files::create_private_dir;

const MAX_AGE_MS: i64 = 30 * DAY_MS;
/// The size of all recordings from which the oldest are deleted early.
const MAX_BYTES: u64 = 256 << 20;
const PRUNE_EVERY_MS: u64 = 3_600_000;
/// A file takes whole blocks.
const BLOCK_BYTES: u64 = 4_096;
const EXTENSION: &str = ".jsonl.gz";

/// The segment that a chunk belongs to, and its number there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChunkName {
    pub(crate) began_unix_ms: i64,
    pub(crate) position: u64,
    pub(crate) part: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Chunk {
    name: ChunkName,
    cluster: String,
    path: PathBuf,
}

impl Chunk {
    fn from_path(path: PathBuf) -> Option<Self> {
        let stem = path.file_name()?.to_str()?.strip_suffix(EXTENSION)?;
        let mut fields = stem.splitn(4, '_');
        let name = ChunkName {
            began_unix_ms: fields.next()?.parse().ok()?,
            position: fields.next()?.parse().ok()?,
            part: fields.next()?.parse().ok()?,
        };
        let cluster = fields.next()?.to_owned();
        Some(Self {
            name,
            cluster,
            path,
        })
    }

    fn open(&self) -> io::Result<BufReader<GzDecoder<File>>> {
        Ok(BufReader::new(GzDecoder::new(File::open(&self.path)?)))
    }

    /// Returns the size before compression, or an error if the file is damaged.
    fn verify(&self) -> io::Result<u64> {
        io::copy(&mut self.open()?, &mut io::sink())
    }
}

pub(super) struct Directory {
    path: PathBuf,
    pruned_unix_ms: i64,
    is_failing: bool,
}

impl Directory {
    pub(super) fn new(path: PathBuf) -> Self {
        Self {
            path,
            pruned_unix_ms: 0,
            is_failing: false,
        }
    }

    /// Writes a chunk, and returns its size on the disk. Logs the first of a series of errors.
    pub(super) fn save(
        &mut self,
        cluster: &ClusterId,
        name: ChunkName,
        entries: &[impl Serialize],
    ) -> u64 {
        let written = self.write(cluster, name, entries);
        if let Err(error) = &written
            && !self.is_failing
        {
            tracing::warn!("cannot save recordings in {}: {error}", self.path.display());
        }
        self.is_failing = written.is_err();
        written.unwrap_or_default()
    }

    fn write(
        &mut self,
        cluster: &ClusterId,
        name: ChunkName,
        entries: &[impl Serialize],
    ) -> io::Result<u64> {
        let ChunkName {
            began_unix_ms,
            position,
            part,
        } = name;
        create_private_dir(&self.path)?;
        if self.pruned_unix_ms.abs_diff(began_unix_ms) >= PRUNE_EVERY_MS {
            self.prune(began_unix_ms)?;
        }

        // The last room on a disk is for the ledger, and for the node.
        let disk = nix::sys::statvfs::statvfs(&self.path)?;
        if disk.blocks_available().saturating_mul(disk.fragment_size()) < MAX_BYTES / 4 {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let mut lines = compressed_lines();
        for entry in entries {
            write_line(&mut lines, entry)?;
        }
        let content = lines.into_inner()?.finish()?;

        let file = format!("{began_unix_ms}_{position}_{part}_{cluster}{EXTENSION}");
        fs::write(self.path.join(file), &content)?;
        Ok((content.len() as u64).next_multiple_of(BLOCK_BYTES))
    }

    fn prune(&mut self, now_unix_ms: i64) -> io::Result<()> {
        let mut bytes = 0;
        for chunk in self.chunks()?.iter().rev() {
            bytes += chunk.path.metadata()?.len().next_multiple_of(BLOCK_BYTES);
            if bytes > MAX_BYTES || chunk.name.began_unix_ms < now_unix_ms - MAX_AGE_MS {
                fs::remove_file(&chunk.path)?;
            }
        }
        self.pruned_unix_ms = now_unix_ms;
        Ok(())
    }

    /// Lists the chunks of all clusters, the oldest first.
    fn chunks(&self) -> io::Result<Vec<Chunk>> {
        let mut chunks = Vec::new();
        for file in fs::read_dir(&self.path)? {
            chunks.extend(Chunk::from_path(file?.path()));
        }
        chunks.sort();
        Ok(chunks)
    }

    /// Lists the chunks for an export. A segment ends where one is missing or damaged.
    fn usable_chunks(
        &self,
        cluster: &ClusterId,
        unix_ms: &RangeInclusive<i64>,
    ) -> Result<Vec<Chunk>, ExportError> {
        let began = unix_ms.start().saturating_sub_unsigned(2 * SEGMENT_MS)..=*unix_ms.end();
        let (mut usable, mut expected, mut total) = (Vec::new(), None, 0);
        for chunk in self.chunks()? {
            let name = chunk.name;
            if chunk.cluster == cluster.as_str()
                && began.contains(&name.began_unix_ms)
                && (name.part == 0 || Some(name) == expected)
                && let Ok(bytes) = chunk.verify()
            {
                total += bytes;
                expected = Some(ChunkName {
                    part: name.part + 1,
                    ..name
                });
                usable.push(chunk);
            }
            if total > MAX_EXPORT_BYTES {
                return Err(ExportError::TooLarge);
            }
        }
        Ok(usable)
    }

    pub(super) fn export(
        &self,
        cluster: &ClusterId,
        unix_ms: &RangeInclusive<i64>,
        names: Names,
    ) -> Result<Vec<u8>, ExportError> {
        let chunks = self.usable_chunks(cluster, unix_ms)?;
        let mut anonymizer = match names {
            Names::Real => None,
            Names::Replaced => Some(Anonymizer::new(|visit| {
                for_each_entry(&chunks, *unix_ms.end(), |entry| {
                    visit(entry);
                    Ok(())
                })
            })?),
        };

        let mut lines = compressed_lines();
        let mut last_at = Value::Null;
        for_each_entry(&chunks, *unix_ms.end(), |mut entry| {
            if let Some(anonymizer) = &mut anonymizer {
                anonymizer.apply(&mut entry);
            }
            last_at = entry.get("at").cloned().unwrap_or_default();
            write_line(&mut lines, &entry)
        })?;

        let end = json!({"at": last_at, "input": "end"});
        if unix_ms_of(&end) < Some(*unix_ms.start()) {
            return Err(ExportError::NotRecorded);
        }
        write_line(&mut lines, &end)?;
        Ok(lines.into_inner().map_err(io::Error::from)?.finish()?)
    }
}

/// Visits the entries up to the first one after `until_unix_ms`.
fn for_each_entry(
    chunks: &[Chunk],
    until_unix_ms: i64,
    mut visit: impl FnMut(Value) -> io::Result<()>,
) -> io::Result<()> {
    for chunk in chunks {
        for line in chunk.open()?.lines() {
            let entry: Value = line?.parse()?;
            let is_last = unix_ms_of(&entry) > Some(until_unix_ms);
            visit(entry)?;
            if is_last {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn unix_ms_of(entry: &Value) -> Option<i64> {
    entry.pointer("/at/unix_ms")?.as_i64()
}

fn compressed_lines() -> BufWriter<GzEncoder<Vec<u8>>> {
    BufWriter::new(GzEncoder::new(Vec::new(), Compression::default()))
}

/// The start of a segment holds the whole cluster, so a tree of its JSON would double the collector's memory.
fn write_line(to: &mut impl Write, entry: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *to, entry)?;
    writeln!(to)
}
