//! Converts the members of a request's body to their types, as Confluent's registry does. Scripts and templates often send a
//! number or a Boolean in quotes. A value that cannot be converted stays as it is, for its reader to refuse.

use serde_json::Value;

const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const RULE_TEXTS: [&str; 8] = ["name", "doc", "kind", "mode", "type", "expr", "onSuccess", "onFailure"];

pub(super) fn schema_body(body: &mut Value) {
    members(body, &["id", "version"], integer);
    members(body, &["schema", "schemaType"], string);
    members(body, &["propagateSchemaTags"], boolean);
    members(body, &["metadata"], metadata);
    members(body, &["ruleSet"], rule_set);
    members(body, &["references"], |references| {
        items(references, |reference| {
            members(reference, &["name", "subject"], string);
            members(reference, &["version"], integer);
        });
    });
}

pub(super) fn config_body(body: &mut Value) {
    members(body, &["normalize", "validateNewSchemas", "validateFields", "validateRules"], boolean);
    members(body, &["alias", "aliasForDeks", "compatibilityGroup"], string);
    members(body, &["defaultMetadata", "overrideMetadata"], metadata);
    members(body, &["defaultRuleSet", "overrideRuleSet"], rule_set);
}

/// Unknown members are dropped, because they would make the schema differ from the stored one.
fn metadata(metadata: &mut Value) {
    keep_only(metadata, |name| ["tags", "properties", "sensitive"].contains(&name));
    members(metadata, &["sensitive"], strings);
    members(metadata, &["tags"], |tags| {
        tags.as_object_mut().into_iter().flatten().for_each(|(_, it)| strings(it))
    });
}

fn rule_set(set: &mut Value) {
    keep_only(set, |name| RULE_LISTS.contains(&name) || name == "enableAt");
    members(set, &RULE_LISTS, |rules| items(rules, rule));
}

fn rule(rule: &mut Value) {
    keep_only(rule, |name| RULE_TEXTS.contains(&name) || ["tags", "params", "disabled"].contains(&name));
    members(rule, &RULE_TEXTS, string);
    members(rule, &["tags"], strings);
    members(rule, &["disabled"], boolean);
    for (name, default) in [("kind", "TRANSFORM"), ("mode", "WRITEREAD")] {
        if rule.is_object() && rule[name].is_null() {
            rule[name] = default.into();
        }
    }
}

fn members(object: &mut Value, names: &[&str], convert: impl Fn(&mut Value)) {
    for name in names {
        if let Some(value) = object.get_mut(name) {
            convert(value);
        }
    }
}

fn items(list: &mut Value, convert: impl Fn(&mut Value)) {
    list.as_array_mut().into_iter().flatten().for_each(convert);
}

fn keep_only(object: &mut Value, is_known: impl Fn(&str) -> bool) {
    if let Some(members) = object.as_object_mut() {
        members.retain(|name, _| is_known(name));
    }
}

fn integer(value: &mut Value) {
    let number = match &*value {
        Value::String(text) if is_null(text) => return *value = Value::Null,
        Value::String(text) => text.trim().parse().ok(),
        Value::Number(number) if number.as_i64().is_none() => number.as_f64().map(|it| it as i64),
        _ => None,
    };
    *value = number.map_or_else(|| value.take(), Value::from);
}

fn boolean(value: &mut Value) {
    let truth = match &*value {
        Value::String(text) if is_null(text) => return *value = Value::Null,
        Value::String(text) => text.trim().to_ascii_lowercase().parse().ok(),
        Value::Number(number) => number.as_i64().map(|it| it != 0),
        _ => None,
    };
    *value = truth.map_or_else(|| value.take(), Value::from);
}

fn string(value: &mut Value) {
    if value.is_number() || value.is_boolean() {
        *value = value.to_string().into();
    }
}

fn strings(list: &mut Value) {
    items(list, string);
}

fn is_null(text: &str) -> bool {
    matches!(text.trim(), "" | "null")
}
