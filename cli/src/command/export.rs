//! `quorate export`: saves the collector's recording of a problem or a verdict.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use facts::shell;
use proto::v1::{self, export_request::Around};

use super::maintenance::parse_duration_s;
use crate::client::{Client, ClientArgs, ClientError, ClusterArg};
use crate::render::answer;

/// Save a problem or a verdict as one file, for a bug report
///
/// The file holds what the nodes reported at that time, with other names and addresses.
/// `quorate-collector replay FILE` judges it again on any machine.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate export 12              a wrong alert
  quorate export v1a2c5e40f3a    a wrong verdict; `quorate check -v` prints its id
  quorate export                 a missing alert: the last minutes
  quorate export --last 3h       the problems and verdicts of three hours

Exit codes:
   0  saved
   3  no collector answers, nothing is recorded, or the file cannot be written
  64  wrong usage")]
pub(crate) struct Args {
    /// The number of a problem, or the id of a verdict
    #[arg(value_name = "PROBLEM|VERDICT", value_parser = parse_target)]
    target: Option<Around>,
    /// Save what is recorded of this much time instead
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration_s, conflicts_with = "target")]
    last: u32,
    /// The new file
    #[arg(
        long,
        value_name = "FILE",
        default_value = "quorate-recording.jsonl.gz"
    )]
    out: PathBuf,
    /// Keep the real names, addresses and free text. Do not publish such a file
    #[arg(long)]
    keep_names: bool,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
}

#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error(transparent)]
    NoAnswer(#[from] ClientError),
    #[error("cannot create {} (--out names another file)", path.display())]
    Write { path: PathBuf, source: io::Error },
}

fn parse_target(text: &str) -> Result<Around, &'static str> {
    if text.starts_with('v') {
        return Ok(Around::Verdict(text.to_owned()));
    }

    let number = text.trim_start_matches("problem:").trim_start_matches('#');
    number
        .parse()
        .map(Around::Problem)
        .map_err(|_| "name a problem, such as 12, or a verdict, such as v1a2c5e40f3a")
}

pub(crate) fn run(args: &Args) -> ExitCode {
    answer::print(export(args), false)
}

fn export(args: &Args) -> Result<String, ExportError> {
    let response = Client::new(&args.client_args)?.export(&v1::ExportRequest {
        cluster: args.cluster.name.clone(),
        around: Some(args.target.clone().unwrap_or(Around::LastS(args.last))),
        keeps_names: args.keep_names,
    })?;
    write_private_file(&args.out, &response.recording).map_err(|source| ExportError::Write {
        path: args.out.clone(),
        source,
    })?;

    let names = if args.keep_names { "the real" } else { "other" };
    let path = args.out.display().to_string();
    Ok(format!(
        "saved {path} ({} kB), with {names} names and addresses\n  to read it: `{}`\n  to judge it again: `{}`\n",
        response.recording.len().div_ceil(1_000),
        shell!("zless {}", path),
        shell!("quorate-collector replay {}", path),
    ))
}

fn write_private_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(content)?;
    file.sync_all()
}
