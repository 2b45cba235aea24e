//! Finds Quorate's packages: files on this node, or the apt repository that this node uses.

use std::fs;
use std::path::{Path, PathBuf};

use super::machine::{Machine, SetupError};
use crate::ssh::Shell;

/// The file that adds Quorate's repository to apt.
pub(super) const SOURCES: &str = "/etc/apt/sources.list.d/quorate.sources";

/// Where packages come from. With both, the files are installed and the repository brings upgrades.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// A directory, and the names of its files.
    pub(super) files: Option<(PathBuf, Vec<String>)>,
    /// The content of [`SOURCES`].
    pub(super) repository: Option<Vec<u8>>,
    /// The newest version that it offers. Empty if there is none.
    pub(crate) version: String,
}

impl Source {
    /// Uses the `named` directory, or else the release archive that this program runs from, or else
    /// this node's repository.
    pub(crate) fn find(named: Option<&Path>) -> Result<Self, SetupError> {
        let own = std::env::current_exe().unwrap_or_default();
        let beside = own.with_file_name("packages");

        let (dir, sources) = match named {
            Some(dir) => (Some(dir), None),
            None if beside.is_dir() => {
                (Some(&*beside), Some(own.with_file_name("quorate.sources")))
            }
            None => (None, Some(PathBuf::from(SOURCES))),
        };

        let sources = sources.filter(|file| file.exists());
        let files = dir.map(list_directory).transpose()?;
        Ok(Self {
            version: newest_version(files.as_ref().map(|(_, names)| names.as_slice())),
            files,
            repository: sources.as_deref().map(read_file).transpose()?,
        })
    }

    /// Returns the files of these packages, or `None` if they come from the repository.
    pub(super) fn files_of(
        &self,
        packages: &[&str],
        architecture: &str,
    ) -> Result<Option<Vec<PathBuf>>, SetupError> {
        let Some((dir, names)) = &self.files else {
            return match self.repository {
                Some(_) => Ok(None),
                None => Err(SetupError::NoSource),
            };
        };

        let mut files = Vec::new();
        for package in packages {
            let version = if self.version.is_empty() {
                "*"
            } else {
                &self.version
            };
            let name = format!("{package}_{version}_{architecture}.deb");
            if !names.contains(&name) {
                let dir = dir.clone();
                return Err(SetupError::NoPackage { dir, name });
            }
            files.push(dir.join(name));
        }
        Ok(Some(files))
    }
}

/// Returns the newest version of Quorate among the `files`, or else in apt's lists.
fn newest_version(files: Option<&[String]>) -> String {
    let here = Machine::new(String::new(), Shell::Local);
    let Some(files) = files else {
        let candidate = r"apt-cache policy quorate | sed -n 's/^ *Candidate: \([0-9]\)/\1/p'";
        return here
            .run(candidate, &[])
            .unwrap_or_default()
            .trim()
            .to_owned();
    };

    let mut newest = "";
    for name in files {
        if let [
            "quorate" | "quorate-agent" | "quorate-collector",
            version,
            _,
        ] = *Vec::from_iter(name.split('_'))
            && here
                .run(
                    r#"dpkg --compare-versions "$1" gt "$2""#,
                    &[version, newest],
                )
                .is_ok()
        {
            newest = version;
        }
    }
    newest.to_owned()
}

fn list_directory(dir: &Path) -> Result<(PathBuf, Vec<String>), SetupError> {
    let unreadable = |source| SetupError::Read {
        path: dir.to_owned(),
        source,
    };
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        names.push(name.to_string_lossy().into_owned());
    }
    Ok((dir.to_owned(), names))
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, SetupError> {
    fs::read(path).map_err(|source| SetupError::Read {
        path: path.to_owned(),
        source,
    })
}
