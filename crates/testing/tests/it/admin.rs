//! Tests of `ottla-admin` against an in-process cluster.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::time::Duration;

use ottla_admin::acl::{Entry, Operation, Pattern, Permission, Resource, ResourcePattern};
use ottla_admin::moves::{self, Goal, Observer, Plan, Progress};
use ottla_admin::quota::EntityType;
use ottla_admin::scram::{Hash, credential};
use ottla_admin::{
    Admin, ConfigChange, ConfigResourceType, ElectionType, ErrorCode, ErrorKind, GroupType, NewPartitions,
    NewTopic, Offsets, Replica, ResetTarget, all_ok,
};
use ottla_client::{Cluster, Consumer, Producer, Properties, ToSend, TopicPartition};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const LIMIT: Duration = Duration::from_secs(120);

/// Runs a test on a cluster with the topic `t`. Its one partition is on broker 1 and has the offsets 0 to 9.
fn run(nodes: u16, test: impl AsyncFnOnce(Admin, Cluster) -> Result<()>) -> Result<()> {
    let servers = ottla_testing::Cluster::builder()
        .nodes(nodes)
        .property("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .property("super.users", "User:ANONYMOUS")
        .start()?;
    let test = async {
        let cluster = Cluster::connect(&servers.bootstrap_servers(), &Properties::new()).await?;
        let admin = Admin::new(&cluster);
        all_ok(
            admin
                .create_topics(vec![NewTopic::new("t", None, None).assignment(vec![vec![1]])], false)
                .await?,
        )?;
        let producer = Producer::new(cluster.clone(), &Properties::new()).await?;
        for _ in 0..10 {
            producer.send(&ToSend { topic: "t", value: Some(b"x"), ..Default::default() }).await?.await?;
        }
        test(admin, cluster).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(LIMIT, test).await? })
}

