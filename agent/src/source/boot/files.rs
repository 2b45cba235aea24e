//! File access for the readers of kernels and units. An unreadable file ends the reader, so that it
//! is never taken for a missing one.

use std::collections::BTreeMap;

use crate::host::Host;
use crate::source::reading_builder::{NotRead, ReadingBuilder};

/// udev's record of the links in `/dev`. Each is a directory with the devices that claim it.
const DEVICE_LINKS: &str = "run/udev/links";

pub(super) struct Files<'a> {
    pub(super) host: &'a Host,
    pub(super) builder: &'a mut ReadingBuilder,
}

impl Files<'_> {
    pub(super) fn text(&mut self, path: &str) -> Result<Option<String>, NotRead> {
        let text = self.builder.or_not_read(path, self.host.read(path))?;
        Ok(text.map(|text| text.text))
    }

    /// Returns the first line, unless it is empty.
    pub(super) fn first_line(&mut self, path: &str) -> Result<Option<String>, NotRead> {
        let text = self.text(path)?.unwrap_or_default();
        let line = text.lines().next().map(str::trim);
        Ok(line.filter(|line| !line.is_empty()).map(str::to_owned))
    }

    pub(super) fn list_dir(&mut self, dir: &str) -> Result<Vec<String>, NotRead> {
        let names = self.builder.or_not_read(dir, self.host.list(dir))?;
        Ok(names.unwrap_or_default())
    }

    pub(super) fn size(&mut self, path: &str) -> Result<Option<u64>, NotRead> {
        self.builder.or_not_read(path, self.host.size(path))
    }

    pub(super) fn link_target(&mut self, path: &str) -> Result<Option<String>, NotRead> {
        self.builder.or_not_read(path, self.host.link_target(path))
    }

    /// Returns whether a block device has this path below `/dev`, which the agent's unit hides.
    /// Returns `None` if udev lists no file systems.
    pub(super) fn has_device(&mut self, path: &str) -> Result<Option<bool>, NotRead> {
        let links = self.list_dir(DEVICE_LINKS)?;
        let by_uuid = udev_escape("disk/by-uuid/");
        if !links.iter().any(|link| link.starts_with(&by_uuid)) {
            return Ok(None);
        }

        // The directory can outlive its last device, and hold a lock file.
        let claims = self.list_dir(&format!("{DEVICE_LINKS}/{}", udev_escape(path)))?;
        if claims.iter().any(|claim| !claim.starts_with('.')) {
            return Ok(Some(true));
        }

        let kernel_name = path.replace('/', "!");
        let devices = self.list_dir("sys/class/block")?;
        Ok(Some(devices.contains(&kernel_name)))
    }

    /// Returns the paths in `dirs` by file name. An earlier directory hides the later ones.
    pub(super) fn merged_paths(
        &mut self,
        dirs: &[impl AsRef<str>],
    ) -> Result<BTreeMap<String, String>, NotRead> {
        let mut paths = BTreeMap::new();
        for dir in dirs.iter().rev().map(AsRef::as_ref) {
            for name in self.list_dir(dir)? {
                let path = format!("{dir}/{name}");
                paths.insert(name, path);
            }
        }
        Ok(paths)
    }

    /// Returns the texts of the [`Self::merged_paths`] files with this ending.
    pub(super) fn merged_texts(
        &mut self,
        dirs: &[&str],
        ending: &str,
    ) -> Result<Vec<String>, NotRead> {
        let mut texts = Vec::new();
        for path in self.merged_paths(dirs)?.values() {
            if path.ends_with(ending) {
                texts.extend(self.text(path)?);
            }
        }
        Ok(texts)
    }
}

/// Returns the name under which udev records a path below `/dev`.
fn udev_escape(path: &str) -> String {
    path.replace('\\', r"\x5c").replace('/', r"\x2f")
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
