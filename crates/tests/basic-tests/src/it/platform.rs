//! `platform`: `ottla apply`, `export`, `audit` and `top` on a secured cluster.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::LIMIT;
use super::dev_cluster::Dev;
use crate::retry::retry;
use crate::tally::Tally;

const PASSWORD: &str = "the-password-of-the-shop";
const SHOP: &str = r#"prefix: shop.
topics:
  - {name: shop.orders, partitions: 2, config: {retention.ms: 86400000}}
users:
  - {name: shop.app, password: {file: password}}
acls:
  - {user: shop.app, topic: shop., pattern: prefixed, operations: [Read, Write]}
quotas:
  - {user: shop.app, producerByteRate: 1000000}
schemas:
  - {subject: shop.orders-value, schema: '"string"'}
"#;

pub fn run(tally: &mut Tally) -> Result<()> {
    let mut dev = Dev::start("platform", &["--secure"])?;
    log_in(&mut dev, "admin");
    dev.write("password", PASSWORD)?;
    tally.check("a second apply changes nothing, and neither does an export", || round_trip(&dev));
    tally.check("an invalid file changes nothing, and the error names its line", || invalid(&dev));
    tally.check("only flags lower a retention or delete, and only within the prefix", || flags(&dev));
    tally.check("the audit log has the changes and denials, and no password", || audited(&mut dev));
    tally.check("no client writes to the audit log or deletes it", || protected(&dev));
    tally.check("top names the user and topic with the most traffic", || busiest(&dev));
    dev.process.end("INT").map(drop)
}

fn log_in(dev: &mut Dev, user: &str) {
    dev.login = Some(dev.dir.join(format!("ottla-data/secrets/{user}.properties")));
}

fn round_trip(dev: &Dev) -> Result<()> {
    dev.write("shop.yaml", SHOP)?;
    dev.prints("apply -f shop.yaml --dry-run", 0, &["would make 6 changes"])?;
    dev.prints("apply -f shop.yaml --check", 3, &["+ topic shop.orders"])?;
    dev.prints("apply -f shop.yaml", 0, &["made 6 changes"])?;
    dev.prints("apply -f shop.yaml --check", 0, &["no changes"])?;
    let exported = dev.run("export", "", 0)?;
    ensure!(exported.contains("retention.ms: 86400000") && !exported.contains(PASSWORD), "{exported}");
    dev.run("apply -f - --check", &exported, 0).map(drop)
}

fn invalid(dev: &Dev) -> Result<()> {
    for (topic, cause) in [
        ("{name: shop.b, config: {retension.ms: 1}}", "retention.ms"),
        ("{name: shop.b, replicationFactor: 9}", "9"),
        ("{name: ads.b}", "prefix"),
    ] {
        dev.write("bad.yaml", &format!("prefix: shop.\ntopics:\n  - name: shop.a\n  - {topic}\n"))?;
        dev.prints("apply -f bad.yaml", 1, &["bad.yaml:4", cause, "nothing was changed"])?;
    }
    ensure!(!dev.run("topic list", "", 0)?.contains("shop.a"), "the valid part was applied");
    Ok(())
}

fn flags(dev: &Dev) -> Result<()> {
    dev.run("topic create shop.old", "", 0)?;
    dev.run("topic create ads.clicks", "", 0)?;
    dev.write("shop.yaml", &SHOP.replace("86400000", "3600000"))?;
    dev.prints("apply -f shop.yaml", 1, &["--allow-lowering", "nothing was changed"])?;
    dev.prints("apply -f shop.yaml --allow-lowering", 0, &["made 1 change", "? topic shop.old"])?;
    dev.write("one.yaml", "topics: [{name: shop.orders, config: {retention.ms: 3600000}}]")?;
    dev.prints("apply -f one.yaml --prefix shop. --prune", 0, &["no changes"])?;
    dev.prints("apply -f shop.yaml --prune", 0, &["- topic shop.old", "made 1 change"])?;
    dev.prints("topic list", 0, &["ads.clicks", "shop.orders"])
}

/// Waits for the last event that matches.
fn last_event(dev: &Dev, options: &str) -> Result<Value> {
    retry(LIMIT, 50, || {
        let event = dev.json(&format!("audit -n 1 -o json {options}"))?[0].take();
        ensure!(!event.is_null(), "no event for {options}");
        Ok(event)
    })
}

fn audited(dev: &mut Dev) -> Result<()> {
    log_in(dev, "bob");
    let refused = dev.run("topic delete shop.orders", "", 1);
    let exported = dev.run("export --only schemas", "", 0);
    log_in(dev, "admin");
    refused?;

    ensure!(exported.is_ok_and(|text| !text.contains("prefix")), "a partial export claims the whole cluster");
    dev.run("topic create __ottla.http", "", 1)?;
    last_event(dev, "--resource shop.app --operation CreateAcls")?;
    last_event(dev, "--user bob --outcome denied")?;
    let deleted = last_event(dev, "--resource shop.old --operation delete")?;
    ensure!(deleted["actor"]["user"]["name"] == "admin" && deleted["status_id"] == 1, "{deleted}");
    let lowered = last_event(dev, "--resource shop.orders --operation configs")?;
    let values = json!({"before": {"retention.ms": "86400000"}, "after": {"retention.ms": "3600000"}});
    ensure!(lowered["resources"][0]["data"] == values, "{lowered}");
    last_event(dev, "--resource shop.orders-value --operation RegisterSchema")?;
    last_event(dev, "--resource shop.app --operation scram")?;
    ensure!(!dev.run("audit -n 1000 -o json", "", 0)?.contains(PASSWORD), "an event has a password");
    Ok(())
}

fn protected(dev: &Dev) -> Result<()> {
    dev.run("produce -t __ottla_audit", "{}\n", 1)?;
    dev.run("topic delete __ottla_audit", "", 1)?;
    last_event(dev, "--resource __ottla_audit --operation DeleteTopics --outcome failure").map(drop)
}

fn busiest(dev: &Dev) -> Result<()> {
    dev.run("produce -t ads.clicks", &format!("{}\n", "x".repeat(999)).repeat(2_000), 0)?;
    retry(LIMIT, 200, || {
        let first = dev.json("top --by topic -o json")?["rows"][0].take();
        ensure!(first["user"] == "admin" && first["topics"] == json!(["ads.clicks"]), "{first}");
        Ok(())
    })
}
