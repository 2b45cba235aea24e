//! The output of `nft --json --terse list ruleset`: see libnftables-json(5).

use ipnet::{IpNet, Ipv4Net};
use serde_json::Value;

use super::{Action, Hook, InterfaceTest, Rule, Ruleset};

/// The start of the names of proxmox-firewall's tables.
const PROXMOX_TABLES: &str = "proxmox-firewall";

/// `skips_iptables` leaves out the table of iptables-nft, whose own tool shows more of it.
pub fn parse(text: &str, skips_iptables: bool) -> Option<Ruleset> {
    let json: Value = serde_json::from_str(text).ok()?;
    let mut ruleset = Ruleset::default();
    for (kind, object) in json.get("nftables")?.as_array()?.iter().filter_map(tagged) {
        let field = |key: &str| object.get(key).and_then(Value::as_str).unwrap_or_default();
        let (family, table) = (field("family"), field("table"));
        if table.starts_with(PROXMOX_TABLES) {
            continue;
        }

        let scope = format!("{family} {table} ");
        if kind == "chain" {
            let chain = scope + field("name");
            ruleset.chains.entry(chain.clone()).or_default();
            let is_for_ip = matches!((family, field("hook")), ("ip" | "inet", "forward"));
            let is_for_frames = matches!(
                (family, field("hook")),
                ("bridge", "prerouting" | "forward" | "postrouting")
                    | ("netdev", "ingress" | "egress")
            );
            if (is_for_ip || is_for_frames) && !(skips_iptables && chain == "ip filter FORWARD") {
                let policy = serde_json::json!([{ field("policy"): null }]);
                let policy = parse_rule(family, "", policy.as_array()?).unwrap_or_default();
                ruleset.hooks.push(Hook {
                    chain,
                    is_for_ip,
                    policy,
                });
            }
        } else if kind == "rule" {
            let parts = object.get("expr")?.as_array()?;
            ruleset.translated.extend(translated_network(parts));
            let rule = parse_rule(family, &scope, parts);
            let rules = ruleset.chains.entry(scope + field("chain")).or_default();
            rules.extend(rule);
        }
    }
    Some(ruleset)
}

/// Returns the key and the value of an object such as `{"accept": null}`.
fn tagged(value: &Value) -> Option<(&str, &Value)> {
    let (key, value) = value.as_object()?.iter().next()?;
    Some((key, value))
}

/// Returns `None` for a rule that cannot apply to the packet, or that does not change its way.
fn parse_rule(family: &str, scope: &str, parts: &[Value]) -> Option<Rule> {
    let mut rule = Rule {
        // Such a chain belongs to single interfaces, and a guest's frames may not pass those.
        is_uncertain: family == "netdev",
        ..Rule::default()
    };

    for (kind, part) in parts.iter().filter_map(tagged) {
        if kind == "counter" {
            rule.packets = part.get("packets").and_then(Value::as_u64).unwrap_or(0);
            continue;
        }

        rule.text += &format!("{kind} {part}");
        let target = part.get("target").and_then(Value::as_str);
        let target = format!("{scope}{}", target.unwrap_or_default());
        rule.action = match kind {
            "accept" => Action::Accept,
            "drop" | "reject" => Action::Drop,
            "return" => Action::Return,
            "goto" => Action::Goto(target),
            // The last three name no chain here, so their result is open.
            "jump" | "vmap" | "queue" | "fwd" => Action::Jump(target),
            "log" | "mangle" => continue,
            "match" => {
                add_test(family, part, &mut rule)?;
                continue;
            }
            _ => {
                rule.is_uncertain = true;
                continue;
            }
        };

        // The usual map of connection states has no entry for a new one.
        let is_by_state = part.pointer("/key/ct/key") == Some(&Value::from("state"));
        return (!is_by_state || part.to_string().contains("\"new\"")).then_some(rule);
    }
    None
}

/// Adds a test to the rule. Returns `None` if the packet fails it.
fn add_test(family: &str, test: &Value, rule: &mut Rule) -> Option<()> {
    let is_negated = test.get("op")? == "!=";
    let left = ["/left/meta/key", "/left/ct/key", "/left/payload/field"];
    let key = left.iter().find_map(|path| test.pointer(path)?.as_str());

    let right = test.get("right")?;
    let right = right.get("set").unwrap_or(right);
    let values = right
        .as_array()
        .map_or(std::slice::from_ref(right), Vec::as_slice);
    // A name with `@` is that of a set, whose elements are not listed.
    let names = values.iter().filter_map(Value::as_str);
    let names = Vec::from_iter(names.filter(|name| !name.starts_with('@')));

    let holds = match (family, key.filter(|_| names.len() == values.len())) {
        ("ip" | "inet", Some("iifname" | "oifname" | "iif" | "oif"))
        | ("bridge", Some("ibrname" | "obrname")) => {
            let patterns = names.into_iter().map(str::to_owned).collect();
            rule.interfaces.push(InterfaceTest {
                patterns,
                is_negated,
            });
            return Some(());
        }
        (_, Some("state")) => names.contains(&"new"),
        // `ip protocol` names what follows the IP header, and `meta protocol` what the frame holds.
        (_, Some("l4proto")) => names.contains(&"tcp"),
        (_, Some("protocol")) if test.pointer("/left/payload").is_some() => names.contains(&"tcp"),
        _ => {
            rule.is_uncertain = true;
            return Some(());
        }
    };
    (holds != is_negated).then_some(())
}

fn translated_network(parts: &[Value]) -> Option<IpNet> {
    let mut kinds = parts.iter().filter_map(tagged);
    kinds.find(|(kind, _)| matches!(*kind, "masquerade" | "snat"))?;

    let mut network = Ipv4Net::default().into();
    for test in parts.iter().filter_map(|part| part.get("match")) {
        let text = |path: &str| test.pointer(path).and_then(Value::as_str);
        if text("/left/payload/field") == Some("saddr") && text("/op") == Some("==") {
            let length = test.pointer("/right/prefix/len")?;
            network = format!("{}/{length}", text("/right/prefix/addr")?)
                .parse()
                .ok()?;
        } else if !matches!(text("/left/meta/key"), Some("oifname" | "oif")) {
            return None;
        }
    }
    Some(network)
}
