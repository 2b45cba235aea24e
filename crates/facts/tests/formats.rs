//! Fails when the JSON that agents and collectors send each other changes unnoticed.
//!
//! `formats/` has the shape of each format, as the types in the source declare it. No run changes a
//! file there, and `UPDATE_EXPECT=1` only adds the missing ones.
#![allow(
    clippy::disallowed_methods,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "the sources are files, and a test may panic outside its #[test] function too"
)]

use std::fs;
use std::path::{Path, PathBuf};

use facts::report::Family;

const SOURCES: [&str; 4] = [
    "crates/facts/src",
    "crates/quorum/src",
    "agent/src/daemon/change_writer.rs",
    "agent/src/spool/record.rs",
];
/// Events, and the questions and answers of probes. They have no number, so they can only grow.
const MESSAGES: [(&str, &str); 8] = [
    ("event-change", "ChangeEvent"),
    ("event-journal", "JournalEvent"),
    ("event-journal-gap", "JournalGap"),
    ("probe-notification", "Notification"),
    ("probe-notification-outcome", "NotificationOutcome"),
    ("probe-ok-to-stop", "OkToStop"),
    ("probe-step", "Step"),
    ("probe-step-answer", "StepAnswer"),
];
/// Types that are not declared in [`SOURCES`], or whose JSON is written by hand.
const LEAVES: &str = "Arc BTreeMap BTreeSet CmapValue Family IpAddr IpNet Option RangeInclusive \
    SocketAddr String Timestamp Value Vec";

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// A struct or enum that serde handles, or an alias.
struct Declaration {
    name: String,
    file: PathBuf,
    /// Its attributes for serde, and its lines without the name and comments.
    lines: Vec<String>,
}

fn read_declarations(path: &Path, all: &mut Vec<Declaration>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            read_declarations(&entry.unwrap().path(), all);
        }
        return;
    }

    let text = fs::read_to_string(path).unwrap_or_default();
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let mut lines = product
        .lines()
        .filter(|line| !line.trim().starts_with("//"));
    let (mut attributes, mut is_serde) = (Vec::new(), false);
    while let Some(line) = lines.next() {
        let code = without_visibility(line);
        is_serde |= code.contains("Serialize") || code.contains("Deserialize");
        is_serde |= code == "words! {" || code == "sparse! {";
        if code.starts_with("#[serde") {
            attributes.push(code.to_owned());
        }
        let Some((keyword @ ("struct" | "enum" | "type"), rest)) = code.split_once(' ') else {
            if code.is_empty() {
                (attributes, is_serde) = (Vec::new(), false);
            }
            continue;
        };

        let (name, rest) = rest.split_at(rest.find(|c: char| !c.is_alphanumeric()).unwrap());
        let mut found = std::mem::take(&mut attributes);
        found.push(match keyword {
            "type" => rest.trim_matches([' ', '=', ';']).to_owned(),
            _ => format!(
                "{keyword}{}",
                rest.trim_end_matches(';').replace("pub ", "")
            ),
        });
        if rest.ends_with('{') {
            let end = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
            let body = lines.by_ref().take_while(|line| *line != end);
            let body = body.map(without_visibility).filter(|line| {
                !line.is_empty() && (!line.starts_with("#[") || line.starts_with("#[serde"))
            });
            found.extend(body.map(|line| format!("  {line}")));
            found.push("}".to_owned());
        }
        if std::mem::take(&mut is_serde) || keyword == "type" {
            all.push(Declaration {
                name: name.to_owned(),
                file: path.to_owned(),
                lines: found,
            });
        }
    }
}

fn without_visibility(line: &str) -> &str {
    let line = line.trim();
    let prefixes = ["pub ", "pub(crate) ", "pub(super) "];
    let rest = prefixes.iter().find_map(|prefix| line.strip_prefix(prefix));
    rest.unwrap_or(line)
}

