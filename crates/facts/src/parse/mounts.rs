//! Parses `/proc/mounts` (proc(5)). If a mount point has several mounts, the last one is visible.
//! Also parses fstab(5), which has the same columns.

use core::net::IpAddr;
use std::path::Path;

use crate::system::boot::{FileSystem, RequiredMount};
use crate::system::units::NETWORK_FILE_SYSTEMS;
use crate::text::{Parsed, Unreadable, lines};

/// A line of the mount table, or of `/etc/fstab`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount<'a> {
    pub source: String,
    /// Without a final slash, unless it is `/`.
    pub place: String,
    pub kind: &'a str,
    options: &'a str,
}

impl Mount<'_> {
    fn has_option(&self, wanted: &str) -> bool {
        self.options.split(',').any(|option| option == wanted)
    }

    /// Whether this entry of `/etc/fstab` is mounted without anybody's asking.
    pub fn is_automatic(&self) -> bool {
        !self.has_option("noauto") || self.has_option("x-systemd.automount")
    }

    /// Whether a failure of this entry of `/etc/fstab` ends in emergency mode (`parse_fstab_one`
    /// and `add_mount` in fstab-generator.c, systemd 257). The boot goes on without swap or a file
    /// server, after a delay.
    pub fn stops_boot(&self) -> bool {
        let is_remote = NETWORK_FILE_SYSTEMS.contains(&self.kind.trim_start_matches("fuse."));
        self.kind != "swap" && !is_remote && !self.options.split(',').any(makes_optional)
    }

    /// Returns the path of its block device below `/dev`, if it has one.
    pub fn device(&self) -> Option<String> {
        device_path(&self.source).filter(|_| !self.has_option("bind") && !self.has_option("rbind"))
    }

    pub fn holds(&self, path: &str) -> bool {
        Path::new(path).starts_with(&self.place)
    }
}

pub fn entries(text: &str) -> impl Iterator<Item = Mount<'_>> {
    text.lines().filter_map(entry)
}

fn entry(line: &str) -> Option<Mount<'_>> {
    let mut words = line.split_ascii_whitespace();
    let (source, place) = (words.next()?, words.next()?);
    if source.starts_with('#') || !place.starts_with('/') {
        return None;
    }

    Some(Mount {
        source: source.replace(r"\040", " "),
        place: format!("/{}", place.trim_matches('/').replace(r"\040", " ")),
        kind: words.next().unwrap_or_default(),
        options: words.next().unwrap_or_default(),
    })
}

/// Returns the mount that holds `path`: the longest above it, and of those the last. Symbolic links
/// are not followed.
pub fn holder<'a>(table: &'a str, path: &str) -> Option<Mount<'a>> {
    let above = entries(table).filter(|mount| mount.holds(path));
    above.max_by_key(|mount| mount.place.len())
}

/// Returns the entries of `/etc/fstab` whose block device `local-fs.target` requires.
pub fn required(fstab: &str) -> Vec<RequiredMount> {
    let mut all = Vec::new();
    for mount in entries(fstab) {
        if mount.stops_boot()
            && let Some(device) = mount.device()
        {
            all.push(RequiredMount {
                device,
                mount_point: mount.place,
            });
        }
    }
    all
}

/// Whether the boot does not wait for a mount with this option.
fn makes_optional(option: &str) -> bool {
    // These two replace the dependency of local-fs.target.
    let is_of_unit =
        option.starts_with("x-systemd.wanted-by=") || option.starts_with("x-systemd.required-by=");
    is_of_unit
        || matches!(
            option,
            "nofail" | "noauto" | "_netdev" | "x-systemd.automount"
        )
}

/// Returns the path below `/dev` that systemd waits for.
fn device_path(source: &str) -> Option<String> {
    if let Some(path) = source.strip_prefix("/dev/") {
        let parts = path.split('/').filter(|part| !part.is_empty());
        return Some(Vec::from_iter(parts).join("/"));
    }

    let (tag, value) = source.split_once('=')?;
    let mut path = format!("disk/by-{}/", tag.to_ascii_lowercase());
    for sign in value.trim_matches(['"', '\'']).chars() {
        if sign.is_ascii_alphanumeric() || !sign.is_ascii() || "#+-.:=@_".contains(sign) {
            path.push(sign);
        } else {
            path.push_str(&format!(r"\x{:02x}", u32::from(sign)));
        }
    }
    matches!(tag, "UUID" | "LABEL" | "PARTUUID" | "PARTLABEL").then_some(path)
}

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
                // Since Linux 6.15, ext4 shows `emergency_ro` beside `rw` after an error.
                read_only: options
                    .split(',')
                    .any(|option| matches!(option, "ro" | "emergency_ro")),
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

/// Returns the address of the NFS or CIFS server that holds `path`. Symbolic links are not followed.
pub fn server_of(text: &str, path: &str) -> Option<IpAddr> {
    let Mount { kind, options, .. } = holder(text, path)?;
    if !matches!(kind, "nfs" | "nfs4" | "cifs" | "smb3") {
        return None;
    }

    let address = options
        .split(',')
        .find_map(|option| option.strip_prefix("addr="))?;
    address.parse().ok()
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
        for (options, is_read_only) in [
            ("ro,relatime,errors=remount-ro", true),
            ("rw,relatime,errors=remount-ro,emergency_ro", true),
            ("rw,relatime,errors=remount-ro", false),
        ] {
            let text = format!("/dev/mapper/pve-root / ext4 {options} 0 0\n");
            assert_eq!(
                parse(&text, &["/"]).unwrap().value[0].read_only,
                is_read_only
            );
        }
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

    #[test]
    fn server_is_that_of_the_innermost_mount() {
        let text = "/dev/a / ext4 rw 0 0\nsystemd-1 /mnt/a autofs rw 0 0\n\
                    nas:/x /mnt/a nfs4 rw,clientaddr=10.0.0.2,addr=10.0.0.1 0 0\n\
                    /dev/b /mnt/a/disk ext4 rw 0 0\n\
                    //nas/x /mnt/b\\040c cifs rw,addr=fd00:0000:0000:0000:0000:0000:0000:0001 0 0\n";
        let server = |path| server_of(text, path).map_or(String::new(), |it| it.to_string());
        assert_eq!(server("/mnt/a"), "10.0.0.1");
        assert_eq!(server("/mnt/a/images/"), "10.0.0.1");
        assert_eq!(server("/mnt/b c"), "fd00::1");
        assert_eq!(server("/mnt/a/disk"), "");
        assert_eq!(server("/mnt/ab"), "");
    }
}
