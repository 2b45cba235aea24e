//! Checks that every link, file and test named in the docs exists. Untested prose goes stale.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::shell;

/// The pages in which each section names the tests of its promises: `<!-- tests: one two -->`. In a
/// longer comment, each line can begin with a label and a colon.
const PAGES_WITH_PROMISES: [&str; 3] = [
    "docs/reference/security.md",
    "docs/reference/collector.md",
    "docs/reference/configuration.md",
];
const TESTS_COMMENT: &str = "<!-- tests:";

pub(crate) fn check() -> Result<()> {
    let files = shell::source_files()?;
    let pages = files
        .iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let mut missing = Vec::new();
    for path in pages {
        let text = std::fs::read_to_string(path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        let dir = path.parent().unwrap_or(Path::new(""));
        let links = links(&text).filter(|target| !dir.join(target).exists());
        let exists = |named: &&str| Path::new(named).exists() || dir.join(named).exists();
        let named = named_files(&text).filter(|named| !exists(named));
        missing.extend(
            links
                .chain(named)
                .map(|of| format!("{} names {of}", path.display())),
        );
    }
    ensure!(missing.is_empty(), "missing files:\n{}", missing.join("\n"));
    check_promises(&files)?;
    let readme = std::fs::read_to_string("README.md").context("cannot read README.md")?;
    ensure!(
        readme.contains("cargo xtask test"),
        "README.md does not name the test command"
    );
    Ok(())
}

fn check_promises(files: &[PathBuf]) -> Result<()> {
    let read = |path: &Path| {
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let is_source = |path: &&PathBuf| path.extension().is_some_and(|extension| extension == "rs");
    let mut tests = BTreeSet::new();
    for path in files.iter().filter(is_source) {
        tests.extend(test_names(&read(path)?).map(str::to_owned));
    }
    for page in PAGES_WITH_PROMISES {
        let problems = untested(&read(Path::new(page))?, &tests);
        ensure!(problems.is_empty(), "{page}:\n{}", problems.join("\n"));
    }
    Ok(())
}

/// Returns the names of the test functions in a source file.
fn test_names(source: &str) -> impl Iterator<Item = &str> {
    let attributes = ["#[test]", "#[tokio::test"].into_iter();
    let tests = attributes.flat_map(|attribute| source.split(attribute).skip(1));
    tests.filter_map(|rest| rest.split_once("fn ")?.1.split('(').next())
}

/// Lists the sections that name no test, and the named tests that do not exist.
fn untested(page: &str, tests: &BTreeSet<String>) -> Vec<String> {
    let mut problems = Vec::new();
    for section in page.split("\n##").skip(1) {
        if !section.contains(TESTS_COMMENT) {
            let title = section.lines().next().unwrap_or_default();
            problems.push(format!(
                "the section{} names no test",
                title.trim_start_matches('#')
            ));
        }
    }
    let comments = page.split(TESTS_COMMENT).skip(1);
    let comments = comments.filter_map(|rest| rest.split("-->").next());
    let lists = comments
        .flat_map(str::lines)
        .filter_map(|line| line.rsplit(':').next());
    let missing = lists
        .flat_map(str::split_whitespace)
        .filter(|name| !tests.contains(*name));
    problems.extend(missing.map(|name| format!("there is no test {name}")));
    problems
}

/// Returns the targets of `[text](target)` that are local files.
fn links(text: &str) -> impl Iterator<Item = &str> {
    text.split("](")
        .skip(1)
        .filter_map(|rest| rest.split(')').next())
        .map(|target| target.split('#').next().unwrap_or_default())
        .filter(|target| !target.is_empty() && !target.contains("://"))
}

/// Returns the words in backticks that name a source file or a page: `crates/quorum/src/voter.rs`,
/// `docs/reference/agent.md`.
fn named_files(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2).filter(|word| {
        let is_in_project = |(top, _)| !["target", ".."].contains(&top) && Path::new(top).is_dir();
        let is_ours = word.split_once('/').is_some_and(is_in_project)
            || (word.contains('/') && word.ends_with(".rs"));
        is_ours && !word.contains(['*', '<', ' ', '{', '…']) && !word.contains("NAME")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_missing_tests_and_sections_without_one() {
        let source = "fn helper() {}\n#[tokio::test]\n#[ignore]\nasync fn real() {}";
        let tests = test_names(source).map(str::to_owned).collect();
        let page = "# T\n## A\n<!-- tests:\nlabel: real helper\n-->\n### B\ntext";
        assert_eq!(
            untested(page, &tests),
            ["the section B names no test", "there is no test helper"]
        );
    }
}
