//! Builds the test binaries with cargo, and creates the jobs that run them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use super::runner::{Job, Kind};
use crate::shell;

/// The test binary whose tests build whole clusters, each in its own process. It takes minutes to
/// compile.
const CLUSTERS: &str = "clusters";
/// In other binaries, tests in a module of this name need root.
const ROOT_MODULE: &str = "as_root";

/// A compiled test binary.
pub(super) struct TestBinary {
    package: String,
    target: String,
    program: PathBuf,
    /// The working directory for the tests, the same as cargo uses.
    dir: PathBuf,
}

/// Builds all tests, with cargo's progress visible.
pub(super) fn build_all() -> Result<Vec<TestBinary>> {
    build(&[])
}

/// Builds all tests except the cluster tests and those of the packages in `left_out`.
pub(super) fn build_quick(left_out: &[&str]) -> Result<Vec<TestBinary>> {
    let mut which = vec!["--lib".to_owned(), "--bins".to_owned()];
    which.extend(
        left_out
            .iter()
            .map(|package| format!("--exclude={package}")),
    );
    let mut metadata = Command::new("cargo");
    metadata.args(["metadata", "--locked", "--no-deps", "--format-version=1"]);
    let metadata: Metadata = serde_json::from_str(&shell::output(&mut metadata)?)?;
    for package in metadata.packages {
        let is_in = !left_out.contains(&package.name.as_str());
        let tests = package.targets.into_iter().filter(|target| {
            is_in && target.kind.iter().any(|kind| kind == "test") && target.name != CLUSTERS
        });
        which.extend(tests.map(|target| format!("--test={}", target.name)));
    }
    build(&which)
}

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

fn build(which: &[String]) -> Result<Vec<TestBinary>> {
    let mut build = Command::new("cargo");
    build.args(["test", "--workspace", "--locked", "--no-run"]);
    build.args(which);
    build.arg("--message-format=json-render-diagnostics");
    let output = build.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "the tests cannot be built");
    let lines = String::from_utf8(output.stdout)?;
    let messages = lines.lines().map(serde_json::from_str::<Value>);
    let mut found = Vec::new();
    for message in messages {
        found.extend(test_binary(&message?));
    }
    ensure!(!found.is_empty(), "cargo built no tests");
    Ok(found)
}

fn test_binary(message: &Value) -> Option<TestBinary> {
    message
        .pointer("/profile/test")?
        .as_bool()
        .filter(|is| *is)?;
    let manifest = Path::new(message.get("manifest_path")?.as_str()?);
    let package = message.get("package_id")?.as_str()?;
    let dir = manifest.parent()?;
    Some(TestBinary {
        package: package_name(package, dir)?,
        target: message.pointer("/target/name")?.as_str()?.to_owned(),
        program: message.get("executable")?.as_str()?.into(),
        dir: dir.to_owned(),
    })
}

/// Extracts the name from an id like `path+file:///home/anna/quorate/cli#quorate@0.1.0`. The id
/// omits the name if it equals the directory's.
fn package_name(id: &str, dir: &Path) -> Option<String> {
    let (_, behind) = id.rsplit_once('#')?;
    match behind.split_once('@') {
        Some((name, _)) => Some(name.to_owned()),
        None => Some(dir.file_name()?.to_str()?.to_owned()),
    }
}

impl TestBinary {
    fn builds_clusters(&self) -> bool {
        self.target == CLUSTERS
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.dir);
        command
    }

    /// Returns one job for all tests that need no root.
    pub(super) fn without_root(&self, left_out: &[&str]) -> Option<Job> {
        if self.builds_clusters() {
            return None;
        }
        let mut command = self.command();
        for tests in [ROOT_MODULE].iter().chain(left_out) {
            command.args(["--skip", tests]);
        }
        Some(Job {
            name: format!("{} {}", self.package, self.target),
            command,
            kind: Kind::Calculates,
        })
    }

    /// Returns a separate job for each test that needs root.
    pub(super) fn as_root(&self) -> Result<Vec<Job>> {
        let mut list = self.command();
        let listed = shell::output(list.args(["--list", "--format", "terse"]))?;
        let tests = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        let tests = tests.filter(|test| self.builds_clusters() || is_as_root(test));
        Ok(tests.map(|test| self.job(test)).collect())
    }

    fn job(&self, test: &str) -> Job {
        let mut command = self.command();
        command.args(["--exact", test, "--nocapture"]);
        Job {
            name: format!("{} {}::{test}", self.package, self.target),
            command,
            kind: Kind::Waits,
        }
    }
}

fn is_as_root(test: &str) -> bool {
    test.split("::").any(|part| part == ROOT_MODULE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn package_name_comes_from_id_or_directory() {
        let dir = Path::new("/home/anna/quorate/cli");
        let named = package_name("path+file:///home/anna/quorate/cli#quorate@0.1.0", dir);
        assert_eq!(named.as_deref(), Some("quorate"));
        let unnamed = package_name("path+file:///home/anna/quorate/cli#0.1.0", dir);
        assert_eq!(unnamed.as_deref(), Some("cli"));
    }

    #[test]
    fn module_name_marks_tests_that_need_root() {
        assert!(is_as_root("journal::tests::as_root::a_gap_is_told"));
        assert!(!is_as_root("journal::tests::as_rooted"));
    }
}
