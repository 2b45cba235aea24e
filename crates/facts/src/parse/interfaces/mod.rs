//! Parses `/etc/network/interfaces` like ifupdown2 3.9.0 does (ifupdown/networkinterfaces.py). Also
//! handles ifupdown's own syntax (interfaces(5): `mapping`, `source-directory`, `inherits`) and the
//! files that Proxmox VE writes (pve-common).
//!
//! Pitfalls:
//! - A blank line does not end a stanza.
//! - A trailing backslash continues a line. In a comment, it swallows the next line.
//! - `_` and `-` are equivalent in option names.
//! - If an option repeats, the first value wins, but port lists accumulate.

mod addressing;
mod details;
mod hooks;
mod options;
#[cfg(test)]
mod tests;
mod unjudged;

use std::borrow::Cow;
use std::collections::BTreeMap;

use self::addressing::Addressing;
use crate::name::VlanId;
use crate::network::interfaces::{ConfVlan, Configuration, IncludeLine, Interface};
use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, is_digits, lines, split_word};

/// Parses one interfaces file, without the files that it includes.
pub fn parse(file: &str, text: &str) -> Result<Parsed<Configuration>, Unreadable> {
    let mut configuration = Configuration::default();
    let parsed = parse_onto(&mut configuration, file, text)?;
    Ok(parsed.map(|()| configuration))
}

/// Parses another file and merges it into the configuration. A text without any recognised line
/// changes nothing.
pub fn parse_onto(
    configuration: &mut Configuration,
    file: &str,
    text: &str,
) -> Result<Parsed<()>, Unreadable> {
    if !is_interfaces_file(text) {
        return Err(Unreadable::foreign(text));
    }

    configuration.files.push(file.to_owned());
    let by_name = configuration
        .interfaces
        .iter()
        .enumerate()
        .map(|(at, interface)| (interface.name.clone(), at));
    let mut reader = InterfacesParser {
        by_name: by_name.collect(),
        configuration,
        file,
        stanza: None,
        addressing: Addressing::default(),
    };

    let mut bad_lines = BadLines::default();
    for (number, text) in logical_lines(text) {
        let line = Line {
            number,
            text: &text,
        };
        reader.read_line(line, &mut bad_lines);
    }
    reader.end_stanza();
    Ok(bad_lines.with(()))
}

/// Whether the text looks like an interfaces file. A file with only comments counts, because
/// Proxmox VE writes `interfaces.d/sdn` even when it is empty.
fn is_interfaces_file(text: &str) -> bool {
    let mut only_comments = true;
    for line in lines(text) {
        let text = line.text.trim_start();
        let word = text.split_whitespace().next().unwrap_or_default();
        if is_keyword(word) {
            return true;
        }
        only_comments &= text.is_empty() || text.starts_with('#');
    }
    only_comments && !text.trim().is_empty()
}

/// Joins continued lines with a blank. Each result has the number of its first line.
fn logical_lines(text: &str) -> impl Iterator<Item = (usize, Cow<'_, str>)> {
    let mut physical = lines(text);
    std::iter::from_fn(move || {
        let first = physical.next()?;
        let Some(head) = first.text.strip_suffix('\\') else {
            return Some((first.number, Cow::Borrowed(first.text)));
        };
        let mut joined = head.trim_end().to_owned();
        for line in physical.by_ref() {
            let continued = line.text.strip_suffix('\\');
            joined.push(' ');
            joined.push_str(continued.unwrap_or(line.text).trim());
            if continued.is_none() {
                break;
            }
        }
        Some((first.number, Cow::Owned(joined)))
    })
}

/// Standalone ifupdown lines, `mapping`, and ifupdown2's `vlan BRIDGE.VID` stanza, which configures
/// a bridge VLAN without creating an interface. The options after them belong to no interface.
const OTHER_KEYWORDS: [&str; 5] = ["mapping", "no-auto-down", "no-scripts", "rename", "vlan"];

fn is_keyword(word: &str) -> bool {
    matches!(word, "auto" | "iface" | "source" | "source-directory")
        || word.starts_with("allow-")
        || OTHER_KEYWORDS.contains(&word)
}

struct InterfacesParser<'a> {
    configuration: &'a mut Configuration,
    by_name: BTreeMap<String, usize>,
    file: &'a str,
    /// The interface whose stanza the next options belong to. A blank line does not end it.
    stanza: Option<usize>,
    addressing: Addressing,
}

