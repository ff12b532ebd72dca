//! Wrong configuration and damaged objects. Each gives an error that names its cause, and loses nothing local.

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::cluster::{Env, SUFFIXES, client, ottla, partition_report, rejected, report};
use super::outages::with_two_parts;
use super::topic::{OFFSET_OUT_OF_RANGE, SEGMENT_BATCHES, SEGMENT_RECORDS, TIERED, Topic};
use crate::client::Layout;
use crate::client::partition::{EARLIEST_LOCAL, LATEST_TIERED, ReadOptions, Resource};
use crate::cluster::nodes::{Nodes, Shape};
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::it::{expect_failure, run_ok};
use crate::server::CLUSTER;
use crate::store::{Bucket, Fault, SECRET_KEY};

const COMMITTED: ReadOptions = ReadOptions { committed: true, ..ReadOptions::DEFAULT };

/// Fills a topic on a node that cannot use its store. The report and the log must contain all of `words`.
fn with_unusable_store(nodes: &Nodes, words: &[&str]) -> Result<Topic> {
    let topic = Topic::filled(nodes, "orders", 2)?;
    let has_words = |text: &str| words.iter().all(|word| text.contains(word));
    wait_for(&format!("an error with {words:?}"), || {
        let report = report(nodes)?;
        ensure!(report["store_error"].as_str().is_some_and(has_words), "the report is {report}");
        ensure!(nodes.node(1).log().lines().any(has_words), "it is not in the log");
        ensure!(partition_report(nodes, &topic)?["lag_segments"] == 2, "the lag is not in {report}");
        Ok(())
    })?;
    topic.verify_from(0)?;
    topic.expect_offset(EARLIEST_LOCAL, 0)?;
    topic.expect_offset(LATEST_TIERED, -1)?;
    Ok(topic)
}

/// Checks that both modes of `ottla doctor` and the start of the stopped node fail with `cause`.
fn expect_refusal(nodes: &mut Nodes, cause: &str) -> Result<()> {
    expect_failure(&mut ottla(nodes, "doctor --config"), &[cause])?;
    expect_failure(&mut ottla(nodes, "doctor --before-move"), &[cause])?;
    let before = nodes.node(1).log().len();
    let log = nodes.refuses(1, TIMEOUT)?;
    ensure!(log[before..].contains(cause), "the error does not name `{cause}`: {}", &log[before..]);
    Ok(())
}

/// Returns a running node with a setting that the store refuses. That stops only its first start, which an outage does not.
fn refused_until_it_has_data(env: &Env, setting: (&str, &str), cause: &str) -> Result<Nodes> {
    let mut nodes = env.format(Shape::Combined(1), &[setting])?;
    expect_refusal(&mut nodes, cause)?;
    env.proxy.inject(Fault::Status(503), &[]);
    let findings = run_ok(&mut ottla(&nodes, "doctor --config"))?;
    ensure!(findings.contains("could not be tested"), "{findings}");
    nodes.start_and_wait()?;
    nodes.stop(1)?;
    env.proxy.heal();
    nodes.start_and_wait()?;
    Ok(nodes)
}

pub fn invalid_store_settings(env: &Env) -> Result<()> {
    const CLASS: &str = "rsm.config.storage.s3.storage.class";
    let mut nodes = env.node(&[(CLASS, "REDUCED_REDUNDANCY")])?;
    let topic = Topic::offloaded(&nodes, "orders", 1)?;
    nodes.stop(1)?;
    let (file, valid) = (nodes.node(1).file(), fs::read_to_string(nodes.node(1).file())?);
    let no_keys = valid.replace("rsm.config.storage.aws.", "# ");
    let key_file = env.dir.join("keys.properties");
    fs::write(&key_file, "unrelated=1")?;
    let with_key_file = format!("{no_keys}rsm.config.storage.aws.credentials.file={}\n", key_file.display());
    for (text, cause) in [
        (valid.replace("REDUCED_REDUNDANCY", "UNKNOWN"), "InvalidStorageClass"),
        (with_key_file.clone(), "aws.access.key.id"),
        (no_keys, "no AWS credentials were found"),
    ] {
        fs::write(&file, text)?;
        expect_refusal(&mut nodes, cause)?;
    }
    // A file that another process has yet to write does not keep a node with data down.
    fs::remove_file(&key_file)?;
    fs::write(&file, with_key_file)?;
    expect_failure(&mut ottla(&nodes, "doctor --config"), &["credentials.file: cannot use"])?;
    nodes.start_and_wait()?;
    let keys = valid.lines().filter(|line| line.starts_with("rsm.config.storage.aws."));
    fs::write(&key_file, keys.collect::<Vec<_>>().join("\n"))?;
    topic.verify_from(0)
}

