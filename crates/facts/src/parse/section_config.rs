//! Proxmox VE's section files (pve-common 9.2.15, PVE/SectionConfig.pm: parse_config):
//! `storage.cfg`, `replication.cfg`, and those of HA.
//!
//! A section starts with an unindented `type: id` line and ends at a blank line. Its options are
//! indented, each a key with an optional value. An option without a value sets a flag.

use crate::name::NodeName;
use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, lines};

/// How many sections of one file are kept.
const MAX_SECTIONS: usize = 4096;
/// How many options of one section are kept.
const MAX_OPTIONS: usize = 100;

pub(super) struct Section<'a> {
    /// The section's type, such as `dir`, `vm` or `node-affinity`.
    pub(super) kind: &'a str,
    pub(super) id: &'a str,
    options: Vec<(&'a str, &'a str, Line<'a>)>,
}

/// Parses the sections of a file. An empty file is valid, as in Proxmox VE. A text with other
/// content before its first section is rejected.
fn sections<'a>(text: &'a str, bad_lines: &mut BadLines) -> Result<Vec<Section<'a>>, Unreadable> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    let mut is_in_section = false;
    for line in lines(text) {
        let words = line.text.trim();
        if words.starts_with('#') {
            continue;
        }

        if words.is_empty() {
            is_in_section = false;
        } else if line.indent() > 0 && is_in_section {
            add_option(&mut sections, line, words, bad_lines);
        } else if let Some((kind, id)) = parse_section_header(line) {
            is_in_section = sections.len() < MAX_SECTIONS;
            if is_in_section {
                let options = Vec::new();
                sections.push(Section { kind, id, options });
            } else {
                let why = format!("only the first {MAX_SECTIONS} sections are kept");
                bad_lines.push(BadLine::new(line, why));
            }
        } else {
            is_in_section = false;
            let why = "it is neither the beginning of a section nor an option of one";
            bad_lines.push(BadLine::new(line, why));
            if sections.is_empty() {
                return Err(Unreadable::foreign(text));
            }
        }
    }
    Ok(sections)
}

/// Reads each section of a file with `read`.
pub(super) fn read_sections<T>(
    text: &str,
    read: impl Fn(&Section<'_>, &mut BadLines) -> T,
) -> Result<Parsed<Vec<T>>, Unreadable> {
    let mut bad_lines = BadLines::default();
    let mut values = Vec::new();
    for section in sections(text, &mut bad_lines)? {
        values.push(read(&section, &mut bad_lines));
    }
    Ok(bad_lines.with(values))
}

fn parse_section_header(line: Line<'_>) -> Option<(&str, &str)> {
    let (kind, id) = line.text.split_once(':')?;
    let id = id.trim();
    let is_word = |word: &str| !word.is_empty() && !word.contains(char::is_whitespace);
    (is_word(kind) && is_word(id)).then_some((kind, id))
}

fn add_option<'a>(
    sections: &mut [Section<'a>],
    line: Line<'a>,
    words: &'a str,
    bad_lines: &mut BadLines,
) {
    let Some(section) = sections.last_mut() else {
        return;
    };
    if section.options.len() >= MAX_OPTIONS {
        let why = format!("only the first {MAX_OPTIONS} options of a section are kept");
        bad_lines.push(BadLine::new(line, why));
        return;
    }

    let (key, value) = words.split_once(char::is_whitespace).unwrap_or((words, ""));
    section.options.push((key, value.trim(), line));
}

impl<'a> Section<'a> {
    fn find(&self, key: &str) -> Option<(&'a str, Line<'a>)> {
        let found = self.options.iter().find(|(known, _, _)| *known == key);
        found.map(|(_, value, line)| (*value, *line))
    }

    /// Returns each key with its value.
    pub(super) fn options(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.options.iter().map(|(key, value, _)| (*key, *value))
    }

    /// Returns an option's value, or `None` if it is missing or empty.
    pub(super) fn text(&self, key: &str) -> Option<String> {
        let (value, _) = self.find(key)?;
        (!value.is_empty()).then(|| value.to_owned())
    }

    /// Parses a boolean option, written as `1` or `0`, `yes` or `no`, or as the key alone.
    pub(super) fn flag(&self, key: &str, bad_lines: &mut BadLines) -> Option<bool> {
        let (value, line) = self.find(key)?;
        let read = flag(value);
        if read.is_none() {
            bad_lines.push(BadLine::new(line, format!("{key} is neither yes nor no")));
        }
        read
    }

    /// Parses a list separated by commas, semicolons or blanks. Empty if the option is missing.
    pub(super) fn list(&self, key: &str) -> Vec<String> {
        let value = self.find(key).map_or("", |(value, _)| value);
        split_list(value).map(str::to_owned).collect()
    }

    /// Parses an option as a node name. An invalid name becomes a bad line.
    pub(super) fn node(&self, key: &str, bad_lines: &mut BadLines) -> Option<NodeName> {
        let (value, line) = self.find(key)?;
        parse_node_name(value, line, bad_lines)
    }

    /// Parses a list of `node[:priority]`. Returns `None` if the option is missing.
    pub(super) fn nodes(
        &self,
        key: &str,
        bad_lines: &mut BadLines,
    ) -> Option<Vec<(NodeName, Option<u32>)>> {
        let (value, line) = self.find(key)?;

        let mut nodes = Vec::new();
        for word in split_list(value) {
            let (name, priority) = match word.split_once(':') {
                Some((name, priority)) => (name, Some(priority)),
                None => (word, None),
            };
            let priority =
                priority.and_then(|priority| bad_lines.keep(line.number(priority, "a priority")));
            nodes.extend(parse_node_name(name, line, bad_lines).map(|name| (name, priority)));
        }
        Some(nodes)
    }
}

fn parse_node_name(name: &str, line: Line<'_>, bad_lines: &mut BadLines) -> Option<NodeName> {
    let read = NodeName::new(name).map_err(|bad| BadLine::new(line, bad.to_string()));
    bad_lines.keep(read)
}

fn split_list(value: &str) -> impl Iterator<Item = &str> {
    value
        .split([',', ';', ' ', '\t'])
        .filter(|word| !word.is_empty())
}

/// Parses a flag like Proxmox VE does (`parse_boolean` in PVE/JSONSchema.pm). An empty value means
/// true.
pub(super) fn flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "" | "1" | "on" | "yes" | "true" => Some(true),
        "0" | "off" | "no" | "false" => Some(false),
        _ => None,
    }
}

