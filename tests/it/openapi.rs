//! Compares answers of the HTTP port with `openapi.json`, from which users generate clients.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde_json::Value;

static DESCRIPTION: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("../../src/ports/http/openapi.json")).unwrap());

fn resolved(it: &Value) -> &Value {
    it["$ref"].as_str().map_or(it, |target| DESCRIPTION.pointer(&target[1..]).expect(target))
}

/// Checks the status, the type and the form of an answer, if its request is described.
pub(super) fn assert_described(request: &str, status: u16, content_type: Option<&str>, body: &str) {
    let (method, target) = request.split_once(' ').unwrap();
    let path = target.split('?').next().unwrap();
    for (pattern, methods) in DESCRIPTION["paths"].as_object().unwrap() {
        let fits = pattern.split_once('{').map_or(pattern == path, |(start, _)| path.starts_with(start));
        let Some(operation) = methods.get(method.to_lowercase()).filter(|_| fits) else { continue };
        let response = resolved(&operation["responses"][status.to_string()]);
        assert!(response.is_object(), "{request}: {status} is not described");
        if body.is_empty() {
            continue;
        }
        let kind = content_type.unwrap().split(';').next().unwrap();
        let schema = &response["content"][kind]["schema"];
        assert!(schema.is_object(), "{request}: {status} with {kind} is not described");
        if kind == "application/json" {
            assert!(
                is_valid(&serde_json::from_str(body).unwrap(), schema),
                "{request}: {body} is no {schema}"
            );
        }
    }
}

/// The part of JSON Schema that the description uses for answers. Any other keyword fails the test.
fn is_valid(value: &Value, schema: &Value) -> bool {
    resolved(schema).as_object().unwrap().iter().all(|(keyword, rule)| {
        let mut listed = rule.as_array().map_or(std::slice::from_ref(rule), Vec::as_slice).iter();
        match keyword.as_str() {
            "description" => true,
            "const" | "enum" => listed.any(|it| it == value),
            "type" => listed.any(|it| it == type_of(value) || (it == "number" && value.is_number())),
            "required" => !value.is_object() || listed.all(|it| value.get(it.as_str().unwrap()).is_some()),
            "items" => value.as_array().into_iter().flatten().all(|item| is_valid(item, rule)),
            "properties" => (value.as_object().into_iter().flatten())
                .all(|(name, field)| rule.get(name).is_none_or(|schema| is_valid(field, schema))),
            other => panic!("this test doesn't know the keyword `{other}`"),
        }
    })
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

#[test]
fn each_operation_has_a_name_of_its_own() {
    let mut names = BTreeSet::new();
    for (path, methods) in DESCRIPTION["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            assert!(
                operation["operationId"].as_str().is_some_and(|name| names.insert(name)),
                "{method} {path}"
            );
        }
    }
}