pub fn object_lock(env: &Env) -> Result<()> {
    Bucket { name: "locked", ..env.bucket }.create_locked()?;
    let nodes = env.node(&[("ottla.tiered.url", "s3://locked/prefix")])?;
    for topic in [Topic::filled(&nodes, "small", 1)?, with_two_parts(&nodes, &[1])?] {
        topic.wait_for_offload(&nodes)?;
        topic.verify_from(0)?;
    }
    Ok(())
}

pub fn wrong_credentials(env: &Env) -> Result<()> {
    const KEY: &str = "rsm.config.storage.aws.secret.access.key";
    const WRONG: &str = "a-wrong-dummy-secret";
    let mut nodes = refused_until_it_has_data(env, (KEY, WRONG), "SignatureDoesNotMatch")?;
    let topic = with_unusable_store(&nodes, &[&format!("{}/", env.prefix), "denied"])?;
    ensure!(!format!("{}{}", report(&nodes)?, nodes.node(1).log()).contains(WRONG), "the secret is shown");
    nodes.stop(1)?;
    nodes.configure(1, &[(KEY, SECRET_KEY)])?;
    nodes.start_and_wait()?;
    topic.wait_for_offload(&nodes)?;
    topic.verify_from(0)
}

pub fn missing_bucket(env: &Env) -> Result<()> {
    let nodes =
        refused_until_it_has_data(env, ("ottla.tiered.url", "s3://absent/prefix"), "absent does not exist")?;
    let topic = with_unusable_store(&nodes, &["absent", "bucket", "not exist"])?;
    Bucket { name: "absent", ..env.bucket }.create()?;
    topic.wait_for_offload(&nodes)?;
    topic.verify_from(0)
}

pub fn foreign_prefix(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let first = Topic::offloaded(&nodes, "orders", 2)?;
    let objects = env.objects(&first, "")?;
    nodes.stop(1)?;
    let (data, aside) = (nodes.node(1).data(), env.dir.join("first-cluster"));
    fs::rename(&data, &aside)?;
    nodes.format_as(1, "AnotherCluster00000000", &[])?;
    expect_failure(&mut ottla(&nodes, "doctor --config"), &["belongs to the cluster", CLUSTER])?;
    nodes.start_and_wait()?;
    with_unusable_store(&nodes, &[&format!("{}/", env.prefix), CLUSTER, "cluster"])?;
    client(&nodes, 1)?.delete_topic_if_present("orders")?;
    nodes.stop(1)?;
    ensure!(env.objects(&first, "")? == objects, "the second cluster changed the objects of the first");

    fs::remove_dir_all(&data)?;
    fs::rename(&aside, &data)?;
    nodes.start_and_wait()?;
    Topic::offloaded(&nodes, "more", 1)?;
    first.verify_from(0)
}

pub fn changed_prefix(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 2)?;
    nodes.stop(1)?;
    let (file, valid) = (nodes.node(1).file(), fs::read_to_string(nodes.node(1).file())?);
    nodes.configure(1, &[("ottla.tiered.url", &format!("s3://{}/mistyped", env.bucket.name))])?;
    nodes.start_and_wait()?;
    topic.write(SEGMENT_BATCHES)?;
    wait_for("suspended uploads", || {
        let report = partition_report(&nodes, &topic)?;
        ensure!(
            report["error"].as_str().is_some_and(|it| it.contains("mistyped/ lacks")),
            "the report is {report}"
        );
        Ok(())
    })?;
    topic.expect_offset(LATEST_TIERED, 2 * SEGMENT_RECORDS - 1)?;
    nodes.stop(1)?;
    fs::write(file, valid)?;
    nodes.start_and_wait()?;
    topic.wait_for_offload(&nodes)?;
    topic.verify_from(0)
}

