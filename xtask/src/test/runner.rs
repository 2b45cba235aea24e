//! Runs many commands in parallel.
//!
//! cargo-nextest could do this, but Debian 12 and 13 do not have it, and its build is a long one.
//!
//! Most commands spend their time waiting for a test cluster. CPU-bound ones run at a lower
//! priority, so that they cannot cause timeouts in such a cluster.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::thread::{self, available_parallelism};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

/// The number of log lines shown for a failed job.
const SHOWN_LINES: usize = 60;
/// The limits for the last lines of the output: panics per job, and characters per panic.
const SHOWN_PANICS: usize = 3;
const SHOWN_CHARS: usize = 400;
/// The time limit for a job. On an idle machine, none takes a quarter of it.
const LIMIT: Duration = Duration::from_secs(45 * 60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Job {
    pub(super) name: String,
    pub(super) command: Command,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A job that is CPU-bound and tolerates delays.
    CpuBound,
    /// A job that mostly waits, but has timeouts and so needs the CPU promptly.
    Idle,
    /// A job that judges timing. A lower priority does not protect it from the others' use of the
    /// disk and of memory, so it starts when they have ended.
    Alone,
}

impl Kind {
    /// Returns how many jobs of this kind run at once.
    fn slots(self) -> usize {
        static PROCESSORS: LazyLock<usize> =
            LazyLock::new(|| available_parallelism().map_or(1, usize::from));
        let processors = *PROCESSORS;
        match self {
            Self::CpuBound => processors,
            Self::Idle => processors * 2,
            Self::Alone => 1,
        }
    }
}

/// The result of a job.
pub(super) struct Outcome {
    pub(super) name: String,
    pub(super) has_passed: bool,
    pub(super) seconds: f64,
    /// The CPU time, including all children that the job waited for.
    busy_seconds: f64,
    log: PathBuf,
}

struct Running {
    name: String,
    kind: Kind,
    child: Child,
    log: PathBuf,
    started: Instant,
    deadline: Instant,
    busy_seconds: f64,
}

/// Runs all jobs in order, as many at once as the machine allows, and prints each result. Each
/// job's output goes to a file in `logs`.
pub(super) fn run(jobs: Vec<Job>, logs: &Path) -> Result<Vec<Outcome>> {
    fs::create_dir_all(logs).with_context(|| format!("cannot create {}", logs.display()))?;
    let all = jobs.len();
    let mut waiting: Vec<Job> = jobs.into_iter().rev().collect();
    let (mut running, mut ended) = (Vec::new(), Vec::new());
    while !waiting.is_empty() || !running.is_empty() {
        while let Some(job) = next(&mut waiting, &running) {
            running.push(Running::start(job, logs)?);
        }
        postpone_deadlines(&mut running);

        let mut index = 0;
        while let Some(job) = running.get_mut(index) {
            let Some(outcome) = job.outcome()? else {
                index += 1;
                continue;
            };
            running.swap_remove(index);
            outcome.print(ended.len() + 1, all);
            ended.push(outcome);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(ended)
}

/// Restarts the time limit of the jobs with low priority for as long as others can starve them.
fn postpone_deadlines(running: &mut [Running]) {
    if !running.iter().any(|job| job.kind == Kind::Idle) {
        return;
    }

    for job in running {
        if job.kind == Kind::CpuBound {
            job.deadline = Instant::now() + LIMIT;
        }
    }
}

/// Takes the first waiting job whose kind has a free slot.
fn next(waiting: &mut Vec<Job>, running: &[Running]) -> Option<Job> {
    if running.iter().any(|job| job.kind == Kind::Alone) {
        return None;
    }

    let has_room = |kind| match kind {
        Kind::Alone => running.is_empty(),
        _ => running.iter().filter(|job| job.kind == kind).count() < kind.slots(),
    };
    let index = waiting.iter().rposition(|job| has_room(job.kind))?;
    Some(waiting.remove(index))
}

/// Wraps a command in `nice`. The priority is lowered only moderately, because jobs with the
/// lab machine have timeouts.
fn low_priority(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "10"]);
    nice.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    if let Some(dir) = command.get_current_dir() {
        nice.current_dir(dir);
    }
    nice
}

impl Running {
    fn start(mut job: Job, logs: &Path) -> Result<Self> {
        let log = logs.join(format!("{}.log", job.name.replace([' ', '/'], "-")));
        let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        if job.kind == Kind::CpuBound {
            job.command = low_priority(&job.command);
        }
        job.command
            // A backtrace would bury the test's failure message.
            .env("RUST_BACKTRACE", "0")
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file);
        let child = job.command.spawn();
        let child = child.with_context(|| format!("cannot run {}", job.name))?;
        Ok(Self {
            name: job.name,
            kind: job.kind,
            child,
            log,
            started: Instant::now(),
            deadline: Instant::now() + LIMIT,
            busy_seconds: 0.0,
        })
    }

    fn outcome(&mut self) -> Result<Option<Outcome>> {
        let took = self.started.elapsed();
        // Read the CPU time first: it is gone once the process is reaped.
        self.busy_seconds = busy_seconds(self.child.id()).unwrap_or(self.busy_seconds);
        let has_passed = match self.child.try_wait()? {
            Some(status) => status.success(),
            None if Instant::now() < self.deadline => return Ok(None),
            None => {
                self.child.kill()?;
                self.child.wait()?;
                false
            }
        };
        Ok(Some(Outcome {
            name: self.name.clone(),
            has_passed,
            seconds: took.as_secs_f64(),
            busy_seconds: self.busy_seconds,
            log: self.log.clone(),
        }))
    }
}

