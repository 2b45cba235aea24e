//! `quorate why`: a post-mortem from the nodes' journals and a collector's records.

mod collector;
pub(crate) mod events;
mod journals;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use facts::journal::past::Past;
use facts::name::NodeName;
use facts::text::error_chain;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use judge::report::why::{Analysis, Line, PostMortem, Question, Section};
use judge::scene::thing::Kind;
use proto::v1;
use serde::Serialize;

use self::collector::Records;
use self::events::{LineLimit, since};
use crate::client::{ClientArgs, ClientError, ClusterArg, own_node};
use crate::command::status::problem::render_problem;
use crate::direct;
use crate::render::answer;
use crate::render::answer::OutputArgs;
use crate::render::terminal::{self, BAD, HEAD, PLAIN};
use crate::ssh::{self, Node, SshError};

/// A report is meant to be pasted into a mail or a forum.
const MAX_WIDTH: usize = 80;

/// Show what happened: outages, restarts, past problems, events
///
/// Finds the outages and says of each what became of the nodes, the probable cause, and what to do.
/// Root on a node needs no collector: it reads all nodes' journals over the cluster's own ssh, even for the time
/// before Quorate was installed.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate why
  quorate why pve-03 --since yesterday
  quorate why --since '2026-11-21 02:00'
  quorate why --html outage.html
  quorate why sw-a
  quorate why problem:12
  quorate why pve-03 --events -f

Exit codes:
   0  answered, even if nothing happened
   3  no answer: no collector and no journal, or a name is unknown or ambiguous
  64  wrong usage")]
#[command(mut_arg("json", |arg| arg.help("Print one JSON object; with --events, one a line")))]
pub(crate) struct Args {
    /// Only what affected this node, guest, switch, port, storage or VLAN, or only this problem
    #[arg(value_name = "THING")]
    pub(super) target: Option<String>,
    /// Since when: yesterday, 2h, 3d, '2026-11-21 14:00' [default: 24h, or the last outage]
    #[arg(long, value_name = "WHEN", value_parser = since::parse)]
    pub(super) since: Option<Timestamp>,
    /// List journal lines, changes and updates of problems in the order of arrival. THING must be a node
    #[arg(long)]
    events: bool,
    /// Only the newest N events, up to 10000, or `all` [default: 50, or all with --since]
    #[arg(short = 'n', long, value_name = "N", value_parser = events::parse_line_limit, requires = "events")]
    pub(super) lines: Option<LineLimit>,
    /// Keep printing new events, until Ctrl-C
    #[arg(short, long, requires = "events")]
    pub(super) follow: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterArg,
    /// Also show all problems, each outage's timeline, the unusual lines, what had changed, and what was not read
    #[arg(short, long, conflicts_with = "events")]
    verbose: bool,
    /// Read only this node's journal, and ask no collector
    #[arg(long, conflicts_with_all = ["events", "lines", "follow"])]
    local: bool,
    /// Also write a report that needs no other file
    #[arg(long, value_name = "FILE", conflicts_with = "events")]
    html: Option<PathBuf>,
    #[command(flatten)]
    pub(super) client_args: ClientArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, thiserror::Error)]
