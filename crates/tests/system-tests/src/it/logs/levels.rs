//! Levels from `kafka-configs`, the environment and `log4j2.properties`, and their effect on the log.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};

use super::node::{self, LIMIT, Node, levels_in, object_in, send_requests, site, succeeded};
use crate::frame::{self, Bytes};
use crate::process;
use crate::programs::until;
use crate::server::{Site, System};

const NETWORK: &str = "kafka.network.SocketServer";
const REQUESTS: &str = "kafka.request.logger";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn expect(levels: &BTreeMap<String, String>, expected: &[(&str, &str)]) -> Result<()> {
    for (logger, level) in expected {
        ensure!(levels.get(*logger).is_some_and(|it| it == level), "{logger} is not {level}: {levels:?}");
    }
    Ok(())
}

/// Opens and closes a connection, and returns the DEBUG line that reports it, without its time.
fn close_a_connection(site: &Site) -> Result<String> {
    let address = frame::connect(site.port, LIMIT)?.local_addr()?;
    Ok(format!("] DEBUG client closed the connection client={address} ({NETWORK})"))
}

pub(super) fn with_tool(whose: System) -> Result<()> {
    let mut node = Node::start(site(&format!("tool-{whose:?}"))?, &[])?;
    let describe = |controller| levels_in(node.loggers(whose, controller, &["--describe"])?);
    let alter = |controller, option, value| node.loggers(whose, controller, &["--alter", option, value]);
    expect(&describe(false)?, &[("root", "INFO"), (NETWORK, "INFO"), (REQUESTS, "WARN")])?;
    // The callsite is reached while it is disabled, so that its cached interest must be rebuilt.
    close_a_connection(&node.site)?;
    succeeded(alter(false, "--add-config", "kafka.network=DEBUG")?)?;
    node.line_with(&close_a_connection(&node.site)?)?;
    node.line_with("WARN Updated the log level of kafka.network to DEBUG")?;
    succeeded(alter(true, "--add-config", "root=ERROR")?)?;
    expect(&describe(true)?, &[("root", "ERROR"), ("kafka.server.KafkaApis", "ERROR"), (NETWORK, "DEBUG")])?;
    succeeded(alter(true, "--delete-config", "kafka.network")?)?;
    let before = node.levels()?;
    expect(&before, &[(NETWORK, "ERROR")])?;
    for (option, value, message) in [
        ("--add-config", "root=INFO,kafka.nope=INFO", "Invalid broker logger(s): kafka.nope"),
        (
            "--add-config",
            "root=INFO,kafka=LOUD",
            "InvalidConfigurationException: Cannot set the log level of kafka to LOUD as it is not a supported \
             log level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN",
        ),
        ("--delete-config", "root", "InvalidRequestException: Removing the log level of the root logger"),
    ] {
        let output = alter(false, option, value)?;
        ensure!(!output.status.success() && output.stderr.contains(message), "{value}:{}", output.tail());
    }
    ensure!(node.levels()? == before, "a rejected request has changed a level");
    let unlogged = close_a_connection(&node.site)?;
    node.stop()?;
    let output = node.output();
    ensure!(!output.contains(&unlogged) && !output.contains("SIGTERM"), "lines below ERROR:\n{output}");
    Ok(())
}

/// Sets levels with IncrementalAlterConfigs version 0, and returns the resource's error code.
fn alter_directly(port: u16, levels: &[(&str, &str)], validate_only: bool) -> Result<i16> {
    let resource = Bytes::new().i32(1).i8(8).string("1").i32(levels.len() as i32);
    let body = levels.iter().fold(resource, |body, (name, level)| body.string(name).i8(0).string(level));
    let request = frame::request(44, 0, 1, false, body.i8(validate_only.into()));
    let response = frame::ask(&mut frame::connect(port, LIMIT)?, &request, 1)?;
    // The code follows the throttle time and the number of resources.
    ensure!(response.len() >= 10, "a short response: {response:?}");
    Ok(i16::from_be_bytes([response[8], response[9]]))
}

fn with_authorizer(site: Site) -> Site {
    site.with("authorizer.class.name", AUTHORIZER).with("allow.everyone.if.no.acl.found", "true")
}

pub(super) fn unchanged() -> Result<()> {
    const INVALID_CONFIG: i16 = 40;
    const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
    let node = Node::start(with_authorizer(site("unchanged")?), &[])?;
    let (before, ports) = (node.levels()?, [node.site.port, node.site.controller_port]);
    for port in ports {
        ensure!(alter_directly(port, &[("root", "DEBUG")], true)? == 0, "a valid change is rejected");
        let code = alter_directly(port, &[("root", "DEBUG"), ("kafka.nope", "INFO")], false)?;
        ensure!(code == INVALID_CONFIG, "an unknown logger gives error {code}");
    }
    let mut acls = System::Ottla.program("kafka-acls")?;
    acls.args(["--bootstrap-server", &node.site.bootstrap(), "--add", "--cluster"]);
    acls.args(["--allow-principal", "User:ANONYMOUS", "--operation", "ClusterAction"]);
    process::checked(acls.args(["--operation", "DescribeConfigs", "--operation", "Describe"]), LIMIT)?;
    for port in ports {
        let is_denied = |validate_only| -> Result<bool> {
            Ok(alter_directly(port, &[("root", "DEBUG")], validate_only)? == CLUSTER_AUTHORIZATION_FAILED)
        };
        until("the ACL applies", LIMIT, || is_denied(true))?;
        ensure!(is_denied(false)?, "a client without AlterConfigs may change a level");
    }
    ensure!(node.levels()? == before, "a level has changed");
    Ok(())
}

