//! Validation in the broker: the topic settings `ottla.schema.validation.key` and `ottla.schema.validation.value`.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::batch::{Batch, produce_request};
use crate::client::partition::Resource;
use crate::client::{Client, Layout};
use crate::cluster::rig::wait_for;
use crate::registry::cluster::{Dev, rig};
use crate::registry::records::{Codec, Record, batch, end_offset};
use crate::registry::{avro, framed};

const KEY: &str = "ottla.schema.validation.key";
const VALUE: &str = "ottla.schema.validation.value";
const INVALID_CONFIG: i16 = 40;
const INVALID_RECORD: i16 = 87;
/// The errors after which a producer sends the batch again.
const RETRIABLE: [i16; 7] = [3, 5, 6, 7, 19, 20, 56];
/// The encoding of `{"id": 1}` with the schemas of [`avro`] that have no further fields.
const DATUM: &[u8] = &[2];

/// A topic with one partition, and a connection to its leader.
struct Topic {
    name: &'static str,
    leader: Client,
}

/// A partition's part of a Produce response.
#[derive(Debug)]
struct Outcome {
    error: i16,
    /// The indexes of the invalid records.
    invalid: Vec<i32>,
    message: String,
}

impl Topic {
    /// `leader` is connected to the first of `replicas`.
    fn create(
        mut leader: Client,
        replicas: &[i32],
        name: &'static str,
        configs: &[(&str, &str)],
    ) -> Result<Topic> {
        leader.create_topic(name, Layout::On(replicas), configs)?;
        wait_for(&format!("the leader of {name}"), || end_offset(&mut leader, name))?;
        Ok(Topic { name, leader })
    }

    /// Creates a topic that node 2 leads. The checks register their schemas on other nodes.
    fn on(dev: &Dev, name: &'static str, configs: &[(&str, &str)]) -> Result<Topic> {
        Topic::create(dev.client(2)?, &[2, 3, 1], name, configs)
    }

    fn produce(&mut self, records: &[Record], codec: Codec) -> Result<Outcome> {
        self.send(&batch(records, codec)?)
    }

    fn send(&mut self, batch: &Batch) -> Result<Outcome> {
        let request = produce_request(8, self.name, -1, &batch.bytes());
        wait_for(&format!("a final response from the leader of {}", self.name), || {
            let mut at = self.leader.exchange(&request)?;
            let _ = (at.i32()?, at.string()?, at.take(8)?);
            let (error, _) = (at.i16()?, at.take(24)?);
            let invalid = (0..at.i32()?).map(|_| Ok((at.i32()?, at.string()?).0)).collect::<Result<_>>()?;
            let outcome = Outcome { error, invalid, message: at.string()?.to_owned() };
            ensure!(!RETRIABLE.contains(&error), "{outcome:?}");
            Ok(outcome)
        })
    }

    fn accepts(&mut self, records: &[Record], codec: Codec) -> Result<()> {
        let before = end_offset(&mut self.leader, self.name)?;
        let outcome = self.produce(records, codec)?;
        ensure!(outcome.error == 0, "{} rejected {records:?} ({codec:?}): {outcome:?}", self.name);
        let written = end_offset(&mut self.leader, self.name)? - before;
        ensure!(written == records.len() as i64, "{written} of {} records were written", records.len());
        Ok(())
    }

    /// Sends `bad` between two valid records. The response must name it and contain `reason`. The valid record that
    /// follows shows that nothing was appended, because it commits whatever precedes it.
    fn rejects(&mut self, good: &Record, bad: Record, codec: Codec, reason: &str) -> Result<()> {
        let before = end_offset(&mut self.leader, self.name)?;
        let what = format!("{bad:?} in {} ({codec:?})", self.name);
        let outcome = self.produce(&[good.clone(), bad, good.clone()], codec)?;
        ensure!(outcome.error == INVALID_RECORD && outcome.invalid == [1], "{what}: {outcome:?}");
        ensure!(outcome.message.contains(reason), "{what}: the message lacks `{reason}`: {outcome:?}");
        self.accepts(std::slice::from_ref(good), codec)?;
        let written = end_offset(&mut self.leader, self.name)? - before - 1;
        ensure!(written == 0, "{what}: {written} records of the rejected batch were written");
        Ok(())
    }

