//! A restored or mirrored cluster has the source's ACLs, users, group settings and share groups, or the command refuses.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ottla_local_cluster::{Cluster, Topology};

use crate::support::{LIMIT, output, output_text, ready_cluster};

struct Site(Cluster);

impl Site {
    fn secured() -> Result<Site> {
        let topology = Topology::combined(1)
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("super.users", "User:ANONYMOUS");
        ready_cluster(topology).map(Site)
    }

    fn words(&self, line: &str) -> Vec<String> {
        let server =
            line.starts_with("kafka-").then(|| ["--bootstrap-server".to_owned(), self.0.bootstrap()]);
        line.split(' ').map(str::to_owned).chain(server.into_iter().flatten()).collect()
    }

    fn run_with(&self, line: &str, input: &str) -> Result<String> {
        let words = self.words(line);
        output_text(
            &self.0.bootstrap(),
            &words.iter().map(String::as_str).collect::<Vec<_>>(),
            input.as_bytes(),
        )
    }

    fn run(&self, line: &str) -> Result<String> {
        self.run_with(line, "")
    }

    fn refuses(&self, line: &str, reason: &str) -> Result<()> {
        let output = output(&self.0.bootstrap(), &line.split(' ').collect::<Vec<_>>(), b"")?;
        let text = String::from_utf8(output.stderr)?;
        ensure!(!output.status.success() && text.contains(reason), "{line}: {text}");
        Ok(())
    }

    fn until(&self, line: &str, is_done: impl Fn(&str) -> bool) -> Result<()> {
        let began = Instant::now();
        loop {
            let text = self.run(line)?;
            if is_done(&text) {
                return Ok(());
            }
            ensure!(began.elapsed() < LIMIT, "{line}: {text}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn users(&self) -> Result<Vec<ottla_admin::access::ScramUser>> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let cluster =
                ottla_client::Cluster::connect(&self.0.bootstrap(), &ottla_client::Properties::new()).await?;
            Ok(ottla_admin::Admin::new(&cluster).export_scram_users().await?)
        })
    }
}

const WORK: &str =
    "kafka-console-share-consumer --topic __jobs --group workers --timeout-ms 60000 --max-messages";

fn source() -> Result<Site> {
    let source = Site::secured()?;
    source.run("topic create __jobs -p 1")?;
    source.run("kafka-acls --add --allow-principal User:analyst --operation Read --topic *")?;
    source.run("kafka-acls --add --deny-principal User:intern --operation Read --topic __jobs")?;
    source.run("kafka-configs --alter --user analyst --add-config SCRAM-SHA-256=[password=secret]")?;
    source.run("kafka-configs --alter --group workers --add-config share.auto.offset.reset=earliest")?;
    // The stored start offset is one acknowledgement behind.
    for job in ["done\n", "repeated\n"] {
        source.run_with("produce -t __jobs", job)?;
        ensure!(source.run(&format!("{WORK} 1"))? == job);
    }
    source.run_with("produce -t __jobs", "waiting\n")?;
    Ok(source)
}

fn has_everything(copy: &Site, source: &Site) -> Result<()> {
    let acls = copy.run("kafka-acls --list --topic __jobs --resource-pattern-type match")?;
    ensure!(acls.contains("User:analyst") && acls.contains("User:intern"), "{acls}");
    ensure!(copy.users()? == source.users()? && copy.users()?.len() == 1);
    let settings = copy.run("kafka-configs --describe --group workers")?;
    ensure!(settings.contains("share.auto.offset.reset=earliest"), "{settings}");
    ensure!(copy.run(&format!("{WORK} 2"))? == "repeated\nwaiting\n");
    Ok(())
}

