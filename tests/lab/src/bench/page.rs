//! The time in which the collector serves the first screen of a large cluster.

use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_tests::{DemoFault, SimulatedCluster, SiteSize, TIMEOUT, wait_until};
use xtask::shell;

use super::Table;

pub(super) const SIZE: SiteSize = SiteSize {
    nodes: 32,
    min_guests: 3_000,
};
const LIMIT_MS: f64 = 200.0;
/// After this time without a reader, the collector has dropped all that it worked out for the page.
const IDLE: Duration = Duration::from_secs(35);
const BUSY: Duration = Duration::from_millis(500);

/// A reader who is logged in. Each request is a new TLS connection, and a new rendering.
struct Reader {
    url: String,
    cookies: PathBuf,
}

pub(super) fn run() -> Result<Table> {
    shell::need(&[("curl", "curl")])?;
    let mut cluster = SimulatedCluster::start_with(SIZE)?;

    let dir = tempfile::tempdir()?;
    let reader = Reader {
        url: cluster.url("/"),
        cookies: dir.path().join("cookies"),
    };
    shell::output(reader.curl().args(["--data", "", &cluster.login_link()?]))?;

    let begun = Instant::now();
    reader.wait_for("If storage nas fails")?;
    let verdicts_s = begun.elapsed().as_secs_f64();

    let mut table = Table {
        lines: vec![
            "| first screen, 32 nodes, 3,000 guests | requests | median | slowest |".to_owned(),
            "| --- | --: | --: | --: |".to_owned(),
        ],
        is_within_limits: true,
    };
    reader.measure("first visit", 3, IDLE, &mut table)?;
    reader.measure("reload", 40, BUSY, &mut table)?;

    cluster.set(DemoFault::SWITCH_OFF, true)?;
    reader.wait_for("sw-b is down")?;
    reader.measure("reload with a dead switch", 40, BUSY, &mut table)?;

    table.lines.push(format!(
        "\nOn a first visit, the verdicts and risks follow after {verdicts_s:.1} s."
    ));
    Ok(table)
}

impl Reader {
    fn curl(&self) -> Command {
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--fail",
            "--insecure",
            "--compressed",
            "--noproxy",
            "*",
        ]);
        curl.arg("--cookie").arg(&self.cookies);
        curl.arg("--cookie-jar").arg(&self.cookies);
        curl
    }

    /// Returns the page, and the milliseconds until its last byte.
    fn get(&self) -> Result<(String, f64)> {
        let printed =
            shell::output(
                self.curl()
                    .args(["--write-out", "\n%{time_total}", &self.url]),
            )?;
        let (page, seconds) = printed
            .trim_end()
            .rsplit_once('\n')
            .context("curl printed no time")?;

        ensure!(
            page.matches("data-node=").count() == SIZE.nodes,
            "the table is incomplete"
        );
        Ok((page.to_owned(), seconds.parse::<f64>()? * 1_000.0))
    }

    fn wait_for(&self, text: &str) -> Result<()> {
        wait_until(text, TIMEOUT, || {
            Ok(self.get()?.0.contains(text).then_some(()))
        })
    }

    /// Adds a row to the table.
    fn measure(
        &self,
        what: &str,
        requests: usize,
        pause: Duration,
        table: &mut Table,
    ) -> Result<()> {
        let mut times = Vec::new();
        for _ in 0..requests {
            sleep(pause);
            times.push(self.get()?.1);
        }

        times.sort_by(f64::total_cmp);
        let (median, slowest) = times
            .get(requests / 2)
            .zip(times.last())
            .context("no request")?;
        let row = format!("| {what} | {requests} | {median:.0} ms | {slowest:.0} ms |");

        println!("{row}");
        table.lines.push(row);
        table.is_within_limits &= *median < LIMIT_MS;
        Ok(())
    }
}
