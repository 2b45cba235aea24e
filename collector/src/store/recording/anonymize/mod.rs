//! Makes a recording fit for a public bug report, so that it still replays to the same result.
//!
//! Each word that is not in the vocabulary of [`Aliases`] gets an alias, in values and in keys. A
//! field that is added later is therefore private by default. The vocabulary holds the words of our
//! own types and those that rules look for, so a storage called `backup` keeps its name.

mod aliases;
mod patterns;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::{io, mem};

use serde_json::{Map, Value};

use aliases::Aliases;
use patterns::match_mac_address;

/// Fields that describe software. They stay as they are. A package's name does not: a site builds its own.
const SOFTWARE: &str =
    "version manager_version unbooted driver module cpu_generation state_name ring_id";
/// Fields that a person wrote, or that can quote a file or a command.
const FREE_TEXT: &str = "args blind_spots comment cursor description detail error errors failed \
    fingerprint headline line message not_written note quote reason rejection reminders request_id \
    sentence serial text unknown uuid value why withdrawn_because words";
/// Fields with hashes, from which a short password or a hardware address could be guessed.
const HASHES: &str = "checksum station stations recent earlier";
/// The endings of corosync's keys whose values are names, addresses or keywords.
const COROSYNC_KEYS: &str = "name addr .ip host status provider model mode version transport \
    algorithm tie_breaker tie_breaker_node cipher hash keyfile type tls";
/// The programs whose known journal lines keep their form. The API's daemons are missing: they quote commands.
const DAEMONS: &str = "kernel corosync corosync-qdevice pmxcfs watchdog-mux pve-ha-lrm pve-ha-crm \
    pvestatd ovs-vswitchd";
/// A string with more words is free text, whatever its field is called.
const MAX_NAME_WORDS: usize = 6;

/// Replaces names and addresses with aliases that differ in each export, and leaves out free text.
pub(crate) struct Anonymizer {
    nodes: BTreeSet<String>,
    aliases: Aliases,
}

impl Anonymizer {
    /// Learns the names. `read` visits all entries, so that only one is in memory at a time.
    pub(crate) fn new(read: impl Fn(&mut dyn FnMut(Value)) -> io::Result<()>) -> io::Result<Self> {
        let mut nodes = BTreeSet::new();
        read(&mut |entry| collect_nodes(&entry, "", &mut nodes))?;

        // A journal line can mention a name that only a later entry defines.
        let aliases = Aliases::new(&nodes);
        let mut anonymizer = Self { nodes, aliases };
        read(&mut |mut entry| anonymizer.apply(&mut entry))?;
        Ok(anonymizer)
    }

    pub(crate) fn apply(&mut self, entry: &mut Value) {
        // Most entries are heartbeats, which have only numbers.
        if entry
            .pointer("/input/message/message/decoded/heartbeat")
            .is_none()
        {
            expand_port_patterns(entry, &self.nodes);
            rewrite(entry, Place::default(), &mut self.aliases);
        }
    }
}

fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

fn collect_nodes(value: &Value, field: &str, nodes: &mut BTreeSet<String>) {
    match value {
        Value::String(name)
            if is_listed(
                "node nodes node_name enrolled left revoked forgotten gone",
                field,
            ) =>
        {
            nodes.insert(name.clone());
        }
        Value::Array(items) => {
            for item in items {
                let name = item.get("name").filter(|_| field == "nodes");
                collect_nodes(name.unwrap_or(item), field, nodes);
            }
        }
        Value::Object(object) => {
            if is_listed("nodes node_status lrm revoked_unix_ms", field) {
                nodes.extend(object.keys().cloned());
            }
            for (key, child) in object {
                collect_nodes(child, key, nodes);
            }
        }
        _ => {}
    }
}

/// Spells out the nodes of a declared switch, because `rack1-*` matches no alias.
fn expand_port_patterns(entry: &mut Value, nodes: &BTreeSet<String>) {
    let path = match entry.pointer("/input/start") {
        Some(_) => "/input/start/declared/site/switch",
        None => "/input/declared/switch",
    };
    let Some(Value::Array(switches)) = entry.pointer_mut(path) else {
        return;
    };
    for switch in switches {
        if let Some(Value::Array(ports)) = switch.get_mut("ports") {
            for port in mem::take(ports) {
                ports.extend(matching_ports(&port, nodes).unwrap_or_else(|| vec![port]));
            }
        }
    }
}