impl Outcome {
    fn print(&self, number: usize, all: usize) {
        let name = &self.name;
        let times = format!("{:>5.0} s {:>5.0} s CPU", self.seconds, self.busy_seconds);
        if self.has_passed {
            println!("{number:>4} of {all}  ok     {times}  {name}");
        } else {
            let log = self.log.display();
            println!("{number:>4} of {all}  FAILED {times}  {name}: {log}");
        }
    }

    /// Prints the end of the job's log, and returns one line for each reason of its failure.
    fn explain(&self) -> Result<Vec<String>> {
        let log = fs::read(&self.log)?;
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        println!("\n== {}: the end of {}", self.name, self.log.display());
        for line in lines.iter().skip(lines.len().saturating_sub(SHOWN_LINES)) {
            println!("    {line}");
        }
        let named = |reason: String| {
            let reason = String::from_iter(reason.chars().take(SHOWN_CHARS));
            format!("  {}: {reason}", self.name)
        };
        Ok(reasons(&lines).into_iter().map(named).collect())
    }
}

/// Returns the first panics in a log with their test, location and message, or else its last line.
fn reasons(lines: &[&str]) -> Vec<String> {
    let panics = lines.iter().enumerate().filter_map(|(index, line)| {
        let (thread, location) = line.split_once(" panicked at ")?;
        let test = thread.rsplit('\'').nth(1)?;
        let message = lines.iter().skip(index + 1);
        let message = message.take_while(|line| !line.is_empty() && !line.starts_with("note: "));
        let words = Vec::from_iter(message.flat_map(|line| line.split_whitespace()));
        Some(format!("{test} at {location} {}", words.join(" ")))
    });
    let mut reasons = Vec::from_iter(panics.take(SHOWN_PANICS));
    if reasons.is_empty() {
        let last = lines.iter().rfind(|line| !line.trim().is_empty());
        reasons.push(last.copied().unwrap_or("no output").to_owned());
    }
    reasons
}

/// Returns a process's CPU time. See proc_pid_stat(5): the four times follow the name, which can
/// contain spaces, and are in hundredths of a second.
fn busy_seconds(process: u32) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    let times = after_name.split_whitespace().skip(11).take(4);
    let ticks: u32 = times.filter_map(|time| time.parse::<u32>().ok()).sum();
    Some(f64::from(ticks) / 100.0)
}

