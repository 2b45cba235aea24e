//! Tests for the JSON form of messages.

use std::collections::BTreeSet;

use expect_test::expect;
use serde_json::{Value, json};

use super::{OPENAPI, to_line};
use crate::v1;

fn value(message: &impl serde::Serialize) -> Value {
    serde_json::from_str(&to_line(message)).unwrap()
}

fn schema(name: &str) -> Value {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    document["components"]["schemas"][name].clone()
}

#[test]
fn enums_serialize_as_strings() {
    let rank = |rank: i32| {
        let risk = v1::Risk {
            rank,
            ..v1::Risk::default()
        };
        value(&risk)["rank"].clone()
    };
    assert_eq!(rank(v1::Rank::NoMargin.into()), "no_margin");
    assert_eq!(rank(v1::Rank::Unspecified.into()), "unknown");
    assert_eq!(rank(99), "unknown");
}

#[test]
fn verdict_answers_serialize_in_upper_case() {
    use v1::Answer::{Go, NoGo, Unknown, Unspecified, Warn};
    assert_eq!(
        value(&[Go, Warn, NoGo, Unknown, Unspecified]),
        json!(["GO", "WARN", "NO-GO", "UNKNOWN", "UNKNOWN"])
    );
    let schema = schema("Answer").to_string();
    assert_eq!(schema.matches(r#""UNKNOWN""#).count(), 1, "{schema}");
}

#[test]
fn times_serialize_as_rfc_3339() {
    let problem = |opened_unix_ms| {
        value(&v1::Problem {
            opened_unix_ms,
            ..v1::Problem::default()
        })
    };
    let open = problem(1_700_000_000_123);
    assert_eq!(open["opened"], "2023-11-14T22:13:20.123Z");
    assert_eq!(open.get("closed"), Some(&Value::Null));
    assert_eq!(problem(i64::MIN)["opened"], "0000-01-01T00:00:00Z");
    let status = v1::GetStatusResponse {
        newest_backup_unix_s: Some(1_700_000_000),
        ..v1::GetStatusResponse::default()
    };
    assert_eq!(value(&status)["newest_backup"], "2023-11-14T22:13:20Z");
}

#[test]
fn oneofs_are_flattened_and_json_payloads_are_embedded() {
    let event = v1::Event {
        number: 7,
        event: Some(v1::event::Event::ChangeJson(r#"{"up":false}"#.to_owned())),
    };
    expect![[r#"
        {"number":7,"change":{"up":false}}
    "#]]
    .assert_eq(&to_line(&event));
}

#[test]
fn json_schemas_match_the_serialized_form() {
    let schema = schema("Problem");
    let closed = &schema["properties"]["closed"];
    assert_eq!(closed["type"], json!(["string", "null"]));
    assert_eq!(closed["format"], "date-time");
    assert!(closed["description"].is_string());
    assert_eq!(
        schema["properties"]["severity"]["$ref"],
        "#/components/schemas/Severity"
    );
}

#[test]
fn schemas_require_the_serialized_keys() {
    for (name, message) in [
        ("Problem", value(&v1::Problem::default())),
        ("Verdict", value(&v1::Verdict::default())),
        ("Event", value(&v1::Event::default())),
    ] {
        let keys = BTreeSet::from_iter(message.as_object().unwrap().keys().cloned());
        let required: BTreeSet<String> =
            serde_json::from_value(schema(name)["required"].take()).unwrap();
        assert_eq!(required, keys, "{name}");
    }
}

#[test]
fn schema_references_resolve() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    for rest in OPENAPI.split("\"$ref\": \"#").skip(1) {
        let (pointer, _) = rest.split_once('"').unwrap();
        assert!(document.pointer(pointer).is_some(), "{pointer}");
    }
}
