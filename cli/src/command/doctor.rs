//! `quorate doctor`: judges the cluster once, without a collector.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anstyle::Style;
use proto::v1::{Diagnosis, DiagnosisEntry, DiagnosisSection, DiagnosisStatus, Severity};
use views::block::{self, HasBlock, Row};
use views::convert::{diagnosis_sections, diagnosis_sentence};
use views::layout::network;
use views::layout::node_table::NodeTable;
use views::layout::table::Table;

use crate::direct::{DirectError, Survey};
use crate::exit;
use crate::render::answer;
use crate::render::answer::OutputArgs;
use crate::render::terminal::{self, BAD, DOUBTFUL, GOOD, HEAD, PLAIN};
use crate::render::{node_table, severity, table};

/// Examine the whole cluster once, without a collector
///
/// Run it as root on one node. It reads the others over the cluster's own ssh, changes nothing, and leaves no file
/// behind. It lists what is broken, nodes that might not come back after a reboot, single points of failure, network
/// differences, and why nodes last restarted.
///
/// It does not know who else is in maintenance, so OK is no permission to reboot.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate doctor
  quorate doctor --html report.html
  quorate doctor --root captures/pve-01 captures/pve-02

Exit codes (like Nagios plugins):
   0  OK: no fault was found; weak points do not count
   1  WARNING
   2  CRITICAL
   3  UNKNOWN: nothing critical was found, but a node or a source could
      not be read
  64  wrong usage")]