    /// Waits until a change that the leader learns of asynchronously gives `record` this error code.
    fn comes_to(&mut self, error: i16, record: Record) -> Result<()> {
        wait_for(&format!("the error code {error} from {}", self.name), || {
            let outcome = self.produce(std::slice::from_ref(&record), Codec::None)?;
            ensure!(outcome.error == error, "{outcome:?}");
            Ok(())
        })
    }
}

fn value(bytes: impl Into<Vec<u8>>) -> Record {
    (Some(b"a plain key".to_vec()), Some(bytes.into()))
}

pub fn ids(dev: &Dev) -> Result<()> {
    let key_id = dev.api(1).register("checked-key", &avro("CheckedKey", 0))?;
    let value_id = dev.api(1).register("checked-value", &avro("Checked", 0))?;
    let mut topic = Topic::on(dev, "checked", &[(KEY, "id"), (VALUE, "id")])?;
    let (key, value) = (Some(framed(key_id, DATUM)), Some(framed(value_id, DATUM)));
    let good = (key.clone(), value.clone());
    let other_magic = [&[1], &framed(value_id, DATUM)[1..]].concat();
    for codec in [Codec::None, Codec::Gzip, Codec::Lz4] {
        // This mode does not read the payload.
        let undecodable = (key.clone(), Some(framed(value_id, &[0xff])));
        topic.accepts(&[good.clone(), (key.clone(), None), (None, value.clone()), undecodable], codec)?;
        for bad in [b"plain text".to_vec(), Vec::new(), vec![0; 4], other_magic.clone()] {
            topic.rejects(&good, (key.clone(), Some(bad)), codec, "schema ID")?;
        }
        for id in [key_id, 1_000_000, -1] {
            topic.rejects(&good, (key.clone(), Some(framed(id, DATUM))), codec, "checked-value")?;
        }
        topic.rejects(&good, (Some(b"plain text".to_vec()), value.clone()), codec, "schema ID")?;
        topic.rejects(&good, (value.clone(), value.clone()), codec, "checked-key")?;
    }
    Ok(())
}

pub fn changes(dev: &Dev) -> Result<()> {
    const SUBJECT: &str = "changing-value";
    let mut topic = Topic::on(dev, "changing", &[(VALUE, "id")])?;
    let mut ids = Vec::new();
    for (extra, node) in [1, 3].into_iter().cycle().take(8).enumerate() {
        let id = dev.api(node).register(SUBJECT, &avro("Changing", extra))?;
        topic.accepts(&[value(framed(id, DATUM))], Codec::None)?;
        ids.push(id);
    }
    let first = || batch(&[value(framed(ids[0], DATUM))], Codec::None);
    let idempotent = Batch { producer: (4711, 0, 0), ..first()? };
    ensure!(topic.send(&idempotent)?.error == 0, "the idempotent batch was rejected");
    dev.api(3).ok(&format!("DELETE /subjects/{SUBJECT}/versions/1"), &json!(null))?;
    topic.comes_to(INVALID_RECORD, value(framed(ids[0], DATUM)))?;

    let end = end_offset(&mut topic.leader, topic.name)?;
    let retried = topic.send(&idempotent)?;
    ensure!(retried.error == 0, "the retry of a written batch was rejected: {retried:?}");
    let next = Batch { producer: (4711, 0, 1), ..first()? };
    let conditional = Batch { base_offset: i64::from_be_bytes(*b"OT\0\0\0\0\0\0") | end, ..first()? };
    for (what, batch) in [("the producer's next batch", next), ("a conditional append", conditional)] {
        let outcome = topic.send(&batch)?;
        ensure!(outcome.error == INVALID_RECORD, "{what} was not validated: {outcome:?}");
    }
    ensure!(end_offset(&mut topic.leader, topic.name)? == end, "one of these batches was written");
    topic.rejects(&value(framed(ids[1], DATUM)), value(framed(ids[0], DATUM)), Codec::None, SUBJECT)
}

