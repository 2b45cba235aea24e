//! `quorate explain NAME`: prints a page from `docs/problems`.

use std::process::ExitCode;

use health::world::unknown_name::UnknownName;
use judge::rule::{self, HelpPage};

use crate::render::terminal::HEAD;
use crate::render::{answer, terminal};

/// Explain a problem: what it means, and what to do
///
/// Without a name, lists all pages. With another word, lists the pages about it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate explain
  quorate explain packet-loss
  quorate explain bond-degraded

Exit codes:
   0  the page was shown
   3  there is no page of this name
  64  wrong usage")]
pub(crate) struct Args {
    /// A page (bond), or the name of a problem (bond-degraded)
    name: Option<String>,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let answer = match &args.name {
        None => Ok(render_list("")),
        Some(name) => render_page(name),
    };
    answer::print(answer, false)
}

/// Lists the pages that have `word` in their name, their title or one of their rules.
fn render_list(word: &str) -> String {
    let word = word.to_lowercase();
    let is_about_word = |page: &HelpPage| {
        let rules = rule::all().filter(|rule| rule.page == *page);
        let mut texts = rules
            .map(|rule| rule.name)
            .chain([page.name(), page.title()]);
        texts.any(|text| text.to_lowercase().contains(&word))
    };

    let widest = HelpPage::all().map(|page| page.name().len()).max();
    let name_width = widest.unwrap_or_default();

    let mut text = String::new();
    for page in HelpPage::all().filter(is_about_word) {
        let line = format!("{:name_width$}  {}", page.name(), page.title());
        text += &terminal::wrap(&line, name_width + 2, Some(terminal::table_width()));
    }
    text
}

fn render_page(name: &str) -> Result<String, UnknownName> {
    let Some(page) = rule::help_page(name) else {
        let list = render_list(name);
        return if list.is_empty() {
            Err(unknown_page(name))
        } else {
            Ok(list)
        };
    };
    let markdown = rule::documentation(page);
    // If the output is not a terminal, return the raw Markdown.
    let Some(width) = terminal::width() else {
        return Ok(markdown);
    };
    Ok(render_markdown(&markdown, width))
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

/// Offers a rule only for a typo: the list of all is too long to read.
fn unknown_page(name: &str) -> UnknownName {
    let pages = || HelpPage::all().map(HelpPage::name);
    let typo = UnknownName::new(
        "page",
        name,
        pages().chain(rule::all().map(|rule| rule.name)),
    );
    if typo.suggestions().is_empty() {
        return UnknownName::new("page", name, pages());
    }
    typo
}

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
    fn unknown_name_suggests_similar_names() {
        let error = |name| render_page(name).unwrap_err().to_string();
        assert!(error("bond-degradd").ends_with("did you mean bond-degraded?"));
        assert!(error("qourum").ends_with("did you mean quorum?"));
        assert!(error("xyz").contains("choose from address, agent, bond, bridge, "));
    }

    #[test]
    fn word_lists_only_its_pages() {
        let list = render_page("Corosync").unwrap();
        assert!(
            list.contains("corosync-link  ") && !list.contains("bridge  "),
            "{list}"
        );

        let error = render_page("corosync-xyz").unwrap_err().to_string();
        assert!(!error.contains("corosync-link-down"), "{error}");
    }

    #[test]
    fn every_page_is_listed_and_fits() {
        for page in HelpPage::all() {
            assert!(render_list("").contains(page.name()));
            assert!(render_page(page.name()).unwrap().contains(page.title()));
            for width in [20, 80] {
                let styled = render_markdown(&rule::documentation(page), width);
                let text = anstream::adapter::strip_str(&styled).to_string();
                assert!(
                    text.lines().all(|line| line.chars().count() <= width),
                    "{text}"
                );
                assert!(text.contains("\n\nWhat to do\n"), "{text}");
            }
        }
    }
}
