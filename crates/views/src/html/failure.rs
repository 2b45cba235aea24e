//! Formats simulated failures as URL values, display names and command-line options.

use facts::name::enumerated;
use facts::shell;
use proto::v1::failure::Part;
use proto::v1::{Absent, Failure, NodeInterface, Overview, SwitchLink};

const QDEVICE: &str = "device:qdevice";
const UNKNOWN_SWITCHES: &str = "switches:unknown";
/// The URL prefix for a failure in which a component keeps its carrier but passes no traffic.
const MUTE: &str = "mute:";

/// Encodes a failure for a URL: `pve-01`, `switch:sw-a`, `lacp:02:00:00:00:00:01`,
/// `port:pve-01/eno1`, `link:1` or `vlan:20`.
pub fn to_url_value(failure: &Failure) -> Option<String> {
    let word = match failure.part.as_ref()? {
        Part::Node(name) => name.clone(),
        Part::Interface(name) => format!("port:{name}"),
        Part::Switch(id) => format!("switch:{id}"),
        Part::LacpSystem(id) => format!("lacp:{id}"),
        Part::SwitchLink(link) => format!("between:{link}"),
        Part::Network(link) => format!("link:{link}"),
        Part::Storage(id) => format!("storage:{id}"),
        Part::Vlan(id) => format!("vlan:{id}"),
        Part::Qdevice(Absent {}) => QDEVICE.to_owned(),
        Part::UnknownSwitches(Absent {}) => UNKNOWN_SWITCHES.to_owned(),
    };

    if failure.is_mute {
        return Some(format!("{MUTE}{word}"));
    }
    Some(word)
}

/// Parses the `down` values of a URL. An unrecognised value is taken as a node name, which the
/// collector then rejects.
pub fn from_words<S: AsRef<str>>(words: &[S]) -> Vec<Failure> {
    words
        .iter()
        .map(|word| from_url_value(word.as_ref()))
        .collect()
}

fn from_url_value(word: &str) -> Failure {
    let rest = word.strip_prefix(MUTE);
    Failure {
        part: Some(parse_part(rest.unwrap_or(word))),
        is_mute: rest.is_some(),
    }
}

/// Parses a URL value such as `switch:sw-a`. Anything unrecognised is taken as a node name.
fn parse_part(word: &str) -> Part {
    let part = match word.split_once(':') {
        _ if word == QDEVICE => Some(Part::Qdevice(Absent {})),
        _ if word == UNKNOWN_SWITCHES => Some(Part::UnknownSwitches(Absent {})),
        Some(("switch", id)) => Some(Part::Switch(id.to_owned())),
        Some(("lacp", id)) => Some(Part::LacpSystem(id.to_owned())),
        Some(("port", name)) => NodeInterface::parse(name).map(Part::Interface),
        Some(("between", ids)) => SwitchLink::parse(ids).map(Part::SwitchLink),
        Some(("link", link)) => link.parse().ok().map(Part::Network),
        Some(("storage", id)) => Some(Part::Storage(id.to_owned())),
        Some(("vlan", id)) => id.parse().ok().map(Part::Vlan),
        _ => None,
    };
    part.unwrap_or_else(|| Part::Node(word.to_owned()))
}

/// Returns the display name of the failed component, such as `pve-01` or `switch sw-a`.
pub(crate) fn display_name(failure: &Failure, overview: &Overview) -> String {
    let name = match &failure.part {
        Some(Part::Node(name)) => name.clone(),
        Some(Part::Interface(interface)) => interface.to_string(),
        Some(Part::LacpSystem(id)) => format!("LACP system {id}"),
        Some(Part::Switch(id)) => format!("switch {}", overview.switch_name(id)),
        Some(Part::SwitchLink(link)) => {
            let first = overview.switch_name(&link.one);
            let second = overview.switch_name(&link.other);
            format!("switch link {first}/{second}")
        }
        Some(Part::Network(link)) => format!("corosync link {link}"),
        Some(Part::Storage(id)) => format!("storage {id}"),
        Some(Part::Vlan(id)) => format!("VLAN {id}"),
        Some(Part::Qdevice(Absent {})) => "qdevice".to_owned(),
        Some(Part::UnknownSwitches(Absent {})) => "an unknown switch".to_owned(),
        None => "an unknown part".to_owned(),
    };

    if failure.is_mute {
        return format!("{name} (hanging)");
    }
    name
}

pub(crate) fn display_names(failures: &[Failure], overview: &Overview) -> String {
    enumerated(
        failures
            .iter()
            .map(|failure| display_name(failure, overview)),
    )
}

/// Returns the `quorate what-if` command that simulates these failures.
pub(crate) fn what_if_command(failures: &[Failure], overview: &Overview) -> String {
    let mut command = shell!("quorate what-if");
    for part in failures.iter().filter_map(|failure| failure.part.as_ref()) {
        command = command.args(match part {
            Part::Switch(id) => Some(switch_name_or_id(id, overview).to_owned()),
            _ => to_url_value(&part.clone().into()),
        });
    }
    if failures.iter().any(|failure| failure.is_mute) {
        command = command.words("--hang");
    }
    command.to_string()
}

/// Returns the part for a switch, by name if that is unambiguous, so that URLs are readable.
pub(crate) fn switch_part(id: &str, overview: &Overview) -> Part {
    Part::Switch(switch_name_or_id(id, overview).to_owned())
}

/// The word for a switch in a command: its name, unless that is ambiguous or has a separator.
pub(crate) fn switch_name_or_id<'a>(id: &'a str, overview: &'a Overview) -> &'a str {
    let name = overview.switch_name(id);
    let mut others = overview.switches.iter().filter(|switch| switch.id != id);
    let is_shared = others.any(|switch| switch.name == name || switch.id == name);

    if is_shared || name.contains([',', '/']) || name.starts_with('-') {
        return id;
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_round_trip_through_their_url_encoding() {
        let words = [
            "pve-01",
            "switch:sw a",
            "mute:switch:aa:bb:cc:00:11:22",
            "lacp:02:00:00:00:00:01",
            "port:pve-01/eno1",
            "link:1",
            "vlan:20",
            "storage:nas",
            "device:qdevice",
            "switches:unknown",
        ];
        let failures = from_words(&words);
        let back: Vec<String> = failures.iter().filter_map(to_url_value).collect();
        assert_eq!(back, words);
        let mut overview = Overview::default();
        overview.switches.push(proto::v1::SwitchOverview {
            id: "aa:bb:cc:00:11:22".to_owned(),
            name: "sw-b".to_owned(),
            ..Default::default()
        });
        assert_eq!(
            what_if_command(&from_words(&["pve-01", "pve-02", "switch:sw a"]), &overview),
            "quorate what-if pve-01 pve-02 'sw a'"
        );
        assert_eq!(
            what_if_command(&failures, &overview),
            "quorate what-if pve-01 'sw a' sw-b lacp:02:00:00:00:00:01 port:pve-01/eno1 link:1 vlan:20 \
             storage:nas device:qdevice switches:unknown --hang"
        );
    }
}
