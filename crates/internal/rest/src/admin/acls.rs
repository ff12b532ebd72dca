//! The ACLs of v3.

use std::fmt::Display;

use ottla_admin::acl::{Entry, Operation, Pattern, Permission, Resource, ResourcePattern};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::v3::Api;
use crate::error::{BAD_REQUEST, Error, Result};
use crate::reply::Reply;
use crate::routes;

/// An ACL, or a filter. A misspelled field is rejected, because a deletion without it would match more.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    resource_type: Option<String>,
    resource_name: Option<String>,
    pattern_type: Option<String>,
    principal: Option<String>,
    host: Option<String>,
    operation: Option<String>,
    permission: Option<String>,
}

type Acl = (ResourcePattern, Entry);

/// Parses one of an enum's `values`, of which the first stands for an unknown one.
fn parse<T: Copy + Display>(field: &str, text: &Option<String>, values: &[T]) -> Result<Option<T>> {
    let Some(text) = text else { return Ok(None) };
    let found = values[1..].iter().find(|value| value.to_string().eq_ignore_ascii_case(text)).copied();
    found.map(Some).ok_or_else(|| {
        let names: Vec<String> = values[1..].iter().map(T::to_string).collect();
        Error::new(BAD_REQUEST, format!("{field} is '{text}', but must be one of {}", names.join(", ")))
    })
}

fn required<T>(field: &str, value: Option<T>) -> Result<T> {
    value.ok_or_else(|| Error::new(BAD_REQUEST, format!("{field} is missing")))
}

impl Fields {
    /// Parses the four enums. A missing one is an error if `are_required`, and otherwise matches anything.
    fn kinds(&self, are_required: bool) -> Result<(Resource, Pattern, Operation, Permission)> {
        fn kind<T: Copy + Display>(
            field: &str,
            text: &Option<String>,
            values: &[T],
            any: Option<T>,
        ) -> Result<T> {
            required(field, parse(field, text, values)?.or(any))
        }
        Ok((
            kind(
                "resource_type",
                &self.resource_type,
                Resource::VALUES,
                (!are_required).then_some(Resource::Any),
            )?,
            kind(
                "pattern_type",
                &self.pattern_type,
                Pattern::VALUES,
                (!are_required).then_some(Pattern::Any),
            )?,
            kind("operation", &self.operation, Operation::VALUES, (!are_required).then_some(Operation::Any))?,
            kind(
                "permission",
                &self.permission,
                Permission::VALUES,
                (!are_required).then_some(Permission::Any),
            )?,
        ))
    }

    fn acl(self) -> Result<Acl> {
        let (resource, pattern, operation, permission) = self.kinds(true)?;
        let (principal, host) = (required("principal", self.principal)?, required("host", self.host)?);
        let name = required("resource_name", self.resource_name)?;
        Ok((ResourcePattern { resource, name, pattern }, Entry { principal, host, operation, permission }))
    }

    /// Returns the ACLs that match this filter.
    async fn matching(&self, api: &Api<'_>, is_deletion: bool) -> Result<Vec<Acl>> {
        let (resource, pattern, operation, permission) = self.kinds(is_deletion)?;
        let named = self.resource_name.clone().map(|name| ResourcePattern { resource, name, pattern });
        let found = api.admin.describe_acls(named.as_ref()).await?.into_iter();
        let all = found.flat_map(|(on, entries)| entries.into_iter().map(move |entry| (on.clone(), entry)));
        let matches = |(on, entry): &Acl| {
            [Resource::Any, on.resource].contains(&resource)
                && [Pattern::Any, Pattern::Match, on.pattern].contains(&pattern)
                && [Operation::Any, entry.operation].contains(&operation)
                && [Permission::Any, entry.permission].contains(&permission)
                && self.principal.as_ref().is_none_or(|principal| *principal == entry.principal)
                && self.host.as_ref().is_none_or(|host| *host == entry.host)
        };
        let mut acls: Vec<Acl> = all.filter(matches).collect();
        acls.sort_unstable();
        Ok(acls)
    }
}

fn resource(api: &Api<'_>, (on, entry): &Acl) -> Value {
    let fields = Fields {
        resource_type: Some(on.resource.to_string()),
        resource_name: Some(on.name.clone()),
        pattern_type: Some(on.pattern.to_string()),
        principal: Some(entry.principal.clone()),
        host: Some(entry.host.clone()),
        operation: Some(entry.operation.to_string()),
        permission: Some(entry.permission.to_string()),
    };
    let query = serde_urlencoded::to_string(&fields).unwrap_or_default();
    api.resource("KafkaAcl", &format!("/acls?{query}"), json!(fields), &[])
}

pub(super) async fn serve(api: &Api<'_>, collection: &str) -> Result<Reply> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Batch {
        data: Vec<Fields>,
    }
    let create =
        async |acls: Vec<Acl>| api.admin.create_acls(acls).await?.into_iter().collect::<Result<(), _>>();
    match (api.call.method(), collection) {
        ("GET", "acls") => {
            let acls = api.call.query::<Fields>()?.matching(api, false).await?;
            Ok(Reply::json(&api.list("KafkaAcl", "/acls", acls.iter().map(|acl| resource(api, acl)))))
        }
        ("DELETE", "acls") => {
            let acls = api.call.query::<Fields>()?.matching(api, true).await?;
            let deleted: Value = acls.iter().map(|acl| resource(api, acl)).collect();
            let filters = acls.into_iter().map(|(on, entry)| (on, Some(entry))).collect();
            api.admin.delete_acls(filters).await?.into_iter().collect::<Result<(), _>>()?;
            Ok(Reply::json(&json!({"data": deleted})))
        }
        ("POST", "acls") => {
            let acl = api.call.json::<Fields>()?.acl()?;
            let location = resource(api, &acl)["metadata"]["self"].as_str().unwrap_or_default().to_owned();
            create(vec![acl]).await?;
            Ok(Reply::no_content().with_status(201).with_header("location", location))
        }
        ("POST", _) => {
            create(api.call.json::<Batch>()?.data.into_iter().map(Fields::acl).collect::<Result<_>>()?)
                .await?;
            Ok(Reply::no_content())
        }
        _ => Err(routes::unknown(api.call)),
    }
}
