//! `quorate-agent capture`: copies the files and command outputs that the agent reads on this node
//! into a directory, so that `snapshot --root` can examine them elsewhere (docs/reference/agent.md). It
//! changes nothing on the node, and leaves secrets out.

mod tree;

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;
use serde::Serialize;

use crate::host::secret::{NEVER_READ, is_secret_file, redact_file};
use crate::host::{Host, HostError, Timeouts};
use crate::process::exit::{NO_ANSWER, print_error, print_output_error};
use crate::source;

use tree::Tree;

/// Maximum size of the log tail that is captured.
const MAX_LOG_BYTES: u64 = 1 << 20;
const LOGS: &str = "var/log/";

/// Copies what `snapshot` reads into a directory, to be examined elsewhere; secrets are left out
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The directory to create; an existing one must be empty
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    match capture(&args.out) {
        Ok(0) => {
            print_error(&format!(
                "found nothing to capture; capture.json in {} lists what was tried",
                args.out.display()
            ));
            ExitCode::from(NO_ANSWER)
        }
        Ok(taken) => match print_summary(&args.out, taken) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                print_output_error(&error);
                ExitCode::from(NO_ANSWER)
            }
        },
        Err(error) => {
            print_error(&error_chain(&error));
            ExitCode::from(NO_ANSWER)
        }
    }
}

fn print_summary(dir: &Path, taken: usize) -> io::Result<()> {
    let dir = dir.display();
    let mut out = io::stdout().lock();
    writeln!(
        out,
        "captured {taken} files into {dir}; capture.json there lists what is missing, and why"
    )?;
    writeln!(
        out,
        "examine it with: {}",
        shell!("quorate-agent snapshot --root {}", dir)
    )?;
    out.flush()
}

/// `capture.json`: lists the captured and the skipped files.
#[derive(Debug, Serialize)]
struct Contents {
    version: &'static str,
    at: Timestamp,
    hostname: Option<String>,
    kernel: Option<String>,
    /// Whether the capture ran as root. Other users cannot read everything.
    as_root: Option<bool>,
    taken: Vec<CapturedFile>,
    skipped: Vec<SkippedFile>,
    never_read: &'static [&'static str],
}

#[derive(Debug, Serialize)]
struct CapturedFile {
    path: String,
    bytes: usize,
    /// Number of lines removed because they were secret or irrelevant.
    #[serde(skip_serializing_if = "is_zero")]
    lines_left_out: usize,
    /// Only the end of the file was captured.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    cut: bool,
}

