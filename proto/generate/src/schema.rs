//! The JSON schemas of the answers. Comments in the .proto files become their descriptions.

use protox::prost_reflect::{
    DescriptorPool, EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
};
use serde_json::{Map, Value, json};

use crate::json::{answer_types, conversion, enum_word, reference, without_package};

/// Returns the schemas of all answers and of the types in them, by name.
pub(crate) fn of_answers(pool: &DescriptorPool) -> Map<String, Value> {
    let mut schemas = Map::new();
    for name in answer_types(pool) {
        let key = without_package(&name).to_owned();
        if let Some(message) = pool.get_message_by_name(&name) {
            schemas.insert(key, message_schema(&message));
        } else if let Some(enumeration) = pool.get_enum_by_name(&name) {
            schemas.insert(key, enum_schema(&enumeration));
        }
    }
    schemas
}

fn message_schema(message: &MessageDescriptor) -> Value {
    let file = message.parent_file();
    let mut properties = Map::new();
    let mut required = Vec::new();
    for field in message.fields() {
        let (key, mut schema) = match conversion(&field) {
            Some(conversion) => (conversion.key, conversion.schema),
            None => (field.name().to_owned(), plain_schema(&field.kind())),
        };

        // An unset member of a oneof is left out. Any other unset field is `null`.
        if !is_in_oneof(&field) {
            required.push(key.clone());
            if field.is_list() {
                schema = json!({ "type": "array", "items": schema });
            } else if field.supports_presence() {
                schema = or_null(schema);
            }
        }
        properties.insert(key, with_comment(schema, &file, field.path()));
    }

    let schema = json!({ "type": "object", "properties": properties, "required": required });
    with_comment(schema, &file, message.path())
}

fn is_in_oneof(field: &FieldDescriptor) -> bool {
    field
        .containing_oneof()
        .is_some_and(|oneof| !oneof.is_synthetic())
}

/// Returns the schema of a value that needs no conversion.
fn plain_schema(kind: &Kind) -> Value {
    match kind {
        Kind::Message(message) => reference(message.full_name()),
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::String => json!({ "type": "string" }),
        Kind::Float | Kind::Double => json!({ "type": "number" }),
        _ => json!({ "type": "integer", "format": format!("{kind:?}") }),
    }
}

fn or_null(mut schema: Value) -> Value {
    let Some(kind) = schema.get_mut("type") else {
        return json!({ "anyOf": [schema, { "type": "null" }] });
    };
    *kind = json!([kind.take(), "null"]);
    schema
}

fn enum_schema(enumeration: &EnumDescriptor) -> Value {
    let file = enumeration.parent_file();
    // `UNSPECIFIED` and `UNKNOWN` have the same word, which `oneOf` must list only once.
    let mut by_word = Map::new();
    for value in enumeration.values() {
        let word = enum_word(&value);
        let schema = with_comment(json!({ "const": word }), &file, value.path());
        by_word.insert(word, schema);
    }

    let schema = json!({ "type": "string", "oneOf": Vec::from_iter(by_word.values()) });
    with_comment(schema, &file, enumeration.path())
}

/// Describes the schema with the comment of the item at `path`, if it has one.
fn with_comment(mut schema: Value, file: &FileDescriptor, path: &[i32]) -> Value {
    if let Some(source) = &file.file_descriptor_proto().source_code_info
        && let Some(item) = source.location.iter().find(|item| item.path == path)
        && let Some(comment) = item
            .leading_comments
            .as_ref()
            .or(item.trailing_comments.as_ref())
        && let Some(keys) = schema.as_object_mut()
    {
        let words = Vec::from_iter(comment.split_whitespace());
        keys.insert("description".to_owned(), words.join(" ").into());
    }
    schema
}