/// A format with a schema, a valid payload and invalid ones.
type Sample = (&'static str, &'static str, &'static [u8], &'static [&'static [u8]]);

const SAMPLES: [Sample; 3] = [
    // An unfinished string, trailing bytes, and nothing.
    (
        "AVRO",
        r#"{"type":"record","name":"City","fields":[{"name":"name","type":"string"}]}"#,
        b"\x08Brno",
        &[b"\x08Br", b"\x08Brno!", b""],
    ),
    // The first byte selects the message. An unfinished string, and a message that the schema lacks.
    (
        "PROTOBUF",
        r#"syntax = "proto3"; message City { string name = 1; }"#,
        b"\0\x0a\x04Brno",
        &[b"\0\x0a\x04Br", b"\x02\x02\x0a\x04Brno"],
    ),
    (
        "JSON",
        r#"{"type":"object","properties":{"name":{"type":"string"}},"required":["name"]}"#,
        br#"{"name":"Brno"}"#,
        &[br#"{"name":1}"#, b"{}", b"{"],
    ),
];

pub fn payloads(dev: &Dev) -> Result<()> {
    dev.api(1).ok("PUT /config/decoded-value", &json!({"compatibility": "NONE"}))?;
    let mut topic = Topic::on(dev, "decoded", &[(VALUE, "payload")])?;
    for (format, schema, valid, invalid) in SAMPLES {
        let id =
            dev.api(3).register_body("decoded-value", &json!({"schemaType": format, "schema": schema}))?;
        let good = value(framed(id, valid));
        for codec in [Codec::None, Codec::Lz4] {
            topic.accepts(&[good.clone(), (Some(b"deleted".to_vec()), None)], codec)?;
            for payload in invalid {
                topic.rejects(&good, value(framed(id, payload)), codec, "does not match")?;
            }
            topic.rejects(&good, value(framed(1_000_000, valid)), codec, "decoded-value")?;
        }
    }
    Ok(())
}

pub fn setting(dev: &Dev) -> Result<()> {
    let mut topic = Topic::on(dev, "switched", &[])?;
    topic.accepts(&[value("plain text")], Codec::None)?;
    let mut admin = dev.client(1)?;
    for (mode, error) in [("id", INVALID_RECORD), ("none", 0)] {
        admin.set_configs(Resource::Topic, topic.name, &[(VALUE, mode)])?;
        topic.comes_to(error, value("plain text"))?;
    }
    for key in [KEY, VALUE] {
        let wrong = [(key, "true")];
        let altered = admin.set_configs(Resource::Topic, topic.name, &wrong);
        for result in [altered, admin.create_topic("misspelled", Layout::Spread(1, 3), &wrong)] {
            let error = result.err().with_context(|| format!("{key}=true was accepted"))?.to_string();
            ensure!(
                error.contains(&format!("error {INVALID_CONFIG}")) && error.contains("payload"),
                "{error}"
            );
        }
    }
    Ok(())
}

pub fn without_listener() -> Result<()> {
    let (mut rig, api) = rig("registry-no-listener", 2)?;
    rig.start()?;
    let mut topic = Topic::create(rig.node(1).client()?, &[1, 2], "unlisted", &[(VALUE, "payload")])?;
    // No id is valid while the registry's topic does not exist.
    let null = (None, None);
    topic.rejects(&null, value(framed(1, DATUM)), Codec::None, "unlisted-value")?;
    let id = api.register("unlisted-value", &avro("Unlisted", 0))?;
    let good = value(framed(id, DATUM));
    topic.accepts(std::slice::from_ref(&good), Codec::None)?;
    topic.rejects(&good, value(framed(id + 1, DATUM)), Codec::None, "unlisted-value")?;
    topic.rejects(&good, value(framed(id, &[0xff])), Codec::None, "does not match")?;
    rig.check()
}
