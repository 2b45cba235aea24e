//! `quorate-agent capture`: copies the files and command outputs that the agent reads on this node
//! into a directory, so that `snapshot --root` can examine them elsewhere (docs/reference/agent.md). It
//! changes nothing on the node, and leaves secrets out.

mod tree;

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::ensure;
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;
use nix::unistd::geteuid;
use serde::Serialize;

use crate::host::secret::{NEVER_READ, is_secret_file, redact_file};
use crate::host::{Host, HostError, Timeouts};
use crate::process::exit::print_result;
use crate::source;

use tree::{Tree, TreeError};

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
    print_result(capture(&args.out))
}

/// `capture.json`: lists the captured and the skipped files.
#[derive(Debug, Serialize)]
struct Contents {
    version: &'static str,
    at: Timestamp,
    hostname: Option<String>,
    kernel: Option<String>,
    /// Whether the capture ran as root. Other users cannot read everything.
    as_root: bool,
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

/// A capture that is being written.
struct Capture {
    host: Host,
    tree: Tree,
    contents: Contents,
}

/// Writes the capture into `dir`, and returns the lines to print.
fn capture(dir: &Path) -> anyhow::Result<Vec<String>> {
    let tree = Tree::create(dir)?;
    let host = Host::live(&Timeouts::new(Timeouts::FOR_REPORT));
    let contents = Contents {
        version: env!("CARGO_PKG_VERSION"),
        at: Timestamp::now(),
        hostname: read_trimmed(&host, "proc/sys/kernel/hostname"),
        kernel: read_trimmed(&host, "proc/sys/kernel/osrelease"),
        as_root: geteuid().is_root(),
        taken: Vec::new(),
        skipped: Vec::new(),
        never_read: NEVER_READ,
    };

    let mut capture = Capture {
        host,
        tree,
        contents,
    };
    capture.add_files()?;
    capture.add_commands()?;
    show_progress("");

    let json = serde_json::to_string_pretty(&capture.contents).unwrap_or_default();
    capture.tree.write("capture.json", &json)?;

    let (dir, taken) = (dir.display(), capture.contents.taken.len());
    ensure!(
        taken > 0,
        "found nothing to capture; capture.json in {dir} lists what was tried"
    );
    let examine = shell!("quorate-agent snapshot --root {}", dir);
    Ok(vec![
        format!(
            "captured {taken} files into {dir}; capture.json there lists what is missing, and why"
        ),
        format!("examine it with: {examine}"),
    ])
}

fn read_trimmed(host: &Host, path: &str) -> Option<String> {
    let file = host.read(path).ok()??;
    Some(file.text.trim().to_owned())
}

impl Capture {
    /// Copies all files that the sources read into the capture.
    fn add_files(&mut self) -> Result<(), TreeError> {
        for pattern in source::FILES.iter().copied().flatten() {
            show_progress(&format!("reading {pattern}"));
            match self.host.expand_pattern(pattern) {
                Ok(paths) => {
                    for path in paths {
                        self.copy_file(&path)?;
                    }
                }
                Err(error) => self.record_skipped(pattern, error_chain(&error)),
            }
        }

        for path in source::network::interfaces::files(&self.host) {
            if !self.has_file(&path) {
                self.copy_file(&path)?;
            }
        }
        Ok(())
    }

    /// Runs the commands of all sources, and stores their output below `commands/`. Then asks the daemons.
    fn add_commands(&mut self) -> Result<(), TreeError> {
        for command in source::COMMANDS.iter().copied().flatten() {
            let path = format!("commands/{}", command.capture_name());
            if let Some(why) = source::reason_to_skip(&self.host, command) {
                self.record_skipped(&path, why.to_owned());
                continue;
            }

            show_progress(&format!("reading {}", command.path));
            match self.host.command_outputs(command) {
                Ok(answers) if answers.is_empty() => {
                    self.record_skipped(&path, format!("{} is not installed", command.path));
                }
                Ok(answers) => {
                    for text in answers.iter().flatten() {
                        self.add_file(&path, &text.text, false)?;
                    }
                }
                Err(error) => self.record_skipped(&path, error_chain(&error)),
            }
        }

        for (socket, request) in source::network::ovs::json_rpc_calls(&self.host) {
            let answer = self.host.call_json_rpc(&socket, &request);
            let answer = answer.map(|found| found.map(|text| (text.text, false)));
            self.record_read_result(&socket, answer)?;
        }
        Ok(())
    }

    /// Copies one file into the capture, or records why it is skipped. Of a log, only the end is
    /// copied.
    fn copy_file(&mut self, path: &str) -> Result<(), TreeError> {
        if is_secret_file(path) {
            self.record_skipped(path, "its name says that it holds a secret".to_owned());
            return Ok(());
        }

        let found = if path.starts_with(LOGS) {
            self.host.read_end(path, MAX_LOG_BYTES)
        } else {
            let read = self.host.read(path);
            read.map(|found| found.map(|text| (text.text, false)))
        };
        self.record_read_result(path, found)
    }

    /// Records the result of reading one file: its text, and whether the text was truncated.
    fn record_read_result(
        &mut self,
        path: &str,
        found: Result<Option<(String, bool)>, HostError>,
    ) -> Result<(), TreeError> {
        match found {
            Ok(Some((text, cut))) => self.add_file(path, &text, cut)?,
            Ok(None) => self.record_skipped(path, "it is not there".to_owned()),
            Err(error) => self.record_skipped(path, error_chain(&error)),
        }
        Ok(())
    }

    /// Writes a file into the capture without its secrets, and lists it as captured.
    fn add_file(&mut self, path: &str, text: &str, cut: bool) -> Result<(), TreeError> {
        let whole_lines = if cut { skip_first_line(text) } else { text };
        let (clean, lines_left_out) = redact_file(path, whole_lines);
        self.tree.write(path, &clean)?;
        self.contents.taken.push(CapturedFile {
            path: path.to_owned(),
            bytes: clean.len(),
            lines_left_out,
            cut,
        });
        Ok(())
    }

    fn has_file(&self, path: &str) -> bool {
        self.contents.taken.iter().any(|taken| taken.path == path)
    }

    fn record_skipped(&mut self, path: &str, why: String) {
        self.contents.skipped.push(SkippedFile {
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

/// Shows the current step on a terminal, because a hanging tool delays the capture.
fn show_progress(line: &str) {
    if io::stderr().is_terminal() {
        // Ignore write errors: a closed terminal needs no progress output.
        let _ = write!(io::stderr(), "\r\u{1b}[K{line}");
    }
}
