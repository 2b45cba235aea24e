//! Checks that every link and every file named in the docs exists. Untested prose goes stale.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::shell;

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
    let readme = std::fs::read_to_string("README.md").context("cannot read README.md")?;
    ensure!(
        readme.contains("cargo xtask test"),
        "README.md does not name the test command"
    );
    Ok(())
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
/// `docs/agent.md`.
fn named_files(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2).filter(|word| {
        let is_in_project = |(top, _)| !["target", ".."].contains(&top) && Path::new(top).is_dir();
        let is_ours = word.split_once('/').is_some_and(is_in_project)
            || (word.contains('/') && word.ends_with(".rs"));
        is_ours && !word.contains(['*', '<', ' ', '{', '…']) && !word.contains("NAME")
    })
}
