//! Parses `/proc/mounts` (proc(5)). If a mount point has several mounts, the last one is visible.

use crate::boot::FileSystem;
use crate::text::{Parsed, Unreadable, lines};

/// Returns the file systems at `mount_points`, in that order. Fails if nothing is mounted at `/`.
pub fn parse(text: &str, mount_points: &[&str]) -> Result<Parsed<Vec<FileSystem>>, Unreadable> {
    let mut found: Vec<Option<FileSystem>> = vec![None; mount_points.len()];
    let mut has_root = false;
    for line in lines(text) {
        let mut words = line.text.split_ascii_whitespace();
        let (Some(device), Some(place), Some(kind), Some(options)) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            continue;
        };
        has_root |= place == "/";
        let wanted = mount_points.iter().position(|wanted| *wanted == place);
        // Skip placeholder mounts. The real file system has its own line once it is mounted.
        if kind == "autofs" || kind == "rootfs" {
            continue;
        }
        if let Some(slot) = wanted.and_then(|at| found.get_mut(at)) {
            *slot = Some(FileSystem {
                mount_point: place.to_owned(),
                device: device.to_owned(),
                kind: kind.to_owned(),
                read_only: options.split(',').any(|option| option == "ro"),
                ..FileSystem::default()
            });
        }
    }
    if has_root {
        Ok(Parsed::whole(found.into_iter().flatten().collect()))
    } else {
        Err(Unreadable::foreign(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PVE: &str = include_str!("../../fixtures/mounts/written-pve9-lvm");
    const LAB: &str = include_str!("../../fixtures/mounts/lab-6.12");

    #[test]
    fn finds_root_and_boot_partition() {
        let read = parse(PVE, &["/", "/boot", "/boot/efi"]).unwrap().value;
        let actual: Vec<_> = read
            .iter()
            .map(|fs| (fs.mount_point.as_str(), fs.kind.as_str(), fs.read_only))
            .collect();
        assert_eq!(actual, [("/", "ext4", false), ("/boot/efi", "vfat", false)]);
        assert_eq!(parse(LAB, &["/"]).unwrap().value.len(), 1);
    }

    #[test]
    fn detects_read_only_root() {
        let text = "/dev/mapper/pve-root / ext4 ro,relatime,errors=remount-ro 0 0\n";
        assert!(parse(text, &["/"]).unwrap().value[0].read_only);
    }

    #[test]
    fn last_mount_on_a_point_wins() {
        let text = "rootfs / rootfs rw 0 0\n/dev/a / ext4 ro 0 0\nsystemd-1 /boot/efi autofs rw 0 0\n\
                    /dev/b / xfs rw,errors=ro 0 0\n";
        let read = parse(text, &["/", "/boot/efi"]).unwrap().value;
        assert_eq!(read.len(), 1);
        assert_eq!(
            (read[0].device.as_str(), read[0].read_only),
            ("/dev/b", false)
        );
    }

    #[test]
    fn missing_root_is_an_error() {
        assert!(parse("<html>\n", &["/"]).is_err());
        assert!(parse("", &["/"]).is_err());
    }
}