pub(super) fn from_environment() -> Result<()> {
    let site = site("environment")?;
    for (name, value) in [("KAFKA_LOG4J_ROOT_LOGLEVEL", "LOUD"), ("OTTLA_LOG_FORMAT", "xml")] {
        let output = process::capture(&mut node::command(&site, &[(name, value)])?, LIMIT)?;
        let is_explained = output.stderr.starts_with(&format!("{name}: '{value}' is not"));
        ensure!(output.status.code() == Some(1) && is_explained, "{name}:{}", output.tail());
        ensure!(output.stderr.lines().count() == 1 && output.stdout.is_empty(), "{name}:{}", output.tail());
        ensure!(!node::logs(&site).exists(), "a rejected start has created the log directory");
    }
    let loggers = "kafka.network=DEBUG,kafka.producer.async.DefaultEventHandler=INFO";
    let mut node =
        Node::start(site, &[("KAFKA_LOG4J_ROOT_LOGLEVEL", "warn"), ("KAFKA_LOG4J_LOGGERS", loggers)])?;
    expect(&node.levels()?, &[("root", "WARN"), (NETWORK, "DEBUG")])?;
    node.line_with(&close_a_connection(&node.site)?)?;
    node.line_with("that Ottla does not have: kafka.producer.async.DefaultEventHandler")?;
    node.stop()?;
    ensure!(!node.output().contains("Kafka Server started"), "an INFO line is logged");
    Ok(())
}

pub(super) fn from_file() -> Result<()> {
    let site = site("file")?;
    let (file, next) = (site.dir.join("log4j2.properties"), site.dir.join("next"));
    // The file is replaced in one step, as Kubernetes does it with a ConfigMap.
    let write = |network: &str| {
        let text = format!(
            "monitorInterval=1\nappender.console.type=Console\nappender.console.name=STDOUT\nrootLogger.level=INFO\n\
             rootLogger.appenderRef.console.ref=STDOUT\nlogger.net.name=kafka.network\nlogger.net.level={network}\n"
        );
        fs::write(&next, text).and_then(|()| fs::rename(&next, &file))
    };
    write("ERROR")?;
    let node = Node::start(site, &[("OTTLA_LOG4J_FILE", "log4j2.properties")])?;
    expect(&node.levels()?, &[(NETWORK, "ERROR")])?;
    node.set("kafka.server=WARN")?;
    write("LOUD")?;
    node.line_with("keeping the current log levels: line 7: 'LOUD' is not a log level")?;
    expect(&node.levels()?, &[(NETWORK, "ERROR"), ("kafka.server", "WARN")])?;
    write("DEBUG")?;
    until("the new level", LIMIT, || expect(&node.levels()?, &[(NETWORK, "DEBUG")]).map(|()| true))?;
    expect(&node.levels()?, &[("kafka.server", "INFO")])?;
    node.line_with(&close_a_connection(&node.site)?).map(drop)
}

pub(super) fn audit() -> Result<()> {
    let mut node = Node::start(with_authorizer(site("audit")?), &[])?;
    for (topic, level) in [("before", "INFO"), ("during", "DEBUG"), ("after", "INFO")] {
        node.set(&format!("kafka.authorizer.logger={level}"))?;
        let mut configs = System::Ottla.program("kafka-configs")?;
        configs.args(["--bootstrap-server", &node.site.bootstrap(), "--describe", "--all", "--topic", topic]);
        // The topic does not exist, but the request is authorized first.
        process::capture(&mut configs, LIMIT)?;
    }
    node.stop()?;
    let output = node.output();
    let is_logged = |topic: &str| output.contains(&format!("on resource = Topic:LITERAL:{topic} "));
    ensure!(["before", "during", "after"].map(is_logged) == [false, true, false], "the log:\n{output}");
    Ok(())
}

pub(super) fn requests() -> Result<()> {
    const HOSTILE: &str = "logged \"\\\n[2026-01-01 00:00:00,000] ERROR \u{1b}[2J\u{9b}주문";
    let mut node = Node::start(site("requests")?, &[])?;
    node.set("root=TRACE,kafka=TRACE")?;
    send_requests(&node.site, "unlogged", 1)?;
    // A request is logged after its response is sent, so it might otherwise see the next level.
    node.line_with(&close_a_connection(&node.site)?)?;
    ensure!(!node.output().contains("Completed request:"), "root has turned the request log on");
    node.set("kafka.request.logger=DEBUG")?;
    send_requests(&node.site, HOSTILE, 3)?;
    node.stop()?;
    let output = node.output();
    ensure!(!output.contains(['\u{1b}', '\u{9b}']), "a control character is in the log");
    let mut ids = Vec::new();
    for line in output.lines().filter(|line| line.contains("] DEBUG Completed request:")) {
        let object = object_in(line)?;
        let is_complete = object["totalTimeMs"].is_number() && object["principal"] == "User:ANONYMOUS";
        ensure!(is_complete && line.ends_with("} (kafka.request.logger)"), "{line}");
        if object["requestHeader"]["clientId"].as_str().is_some_and(|id| id.starts_with("logged ")) {
            ids.extend(object["requestHeader"]["correlationId"].as_i64());
        }
    }
    ensure!(ids == [0, 1, 2], "the logged correlation ids are {ids:?}");
    Ok(())
}