/// Prints the slowest jobs, the logs of the failed ones and the totals, so that they are at the end
/// of the output. The error is printed last and says why each job failed, because CI may keep only a
/// few lines.
pub(super) fn summarize(mut outcomes: Vec<Outcome>) -> Result<()> {
    outcomes.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    println!("\nslowest jobs, with their CPU time:");
    for outcome in outcomes.iter().take(20) {
        let (seconds, busy_seconds) = (outcome.seconds, outcome.busy_seconds);
        println!(
            "  {seconds:>5.0} s  {busy_seconds:>5.0} s  {}",
            outcome.name
        );
    }
    let busy_seconds: f64 = outcomes.iter().map(|outcome| outcome.busy_seconds).sum();
    println!("  {busy_seconds:.0} s of CPU time in total");
    let failed: Vec<&Outcome> = outcomes.iter().filter(|one| !one.has_passed).collect();
    let mut why = Vec::new();
    for outcome in &failed {
        why.extend(outcome.explain()?);
    }
    let passed = outcomes.len() - failed.len();
    println!("\n{passed} passed, {} failed", failed.len());
    ensure!(failed.is_empty(), "failed:\n{}", why.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a log directory below target/, which belongs to the user who runs the tests.
    fn logs() -> PathBuf {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/test/own");
        fs::create_dir_all(&dir).unwrap();
        dir
    }

    fn job(name: &str, kind: Kind, program: &str) -> Job {
        Job {
            name: name.to_owned(),
            command: Command::new(program),
            kind,
        }
    }

    #[test]
    fn idle_job_starts_while_cpu_bound_jobs_wait_for_a_slot() {
        let cpu_bound = |name| job(name, Kind::CpuBound, "true");
        let mut waiting = vec![job("cluster", Kind::Idle, "true"), cpu_bound("late")];
        let start = |_| Running::start(cpu_bound("first"), &logs()).unwrap();
        let running: Vec<Running> = (0..Kind::CpuBound.slots()).map(start).collect();
        assert_eq!(next(&mut waiting, &running).unwrap().name, "cluster");
        assert!(next(&mut waiting, &running).is_none());
        assert_eq!(next(&mut waiting, &[]).unwrap().name, "late");
    }

    #[test]
    fn job_that_judges_timing_runs_alone() {
        let start = |kind| [Running::start(job("running", kind, "true"), &logs()).unwrap()];
        let mut waiting = vec![job("trials", Kind::Alone, "true")];
        assert!(next(&mut waiting, &start(Kind::Idle)).is_none());
        assert!(next(&mut waiting, &[]).is_some());

        let mut waiting = vec![job("cluster", Kind::Idle, "true")];
        assert!(next(&mut waiting, &start(Kind::Alone)).is_none());
    }

    #[test]
    fn low_priority_job_does_not_time_out_beside_clusters() {
        let now = Instant::now();
        let mut running = [Kind::CpuBound, Kind::Idle].map(|kind| Running {
            deadline: now,
            ..Running::start(job("overdue", kind, "true"), &logs()).unwrap()
        });

        postpone_deadlines(&mut running[..1]);
        assert_eq!(running[0].deadline, now);

        postpone_deadlines(&mut running);
        assert!(running[0].deadline > now);
        assert_eq!(running[1].deadline, now);
    }

    #[test]
    fn reason_is_the_panic_or_the_last_line() {
        let log = [
            "thread 'members::outage' (71) panicked at tests/mod.rs:30:5:",
            "assertion `left == right` failed",
            "  left: 2",
            "note: run with `RUST_BACKTRACE=1`",
            "test result: FAILED",
            "",
        ];
        let panic =
            "members::outage at tests/mod.rs:30:5: assertion `left == right` failed left: 2";
        assert_eq!(reasons(&log), [panic]);
        assert_eq!(reasons(&log[1..]), ["test result: FAILED"]);
    }

    #[test]
    fn failed_command_fails_the_run() {
        let outcomes = run(
            vec![
                job("good", Kind::CpuBound, "true"),
                job("bad", Kind::Idle, "false"),
            ],
            &logs(),
        )
        .unwrap();
        assert_eq!(outcomes.iter().filter(|one| one.has_passed).count(), 1);
        assert!(summarize(outcomes).is_err());
    }
}
