//! Exit status 0 means that all the work was done: every command that reads or copies records, against every fault.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::Topology;

use crate::support::{LIMIT, OTTLA, output_text, ready_cluster};

/// Each is the name of a topic with three records. `full` is healthy, but no file can grow.
const FAULTS: [&str; 4] = ["offline", "unreadable", "hidden", "full"];

/// Shell lines, each with the faults that do not concern it. `$T` is the topic, `$N` a name of the line's own, `$B` the cluster and
/// `$D` a second one.
const COMMANDS: [(&str, &[&str]); 11] = [
    ("ottla consume -t $T -e -X default.api.timeout.ms=8000", &[]),
    ("ottla consume -t $T -e -J -X default.api.timeout.ms=8000", &[]),
    ("ottla consume -t $T -e -G $N -X auto.offset.reset=earliest -X default.api.timeout.ms=8000", &[]),
    ("ottla kafka-console-consumer --bootstrap-server $B --topic $T --from-beginning --max-messages 3 --timeout-ms $WAIT", &[]),
    (
        "ottla kafka-configs --bootstrap-server $B --alter --group $N --add-config share.auto.offset.reset=earliest >/dev/null || exit 0
         ottla kafka-console-share-consumer --bootstrap-server $B --topic $T --group $N --max-messages 3 --timeout-ms $WAIT",
        &[],
    ),
    ("ottla kafka-consumer-perf-test --bootstrap-server $B --topic $T --num-records 3 --timeout $WAIT", &[]),
    ("ottla check -t $T", &["unreadable"]),
    ("ottla backup run --once --topics other,$T --to file://$PWD/$N >/dev/null", &[]),
    // The default selection names no topic.
    ("ottla backup run --once --exclude \"$OTHERS\" --to file://$PWD/$N >/dev/null", &[]),
    (
        "ottla backup run --once --exclude \"$OTHERS\" --to file://$PWD/$N
         ottla restore --from file://$PWD/$N -b $D --rename other=$N --no-acls --no-offsets --yes",
        &["full"],
    ),
    (
        "ottla mirror create $N -b $D --source $B --topics $T-mirrored --no-acls || exit 0
         ottla mirror promote $N -b $D --timeout $((WAIT / 1000)) --yes",
        &["full"],
    ),
];

#[test]
fn no_command_succeeds_without_all_records() -> Result<()> {
    let topology = Topology::split(2, 1)
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("allow.everyone.if.no.acl.found", "true")
        .with("group.initial.rebalance.delay.ms", "0")
        .with("offsets.topic.replication.factor", "1")
        .with("share.coordinator.state.topic.replication.factor", "1");
    let (mut source, destination) = (ready_cluster(topology)?, ready_cluster(Topology::combined(1))?);
    let bootstrap = source.bootstrap().split(',').next().context("a broker")?.to_owned();
    let run =
        |line: String, input: &[u8]| output_text(&bootstrap, &line.split(' ').collect::<Vec<_>>(), input);
    let all = FAULTS.into_iter().chain(["healthy"]);
    for topic in
        all.clone().flat_map(|name| [name.to_owned(), format!("{name}-mirrored")]).chain(["other".to_owned()])
    {
        let broker = if topic.starts_with("offline") { 2 } else { 1 };
        run(
            format!(
                "kafka-topics --bootstrap-server {bootstrap} --create --topic {topic} --replica-assignment {broker}"
            ),
            b"",
        )?;
        run(format!("produce -t {topic}"), b"a\nb\nc\n")?;
    }
    for (topic, rule, operation) in
        [("unreadable", "allow", "All"), ("unreadable", "deny", "Read"), ("hidden", "deny", "All")]
    {
        let acl = format!(
            "--{rule}-principal User:* --operation {operation} --topic {topic} --resource-pattern-type prefixed"
        );
        run(format!("kafka-acls --bootstrap-server {bootstrap} --add {acl}"), b"")?;
    }
    // The coordinators' topics are created after this, on the other broker.
    source.stop(2, LIMIT)?;

    let dir = tempfile::tempdir()?;
    std::os::unix::fs::symlink(OTTLA, dir.path().join("ottla"))?;
    let start = |topic: &'static str, (number, (line, _)): (usize, &(&'static str, &[&str]))| -> Result<_> {
        let name = format!("{topic}{number}");
        let others: Vec<&str> = all.clone().filter(|other| *other != topic).chain([".*-mirrored"]).collect();
        let limit = if topic == "full" { "trap '' XFSZ; ulimit -f 0" } else { "" };
        let mut command = Command::new("sh");
        command.args(["-c", &format!("PATH=$PWD:$PATH; {limit}\n{line}")]).current_dir(dir.path());
        command.env("T", topic).env("N", &name).env("OTHERS", others.join(","));
        command.env("WAIT", if topic == "healthy" { "120000" } else { "15000" });
        command.env("B", &bootstrap).env("OTTLA_BOOTSTRAP", &bootstrap).env("D", destination.bootstrap());
        command.stdin(Stdio::null()).stdout(std::fs::File::create(dir.path().join(format!("{name}.out")))?);
        Ok((topic, *line, command.stderr(Stdio::piped()).spawn()?))
    };
    let mut wrong = Vec::new();
    // The healthy topic shows that each line is valid, and creates the coordinators' topics.
    for topics in [&["healthy"][..], &FAULTS] {
        let mut running = Vec::new();
        for topic in topics {
            let commands = COMMANDS.iter().enumerate().filter(|(_, (_, spared))| !spared.contains(topic));
            running.extend(commands.map(|command| start(topic, command)).collect::<Result<Vec<_>>>()?);
        }
        let until = Instant::now() + 3 * LIMIT;
        for (topic, line, mut child) in running {
            while child.try_wait()?.is_none() && Instant::now() < until {
                std::thread::sleep(Duration::from_millis(20));
            }
            child.kill()?;
            let output = child.wait_with_output()?;
            if output.status.code() != Some((topic != "healthy").into()) {
                wrong.push(format!(
                    "{topic}: {line}: {}\n{}",
                    output.status,
                    String::from_utf8_lossy(&output.stderr)
                ));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}