impl InterfacesParser<'_> {
    fn read_line(&mut self, line: Line<'_>, bad_lines: &mut BadLines) {
        let text = line.text.trim();
        if text.is_empty() || text.starts_with('#') {
            return;
        }
        self.configuration.is_incomplete |= has_unsupported_syntax(text);
        if text.starts_with('%') {
            // Report a template line as unreadable, because its expansion is unknown.
            bad_lines.push(BadLine::new(
                line,
                "it is for a template engine, which only ifupdown2 runs",
            ));
            return;
        }

        let (word, rest) = split_word(text);
        if is_keyword(word) {
            self.end_stanza();
            bad_lines.keep(self.read_keyword_line(line, word, rest));
        } else if rest.is_empty() {
            bad_lines.push(BadLine::new(line, "the option has no value"));
        } else if let Some(at) = self.stanza
            && let Some(interface) = self.configuration.interfaces.get_mut(at)
        {
            let key = word.replace('_', "-");
            options::apply_stanza_option(
                interface,
                &mut self.addressing,
                line,
                &key,
                rest,
                bad_lines,
            );
        }
    }

    fn end_stanza(&mut self) {
        let addressing = std::mem::take(&mut self.addressing);
        if let Some(at) = self.stanza.take()
            && let Some(interface) = self.configuration.interfaces.get_mut(at)
        {
            addressing.add_to(interface);
        }
    }

    /// Handles a keyword line, which ends the previous stanza.
    fn read_keyword_line(&mut self, line: Line<'_>, word: &str, rest: &str) -> Result<(), BadLine> {
        match word {
            _ if OTHER_KEYWORDS.contains(&word) => {}
            _ if rest.is_empty() => return Err(BadLine::new(line, "the keyword has no argument")),
            "iface" => return self.begin_stanza(line, rest),
            "auto" | "allow-auto" => {
                for name in rest.split_whitespace() {
                    self.get_or_add_interface(name).1.auto = true;
                }
            }
            "source" | "source-directory" => {
                let patterns = rest.split_whitespace().map(|pattern| IncludeLine {
                    file: self.file.to_owned(),
                    line_number: line.number,
                    directory: word == "source-directory",
                    pattern: pattern.to_owned(),
                });
                self.configuration.sources.extend(patterns);
            }
            _ => {
                let class = word.trim_start_matches("allow-");
                for name in rest.split_whitespace() {
                    let details = self
                        .get_or_add_interface(name)
                        .1
                        .details
                        .get_or_insert_default();
                    // The limit keeps a long class from being copied for every name.
                    details.classes.push(class.chars().take(16).collect());
                }
            }
        }
        Ok(())
    }

    /// Parses the start of a stanza: `iface NAME [FAMILY METHOD] [inherits OTHER]`.
    fn begin_stanza(&mut self, line: Line<'_>, rest: &str) -> Result<(), BadLine> {
        let (name, method) = split_word(rest);
        if name.contains('/') {
            // Only ifupdown supports patterns with '/'. The kernel rejects such names.
            return Err(BadLine::new(line, "an interface name cannot contain '/'"));
        }

        let (at, interface) = self.get_or_add_interface(name);
        interface.has_stanza = true;
        details::apply_method(interface.details.get_or_insert_default(), method);
        let vlan = vlan_by_name(name);
        if interface.vlan.is_none() && !interface.is_ovs {
            interface.vlan.clone_from(&vlan);
        }
        self.stanza = Some(at);

        if vlan.is_some_and(|vlan| vlan.id.is_none()) {
            let why = "the number after the dot is not a VLAN id: 1 to 4094";
            return Err(BadLine::new(line, why));
        }
        Ok(())
    }

    /// Returns the index and the interface with this name, adding it if it is new.
    fn get_or_add_interface(&mut self, name: &str) -> (usize, &mut Interface) {
        let interfaces = &mut self.configuration.interfaces;
        let at = match self.by_name.get(name) {
            Some(at) if *at < interfaces.len() => *at,
            _ => {
                interfaces.push(Interface {
                    name: name.to_owned(),
                    ..Interface::default()
                });
                let at = interfaces.len() - 1;
                self.by_name.insert(name.to_owned(), at);
                at
            }
        };
        #[expect(
            clippy::indexing_slicing,
            reason = "either found below the length or just pushed"
        )]
        (at, &mut interfaces[at])
    }
}

/// Whether a line has effects that this parser cannot follow.
fn has_unsupported_syntax(text: &str) -> bool {
    let (word, rest) = split_word(text);
    match word {
        "mapping" | "rename" | "inherits" => true,
        "iface" | "auto" => {
            rest.contains(['[', '$']) || rest.split_whitespace().any(|word| word == "inherits")
        }
        "source" => rest.split_whitespace().any(|path| {
            path.contains("..") || (path.starts_with('/') && !path.starts_with("/etc/network/"))
        }),
        // In commands, `${IFACE}` is a shell variable.
        "ovs_extra" | "ovs-extra" => false,
        _ if hooks::UP.contains(&word) || hooks::DOWN.contains(&word) => false,
        _ => text.starts_with('%') || text.starts_with("<%") || text.contains("${"),
    }
}

/// Derives the VLAN from the name: `bond0.30` is VLAN 30 on `bond0`. `bond0.30:1` is only an alias.
fn vlan_by_name(name: &str) -> Option<ConfVlan> {
    let (device, id) = name.rsplit_once('.')?;
    if !is_digits(id) || device.is_empty() {
        return None;
    }

    Some(ConfVlan {
        id: id.parse().ok().and_then(|id| VlanId::new(id).ok()),
    })
}
