//! Parses corosync.conf like corosync does (corosync.conf(5), `parse_section` in exec/coroparse.c,
//! corosync 3.2.0): sections in braces, `key: value` lines, and `#` only at the start of a line. If
//! a key repeats, the last value wins. Anything that corosync rejects, such as an invalid number or
//! an extra brace, is a bad line.

use std::str::FromStr;

use crate::corosync::cmap::Cmap;
use crate::corosync::conf::{
    ConfNode, CorosyncConf, DeviceSection, QuorumSection, Totem, TotemInterface,
};
use crate::name::LinkNumber;
use crate::text::{BadLine, BadLines, Line, Parsed, SECRET, Unreadable, lines, unended_line};

/// The top-level sections. A corosync.conf has at least one of them.
const SECTIONS: [&str; 11] = [
    "totem",
    "nodelist",
    "quorum",
    "logging",
    "resources",
    "system",
    "nozzle",
    "uidgid",
    "service",
    "aisexec",
    "amf",
];
/// The maximum nesting depth. Corosync uses three levels.
const MAX_DEPTH: usize = 16;

/// Reads one corosync.conf.
pub fn parse(text: &str) -> Result<Parsed<CorosyncConf>, Unreadable> {
    let mut reader = ConfParser::default();
    let mut bad_lines = BadLines::default();
    let mut last = Line {
        number: 1,
        text: "",
    };

    let unended = unended_line(text);
    for line in lines(text) {
        last = line;
        // Skip a last value that has no newline and is inside an open section: it may be truncated.
        // The unclosed section is reported below.
        let is_cut = unended == Some(line.number) && !reader.path.is_empty();
        if is_cut && line.key_value().is_some() {
            continue;
        }
        bad_lines.keep(reader.read_line(line));
    }

    if !reader.has_section {
        return Err(Unreadable::foreign(text));
    }
    if let Some(section) = reader.path.last() {
        bad_lines.push(BadLine::new(
            last,
            format!("the section {section:?} is never closed"),
        ));
    }
    Ok(bad_lines.with(reader.conf))
}

/// Returns the nodelist and the quorum section that corosync runs with. `None` if the map lacks them.
pub fn running(cmap: &Cmap) -> Option<CorosyncConf> {
    let mut reader = ConfParser::default();

    let mut last_node = None;
    for (key, value) in cmap.entries() {
        let Some((mut section, name)) = key.rsplit_once('.') else {
            continue;
        };
        if section.starts_with("nodelist.node.") {
            if last_node.replace(section) != Some(section) {
                reader.conf.nodes.push(ConfNode::default());
            }
            section = "nodelist.node";
        } else if !key.starts_with("quorum.") {
            continue;
        }

        let number = value.as_count().map(|count| count.to_string());
        if let Some(text) = cmap.text(key).or(number.as_deref()) {
            reader.path = vec![section.to_owned()];
            reader
                .apply_setting(Line { number: 1, text }, name, text)
                .ok()?;
        }
    }

    let conf = reader.conf;
    (conf.quorum.provider.is_some() && !conf.nodes.is_empty()).then_some(conf)
}

#[derive(Default)]
struct ConfParser {
    conf: CorosyncConf,
    /// The sections that are open, outermost first.
    path: Vec<String>,
    /// The number of open sections beyond `MAX_DEPTH`, which are skipped.
    too_deep: usize,
    has_section: bool,
}

impl ConfParser {
    fn read_line(&mut self, line: Line<'_>) -> Result<(), BadLine> {
        let text = line.text.trim();
        if text.is_empty() || text.starts_with('#') {
            return Ok(());
        }
        if let Some((section, rest)) = text.split_once('{') {
            return self.open_section(line, section.trim_end_matches([' ', '\t', ':']), rest);
        }
        if let Some((key, value)) = line.key_value() {
            return match self.too_deep {
                0 => self.apply_setting(line, key, value),
                _ => Ok(()),
            };
        }
        if !text.contains('}') {
            return Err(BadLine::new(
                line,
                "expected a section, a setting or a closing brace",
            ));
        }

        if self.too_deep > 0 {
            self.too_deep -= 1;
            return Ok(());
        }
        match self.path.pop() {
            _ if text != "}" => Err(BadLine::new(
                line,
                "a closing brace must be alone on its line",
            )),
            None => Err(BadLine::new(line, "no section is open here")),
            Some(_) => Ok(()),
        }
    }