pub fn damaged_objects(env: &Env) -> Result<()> {
    type Damage = fn(&[u8]) -> Option<Vec<u8>>;
    let missing: Damage = |_| None;
    let truncated: Damage = |bytes| Some(bytes[..10].to_vec());
    let flipped: Damage = |bytes| {
        let (head, last) = bytes.split_at(bytes.len() - 1);
        Some([head, &[last[0] ^ 1]].concat())
    };
    let mut cases = vec![("flipped", flipped, ".log"), ("flipped", flipped, ".rsm-manifest")];
    cases
        .extend(SUFFIXES.into_iter().flat_map(|it| [("missing", missing, it), ("truncated", truncated, it)]));
    let nodes = env.node(&[])?;
    for (name, damage, suffix) in cases {
        let mut topic = Topic::filled(&nodes, &format!("{name}{suffix}"), 1)?;
        // With an aborted transaction, a read_committed fetch needs all three objects of the second segment.
        topic.transaction(false, |_| Ok(()))?;
        topic.write(2 * SEGMENT_BATCHES)?;
        topic.wait_for_offload(&nodes)?;
        let key = &env.objects(&topic, suffix)?[1];
        let original = env.bucket.get(key)?;
        match damage(&original) {
            Some(bytes) => env.bucket.put(key, &bytes)?,
            None => env.bucket.delete(key)?,
        }
        expect_read_error(&nodes, &topic, key).with_context(|| format!("{name} {key}"))?;
        topic.compare(&topic.fetch_records(ReadOptions::DEFAULT, 0)?, 0)?;
        topic.verify_from(2 * SEGMENT_RECORDS + 1)?;
        env.bucket.put(key, &original)?;
        wait_for(&format!("the restored {key}"), || {
            topic.fetch_records(COMMITTED, SEGMENT_RECORDS)?;
            topic.verify_from(0)
        })?;
    }
    Ok(())
}

/// Reads the second segment, whose object `key` is damaged. Intact batches may come before the error.
fn expect_read_error(nodes: &Nodes, topic: &Topic, key: &str) -> Result<()> {
    let (mut offset, start) = (SEGMENT_RECORDS, Instant::now());
    let data = loop {
        let data = topic.fetch(COMMITTED, offset)?;
        if data.error != 0 {
            break data;
        }
        offset = topic.compare(&data, offset)?;
        ensure!(offset <= 2 * SEGMENT_RECORDS, "the whole segment was read");
        ensure!(start.elapsed() < TIMEOUT, "fetches at offset {offset} return neither records nor an error");
    };
    ensure!(data.error != OFFSET_OUT_OF_RANGE, "OFFSET_OUT_OF_RANGE would make consumers skip the records");
    wait_for("an error that names the object", || {
        let report = partition_report(nodes, topic)?;
        ensure!(report["error"].as_str().is_some_and(|error| error.contains(key)), "the report is {report}");
        ensure!(nodes.node(1).log().contains(key), "it is not in the log");
        Ok(())
    })
}

pub fn invalid_configs(env: &Env) -> Result<()> {
    const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
    let mut nodes = env.node(&[])?;
    let topic = Topic::offloaded(&nodes, "orders", 1)?;
    Topic::create(&nodes, "table", &[1], &[COMPACT])?;
    let mut client = client(&nodes, 1)?;
    rejected(client.create_topic("both", Layout::On(&[1]), &[TIERED, COMPACT]), "cleanup.policy")?;
    for (name, configs, word) in [
        ("table", &[TIERED][..], "cleanup.policy"),
        ("orders", &[("cleanup.policy", "compact,delete")], "cleanup.policy"),
        ("orders", &[("retention.ms", "1000"), ("local.retention.ms", "2000")], "local.retention.ms"),
        ("orders", &[("retention.bytes", "1000"), ("local.retention.bytes", "-1")], "local.retention.bytes"),
    ] {
        rejected(client.set_configs(Resource::Topic, name, configs), word)?;
    }

    nodes.stop(1)?;
    let (file, valid) = (nodes.node(1).file(), fs::read_to_string(nodes.node(1).file())?);
    let off = valid.replace("ottla.tiered.url=", "# ");
    for (text, word) in [
        (format!("{off}ottla.tiered.url=nonsense://127.0.0.1/prefix\n"), "ottla.tiered.url"),
        (format!("{valid}rsm.config.encryption.enabled=true\n"), "encryption.key.pair"),
        (format!("{valid}rsm.config.segment.format=iceberg\n"), "segment.format"),
        (off, "orders"),
    ] {
        fs::write(&file, text)?;
        let before = nodes.node(1).log().len();
        let log = nodes.refuses(1, TIMEOUT).context(word)?;
        ensure!(log[before..].contains(word), "the error does not name {word}: {}", &log[before..]);
    }
    fs::write(&file, valid)?;
    nodes.start_and_wait()?;
    topic.verify_from(0)
}
