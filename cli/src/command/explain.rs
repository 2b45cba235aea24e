//! `quorate explain RULE`: prints a rule's page from `docs/rules`.

use std::process::ExitCode;

use judge::rule;

use crate::terminal::HEAD;
use crate::{answer, terminal};

/// Explain a rule: what it means, an example, and what to do
///
/// Without a rule, lists all rules.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate explain
  quorate explain bond-degraded

Exit codes:
   0  the rule was shown
   3  there is no rule of this name
  64  wrong usage")]
pub(crate) struct Args {
    /// As an incident names it: bond-degraded
    #[arg(value_name = "RULE")]
    rule: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum NoPage {
    #[error("there is no rule {name:?}{}", suggestion_suffix(near))]
    Unknown {
        name: String,
        near: Vec<&'static str>,
    },
}

fn suggestion_suffix(near: &[&str]) -> String {
    match near {
        [] => "; `quorate explain` lists all rules".to_owned(),
        near => format!("; similar: {}", near.join(", ")),
    }
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let answer = match &args.rule {
        None => Ok(render_rule_list()),
        Some(name) => render_rule_page(name),
    };
    answer::print(answer, false)
}

fn render_rule_list() -> String {
    let widest = rule::all().map(|rule| rule.name.len()).max();
    let name_width = widest.unwrap_or_default();

    let mut text = String::new();
    for rule in rule::all() {
        let line = format!("{:name_width$}  {}", rule.name, rule.title());
        text += &terminal::wrap(&line, name_width + 2, Some(terminal::table_width()));
    }
    text
}

fn render_rule_page(name: &str) -> Result<String, NoPage> {
    let Some(rule) = rule::named(name) else {
        return Err(NoPage::Unknown {
            name: name.to_owned(),
            near: similar_names(name),
        });
    };
    // If the output is not a terminal, return the raw Markdown.
    let Some(width) = terminal::width() else {
        return Ok(rule.documentation());
    };
    Ok(render_markdown(&rule.documentation(), width))
}

fn render_markdown(page: &str, width: usize) -> String {
    let width = Some(width);
    let mut text = String::new();
    for block in unwrap_paragraphs(page) {
        if block.starts_with('#') {
            let heading = block.trim_start_matches('#').trim_start();
            let wrapped = terminal::wrap(heading, 0, width);
            text += &format!("{HEAD}{}{HEAD:#}\n", wrapped.trim_end());
        } else if block.is_empty() {
            text.push('\n');
        } else {
            text += &terminal::wrap(&block, list_marker_width(&block), width);
        }
    }
    text
}

/// Joins each paragraph into one line, so that it can be wrapped again.
fn unwrap_paragraphs(page: &str) -> Vec<String> {
    let mut blocks: Vec<String> = Vec::new();
    for line in page.lines() {
        match blocks.last_mut() {
            Some(block) if continues_paragraph(block, line) => {
                block.push(' ');
                block.push_str(line.trim_start());
            }
            _ => blocks.push(line.to_owned()),
        }
    }
    blocks
}

fn continues_paragraph(block: &str, line: &str) -> bool {
    is_prose(block) && is_prose(line) && list_marker_width(line) == 0
}

/// Whether a line is neither empty nor a heading.
fn is_prose(line: &str) -> bool {
    !line.is_empty() && !line.starts_with('#')
}

/// Returns the rule names that resemble `name`, as suggestions for a typo.
fn similar_names(name: &str) -> Vec<&'static str> {
    let mut similar: Vec<(f64, &'static str)> = Vec::new();
    for rule in rule::all() {
        let similarity = strsim::jaro_winkler(rule.name, name);
        if similarity >= MIN_SIMILARITY {
            similar.push((similarity, rule.name));
        }
    }

    similar.sort_by(|(first, _), (second, _)| second.total_cmp(first));
    similar.truncate(MAX_SUGGESTIONS);
    similar.into_iter().map(|(_, name)| name).collect()
}

/// The minimum similarity (0 to 1) of a suggestion.
const MIN_SIMILARITY: f64 = 0.75;
const MAX_SUGGESTIONS: usize = 3;

/// The length of a list marker such as `1. ` or `- `, or 0 if the line has none.
fn list_marker_width(line: &str) -> usize {
    if line.starts_with("- ") {
        return 2;
    }

    let rest = line.trim_start_matches(|ch: char| ch.is_ascii_digit());
    let digits = line.len() - rest.len();
    if digits > 0 && rest.starts_with(". ") {
        return digits + 2;
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_rule_suggests_similar_names() {
        let error = render_rule_page("bond-degradd").unwrap_err().to_string();
        expect_test::expect![[
            r#"there is no rule "bond-degradd"; similar: bond-degraded, bond-down"#
        ]]
        .assert_eq(&error);
        let error = render_rule_page("xyz").unwrap_err().to_string();
        expect_test::expect![[r#"there is no rule "xyz"; `quorate explain` lists all rules"#]]
            .assert_eq(&error);
    }

    #[test]
    fn every_rule_is_listed_and_has_a_help_page() {
        for rule in rule::all() {
            assert!(render_rule_list().contains(rule.name));
            assert!(
                render_rule_page(rule.name)
                    .unwrap()
                    .contains("## What to do")
            );
            for width in [20, 80] {
                let text =
                    anstream::adapter::strip_str(&render_markdown(&rule.documentation(), width))
                        .to_string();
                assert!(
                    text.lines().all(|line| line.chars().count() <= width),
                    "{text}"
                );
                assert!(text.contains("\n\nWhat to do\n"), "{text}");
            }
        }
    }
}
