//! `quorate accept`: a warning, or a condition that stands, is a note until a day.

use std::process::ExitCode;

use jiff::Timestamp;
use proto::v1;

use crate::client::{Client, ClientArgs, ClientError};
use crate::until::until;
use crate::{answer, exit, terminal, verdict_output};

/// Accept a known warning until a date, so that `check` says GO
///
/// Without arguments, lists what is accepted. You can accept four kinds of current problem: a node that stays
/// off (node-down), a lost network path (redundancy), a wrong MTU, VLAN or speed (fault), a guest without a backup
/// (no-backup-seen). You cannot accept missing votes, another maintenance, a node that would not boot, or missing data.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate accept node-down pve-08 --until 2027-03-01 --reason 'a spare, switched off'
  quorate accept no-backup-seen 104 --until 90d --reason 'a test machine'
  quorate accept redundancy pve-02/bond0 --until 2w --reason 'the new card comes in May'
  quorate accept node-down pve-08 --take-back
  quorate accept

`quorate check --json` shows KIND and SUBJECT of each reason. If one more port fails, the warning comes back.
An acceptance ends at --until, when the node is back, or when the path has worked for ten minutes.

Exit codes (like Nagios plugins):
   0  it is done, or listed
   2  it cannot be accepted; the first line says why
   3  UNKNOWN: no collector that answers
  64  wrong usage")]
pub(crate) struct Args {
    /// The kind of warning: node-down, redundancy or no-backup-seen
    #[arg(requires = "subject", value_name = "KIND")]
    kind: Option<String>,
    /// The node, interface or guest: pve-08, pve-02/bond0, 104
    #[arg(requires = "what", value_name = "SUBJECT")]
    subject: Option<String>,
    /// A day or a time (2027-03-01, 2027-03-01T12:00:00Z; a day begins at midnight UTC), or how long from now (90d, 2w, 12h)
    #[arg(long, value_name = "DATE", group = "what", requires = "reason", value_parser = until)]
    until: Option<Timestamp>,
    /// The reason, shown to your colleagues
    #[arg(long, requires = "until")]
    reason: Option<String>,
    /// End the acceptance, so that the warning counts again
    #[arg(long, group = "what", requires = "kind", conflicts_with = "reason")]
    take_back: bool,
    /// The cluster, by name or id, if the collector has several
    #[arg(
        long,
        value_name = "CLUSTER",
        default_value = "",
        hide_default_value = true
    )]
    cluster: String,
    #[command(flatten)]
    whom: ClientArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let asked = Client::new(&args.whom).and_then(|client| ask(args, &client));
    let unknown = |error: ClientError| (exit::UNKNOWN, verdict_output::unknown(&error, args.json));
    let (code, text) = asked.unwrap_or_else(unknown);
    answer::give_with(code, &text)
}

fn ask(args: &Args, client: &Client) -> Result<(u8, String), ClientError> {
    let cluster = args.cluster.clone();
    let (Some(kind), Some(subject)) = (args.kind.clone(), args.subject.clone()) else {
        return list(args, client);
    };
    let given = match args.until {
        Some(until) => client.accept(&v1::AcceptRequest {
            cluster,
            kind,
            subject,
            until_unix_ms: until.as_millisecond(),
            reason: args.reason.clone().unwrap_or_default(),
        })?,
        None => client.take_back(&v1::TakeBackRequest {
            cluster,
            kind,
            subject,
        })?,
    };
    let verdict = given.verdict.unwrap_or_default();
    let text = if args.json {
        given.json + "\n"
    } else {
        verdict_output::render(&verdict, terminal::width())
    };
    Ok((verdict_output::code(&verdict), text))
}

fn list(args: &Args, client: &Client) -> Result<(u8, String), ClientError> {
    let list = client.accepted(&args.cluster)?;
    if args.json {
        return Ok((0, list.json + "\n"));
    }
    if list.accepted.is_empty() {
        return Ok((0, "nothing is accepted\n".to_owned()));
    }
    let line = |one: &v1::Accepted| {
        terminal::wrap(&terminal::foreign(&one.sentence), 2, terminal::width())
    };
    Ok((0, list.accepted.iter().map(line).collect()))
}
