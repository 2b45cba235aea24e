//! Tells whether a path below `/dev` is missing. The agent's unit hides that directory, so this asks
//! sysfs and udev's record of links. It opens no device, and runs no tool of LVM or ZFS.

use std::collections::BTreeSet;

use crate::host::Host;

/// Each link is a directory here, with the devices that claim it.
const LINKS: &str = "run/udev/links";
/// The escaped `/` in the name of such a directory.
const SLASH: &str = r"\x2f";
/// The beginnings of the kernel's own device names, each with its class in sysfs.
const CLASSES: &[(&str, &str)] = &[
    ("dri/card", "drm"),
    ("dri/render", "drm"),
    ("fb", "graphics"),
    ("sd", "block"),
    ("ttyACM", "tty"),
    ("ttyUSB", "tty"),
];
/// This directory exists only while a serial adapter is plugged in.
const SERIAL: &str = "serial/by-id";

pub(crate) struct Devices<'a> {
    host: &'a Host,
    /// The directories below `/dev` in which udev has links.
    link_dirs: BTreeSet<String>,
}

impl<'a> Devices<'a> {
    pub(crate) fn read(host: &'a Host) -> Self {
        let mut link_dirs = BTreeSet::new();
        for link in host.list(LINKS).ok().flatten().unwrap_or_default() {
            if let Some((dir, _)) = link.rsplit_once(SLASH) {
                link_dirs.insert(dir.replace(SLASH, "/"));
            }
        }
        Self { host, link_dirs }
    }

    /// Returns whether a path below `/dev` is missing. Returns `false` if that cannot be told.
    pub(crate) fn is_missing(&self, path: &str) -> bool {
        let path = path.trim_end_matches('/');
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        if path.starts_with(SERIAL) && !self.link_dirs.contains(SERIAL) {
            return !self.link_dirs.is_empty();
        }

        for (start, class) in CLASSES {
            if path
                .strip_prefix(start)
                .is_some_and(|rest| !rest.contains('/'))
            {
                // A udev rule can give a link such a name, too.
                return self.host.exists(&format!("sys/class/{class}"))
                    && !self.host.exists(&format!("sys/class/{class}/{name}"))
                    && self.lacks_link(path);
            }
        }

        self.link_dirs.contains(dir) && !self.link_dirs.contains(path) && self.lacks_link(path)
    }

    /// Returns whether no device claims this path as a udev link. Returns `false` if that is
    /// unknown.
    fn lacks_link(&self, path: &str) -> bool {
        let name = path.replace('\\', r"\x5c").replace('/', SLASH);
        let Ok(claims) = self.host.list(&format!("{LINKS}/{name}")) else {
            return false;
        };

        // The directory can outlive its last device, and hold a lock file.
        claims.iter().flatten().all(|claim| claim.starts_with('.'))
    }
}
