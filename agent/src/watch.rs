//! `quorate-agent watch`: prints each change as it happens, for a person on the node or for a
//! program.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anstyle::Style;
use facts::change::Change;
use facts::report::NodeReport;
use facts::text::error_chain;
use jiff::tz::TimeZone;
use serde::Serialize;

use crate::config::Config;
use crate::exit::{NO_ANSWER, print_error, print_output_error};
use crate::host::Timeouts;
use crate::journal::Start;
use crate::json_text::printable;
use crate::run::{Hub, Limits, SourceSet, SourceSetOptions, TimedChange};
use crate::runtime::runtime;
use crate::source::pve_version::CounterChecks;

/// Prints each change on this node as it happens, until Ctrl-C
///
/// Prints one line for each change of links, bonds, VLANs, corosync and the rest, with the delay since the kernel or
/// corosync reported it. It needs no running agent, and changes nothing.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Read the configuration FILE instead of /etc/quorate/agent.toml
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let config = match Config::read(args.config.as_deref()) {
        Ok(config) => config,
        Err(error) => {
            print_error(&error_chain(&error));
            return ExitCode::from(NO_ANSWER);
        }
    };
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => {
            print_error(&format!("the agent cannot start: {error}"));
            return ExitCode::from(NO_ANSWER);
        }
    };

    let ended = runtime.block_on(watch(&config, Printer::new(args.json)));
    // A hung source must not block the exit.
    runtime.shutdown_background();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        // A reader that closes the pipe (`| head`) is not a failure.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            print_output_error(&error);
            ExitCode::from(NO_ANSWER)
        }
    }
}

async fn watch(config: &Config, mut printer: Printer) -> io::Result<()> {
    // Leave the initial working directory: its file system may hang or need to be unmounted.
    std::env::set_current_dir("/")?;

    // Follow the journal from its current end. Earlier entries are shown by `snapshot`.
    let mut sources = SourceSet::open(SourceSetOptions {
        timeouts: Timeouts::new(Timeouts::FOR_DAEMON),
        disabled: config.sources_disabled.clone(),
        journal: config.journal_settings(),
        start: Start::Now,
        limits: Limits::default(),
        counter_checks: CounterChecks::default(),
        tester: None,
        logins: None,
    })?;

    let mut hub = Hub::new();
    let mut is_ready = false;
    while let Some(event) = sources.next().await {
        for timed in hub.apply(event) {
            printer.print(&timed)?;
        }
        if !is_ready && hub.unread_families().next().is_none() {
            is_ready = true;
            for timed in startup_lines(hub.report(), sources.opened) {
                printer.print(&timed)?;
            }
        }
    }
    Ok(())
}

/// Maximum number of problems printed per data source at startup. `snapshot` shows them all.
const MAX_PROBLEMS: usize = 3;

/// Builds the startup lines, which list the data sources that are watched, absent or failed.
fn startup_lines(report: &NodeReport, opened: Instant) -> Vec<TimedChange> {
    let (mut watched, mut absent, mut problems) = (Vec::new(), Vec::new(), Vec::new());
    for (family, read_state) in report.read_states() {
        for problem in read_state.problems.iter().take(MAX_PROBLEMS) {
            problems.push(Change::problem(family, problem));
        }
        match read_state.failed {
            Some(error) => problems.push(Change::failed(family, error)),
            None if read_state.known => watched.push(family.key()),
            None => absent.push(family.key()),
        }
    }
    if let Some(agent) = report.agent.known() {
        problems.extend(agent.blind_spots.iter().map(Change::from_agent));
    }

    let ms = opened.elapsed().as_secs_f64() * 1000.0;
    let mut sentence = format!("watching after {ms:.0} ms: {}", list_or_nothing(&watched));
    if !absent.is_empty() {
        sentence.push_str("; not here: ");
        sentence.push_str(&list_or_nothing(&absent));
    }

    std::iter::once(Change::from_agent(sentence))
        .chain(problems)
        .map(|change| TimedChange {
            change,
            noticed: None,
            at: jiff::Timestamp::now(),
        })
        .collect()
}

fn list_or_nothing(names: &[&str]) -> String {
    if names.is_empty() {
        "nothing".to_owned()
    } else {
        names.join(", ")
    }
}

/// Prints changes to standard output, as text or JSON.
struct Printer {
    out: anstream::AutoStream<io::Stdout>,
    json: bool,
    zone: TimeZone,
}

/// One line of JSON output.
#[derive(Serialize)]
struct ChangeLine<'a> {
    at: jiff::Timestamp,
    #[serde(flatten)]
    change: &'a Change,
    /// The delay from the kernel's or corosync's notification to this line. `null` if the change
    /// was found by polling.
    after_ms: Option<f64>,
}

const DIM: Style = Style::new().dimmed();
/// Width of the output column for the kind of data. It fits the longest common name.
const FAMILY_WIDTH: usize = 9;

impl Printer {
    fn new(json: bool) -> Self {
        Self {
            out: anstream::AutoStream::auto(io::stdout()),
            json,
            zone: TimeZone::system(),
        }
    }

    fn print(&mut self, timed: &TimedChange) -> io::Result<()> {
        let after_ms = timed
            .noticed
            .map(|noticed| noticed.elapsed().as_secs_f64() * 1000.0);
        let TimedChange { change, at, .. } = timed;

        if self.json {
            let line = ChangeLine {
                at: *at,
                change,
                after_ms,
            };
            let mut text = serde_json::to_string(&line)?;
            text.push('\n');
            self.out.write_all(text.as_bytes())?;
        } else {
            let clock = at
                .to_zoned(self.zone.clone())
                .strftime("%H:%M:%S%.3f")
                .to_string();
            let family = change.family.key();
            let after = after_ms
                .map(|ms| format!("  {DIM}+{ms:.1} ms{DIM:#}"))
                .unwrap_or_default();
            let sentence = printable(&change.sentence);
            writeln!(
                self.out,
                "{DIM}{clock}{DIM:#}  {family:FAMILY_WIDTH$}  {sentence}{after}"
            )?;
        }
        self.out.flush()
    }
}
