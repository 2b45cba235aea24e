//! Builds the test binaries with cargo, and creates the jobs that run them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use super::runner::{Job, Kind};
use crate::{programs, shell};

/// The name of the cluster test binary, which has only ignored tests and is slow to compile.
const CLUSTERS: &str = "clusters";

/// The tests to build.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Leaves out the cluster tests, and the code generator with its dependencies.
    Quick,
    All,
}

/// A compiled test binary.
pub(super) struct TestBinary {
    package: String,
    target: String,
    program: PathBuf,
    /// The working directory for the tests, the same as cargo uses.
    dir: PathBuf,
}

fn cargo_test(scope: Scope) -> Command {
    let mut cargo = shell::cargo();
    cargo.args(["test", "--workspace", "--locked"]);
    if scope == Scope::Quick {
        cargo.args(["--exclude", programs::GENERATOR]);
    }
    cargo
}

pub(super) fn doctests(scope: Scope) -> Job {
    let mut command = cargo_test(scope);
    command.arg("--doc");
    Job {
        name: "doctests".to_owned(),
        command,
        kind: Kind::CpuBound,
    }
}

/// Returns the arguments that select every test target except the cluster tests.
fn quick_targets() -> Result<Vec<String>> {
    let mut metadata = shell::cargo();
    metadata.args(["metadata", "--locked", "--no-deps", "--format-version=1"]);
    let metadata: Metadata = serde_json::from_str(&shell::output(&mut metadata)?)?;
    let targets = metadata.packages.into_iter().flat_map(|one| one.targets);
    let tests = targets
        .filter(|target| target.kind.iter().any(|kind| kind == "test") && target.name != CLUSTERS)
        .map(|target| format!("--test={}", target.name));
    Ok(tests.chain(["--lib".into(), "--bins".into()]).collect())
}

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

/// Builds the tests, with cargo's progress visible.
pub(super) fn build(scope: Scope) -> Result<Vec<TestBinary>> {
    let mut build = cargo_test(scope);
    build.arg("--no-run");
    if scope == Scope::Quick {
        build.args(quick_targets()?);
    }
    build.arg("--message-format=json-render-diagnostics");
    let output = build.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "cannot build the tests");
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

/// Extracts the package name from a cargo package id like
/// `path+file:///home/anna/quorate/cli#quorate@0.1.0`. The id omits the name if it equals the
/// directory's.
fn package_name(id: &str, dir: &Path) -> Option<String> {
    let (_, suffix) = id.rsplit_once('#')?;
    match suffix.split_once('@') {
        Some((name, _)) => Some(name.to_owned()),
        None => Some(dir.file_name()?.to_str()?.to_owned()),
    }
}

impl TestBinary {
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.dir);
        command
    }

    /// Returns one job for all tests that are not ignored.
    pub(super) fn default_tests(&self) -> Job {
        Job {
            name: format!("{} {}", self.package, self.target),
            command: self.command(),
            kind: Kind::CpuBound,
        }
    }

    /// Returns a separate job for each ignored test. Most of them change their process's namespaces
    /// or privileges, so they cannot share a process.
    pub(super) fn ignored_tests(&self) -> Result<Vec<Job>> {
        let mut list = self.command();
        let listed = shell::output(list.args(["--list", "--ignored", "--format", "terse"]))?;
        let tests = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        Ok(tests.map(|test| self.job(test)).collect())
    }

    fn job(&self, test: &str) -> Job {
        let mut command = self.command();
        command.args(["--ignored", "--exact", test, "--nocapture"]);
        Job {
            name: format!("{} {}::{test}", self.package, self.target),
            command,
            kind: Kind::Idle,
        }
    }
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
}