#[derive(Debug, Serialize)]
struct SkippedFile {
    path: String,
    why: String,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// Writes the capture into `dir` and returns the number of captured files.
fn capture(dir: &Path) -> Result<usize, tree::TreeError> {
    let tree = Tree::create(dir)?;
    let host = Host::live(&Timeouts::new(Timeouts::FOR_REPORT));
    let mut contents = Contents {
        version: env!("CARGO_PKG_VERSION"),
        at: Timestamp::now(),
        hostname: read_trimmed(&host, "proc/sys/kernel/hostname"),
        kernel: read_trimmed(&host, "proc/sys/kernel/osrelease"),
        as_root: runs_as_root(&host),
        taken: Vec::new(),
        skipped: Vec::new(),
        never_read: NEVER_READ,
    };

    let mut progress = CaptureProgress::new();
    capture_files(&host, &tree, &mut contents, &mut progress)?;
    capture_commands(&host, &tree, &mut contents, &mut progress)?;
    for (socket, request) in source::network::ovs::json_rpc_calls(&host) {
        let answer = host.call_json_rpc(&socket, &request);
        let answer = answer.map(|found| found.map(|text| (text.text, false)));
        contents.record_read_result(&tree, &socket, answer)?;
    }
    progress.clear_line();

    let json = serde_json::to_string_pretty(&contents).unwrap_or_default();
    tree.write("capture.json", &json)?;
    Ok(contents.taken.len())
}

fn read_trimmed(host: &Host, path: &str) -> Option<String> {
    let file = host.read(path).ok()??;
    Some(file.text.trim().to_owned())
}

/// Copies all files that the sources read into the capture.
fn capture_files(
    host: &Host,
    tree: &Tree,
    contents: &mut Contents,
    progress: &mut CaptureProgress,
) -> Result<(), tree::TreeError> {
    for pattern in source::FILES.iter().copied().flatten() {
        progress.show_step(pattern);
        match host.expand_pattern(pattern) {
            Ok(paths) => {
                for path in paths {
                    capture_file(host, tree, contents, &path)?;
                }
            }
            Err(error) => contents.record_skipped(pattern, error_chain(&error)),
        }
    }

    for path in source::network::interfaces::files(host) {
        if !contents.has_file(&path) {
            capture_file(host, tree, contents, &path)?;
        }
    }
    Ok(())
}

/// Runs the commands of all sources, and stores their output below `commands/`.
fn capture_commands(
    host: &Host,
    tree: &Tree,
    contents: &mut Contents,
    progress: &mut CaptureProgress,
) -> Result<(), tree::TreeError> {
    for command in source::COMMANDS.iter().copied().flatten() {
        let path = format!("commands/{}", command.capture_name());
        if let Some(why) = source::reason_to_skip(host, command) {
            contents.record_skipped(&path, why.to_owned());
            continue;
        }

        progress.show_step(command.path);
        match host.command_outputs(command) {
            Ok(answers) if answers.is_empty() => {
                contents.record_skipped(&path, format!("{} is not installed", command.path));
            }
            Ok(answers) => {
                for text in answers.iter().flatten() {
                    contents.add_file(tree, &path, &text.text, false)?;
                }
            }
            Err(error) => contents.record_skipped(&path, error_chain(&error)),
        }
    }
    Ok(())
}

/// Copies one file into the capture, or records why it is skipped. Of a log, only the end is
/// copied.
fn capture_file(
    host: &Host,
    tree: &Tree,
    contents: &mut Contents,
    path: &str,
) -> Result<(), tree::TreeError> {
    if is_secret_file(path) {
        contents.record_skipped(path, "its name says that it holds a secret".to_owned());
        return Ok(());
    }

    let found = if path.starts_with(LOGS) {
        host.read_end(path, MAX_LOG_BYTES)
    } else {
        let read = host.read(path);
        read.map(|found| found.map(|text| (text.text, false)))
    };
    contents.record_read_result(tree, path, found)
}

impl Contents {
    /// Records the result of reading one file: its text, and whether the text was truncated.
    fn record_read_result(
        &mut self,
        tree: &Tree,
        path: &str,
        found: Result<Option<(String, bool)>, HostError>,
    ) -> Result<(), tree::TreeError> {
        match found {
            Ok(Some((text, cut))) => self.add_file(tree, path, &text, cut)?,
            Ok(None) => self.record_skipped(path, "it is not there".to_owned()),
            Err(error) => self.record_skipped(path, error_chain(&error)),
        }
        Ok(())
    }

    /// Writes a file into the capture without its secrets, and lists it as captured.
    fn add_file(
        &mut self,
        tree: &Tree,
        path: &str,
        text: &str,
        cut: bool,
    ) -> Result<(), tree::TreeError> {
        let whole_lines = if cut { skip_first_line(text) } else { text };
        let (clean, lines_left_out) = redact_file(path, whole_lines);
        tree.write(path, &clean)?;
        self.taken.push(CapturedFile {
            path: path.to_owned(),
            bytes: clean.len(),
            lines_left_out,
            cut,
        });
        Ok(())
    }

    fn has_file(&self, path: &str) -> bool {
        self.taken.iter().any(|taken| taken.path == path)
    }

    fn record_skipped(&mut self, path: &str, why: String) {
        self.skipped.push(SkippedFile {
            path: path.to_owned(),
            why,
        });
    }
}

/// Drops the first line, which is incomplete in a truncated text.
fn skip_first_line(text: &str) -> &str {
    text.split_once('\n')
        .map_or("", |(_, whole_lines)| whole_lines)
}

/// Returns whether this process runs as root, from the effective user id in `/proc/self/status`.
/// The line's format is `Uid: real effective saved file-system`.
fn runs_as_root(host: &Host) -> Option<bool> {
    let status = host.read("proc/self/status").ok()??;
    let line = status
        .text
        .lines()
        .find_map(|line| line.strip_prefix("Uid:"))?;
    Some(line.split_whitespace().nth(1)? == "0")
}

/// Shows the current step on a terminal, because a hanging tool delays the capture.
struct CaptureProgress {
    shown: bool,
}

impl CaptureProgress {
    fn new() -> Self {
        Self {
            shown: io::stderr().is_terminal(),
        }
    }

    fn show_step(&mut self, what: &str) {
        if self.shown {
            // Ignore write errors: a closed terminal needs no progress output.
            let _ = write!(io::stderr(), "\r\u{1b}[Kreading {what}");
        }
    }

    fn clear_line(&mut self) {
        if self.shown {
            let _ = write!(io::stderr(), "\r\u{1b}[K");
        }
    }
}
