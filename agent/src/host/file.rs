//! File and directory access. Reads are bounded and limited to regular files below the root. Writes
//! are atomic.

use std::fs::{self, File};
use std::io::{self, BufRead as _, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Component, Path, PathBuf};

use jiff::Timestamp;
use nix::sys::memfd::{MFdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::HostError;

/// The largest file that is read into memory. A larger one gives an error that names it.
pub(super) const MAX_TEXT_BYTES: u64 = 32 << 20;
const BUFFER_BYTES: usize = 8 << 10;
/// The symlink target of masked systemd files.
const DEV_NULL: &str = "/dev/null";
/// Maximum number of symbolic links followed in one path, as in the kernel (`MAXSYMLINKS`).
const MAX_LINKS: usize = 40;

/// Resolves a path in a captured tree, following symbolic links as the original node would.
///
/// An absolute link starts at `root`, and no link leads out of the tree, except to `/dev/null`. A
/// dangling link is an error: its target existed on the node but was not captured.
pub(super) fn locate(root: &Path, path: &str) -> Result<PathBuf, HostError> {
    let Some(walk) = walk(root, Path::new(path), |_| false) else {
        let error = io::Error::other("its symbolic links form a loop");
        return Err(read_error(&root.join(path), error));
    };

    let found = walk.path;
    match walk.last_target {
        Some(target) if target == Path::new(DEV_NULL) => Ok(target),
        Some(target) if is_absent(&found) => {
            let target = target.display();
            let why =
                format!("it is a symbolic link to {target}, which is not in the captured tree");
            Err(read_error(&root.join(path), io::Error::other(why)))
        }
        _ => Ok(found),
    }
}

/// The result of following the symbolic links in a path.
pub(super) struct Walk {
    pub(super) path: PathBuf,
    /// Whether the end of `path` was left as it is.
    pub(super) has_stopped: bool,
    last_target: Option<PathBuf>,
}

/// Follows symbolic links below `root`. Touches nothing from the first step on for which `stops_at`
/// is true. Returns `None` for a loop.
pub(super) fn walk(root: &Path, path: &Path, stops_at: impl Fn(&Path) -> bool) -> Option<Walk> {
    let mut walk = Walk {
        path: root.to_owned(),
        has_stopped: false,
        last_target: None,
    };
    let mut links = 0;
    let mut ahead = reversed_components(path);
    while let Some(part) = ahead.pop() {
        match part.components().next() {
            Some(Component::Normal(name)) => walk.path.push(name),
            Some(Component::RootDir) => {
                walk.path = root.to_owned();
                continue;
            }
            Some(Component::ParentDir) if walk.path != root => {
                walk.path.pop();
                continue;
            }
            _ => continue,
        }

        if stops_at(&walk.path) {
            walk.path.extend(ahead.iter().rev());
            walk.has_stopped = true;
            break;
        }

        // This fails if the step is no link or does not exist. Opening it later shows which.
        if let Ok(target) = fs::read_link(&walk.path) {
            links += 1;
            if links > MAX_LINKS {
                return None;
            }
            walk.path.pop();
            ahead.extend(reversed_components(&target));
            walk.last_target = Some(target);
        }
    }
    Some(walk)
}

/// Returns where a path leads, without touching the directories in `until`.
pub(super) fn follow_links(path: &Path, until: &[String]) -> Option<String> {
    let walk = walk(Path::new("/"), path, |step| {
        until.iter().any(|dir| step == Path::new(dir))
    })?;
    walk.path.into_os_string().into_string().ok()
}

/// Returns the names that cannot be found below `dir` without entering another mount of `until`.
pub(super) fn names_not_found(dir: &Path, names: &[String], until: &[String]) -> Vec<String> {
    let mut others = Vec::from_iter(until.iter().map(Path::new));
    others.retain(|mount| !dir.starts_with(mount));

    let mut rest = Vec::new();
    for name in names {
        let walk = walk(Path::new("/"), &dir.join(name), |step| {
            others.contains(&step)
        });
        if walk.is_none_or(|walk| walk.has_stopped || !walk.path.exists()) {
            rest.push(name.clone());
        }
    }
    rest
}

fn reversed_components(path: &Path) -> Vec<PathBuf> {
    path.iter().rev().map(PathBuf::from).collect()
}

/// The part of a file's metadata that the agent uses.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FileStatus {
    pub(crate) bytes: u64,
    pub(crate) written_at: Option<Timestamp>,
    /// Unlike `written_at`, `cp -p` and `mv` cannot carry this time over.
    pub(crate) changed_at: Option<Timestamp>,
}

pub(super) fn stat(path: &Path) -> Result<Option<FileStatus>, HostError> {
    let Some(metadata) = none_if_absent(path, fs::metadata(path))? else {
        return Ok(None);
    };
    Ok(Some(FileStatus {
        bytes: metadata.len(),
        written_at: timestamp(metadata.mtime(), metadata.mtime_nsec()),
        changed_at: timestamp(metadata.ctime(), metadata.ctime_nsec()),
    }))
}

