//! Formats JSON as human-readable text. A value that fits on one line stays on one; a longer one is
//! indented below its name. Null and empty values are omitted.

use facts::text::is_unprintable;
use serde_json::Value;

const WIDTH: usize = 110;

/// Formats `value` as one or more lines, each ending in a newline.
pub(crate) fn json_text(name: &str, value: &Value) -> String {
    let mut text = String::new();
    write_field(&mut text, 0, name, value);
    text
}

/// Appends `name: value` at this depth, or indents the value below the name if the line is too
/// long.
fn write_field(text: &mut String, depth: usize, name: &str, value: &Value) {
    let Some(line) = single_line(value) else {
        return;
    };
    // The name may be an untrusted key, so sanitise it too.
    let (indent, name) = ("  ".repeat(depth), printable(name));
    if indent.len() + name.len() + line.len() < WIDTH {
        text.push_str(&format!("{indent}{name}: {line}\n"));
        return;
    }

    match value {
        Value::Object(fields) => {
            text.push_str(&format!("{indent}{name}:\n"));
            for (name, value) in fields {
                write_field(text, depth + 1, name, value);
            }
        }
        Value::Array(items) => {
            text.push_str(&format!("{indent}{name}:\n"));
            for item in items {
                write_item(text, depth + 1, item);
            }
        }
        _ => text.push_str(&format!("{indent}{name}: {line}\n")),
    }
}

/// Writes a list item after a dash. If an object needs several lines, its first field (usually its
/// name) goes on the line with the dash.
fn write_item(text: &mut String, depth: usize, item: &Value) {
    let Some(line) = single_line(item) else {
        return;
    };
    let indent = "  ".repeat(depth);
    match item {
        Value::Object(fields) if indent.len() + line.len() >= WIDTH => {
            let mut below = String::new();
            for (name, value) in fields {
                write_field(&mut below, depth + 1, name, value);
            }
            let first = below.get(indent.len() + 2..).unwrap_or_default();
            text.push_str(&format!("{indent}- {first}"));
        }
        _ => text.push_str(&format!("{indent}- {line}\n")),
    }
}

/// Formats a value on one line. Returns `None` if it is null or empty.
fn single_line(value: &Value) -> Option<String> {
    let (words, separator): (Vec<String>, _) = match value {
        Value::Null => return None,
        Value::Bool(true) => return Some("yes".to_owned()),
        Value::Bool(false) => return Some("no".to_owned()),
        Value::Number(number) => return Some(number.to_string()),
        Value::String(text) => return Some(printable(text)).filter(|text| !text.is_empty()),
        Value::Array(items) => (items.iter().filter_map(single_line).collect(), "; "),
        Value::Object(fields) => {
            let mut words = Vec::new();
            for (name, value) in fields {
                if let Some(line) = single_line(value) {
                    words.push(format!("{} {line}", printable(name)));
                }
            }
            (words, ", ")
        }
    };
    Some(words.join(separator)).filter(|words| !words.is_empty())
}

/// Replaces unprintable characters. Text from tools and switches can contain terminal escapes.
pub(crate) fn printable(text: &str) -> String {
    text.replace(is_unprintable, "?")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn long_values_are_indented_below_their_name() {
        let port = |name: &str, partner: &str| json!({"name": name, "up": true, "speed": null, "partner": partner});
        let long = "x".repeat(WIDTH);
        let bond = json!({
            "mode": "802.3ad",
            "slaves": [],
            "ports": [port("eno1", ""), port("eno2", &long)],
        });
        let expect = format!(
            "bond0:\n  mode: 802.3ad\n  ports:\n    - name eno1, up yes\n    - name: eno2\n      up: yes\n      partner: {long}\n"
        );
        assert_eq!(json_text("bond0", &bond), expect);
    }

    #[test]
    fn control_characters_are_replaced() {
        assert_eq!(
            json_text("chassis", &json!("sw\u{1b}[2J-a")),
            "chassis: sw?[2J-a\n"
        );
        let other = json!({"a\u{1b}b": 1});
        assert_eq!(json_text("other", &other), "other: a?b 1\n");
        assert_eq!(json_text("chassis", &json!("")), "");
    }
}
