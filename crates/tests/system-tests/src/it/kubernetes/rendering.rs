//! `chart`: the output of `helm template`, as kubectl and Kustomize apply it, which ignore hook annotations. It needs
//! only Helm.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::programs;
use crate::it::run_ok;
use crate::machine::Need;
use crate::process;
use crate::server::{CLUSTER, System};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Micromamba];

/// Values that enable every kind of object.
const EVERYTHING: &str = "tls.secretName=tls,scram.secretName=users,removeNodes={7},rack.enabled=true,\
                          external.enabled=true,console.enabled=true,console.ingress.host=console.example.com,\
                          monitoring.podMonitor=true,monitoring.rules=true,pools.broker.replicas=1,\
                          backup.enabled=true,backup.url=s3://b/p,backup.prune.enabled=true,backup.prune.keep=30d,\
                          apply.files.a\\.yaml=topics: [],apply.secretName=passwords";

pub fn run(tally: &mut Tally, _: System) {
    tally.check("the output does not claim that the quorum is founded, and has no rollback Job", not_founded);
    tally.check("the same values give the same objects, and a changed Job has a new name", applied_again);
    tally.check("every object is in the namespace that the nodes' addresses have", namespaces);
    tally.check("every Service has the chosen IP families", ip_families);
    tally.check("only the nodes' targets have the label that OttlaClusterDown selects", target_label);
    tally.check("a Job applies its own files, and deletes only if the values say so", apply);
    tally.check("only brokers serve the schema registry, with the security of the client listener", registry);
    tally.check("the HTTP API is off by default, and has the security of the client listener", http_api);
    tally
        .check("one backup runs with the cluster's security, and only prune has its own credentials", backup);
}

/// Returns the text of each object by its `KIND/NAME`.
fn render(values: &str) -> Result<BTreeMap<String, String>> {
    let mut helm = Command::new(programs::helm()?);
    helm.args(["template", "kafka", "--namespace", "streams"])
        .arg(process::root().join("packaging/helm/ottla"));
    let text = run_ok(helm.arg("--set").arg(format!("clusterId={CLUSTER},{values}")))?;
    let objects = text.split("\n---\n").map(|object| {
        let field = |key| object.lines().find_map(|line| line.strip_prefix(key)).context("not an object");
        Ok((format!("{}/{}", field("kind: ")?, field("  name: ")?), object.trim().to_owned()))
    });
    objects.collect()
}

