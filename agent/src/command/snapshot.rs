//! `quorate-agent snapshot`: prints one full report of this node or of a captured tree.

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use facts::report::NodeReport;
use facts::report::reading::Reading;
use facts::text::error_chain;

use crate::command::json_text::json_text;
use crate::config::Config;
use crate::daemon::last_working;
use crate::host::{Host, Timeouts};
use crate::process::exit::{NO_ANSWER, print_error, print_output_error};
use crate::source;

/// Shows everything that the agent can read on this node, or in a capture
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Examine the captured tree below DIR instead of this node (made by `quorate-agent capture`, see docs/reference/agent.md)
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let host = match &args.root {
        None => Host::live(&Timeouts::new(Timeouts::FOR_REPORT)),
        Some(root) => match open_capture(root) {
            Ok(host) => host,
            Err(why) => return report_failure(args, &why),
        },
    };

    let config = Config::read(None);
    if let Ok(config) = &config {
        source::boot::open_baseline(&host, &config.state_dir, false);
    }
    let mut report = with_slow_notice(|| source::report(&host));
    if let Reading::Known { value, .. } = &mut report.agent
        && let Ok(config) = &config
    {
        last_working::load_into(value, &host, &config.state_dir);
    }

    let states = report.read_states();
    if states.iter().all(|(_, state)| state.is_absent()) {
        return report_failure(args, &nothing_to_read_message(args.root.as_deref()));
    }

    let printed = if args.json {
        print_json(&report)
    } else {
        print_lines(&report)
    };
    match printed {
        Ok(()) if states.iter().any(|(_, state)| state.known) => ExitCode::SUCCESS,
        Ok(()) => {
            print_error("no source could be read; the report says why");
            ExitCode::from(NO_ANSWER)
        }
        Err(error) => {
            print_output_error(&error);
            ExitCode::from(NO_ANSWER)
        }
    }
}

/// Time after which the user is told that reading is slow. A healthy node is read within a second.
const SLOW_AFTER: Duration = Duration::from_secs(2);

/// Runs `read`, and prints a notice on a terminal if it is slow.
fn with_slow_notice<T>(read: impl FnOnce() -> T) -> T {
    let (is_read, waits) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        if waits.recv_timeout(SLOW_AFTER) == Err(RecvTimeoutError::Timeout)
            && io::stderr().is_terminal()
        {
            let max_s = Timeouts::FOR_REPORT.as_secs();
            // The report is printed even if this notice cannot be written.
            let _ = writeln!(
                io::stderr(),
                "a source does not answer; waiting up to {max_s} s"
            );
        }
    });
    let value = read();
    drop(is_read);
    value
}

fn open_capture(root: &Path) -> Result<Host, String> {
    let dir = root.display();
    match std::fs::metadata(root) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(format!(
            "there is no directory {dir}; --root needs one made by `quorate-agent capture --out DIR` (docs/reference/agent.md)"
        )),
        Ok(metadata) if !metadata.is_dir() => Err(format!(
            "{dir} is not a directory. To examine one file, put it at its usual path below a directory, such as \
             DIR/proc/net/bonding/bond0 or DIR/commands/corosync-quorumtool_-s (docs/reference/agent.md)"
        )),
        _ => Host::captured(root).map_err(|error| {
            format!(
                "{}; make the directory readable, or run this as the user who made it",
                error_chain(&error)
            )
        }),
    }
}

fn nothing_to_read_message(root: Option<&Path>) -> String {
    match root {
        Some(root) => format!(
            "{} has no file that the agent reads. Put files at their usual paths, such as \
             {0}/proc/net/bonding/bond0, and command output into files such as \
             {0}/commands/corosync-quorumtool_-s (docs/reference/agent.md lists them all)",
            root.display()
        ),
        None => "nothing to read on this machine: no bonds, no corosync, and no known tool. To examine a capture of \
         another machine, use --root DIR (docs/reference/agent.md)"
            .to_owned(),
    }
}

/// Prints the error that prevented a report. With `--json`, also prints it as JSON.
fn report_failure(args: &Args, why: &str) -> ExitCode {
    print_error(why);
    if args.json {
        let error = serde_json::json!({ "error": why });
        let mut out = io::stdout().lock();
        if let Err(error) = writeln!(out, "{error}").and_then(|()| out.flush()) {
            print_output_error(&error);
        }
    }
    ExitCode::from(NO_ANSWER)
}

fn print_json(report: &NodeReport) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    serde_json::to_writer(&mut out, report)?;
    out.write_all(b"\n")?;
    out.flush()
}

/// Prints the report as text. Failed readings show their reason; absent ones are listed last.
fn print_lines(report: &NodeReport) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    let mut absent = Vec::new();
    let families = serde_json::to_value(report)?;
    for (name, reading) in families.as_object().into_iter().flatten() {
        match reading.get("known") {
            Some(known) => out.write_all(json_text(name, known).as_bytes())?,
            None if reading.is_string() => absent.push(name.as_str()),
            None => out.write_all(json_text(name, reading).as_bytes())?,
        }
        if let Some(problems) = reading.get("problems") {
            out.write_all(json_text("  not read", problems).as_bytes())?;
        }
    }

    if !absent.is_empty() {
        writeln!(out, "not here, or not captured: {}", absent.join(", "))?;
    }
    out.flush()
}
