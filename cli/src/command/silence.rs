//! `quorate silence`: pauses alerts for selected incidents.

use std::process::ExitCode;

use clap::{ArgGroup, Subcommand};
use health::pattern::Pattern;
use jiff::Timestamp;
use proto::v1;

use super::incidents::number;
use crate::client::{Client, ClientArgs, ClientError, ClusterArg};
use crate::until::until;
use crate::{answer, outcome, terminal};

/// Hold back alerts for a while
///
/// Only alerts stop: incidents are still listed, and `quorate check` still counts them. If an incident is open
/// when the silence ends, its alert goes out then.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate silence add --subject pve-03 --until 8h --reason 'new mainboard'
  quorate silence add --rule 'bond-*' --subject 'pve-0[1-3]' --until 90m --reason 'new cables'
  quorate silence add --incident 12 --until 2027-03-01 --reason 'the new card comes in March'
  quorate silence list
  quorate silence expire 3

In patterns `*` is any text, `?` one letter, `[a-c]` one letter of these. A subject is the `subject.label` of `quorate incidents --json`; the
name of a node matches everything on that node. All given options must match.

Exit codes:
   0  it is done, or listed
   2  refused; the first line says why
   3  UNKNOWN: no collector answers, it cannot save, or there is no such node
  64  wrong usage")]
pub(crate) struct Args {
    #[command(subcommand)]
    what: SilenceCommand,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum SilenceCommand {
    /// Silence the alerts of a rule, a subject or an incident
    Add(SilenceArgs),
    /// List active silences, those of the last day, and acknowledgements
    List,
    /// End a silence early
    Expire {
        /// The id from `quorate silence list`
        id: u64,
    },
}

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("of").args(["rule", "subject", "incident"]).required(true).multiple(true))]
struct SilenceArgs {
    /// Incidents whose rule matches
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    rule: Option<Pattern>,
    /// Incidents whose subject matches: pve-03, pve-02/bond0
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    subject: Option<Pattern>,
    /// One incident that is open, by its number
    #[arg(long, value_name = "N", value_parser = number)]
    incident: Option<u64>,
    /// How long from now (90m, 8h, 2w), or a day or a time (2027-03-01, 2027-03-01T12:00:00Z; a day begins at midnight UTC)
    #[arg(long, value_name = "WHEN", value_parser = until)]
    until: Timestamp,
    /// The reason, shown to your colleagues
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

fn pattern(text: &str) -> Result<Pattern, String> {
    if text.trim().is_empty() {
        return Err("the pattern is empty; leave the option out to match everything".to_owned());
    }
    Pattern::new(text).map_err(|error| error.to_string())
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let client = Client::new(&args.client_args);
    match &args.what {
        SilenceCommand::List => {
            answer::give(client.and_then(|client| list(args, &client)), args.json)
        }
        SilenceCommand::Add(add) => {
            let request = request(&args.cluster.name, add);
            outcome::give(
                client.and_then(|client| client.silence(&request)),
                args.json,
            )
        }
        SilenceCommand::Expire { id } => {
            let request = v1::ExpireRequest {
                cluster: args.cluster.name.clone(),
                id: *id,
            };
            outcome::give(client.and_then(|client| client.expire(&request)), args.json)
        }
    }
}

fn request(cluster: &str, add: &SilenceArgs) -> v1::SilenceRequest {
    let text = |pattern: &Option<Pattern>| pattern.as_ref().map(Pattern::to_string);
    v1::SilenceRequest {
        cluster: cluster.to_owned(),
        rule: text(&add.rule).unwrap_or_default(),
        subject: text(&add.subject).unwrap_or_default(),
        incident: add.incident,
        until_unix_ms: add.until.as_millisecond(),
        reason: add.reason.clone(),
    }
}

fn list(args: &Args, client: &Client) -> Result<String, ClientError> {
    let list = client.silences(&args.cluster.name)?;
    Ok(if args.json {
        answer::to_line(&list)
    } else {
        render(&list, terminal::width())
    })
}

fn render(list: &v1::ListSilencesResponse, width: Option<usize>) -> String {
    let silence = |one: &v1::Silence| match one.is_active {
        true => one.sentence.clone(),
        false => format!("over: {}", one.sentence),
    };
    let silences = list.silences.iter().map(silence);
    let known = list.acknowledgements.iter().map(|one| one.sentence.clone());
    let lines: String = silences
        .chain(known)
        .map(|line| terminal::wrap(&terminal::foreign(&line), 2, width))
        .collect();
    if lines.is_empty() {
        return "nothing is silenced or acknowledged\n".to_owned();
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn list_includes_expired_silences_and_acknowledgements() {
        let silence = |id: u64, is_active| v1::Silence {
            id,
            is_active,
            sentence: format!("silence {id}: rule bond-*: until then, by anna: new\u{1b}cables"),
            ..v1::Silence::default()
        };
        let list = v1::ListSilencesResponse {
            silences: vec![silence(2, true), silence(1, false)],
            acknowledgements: vec![v1::Acknowledgement {
                sentence: "#12 is known to anna since then: on it".to_owned(),
                ..v1::Acknowledgement::default()
            }],
        };
        let expected = "\
silence 2: rule bond-*: until then, by anna: new\\u{1b}cables
over: silence 1: rule bond-*: until then, by anna: new\\u{1b}cables
#12 is known to anna since then: on it
";
        assert_eq!(render(&list, None), expected);
        expect![[r#"
            nothing is silenced or acknowledged
        "#]]
        .assert_eq(&render(&v1::ListSilencesResponse::default(), None));
    }

    #[test]
    fn invalid_pattern_is_a_usage_error() {
        for text in ["", " ", "bond-[", "[]"] {
            assert!(pattern(text).is_err(), "{text:?}");
        }
        assert!(pattern("pve-0[1-3]/*").is_ok());
    }
}
