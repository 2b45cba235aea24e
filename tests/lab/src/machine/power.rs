//! `cargo xtask lab power`: checks that acknowledged data survives a power cut at any moment.
//!
//! The lab machine runs a collector and simulated agents. It is killed and rebooted with its state
//! on a persistent disk, losing whatever the guest kernel had not written. At the end, every event
//! up to the last acknowledgement must be stored exactly once. No problem shown before a cut may
//! be lost, duplicated or renumbered.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use quorate_tests::History;
use quorate_tests::fleet::watch;
use serde::Deserialize;

use super::{built, machine, script, strip};
use xtask::command::lab::Power;
use xtask::shell;

/// The timeout for an expected line in the machine's log. It is generous, because the host can be
/// busy.
const FIRST_WORD: Duration = Duration::from_secs(300);
/// The longest time from a boot's first acknowledgement to the power cut.
const MAX_LIFE_MS: u64 = 8_000;
/// Every n-th boot runs long enough for a problem to close, which takes 30 s without the fault.
const LONG_LIFE_EVERY: u32 = 5;
const LONG_LIFE_MS: u64 = 60_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The end of the kernel command line, which runs the script instead of systemd.
const INIT: &str = r#"init=/bin/bash -- -c "mount -t proc proc /proc; mount -t sysfs sys /sys; mkdir -p /lab; tar -xf /dev/ubdb -C /lab; exec bash /lab/power-init.sh""#;

pub(super) fn run(args: &Power) -> anyhow::Result<()> {
    ensure!(shell::is_root(), "only root can boot user-mode Linux");
    let work = tempfile::tempdir().context("a directory for the machine")?;
    let lab = Lab::prepare(work.path())?;
    let mut moments = fastrand::Rng::with_seed(args.seed);
    let mut promised = Promises::default();
    let mut history = History::default();
    for cut in 1..=args.cuts {
        let more_ms = if cut.is_multiple_of(LONG_LIFE_EVERY) {
            LONG_LIFE_MS
        } else {
            0
        };
        let life = Duration::from_millis(moments.u64(0..MAX_LIFE_MS) + more_ms);
        let log = lab.live(cut, life)?;
        promised.read_log(&log);
        shown(&mut history, &log).with_context(|| format!("in the life before cut {cut}"))?;
        println!(
            "cut {cut} of {}, {:.1} s after the first acknowledgement: {} events promised, {} problems shown",
            args.cuts,
            life.as_secs_f64(),
            promised.events(),
            history.count()
        );
    }
    let log = lab.audit()?;
    promised.check(&kept(&log))?;
    let polls = shown(&mut history, &log).context("in the last life")?;
    ensure!(
        polls > 0 && history.count() > 0,
        "no problem was ever shown"
    );
    println!(
        "{} power cuts, seed {}: {} events of {} spools were promised, and every one is kept once; {} problems were shown \
         and came back {} times: none lost, doubled, or under another number",
        args.cuts,
        args.seed,
        promised.events(),
        promised.up_to.len(),
        history.count(),
        history.returns()
    );
    Ok(())
}

/// Checks the problems in one boot's log against all earlier boots. Returns the number of problem
/// listings in the log.
fn shown(history: &mut History, log: &str) -> anyhow::Result<usize> {
    let polls = log.lines().filter_map(watch::read);
    polls
        .map(|look| history.observe(&look))
        .try_fold(0, |count, look| look.map(|()| count + 1))
}

fn kept(log: &str) -> Vec<KeptEvents> {
    log.lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect()
}

/// The machine's files, shared by all boots.
struct Lab {
    machine: PathBuf,
    dir: PathBuf,
}

impl Lab {
    fn prepare(dir: &Path) -> anyhow::Result<Self> {
        let machine = machine()?;
        let input = dir.join("input");
        fs::create_dir(&input)?;
        for name in ["quorate-collector", "fleet"] {
            strip(&built(name), &input.join(name))?;
        }
        fs::copy(script("power-init.sh"), input.join("power-init.sh"))?;
        let mut tar = Command::new("tar");
        shell::run(
            tar.arg("-cf")
                .arg(dir.join("input.tar"))
                .arg("-C")
                .arg(&input)
                .arg("."),
        )?;
        let mut make = Command::new("mke2fs");
        shell::run(
            make.args(["-q", "-t", "ext4"])
                .arg(dir.join("state.img"))
                .arg("512M"),
        )?;
        Ok(Self {
            machine,
            dir: dir.to_owned(),
        })
    }

    /// Boots once and cuts the power `life` after the first acknowledgement. Returns the log.
    fn live(&self, number: u32, life: Duration) -> anyhow::Result<String> {
        let mut machine = self.boot(&[INIT])?;
        machine.wait_for("\"event\":\"ack\"")?;
        // A problem must be seen before the first cut, however slow the machine is.
        if number == 1 {
            machine.wait_for("\"opened\":")?;
        }
        std::thread::sleep(life);
        machine.cut_power()
    }