/// Finds the type that `name` means in `file`.
fn find<'a>(name: &str, file: &Path, all: &'a [Declaration]) -> &'a Declaration {
    let mut found = Vec::from_iter(all.iter().filter(|declared| declared.name == name));
    if found.iter().any(|declared| declared.file == file) {
        found.retain(|declared| declared.file == file);
    } else if found.len() > 1 {
        found.retain(|declared| declared.file.parent() == file.parent());
    }
    assert_eq!(
        found.len(),
        1,
        "which type is {name} in {}?",
        file.display()
    );
    found[0]
}

/// Replaces the names of types in `line` with their shapes, so that renaming or moving one changes
/// nothing. `outer` has the declarations around the line, its own last.
fn expand(line: &str, outer: &[&Declaration], all: &[Declaration]) -> String {
    let code = line.trim_start();
    if code.starts_with('#') {
        return line.to_owned();
    }
    // The first word of a line in a declaration is a key or a variant.
    let indent = &line[..line.len() - code.len()];
    let mut is_key = !indent.is_empty();

    let mut shape = indent.to_owned();
    let mut rest = code;
    while let Some(start) = rest.find(|c: char| c.is_alphanumeric() || c == '"') {
        shape += &rest[..start];
        rest = &rest[start..];
        if rest.starts_with('"') {
            break;
        }
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_');
        let word;
        (word, rest) = rest.split_at(end.unwrap_or(rest.len()));

        let is_name = std::mem::take(&mut is_key) || rest.starts_with(" = ");
        let is_type = !is_name && word.starts_with(char::is_uppercase);
        if let Some(after_module) = rest.strip_prefix("::") {
            rest = after_module;
        } else if is_type && word != "Box" && !LEAVES.split(' ').any(|leaf| leaf == word) {
            let file = outer.last().map_or(Path::new(""), |own| &own.file);
            let inner = shape_of(find(word, file, all), outer, all);
            shape += &inner.replace('\n', &format!("\n{indent}"));
        } else {
            shape += word;
        }
    }
    shape + rest
}

fn shape_of(declared: &Declaration, outer: &[&Declaration], all: &[Declaration]) -> String {
    if outer.iter().any(|other| std::ptr::eq(*other, declared)) {
        return "(recursive)".to_owned();
    }
    if let Some((_, sent_as)) = declared.lines[0].split_once("into = \"") {
        return sent_as.trim_end_matches("\")]").to_owned();
    }

    let outer = [outer, &[declared]].concat();
    let lines = declared.lines.iter().map(|line| expand(line, &outer, all));
    Vec::from_iter(lines).join("\n")
}

/// Returns the type of the family's row in the table of `report/mod.rs`.
fn type_of(family: Family, table: &str) -> &str {
    let start = format!("\n    {}: {family:?}(", family.key());
    let (_, row) = table.split_once(&start).unwrap();
    row.split_once(") every").unwrap().0
}

#[test]
fn sent_formats_do_not_change_unnoticed() {
    let mut all = Vec::new();
    for source in SOURCES {
        read_declarations(&workspace().join(source), &mut all);
    }

    let table = include_str!("../src/report/mod.rs");
    let mut formats = Vec::new();
    for &family in Family::ALL {
        let name = format!("{}.{}", family.key(), family.format());
        let remedy = "raise its number in report/mod.rs. Delete the file instead only if no release has \
                      it, or if the JSON is the same";
        formats.push((name, type_of(family, table), remedy));
    }
    for (name, root) in MESSAGES {
        let remedy =
            "make sure that each version still reads what the others send, and delete the file";
        formats.push((name.to_owned(), root, remedy));
    }

    let mut errors = Vec::new();
    for (name, root, remedy) in formats {
        let shape = expand(root, &[], &all) + "\n";
        let path = workspace().join(format!("crates/facts/formats/{name}.txt"));
        match fs::read_to_string(&path) {
            Ok(saved) if saved == shape => {}
            Ok(_) => errors.push(format!("formats/{name}.txt no longer fits: {remedy}")),
            Err(_) if std::env::var_os("UPDATE_EXPECT").is_some() => {
                fs::write(path, shape).unwrap();
            }
            Err(_) => errors.push(format!(
                "formats/{name}.txt is missing: set UPDATE_EXPECT=1"
            )),
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}
