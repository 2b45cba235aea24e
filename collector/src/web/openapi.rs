//! Generates `openapi.json`, which describes the JSON API. The schemas are derived from the
//! response types.

use proto::v1;
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

/// One endpoint of the API.
struct ApiEndpoint {
    name: &'static str,
    summary: &'static str,
    /// The repeatable query parameters and their value patterns. Every endpoint also takes
    /// `cluster`.
    parameters: &'static [(&'static str, &'static str)],
    schema: fn(&mut SchemaGenerator) -> Schema,
}

const fn endpoint(
    name: &'static str,
    summary: &'static str,
    parameters: &'static [(&'static str, &'static str)],
    schema: fn(&mut SchemaGenerator) -> Schema,
) -> ApiEndpoint {
    ApiEndpoint {
        name,
        summary,
        parameters,
        schema,
    }
}

const NODE: &str = "^[A-Za-z0-9._-]{1,63}$";
const SWITCH: &str = "^[ -~]{1,64}$";
/// The regular expression for a failure to simulate, such as `link:0`. See [`views::failure`].
const FAILURE: &str = "^([A-Za-z0-9._-]{1,63}|(mute:)?(switch|lacp):[ -~]{1,64}|(mute:)?port:[A-Za-z0-9._-]{1,63}/[A-Za-z0-9._-]{1,15}|link:[0-7]|\
                       vlan:[1-9][0-9]{0,2}|device:qdevice|(mute:)?switches:unknown)$";

const ENDPOINTS: &[ApiEndpoint] = &[
    endpoint(
        "glance",
        "The cluster in ten flat fields",
        &[],
        SchemaGenerator::subschema_for::<v1::Glance>,
    ),
    endpoint(
        "status",
        "As `quorate status --json`",
        &[],
        SchemaGenerator::subschema_for::<v1::GetStatusResponse>,
    ),
    endpoint(
        "incidents",
        "As `quorate why --incidents --json`",
        &[],
        SchemaGenerator::subschema_for::<v1::GetStatusResponse>,
    ),
    endpoint(
        "network",
        "As `quorate network --json`",
        &[("node", NODE)],
        SchemaGenerator::subschema_for::<v1::GetNetworkResponse>,
    ),
    endpoint(
        "risks",
        "As `quorate what-if --json`",
        &[],
        SchemaGenerator::subschema_for::<v1::ListRisksResponse>,
    ),
    endpoint(
        "what-if",
        "As `quorate what-if --json`; `down` as in the page's addresses",
        &[("down", FAILURE)],
        SchemaGenerator::subschema_for::<v1::WhatIfResponse>,
    ),
    endpoint(
        "check",
        "As `quorate check --json`, of all that is named together",
        &[("node", NODE), ("switch", SWITCH)],
        SchemaGenerator::subschema_for::<v1::Verdict>,
    ),
    endpoint(
        "maintenance",
        "As `quorate maintenance list --json`",
        &[],
        SchemaGenerator::subschema_for::<v1::ListLeasesResponse>,
    ),
    endpoint(
        "rollout",
        "As `quorate rollout --json`, without asking Ceph",
        &[],
        SchemaGenerator::subschema_for::<v1::Rollout>,
    ),
    endpoint(
        "mutes",
        "As `quorate mute --json`",
        &[],
        SchemaGenerator::subschema_for::<v1::ListMutesResponse>,
    ),
];

/// The API's HTTP error statuses and their descriptions. Every other response has status 200.
const ERRORS: &[(&str, &str)] = &[
    ("400", "The request is invalid"),
    ("401", "The key is missing or invalid"),
    ("403", "The key does not allow this"),
    ("404", "There is no such cluster, node or switch"),
    ("429", "Too many requests"),
    ("503", "There is no answer now"),
];

pub(super) fn endpoint_names() -> Vec<&'static str> {
    ENDPOINTS.iter().map(|row| row.name).collect()
}

/// Builds the OpenAPI document. `base` is the prefix of all paths.
pub(super) fn document(base: &str) -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let settings = settings.with(|settings| {
        settings.definitions_path = "/components/schemas".into();
    });
    let mut schemas = settings.into_generator();
    let error = json_content(&schemas.subschema_for::<v1::ErrorResponse>());

    let mut paths = Map::new();
    for row in ENDPOINTS {
        let schema = (row.schema)(&mut schemas);
        paths.insert(format!("/{}", row.name), path_item(row, &schema, &error));
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Quorate", "version": env!("CARGO_PKG_VERSION") },
        "servers": [{ "url": format!("{base}/api/v1") }],
        "security": [{ "key": [] }],
        "components": {
            "securitySchemes": { "key": { "type": "http", "scheme": "bearer" } },
            "schemas": schemas.take_definitions(true),
        },
        "paths": paths
    })
}

/// Describes one endpoint.
fn path_item(row: &ApiEndpoint, schema: &Schema, error: &Value) -> Value {
    let mut parameters = vec![json!({
        "name": "cluster", "in": "query", "schema": { "type": "string" },
        "description": "By name or id; not needed where there is only one"
    })];
    for (name, pattern) in row.parameters {
        let value = json!({ "type": "string", "pattern": pattern });
        let schema = json!({ "type": "array", "items": value });
        parameters.push(json!({ "name": name, "in": "query", "schema": schema }));
    }

    let mut responses = Map::new();
    let success = json!({ "description": row.summary, "content": json_content(schema) });
    responses.insert("200".to_owned(), success);
    for (code, description) in ERRORS {
        let failure = json!({ "description": description, "content": error });
        responses.insert((*code).to_owned(), failure);
    }

    json!({ "get": {
        "operationId": row.name,
        "summary": row.summary,
        "parameters": parameters,
        "responses": responses
    } })
}

fn json_content(schema: &Schema) -> Value {
    json!({ "application/json": { "schema": schema } })
}
