//! Generates the OpenAPI description from the route table, and checks the committed `openapi.json`, which the API serves.

use ottla_base::sort::StableSort;
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::Route;
use crate::guard::{CONSOLE_HEADER, RouteKind};
use crate::response::{ErrorBody, JSON};

pub(super) fn describe(routes: &[Route]) -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    // A field with a default is optional in a request, and always present in a response. Request types are therefore
    // described in place, and only response types are components.
    let mut requests = settings.clone().with(|it| it.inline_subschemas = true).into_generator();
    let mut responses = settings.for_serialize().into_generator();
    let mut paths = json!({});
    for route in routes {
        let method = route.method().as_str().to_ascii_lowercase();
        paths[route.path][method] = operation(route, &mut requests, &mut responses);
    }
    let mut schemas: Vec<(String, Value)> = responses.take_definitions(true).into_iter().collect();
    schemas.stable_sort_by(|a, b| a.0.cmp(&b.0));
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Ottla operations API",
            "version": env!("CARGO_PKG_VERSION"),
            "description": format!(
                "The API behind Ottla's web console. Requests run with the caller's own Kafka credentials. \
                 Every POST needs the header `{CONSOLE_HEADER}: 1`. Without authentication, a change needs the node's token in place of the 1."
            ),
        },
        "security": [{}, {"basic": []}, {"bearer": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "basic": {"type": "http", "scheme": "basic"},
                "bearer": {"type": "http", "scheme": "bearer"},
            },
            "schemas": Map::from_iter(schemas),
        },
    })
}

fn operation(route: &Route, requests: &mut SchemaGenerator, responses: &mut SchemaGenerator) -> Value {
    let content = |kind: &str, schema: Schema| json!({kind: {"schema": schema}});
    let success = route.response.map_or_else(Schema::default, |schema| schema(responses));
    let mut operation = json!({
        "summary": route.summary,
        "parameters": parameters(route, requests),
        "responses": {
            "200": {"description": "Success.", "content": content(route.content_type, success)},
            "default": {"description": "Failure.", "content": content(JSON, responses.subschema_for::<ErrorBody>())},
        },
    });
    if let Some(schema) = route.request {
        operation["requestBody"] = json!({"content": content(JSON, schema(requests))});
    }
    operation
}

fn parameters(route: &Route, requests: &mut SchemaGenerator) -> Vec<Value> {
    let schema = (route.parameters)(requests).to_value();
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let describe = |(name, schema): (&String, &Value)| {
        let in_path = route.path_parameters().any(|(known, _)| known == name);
        let mut schema = schema.clone();
        let description = schema.as_object_mut().and_then(|fields| fields.shift_remove("description"));
        json!({
            "name": name,
            "in": if in_path { "path" } else { "query" },
            "description": description.unwrap_or_else(|| "".into()),
            "required": in_path || required.iter().any(|known| known == name),
            "schema": schema,
        })
    };
    let mut all: Vec<Value> = schema["properties"].as_object().into_iter().flatten().map(describe).collect();
    if route.kind == RouteKind::Change {
        all.push(json!({
            "name": "dry_run",
            "in": "query",
            "description": "If present, with any value, the change is only validated and previewed.",
            "required": false,
            "schema": {"type": "boolean"},
        }));
        all.push(json!({
            "name": "if_state",
            "in": "query",
            "description": "The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412.",
            "required": false,
            "schema": {"type": "string"},
        }));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ROUTES;

    #[test]
    fn committed_description_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json");
        let current = format!("{:#}\n", describe(&ROUTES));
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, &current).expect("openapi.json is writable");
        }
        assert!(
            std::fs::read_to_string(path).is_ok_and(|committed| committed == current),
            "openapi.json is outdated: run this test with UPDATE_DOCS=1, then `npm run build` in console/"
        );
    }

    #[test]
    fn routes_and_types_are_unambiguous() {
        let description = describe(&ROUTES);
        for name in description["components"]["schemas"].as_object().expect("schemas").keys() {
            assert!(!name.ends_with(|c: char| c.is_ascii_digit()), "two types are named like {name}");
        }
        for route in ROUTES.iter() {
            let path: Vec<String> = route.path.split('/').skip(1).map(str::to_owned).collect();
            // A fixed segment must not hide a topic or group of the same name.
            let serving =
                ROUTES.iter().filter(|other| other.method() == route.method() && other.matches(&path));
            assert_eq!(serving.count(), 1, "{}", route.path);
            let method = route.method().as_str().to_ascii_lowercase();
            let parameters =
                description["paths"][route.path][method]["parameters"].as_array().expect("a list");
            for (name, _) in route.path_parameters() {
                assert!(parameters.iter().any(|it| it["name"] == name), "{} ignores {name}", route.path);
            }
        }
    }
}
