//! The download, the scripts and the cluster id.

use anyhow::{Context, Result, ensure};
use std::fs;

use super::super::Release;
use super::super::checklist::Checklist;
use super::super::host::{Host, Shell};
use super::{FILE, ID};

pub fn first(checklist: &mut Checklist, host: &Host, release: &Release) -> Result<()> {
    let file = release.download(host)?;
    checklist.row(
        "S0-01",
        "tar, mv, cd: one directory with bin, config, config/kraft, a licence, a README",
        || {
            let output = host.run(&format!(
                "tar xvzf {file} && mv {} kafka && cd kafka && ls -d bin config config/kraft *",
                release.name
            ))?;
            let output = output.code(0)?;
            for name in ["bin", "config/kraft", "LICENSE", "README"] {
                ensure!(host.work().join("kafka").join(name).exists(), "no {name}");
            }
            let inside = output
                .stdout
                .lines()
                .filter(|l| l.contains('/'))
                .all(|l| l.starts_with(&release.name) || l.starts_with("config"));
            ensure!(inside, "everything lies in one directory");
            // It must run without Java or any other package.
            let bare = host
                .run("cd kafka && env -i PATH=/usr/bin:/bin bin/kafka-storage.sh random-uuid")?
                .code(0)?;
            bare.seen()
        },
    );
    ensure!(host.work().join("kafka").exists(), "the archive does not unpack");
    checklist.row("S0-01", "the checksum beside the archive matches", || {
        let sum = release.archive.with_extension("tgz.sha512");
        fs::copy(&sum, host.work().join(format!("{file}.sha512")))
            .with_context(|| sum.display().to_string())?;
        host.run(&format!("sha512sum -c {file}.sha512"))?.code(0)?.out("OK")?.seen()
    });
    checklist.row("S0-01", "the signature beside the archive verifies", || {
        let signature = release.archive.with_extension("tgz.asc");
        fs::copy(&signature, host.work().join(format!("{file}.asc")))
            .with_context(|| signature.display().to_string())?;
        let keys = release.keys.display();
        host.run(&format!("GNUPGHOME={keys} gpg --verify {file}.asc {file}"))?
            .code(0)?
            .err("Good signature")?
            .seen()
    });
    Ok(())
}

pub fn scripts(checklist: &mut Checklist, sh: &Shell<'_>) {
    checklist.row("S0-02", "bin/x.sh, ./bin/x.sh, from elsewhere, through a link, by sh and bash, with spaces, as another user", || {
        let tree = sh.cwd.display();
        let lines = [
            "bin/kafka-storage.sh random-uuid".to_owned(),
            "./bin/kafka-storage.sh random-uuid".to_owned(),
            "cd bin && ./kafka-storage.sh random-uuid".to_owned(),
            format!("cd / && '{tree}/bin/kafka-storage.sh' random-uuid"),
            format!("ln -sfn '{tree}' /tmp/link && /tmp/link/bin/kafka-storage.sh random-uuid"),
            format!("ln -sf '{tree}/bin/kafka-storage.sh' /tmp/storage && /tmp/storage random-uuid"),
            "sh bin/kafka-storage.sh random-uuid".to_owned(),
            "bash bin/kafka-storage.sh random-uuid".to_owned(),
            format!("mkdir -p '/tmp/with some spaces' && cp -R '{tree}' '/tmp/with some spaces/kafka' && '/tmp/with some spaces/kafka/bin/kafka-storage.sh' random-uuid"),
        ];
        for line in &lines {
            let output = sh.run(line)?.code(0)?;
            ensure!(output.stdout.trim().len() == 22, "`{line}`: {}", output.stdout);
        }
        sh.nobody().run("bin/kafka-storage.sh random-uuid")?.code(0)?;
        Ok(format!("{} ways, and as nobody", lines.len()))
    });
    checklist.row(
        "S0-03 S0-34",
        "one line of 22 letters of base64 for URLs, no dash first, stderr silent, under 20 ms",
        || {
            let output = sh
                .run("for i in $(seq 200); do bin/kafka-storage.sh random-uuid; done")?
                .code(0)?
                .no_err()?;
            let ids: Vec<&str> = output.stdout.lines().collect();
            let fits = |id: &&str| {
                id.len() == 22
                    && !id.starts_with('-')
                    && id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
            };
            ensure!(ids.len() == 200 && ids.iter().all(fits), "{ids:?}");
            let timed = "for i in $(seq 50); do s=$(date +%s%N); bin/kafka-storage.sh random-uuid > /dev/null; e=$(date +%s%N); echo $(( (e - s) / 1000 )); done | sort -n | head -1";
            // Take the best of fifty runs, to exclude other load on the machine.
            let best: u64 = sh.run(timed)?.code(0)?.stdout.trim().parse()?;
            ensure!(best < 20_000, "{best} us at best");
            Ok(format!("{}, {best} us at best", ids[0]))
        },
    );
    checklist.row("S0-04", "the id in a variable is the id alone; the tutorial's own is accepted", || {
        let output = sh.run("KAFKA_CLUSTER_ID=\"$(bin/kafka-storage.sh random-uuid)\"\necho $KAFKA_CLUSTER_ID")?.code(0)?;
        ensure!(output.stdout.trim().len() == 22 && output.stdout.lines().count() == 1, "{}", output.stdout);
        let typed = format!("cp {FILE} /tmp/try.properties; echo log.dirs=/tmp/try >> /tmp/try.properties; bin/kafka-storage.sh format -t {ID} -c /tmp/try.properties && grep cluster.id /tmp/try/meta.properties");
        sh.run(&typed)?.code(0)?.out(&format!("cluster.id={ID}"))?.seen_at("cluster.id")
    });
    checklist.row(
        "S0-06",
        "every key that the tutorials edit stands in config/kraft/server.properties; 4.x's files are there",
        || {
            let text = fs::read_to_string(sh.cwd.join(FILE))?;
            let lines = [
                "process.roles=broker,controller",
                "node.id=1",
                "controller.quorum.voters=1@localhost:9093",
                "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
                "inter.broker.listener.name=PLAINTEXT",
                "advertised.listeners=PLAINTEXT://localhost:9092",
                "controller.listener.names=CONTROLLER",
                "log.dirs=/tmp/kraft-combined-logs",
                "num.partitions=1",
                "num.recovery.threads.per.data.dir=",
                "offsets.topic.replication.factor=1",
                "transaction.state.log.replication.factor=1",
                "transaction.state.log.min.isr=1",
                "log.retention.hours=168",
                "log.segment.bytes=1073741824",
                "log.retention.check.interval.ms=300000",
            ];
            for line in lines {
                ensure!(text.lines().any(|l| l.starts_with(line)), "no line `{line}`");
            }
            for name in
                ["config/server.properties", "config/broker.properties", "config/controller.properties"]
            {
                ensure!(sh.cwd.join(name).exists(), "no {name}");
            }
            Ok(format!("{} keys, 4 files", lines.len()))
        },
    );
}
