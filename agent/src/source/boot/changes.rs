//! Finds what has changed since this boot, among the things that the next one rests on.
//!
//! The node has booted once, and that proves the files as they were then. The agent notes their
//! settings at its first start in each boot. If it came later, it can only go by the change times.
//! Only hashes are kept, and only names and times leave the node.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use facts::name::IfaceName;
use facts::network::bridge::fnv1a;
use facts::parse::boot_settings::Risk;
use facts::parse::dpkg_status;
use facts::system::boot::{ChangedFile, FileChange, Initrd, SinceBoot};
use facts::system::kernel::Kernels;
use jiff::{SignedDuration, Timestamp};
use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};

use super::initrd;
use super::inputs::{self, Input, changed_at};
use crate::host::Host;
use crate::host::state_file::StateFile;
use crate::process::lock::locked;

/// Appears when people can log in. The boot's own services write some files before that.
const LOGINS_ALLOWED: &str = "run/systemd/units/invocation:systemd-user-sessions.service";
const LONGEST_BOOT: SignedDuration = SignedDuration::from_mins(10);
const MAX_CHANGED_FILES: usize = 32;

static MEMORY: Mutex<Memory> = Mutex::new(Memory {
    baseline: None,
    save_in: None,
});

struct Memory {
    baseline: Option<Baseline>,
    save_in: Option<PathBuf>,
}

/// The files as this boot found them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Baseline {
    boot_id: String,
    /// A change after this time has not been booted.
    since: Timestamp,
    /// When the initrd of this boot was built. `None` if it was replaced before the agent came.
    initrd_built_at: Option<Timestamp>,
    cards: Option<Vec<IfaceName>>,
    /// It lacks the files that were changed before the agent came.
    files: BTreeMap<String, Proven>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Proven {
    settings: BTreeSet<u32>,
    /// Those of the settings whose removal counts.
    needed: BTreeSet<u32>,
    /// Unlike the file's own time, this stays when a playbook writes the same again.
    edited_at: Option<Timestamp>,
    is_packaged: bool,
}

impl StateFile for Baseline {
    const NAME: &'static str = "booted-with.json";
}

/// Loads what the agent has noted. Only the running agent `may_save`.
pub(crate) fn open_baseline(host: &Host, state_dir: &Path, may_save: bool) {
    *locked(&MEMORY) = Memory {
        baseline: Baseline::load(host, state_dir),
        save_in: may_save.then(|| state_dir.to_owned()),
    };
}

pub(super) fn read(
    host: &Host,
    booted_at: Timestamp,
    kernels: Option<&Kernels>,
    has_esp: bool,
) -> Option<SinceBoot> {
    let boot_id = host.read("proc/sys/kernel/random/boot_id").ok()??.text;
    let inputs = inputs::read(host, kernels, has_esp);

    let mut memory = locked(&MEMORY);
    let earlier = memory.baseline.as_ref();
    if earlier.is_none_or(|baseline| baseline.boot_id != boot_id) {
        let baseline = Baseline::new(host, boot_id, booted_at, kernels, &inputs, earlier);
        if let Some(Err(error)) = memory.save_in.as_ref().map(|dir| baseline.save(host, dir)) {
            tracing::warn!("after a restart, only file times tell what has changed: {error}");
        }
        memory.baseline = Some(baseline);
    }
    let baseline = memory.baseline.clone()?;
    drop(memory);

    Some(baseline.compare(host, kernels, &inputs, has_esp))
}

fn hashes(input: &Input, is_wanted: impl Fn(Risk) -> bool) -> BTreeSet<u32> {
    let wanted = input.settings.iter().filter(|(_, risk)| is_wanted(*risk));
    wanted.map(|(text, _)| fnv1a(text.as_bytes())).collect()
}

fn initrd_path(version: &str) -> String {
    format!("boot/initrd.img-{version}")
}

impl Baseline {
    pub(super) fn new(
        host: &Host,
        boot_id: String,
        booted_at: Timestamp,
        kernels: Option<&Kernels>,
        inputs: &[Input],
        earlier: Option<&Self>,
    ) -> Self {
        // The clock can have been set since, and a container has no such unit.
        let latest = booted_at.saturating_add(LONGEST_BOOT).unwrap_or(booted_at);
        let now = Timestamp::now();
        let since = host.link_changed_at(LOGINS_ALLOWED).unwrap_or(now);
        let since = since.clamp(booted_at, latest);

        let packaged = Packaged::new(host);
        let mut files = BTreeMap::new();
        for input in inputs {
            let is_packaged = packaged.has(input);
            if input.changed_at > Some(since) && !is_packaged {
                continue;
            }

            let settings = hashes(input, |_| true);
            let same = earlier.and_then(|earlier| earlier.files.get(&input.path));
            let same = same.filter(|old| old.settings == settings);
            let proven = Proven {
                needed: hashes(input, |risk| matches!(risk, Risk::IfRemoved | Risk::Always)),
                edited_at: same.map_or(input.changed_at, |old| old.edited_at),
                is_packaged: is_packaged && !input.is_original,
                settings,
            };
            files.insert(input.path.clone(), proven);
        }

        let initrd_at = kernels.and_then(|it| changed_at(host, &initrd_path(&it.running)));
        let cards = kernels.filter(|_| now < latest).map(|it| &it.cards);
        Self {
            boot_id,
            since,
            initrd_built_at: initrd_at.filter(|at| *at <= since),
            cards: cards.map(|cards| cards.iter().map(|card| card.name.clone()).collect()),
            files,
        }
    }

