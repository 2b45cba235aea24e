//! Finds the ISO images, snippets and host paths that were deleted while their guest runs.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use facts::guests::{Guest, StartFile};
use facts::parse;
use facts::storage::{StorageConfig, StorageKind};

use crate::host::Host;
use crate::source::storage;

/// A file that cannot be checked is not a problem of the reading: a dead file server must not make
/// the guests unknown.
pub(super) fn mark_missing(host: &Host, guests: &mut [Guest]) {
    let storages = LazyCell::new(|| {
        let text = host.read(storage::CONFIG).ok().flatten();
        let parsed = text.and_then(|it| parse::storage::parse(&it.text).ok());
        parsed.map(|it| it.value).unwrap_or_default()
    });
    let mut checked: BTreeMap<String, bool> = BTreeMap::new();
    let running = guests.iter_mut().filter(|it| it.running != Some(false));
    let configs = running.filter_map(|it| it.config.as_mut());
    for file in configs.flat_map(|it| &mut it.files) {
        let check = || is_missing(host, &storages, file) == Some(true);
        let found = *checked.entry(file.name.clone()).or_insert_with(check);
        file.is_missing = found;
    }
}

fn is_missing(host: &Host, storages: &[StorageConfig], file: &StartFile) -> Option<bool> {
    let Some((id, volume)) = file.volume() else {
        let path = Some(&file.name).filter(|it| it.starts_with('/'))?;
        return host.is_missing(path);
    };
    let storage = storages.iter().find(|it| it.id == id && !it.disabled)?;
    let (content, name) = volume.split_once('/')?;
    let own = storage.content_dirs.iter().find(|(it, _)| it == content);
    let dir = match (own, content) {
        // Another vendor's plugin can have its own layout.
        _ if matches!(storage.kind, StorageKind::Other(_)) => return None,
        (Some((_, dir)), _) => dir.as_str(),
        (None, "iso") => "template/iso",
        (None, _) => content,
    };
    let dir = format!("{}/{dir}", storage.path.as_ref()?);
    // Without the directory, the storage is not mounted.
    Some(host.is_missing(&format!("{dir}/{name}"))? && !host.is_missing(&dir)?)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::time::Duration;

    use facts::guests::GuestKind;

    use super::*;
    use crate::host::Timeouts;

    #[test]
    fn file_is_missing_only_if_its_place_can_be_seen() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path().canonicalize().unwrap();
        for dir in [
            "etc/pve",
            "vz/template/iso",
            "vz/snippets",
            "vz/cd",
            "nas",
            "tmp",
        ] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        let storages = "dir: local\n\tpath /vz\n\nnfs: nas\n\tpath /nas\n\n\
                        dir: own\n\tpath /vz\n\tcontent-dirs iso=cd\n";
        for (path, text) in [
            (storage::CONFIG, storages),
            ("etc/pve/.version", "{}"),
            ("vz/template/iso/a.iso", ""),
            ("vz/cd/b.iso", ""),
        ] {
            fs::write(root.join(path), text).unwrap();
        }
        symlink("../../../tmp/c.iso", root.join("vz/template/iso/c.iso")).unwrap();
        let host = Host::live_below(&root, &Timeouts::new(Duration::from_secs(60)));
        for (line, expected) in [
            ("ide2: local:iso/a.iso", false),
            ("ide2: local:iso/b.iso", true),
            ("ide2: local:iso/c.iso", false),
            ("ide2: own:iso/a.iso", true),
            ("ide2: own:iso/b.iso", false),
            ("ide2: nas:iso/a.iso", false),
            ("hookscript: local:snippets/hook.pl", true),
            ("mp0: /vz/cd,mp=/cd", false),
            ("mp0: /vz/old/cd,mp=/cd", true),
            ("mp0: /tmp/anna,mp=/anna", false),
        ] {
            let kind = GuestKind::Machine;
            let config = Some(parse::guests::config::parse(&kind, line).value);
            let mut guests = [Guest {
                id: 100,
                kind,
                running: Some(true),
                config,
            }];
            mark_missing(&host, &mut guests);
            let files = &guests[0].config.as_ref().unwrap().files;
            assert_eq!(files[0].is_missing, expected, "{line}");
        }
    }
}