/// Waits until a broker has applied a change.
async fn until(mut is_applied: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    while !is_applied().await? {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

fn at(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

#[test]
fn topics_and_configurations() -> Result<()> {
    run(1, async |admin, _| {
        let new =
            |name| NewTopic::new(name, Some(2), None).configs(vec![("retention.ms".into(), "5000".into())]);
        all_ok(admin.create_topics(vec![new("preview")], true).await?)?;
        let mut results = admin.create_topics(vec![new("t"), new("u")], false).await?;
        results.sort_by(|a, b| a.0.cmp(&b.0));
        let exists = results[0].1.as_ref().expect_err("t exists");
        assert_eq!(
            (exists.kind(), exists.code()),
            (ErrorKind::Rejected, Some(ErrorCode::TopicAlreadyExists))
        );
        let id = results[1].1.clone()?.topic_id;
        all_ok(admin.create_partitions(vec![NewPartitions::new("u", 3, None)], false).await?)?;
        let count = async |name| Result::Ok(admin.topic_index().await?.partitions(name).map(|all| all.len()));
        until(async || Ok(count("u").await? == Some(3))).await?;
        assert_eq!(count("preview").await?, None);

        let change = |value: Option<&str>| {
            vec![ConfigChange::new(ConfigResourceType::Topic, "u", [("retention.ms", value.map(Into::into))])]
        };
        let retention = async || {
            Result::Ok(
                admin
                    .describe_configs(ConfigResourceType::Topic, "u", Some(&["retention.ms"]))
                    .await?
                    .remove(0)
                    .value,
            )
        };
        let invalid = admin.alter_configs(change(Some("soon")), false).await.expect_err("no number");
        assert_eq!(invalid.code(), Some(ErrorCode::InvalidConfig));
        assert_eq!(retention().await?.as_deref(), Some("5000"));
        admin.alter_configs(change(None), false).await?;
        until(async || Ok(retention().await?.as_deref() == Some("604800000"))).await?;

        assert_eq!(all_ok(admin.delete_records(&[(at(0), 4)].into()).await?)?, [(at(0), 4)]);
        admin.delete_topic_by_id(id).await?;
        all_ok(admin.delete_topics(vec!["t".into()]).await?)?;
        until(async || Ok(count("t").await?.or(count("u").await?).is_none())).await
    })
}

#[test]
fn groups_lag_and_offset_resets() -> Result<()> {
    run(1, async |admin, cluster| {
        let (topics, current) = (admin.topic_index().await?, Offsets::from([(at(0), 6)]));
        assert!(admin.describe_group("g").await?.is_none());
        all_ok(admin.delete_records(&[(at(0), 2)].into()).await?)?;
        for (target, to) in [
            (ResetTarget::Earliest, 2),
            (ResetTarget::Latest, 10),
            (ResetTarget::Current, 6),
            (ResetTarget::Offset(99), 10),
            (ResetTarget::Shift(-1), 5),
            (ResetTarget::Shift(-6), 2),
            (ResetTarget::Time(0), 2),
            (ResetTarget::Time(-1), 2),
            (ResetTarget::Time(i64::MAX), 10),
        ] {
            let plan = all_ok(admin.plan_offset_reset(&[(at(0), target)].into(), &current).await?)?;
            assert_eq!((plan[0].1.to, plan[0].1.skipped()), (to, Some(to - 6)), "{target:?}");
        }
        assert!(
            admin.plan_offset_reset(&[(at(7), ResetTarget::Latest)].into(), &current).await?[0].1.is_err()
        );

        all_ok(admin.alter_group_offsets(GroupType::Classic, "g", &current, &topics).await?)?;
        let found = admin.group_offsets(GroupType::Classic, "g", None).await?;
        let end =
            admin.poll_offsets(&topics, &[(at(0), -1)].into(), LIMIT).await[0].1.map(|(offset, _)| offset);
        assert_eq!((&found.offsets, found.lag(&at(0), end.as_ref())), (&current, Some(4)));
        assert_eq!(admin.list_groups(&[], &[]).await[0].groups[0].group_id, "g");
        all_ok(admin.delete_group_offsets("g", &[at(0)].into()).await?)?;
        assert!(admin.group_offsets(GroupType::Classic, "g", None).await?.offsets.is_empty());

        all_ok(admin.alter_group_offsets(GroupType::Share, "s", &current, &topics).await?)?;
        assert_eq!(admin.describe_group("s").await?.map(|group| group.group_type), Some(GroupType::Share));
        assert_eq!(admin.group_offsets(GroupType::Share, "s", None).await?.offsets, current);
        admin.delete_group("s").await?;
        assert!(admin.describe_group("s").await?.is_none());

        let properties = Properties::new().with("group.id", "live").with("group.protocol", "consumer");
        let mut consumer = Consumer::new(cluster, &properties)?;
        consumer.subscribe(&["t"])?;
        until(async || {
            consumer.poll(Duration::from_millis(10)).await?;
            Ok(!consumer.assignment().is_empty())
        })
        .await?;
        assert_eq!(admin.describe_consumer_group("live").await?.members[0].target, [at(0)]);
        let refused =
            admin.alter_group_offsets(GroupType::Consumer, "live", &current, &topics).await.and_then(all_ok);
        assert_eq!(refused.expect_err("it has a member").code(), Some(ErrorCode::UnknownMemberId));
        Ok(())
    })
}

struct Quiet;

impl Observer for Quiet {
    fn info(&mut self, _: &str) {}
    fn warning(&mut self, _: &str) {}
    fn progress(&mut self, _: Progress) {}
}

#[test]
fn log_dirs_reassignments_and_drains() -> Result<()> {
    run(2, async |admin, cluster| {
        let size_on = async |broker| {
            let dirs = admin.describe_log_dirs(broker, Some(&[at(0)])).await?;
            let mut replicas = dirs.iter().flat_map(|dir| &dir.topics).flat_map(|topic| &topic.partitions);
            Result::Ok(replicas.next().map(|replica| replica.partition_size))
        };
        let size = size_on(1).await?;
        assert!(size > Some(0) && size_on(2).await?.is_none());
        let nowhere = [(Replica { broker: 1, at: at(0) }, "/nowhere".to_owned())].into();
        let moved = admin.alter_replica_log_dirs(&nowhere).await.and_then(all_ok);
        assert_eq!(moved.expect_err("no such directory").code(), Some(ErrorCode::LogDirNotFound));

        let ids = BTreeSet::from([1]);
        let plan =
            Plan::fetch(&cluster, Goal::Drain { ids: ids.clone(), allow_fewer_racks: false }, &mut Quiet)
                .await?;
        assert_eq!(
            plan.reassignment_json(),
            r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2]}]}"#
        );
        admin.drain(&ids, false, Some(50_000_000), &mut Quiet).await?;
        assert_eq!((size_on(1).await?, size_on(2).await?), (None, size));
        until(async || Ok(!moves::is_throttled(&cluster).await?)).await?;
        let last =
            admin.drain(&[2].into(), false, None, &mut Quiet).await.expect_err("the other is cordoned");
        assert_eq!(last.kind(), ErrorKind::Failed);

        moves::undrain(&cluster, &ids, &mut Quiet).await?;
        // The controller learns with the next heartbeat that the broker takes replicas again.
        let targets = [(at(0), Some(vec![1, 2]))].into();
        until(async || Ok(all_ok(admin.alter_reassignments(&targets, true).await?).is_ok())).await?;
        until(async || Ok(admin.list_reassignments(None).await?.is_empty())).await?;
        all_ok(admin.elect_leaders(ElectionType::Preferred, Some(&[at(0)])).await?)?;
        until(async || Ok(admin.topic_index().await?.leaders.get(&at(0)) == Some(&1))).await
    })
}