    /// Boots a last time and asks the collector which events it has stored. Returns the log.
    fn audit(&self) -> anyhow::Result<String> {
        let mut machine = self.boot(&["last", INIT])?;
        machine.wait_for("power: audited")?;
        machine.cut_power()
    }

    fn boot(&self, kernel_args: &[&str]) -> anyhow::Result<VirtualMachine<'_>> {
        File::create(self.dir.join("log"))?;
        let process = Command::new("bash")
            .arg(script("boot-uml.sh"))
            .args([&self.machine, &self.dir])
            .arg("state.img")
            .args(kernel_args)
            .spawn()
            .context("bash cannot be run")?;
        Ok(VirtualMachine {
            process,
            dir: &self.dir,
        })
    }
}

/// A running machine. Dropping it kills it.
struct VirtualMachine<'a> {
    process: Child,
    dir: &'a Path,
}

impl VirtualMachine<'_> {
    /// Waits until the log contains `word`, or the machine has exited.
    fn wait_for(&mut self, word: &str) -> anyhow::Result<()> {
        let end = Instant::now() + FIRST_WORD;
        loop {
            let has_ended = self.process.try_wait()?.is_some();
            let output = fs::read_to_string(self.dir.join("log"))?;
            if output.contains(word) {
                return Ok(());
            }
            if has_ended || Instant::now() > end {
                let kernel = fs::read(self.dir.join("console"))?;
                let kernel = String::from_utf8_lossy(&kernel);
                bail!(
                    "the machine did not print {word:?}; its output:\n{output}\nand its kernel:\n{kernel}"
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Kills the machine without a shutdown. Returns the log.
    fn cut_power(self) -> anyhow::Result<String> {
        let dir = self.dir;
        drop(self);
        // The machine holds this lock until its last process is gone.
        File::open(dir)?.lock()?;
        fs::read_to_string(dir.join("log")).context("cannot read the machine's log")
    }
}

impl Drop for VirtualMachine<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct SpoolKey {
    cluster: String,
    node: String,
    spool: String,
}

/// A log line `{"event":"ack",…}`: the collector acknowledged all of an agent's events up to this
/// one.
#[derive(Debug, Deserialize)]
struct Ack {
    #[serde(flatten)]
    spool: SpoolKey,
    up_to: u64,
}

/// A log line `{"event":"kept",…}`: the events from one agent's queue that the collector has
/// stored.
#[derive(Debug, Deserialize)]
struct KeptEvents {
    #[serde(flatten)]
    spool: SpoolKey,
    first: u64,
    last: u64,
    count: u64,
}

/// The collector's acknowledgements across all boots.
#[derive(Debug, Default)]
struct Promises {
    up_to: BTreeMap<SpoolKey, u64>,
}

impl Promises {
    /// Reads a boot's log. A truncated last line is ignored.
    fn read_log(&mut self, log: &str) {
        for line in log.lines() {
            if let Ok(Ack { spool, up_to }) = serde_json::from_str(line) {
                let known = self.up_to.entry(spool).or_default();
                *known = up_to.max(*known);
            }
        }
    }

    fn events(&self) -> u64 {
        self.up_to.values().sum()
    }

    fn check(&self, kept: &[KeptEvents]) -> anyhow::Result<()> {
        ensure!(!self.up_to.is_empty(), "nothing was ever acknowledged");
        for (spool, up_to) in &self.up_to {
            let kept = kept
                .iter()
                .find(|kept| kept.spool == *spool)
                .with_context(|| format!("nothing is kept of {spool:?}"))?;
            ensure!(
                kept.first == 1 && kept.last >= *up_to && kept.count == kept.last,
                "{up_to} events of {spool:?} were acknowledged; kept are {} from {} to {}",
                kept.count,
                kept.first,
                kept.last
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACKS: &str = r#"{"event":"ack","cluster":"c","node":"n","spool":"s","up_to":7}
{"event":"ack","cluster":"c","node":"n","spool":"s","up_to":9}
{"event":"ack","cluster":"c","node":"n","spool":"s","up"#;

    fn kept_of(first: u64, last: u64, count: u64) -> Vec<KeptEvents> {
        let spool = SpoolKey {
            cluster: "c".into(),
            node: "n".into(),
            spool: "s".into(),
        };
        vec![KeptEvents {
            spool,
            first,
            last,
            count,
        }]
    }

    #[test]
    fn lost_acknowledged_event_is_detected() {
        let mut promises = Promises::default();
        promises.read_log(ACKS);
        assert_eq!(promises.events(), 9);
        assert!(promises.check(&kept_of(1, 9, 9)).is_ok());
        assert!(promises.check(&kept_of(1, 12, 12)).is_ok());
        assert!(promises.check(&kept_of(1, 8, 8)).is_err());
        assert!(promises.check(&kept_of(1, 9, 8)).is_err());
        assert!(promises.check(&kept_of(1, 9, 10)).is_err());
        assert!(promises.check(&kept_of(2, 9, 9)).is_err());
        assert!(promises.check(&[]).is_err());
        assert!(Promises::default().check(&kept_of(1, 9, 9)).is_err());
    }
}
