//! Every value that differs between two JSON values, by its path.

use serde::Serialize;
use serde_json::Value;

use crate::change::counterparts::index_both_by_key;

/// One value that differs. `null` means unknown or absent.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Difference {
    /// The location of the value in the JSON, such as `eno1.mtu_bytes` or `members[3].votes`.
    pub path: String,
    pub before: Value,
    pub after: Value,
}

impl Difference {
    /// Whether the difference is at `path` or nested under it.
    pub(super) fn is_below(&self, path: &str) -> bool {
        self.path
            .strip_prefix(path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    }
}

pub(super) fn differences(before: &Value, after: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    collect_differences("", before, after, &mut found);
    found
}

/// Appends every difference at or below `path` to `found`. List elements are matched by their key
/// fields, not by position.
fn collect_differences(path: &str, before: &Value, after: &Value, found: &mut Vec<Difference>) {
    if before == after {
        return;
    }
    match (before, after) {
        (Value::Object(was), Value::Object(is)) => {
            for (key, was) in was {
                collect_differences(
                    &child_path(path, key),
                    was,
                    is.get(key).unwrap_or(&Value::Null),
                    found,
                );
            }
            for (key, is) in is.iter().filter(|(key, _)| !was.contains_key(*key)) {
                collect_differences(&child_path(path, key), &Value::Null, is, found);
            }
        }
        (Value::Array(was), Value::Array(is)) => match index_both_by_key(was, is) {
            Some((was, is)) => {
                for (name, was) in &was {
                    let is = is.get(name).copied().unwrap_or(&Value::Null);
                    collect_differences(&format!("{path}[{name}]"), was, is, found);
                }
                for (name, is) in is.iter().filter(|(name, _)| !was.contains_key(*name)) {
                    collect_differences(&format!("{path}[{name}]"), &Value::Null, is, found);
                }
            }
            None => found.push(difference(path, before, after)),
        },
        _ => found.push(difference(path, before, after)),
    }
}

fn difference(path: &str, before: &Value, after: &Value) -> Difference {
    Difference {
        path: path.to_owned(),
        before: before.clone(),
        after: after.clone(),
    }
}

fn child_path(path: &str, key: &str) -> String {
    if path.is_empty() {
        key.to_owned()
    } else {
        format!("{path}.{key}")
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use serde_json::json;

    use super::*;

    #[track_caller]
    fn check(before: &Value, after: &Value, expect: &Expect) {
        let text: Vec<String> = differences(before, after)
            .iter()
            .map(|it| format!("{} is {}, was {}", it.path, it.after, it.before))
            .collect();
        expect.assert_eq(&text.join("\n"));
    }

    #[test]
    fn elements_are_matched_by_name() {
        let two = json!({"slaves": [{"name": "eno1", "up": true}, {"name": "eno2", "up": true}]});
        let one = json!({"slaves": [{"name": "eno2", "up": false}]});
        check(
            &two,
            &one,
            &expect![[r#"
            slaves[eno1] is null, was {"name":"eno1","up":true}
            slaves[eno2].up is false, was true"#]],
        );
        check(&two, &two, &expect![""]);
    }

    #[test]
    fn unnamed_list_is_compared_as_one_value() {
        check(
            &json!({"flags": ["UP"]}),
            &json!({"flags": []}),
            &expect![[r#"flags is [], was ["UP"]"#]],
        );
        let twice = json!([{"name": "a"}, {"name": "a", "x": 1}]);
        assert_eq!(differences(&twice, &json!([])).len(), 1);
    }

    #[test]
    fn is_below_matches_only_whole_path_segments() {
        let difference = difference("statistics.rx_bytes", &json!(1), &json!(2));
        assert!(difference.is_below("statistics") && !difference.is_below("stat"));
    }
}
