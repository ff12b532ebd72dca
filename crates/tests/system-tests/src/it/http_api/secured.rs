//! The caller's own identity on a cluster with TLS, SASL and ACLs: its permissions, its quota and its audit events.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_basic_tests::it::dev_cluster::Dev;
use serde_json::{Value, json};

use super::expect;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::process;
use crate::tally::Tally;

struct Secured {
    dev: Dev,
    v3: String,
}

pub(super) fn run(tally: &mut Tally) {
    let secured = match Secured::start() {
        Ok(secured) => secured,
        Err(error) => return tally.note("a secured cluster with the HTTP API starts", Err(error)),
    };
    tally.check("each user has its own permissions, and its own instances", || secured.permissions());
    tally.check("an idempotency key needs no further ACL, and is private to its user", || secured.keys());
    tally.check("an ACL for a host applies to the caller's address", || secured.hosts());
    tally.check("the audit log has the caller's changes, denials and failed logins", || secured.audited());
    tally.check("the Iceberg catalog shows a table only to the readers of its topic", || secured.catalog());
    tally.check("the caller's quota slows its requests", || secured.quota());
    tally.note("the secured cluster stops", secured.dev.process.end("INT").map(drop));
}

impl Secured {
    fn start() -> Result<Secured> {
        let mut dev = Dev::start("it-http-secured", &["--secure"])?;
        dev.login = Some(dev.dir.join("ottla-data/secrets/admin.properties"));
        let v3 = format!("/v3/clusters/{}", dev.ready["cluster_id"].as_str().context("no cluster ID")?);
        Ok(Secured { dev, v3 })
    }

