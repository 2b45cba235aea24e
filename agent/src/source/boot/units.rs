//! Loads the unit files that systemd reads at the next boot.
//!
//! The running systemd knows the files only as of its last reload, so they are read from disk. One
//! unit is spread over a search path, a template, aliases, drop-ins and directories of links. This
//! puts them together by the rules of systemd.unit(5).

use std::collections::BTreeMap;

use facts::name::without_domain;
use facts::parse::{mounts, unit_file};
use facts::system::units::{Unit, UnitFile, Units, WATCHED};

use super::files::{Files, file_name};
use crate::source::reading_builder::{NotRead, ReadingBuilder};

/// systemd's search path. `/run/systemd/system` is left out, because a reboot empties it. The
/// generators are assumed to write the same again.
const DIRS: &[&str] = &[
    "etc/systemd/system.control",
    "run/systemd/generator.early",
    "etc/systemd/system",
    "run/systemd/generator",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "run/systemd/generator.late",
];
const DEFAULT_TARGET: &str = "default.target";
const MASK: &str = "/dev/null";
/// The limit of units in one boot. A stock node has about 250.
const MAX_UNITS: usize = 5_000;
const MAX_ALIAS_STEPS: usize = 8;

/// Predicts which of the watched units the next boot starts. Returns `None` if systemd is not
/// installed.
pub(super) fn read(files: &mut Files<'_>, mount_table: &str) -> Result<Option<Units>, NotRead> {
    let index = Index::read(files)?;
    if !index.entries.contains_key(DEFAULT_TARGET) {
        return Ok(None);
    }

    let names = watched_names(files, &index)?;
    let watched = Vec::from_iter(names.iter().map(|name| index.resolve_alias(name)));
    let target = index.resolve_alias(DEFAULT_TARGET);

    let mut queue = [watched.as_slice(), std::slice::from_ref(&target)].concat();
    let mut units = BTreeMap::new();
    while let Some(name) = queue.pop() {
        if units.contains_key(&name) {
            continue;
        }
        if units.len() == MAX_UNITS {
            let why = format!("the boot has more than {MAX_UNITS} units");
            files.builder.record_problem(DEFAULT_TARGET, why);
            return Err(NotRead);
        }

        let unit = if watched.contains(&name) || name == target {
            index.load(files, &name)?
        } else {
            // A unit that is linked from a home directory must not make every verdict UNKNOWN.
            let (host, builder) = (files.host, &mut ReadingBuilder::default());
            let unit = index.load(&mut Files { host, builder }, &name);
            unit.unwrap_or(Unit::Unread)
        };
        // ZFS, the initrd and scripts mount without a unit file. Nothing else could start such a unit.
        let unit = match unit {
            Unit::NotFound if is_mounted(&name, mount_table) => Unit::Loaded(Box::new(UnitFile {
                no_default_dependencies: true,
                ..UnitFile::default()
            })),
            unit => unit,
        };
        if let Unit::Loaded(file) = &unit {
            queue.extend(file.wants.iter().chain(&file.requires).cloned());
        }
        units.insert(name, unit);
    }

    let watched = Vec::from_iter(names.into_iter().zip(watched));
    Ok(Some(Units::predict(&units, &target, &watched)))
}

fn is_mounted(unit: &str, mount_table: &str) -> bool {
    let Some(name) = unit.strip_suffix(".mount") else {
        return false;
    };

    name == "-" || mounts::entries(mount_table).any(|mount| unit_name_of(&mount.place) == name)
}

/// Returns a path as `systemd-escape --path` does.
fn unit_name_of(path: &str) -> String {
    let mut name = String::new();
    for byte in path.trim_matches('/').bytes() {
        match byte {
            b'/' => name.push('-'),
            b'.' if !name.is_empty() => name.push('.'),
            b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b':' | b'_' => name.push(byte.into()),
            _ => name.push_str(&format!(r"\x{byte:02x}")),
        }
    }
    name
}

/// Returns [`WATCHED`], and this node's units of Ceph.
fn watched_names(files: &mut Files<'_>, index: &Index) -> Result<Vec<String>, NotRead> {
    let mut names = Vec::from_iter(WATCHED.iter().map(|name| (*name).to_owned()));

    let host_name = files.first_line("proc/sys/kernel/hostname")?;
    if let Some(node) = host_name.as_deref().map(without_domain) {
        names.push(format!("ceph-mon@{node}.service"));
    }

    // OSDs are enabled at run time, so only a mask leaves a trace here.
    for name in index.entries.keys() {
        let is_osd = name.starts_with("ceph-osd@") && name.ends_with(".service");
        if is_osd || matches!(name.as_str(), "ceph.target" | "ceph-osd.target") {
            names.push(name.clone());
        }
    }
    Ok(names)
}

