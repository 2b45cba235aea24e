//! Chooses the serde attributes that give response messages their JSON form.
//!
//! The mapping is documented in `proto/src/json/mod.rs`. It follows from the types and names in the
//! .proto files, so a new message or field needs no change here.

use std::collections::BTreeSet;

use protox::prost_reflect::{
    DescriptorPool, EnumDescriptor, EnumValueDescriptor, FieldDescriptor, Kind, MessageDescriptor,
};
use serde_json::{Value, json};
use tonic_prost_build::Builder;

/// The .proto files whose messages get a JSON form, except for the requests in them.
const ANSWER_FILES: &[&str] = &[
    "quorate/v1/alerts.proto",
    "quorate/v1/diagnosis.proto",
    "quorate/v1/checks.proto",
    "quorate/v1/network.proto",
    "quorate/v1/query.proto",
    "quorate/v1/subject.proto",
];
/// The enum whose JSON values are upper case, as the terminal prints them: `NO-GO`.
const UPPER_CASE_ENUM: &str = "quorate.v1.Answer";
const DERIVE: &str = "#[derive(serde::Serialize)]";

/// Adds the attributes for all answers, and for the types that they contain.
///
/// Paths have no leading dot. With one, prost would also apply an attribute to everything nested
/// in the item, such as the variants of a oneof.
pub(crate) fn derive(mut builder: Builder, pool: &DescriptorPool) -> Builder {
    let types = answer_types(pool);
    for message in pool.all_messages() {
        if types.contains(message.full_name()) {
            builder = derive_message(builder, &message);
        }
    }
    for enumeration in pool.all_enums() {
        if types.contains(enumeration.full_name()) {
            builder = derive_enum(builder, &enumeration);
        }
    }
    builder
}

/// The full names of the response messages and of all messages and enums that they refer to.
pub(crate) fn answer_types(pool: &DescriptorPool) -> BTreeSet<String> {
    let mut pending: Vec<_> = pool.all_messages().filter(is_answer).collect();
    let mut types = BTreeSet::new();
    while let Some(message) = pending.pop() {
        if !types.insert(message.full_name().to_owned()) {
            continue;
        }

        for field in message.fields() {
            match field.kind() {
                Kind::Message(inner) => pending.push(inner),
                Kind::Enum(inner) => {
                    types.insert(inner.full_name().to_owned());
                }
                _ => {}
            }
        }
    }
    types
}

fn is_answer(message: &MessageDescriptor) -> bool {
    ANSWER_FILES.contains(&message.parent_file().name()) && !message.name().ends_with("Request")
}

fn derive_message(mut builder: Builder, message: &MessageDescriptor) -> Builder {
    builder = builder.type_attribute(message.full_name(), DERIVE);
    for oneof in message.oneofs().filter(|oneof| !oneof.is_synthetic()) {
        builder = builder
            .type_attribute(oneof.full_name(), DERIVE)
            .type_attribute(oneof.full_name(), r#"#[serde(rename_all = "snake_case")]"#)
            .field_attribute(oneof.full_name(), "#[serde(flatten)]");
    }
    for field in message.fields() {
        let Some(conversion) = conversion(&field) else {
            continue;
        };
        let oneof = field.containing_oneof();
        let parent = match &oneof {
            Some(oneof) if !oneof.is_synthetic() => oneof.full_name(),
            _ => message.full_name(),
        };
        let FieldConversion { key, function, .. } = conversion;
        let attributes = format!(
            "#[serde(rename = {key:?}, serialize_with = \"crate::json::field::{function}\")]"
        );
        builder = builder.field_attribute(format!("{parent}.{}", field.name()), attributes);
    }
    builder
}

/// The JSON form of a field that differs from its Rust type.
pub(crate) struct FieldConversion {
    pub(crate) key: String,
    /// The function in `proto::json::field` that serializes it.
    function: String,
    /// The JSON schema of one value.
    pub(crate) schema: Value,
}

impl FieldConversion {
    fn new(key: &str, function: &str, schema: Value) -> Self {
        Self {
            key: key.to_owned(),
            function: function.to_owned(),
            schema,
        }
    }
}

/// Chooses a field's JSON form by its type and the end of its name. `None` if serde's default fits.
pub(crate) fn conversion(field: &FieldDescriptor) -> Option<FieldConversion> {
    let name = field.name();
    match field.kind() {
        Kind::Enum(enumeration) => {
            let path = rust_path(&enumeration);
            let function = format!("word::<{path}, _>");
            let schema = reference(enumeration.full_name());
            Some(FieldConversion::new(name, &function, schema))
        }
        Kind::Int64 => {
            let time = json!({ "type": "string", "format": "date-time" });
            if let Some(key) = name.strip_suffix("_unix_ms") {
                return Some(FieldConversion::new(key, "unix_ms", time));
            }
            let key = name.strip_suffix("_unix_s")?;
            Some(FieldConversion::new(key, "unix_s", time))
        }
        Kind::String => {
            let key = name.strip_suffix("_json")?;
            Some(FieldConversion::new(key, "embedded", json!({})))
        }
        Kind::Bytes => Some(FieldConversion::new(
            name,
            "hex",
            json!({ "type": "string" }),
        )),
        _ => None,
    }
}

/// Returns a schema that refers to the message or enum with this name.
pub(crate) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{}", without_package(name)) })
}

pub(crate) fn without_package(name: &str) -> &str {
    name.trim_start_matches("quorate.v1.")
}

fn derive_enum(mut builder: Builder, enumeration: &EnumDescriptor) -> Builder {
    builder = builder.type_attribute(enumeration.full_name(), DERIVE);
    for value in enumeration.values() {
        let path = format!("{}.{}", enumeration.full_name(), value.name());
        let word = enum_word(&value);
        builder = builder.field_attribute(&path, format!("#[serde(rename = {word:?})]"));
    }
    builder
}

/// Returns the JSON string of an enum's value.
pub(crate) fn enum_word(value: &EnumValueDescriptor) -> String {
    let enumeration = value.parent_enum();
    let prefix = format!("{}_", snake_case(enumeration.name()).to_uppercase());
    let mut name = value.name().strip_prefix(&prefix).unwrap_or(value.name());
    if name == "UNSPECIFIED" {
        name = "UNKNOWN";
    }

    match enumeration.full_name() {
        UPPER_CASE_ENUM => name.replace('_', "-"),
        _ => name.to_lowercase(),
    }
}

/// The path of the generated enum. Prost puts nested types into a module named after the message.
fn rust_path(enumeration: &EnumDescriptor) -> String {
    let mut path = enumeration.name().to_owned();
    let mut parent = enumeration.parent_message();
    while let Some(message) = parent {
        path = format!("{}::{path}", snake_case(message.name()));
        parent = message.parent_message();
    }
    format!("crate::v1::{path}")
}

fn snake_case(camel_case: &str) -> String {
    let mut snake = String::new();
    for letter in camel_case.chars() {
        if letter.is_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