fn matching_ports(port: &Value, nodes: &BTreeSet<String>) -> Option<Vec<Value>> {
    let port = port.as_str()?;
    let (pattern, interface) = port.split_at_checked(port.find([':', '/'])?)?;
    let pattern = health::element::pattern::Pattern::try_from(pattern.to_owned()).ok()?;

    let matching = nodes.iter().filter(|node| pattern.matches(node));
    let ports = Vec::from_iter(matching.map(|node| format!("{node}{interface}").into()));
    (!ports.is_empty()).then_some(ports)
}

/// Where a value stands in an entry.
#[derive(Clone, Copy, Default)]
struct Place<'a> {
    field: &'a str,
    parent: &'a str,
    is_in_cmap: bool,
    is_known_line: bool,
}

fn rewrite(value: &mut Value, mut place: Place<'_>, aliases: &mut Aliases) {
    if (is_listed(SOFTWARE, place.field) || place.is_package_version()) && !value.is_object() {
        return;
    }

    match value {
        Value::String(text) => *text = rewrite_string(text, place, aliases),
        Value::Number(hash) if is_listed(HASHES, place.field) => {
            *value = aliases.hash(hash.as_u64().unwrap_or_default()).into();
        }
        Value::Array(items) => {
            place.is_in_cmap |= items.first().is_some_and(|family| family == "cmap");
            for item in items {
                rewrite(item, place, aliases);
            }
        }
        // A change quotes values without their fields, and a replay does not read it.
        Value::Object(event) if place.field == "event" && event.contains_key("change") => {
            *value = "missing".into();
        }
        Value::Object(object) => {
            let is_known_line = place.field == "summary" || is_known_line(object);
            for (key, mut child) in mem::take(object) {
                let inner = Place {
                    field: &key,
                    parent: place.field,
                    is_known_line,
                    ..place
                };
                rewrite(&mut child, inner, aliases);

                // The keys of `checks` are Ceph's own codes. A number must stay one, and a long one
                // would be taken for an id in hexadecimal. Those of `heard` are hashes.
                if let ("heard", Ok(station)) = (place.field, key.parse()) {
                    object.insert(aliases.hash(station).to_string(), child);
                } else if place.field == "checks" || key.parse::<u32>().is_ok() {
                    object.insert(key, child);
                } else {
                    object.insert(aliases.replace(&key), child);
                }
            }
        }
        _ => {}
    }
}

impl Place<'_> {
    fn is_package_version(self) -> bool {
        is_listed("versions updates packages", self.parent)
    }

    fn is_corosync_setting(self) -> bool {
        self.parent == "other" || (self.is_in_cmap && self.parent == "known")
    }
}

/// Whether `object` is a line of the kernel or a cluster daemon that a rule knows. Any other line can name
/// a share, a disk or a customer, and the vocabulary would leave too much of that.
fn is_known_line(object: &Map<String, Value>) -> bool {
    let program = object.get("identifier").and_then(Value::as_str);
    program.is_some_and(|program| is_listed(DAEMONS, program)) && object.contains_key("meaning")
}

fn rewrite_string(text: &str, place: Place<'_>, aliases: &mut Aliases) -> String {
    if text.is_empty() || place.parent == "drivers" || text.parse::<jiff::Timestamp>().is_ok() {
        return text.to_owned();
    }
    if place.is_known_line && place.field == "message" {
        return aliases.replace(text);
    }

    let is_free_text = if place.is_corosync_setting() {
        let is_known = COROSYNC_KEYS
            .split(' ')
            .any(|end| place.field.ends_with(end));
        let is_number = text.parse::<i32>().is_ok() && aliases.is_public(place.field);
        !(is_known || is_number || is_listed("on off yes no none", text))
    } else if (place.parent, place.field) == ("unjudged", "value") {
        // Rules read the values of `vlan-protocol` and `hwaddress`.
        if text.eq_ignore_ascii_case("802.1ad") {
            return text.to_owned();
        }
        let address = text.trim_start_matches("ether ");
        match_mac_address(address).is_none_or(|length| length != address.len())
    } else {
        is_listed(FREE_TEXT, place.field) || text.split_whitespace().count() > MAX_NAME_WORDS
    };
    if is_free_text {
        // Rules compare such text between nodes and over time, so different texts stay different.
        return format!("omitted-{:08x}", aliases.digest(text));
    }
    aliases.replace(text)
}