/// The content of the search path.
struct Index {
    /// The paths of each name, the one that takes precedence first.
    entries: BTreeMap<String, Vec<String>>,
    /// The names that are links to other units.
    aliases: BTreeMap<String, String>,
}

/// Splits `getty@tty1.service` into `getty@.service` and `tty1`.
fn template_of(name: &str) -> Option<(String, &str)> {
    let (prefix, rest) = name.split_once('@')?;
    let (instance, kind) = rest.rsplit_once('.')?;
    Some((format!("{prefix}@.{kind}"), instance))
}

impl Index {
    fn read(files: &mut Files<'_>) -> Result<Self, NotRead> {
        let mut entries: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for dir in DIRS {
            for name in files.list_dir(dir)? {
                let path = format!("{dir}/{name}");
                entries.entry(name).or_default().push(path);
            }
        }

        let mut aliases = BTreeMap::new();
        for (name, paths) in &entries {
            let Some(path) = paths.first() else {
                continue;
            };
            let target = files.link_target(path)?.unwrap_or_default();
            let other = file_name(&target);
            if other != name && !other.contains("@.") && entries.contains_key(other) {
                aliases.insert(name.clone(), other.to_owned());
            }
        }
        Ok(Self { entries, aliases })
    }

    fn resolve_alias(&self, name: &str) -> String {
        let steps =
            std::iter::successors(Some(name), |alias| Some(self.aliases.get(*alias)?.as_str()));
        let last = steps.take(MAX_ALIAS_STEPS).last();
        last.unwrap_or(name).to_owned()
    }

    /// Loads a unit as systemd would: with its template, its drop-ins, and the links in its
    /// `.wants` and `.requires` directories.
    fn load(&self, files: &mut Files<'_>, name: &str) -> Result<Unit, NotRead> {
        let (template, instance) = template_of(name).unwrap_or_default();
        let mut names = vec![name, template.as_str()];
        let Some(path) = names
            .iter()
            .find_map(|name| self.entries.get(*name)?.first())
        else {
            return Ok(Unit::NotFound);
        };
        let text = match files.text(path)? {
            None => return Ok(Unit::NotFound),
            // A link to /dev/null reads as empty, too.
            Some(text) if text.is_empty() => return Ok(Unit::Masked),
            Some(text) => text,
        };

        for (alias, target) in &self.aliases {
            if target == name {
                names.push(alias.as_str());
            }
        }
        // `service.d` applies to all services.
        names.extend(name.rsplit('.').next());

        let drop_ins = self.paths_in_unit_dirs(files, &names, "d")?;
        let wants = self.paths_in_unit_dirs(files, &names, "wants")?;
        let upholds = self.paths_in_unit_dirs(files, &names, "upholds")?;
        let requires = self.paths_in_unit_dirs(files, &names, "requires")?;

        let mut file = UnitFile::default();
        unit_file::apply(&mut file, &text.replace("%i", instance));
        for path in drop_ins.values().filter(|path| path.ends_with(".conf")) {
            let text = files.text(path)?.unwrap_or_default();
            unit_file::apply(&mut file, &text.replace("%i", instance));
        }
        file.wants.extend(enabled_units(files, wants)?);
        file.wants.extend(enabled_units(files, upholds)?);
        file.requires.extend(enabled_units(files, requires)?);

        let lists = [
            &mut file.wants,
            &mut file.requires,
            &mut file.after,
            &mut file.before,
        ];
        for other in lists.into_iter().flatten() {
            *other = self.resolve_alias(other);
        }
        Ok(Unit::Loaded(Box::new(file)))
    }

    /// Returns the paths in all directories `NAME.ENDING` of the search path, by file name.
    fn paths_in_unit_dirs(
        &self,
        files: &mut Files<'_>,
        names: &[&str],
        ending: &str,
    ) -> Result<BTreeMap<String, String>, NotRead> {
        let mut dirs: Vec<&String> = Vec::new();
        for name in names {
            if let Some(paths) = self.entries.get(&format!("{name}.{ending}")) {
                dirs.extend(paths);
            }
        }
        files.merged_paths(&dirs)
    }
}

/// Returns the names in a `.wants` or `.requires` directory that count: links that are no masks.
fn enabled_units(
    files: &mut Files<'_>,
    links: BTreeMap<String, String>,
) -> Result<Vec<String>, NotRead> {
    let mut names = Vec::new();
    for (name, path) in links {
        if files
            .link_target(&path)?
            .is_some_and(|target| target != MASK)
        {
            names.push(name);
        }
    }
    Ok(names)
}
