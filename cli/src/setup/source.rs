//! Finds Quorate's packages: files on this node, or the apt repository that this node uses.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::machine::SetupError;

/// The file that adds Quorate's repository to apt.
pub(super) const SOURCES: &str = "/etc/apt/sources.list.d/quorate.sources";

/// Where packages come from. With both, the files are installed and the repository brings upgrades.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// A directory, and the names of its files.
    pub(super) files: Option<(PathBuf, Vec<String>)>,
    /// The content of [`SOURCES`].
    pub(super) repository: Option<Vec<u8>>,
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
        Ok(Self {
            files: dir.map(list_directory).transpose()?,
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
            files.push(find_package(dir, names, package, architecture)?);
        }
        Ok(Some(files))
    }
}

/// Picks a package's file from the `names` in `dir`. Of several, it takes that of this version.
fn find_package(
    dir: &Path,
    names: &[String],
    package: &str,
    architecture: &str,
) -> Result<PathBuf, SetupError> {
    let (start, end) = (format!("{package}_"), format!("_{architecture}.deb"));
    let own = format!("{start}{}{end}", env!("CARGO_PKG_VERSION"));

    let mut found: Vec<&String> = names.iter().collect();
    found.retain(|name| name.starts_with(&start) && name.ends_with(&end));
    match found.as_slice() {
        [only] => Ok(dir.join(only)),
        _ if names.contains(&own) => Ok(dir.join(own)),
        _ => Err(SetupError::NoPackage {
            dir: dir.to_owned(),
            pattern: format!("{start}*{end}"),
            found: found.len(),
        }),
    }
}

fn list_directory(dir: &Path) -> Result<(PathBuf, Vec<String>), SetupError> {
    let path = dir.to_owned();
    match file_names(dir) {
        Ok(names) => Ok((path, names)),
        Err(source) => Err(SetupError::Read { path, source }),
    }
}

fn file_names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    Ok(names)
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, SetupError> {
    fs::read(path).map_err(|source| SetupError::Read {
        path: path.to_owned(),
        source,
    })
}