    pub(super) fn compare(
        &self,
        host: &Host,
        kernels: Option<&Kernels>,
        inputs: &[Input],
        has_esp: bool,
    ) -> SinceBoot {
        let (mut initrd, mut new_initrd_at) = (Initrd::Booted, None);
        if let Some(kernels) = kernels
            && let Some(next) = kernels.next.as_ref().filter(|it| it.initrd_bytes.is_some())
        {
            let path = initrd_path(&next.version);
            let built_at = changed_at(host, &path);
            if next.version != kernels.running || built_at > Some(self.since) {
                (initrd, new_initrd_at) = (initrd::test(host, &path), built_at);
            }
        }

        let packaged = Packaged::new(host);
        let mut files = Vec::new();
        for input in inputs {
            if let Some((change, at)) = self.change_of(input, new_initrd_at)
                && !packaged.has(input)
            {
                let risky = hashes(input, |risk| risk != Risk::Never);
                files.push(ChangedFile {
                    path: format!("/{}", input.path),
                    fingerprint: risky.iter().fold(0, |all, one| all ^ one),
                    change,
                    at,
                });
            }
        }

        for (path, proven) in &self.files {
            // An ESP can be unmounted, a firewall disabled, and a package takes its files with it.
            let is_gone = !proven.needed.is_empty() && inputs.iter().all(|it| it.path != *path);
            let is_explained = || match path.starts_with("boot/efi/") {
                true => !has_esp,
                false => {
                    host.link_changed_at(path).is_some()
                        || (proven.is_packaged && !packaged.lists(path))
                }
            };
            if is_gone && !is_explained() {
                files.push(ChangedFile {
                    path: format!("/{path}"),
                    fingerprint: 0,
                    change: FileChange::Removed,
                    at: None,
                });
            }
        }
        files.truncate(MAX_CHANGED_FILES);

        SinceBoot {
            files,
            arguments: Vec::new(),
            initrd,
            cards: self.cards.clone(),
        }
    }

    /// Returns how and when a file has changed in a way that counts.
    fn change_of(
        &self,
        input: &Input,
        new_initrd_at: Option<Timestamp>,
    ) -> Option<(FileChange, Option<Timestamp>)> {
        let unknown = Proven::default();
        let proven = self.files.get(&input.path).unwrap_or(&unknown);
        let risky = hashes(input, |risk| matches!(risk, Risk::IfAdded | Risk::Always));
        let has_lost = !proven.needed.is_subset(&hashes(input, |_| true));
        if has_lost || !risky.is_subset(&proven.settings) {
            return Some((FileChange::Edited, input.changed_at));
        }

        // An edit can wait for months, until a kernel's package builds it into a new initrd.
        let has_waited =
            self.initrd_built_at? < proven.edited_at? && proven.edited_at < new_initrd_at;
        (input.is_in_initrd && has_waited && !risky.is_empty())
            .then_some((FileChange::NewInInitrd, proven.edited_at))
    }
}

/// dpkg's checksums of the configuration files, as their packages have them.
struct Packaged<'a> {
    host: &'a Host,
    /// The list has a megabyte, and is needed only after a change.
    sums: OnceCell<BTreeMap<String, String>>,
}

impl<'a> Packaged<'a> {
    fn new(host: &'a Host) -> Self {
        let sums = OnceCell::new();
        Self { host, sums }
    }

    fn sum_of(&self, path: &str) -> Option<&String> {
        let sums = self.sums.get_or_init(|| {
            let status = self.host.read("var/lib/dpkg/status").ok().flatten();
            status.map_or_else(BTreeMap::new, |it| dpkg_status::conffiles(&it.text))
        });
        sums.get(path)
    }

    fn lists(&self, path: &str) -> bool {
        self.sum_of(path).is_some()
    }

    /// Whether the file is as its package has it.
    fn has(&self, input: &Input) -> bool {
        if input.is_original {
            return true;
        }
        let (Some(sum), Ok(Some(file))) = (self.sum_of(&input.path), self.host.read(&input.path))
        else {
            return false;
        };
        let own = u128::from_be_bytes(Md5::digest(&file.text).into());
        u128::from_str_radix(sum, 16) == Ok(own)
    }
}
