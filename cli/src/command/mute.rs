//! `quorate mute`: the one way to say "I know".

use std::process::ExitCode;

use facts::name::identity::short_name;
use jiff::{Span, SpanRelativeTo, Timestamp};
use judge::scene::thing::Kind;
use proto::v1::{self};

use crate::client::{AlertsClient, Client, ClientArgs, ClientError, ClusterArg};
use crate::render::answer::OutputArgs;
use crate::render::{answer, terminal};
use crate::{exit, outcome};

/// Stop the alerts of a known problem for a while
///
/// The problem stays visible as muted, also if it ends and comes back. While it is worse than now, the mute does not
/// hold. Verdicts change only with --accept. Without arguments, lists what is muted and accepted.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate mute 12 --for 2h
  quorate mute 12 --for 2w --accept --reason 'the new card comes in May'
  quorate mute 12 --end
  quorate mute

`quorate check` prints the number of each warning that can be accepted.

Exit codes:
   0  DONE, or listed
   2  REFUSED: the first line says why
   3  UNKNOWN: no collector answers, it cannot save, or a name is unknown
  64  wrong usage")]
pub(crate) struct Args {
    /// The problem's number
    #[arg(value_name = "NUMBER", requires = "what")]
    problem: Option<String>,
    /// How long: 90m, 2h, 30d, 2w; at most 366d
    #[arg(long = "for", value_name = "TIME", group = "what", requires = "problem", value_parser = parse_expiry)]
    until: Option<Timestamp>,
    /// Also make it a mere note in verdicts, so that `check` can say GO
    #[arg(long, requires = "until", conflicts_with = "end")]
    accept: bool,
    /// A note for your colleagues
    #[arg(long, value_name = "TEXT", requires = "until", conflicts_with = "end")]
    reason: Option<String>,
    /// Unmute now, and revoke what was accepted with it
    #[arg(long, group = "what", requires = "problem")]
    end: bool,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Parses a duration such as `2h` or `30d`, and returns the time that far from now.
fn parse_expiry(text: &str) -> Result<Timestamp, &'static str> {
    const ADVICE: &str = "a time is a number with its unit, as in 90m, 2h, 30d, 2w";
    let span = text
        .parse::<Span>()
        .ok()
        .filter(|span| span.is_positive())
        .ok_or(ADVICE)?;
    let duration = span
        .to_duration(SpanRelativeTo::days_are_24_hours())
        .map_err(|_| ADVICE)?;
    Timestamp::now().checked_add(duration).map_err(|_| ADVICE)
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let Some(name) = &args.problem else {
        return answer::print(list_mutes(args), args.output.json);
    };

    let Ok(number) = Kind::Problem.strip(name).trim_start_matches('#').parse() else {
        let command = facts::shell!("quorate status {}", terminal::escape(name));
        terminal::print_error(&format!(
            "a problem has a number, as in 12: `{command}` shows them"
        ));
        return ExitCode::from(exit::USAGE);
    };
    let coded = mute_or_unmute(args, number).map(|response| {
        let (code, text) = outcome::code_and_text(response.outcome.as_ref());
        (code, args.output.format(&response, || text))
    });
    answer::print_verdict_or_error(coded, args.output.json)
}

fn mute_or_unmute(args: &Args, problem: u64) -> Result<v1::MuteResponse, ClientError> {
    let (client, cluster) = (Client::new(&args.client_args)?, args.cluster.name.clone());
    let Some(until) = args.until else {
        return client.call(
            AlertsClient::unmute,
            &v1::UnmuteRequest { cluster, problem },
        );
    };

    let request = v1::MuteRequest {
        cluster,
        problem,
        until_unix_ms: until.as_millisecond(),
        reason: args.reason.clone().unwrap_or_default(),
        accept: args.accept,
    };
    client.call(AlertsClient::mute, &request)
}

fn list_mutes(args: &Args) -> Result<String, ClientError> {
    let (client, cluster) = (Client::new(&args.client_args)?, args.cluster.name.clone());
    let list = client.call(AlertsClient::list_mutes, &v1::ListMutesRequest { cluster })?;
    if args.output.json {
        return Ok(answer::to_line(&list));
    }

    let mut lines = Vec::new();
    for mute in &list.mutes {
        lines.push(format!("#{} {}", mute.problem, mute.headline));
        lines.push(format!("  {}", describe(mute)));
    }
    if lines.is_empty() {
        lines.push("nothing is muted or accepted".to_owned());
    }

    Ok(terminal::wrap_all(&lines, 4, terminal::width()))
}

/// Describes a mute: `muted until 2026-11-21 16:00:00 by anna: new cables`.
pub(super) fn describe(mute: &v1::Mute) -> String {
    let accepted = if mute.accepts { " and accepted" } else { "" };
    let line = format!(
        "muted{accepted} until {} by {}",
        terminal::exact_time(mute.until_unix_ms),
        short_name(&mute.by)
    );
    match mute.reason.as_str() {
        "" => line,
        reason => format!("{line}: {reason}"),
    }
}