    /// Sends a request that must get `status`. A user that the cluster lacks has a wrong password.
    fn call(&self, user: &str, line: &str, options: &[&str], status: u16) -> Result<Value> {
        let secrets = self.dev.dir.join("ottla-data/secrets");
        let passwords = std::fs::read_to_string(secrets.join("users.properties"))?;
        let password =
            passwords.lines().find_map(|line| line.strip_prefix(&format!("{user}="))).unwrap_or("wrong");
        let (method, path) = line.split_once(' ').context("no path")?;
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "-4",
            "--noproxy",
            "*",
            "-w",
            "\n%{http_code}",
            "-X",
            method,
            "-u",
            &format!("{user}:{password}"),
            "--cacert",
        ]);
        curl.arg(secrets.join("ca.pem"))
            .args(options)
            .arg(format!("{}{path}", self.dev.ready["http_url"].as_str().context("no URL")?));
        let output = process::checked(&mut curl, TIMEOUT)?;
        let body = output
            .strip_suffix(&format!("\n{status}"))
            .with_context(|| format!("{line} as {user} returned {output}"))?;
        Ok(serde_json::from_str(body).unwrap_or_default())
    }

    fn permissions(&self) -> Result<()> {
        let write = |user, status| self.call(user, "POST /topics/greetings/records", &["-d", "1"], status);
        write("nobody", 401)?;
        write("bob", 403)?;
        write("alice", 200)?;
        expect(
            &self.call("bob", "GET /topics/greetings/records?timeout=20000", &[], 200)?[0]["value"],
            json!(1),
        )?;
        self.dev.run("topic create private", "", 0)?;
        expect(&self.call("alice", "GET /topics", &[], 200)?, json!(["greetings"]))?;
        for line in [
            "POST /topics/private/records",
            "POST /topics/absent/records",
            "GET /topics/private/records",
            "GET /topics/__ottla_http/records",
            "POST /queues/q/topics/private/receive",
        ] {
            self.call("alice", line, &[], 403)?;
        }
        self.call("alice", "POST /consumers/g", &["-d", r#"{"name":"i"}"#], 200)?;
        self.call("bob", "DELETE /consumers/g/instances/i", &[], 404)?;
        self.call(
            "alice",
            "POST /consumers/g/instances/i/subscription",
            &["-d", r#"{"topics":["private"]}"#],
            403,
        )?;
        let schema = r#"{"value":{"type":"AVRO","schema":"\"int\"","subject":"private-value","data":1}}"#;
        self.call("alice", &format!("POST {}/topics/greetings/records", self.v3), &["-d", schema], 403)?;
        self.call("bob", &format!("DELETE {}/topics/greetings", self.v3), &[], 403).map(drop)
    }

    fn keys(&self) -> Result<()> {
        let write = |user, status| {
            self.call(
                user,
                "POST /topics/greetings/partitions/0/records",
                &["-H", "Idempotency-Key: k", "-d", "2"],
                status,
            )
        };
        let first = write("alice", 200)?;
        expect(&write("alice", 200)?, first.clone())?;
        write("bob", 403)?;
        ensure!(
            write("admin", 200)?["offset"] != first["offset"],
            "one user's key has hidden another's record"
        );
        Ok(())
    }

    fn catalog(&self) -> Result<()> {
        for topic in ["greetings", "private"] {
            self.dev.run(&format!("topic set {topic} ottla.iceberg.mode=auto"), "", 0)?;
            self.dev.run(&format!("table flush {topic}"), "", 0)?;
        }
        let get = |user, table, status| {
            self.call(user, &format!("GET /iceberg/v1/namespaces/kafka/tables{table}"), &[], status)
        };
        get("nobody", "", 401)?;
        expect(
            &get("alice", "", 200)?["identifiers"],
            json!([{"namespace": ["kafka"], "name": "greetings"}]),
        )?;
        get("alice", "/private", 403)?;
        get("admin", "/private", 200)?;
        self.call("admin", "DELETE /iceberg/v1/namespaces/kafka/tables/private", &[], 403)?;
        let token = |user, status| {
            self.call(user, "POST /iceberg/v1/oauth/tokens", &["-d", "grant_type=client_credentials"], status)
        };
        token("nobody", 401)?;
        let bearer = format!(
            "Authorization: Bearer {}",
            token("alice", 200)?["access_token"].as_str().context("no token")?
        );
        [("greetings", 200), ("private", 403)].into_iter().try_for_each(|(table, status)| {
            self.call(
                "nobody",
                &format!("GET /iceberg/v1/namespaces/kafka/tables/{table}"),
                &["-H", &bearer],
                status,
            )
            .map(drop)
        })
    }

    fn hosts(&self) -> Result<()> {
        let acl = json!({"resource_type": "TOPIC", "resource_name": "private", "pattern_type": "LITERAL", "principal": "User:bob", "host": "127.0.0.2", "operation": "WRITE", "permission": "ALLOW"});
        self.call("bob", &format!("POST {}/acls", self.v3), &["-d", &acl.to_string()], 403)?;
        self.call("admin", &format!("POST {}/acls", self.v3), &["-d", &acl.to_string()], 201)?;
        let write = |address, status| {
            self.call("bob", "POST /topics/private/records", &["--interface", address, "-d", "3"], status)
        };
        wait_for("the ACL", || write("127.0.0.2", 200))?;
        write("127.0.0.1", 403)?;
        // Two addresses share an instance, but only where the ACLs allow it.
        let mut deny = acl.clone();
        for (name, value) in [
            ("resource_name", "greetings"),
            ("host", "127.0.0.4"),
            ("operation", "READ"),
            ("permission", "DENY"),
        ] {
            deny[name] = value.into();
        }
        self.call("admin", &format!("POST {}/acls", self.v3), &["-d", &deny.to_string()], 201)?;
        self.call(
            "bob",
            "POST /consumers/two",
            &["-d", r#"{"name":"i","auto.offset.reset":"earliest"}"#],
            200,
        )?;
        self.call(
            "bob",
            "POST /consumers/two/instances/i/subscription",
            &["-d", r#"{"topics":["greetings"]}"#],
            204,
        )?;
        let read = |address, status| {
            self.call(
                "bob",
                "GET /consumers/two/instances/i/records?max_bytes=1&timeout=20000",
                &["--interface", address],
                status,
            )
        };
        ensure!(read("127.0.0.1", 200)? != read("127.0.0.2", 200)?, "another address got the same record");
        read("127.0.0.4", 403)?;
        let delete = format!(
            "DELETE {}/acls?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY",
            self.v3
        );
        self.call("admin", &format!("{delete}&hots=127.0.0.2"), &[], 400)?;
        let deleted = self.call("admin", &format!("{delete}&host=127.0.0.2"), &[], 200)?;
        ensure!(deleted["data"].as_array().map(Vec::len) == Some(1), "{deleted}");
        wait_for("the deletion", || write("127.0.0.2", 403)).map(drop)
    }

    fn audited(&self) -> Result<()> {
        let topic = r#"{"topic_name":"greetings-audited"}"#;
        self.call(
            "alice",
            &format!("POST {}/topics", self.v3),
            &["--interface", "127.0.0.3", "-d", topic],
            201,
        )?;
        for (filter, words) in [
            ("--resource greetings-audited", ["User:alice", "127.0.0.3", "ottla-http"]),
            ("--user bob --outcome denied", ["/topics/greetings/records", "\"http\"", "curl/"]),
            ("--operation Authenticate", ["Failure", "\"http\"", "127.0.0.1"]),
        ] {
            wait_for(filter, || self.dev.prints(&format!("audit -o json {filter}"), 0, &words))?;
        }
        Ok(())
    }

    fn quota(&self) -> Result<()> {
        self.dev.write("quota.yaml", "quotas:\n  - {user: alice, producerByteRate: 10000}\n")?;
        self.dev.run("apply -f quota.yaml", "", 0)?;
        // Without the quota, 20 requests take milliseconds.
        let (body, start) = ("x".repeat(8_000), Instant::now());
        (0..20).try_for_each(|_| {
            self.call("alice", "POST /topics/greetings/records", &["-d", &body], 200).map(drop)
        })?;
        ensure!(start.elapsed() > Duration::from_secs(3), "160 KB took {:?} at 10 KB/s", start.elapsed());
        Ok(())
    }
}
