//! Installs, upgrades, removes and purges the packages in a plain Debian of each supported release.
//! The steps are in the scripts in `tests/packages`.

use std::collections::hash_map::DefaultHasher;
use std::fs;
use std::hash::Hasher as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use super::progress;
use crate::release::Release;
use crate::shell;

const RECIPE: &str = "tests/packages/build-base.sh";
const STEPS: &str = "tests/packages/installed.sh";
const REPOSITORY: &str = "tests/packages/repository.sh";
const CLUSTER: &str = "tests/packages/cluster.sh";
const HANGS: &str = "tests/packages/hangs.sh";
const NETWORK_UNDO: &str = "tests/packages/network-undo.sh";
const CLUSTER_TOOLS: &[(&str, &str)] = &[("curl", "curl"), ("jq", "jq"), ("python3", "python3")];

/// Tests the packages in the directory `this`, and the upgrade to those in `next`. Returns a
/// summary that names the Debian releases tested, which `only` can limit to one.
pub(super) fn check(this: &Path, next: &Path, only: Option<u32>) -> Result<String> {
    prepare()?;
    shell::run(Command::new(REPOSITORY).args(super::packed::packages(this)?))?;
    let mut runners = Release::of_this_machine().runners();
    if let Some(only) = only {
        runners.retain(|(number, _)| *number == only);
    }
    ensure!(
        !runners.is_empty(),
        "no test image has a Debian release that is selected and can run these packages"
    );
    for (_, suite) in &runners {
        progress::step(&format!("installing the packages on {suite}"));
        let base = base(suite, &[])?;
        let root = &this.join(suite);
        remove(root)?;
        fs::create_dir_all(root)?;
        let mut unpack = Command::new("tar");
        shell::run(unpack.arg("-xf").arg(&base).arg("-C").arg(root))?;
        put(this, &root.join("packages/one"))?;
        put(next, &root.join("packages/two"))?;
        fs::copy(STEPS, root.join("packages/installed.sh"))?;
        shell::run(&mut inside(root))?;
        remove(root)?;

        progress::step(&format!("hanging mounts on {suite}"));
        shell::run(Command::new(HANGS).args([&base, this, next]))?;
    }
    let numbers: Vec<String> = runners
        .iter()
        .map(|(number, _)| number.to_string())
        .collect();
    let numbers = numbers.join(" and ");
    Ok(format!(
        "installed, upgraded, removed and purged on Debian {numbers}"
    ))
}

/// Tests the guide's way back from a network change, on each Debian release.
pub(crate) fn check_network_undo() -> Result<()> {
    prepare()?;
    for (_, suite) in Release::of_this_machine().runners() {
        let base = base(suite, &["ifupdown2", "iputils-ping"])?;
        shell::run(Command::new(NETWORK_UNDO).arg(base))?;
    }
    Ok(())
}

fn prepare() -> Result<()> {
    ensure!(
        shell::is_root(),
        "testing the installation needs root: run this with sudo"
    );
    shell::need(&[
        ("mmdebstrap", "mmdebstrap"),
        ("unshare", "util-linux"),
        ("ip", "iproute2"),
    ])
}

/// Installs the tools for [`check_cluster`].
pub(super) fn prepare_cluster(with_arm64: bool) -> Result<()> {
    prepare()?;
    if with_arm64 {
        shell::need(&[("qemu-aarch64", "qemu-user")])?;
    }
    shell::need(CLUSTER_TOOLS)
}

/// Installs a collector and three nodes from a repository, on each Debian release. The first
/// cluster also tries the packages in `arm64`. Returns the results.
pub(super) fn check_cluster(
    this: &Path,
    next: &Path,
    mut arm64: Option<&Path>,
) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for (number, suite) in Release::of_this_machine().runners() {
        progress::step(&format!("installing a cluster on {suite}"));
        let mut cluster = Command::new(CLUSTER);
        cluster.arg(base(suite, &[])?).args([this, next]);
        cluster.args(arm64.take()).stderr(Stdio::inherit());
        let mut seen = shell::output(&mut cluster)?;

        let mut hangs = Command::new(HANGS);
        hangs
            .arg(base(suite, &[])?)
            .args([this, next])
            .arg("--timed");
        seen += &shell::output(hangs.stderr(Stdio::inherit()))?;
        lines.extend(seen.lines().map(|line| format!("Debian {number}: {line}")));
    }
    Ok(lines)
}

fn remove(root: &Path) -> Result<()> {
    shell::run(
        Command::new("rm")
            .args(["-rf", "--one-file-system"])
            .arg(root),
    )
}

/// Builds the command that runs the test script inside `root`, in new namespaces. Its processes and
/// mounts disappear when it exits.
fn inside(root: &Path) -> Command {
    let mut inside = Command::new("unshare");
    inside.args(["--mount", "--pid", "--ipc", "--uts", "--net", "--fork"]);
    inside.arg("--mount-proc").arg("--kill-child");
    inside.arg("--root").arg(root);
    inside.args(["/bin/sh", "/packages/installed.sh"]);
    inside.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    inside
}

fn put(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for path in super::packed::packages(from)? {
        let name = path.file_name().context("a package has no name")?;
        fs::copy(&path, to.join(name))?;
    }
    Ok(())
}

/// Returns the path of a minimal Debian image for `suite`, with these further packages. It is
/// rebuilt only when the file `RECIPE` changes.
pub fn base(suite: &str, packages: &[&str]) -> Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    hasher.write(&fs::read(RECIPE).with_context(|| format!("cannot read {RECIPE}"))?);
    hasher.write(packages.join(" ").as_bytes());
    let dir = shell::cache_dir()?.join("bases");
    let tar = dir.join(format!("{suite}-{:016x}.tar", hasher.finish()));
    if !tar.is_file() {
        println!("building a plain {suite} (once)");
        fs::create_dir_all(&dir)?;
        shell::run(Command::new(RECIPE).arg(suite).arg(&tar).args(packages))?;
    }
    Ok(tar)
}
