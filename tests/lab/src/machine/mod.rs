//! `cargo xtask lab`: boots Debian 13, captures fixtures that need a real kernel, corosync and
//! journal, and tests agent and collector against them. The machine is a container where the
//! host's kernel is enough, user-mode Linux for bonds and power cuts, and QEMU for a PCI card. The
//! scripts in `tests/lab/machine/` do the work.

mod power;
mod server;
mod units;

use std::collections::hash_map::DefaultHasher;
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::Hasher as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail, ensure};

use xtask::command::lab::{Agent, Lab, LabTask};
use xtask::shell;

/// The script that builds the machine. The machine is cached until this file changes.
const RECIPE: &str = "build-machine.sh";
/// The timeout for capturing the fixtures. An emulated machine needs about 6 minutes on two idle
/// cores.
const CAPTURES_DEADLINE_S: u32 = 1800;
/// The timeout for the agent's test cases, which take a few minutes on an idle host.
const AGENT_DEADLINE_S: u32 = 2600;
/// The timeout for the benchmark with untagged guests, which takes about four minutes.
const UNTAGGED_DEADLINE_S: u32 = 900;

pub(crate) fn run(args: &Lab) -> anyhow::Result<()> {
    match &args.task {
        LabTask::Captures { out } => {
            let fixtures = workspace().join("crates/facts/fixtures");
            captures(out.as_deref().unwrap_or(&fixtures))
        }
        LabTask::Agent(args) => agent(args),
        LabTask::Machine(args) => server::run(args),
        LabTask::Power(args) => power::run(args),
        LabTask::Units(args) => units::run(args),
    }
}

fn captures(out: &Path) -> anyhow::Result<()> {
    let results = tempfile::tempdir().context("a directory for the machine's results")?;
    let scripts = [
        "captures-init.sh",
        "machine.sh",
        "captures-bonding.sh",
        "captures-node.sh",
    ];
    let files: Vec<PathBuf> = scripts.map(script).into();
    let status = run_machine(results.path(), CAPTURES_DEADLINE_S, &files)?;
    ensure!(
        status == "0",
        "the machine's script ended with {status}: its output is above; {} is left as it was",
        out.display()
    );
    for part in ["bonding", "trees"] {
        copy_tree(&results.path().join(part), &out.join(part))?;
    }
    Ok(())
}

/// Runs the agent's cases, which are defined in the scripts.
fn agent(args: &Agent) -> anyhow::Result<()> {
    let binary = args.agent.clone().unwrap_or_else(|| built("quorate-agent"));
    let inputs = tempfile::tempdir().context("a directory for the machine's inputs")?;
    let agent = inputs.path().join("quorate-agent");
    strip(&binary, &agent)?;
    let scripts = [
        "agent-init.sh",
        "machine.sh",
        "captures-bonding.sh",
        "captures-node.sh",
        "agent-bonds.sh",
        "agent-node.sh",
    ];
    let mut files: Vec<PathBuf> = scripts.map(script).into();
    files.push(agent);
    let default = workspace().join("target/lab");
    let out = args.out.as_deref().unwrap_or(&default);
    let status = run_uml(out, AGENT_DEADLINE_S, &files)?;
    ensure!(
        status == "0",
        "not everything was seen: what was not is above, its last snapshots are in {}",
        out.display()
    );
    Ok(())
}

/// Measures the agent with many guests on a VLAN-aware bridge. Returns its memory in KiB, its CPU
/// seconds, and the seconds that passed.
pub(crate) fn untagged_guests(binary: &Path) -> anyhow::Result<[f64; 3]> {
    let work = tempfile::tempdir().context("a directory for the machine's files")?;
    let agent = work.path().join("quorate-agent");
    strip(binary, &agent)?;
    let results = work.path().join("results");
    let files = [script("untagged-init.sh"), agent];
    let status = run_uml(&results, UNTAGGED_DEADLINE_S, &files)?;
    ensure!(
        status == "0",
        "the agent could not read the bridge: the output is above"
    );
    let cost = fs::read_to_string(results.join("cost"))?;
    let numbers = cost.split_whitespace().map(str::parse);
    let numbers: Vec<f64> = numbers.collect::<Result<_, _>>()?;
    numbers
        .try_into()
        .ok()
        .context("the machine did not leave three numbers")
}

/// Returns the path of a binary in this workspace's debug build.
fn built(name: &str) -> PathBuf {
    workspace().join("target/debug").join(name)
}