pub(crate) struct Args {
    /// Examine only this node
    #[arg(long, conflicts_with = "root")]
    local: bool,
    /// Examine trees made by `quorate-agent capture`, one for each node
    #[arg(long, value_name = "DIR", num_args = 1..)]
    root: Vec<PathBuf>,
    /// Also write a report that needs no other file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Also list the recommendations of Proxmox that the cluster follows
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, thiserror::Error)]
enum DoctorError {
    #[error(transparent)]
    Read(#[from] DirectError),
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let answer = diagnose(args).map(|diagnosis| {
        let (code, _) = exit_code_and_style(diagnosis.status());
        let text = args.output.format(&diagnosis, || {
            render_diagnosis(&diagnosis, args.verbose, terminal::width())
        });
        (code, text)
    });
    answer::print_verdict_or_error(answer, args.output.json)
}

fn diagnose(args: &Args) -> Result<Diagnosis, DoctorError> {
    let survey = if args.local {
        Survey::of_own_node()
    } else if args.root.is_empty() {
        if io::stderr().is_terminal() {
            // The diagnosis does not depend on this notice.
            let _ = writeln!(io::stderr(), "reading the nodes...");
        }
        Survey::of_cluster()
    } else {
        Survey::of_captures(&args.root)
    };

    let diagnosis = survey?.diagnose();
    if let Some(path) = args.html.clone() {
        std::fs::write(&path, views::page::doctor::render(&diagnosis))
            .map_err(|source| DoctorError::Write { path, source })?;
    }
    Ok(diagnosis)
}

/// This node's own faults, for when no collector answers.
pub(super) struct OwnFaults {
    pub(super) text: String,
    /// Whether a critical fault can explain the missing answer.
    pub(super) is_critical: bool,
}

/// Diagnoses this node alone, and formats only its current faults, so that they fit on a console.
pub(super) fn diagnose_own_node() -> Result<OwnFaults, DirectError> {
    let mut diagnosis = Survey::of_own_node()?.diagnose();
    diagnosis.entries.retain(is_current_fault);

    let node = diagnosis.nodes.concat();
    let head = if diagnosis.entries.is_empty() {
        format!("No collector answers. {node} finds no problem in itself.")
    } else {
        format!("No collector answers. {node} finds this in itself:")
    };
    let hint = "`quorate doctor` also reads the other nodes.";

    let width = terminal::width();
    let mut text = String::new();
    if let Some(reset) = &diagnosis.pending_reset {
        text += &indented_line(&views::text::coming_reset(reset), 0, BAD, width);
    }
    text += &indented_line(&head, 0, HEAD, width);
    text += &render_entries(&diagnosis.entries, false, width);
    text += &indented_line(hint, 0, PLAIN, width);

    Ok(OwnFaults {
        text,
        is_critical: diagnosis.entries.iter().any(is_critical),
    })
}

fn is_critical(entry: &DiagnosisEntry) -> bool {
    entry.severity() == Severity::Critical
}

/// Whether the entry is critical, or is about something that is broken now or could not be read.
fn is_current_fault(entry: &DiagnosisEntry) -> bool {
    is_critical(entry)
        || matches!(
            entry.section(),
            DiagnosisSection::Broken | DiagnosisSection::Unread
        )
}

fn exit_code_and_style(status: DiagnosisStatus) -> (u8, Style) {
    match status {
        DiagnosisStatus::Ok => (0, GOOD),
        DiagnosisStatus::Warning => (1, DOUBTFUL),
        DiagnosisStatus::Critical => (2, BAD),
        DiagnosisStatus::Unknown | DiagnosisStatus::Unspecified => (exit::UNKNOWN, DOUBTFUL),
    }
}

fn render_diagnosis(diagnosis: &Diagnosis, is_verbose: bool, width: Option<usize>) -> String {
    let (_, style) = exit_code_and_style(diagnosis.status());
    let mut text = indented_line(&diagnosis_sentence(diagnosis), 0, style, width);
    if let Some(overview) = &diagnosis.overview {
        text.push('\n');
        text += &node_table::render_table(&NodeTable::new(overview), terminal::table_width());
    }

    for (title, entries) in diagnosis_sections(diagnosis) {
        text += &render_heading(title, width);
        text += &render_entries(entries, is_verbose, width);
    }

    let tables = diagnosis.network.iter().flat_map(network::networks);
    let differing = Vec::from_iter(tables.filter(Table::has_differences));
    if !differing.is_empty() {
        text += &render_heading(
            "Network differences (* differs from the other nodes)",
            width,
        );
        for table in &differing {
            text += &table::render_table(table, width);
        }
    }

    if is_verbose && !diagnosis.passed.is_empty() {
        text += &render_heading("Passed", width);
        for statement in &diagnosis.passed {
            text += &indented_line(statement, 2, PLAIN, width);
        }
    }
    text + "\n" + &terminal::render_list("Not checked", &diagnosis.not_checked, width)
}

fn render_heading(title: &str, width: Option<usize>) -> String {
    format!("\n{}", indented_line(title, 0, HEAD, width))
}

fn render_entries(entries: &[DiagnosisEntry], is_verbose: bool, width: Option<usize>) -> String {
    let mut text = String::new();
    for entry in entries {
        let mut rows = entry.rows();
        if is_verbose {
            rows.push(Row::new(
                "and",
                entry.effects.iter().map(|it| it.headline.clone()),
            ));
            rows.push(Row::new(
                "seen",
                views::text::evidence_lines(&entry.evidence),
            ));
        }
        text += &render_headline(entry, width);
        text += &block::to_text(&rows, 4, width);
        // A wrapped address cannot be opened.
        text += &block::to_text(&[Row::new("see", entry.source.clone())], 4, None);
    }
    text
}

fn render_headline(entry: &DiagnosisEntry, width: Option<usize>) -> String {
    let label = match entry.at_unix_ms {
        Some(at) => terminal::exact_time(at),
        None => severity::word(entry.severity()),
    };
    let rule = entry.rule.as_ref().map(|rule| format!(" ({rule})"));
    let words = format!("{label}: {}{}", entry.headline, rule.unwrap_or_default());
    indented_line(&words, 2, severity::style(entry.severity()), width)
}

fn indented_line(words: &str, indent: usize, style: Style, width: Option<usize>) -> String {
    terminal::styled(style, &(" ".repeat(indent) + words), indent + 2, width)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn entry(section: DiagnosisSection, rule: &str, headline: &str) -> DiagnosisEntry {
        DiagnosisEntry {
            section: section.into(),
            severity: Severity::Warning.into(),
            rule: Some(rule.to_owned()),
            headline: headline.to_owned(),
            step: format!("Fix {rule}."),
            ..DiagnosisEntry::default()
        }
    }

    #[test]
    fn source_is_always_shown_and_passes_only_on_request() {
        let advice = DiagnosisEntry {
            source: Some("https://example.com/#links".to_owned()),
            ..entry(DiagnosisSection::WeakPoint, "weak", "one link")
        };
        let diagnosis = Diagnosis {
            entries: vec![advice],
            passed: vec!["three votes".to_owned()],
            ..Diagnosis::default()
        };
        for is_verbose in [false, true] {
            let text = render_diagnosis(&diagnosis, is_verbose, None);
            assert!(text.contains("see   https://example.com/#links"));
            assert_eq!(text.contains("three votes"), is_verbose);
        }
    }

    #[test]
    fn entry_is_one_block_without_its_effects() {
        let effect = entry(DiagnosisSection::Broken, "effect", "a link is down");
        let cause = DiagnosisEntry {
            effects: vec![effect; 5],
            ..entry(DiagnosisSection::Broken, "cause", "eno1\x1b is down")
        };
        let weak = |headline| entry(DiagnosisSection::WeakPoint, "weak", headline);
        let diagnosis = Diagnosis {
            status: DiagnosisStatus::Warning.into(),
            summary: "1 fault".to_owned(),
            entries: vec![cause, weak("on pve-01"), weak("on pve-02")],
            not_checked: vec!["the rest".to_owned()],
            ..Diagnosis::default()
        };
        let text =
            anstream::adapter::strip_str(&render_diagnosis(&diagnosis, false, None)).to_string();
        expect![[r#"
            WARNING - 1 fault

            Broken now
              warning: eno1\u{1b} is down (cause)
                do    Fix cause.

            Advice
              warning: on pve-01 (weak)
                do    Fix weak.
              warning: on pve-02 (weak)
                do    Fix weak.

            Not checked: the rest
        "#]]
        .assert_eq(&text);
    }
}
