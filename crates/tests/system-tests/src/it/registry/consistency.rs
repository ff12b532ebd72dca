//! The registry's promises to concurrent clients: unique ids, and no stale response on any node.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use crate::registry::avro;
use crate::registry::cluster::Dev;
use crate::registry::http::Api;

/// An acknowledged registration.
pub struct Registered {
    pub subject: String,
    pub schema: String,
    pub id: i64,
}

impl Registered {
    pub fn on(api: Api, subject: &str, schema: String) -> Result<Registered> {
        Ok(Registered { subject: subject.to_owned(), id: api.register(subject, &schema)?, schema })
    }
}

/// Checks that ids and schemas correspond one to one, and that each node has exactly these versions in their subjects.
pub fn verify(apis: &[Api], acknowledged: &[Registered]) -> Result<()> {
    let (mut schemas, mut ids) = (BTreeMap::new(), BTreeMap::new());
    for Registered { schema, id, .. } in acknowledged {
        let other = *schemas.entry(id).or_insert(schema);
        ensure!(other == schema, "the id {id} was given to {other} and to {schema}");
        let other = *ids.entry(schema).or_insert(id);
        ensure!(other == id, "{schema} got the ids {other} and {id}");
    }
    let mut expected = BTreeMap::<&str, BTreeSet<(i64, &str)>>::new();
    for Registered { subject, schema, id } in acknowledged {
        expected.entry(subject).or_default().insert((*id, schema));
    }
    for api in apis {
        for (subject, expected) in &expected {
            api.expect(&format!("/subjects/{subject}/versions"), &(1..=expected.len()).collect())?;
            let mut missing = expected.clone();
            for version in 1..=expected.len() {
                let found = api.get(&format!("/subjects/{subject}/versions/{version}"))?;
                let (id, schema) =
                    found["id"].as_i64().zip(found["schema"].as_str()).context("no id or schema")?;
                let entry = expected.iter().find(|entry| entry.0 == id && entry.1 == schema);
                ensure!(
                    entry.is_some_and(|entry| missing.remove(entry)),
                    "port {} has the unexpected {found}",
                    api.port
                );
                api.expect(&format!("/schemas/ids/{id}"), &json!({"schema": schema}))?;
            }
        }
    }
    Ok(())
}

/// Runs two writers for each node beside `meanwhile`, and returns what they registered. A writer gets its number.
pub fn with_writers(
    apis: [Api; 3],
    write: impl Fn(usize, Api) -> Result<Vec<Registered>> + Sync,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<Vec<Registered>> {
    thread::scope(|scope| {
        let write = &write;
        let writers: Vec<_> =
            (0..6).map(|writer| scope.spawn(move || write(writer, apis[writer % 3]))).collect();
        meanwhile()?;
        let mut all = Vec::new();
        for writer in writers {
            all.extend(writer.join().map_err(|_| anyhow!("a writer panicked"))??);
        }
        Ok(all)
    })
}

pub fn concurrent_writers(dev: &Dev) -> Result<()> {
    const SHARED: &str = "shared-value";
    dev.api(1).ok(&format!("PUT /config/{SHARED}"), &json!({"compatibility": "NONE"}))?;
    let write = |writer: usize, api: Api| {
        let mut all = Vec::new();
        for step in 0..5 {
            // The writers compete for the next id, for the next version of one subject, and for one schema.
            all.push(Registered::on(
                api,
                &format!("own-{writer}-value"),
                avro(&format!("Own{writer}"), step),
            )?);
            all.push(Registered::on(api, SHARED, avro(&format!("Shared{writer}"), step))?);
            all.push(Registered::on(api, &format!("same-{}-value", writer % 2), avro("Same", step))?);
        }
        Ok(all)
    };
    verify(&dev.apis(), &with_writers(dev.apis(), write, || Ok(()))?)
}

/// Each node writes in turn. The others have just served the previous state, so a cache would show.
pub fn visible_at_once(dev: &Dev) -> Result<()> {
    const SUBJECT: &str = "visible-value";
    let (apis, versions) = (dev.apis(), format!("/subjects/{SUBJECT}/versions"));
    let on_others = |writer: usize, check: &dyn Fn(Api) -> Result<()>| {
        [1, 2].iter().try_for_each(|distance| check(apis[(writer + distance) % 3]))
    };
    let mut last_id = 0;
    for (writer, version) in (0..3).cycle().zip(1..=9) {
        let schema = avro("Visible", version);
        last_id = apis[writer].register(SUBJECT, &schema)?;
        on_others(writer, &|api| {
            api.expect(&format!("/schemas/ids/{last_id}"), &json!({"schema": schema}))?;
            api.expect(&format!("{versions}/latest"), &json!({"version": version, "id": last_id}))
        })?;
        let level = ["FULL", "FORWARD"][version % 2];
        apis[writer].ok(&format!("PUT /config/{SUBJECT}"), &json!({"compatibility": level}))?;
        on_others(writer, &|api| {
            api.expect(&format!("/config/{SUBJECT}"), &json!({"compatibilityLevel": level}))
        })?;
    }
    for (writer, api) in apis.iter().enumerate() {
        api.ok(&format!("DELETE {versions}/{}", writer + 1), &Value::Null)?;
        on_others(writer, &|api| api.expect(&versions, &(writer + 2..=9).collect()))?;
    }
    apis[2].purge(SUBJECT)?;
    on_others(2, &|api| {
        api.expect_error(&format!("/schemas/ids/{last_id}"), 40403)?;
        api.expect_error(&format!("{versions}?deleted=true"), 40401)
    })
}
