//! Runs the worker in its own namespaces and root directory, and in user-mode Linux if necessary.
//!
//! The kernel removes the sandbox when this process ends for any reason, so there is nothing to clean
//! up. Only the output directory remains.

use std::fs::{self, File, TryLockError};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;
use quorate_tests::{Container, agent_binary, collector_binary, terminal_binary, wait_until};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use site::Site;
use xtask::shell;

use crate::plan::Trial;
use crate::plan::crate_path;
use crate::record::Trouble;

/// The trial's output directory, as the worker sees it.
pub(crate) const OUTPUT: &str = "/trial/output";
/// The worker's input: the trial, and its [`Task`].
pub(crate) const TRIAL_FILE: &str = "trial.json";
pub(crate) const RECORD_FILE: &str = "record.json";
/// What the collector received, as `quorate export` wrote it.
pub(crate) const RECORDING_FILE: &str = "recording.jsonl.gz";
const WORKER_LOG: &str = "worker.log";
/// The limit for one trial, which takes about five minutes. A rollout takes twenty.
const TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// The pause between the starts of two trials. Building a site is what needs the processor.
pub(crate) const STAGGER: Duration = Duration::from_secs(20);
const CEPH_PACKAGES: [&str; 3] = ["ceph-mon", "ceph-mgr", "ceph-osd"];

/// What the worker does with a trial.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Conducts it, and records this version of Quorate.
    Conduct { version: String },
    /// Injects its faults until an alert prints a command or an edit, and follows that.
    Follow,
    /// Measures the cost of asking Ceph on its site.
    MeasureCeph,
    /// Measures that active network tests do no harm on its site.
    MeasureTestSafety,
    /// Measures the CPU time and the duration of those tests.
    MeasureTestCost,
    /// Updates all nodes of its site, while this goes wrong.
    Rollout(Trouble),
}

/// Returns the directory that all commands share for their trials, and creates it if necessary.
fn cache_dir() -> Result<PathBuf> {
    let cache = shell::cache_dir()?.join("trial");
    fs::create_dir_all(&cache)?;
    Ok(cache)
}

/// Returns the root directory for a site, and builds it unless it is cached.
pub(crate) fn root(site: &Site) -> Result<PathBuf> {
    let script = crate_path("scripts/build-root.sh");
    let packages: &[&str] = if site.ceph.is_some() {
        &CEPH_PACKAGES
    } else {
        &[]
    };
    let mut hasher = DefaultHasher::new();
    (fs::read(&script)?, packages).hash(&mut hasher);
    let cache = cache_dir()?;
    let root = cache.join(format!("{:016x}", hasher.finish()));
    let lock = File::create(cache.join("lock"))?;
    lock.lock()?;
    if !root.exists() {
        shell::need(&[("mmdebstrap", "mmdebstrap")])?;
        println!(
            "building a Debian 13 in {}; this takes a minute or two, once",
            root.display()
        );
        shell::run(Command::new("bash").arg(script).arg(&root).args(packages))?;
    }
    Ok(root)
}

/// Runs a trial. `output` receives its record and the logs of all machines.
pub(crate) fn run<R: DeserializeOwned>(trial: &Trial, task: &Task, output: &Path) -> Result<R> {
    if output.exists() {
        fs::remove_dir_all(output)?;
    }
    fs::create_dir_all(output)?;
    fs::write(output.join(TRIAL_FILE), serde_json::to_vec(&(trial, task))?)?;
    let root = root(&trial.site)?;
    let sandbox = Container::fabric()?;
    fs::create_dir(sandbox.path("/run/programs"))?;
    for (name, program) in [
        ("quorate-agent", agent_binary()?),
        ("quorate-collector", collector_binary()?),
        ("quorate", terminal_binary()?),
        (
            "quorate-trial",
            std::env::current_exe()?.with_file_name("quorate-trial"),
        ),
    ] {
        symlink(program, sandbox.path("/run/programs").join(name))?;
    }
    let log = File::create(output.join(WORKER_LOG))?;
    let processor = trial.needs_user_mode().then(claim_processor).transpose()?;
    let mut worker = sandbox
        .command("sh")
        .arg(crate_path("scripts/enter.sh"))
        .args([&root, Path::new("/run/programs"), &output.canonicalize()?])
        .args(match &processor {
            Some(claim) => vec!["user-mode".to_owned(), claim.number.to_string()],
            None => vec!["host".to_owned()],
        })
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()?;
    wait_until("the trial to end", TIMEOUT, || Ok(worker.try_wait()?))?;
    let log = String::from_utf8_lossy(&fs::read(output.join(WORKER_LOG))?).into_owned();
    ensure!(
        output.join(RECORD_FILE).exists(),
        "the trial did not finish:\n{log}"
    );
    read_record(output)
}

/// A trial's place on a processor. It is free again when this is dropped.
struct ProcessorClaim {
    number: usize,
    lock: File,
}

impl Drop for ProcessorClaim {
    fn drop(&mut self) {
        // Closing is not enough while another thread starts a process, which has a copy of the file.
        self.lock.unlock().ok();
    }
}

fn claim_processor() -> Result<ProcessorClaim> {
    let usable = sched_getaffinity(Pid::this())?;
    let numbers = (0..CpuSet::count()).filter(|number| usable.is_set(*number) == Ok(true));
    claim_least_used(&Vec::from_iter(numbers), &cache_dir()?)
}

/// Two racks on one processor starve corosync. The places are locked files, so that the trials of
/// other commands count, and those of a killed command do not.
fn claim_least_used(processors: &[usize], locks: &Path) -> Result<ProcessorClaim> {
    ensure!(!processors.is_empty(), "no processor is usable");
    let mut place = 0;
    loop {
        for &number in processors {
            let lock = File::create(locks.join(format!("processor-{number}-{place}.lock")))?;
            match lock.try_lock() {
                Ok(()) => return Ok(ProcessorClaim { number, lock }),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error.into()),
            }
        }
        place += 1;
    }
}

pub(crate) fn read_record<R: DeserializeOwned>(output: &Path) -> Result<R> {
    let path = output.join(RECORD_FILE);
    serde_json::from_slice(&fs::read(&path)?)
        .with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::claim_least_used;

    #[test]
    fn trial_gets_the_processor_that_has_become_free() {
        let locks = tempfile::tempdir().unwrap();
        let claim = || claim_least_used(&[2, 5], locks.path()).unwrap();
        let (long, short) = (claim(), claim());
        assert_eq!((long.number, short.number), (2, 5));

        drop(short);
        let later = [claim(), claim(), claim()];
        assert_eq!(later.map(|it| it.number), [5, 2, 5]);
    }
}