#[test]
fn acls_quotas_and_users() -> Result<()> {
    run(1, async |admin, _| {
        let topic =
            ResourcePattern { resource: Resource::Topic, name: "t".into(), pattern: Pattern::Literal };
        let allow = |operation| Entry {
            principal: "User:ann".into(),
            host: "*".into(),
            operation,
            permission: Permission::Allow,
        };
        let acls = [Operation::Read, Operation::Write].map(|operation| (topic.clone(), allow(operation)));
        assert!(admin.create_acls(acls.into()).await?.iter().all(|result| result.is_ok()));
        admin.delete_acls(vec![(topic.clone(), Some(allow(Operation::Write)))]).await?.remove(0)?;
        until(async || {
            Ok(admin.describe_acls(None).await? == [(topic.clone(), vec![allow(Operation::Read)])])
        })
        .await?;

        let (ann, key) = (vec![(EntityType::User, Some("ann".to_owned()))], "producer_byte_rate".to_owned());
        admin
            .alter_client_quotas(vec![(EntityType::User, None)], vec![(key.clone(), Some(1.0))], true)
            .await?;
        admin.alter_client_quotas(ann.clone(), vec![(key.clone(), Some(1e6))], false).await?;
        until(async || Ok(!admin.describe_client_quotas(ann.clone(), &[]).await?.is_empty())).await?;
        let all = admin.describe_client_quotas(Vec::new(), &[EntityType::User]).await?;
        assert_eq!((all.len(), &all[0].entity, &all[0].values), (1, &ann, &vec![(key.clone(), 1e6)]));
        admin.alter_client_quotas(ann, vec![(key, None)], false).await?;
        until(async || Ok(admin.describe_client_quotas(Vec::new(), &[]).await?.is_empty())).await?;

        let iterations = NonZeroU32::new(4_096).ok_or("zero")?;
        admin
            .alter_scram_credentials(vec![credential("ann", Hash::Sha512, "secret", iterations)], Vec::new())
            .await?;
        until(async || Ok(!admin.describe_scram_users(&[]).await?.is_empty())).await?;
        let users = all_ok(admin.describe_scram_users(&["ann".into(), "bob".into()]).await?)?;
        assert_eq!((users.len(), users[0].1[0].mechanism), (1, Hash::Sha512.code()));
        admin.alter_scram_credentials(Vec::new(), vec![("ann".into(), Hash::Sha512)]).await?;
        until(async || Ok(admin.describe_scram_users(&[]).await?.is_empty())).await
    })
}
