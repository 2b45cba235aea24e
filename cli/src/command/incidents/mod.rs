//! `quorate incidents`: lists the incidents, or shows one incident in full.

mod table;

use std::process::ExitCode;

use proto::{json, v1};

use crate::client::{Client, ClientArgs, ClientError};
use crate::{answer, terminal};

/// Show what is wrong, each cause once, and what to do
///
/// With a NUMBER, shows that incident in full: effects, evidence, what to do, and history. The exit code says
/// only if the collector answered. Times are in your time zone; JSON has UTC.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate incidents
  quorate incidents 7
  quorate incidents --all --json | jq '.clusters[].incidents[].headline'

Exit codes:
   0  the collector answered
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster, no incident of this number
  64  wrong usage")]
pub(crate) struct Args {
    /// Show this incident in full, open or ended
    #[arg(value_name = "NUMBER", value_parser = number)]
    number: Option<u64>,
    /// Only this cluster, by name or id
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
    /// Also show ended incidents
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// Parses an incident number, with or without `#`.
pub(super) fn number(text: &str) -> Result<u64, &'static str> {
    let digits = text.strip_prefix('#').unwrap_or(text);
    digits
        .parse()
        .map_err(|_| "an incident has a number, as in 7")
}

/// An error that prevents `quorate incidents` from answering.
#[derive(Debug, thiserror::Error)]
enum IncidentsError {
    #[error(transparent)]
    NoAnswer(#[from] ClientError),
    #[error(
        "there is no incident #{number}, or it ended long ago; {}",
        if open.is_empty() { "none is open".to_owned() } else { format!("open incidents: {}", open.join(", ")) }
    )]
    NoSuchNumber { number: u64, open: Vec<String> },
}

pub(crate) fn run(args: &Args) -> ExitCode {
    answer::give(ask(args), args.json)
}

fn ask(args: &Args) -> Result<String, IncidentsError> {
    let cluster = args.cluster.as_deref().filter(|name| !name.is_empty());
    let with_closed = args.all || args.number.is_some();
    let answered = Client::new(&args.client_args)?.complete_status(cluster, with_closed)?;
    let width = terminal::width();
    match args.number {
        Some(number) => one(answered, number, args.json, width),
        None if args.json => Ok(json::to_line(&answered)),
        None => Ok(table::render_incidents(&answered, width)),
    }
}

/// Formats the open incidents, as the command does without arguments.
pub(super) fn render(status: &v1::GetStatusResponse) -> String {
    table::render_incidents(status, terminal::width())
}

/// Shows the incident with this number in every cluster that has one.
fn one(
    mut answered: v1::GetStatusResponse,
    number: u64,
    is_json: bool,
    width: Option<usize>,
) -> Result<String, IncidentsError> {
    let clusters = &mut answered.clusters;
    if clusters
        .iter()
        .all(|cluster| cluster.incident(number).is_none())
    {
        let all = clusters.iter().flat_map(|cluster| &cluster.incidents);
        let open = all.filter(|incident| incident.closed_unix_ms.is_none());
        let open = open
            .map(|incident| format!("#{}", incident.number))
            .collect();
        return Err(IncidentsError::NoSuchNumber { number, open });
    }

    for cluster in clusters.iter_mut() {
        cluster.incidents = Vec::from_iter(cluster.incident(number).cloned());
    }
    clusters.retain(|cluster| !cluster.incidents.is_empty());
    if is_json {
        return Ok(json::to_line(&answered));
    }

    let mut texts = Vec::new();
    for cluster in clusters.iter() {
        for incident in &cluster.incidents {
            texts.push(table::render_incident(cluster, incident, width));
        }
    }
    Ok(texts.join("\n"))
}