#[test]
fn a_restore_is_as_complete_and_protected_as_its_source() -> Result<()> {
    let (source, copy, dir) = (source()?, Site::secured()?, tempfile::tempdir()?);
    std::fs::write(dir.path().join("key"), format!("{}=\n", "A".repeat(43)))?;
    let store = format!("file://{0}/store --encryption-key-file {0}/key", dir.path().display());
    source.run(&format!("backup run --once --to {store}"))?;
    let restore = format!("restore --yes --from {store}");
    Site(ready_cluster(Topology::combined(1))?).refuses(&restore, "no authorizer")?;
    let stranger =
        "--allow-principal User:stranger --operation Read --topic __j --resource-pattern-type prefixed";
    copy.run(&format!("kafka-acls --add {stranger}"))?;
    copy.until("kafka-acls --list", |acls| acls.contains("stranger"))?;
    copy.refuses(&restore, "User:stranger")?;
    copy.run(&format!("kafka-acls --remove --force {stranger}"))?;
    copy.until("kafka-acls --list", |acls| !acls.contains("stranger"))?;
    copy.run(&restore)?;
    has_everything(&copy, &source)?;

    // Beside its original, a copy gets the denials, and no grant that was revoked since.
    source.run("kafka-acls --remove --force --topic *")?;
    source.until("kafka-acls --list", |acls| !acls.contains("analyst"))?;
    source.run(&format!("{restore} --topics __jobs --rename __jobs=beside --no-offsets"))?;
    let acls = source.run("kafka-acls --list --topic beside --resource-pattern-type match")?;
    ensure!(acls.contains("User:intern") && !acls.contains("User:analyst"), "{acls}");
    Ok(())
}

#[test]
fn a_mirror_is_as_complete_and_protected_as_its_source() -> Result<()> {
    let (source, copy) = (source()?, Site::secured()?);
    let create = format!("mirror create dr --source {}", source.0.bootstrap());
    Site(ready_cluster(Topology::combined(1))?).refuses(&create, "no authorizer")?;
    copy.run("kafka-acls --add --allow-principal User:stranger --operation Read --topic __jobs")?;
    let former = "--allow-principal User:former --operation Read --topic __jobs";
    source.run(&format!("kafka-acls --add {former}"))?;
    source.run("kafka-configs --alter --user former --add-config SCRAM-SHA-512=[password=secret]")?;
    copy.run(&create)?;
    copy.until("kafka-configs --describe --entity-type users", |users| users.contains("former"))?;
    copy.until("kafka-acls --list", |acls| acls.contains("User:former"))?;

    // The mirror removes what it has created, and nothing else.
    source.run(&format!("kafka-acls --remove --force {former}"))?;
    source.run("kafka-configs --alter --user former --delete-config SCRAM-SHA-512")?;
    copy.refuses("mirror promote dr --yes", "User:stranger")?;
    copy.refuses("mirror failover dr --yes", "--allow-incomplete")?;
    copy.run("mirror promote dr --allow-incomplete --yes")?;
    let acls = copy.run("kafka-acls --list")?;
    ensure!(acls.contains("User:stranger") && !acls.contains("User:former"), "{acls}");
    has_everything(&copy, &source)?;

    // What changes on the new primary returns with a failback.
    copy.run("kafka-acls --remove --force --deny-principal User:intern --operation Read --topic __jobs")?;
    copy.run("kafka-configs --alter --user analyst --add-config SCRAM-SHA-256=[password=changed]")?;
    let tail = source.0.dir().join("tail");
    source.run(&format!(
        "mirror failback dr --source {} --save-tail {} --yes",
        copy.0.bootstrap(),
        tail.display()
    ))?;
    source.run("mirror promote dr --yes")?;
    ensure!(copy.users()? == source.users()? && !source.run("kafka-acls --list")?.contains("User:intern"));
    Ok(())
}

#[test]
fn a_share_group_forgets_the_records_that_a_failback_removes() -> Result<()> {
    let (old, new) = (source()?, Site::secured()?);
    new.run(&format!("mirror create dr --source {}", old.0.bootstrap()))?;
    new.run("mirror status dr --wait 60")?;
    new.run("mirror failover dr --yes")?;
    old.run("kafka-configs --alter --group late --add-config share.auto.offset.reset=earliest")?;
    old.run_with("produce -t __jobs", "tail\n")?;
    let work = WORK.replace("workers", "late");
    ensure!(old.run(&format!("{work} 4"))?.ends_with("tail\n"));
    new.run_with("produce -t __jobs", "new\n")?;
    let tail = old.0.dir().join("tail");
    old.run(&format!(
        "mirror failback dr --source {} --save-tail {} --yes",
        new.0.bootstrap(),
        tail.display()
    ))?;
    old.run("mirror promote dr --yes")?;
    let jobs = old.run(&format!("{} 4", work.replace("60000", "20000")))?;
    ensure!(jobs.ends_with("new\n"), "{jobs}");
    Ok(())
}