/// Strips the binary. With symbols it is a hundred times larger.
fn strip(binary: &Path, to: &Path) -> anyhow::Result<()> {
    shell::run(Command::new("strip").arg("-o").arg(to).arg(binary))
}

/// Boots the machine in QEMU with these files and runs the first. Returns its exit code.
fn run_machine(results: &Path, deadline_s: u32, files: &[PathBuf]) -> anyhow::Result<String> {
    run_by("run-machine.sh", results, deadline_s, files)
}

/// Like `run_machine`, but on user-mode Linux, which is much faster and has no PCI devices.
fn run_uml(results: &Path, deadline_s: u32, files: &[PathBuf]) -> anyhow::Result<String> {
    ensure!(shell::is_root(), "only root can boot user-mode Linux");
    run_by("run-uml.sh", results, deadline_s, files)
}

/// Like `run_machine`, but in a container on the host's kernel, which takes only seconds.
fn run_container(results: &Path, deadline_s: u32, files: &[PathBuf]) -> anyhow::Result<String> {
    ensure!(shell::is_root(), "only root can boot a container");
    run_by("run-container.sh", results, deadline_s, files)
}

fn run_by(
    runner: &str,
    results: &Path,
    deadline_s: u32,
    files: &[PathBuf],
) -> anyhow::Result<String> {
    let mut args: Vec<OsString> = vec![
        machine()?.into(),
        results.into(),
        deadline_s.to_string().into(),
    ];
    args.extend(files.iter().map(OsString::from));
    bash(runner, &args)?;
    let status =
        fs::read_to_string(results.join("status")).context("the machine left no exit code")?;
    Ok(status.trim().to_owned())
}

/// Returns the cache directory of the test machine's image. Builds the image if none is cached for
/// the current build script.
fn machine() -> anyhow::Result<PathBuf> {
    let recipe = fs::read(script(RECIPE)).with_context(|| format!("{RECIPE} cannot be read"))?;
    let cache = shell::cache_dir()?.join("lab");
    fs::create_dir_all(&cache).with_context(|| format!("cannot make {}", cache.display()))?;
    let dir = cache.join(key(&recipe));
    // The lock lets only one of several concurrent callers build the machine.
    let lock = File::create(cache.join("lock")).context("the lock of the lab machine")?;
    lock.lock().context("the lock of the lab machine")?;
    if !dir.join("root.img").is_file() {
        bash(RECIPE, &[dir.clone().into()])?;
    }
    Ok(dir)
}

/// A hash of the text as 16 hex digits. Not security-relevant, so any hash will do.
fn key(text: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(text);
    format!("{:016x}", hasher.finish())
}

/// Runs a script. Scripts log progress and errors to standard error, and clean up if this process
/// is killed.
fn bash(name: &str, args: &[OsString]) -> anyhow::Result<()> {
    let status = Command::new("setpriv")
        .args(["--pdeathsig", "TERM", "bash"])
        .arg(script(name))
        .args(args)
        .status()
        .context("bash cannot be run")?;
    if !status.success() {
        bail!("{name} failed ({status})");
    }
    Ok(())
}

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("machine")
        .join(name)
}

fn workspace() -> &'static Path {
    let lab = Path::new(env!("CARGO_MANIFEST_DIR"));
    lab.ancestors().nth(2).unwrap_or(lab)
}

/// Copies the files under `from`. Other files under `to` are left alone.
fn copy_tree(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to).with_context(|| format!("{} cannot be made", to.display()))?;
    let entries =
        fs::read_dir(from).with_context(|| format!("{} cannot be listed", from.display()))?;
    for entry in entries {
        let entry = entry.with_context(|| format!("{} cannot be listed", from.display()))?;
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_tree(&path, &target)?;
        } else {
            fs::copy(&path, &target)
                .with_context(|| format!("{} cannot be written", target.display()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_key_changes_with_the_build_script() {
        assert_eq!(key(b"trixie"), key(b"trixie"));
        assert_ne!(key(b"trixie"), key(b"forky"));
    }

    #[test]
    fn copy_tree_merges_into_existing_files() {
        let dirs = tempfile::tempdir().unwrap();
        let (from, to) = (dirs.path().join("from"), dirs.path().join("to"));
        for file in ["from/a/new", "to/old", "to/a/kept"] {
            let path = dirs.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, file).unwrap();
        }
        copy_tree(&from, &to).unwrap();
        assert_eq!(fs::read_to_string(to.join("a/new")).unwrap(), "from/a/new");
        assert!(to.join("old").is_file() && to.join("a/kept").is_file());
    }
}
