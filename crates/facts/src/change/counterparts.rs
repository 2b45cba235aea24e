//! Matches the elements of two JSON lists by name instead of position. When a port leaves a bond,
//! the ports after it do not count as changed.

use std::collections::BTreeMap;

use serde_json::Value;

/// Candidate key fields for list elements. The first set that identifies every element uniquely is
/// used.
const NAMES: &[&[&str]] = &[
    &["name"],
    &["interface"],
    &["node_id"],
    &["link"],
    &["address"],
    &["first"],
    &["key"],
    &["unit"],
    &["unit", "verb"],
    // An interface can have several neighbours.
    &["interface", "port"],
    &["destination", "metric"],
];

pub(crate) type Named<'a> = BTreeMap<String, &'a Value>;

/// Indexes both lists by the same key fields.
pub(crate) fn index_both_by_key<'a>(
    was: &'a [Value],
    is: &'a [Value],
) -> Option<(Named<'a>, Named<'a>)> {
    NAMES
        .iter()
        .find_map(|fields| Some((index_by_key(was, fields)?, index_by_key(is, fields)?)))
}

/// Joins the values of `fields` into a key. Returns `None` unless each is a string or a number.
fn element_key(element: &Value, fields: &[&str]) -> Option<String> {
    let words = fields.iter().map(|field| match element.get(field)? {
        Value::String(name) => Some(name.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    });
    Some(words.collect::<Option<Vec<String>>>()?.join(" "))
}

/// Indexes the elements by the values of `fields`. Returns `None` if a key is missing or
/// duplicated.
fn index_by_key<'a>(list: &'a [Value], fields: &[&str]) -> Option<Named<'a>> {
    let mut named = BTreeMap::new();
    for element in list {
        if named
            .insert(element_key(element, fields)?, element)
            .is_some()
        {
            return None;
        }
    }
    Some(named)
}