fn not_founded() -> Result<()> {
    let objects = render(EVERYTHING)?;
    for (name, text) in &objects {
        ensure!(name.starts_with("Job/") || !text.contains("helm.sh/hook"), "{name} is a hook");
        ensure!(name != "ConfigMap/kafka-founded" && !name.contains("rollback"), "{name} is in the output");
    }
    let records = |text: &String| text.contains(r#"args: ["await_quorum","record_founding"]"#);
    ensure!(objects.values().any(records), "no Job records the founding");
    Ok(())
}

fn applied_again() -> Result<()> {
    let first = render(EVERYTHING)?;
    ensure!(render(EVERYTHING)? == first, "the output differs between two runs");
    for change in [
        "image.tag=next",
        "pools.controller.replicas=5",
        r"config.num\.partitions=2",
        "removeNodes={8}",
        "apply.prune=true",
    ] {
        let changed = render(&format!("{EVERYTHING},{change}"))?;
        ensure!(changed != first, "{change} changes nothing");
        for (name, text) in changed.iter().filter(|(name, _)| name.starts_with("Job/")) {
            ensure!(
                first.get(name).is_none_or(|old| old == text),
                "{change} changes {name}, which is immutable"
            );
        }
    }
    Ok(())
}

fn namespaces() -> Result<()> {
    for (name, text) in render(EVERYTHING)?.iter().filter(|(name, _)| !name.starts_with("ClusterRole")) {
        ensure!(text.contains("\n  namespace: \"streams\"\n"), "{name} has no namespace");
    }
    Ok(())
}

fn target_label() -> Result<()> {
    let objects = render(&format!("{EVERYTHING},monitoring.basicAuthSecretName=scraper"))?;
    let is_labeled = |name: &str| objects[name].contains("replacement: node, targetLabel: ottla_target}");
    ensure!(is_labeled("PodMonitor/kafka-node"), "the nodes' targets lack the label");
    ensure!(!is_labeled("PodMonitor/kafka-cluster"), "the target of the cluster-wide metrics has the label");
    ensure!(objects["PrometheusRule/kafka"].contains(r#"up{ottla_target="node"}"#), "no rule selects it");
    Ok(())
}

fn http_api() -> Result<()> {
    ensure!(render(EVERYTHING)?.values().all(|text| !text.contains("8082")), "it is enabled by default");
    let objects = render(&format!(
        "{EVERYTHING},http.enabled=true,http.corsOrigins={{https://a.example,https://b.example}}"
    ))?;
    ensure!(
        objects["Service/kafka"].contains("{name: https-api, appProtocol: https, port: 8082}"),
        "the bootstrap Service lacks the port"
    );
    for line in [
        "http.listener=0.0.0.0:8082",
        "http.security.listener.name=CLIENT",
        "origins=https://a.example,https://b.example",
    ] {
        ensure!(objects["ConfigMap/kafka-chart"].contains(line), "no pool has {line}");
    }
    Ok(())
}

fn registry() -> Result<()> {
    ensure!(render(EVERYTHING)?.values().all(|text| !text.contains("8081")), "it is enabled by default");
    let enabled = "schemaRegistry.enabled=true,pools.broker.replicas=1,pools.controller.roles={controller}";
    for (values, scheme) in [(enabled.to_owned(), "http"), (format!("{EVERYTHING},{enabled}"), "https")] {
        let objects = render(&values)?;
        let port = format!("{{name: {scheme}-registry, appProtocol: {scheme}, port: 8081}}");
        ensure!(objects["Service/kafka"].contains(&port), "the bootstrap Service lacks {port}");
        let has_port =
            |pool: &str| objects[&format!("StatefulSet/kafka-{pool}")].contains("containerPort: 8081");
        ensure!(has_port("broker") && !has_port("controller"), "the wrong pods have the port");
        let files = &objects["ConfigMap/kafka-chart"];
        for line in ["registry.listener=0.0.0.0:8081", "registry.security.listener.name=CLIENT"] {
            ensure!(files.matches(line).count() == 1, "not exactly one pool has {line}");
        }
    }
    let own = format!(r"{enabled},config.ottla\.schema\.registry\.security\.listener\.name=INTERNAL");
    ensure!(render(&own).is_err(), "config may replace the registry's security");
    Ok(())
}

fn apply() -> Result<()> {
    ensure!(render("apply=null")?.keys().all(|name| !name.contains("apply")), "a Job runs without files");
    let find = |values: &str, kind: &str| {
        let mut objects = render(&format!("{EVERYTHING},{values}"))?.into_iter();
        objects.find(|(name, _)| name.starts_with(&format!("{kind}/kafka-apply-"))).context(kind.to_owned())
    };
    let ((files, _), (_, job)) = (find("apply.prune=false", "ConfigMap")?, find("apply.prune=false", "Job")?);
    for part in
        [files.trim_start_matches("ConfigMap/"), r#"{name: "passwords"}"#, r#"APPLY_OPTIONS, value: """#]
    {
        ensure!(job.contains(part), "no {part} in {job}");
    }
    ensure!(find("apply.prune=true", "Job")?.1.contains(r#"value: "--prune ""#), "prune is ignored");
    ensure!(find(r"apply.files.b\.yaml=acls: []", "ConfigMap")?.0 != files, "new files keep the name");
    Ok(())
}

fn backup() -> Result<()> {
    let plain = render("backup=null")?;
    ensure!(plain == render("backup.url=s3://b/p")?, "the chart has a backup that is not enabled");
    let values = "backup.secretName=writer,backup.encryptionSecretName=key,backup.topics=orders.*,\
                  backup.prune.secretName=deleter";
    let objects = render(&format!("{EVERYTHING},{values}"))?;
    let (run, prune) = (&objects["Deployment/kafka-backup"], &objects["CronJob/kafka-prune"]);
    let has = |text: &str, parts: &[&str]| {
        parts.iter().try_for_each(|part| {
            text.contains(part).then_some(()).with_context(|| format!("no {part} in {text}"))
        })
    };
    has(run, &["replicas: 1\n", "{type: Recreate}", "--to=s3://b/p", "--topics=orders.*", "path: /livez"])?;
    has(
        run,
        &["OTTLA_COMMAND_CONFIG", r#"secretName: "tls""#, r#"secretName: "users""#, r#"secretName: "key""#],
    )?;
    has(run, &[r#"secretRef: {name: "writer"}"#, "serviceAccountName: kafka-backup\n"])?;
    has(prune, &[r#"secretRef: {name: "deleter"}"#, "serviceAccountName: kafka-prune\n", "--keep=30d"])?;
    ensure!(
        !prune.contains("writer") && !prune.contains("users"),
        "prune has credentials that it does not need"
    );
    ensure!(objects.values().filter(|text| text.contains("deleter")).count() == 1, "another pod can delete");
    has(&objects["PodMonitor/kafka-backup"], &["replacement: backup, targetLabel: ottla_target}"])?;
    for wrong in
        ["backup.url=", "backup.url=bucket", "backup.prune.keep=", "backup.url=gs://b,backup.region=x"]
    {
        ensure!(render(&format!("{EVERYTHING},{wrong}")).is_err(), "{wrong} is accepted");
    }
    Ok(())
}

fn ip_families() -> Result<()> {
    let values =
        "services.ipFamilyPolicy=RequireDualStack,services.ipFamilies={IPv6,IPv4},external.host=fd00::1";
    let chosen = render(&format!("{EVERYTHING},{values}"))?;
    let mut services = render(EVERYTHING)?;
    services.retain(|name, _| name.starts_with("Service/"));
    ensure!(services.len() == 8, "the Services are {:?}", services.keys());
    for (name, default) in &services {
        ensure!(!default.contains("ipFamil"), "{name} does not take the cluster's primary family by default");
        let fields = "\n  ipFamilies: [\"IPv6\",\"IPv4\"]\n  ipFamilyPolicy: \"RequireDualStack\"\n";
        ensure!(chosen[name].contains(fields), "{name} lacks the IP families");
    }
    Ok(())
}
