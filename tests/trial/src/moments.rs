//! Recordings of one moment each, without a truth: the clusters that the unit tests constructed.
//!
//! They cover what no trial can build, and only serve to compare two builds. `moments.tar.xz` has a
//! file for each, which is named after its test.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use tempfile::TempDir;
use xtask::shell;

use crate::plan::crate_path;

pub(crate) struct Moments {
    /// The recordings by name.
    pub(crate) files: BTreeMap<String, PathBuf>,
    _directory: TempDir,
}

impl Moments {
    pub(crate) fn unpack() -> Result<Self> {
        let directory = TempDir::new()?;
        shell::run(
            Command::new("tar")
                .arg("-xf")
                .arg(crate_path("moments.tar.xz"))
                .current_dir(&directory),
        )?;

        let mut files = BTreeMap::new();
        for file in fs::read_dir(&directory)? {
            let path = file?.path();
            let name = path.file_stem().unwrap_or_default().display().to_string();
            files.insert(name, path);
        }
        Ok(Self {
            files,
            _directory: directory,
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_tests::collector_binary;

    use super::*;
    use crate::replay::Replay;

    /// Notices a change of the format that forgot them. A comparison reads them all.
    #[test]
    fn sample_can_be_replayed() {
        let (moments, collector) = (Moments::unpack().unwrap(), collector_binary().unwrap());
        let mut faults = 0;
        for (name, file) in moments.files.iter().step_by(25) {
            let replay = Replay::run(&collector, &fs::read_to_string(file).unwrap()).expect(name);
            assert!(!replay.verdicts.is_empty(), "{name}");
            faults += replay.last_faults.len();
        }
        assert!(faults > 0);
    }
}