    fn open_section(&mut self, line: Line<'_>, section: &str, rest: &str) -> Result<(), BadLine> {
        self.has_section |= self.path.is_empty() && SECTIONS.contains(&section);
        if self.path.len() >= MAX_DEPTH {
            self.too_deep += 1;
            return Err(BadLine::new(line, "sections are nested too deeply"));
        }

        self.path.push(section.to_owned());
        match self.path.join(".").as_str() {
            "nodelist.node" => self.conf.nodes.push(ConfNode::default()),
            "totem.interface" => self.conf.totem.interfaces.push(TotemInterface::default()),
            "quorum.device" => {
                self.conf.quorum.device.get_or_insert_default();
            }
            _ => {}
        }

        if section.is_empty() {
            return Err(BadLine::new(line, "the section has no name"));
        }
        if !rest.trim().is_empty() {
            return Err(BadLine::new(
                line,
                "corosync allows nothing after an opening brace",
            ));
        }
        Ok(())
    }

    /// Stores `key: value` in the current section. An unknown key goes to `other`, with the secret
    /// key redacted.
    fn apply_setting(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<(), BadLine> {
        let path = self.path.join(".");
        let known = match path.as_str() {
            "totem" => apply_totem_setting(&mut self.conf.totem, line, key, value)?,
            "totem.interface" => match self.conf.totem.interfaces.last_mut() {
                Some(interface) => return apply_interface_setting(interface, line, key, value),
                None => false,
            },
            "nodelist.node" => match self.conf.nodes.last_mut() {
                Some(node) => apply_node_setting(node, line, key, value)?,
                None => false,
            },
            "quorum" => apply_quorum_setting(&mut self.conf.quorum, line, key, value)?,
            _ if path == "quorum.device" || path.starts_with("quorum.device.") => {
                let device = self.conf.quorum.device.get_or_insert_default();
                return apply_device_setting(device, &path, line, key, value);
            }
            _ => false,
        };

        if !known {
            let value = match (path.as_str(), key) {
                ("totem", "key") => SECRET,
                _ => value,
            };
            let path = if path.is_empty() {
                key.to_owned()
            } else {
                format!("{path}.{key}")
            };
            self.conf
                .other
                .entry(path)
                .or_default()
                .push(value.to_owned());
        }
        Ok(())
    }
}

/// Stores a setting of the `totem` section, and returns whether its key is known.
fn apply_totem_setting(
    totem: &mut Totem,
    line: Line<'_>,
    key: &str,
    value: &str,
) -> Result<bool, BadLine> {
    match key {
        "version" => totem.version = Some(line.number(value, "the version")?),
        "cluster_name" => totem.cluster_name = Some(value.to_owned()),
        "config_version" => totem.config_version = Some(line.number(value, "the version")?),
        "transport" => totem.transport = Some(value.to_owned()),
        "ip_version" => totem.ip_version = Some(value.to_owned()),
        "link_mode" => totem.link_mode = Some(value.to_owned()),
        "secauth" => totem.secauth = Some(value.to_owned()),
        "token" => totem.token_ms = Some(line.number(value, "the time")?),
        "token_coefficient" => totem.token_coefficient_ms = Some(line.number(value, "the time")?),
        "consensus" => totem.consensus_ms = Some(line.number(value, "the time")?),
        _ => return Ok(false),
    }
    Ok(true)
}

/// Stores a setting of a `totem.interface` section. It keeps its unknown keys itself.
fn apply_interface_setting(
    interface: &mut TotemInterface,
    line: Line<'_>,
    key: &str,
    value: &str,
) -> Result<(), BadLine> {
    match key {
        "linknumber" | "ringnumber" => interface.link = Some(line.number(value, "the link")?),
        "bindnetaddr" => interface.bind_address = Some(value.to_owned()),
        "knet_link_priority" => interface.priority = Some(line.number(value, "the priority")?),
        "knet_transport" => interface.knet_transport = Some(value.to_owned()),
        _ => {
            interface.other.insert(key.to_owned(), value.to_owned());
        }
    }
    Ok(())
}

/// Stores a setting of a `node` section, and returns whether its key is known.
fn apply_node_setting(
    node: &mut ConfNode,
    line: Line<'_>,
    key: &str,
    value: &str,
) -> Result<bool, BadLine> {
    match key {
        "name" => node.name = Some(value.to_owned()),
        "nodeid" => match line.number(value, "the node id")? {
            0 => return Err(BadLine::new(line, "a node id is never zero")),
            id => node.node_id = Some(id),
        },
        "quorum_votes" => node.votes = Some(line.number(value, "the vote count")?),
        _ => match ring_number(key) {
            Some(link) => {
                node.addresses.insert(link, value.to_owned());
            }
            None => return Ok(false),
        },
    }
    Ok(true)
}

/// Extracts the link number from a key: 0 for `ring0_addr`.
fn ring_number(key: &str) -> Option<LinkNumber> {
    LinkNumber::from_str(key.strip_prefix("ring")?.strip_suffix("_addr")?).ok()
}

/// Stores a setting of the `quorum` section, and returns whether its key is known.
fn apply_quorum_setting(
    quorum: &mut QuorumSection,
    line: Line<'_>,
    key: &str,
    value: &str,
) -> Result<bool, BadLine> {
    match key {
        "provider" => quorum.provider = Some(value.to_owned()),
        "expected_votes" => quorum.expected_votes = Some(line.number(value, "the vote count")?),
        "votes" => quorum.votes = Some(line.number(value, "the vote count")?),
        "two_node" => quorum.two_node = Some(parse_flag(line, value)?),
        "wait_for_all" => quorum.wait_for_all = Some(parse_flag(line, value)?),
        "last_man_standing" => quorum.last_man_standing = Some(parse_flag(line, value)?),
        "last_man_standing_window" => {
            quorum.last_man_standing_window_ms = Some(line.number(value, "the time")?);
        }
        "auto_tie_breaker" => quorum.auto_tie_breaker = Some(parse_flag(line, value)?),
        "auto_tie_breaker_node" => quorum.auto_tie_breaker_node = Some(value.to_owned()),
        "allow_downscale" => quorum.allow_downscale = Some(parse_flag(line, value)?),
        "expected_votes_tracking" => {
            quorum.expected_votes_tracking = Some(parse_flag(line, value)?)
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Parses a flag. Corosync accepts a number from 0 to 255, but not `yes` or `on`.
fn parse_flag(line: Line<'_>, value: &str) -> Result<bool, BadLine> {
    match value.parse::<u8>() {
        Ok(number) => Ok(number != 0),
        Err(_) => Err(BadLine::new(line, "corosync takes only 0 or 1 here")),
    }
}

/// Stores a setting of the `quorum.device` section, or of one below it such as `quorum.device.net`.
/// It keeps its unknown keys itself.
fn apply_device_setting(
    device: &mut DeviceSection,
    path: &str,
    line: Line<'_>,
    key: &str,
    value: &str,
) -> Result<(), BadLine> {
    match (path.strip_prefix("quorum.device."), key) {
        (None, "model") => device.model = Some(value.to_owned()),
        (None, "votes") => device.votes = Some(line.number(value, "the vote count")?),
        (None, "timeout") => device.timeout_ms = Some(line.number(value, "the time")?),
        (None, "sync_timeout") => device.sync_timeout_ms = Some(line.number(value, "the time")?),
        (Some("net"), "host") => device.host = Some(value.to_owned()),
        (Some("net"), "algorithm") => device.algorithm = Some(value.to_owned()),
        (Some("net"), "tie_breaker") => device.tie_breaker = Some(value.to_owned()),
        (below, _) => {
            let key = below.map_or_else(|| key.to_owned(), |below| format!("{below}.{key}"));
            device.other.insert(key, value.to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn sections_beyond_the_depth_limit_are_skipped() {
        let text = format!("totem {{\n{}version: 2\n", "a {\n".repeat(200_000));
        let parsed = super::parse(&text).unwrap();
        assert_eq!(parsed.value.totem.version, None);
        let closed = format!(
            "totem {{\n{}{}version: 2\n}}\n",
            "a {\n".repeat(50),
            "}\n".repeat(50)
        );
        assert_eq!(super::parse(&closed).unwrap().value.totem.version, Some(2));
    }

    #[test]
    fn cluster_key_is_redacted() {
        let parsed = super::parse("totem {\n  key: abcdef\n  keyfile: /etc/k\n}\n").unwrap();
        assert_eq!(parsed.value.other["totem.key"], ["(secret)"]);
        assert_eq!(parsed.value.other["totem.keyfile"], ["/etc/k"]);
    }

    #[test]
    fn text_without_known_sections_is_rejected() {
        for text in ["a: b\n", "{\"a\": 1}\n", "other {\n  a: b\n}\n"] {
            assert!(super::parse(text).is_err(), "{text}");
        }
    }

    use expect_test::{Expect, expect};

    use super::*;

    fn conf(text: &str) -> CorosyncConf {
        let parsed = parse(text).unwrap();
        assert_eq!(parsed.bad_lines, [], "{text}");
        parsed.value
    }

    #[track_caller]
    fn check_bad(text: &str, line_number: usize, why: &Expect) {
        let bad_lines = parse(text).unwrap().bad_lines;
        assert_eq!(bad_lines.len(), 1, "{bad_lines:?}");
        assert_eq!(bad_lines[0].line_number, line_number);
        why.assert_eq(&bad_lines[0].why);
    }

    const PVE: &str = include_str!("../../fixtures/corosync_conf/pve-8-nodes-2-links.conf");

    #[test]
    fn parses_a_proxmox_file() {
        let conf = conf(PVE);
        assert_eq!(conf.totem.cluster_name.as_deref(), Some("lab"));
        assert_eq!(conf.totem.config_version, Some(8));
        assert_eq!(conf.nodes.len(), 8);
        assert_eq!(conf.nodes[7].name.as_deref(), Some("pve-08"));
        assert_eq!(conf.nodes[7].addresses[&1], "10.21.0.18");
        assert_eq!(conf.totem.interfaces.len(), 2);
        assert_eq!(conf.quorum.provider.as_deref(), Some("corosync_votequorum"));
        assert_eq!(conf.other["logging.to_syslog"], ["yes"]);
    }

    #[test]
    fn line_endings_do_not_matter() {
        assert_eq!(conf(&PVE.replace('\n', "\r\n")), conf(PVE));
        assert_eq!(conf(PVE.trim_end()), conf(PVE));
    }

    #[test]
    fn parses_qdevice_host_and_algorithm() {
        let text = "quorum {\n device {\n  model: net\n  votes: 1\n  net {\n   host: 10.0.0.9\n   \
                    algorithm: ffsplit\n   tls: on\n  }\n }\n}\n";
        let device = conf(text).quorum.device.unwrap();
        assert_eq!(device.model.as_deref(), Some("net"));
        assert_eq!(device.host.as_deref(), Some("10.0.0.9"));
        assert_eq!(device.algorithm.as_deref(), Some("ffsplit"));
        assert_eq!(device.other["net.tls"], "on");
    }

    #[test]
    fn invalid_lines_are_reported_with_line_numbers() {
        check_bad(
            "quorum {\n two_node: yes\n}\n",
            2,
            &expect!["corosync takes only 0 or 1 here"],
        );
        check_bad(
            "quorum {\n expected_votes: eight\n}\n",
            2,
            &expect!["the vote count is not a number"],
        );
        check_bad(
            "nodelist {\n node { name: x\n }\n}\n",
            2,
            &expect!["corosync allows nothing after an opening brace"],
        );
        check_bad(
            "nodelist {\n node {\n  nodeid: 0\n }\n}\n",
            3,
            &expect!["a node id is never zero"],
        );
        check_bad(
            "totem {\n version: 2\n",
            2,
            &expect![[r#"the section "totem" is never closed"#]],
        );
        check_bad("totem {\n}\n}\n", 3, &expect!["no section is open here"]);
        check_bad(
            "totem {\n just words\n}\n",
            2,
            &expect!["expected a section, a setting or a closing brace"],
        );
    }

    #[test]
    fn rejects_empty_or_unrelated_text() {
        assert_eq!(parse(" \n"), Err(Unreadable::Empty));
        assert!(matches!(parse("hello"), Err(Unreadable::Foreign { .. })));
    }

    #[test]
    fn truncated_last_value_is_discarded() {
        let cut = "totem {\n  version: 2\n  config_version: 1";
        let parsed = parse(cut).unwrap();
        assert_eq!(parsed.value.totem.version, Some(2));
        assert_eq!(parsed.value.totem.config_version, None);
        assert_eq!(parsed.bad_lines.len(), 1);
        let whole = parse(&format!("{cut}7\n}}")).unwrap();
        assert_eq!(whole.value.totem.config_version, Some(17));
        assert_eq!(whole.bad_lines, []);
    }
}