/// The parts of a property string: `scsi0`'s value `local:100/x.raw,size=32G` is
/// `("", "local:100/x.raw")` and `("size", "32G")`.
pub(super) fn properties(value: &str) -> impl Iterator<Item = (&str, &str)> {
    value
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(|part| part.split_once('=').unwrap_or(("", part)))
}

/// Returns the value of `key` in a comma-separated `key=value` string.
pub(super) fn property<'a>(value: &'a str, key: &str) -> Option<&'a str> {
    let found = properties(value).find(|(known, _)| *known == key);
    found.map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sections_and_their_options() {
        let text = "# c\ndir: local\n\tpath /var/lib/vz\n\tcontent iso,backup\n\tshared\n\nnfs: nas\n\tnodes a:2,b\n";
        let mut bad_lines = BadLines::default();
        let sections = sections(text, &mut bad_lines).unwrap();
        assert_eq!((sections[0].kind, sections[0].id), ("dir", "local"));
        assert_eq!(sections[0].list("content"), ["iso", "backup"]);
        assert_eq!(sections[0].flag("shared", &mut bad_lines), Some(true));
        assert_eq!(sections[0].flag("disable", &mut bad_lines), None);
        let nodes = sections[1].nodes("nodes", &mut bad_lines).unwrap();
        assert_eq!(nodes[0].1, Some(2));
        assert_eq!(nodes[1].1, None);
        assert_eq!(bad_lines.with(()).bad_lines, []);
    }

    #[test]
    fn bad_line_ends_only_its_section() {
        let mut bad_lines = BadLines::default();
        let text = "dir: a\nwhat is this\n\tpath /x\ndir: b\n\tpath /y\n";
        let sections = sections(text, &mut bad_lines).unwrap();
        assert_eq!(sections.len(), 2);
        assert_eq!(sections[0].text("path"), None);
        assert_eq!(sections[1].text("path").as_deref(), Some("/y"));
        assert_eq!(bad_lines.with(()).bad_lines.len(), 2);
    }

    #[test]
    fn accepts_empty_file_and_rejects_unrelated_text() {
        let mut bad_lines = BadLines::default();
        assert!(sections("\n# x\n", &mut bad_lines).unwrap().is_empty());
        assert!(sections("cat: no such file\n", &mut bad_lines).is_err());
    }
}
