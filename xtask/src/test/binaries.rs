//! Builds the test binaries with cargo, and creates the jobs that run them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use super::Tier;
use super::runner::{Job, Kind};
use crate::{programs, shell};

/// The name of the cluster test binary, which has only ignored tests and is slow to compile.
const CLUSTERS: &str = "clusters";
/// The prefix of the reason of an ignored test that only `--long` runs.
const LONG: &str = "long:";
/// The mark in the reason of a test that needs the processors for itself.
const ALONE: &str = "alone:";

/// A compiled test binary.
pub(super) struct TestBinary {
    package: String,
    target: String,
    program: PathBuf,
    /// The working directory for the tests, the same as cargo uses.
    dir: PathBuf,
}

fn cargo_test(tier: Tier) -> Command {
    let mut cargo = shell::cargo();
    cargo.args(["test", "--workspace", "--all-features", "--locked"]);
    if tier == Tier::Quick {
        cargo.args(["--exclude", programs::GENERATOR]);
    }
    cargo
}

/// Returns the job for the doctests. There are few, but rustdoc reads every crate to find them.
pub(super) fn doctests() -> Job {
    let mut command = cargo_test(Tier::All);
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

/// Builds the tests, with cargo's progress visible. The quick tier leaves out the cluster tests, and
/// the code generator with its dependencies.
pub(super) fn build(tier: Tier) -> Result<Vec<TestBinary>> {
    let mut build = cargo_test(tier);
    build.arg("--no-run");
    if tier == Tier::Quick {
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

    /// Returns a separate job for each ignored test of the tier. Most of them change their process's
    /// namespaces or privileges, so they cannot share a process.
    pub(super) fn ignored_tests(&self, tier: Tier) -> Result<Vec<Job>> {
        let mut list = self.command();
        let listed = shell::output(list.args(["--list", "--ignored", "--format", "terse"]))?;
        let tests: Vec<&str> = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"))
            .collect();
        if tests.is_empty() {
            return Ok(Vec::new());
        }

        // `--list` omits the reasons. A run without `--ignored` skips these tests and prints them.
        let mut skip = self.command();
        skip.args(["--format=pretty", "--color=never", "--exact"]);
        let skipped = shell::output(skip.args(&tests))?;

        let mut jobs = Vec::new();
        for test in tests {
            if let Some(kind) = kind_in_tier(test, &skipped, tier)? {
                jobs.push(self.job(test, kind));
            }
        }
        Ok(jobs)
    }

    fn job(&self, test: &str, kind: Kind) -> Job {
        let mut command = self.command();
        command.args(["--ignored", "--exact", test, "--nocapture"]);
        Job {
            name: format!("{} {}::{test}", self.package, self.target),
            command,
            kind,
        }
    }
}

/// Returns how a test runs, given the output of a run that skipped it. `None` if it is not in the tier.
fn kind_in_tier(test: &str, skipped: &str, tier: Tier) -> Result<Option<Kind>> {
    let prefix = format!("test {test} ... ignored, ");
    let reason = skipped.lines().find_map(|line| line.strip_prefix(&prefix));
    let reason = reason.with_context(|| {
        format!("{test} is ignored without a reason: write #[ignore = \"needs root\"]")
    })?;

    if reason.starts_with(LONG) && tier != Tier::Long {
        return Ok(None);
    }
    if reason.contains(ALONE) {
        return Ok(Some(Kind::Alone));
    }
    Ok(Some(Kind::Idle))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_decides_the_tier() {
        let skipped = "test ca::rotate ... ignored, long: needs root\n\
                       test ca::rotate_once ... ignored, needs root\n\
                       test ca::flood ... ignored, long: alone: needs root\n\
                       test ca::bare ... ignored\n";
        let kind = |test, tier| kind_in_tier(test, skipped, tier).unwrap();

        assert_eq!(kind("ca::rotate", Tier::All), None);
        assert_eq!(kind("ca::rotate", Tier::Long), Some(Kind::Idle));
        assert_eq!(kind("ca::rotate_once", Tier::All), Some(Kind::Idle));
        assert_eq!(kind("ca::flood", Tier::Long), Some(Kind::Alone));
        assert!(kind_in_tier("ca::bare", skipped, Tier::All).is_err());
    }

    #[test]
    fn package_name_comes_from_id_or_directory() {
        let dir = Path::new("/home/anna/quorate/cli");
        let named = package_name("path+file:///home/anna/quorate/cli#quorate@0.1.0", dir);
        assert_eq!(named.as_deref(), Some("quorate"));
        let unnamed = package_name("path+file:///home/anna/quorate/cli#0.1.0", dir);
        assert_eq!(unnamed.as_deref(), Some("cli"));
    }
}