pub(super) fn link_changed_at(path: &Path) -> Option<Timestamp> {
    let metadata = fs::symlink_metadata(path).ok()?;
    timestamp(metadata.ctime(), metadata.ctime_nsec())
}

fn timestamp(seconds: i64, nanoseconds: i64) -> Option<Timestamp> {
    Timestamp::new(seconds, nanoseconds.try_into().ok()?).ok()
}

/// Returns whether `path` does not exist, or `None` if the agent cannot see that.
pub(super) fn is_missing(root: &Path, path: &Path) -> Option<bool> {
    /// The directories that the service's sandbox replaces.
    const HIDDEN: &[&str] = &["dev", "tmp", "var/tmp"];

    let nearest = path.ancestors().find(|ancestor| !is_absent(ancestor))?;
    // This fails without permission, and for a link whose target is gone or hidden.
    let real = fs::canonicalize(nearest).ok()?;
    let is_hidden = HIDDEN.iter().any(|dir| real.starts_with(root.join(dir)));
    (!is_hidden).then_some(nearest != path)
}

fn is_absent(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| is_not_found_error(&error))
}

/// Creates a file that has no name and exists only in memory.
pub(super) fn create_memory_file(text: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("input", MFdFlags::MFD_CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    Ok(file)
}

/// Opens a regular file. Returns `None` if it does not exist. Anything else (a directory, a pipe, a
/// device) is an error, because opening it could block forever.
pub(super) fn open(path: &Path) -> Result<Option<File>, HostError> {
    let Some(metadata) = none_if_absent(path, fs::metadata(path))? else {
        return Ok(None);
    };
    if metadata.is_dir() {
        return Err(read_error(path, io::Error::other("it is a directory")));
    }
    if !metadata.is_file() {
        return Err(read_error(
            path,
            io::Error::other("it is not a regular file"),
        ));
    }

    none_if_absent(path, File::open(path))
}

/// Writes a file atomically. Creates the parent directory if needed, but no higher one: if that is
/// missing, a file system is not mounted.
pub(super) fn write(path: &Path, text: &str) -> Result<(), HostError> {
    replace(path, text.as_bytes()).map_err(|source| HostError::Write {
        path: path.to_owned(),
        source,
    })
}

pub(super) fn remove(path: &Path) -> Result<(), HostError> {
    match fs::remove_file(path) {
        Err(source) if !is_not_found_error(&source) => Err(HostError::Write {
            path: path.to_owned(),
            source,
        }),
        _ => Ok(()),
    }
}

/// Replaces a file by create, write and rename. pmxcfs supports no links, no `O_TMPFILE`, and only
/// mode 0600 here.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if let Some(dir) = path.parent()
        && !dir.is_dir()
    {
        fs::DirBuilder::new().mode(0o700).create(dir)?;
    }

    let temporary = path.with_extension("new");
    let result =
        write_and_sync(&temporary, 0o600, bytes).and_then(|()| fs::rename(&temporary, path));
    if result.is_err() {
        // Ignore errors: a leftover temporary file is harmless and is overwritten next time.
        let _ = fs::remove_file(&temporary);
    }
    result
}

pub(crate) fn write_and_sync(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    let mut file = options.open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Reads a whole file up to the size limit. Returns `None` if it does not exist, and no bytes for a
/// link to `/dev/null`.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>, HostError> {
    let opened = open(path);
    if opened.is_err() && fs::canonicalize(path).is_ok_and(|real| real == Path::new(DEV_NULL)) {
        return Ok(Some(Vec::new()));
    }
    let Some(file) = opened? else {
        return Ok(None);
    };

    // Without a buffer, the first reads get 32 bytes each. In /etc/pve, each is a request to pmxcfs.
    // For the same reason, a first read that is short and has the file's size is the last.
    let size = file.metadata().map(|metadata| metadata.len()).ok();
    let mut file = io::BufReader::with_capacity(BUFFER_BYTES, file);
    let first = file.fill_buf().map_err(|error| read_error(path, error))?;
    if first.len() < BUFFER_BYTES && size == Some(first.len() as u64) {
        return Ok(Some(first.to_vec()));
    }

    let mut bytes = Vec::new();
    file.take(MAX_TEXT_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| read_error(path, error))?;
    if bytes.len() as u64 > MAX_TEXT_BYTES {
        return Err(HostError::TooLarge {
            path: path.to_owned(),
        });
    }
    Ok(Some(bytes))
}

/// Returns the end of a file of any size, and whether the start was cut off.
pub(super) fn read_end(path: &Path, max_bytes: u64) -> Result<Option<(String, bool)>, HostError> {
    let Some(file) = open(path)? else {
        return Ok(None);
    };
    let tail = read_tail(file, max_bytes).map_err(|error| read_error(path, error))?;
    Ok(Some(tail))
}

fn read_tail(mut file: File, max_bytes: u64) -> io::Result<(String, bool)> {
    let start = file.metadata()?.len().saturating_sub(max_bytes);
    file.seek(SeekFrom::Start(start))?;

    let mut bytes = Vec::new();
    file.take(max_bytes).read_to_end(&mut bytes)?;
    Ok((into_text(bytes), start > 0))
}