enum WhyError {
    #[error("{0}; and the nodes' journals do not help: {1}")]
    Neither(String, NoJournal),
    #[error(transparent)]
    NoJournal(#[from] NoJournal),
    #[error(transparent)]
    NotFound(ClientError),
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

#[derive(Debug, thiserror::Error)]
enum NoJournal {
    #[error("this machine is not a Proxmox VE node")]
    NoNode,
    #[error("only root can read the journals")]
    NotRoot,
    #[error("{0} is none of the nodes that are read, and other names need a collector")]
    OtherName(String),
    #[error("cannot read any journal: {0}")]
    Unread(String),
    #[error(transparent)]
    Nodes(#[from] SshError),
}

#[derive(Serialize)]
struct Answer {
    #[serde(flatten)]
    report: PostMortem,
    /// The collector's problems of the period, in full.
    problems: Vec<v1::Problem>,
    #[serde(skip)]
    is_about_problem: bool,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    if args.events {
        return events::run(args);
    }

    let text = build_post_mortem(args).map(|answer| {
        args.output
            .format(&answer, || render(&answer, args.verbose))
    });
    answer::print(text, args.output.json)
}

fn build_post_mortem(args: &Args) -> Result<Answer, WhyError> {
    let mut question = Question {
        now: Timestamp::now(),
        since: args.since,
        node: None,
        zone: TimeZone::system(),
    };
    let mut records = gather_records(args, &mut question)?;

    // Outages belong to nodes. For anything else, only its problems are listed.
    if args.target.is_some() && question.node.is_none() {
        records.past = Past::default();
    }

    let report = Analysis::new(&question, records.past, &records.lines).report(records.notes);
    if let Some(path) = args.html.clone() {
        std::fs::write(&path, views::page::why::render(&report))
            .map_err(|source| WhyError::Write { path, source })?;
    }
    let kind = records.target.as_ref().map(v1::Thing::kind);
    Ok(Answer {
        report,
        problems: records.problems,
        is_about_problem: kind == Some(v1::ThingKind::Problem),
    })
}

/// Reads the collector, the journals or both, and sets the node that is asked about.
fn gather_records(args: &Args, question: &mut Question) -> Result<Records, WhyError> {
    if args.local {
        return Ok(records_from_journals(args, question)?);
    }

    let mut records = match collector::fetch_records(args, question) {
        Ok(records) => records,
        Err(error @ ClientError::NotFound { .. }) => return Err(WhyError::NotFound(error)),
        Err(error) => return fall_back_to_journals(args, question, &error),
    };

    if let Some(target) = &records.target {
        if target.kind() != v1::ThingKind::Node {
            return Ok(records);
        }
        question.node = NodeName::new(&target.id).ok();
    }

    // The question can be about another cluster than this node's.
    let is_own = own_node::node_name().is_ok_and(|own| records.past.nodes.contains_key(&own));
    match journal_nodes(args) {
        Ok(nodes) if is_own => read_journals(&nodes, question, &mut records.past),
        _ => records.notes.push(Line::new(
            "This comes from the collector's records. Run as root on a node, `quorate why` also \
             reads the journals, the package logs and the backups.",
        )),
    }
    Ok(records)
}

/// Reads only the journals, after the collector has failed with `error`.
fn fall_back_to_journals(
    args: &Args,
    question: &mut Question,
    error: &ClientError,
) -> Result<Records, WhyError> {
    let why = error_chain(error);
    let is_installed = !matches!(error, ClientError::NoIdentity { .. });

    let mut records = match records_from_journals(args, question) {
        Ok(records) => records,
        Err(name @ NoJournal::OtherName(_)) if !is_installed => return Err(name.into()),
        Err(no_journal) => return Err(WhyError::Neither(why, no_journal)),
    };
    if is_installed {
        let note = Line::new(format!("No collector answers: {why}"));
        records.notes.push(note);
    }
    Ok(records)
}

/// Reads the nodes' journals without a collector, and sets the node that is asked about.
fn records_from_journals(args: &Args, question: &mut Question) -> Result<Records, NoJournal> {
    let nodes = journal_nodes(args)?;
    if let Some(typed) = &args.target {
        let name = Kind::Node.strip(typed);
        let Some(node) = nodes.iter().find(|node| node.name.as_str() == name) else {
            return Err(NoJournal::OtherName(typed.clone()));
        };
        question.node = Some(node.name.clone());
    }

    let mut records = Records::default();
    read_journals(&nodes, question, &mut records.past);

    let read = &records.past.nodes;
    if !read.values().any(|node| node.is_read) {
        let error = read.values().find_map(|node| node.error.as_deref());
        let error = terminal::escape(error.unwrap_or_default());
        return Err(NoJournal::Unread(error));
    }
    Ok(records)
}

/// Returns the nodes whose journals to read.
fn journal_nodes(args: &Args) -> Result<Vec<Node>, NoJournal> {
    if !args.local && !direct::is_node() {
        return Err(NoJournal::NoNode);
    }
    if !own_node::is_root() {
        return Err(NoJournal::NotRoot);
    }

    let mut nodes = ssh::cluster_nodes()?;
    nodes.retain(|node| node.is_local || !args.local);
    Ok(nodes)
}

fn read_journals(nodes: &[Node], question: &Question, past: &mut Past) {
    if let Ok(conf) = ssh::read_corosync_conf() {
        past.ids.extend(facts::corosync::conf::names_by_id(&conf));
    }
    journals::read(nodes, question.read_since(), past);
}

fn render(answer: &Answer, is_verbose: bool) -> String {
    let width = terminal::table_width().min(MAX_WIDTH);
    match answer.problems.as_slice() {
        [problem] if answer.is_about_problem => render_problem(problem, Some(width)),
        _ => render_post_mortem(&answer.report, is_verbose, width),
    }
}

fn render_post_mortem(report: &PostMortem, is_verbose: bool, width: usize) -> String {
    let mut text = terminal::styled(HEAD, &report.summary, 2, Some(width));
    for outage in &report.outages {
        let style = if outage.is_planned { HEAD } else { BAD };
        let title = format!("{}  {}; {}", outage.label, outage.headline, outage.outcome);
        text.push('\n');
        text += &terminal::styled(style, &title, 2, Some(width));

        for (label, lines) in [("why", &outage.why[..]), ("do", outage.step.as_slice())] {
            for (index, line) in lines.iter().enumerate() {
                let label = if index == 0 { label } else { "" };
                let mark = if line.is_quote { "> " } else { "" };
                let row = format!("  {label:5}{mark}{}", line.text);
                text += &terminal::styled(PLAIN, &row, 7 + mark.len(), Some(width));
            }
        }
        for section in outage.details.iter().filter(|_| is_verbose) {
            text += &render_section(section, 2, width);
        }
    }

    let details = report.details.iter().filter(|_| is_verbose);
    for section in report.sections.iter().chain(details) {
        text += &render_section(section, 0, width);
    }
    if !is_verbose && !report.outages.is_empty() {
        text += "\nThe timelines, and what was read: -v\n";
    }
    text
}

fn render_section(section: &Section, indent: usize, width: usize) -> String {
    let margin = " ".repeat(indent);
    let title = format!("{margin}{}", section.title);
    let mut text = format!("\n{}", terminal::styled(HEAD, &title, indent, Some(width)));

    for line in &section.lines {
        let mut head = format!("{margin}  ");
        if !line.label.is_empty() {
            head += &format!("{}  ", line.label);
        }
        if line.is_quote {
            head += "> ";
        }

        let hanging = head.len().max(indent + 4);
        text += &terminal::styled(PLAIN, &(head + &line.text), hanging, Some(width));
    }
    text
}
