//! Looks for the volumes that the guests of another node expect to find on this one.

use facts::name::NodeName;
use facts::parse::guests;
use facts::proxmox::guests::{Guest, GuestConfig, GuestKind, GuestList};
use facts::proxmox::storage::StorageConfig;

use super::{LIST, MAX_GUESTS, start_files};
use crate::host::Host;
use crate::source::proxmox::storage;
use crate::source::reading_builder::ReadingBuilder;

/// Returns the volumes and paths of the node's guests that are certainly missing here.
pub(crate) fn missing_for(
    host: &Host,
    node: &NodeName,
    builder: &mut ReadingBuilder,
) -> Vec<String> {
    let list = builder.parse_file(host, LIST, guests::parse_list);
    let GuestList { guests: listed, .. } = list.ok().flatten().unwrap_or_default();
    let storages = storage::read_configs(host).unwrap_or_default();

    let mut arriving = Vec::new();
    let theirs = listed.into_iter().filter(|(_, guest)| guest.node == *node);
    for (id, guest) in theirs.take(MAX_GUESTS) {
        let dir = match guest.kind {
            GuestKind::Container => "lxc",
            _ => "qemu-server",
        };
        let path = format!("etc/pve/nodes/{node}/{dir}/{id}.conf");
        let Some(file) = builder.or_record_error(&path, host.read(&path)) else {
            continue;
        };

        let mut current = guests::config::parse(&guest.kind, &file.text).value;
        let pending = current.pending.take().map(|pending| *pending);
        for mut config in [current].into_iter().chain(pending) {
            remove_copied_disks(&mut config, &storages);
            arriving.push(Guest {
                id,
                kind: guest.kind.clone(),
                running: None,
                config: Some(config),
            });
        }
    }

    start_files::mark_missing(host, &mut arriving);
    let files = arriving
        .into_iter()
        .flat_map(|guest| guest.config)
        .flat_map(|config| config.files);
    files
        .filter(|file| file.is_missing)
        .map(|file| file.name)
        .collect()
}

/// A migration takes the disks on local storage along.
fn remove_copied_disks(config: &mut GuestConfig, storages: &[StorageConfig]) {
    for disk in config.disks.iter().filter(|disk| !disk.cdrom) {
        let storage = storages
            .iter()
            .find(|storage| Some(&storage.id) == disk.storage.as_ref());
        if storage.is_some_and(|storage| storage.is_shared() == Some(false)) {
            config.files.retain(|file| file.slot != disk.slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::*;
    use crate::host::Timeouts;

    #[test]
    fn finds_what_no_migration_copies() {
        let config = "scsi0: nas:100/here.raw\nscsi1: nas:100/gone.raw\nscsi2: local:100/copied.raw\n\
            hookscript: local:snippets/hook\n[PENDING]\nscsi3: nas:100/next.raw\n";
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path().canonicalize().unwrap();
        for (path, text) in [
            ("etc/pve/.version", "{}"),
            (
                LIST,
                r#"{"version":1,"ids":{"100":{"node":"b","type":"qemu","version":1}}}"#,
            ),
            (storage::CONFIG, "dir: nas\n\tpath /nas\n\tshared 1\n"),
            ("etc/pve/nodes/b/qemu-server/100.conf", config),
            ("nas/images/100/here.raw", ""),
            ("var/lib/vz/images/other", ""),
            ("var/lib/vz/snippets/other", ""),
        ] {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        let host = Host::live_below(&root, &Timeouts::new(Duration::from_secs(60)));
        let missing = |node| {
            let node = NodeName::new(node).unwrap();
            let names = missing_for(&host, &node, &mut ReadingBuilder::default());
            Vec::from_iter(std::collections::BTreeSet::from_iter(names))
        };
        assert_eq!(
            missing("b"),
            [
                "local:snippets/hook",
                "nas:100/gone.raw",
                "nas:100/next.raw"
            ]
        );
        assert!(missing("c").is_empty());
    }
}
