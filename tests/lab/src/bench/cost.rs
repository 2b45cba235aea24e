//! CPU and memory use of a process and its children, read from /proc.

use std::process::Command;

use anyhow::{Context as _, Result};
use nix::unistd::Pid;
use quorate_tests::children;

use xtask::shell;

/// Samples a process over time. CPU time comes from the kernel and includes exited children.
#[derive(Debug)]
pub(super) struct Meter {
    root: Pid,
    ticks_per_second: f64,
    cpu_at_start: f64,

    pss_kib: Vec<u64>,
}

impl Meter {
    pub(super) fn start(root: Pid) -> Result<Self> {
        let ticks = shell::output(Command::new("getconf").arg("CLK_TCK"))?;
        let mut meter = Self {
            root,
            ticks_per_second: ticks.trim().parse()?,
            cpu_at_start: 0.0,

            pss_kib: Vec::new(),
        };

        meter.cpu_at_start = meter.cpu_seconds()?;

        Ok(meter)
    }

    /// Samples the memory use.
    pub(super) fn sample(&mut self) -> Result<()> {
        let tree = self.tree()?;

        let mut pss = 0;
        for pid in tree {
            // A child that has exited in the meantime counts as zero.
            let Ok(rollup) = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")) else {
                continue;
            };
            pss += number_after(&rollup, "Pss:").unwrap_or(0);
        }
        self.pss_kib.push(pss);
        Ok(())
    }

    /// CPU seconds since the start, including running and exited children.
    pub(super) fn cpu_since_start(&self) -> Result<f64> {
        Ok(self.cpu_seconds()? - self.cpu_at_start)
    }

    pub(super) fn mean_pss_mib(&self) -> f64 {
        let sum: u64 = self.pss_kib.iter().sum();
        sum as f64 / self.pss_kib.len().max(1) as f64 / 1024.0
    }

    fn cpu_seconds(&self) -> Result<f64> {
        let stat = |pid: Pid| std::fs::read_to_string(format!("/proc/{pid}/stat"));
        let root = stat(self.root).context("the process has ended")?;
        let mut ticks = cpu_ticks(&root).context("its stat cannot be read")?;
        for pid in self.tree()?.into_iter().filter(|pid| *pid != self.root) {
            ticks += stat(pid).ok().as_deref().and_then(cpu_ticks).unwrap_or(0);
        }
        Ok(ticks as f64 / self.ticks_per_second)
    }

    /// The process and all its descendants.
    fn tree(&self) -> Result<Vec<Pid>> {
        let mut tree = vec![self.root];
        let mut next = 0;
        while let Some(pid) = tree.get(next).copied() {
            tree.extend(children(pid)?);
            next += 1;
        }
        Ok(tree)
    }
}

/// Sums the CPU ticks in `/proc/PID/stat`: utime, stime, cutime and cstime. These are fields 14 to
/// 17, where the name in parentheses is field 2.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let rest = stat.rsplit(')').next()?;
    let times = rest.split_whitespace().skip(11).take(4);
    times.map(|field| field.parse::<u64>().ok()).sum()
}

fn number_after(text: &str, key: &str) -> Option<u64> {
    let (_, rest) = text.split_once(key)?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_ticks_handles_any_process_name() {
        let stat = "7 (a) b (c)) S 1 7 7 0 -1 4194560 100 200 0 0 11 22 33 44 20 0 1 0 5 6 7";
        assert_eq!(cpu_ticks(stat), Some(110));
        assert_eq!(cpu_ticks("7 (a) S 1"), Some(0));
    }
}
