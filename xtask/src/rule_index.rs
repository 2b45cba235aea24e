//! Generates the table of all rules in the reference, from the titles of their pages.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use crate::shell;

const INDEX: &str = "docs/reference/rules.md";
/// The start of the table. The text before it is written by hand.
const TABLE_HEAD: &str = "| rule | finds |\n| --- | --- |\n";

pub(crate) fn write() -> Result<()> {
    let text = with_new_table(&read(INDEX)?)?;
    fs::write(INDEX, text).with_context(|| format!("cannot write {INDEX}"))
}

pub(crate) fn check() -> Result<()> {
    let text = read(INDEX)?;
    ensure!(
        text == with_new_table(&text)?,
        "{INDEX} is out of date: run `cargo xtask gen`"
    );
    Ok(())
}

fn with_new_table(index: &str) -> Result<String> {
    let (introduction, _) = index
        .split_once(TABLE_HEAD)
        .with_context(|| format!("{INDEX} has no table of rules"))?;

    let mut text = format!("{introduction}{TABLE_HEAD}");
    for path in shell::source_files()? {
        let path = path.to_string_lossy();
        let file = path.strip_prefix("docs/rules/");
        let Some(rule) = file.and_then(|file| file.strip_suffix(".md")) else {
            continue;
        };
        let page = read(&path)?;
        let heading = page.lines().next().unwrap_or_default();
        let title = heading.trim_start_matches("# ");
        text += &format!("| [{rule}](../rules/{rule}.md) | {title} |\n");
    }
    Ok(text)
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {path}"))
}