/// Returns the sorted names in a directory, or `None` if it does not exist.
pub(super) fn list(path: &Path) -> Result<Option<Vec<String>>, HostError> {
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(read_error(path, error)),
    };

    let mut names = Vec::new();
    for entry in entries {
        let name = entry.map_err(|error| read_error(path, error))?.file_name();
        names.push(name.to_string_lossy().into_owned());
    }
    names.sort();
    Ok(Some(names))
}

pub(super) fn link_target(path: &Path) -> Result<Option<String>, HostError> {
    match fs::read_link(path) {
        // It exists, but is no link.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(None),
        found => none_if_absent(
            path,
            found.map(|target| target.to_string_lossy().into_owned()),
        ),
    }
}

fn none_if_absent<T>(path: &Path, found: io::Result<T>) -> Result<Option<T>, HostError> {
    match found {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_not_found_error(&error) => Ok(None),
        Err(error) => Err(read_error(path, error)),
    }
}

pub(super) fn read_error(path: &Path, source: io::Error) -> HostError {
    HostError::Read {
        path: path.to_owned(),
        source,
    }
}

/// Returns file system usage as `df` counts it, rounded up: the higher of block and inode usage.
pub(super) fn used_percent(mount_point: &Path) -> Result<Option<u8>, HostError> {
    let usage = nix::sys::statvfs::statvfs(mount_point)
        .map_err(|errno| read_error(mount_point, errno.into()))?;

    let used = usage.blocks().saturating_sub(usage.blocks_free());
    let used_inodes = usage.files().saturating_sub(usage.files_free());
    let block_percent = percent_used_rounded_up(used, usage.blocks_available());
    Ok(block_percent.max(percent_used_rounded_up(
        used_inodes,
        usage.files_available(),
    )))
}

/// Returns `used` as a percentage of `used + left`, rounded up, or `None` if both are zero.
fn percent_used_rounded_up(used: u64, left: u64) -> Option<u8> {
    let all = u128::from(used) + u128::from(left);
    let share = (u128::from(used) * 100).checked_add(all.checked_sub(1)?)?;
    u8::try_from(share / all).ok()
}

pub(super) fn is_not_found_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

/// Converts bytes to text, replacing invalid UTF-8. Interface aliases and switch names can contain
/// any bytes.
pub(super) fn into_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes)
        .unwrap_or_else(|bad| String::from_utf8_lossy(bad.as_bytes()).into_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use expect_test::expect;

    use super::*;

    #[test]
    fn symlinks_stay_inside_captured_tree() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        fs::create_dir_all(root.join("etc/pve/nodes/pve1")).unwrap();
        fs::write(root.join("etc/pve/nodes/pve1/lrm_status"), "").unwrap();
        fs::write(root.join("etc/hostname"), "").unwrap();
        symlink("nodes/pve1", root.join("etc/pve/local")).unwrap();
        symlink("/etc/hostname", root.join("etc/absolute")).unwrap();
        symlink("../../../../../../etc/hostname", root.join("etc/upwards")).unwrap();
        symlink("circle", root.join("etc/circle")).unwrap();
        symlink("/proc/version", root.join("etc/not-captured")).unwrap();
        let located = |path| locate(root, path).unwrap();
        assert_eq!(
            located("etc/pve/local/lrm_status"),
            root.join("etc/pve/nodes/pve1/lrm_status")
        );
        assert_eq!(located("etc/absolute"), root.join("etc/hostname"));
        assert_eq!(located("etc/upwards"), root.join("etc/hostname"));
        symlink("/dev/null", root.join("etc/masked")).unwrap();
        assert_eq!(read(&located("etc/masked")).unwrap(), Some(Vec::new()));
        assert!(locate(root, "etc/circle").is_err());
        assert!(locate(root, "etc/not-captured").is_err());
    }

    #[test]
    fn reading_gives_none_for_missing_file_and_error_for_directory() {
        let dir = tempfile::tempdir().unwrap();
        assert!(read(&dir.path().join("no/such")).unwrap().is_none());
        let error = read(dir.path()).unwrap_err();
        let cause = std::error::Error::source(&error).unwrap().to_string();
        expect!["it is a directory"].assert_eq(&cause);
    }

    #[test]
    fn disk_usage_percentage_is_computed_like_df() {
        for (used, left, expect) in [
            (0, 100, Some(0)),
            (1, 999, Some(1)),
            (999, 1, Some(100)),
            (50, 50, Some(50)),
            (u64::MAX, 0, Some(100)),
            (0, 0, None),
        ] {
            assert_eq!(
                percent_used_rounded_up(used, left),
                expect,
                "{used} of which {left} are left"
            );
        }
        let root = used_percent(Path::new("/")).unwrap();
        assert!(root.is_some());
        assert!(used_percent(Path::new("/no/such/place")).is_err());
    }

    #[test]
    fn reading_a_fifo_does_not_block() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status();
        assert!(made.unwrap().success());
        assert!(read(&pipe).is_err());
    }

    #[test]
    fn listing_a_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("bonding");
        fs::write(&file, "").unwrap();
        assert!(list(&file).is_err());
        assert!(list(&dir.path().join("missing")).unwrap().is_none());
    }
}
