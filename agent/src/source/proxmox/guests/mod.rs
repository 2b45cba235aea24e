//! Reads this node's guests (VMs and containers): their configuration files below `/etc/pve`, and
//! whether they run.
//!
//! Reading hundreds of files below `/etc/pve` is expensive. pmxcfs changes a guest's version in
//! `.vmlist` on each write, so a live node rereads only files whose version changed. The files of
//! guests on other nodes are left to those nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use facts::parse::guests;
use facts::proxmox::guests::{Guest, GuestConfig, GuestKind, GuestList, Guests};
use facts::report::reading::Reading;
use facts::text::Parsed;
use jiff::Timestamp;

use crate::host::Host;
use crate::process::lock::locked;
use crate::source::proxmox::members::own_name;
use crate::source::proxmox::pve_version;
use crate::source::reading_builder::{NotRead, ReadingBuilder};

mod arriving;
pub(crate) mod devices;
mod qnetd;
mod running;
mod start_files;

pub(crate) use arriving::missing_for;
use running::{RunningGuests, VerifiedPids};

const LIST: &str = "etc/pve/.vmlist";
/// The directories of this node's VM and container configurations. They are symbolic links on a
/// live node, but can be real directories in a capture.
const MACHINES: &str = "etc/pve/qemu-server";
const CONTAINERS: &str = "etc/pve/lxc";
pub(crate) const FILES: &[&str] = &[LIST, "etc/pve/qemu-server/", "etc/pve/lxc/"];

/// The maximum number of guests reported for this node.
const MAX_GUESTS: usize = 2000;
/// Number of unreadable guest files after which the remaining ones are skipped.
const MAX_FAILURES: usize = 3;

/// The cached guest files, each with its pmxcfs version.
#[derive(Debug, Default)]
struct GuestCache {
    /// The start time of pmxcfs. Versions are valid only within one run of it.
    start_time: Option<i64>,
    configs: BTreeMap<u32, (u64, Parsed<GuestConfig>)>,
    pids: VerifiedPids,
}

/// The cache between reads of a live node. A captured tree is always read in full.
static CACHE: Mutex<GuestCache> = Mutex::new(GuestCache {
    start_time: None,
    configs: BTreeMap::new(),
    pids: BTreeMap::new(),
});

/// Reads this node's guests. Returns `Absent` if this is not Proxmox VE or `/etc/pve` is not
/// mounted. Returns `Failed` if the guests cannot be listed, even if other data could be read.
pub(crate) fn collect(host: &Host) -> Reading<Guests> {
    if host.is_captured() {
        return collect_with(host, &mut GuestCache::default());
    }
    let mut cache = locked(&CACHE);
    collect_with(host, &mut cache)
}

/// Returns the paths of the node that its guests use, as of their last reading.
pub(crate) fn host_paths() -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for (_, config) in locked(&CACHE).configs.values() {
        let files = config.value.next_start().files.iter();
        paths.extend(
            files
                .filter(|file| file.volume().is_none())
                .map(|file| file.name.clone()),
        );
    }
    paths
}

/// Reads this node's guests, and reuses the unchanged files in `cache`.
fn collect_with(host: &Host, cache: &mut GuestCache) -> Reading<Guests> {
    let mut builder = ReadingBuilder::default();
    let list = builder
        .or_record_error(LIST, host.read(LIST))
        .and_then(|text| builder.accept_parsed(&text, guests::parse_list(&text.text)));

    let start_time = pve_version::read(host).ok().flatten();
    let start_time = start_time.and_then(|version| version.start_time);
    if start_time.is_none() || start_time != cache.start_time {
        *cache = GuestCache {
            start_time,
            ..GuestCache::default()
        };
    }

    let Ok((files, left_out)) = list_files(host, &mut builder) else {
        return builder.fail();
    };
    let anything = list.is_some() || !files.is_empty();
    let running = RunningGuests::read(host, &files, &mut cache.pids, &mut builder);
    let mut here = read_guests(host, files, list.as_ref(), cache, &running, &mut builder);
    start_files::mark_missing(host, &mut here);

    let guests = Guests {
        here,
        left_out,
        with_qnetd: None,
    };
    let guests = qnetd::mark_qnetd(host, guests, &mut builder);
    builder.finish(anything.then_some(guests))
}

/// The configuration file of one VM or container.
#[derive(Debug, PartialEq, Eq)]
struct GuestFile {
    id: u32,
    kind: GuestKind,
    path: String,
}

/// Returns the files of this node's guests, and the number left out.
fn list_files(
    host: &Host,
    builder: &mut ReadingBuilder,
) -> Result<(Vec<GuestFile>, usize), NotRead> {
    let mut files = Vec::new();
    for (kind, dir, below_node) in [
        (GuestKind::Machine, MACHINES, "qemu-server"),
        (GuestKind::Container, CONTAINERS, "lxc"),
    ] {
        let mut dir = dir.to_owned();
        let mut names = builder.or_not_read(&dir, host.list(&dir))?;
        // A hand-made capture can lack the symbolic links, so fall back to the node's own
        // directory.
        if names.is_none()
            && host.is_captured()
            && let Some(node) = own_name(host, &mut ReadingBuilder::default())
        {
            dir = format!("etc/pve/nodes/{node}/{below_node}");
            names = builder.or_not_read(&dir, host.list(&dir))?;
        }

        for name in names.unwrap_or_default() {
            let id = name.strip_suffix(".conf").and_then(|id| id.parse().ok());
            files.extend(id.map(|id| GuestFile {
                id,
                kind: kind.clone(),
                path: format!("{dir}/{name}"),
            }));
        }
    }

    files.sort_by_key(|file| file.id);
    let left_out = files.len().saturating_sub(MAX_GUESTS);
    files.truncate(MAX_GUESTS);
    Ok((files, left_out))
}

/// Returns each guest with its configuration and whether it runs. Only files whose version has
/// changed are read again.
fn read_guests(
    host: &Host,
    files: Vec<GuestFile>,
    list: Option<&GuestList>,
    cache: &mut GuestCache,
    running: &RunningGuests,
    builder: &mut ReadingBuilder,
) -> Vec<Guest> {
    let mut cached = std::mem::take(&mut cache.configs);
    let mut failures = 0;
    let mut here = Vec::new();
    for file in files {
        let listed = list.and_then(|list| list.guests.get(&file.id));
        let version = listed.and_then(|guest| guest.version);

        let parsed = match cached.remove(&file.id) {
            // The file's version is unchanged, so the cached contents are current.
            Some((known, parsed)) if version == Some(known) => Some((parsed, Timestamp::now())),
            _ if failures >= MAX_FAILURES => None,
            _ => match host.read(&file.path) {
                // The guest moved away after the directory was listed.
                Ok(None) => continue,
                Ok(Some(text)) => Some((guests::config::parse(&file.kind, &text.text), text.at)),
                Err(error) => {
                    failures += 1;
                    builder.record_error(&file.path, &error);
                    if failures == MAX_FAILURES {
                        builder.record_problem(
                            &file.path,
                            "too many failures; skipping the other guests' files",
                        );
                    }
                    None
                }
            },
        };

        let mut config = None;
        if let Some((parsed, at)) = parsed {
            if cache.start_time.is_some()
                && let Some(version) = version
            {
                cache.configs.insert(file.id, (version, parsed.clone()));
            }
            config = builder.accept_parsed_at(&file.path, at, Ok(parsed));
        }

        here.push(Guest {
            running: running.is_running(file.id, &file.kind),
            id: file.id,
            kind: file.kind,
            config,
        });
    }
    here
}

#[cfg(test)]
mod tests;
