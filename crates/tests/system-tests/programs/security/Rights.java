// What alice may do with which rights: Apache Kafka's AuthorizerIntegrationTest, GroupAuthorizerIntegrationTest,
// DescribeAuthorizedOperationsTest and SaslSslAdminIntegrationTest. Rights are written `TYPE:NAME:OPERATION`, the types being T(opic), G(roup),
// C(luster) and X for transactional ids; `~` before a name makes it a prefix, `!` before all of it a denial.

import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.AuthorizationException;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;

final class Rights {
    private static final TopicPartition PARTITION = new TopicPartition("t", 0);
    private static Properties alice;
    private static Admin admin;

    /** Alice has these rights and no others, at every part of the node. */
    static void only(String... rights) throws Exception {
        Set<AclBinding> wanted = new HashSet<>();
        for (String right : rights) wanted.add(binding(right));
        Cases.get(Cases.root.deleteAcls(List.of(AclBindingFilter.ANY)).all());
        if (!wanted.isEmpty()) Cases.get(Cases.root.createAcls(wanted).all());
        Cases.until(() -> new HashSet<>(Cases.get(Cases.root.describeAcls(AclBindingFilter.ANY).values())).equals(wanted));
        // The controller's own part may hear of it a moment later.
        Thread.sleep(30);
    }

    private static AclBinding binding(String right) {
        boolean denied = right.startsWith("!");
        String[] parts = right.substring(denied ? 1 : 0).split(":");
        ResourceType type = switch (parts[0]) {
            case "T" -> ResourceType.TOPIC;
            case "G" -> ResourceType.GROUP;
            case "X" -> ResourceType.TRANSACTIONAL_ID;
            default -> ResourceType.CLUSTER;
        };
        boolean prefix = parts[1].startsWith("~");
        String name = type == ResourceType.CLUSTER ? "kafka-cluster" : parts[1].substring(prefix ? 1 : 0);
        return new AclBinding(new ResourcePattern(type, name, prefix ? PatternType.PREFIXED : PatternType.LITERAL),
            new AccessControlEntry("User:alice", "*", AclOperation.fromString(parts[parts.length - 1]),
                denied ? AclPermissionType.DENY : AclPermissionType.ALLOW));
    }

    private static void told(String name, Callable<?> action) {
        Cases.told("rights", name, action);
    }

    /** The same with several sets of rights, written with blanks in between. */
    private static void with(String name, Callable<?> action, String... sets) {
        for (String set : sets)
            told(name + " with " + (set.isEmpty() ? "nothing" : set), () -> {
                only(set.isEmpty() ? new String[0] : set.split(" "));
                return action.call();
            });
    }

    static void all() throws Exception {
        alice = Cases.as(Cases.login, "PLAIN", "alice", "alice-secret");
        admin = Admin.create(alice);
        Cases.topics("t", "other");
        try (KafkaProducer<String, String> root = Cases.producer(Cases.settings(Cases.open))) {
            for (int n = 0; n < 20; n++) Cases.write(root, "t");
            Cases.write(root, "other");
        }
        try (KafkaConsumer<String, String> member = Cases.consumer(Cases.settings(Cases.open), "group.id", "there")) {
            member.subscribe(List.of("t"));
            Cases.read(member);
            member.commitSync();
        }
        producers();
        consumers();
        transactions();
        topics();
        groups();
        cluster();
        patterns();
        admin.close();
    }

    private static void producers() throws Exception {
        with("write", () -> Cases.write(alice, "t"), "", "T:t:DESCRIBE", "T:t:READ", "T:t:WRITE", "T:t:ALL", "T:other:WRITE");
        with("write without idempotence", () -> Cases.write(alice, "t", "enable.idempotence", "false"), "", "T:t:DESCRIBE", "T:t:WRITE");
        with("write without acknowledgement", () -> Cases.write(alice, "t", "enable.idempotence", "false", "acks", "0"),
            "T:t:DESCRIBE", "T:t:WRITE");
        with("write to a topic that is not there yet", () -> Cases.write(alice, "new-" + System.nanoTime()),
            "", "T:~new:WRITE", "T:~new:WRITE C:CREATE", "T:~new:WRITE T:~new:CREATE", "C:CREATE");
        with("ask for a producer id", () -> {
            try (KafkaProducer<String, String> producer = Cases.producer(alice)) {
                return Cases.write(producer, "t");
            }
        }, "C:IDEMPOTENT_WRITE", "C:IDEMPOTENT_WRITE T:t:WRITE");
    }

    private static Object member(String group, String protocol) {
        try (KafkaConsumer<String, String> consumer = Cases.consumer(alice, "group.id", group, "group.protocol", protocol)) {
            consumer.subscribe(List.of("t"));
            return Cases.read(consumer);
        }
    }

    private static void consumers() throws Exception {
        with("read a partition", () -> {
            try (KafkaConsumer<String, String> consumer = Cases.consumer(alice)) {
                return Cases.readFrom(consumer, "t");
            }
        }, "", "T:t:DESCRIBE", "T:t:WRITE", "T:t:READ", "T:t:ALL !T:t:READ", "T:t:READ !T:t:DESCRIBE");
        int[] groups = {0};
        with("read as a member", () -> member("g" + groups[0]++, "classic"),
            "", "T:t:READ", "G:~g:READ", "G:~g:READ T:t:DESCRIBE", "G:~g:READ T:t:READ", "G:~g:DESCRIBE T:t:READ");
        with("read as a member of the consumer protocol", () -> {
            try {
                return member("m" + groups[0]++, "consumer");
            } catch (AuthorizationException e) {
                // The topic is asked for twice at once, and either answer may come first.
                return e.getClass().getSimpleName();
            }
        }, "T:t:READ", "G:~m:READ", "G:~m:READ T:t:DESCRIBE", "G:~m:READ T:t:READ");
        with("follow a pattern", () -> {
            try (KafkaConsumer<String, String> consumer = Cases.consumer(alice, "group.id", "p" + groups[0]++)) {
                consumer.subscribe(Pattern.compile("t|other|__consumer_offsets"));
                consumer.poll(Duration.ofSeconds(2));
                return consumer.assignment().stream().map(TopicPartition::topic).distinct().toList();
            }
        }, "G:~p:READ", "G:~p:READ T:t:READ", "G:~p:READ T:other:DESCRIBE T:t:READ");
        with("have the broker match a pattern", () -> {
            try (KafkaConsumer<String, String> consumer = Cases.consumer(alice, "group.id", "r" + groups[0]++, "group.protocol", "consumer")) {
                consumer.subscribe(new SubscriptionPattern("t|other"));
                for (int i = 0; i < 16 && consumer.assignment().isEmpty(); i++) consumer.poll(Duration.ofMillis(500));
                return consumer.assignment().stream().map(TopicPartition::topic).distinct().toList();
            }
        }, "G:~r:READ", "G:~r:READ T:t:READ");
        with("commit offsets", () -> {
            try (KafkaConsumer<String, String> consumer = Cases.consumer(alice, "group.id", "c")) {
                consumer.assign(List.of(PARTITION));
                consumer.commitSync(Map.of(PARTITION, new OffsetAndMetadata(5)));
                return "committed";
            }
        }, "", "G:c:READ", "T:t:READ", "G:c:READ T:t:DESCRIBE", "G:c:READ T:t:READ");
        with("ask for offsets", () -> {
            try (KafkaConsumer<String, String> consumer = Cases.consumer(alice, "group.id", "c")) {
                return consumer.committed(Set.of(PARTITION)).get(PARTITION);
            }
        }, "", "G:c:READ", "T:t:READ", "G:c:DESCRIBE T:t:DESCRIBE");
        with("know the ends", () -> {
            try (KafkaConsumer<String, String> consumer = Cases.consumer(alice)) {
                return consumer.beginningOffsets(List.of(PARTITION));
            }
        }, "", "T:t:DESCRIBE");
    }

    private static void transactions() throws Exception {
        with("begin transactions", () -> {
            try (KafkaProducer<String, String> producer = Cases.producer(alice, "transactional.id", "x")) {
                producer.initTransactions();
                return "begun";
            }
        }, "", "X:x:DESCRIBE", "X:x:WRITE", "X:other:WRITE");
        with("write in a transaction", () -> {
            try (KafkaProducer<String, String> producer = Cases.producer(alice, "transactional.id", "x")) {
                producer.initTransactions();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("t", "value"));
                producer.commitTransaction();
                return "committed";
            }
        }, "X:x:WRITE", "X:x:WRITE T:t:DESCRIBE", "X:x:WRITE T:t:WRITE");
        with("abort after a topic was denied, and go on", () -> {
            try (KafkaProducer<String, String> producer = Cases.producer(alice, "transactional.id", "x")) {
                producer.initTransactions();
                producer.beginTransaction();
                String first;
                try {
                    first = Cases.write(producer, "other");
                } catch (Exception e) {
                    first = Cases.shown(e);
                }
                producer.abortTransaction();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("t", "value"));
                producer.commitTransaction();
                return first + ", then committed";
            }
        }, "X:x:WRITE T:t:WRITE");
        with("send offsets in a transaction", () -> {
            try (KafkaProducer<String, String> producer = Cases.producer(alice, "transactional.id", "x")) {
                producer.initTransactions();
                producer.beginTransaction();
                producer.sendOffsetsToTransaction(Map.of(PARTITION, new OffsetAndMetadata(1)), new ConsumerGroupMetadata("o"));
                producer.commitTransaction();
                return "committed";
            }
        }, "X:x:WRITE", "X:x:WRITE G:o:DESCRIBE", "X:x:WRITE G:o:READ", "X:x:WRITE G:o:READ T:t:READ");
        with("a right that goes in the middle", () -> {
            only("X:x:WRITE", "T:t:WRITE");
            try (KafkaProducer<String, String> producer = Cases.producer(alice, "transactional.id", "x")) {
                producer.initTransactions();
                producer.beginTransaction();
                Cases.write(producer, "t");
                only("T:t:WRITE");
                producer.commitTransaction();
                return "committed";
            }
        }, "");
        with("list transactions", () -> Cases.get(admin.listTransactions().all()).stream().map(TransactionListing::transactionalId).toList(),
            "", "X:x:DESCRIBE");
        with("describe a transaction", () -> Cases.get(admin.describeTransactions(List.of("x")).all()).get("x").state(),
            "", "X:x:DESCRIBE");
        with("fence a producer", () -> Cases.get(admin.fenceProducers(List.of("x")).all()), "", "X:x:WRITE");
        with("describe producers", () -> Cases.get(admin.describeProducers(List.of(PARTITION)).all()).size(), "T:t:DESCRIBE", "T:t:READ");
        with("abort what hangs", () -> Cases.get(admin.abortTransaction(new AbortTransactionSpec(PARTITION, 99_999, (short) 0, 0)).all()),
            "C:DESCRIBE", "C:ALTER", "C:CLUSTER_ACTION");
    }

    private static String made() {
        return "made-" + System.nanoTime();
    }

    private static Object create(String name) throws Exception {
        CreateTopicsResult result = admin.createTopics(List.of(new NewTopic(name, 2, (short) 1)));
        Cases.get(result.all());
        try {
            return "created with " + Cases.get(result.numPartitions(name)) + " partitions";
        } catch (Exception e) {
            return "created, and " + Cases.shown(e);
        }
    }

    private static void topics() throws Exception {
        with("create a topic", () -> create(made()),
            "", "T:~made:CREATE", "C:CREATE", "C:CREATE T:~made:DESCRIBE_CONFIGS", "T:~made:ALTER");
        with("list topics", () -> Cases.get(admin.listTopics().names()), "", "T:t:DESCRIBE", "T:t:WRITE", "T:t:CREATE", "T:*:READ !T:other:DESCRIBE T:none:READ");
        with("describe a topic", () -> Cases.get(admin.describeTopics(List.of("t")).allTopicNames()).get("t").partitions().size(),
            "", "T:t:DESCRIBE", "T:t:ALTER", "T:t:ALTER_CONFIGS");
        with("describe a topic that is not there", () -> Cases.get(admin.describeTopics(List.of("none")).allTopicNames()).size(),
            "", "T:none:DESCRIBE");
        with("know what may be done to a topic", () -> Cases.get(admin.describeTopics(List.of("t"),
            new DescribeTopicsOptions().includeAuthorizedOperations(true)).allTopicNames()).get("t").authorizedOperations(),
            "T:t:DESCRIBE", "T:t:READ T:t:ALTER_CONFIGS", "T:t:ALL !T:t:DELETE");
        with("delete a topic", () -> {
            String name = made();
            Cases.topics(name);
            return "deleted " + Cases.get(admin.deleteTopics(List.of(name)).all());
        }, "", "T:~made:DESCRIBE", "T:~made:DELETE", "C:DELETE");
        with("delete a topic by its id", () -> {
            String name = made();
            Cases.topics(name);
            Uuid id = Cases.get(Cases.root.describeTopics(List.of(name)).allTopicNames()).get(name).topicId();
            return "deleted " + Cases.get(admin.deleteTopics(org.apache.kafka.common.TopicCollection.ofTopicIds(List.of(id))).all());
        }, "", "T:~made:DESCRIBE", "T:~made:DELETE");
        with("add partitions", () -> {
            String name = made();
            Cases.topics(name);
            return "grown " + Cases.get(admin.createPartitions(Map.of(name, NewPartitions.increaseTo(2))).all());
        }, "", "T:~made:DESCRIBE", "T:~made:ALTER");
        with("delete records", () -> Cases.get(admin.deleteRecords(Map.of(PARTITION, RecordsToDelete.beforeOffset(1))).all()),
            "", "T:t:DESCRIBE", "T:t:DELETE");
        with("know the offset of a time", () -> Cases.get(admin.listOffsets(Map.of(PARTITION, OffsetSpec.earliest())).all()).get(PARTITION).offset(),
            "", "T:t:DESCRIBE");
        configs("a topic's", new ConfigResource(ConfigResource.Type.TOPIC, "t"), "retention.ms", "T:t:DESCRIBE", "T:t:DESCRIBE_CONFIGS", "T:t:ALTER_CONFIGS");
        configs("a group's", new ConfigResource(ConfigResource.Type.GROUP, "there"), "consumer.session.timeout.ms",
            "G:there:DESCRIBE", "G:there:DESCRIBE_CONFIGS", "G:there:ALTER_CONFIGS");
        configs("a broker's", new ConfigResource(ConfigResource.Type.BROKER, "1"), "message.max.bytes",
            "C:DESCRIBE", "C:DESCRIBE_CONFIGS", "C:ALTER_CONFIGS");
    }

    private static void configs(String whose, ConfigResource of, String key, String... sets) throws Exception {
        String value = of.type() == ConfigResource.Type.GROUP ? "50000" : "1000000";
        with("describe " + whose + " configuration", () -> Cases.get(admin.describeConfigs(List.of(of)).all()).get(of).get(key) != null, sets);
        with("change " + whose + " configuration", () -> Cases.get(admin.incrementalAlterConfigs(Map.of(of, List.of(
            new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)))).all()), sets);
    }

    private static void groups() throws Exception {
        with("list groups", () -> Cases.get(admin.listGroups().all()).stream().map(GroupListing::groupId).filter("there"::equals).toList(),
            "", "G:there:DESCRIBE", "C:DESCRIBE", "G:other:READ");
        with("describe a group", () -> Cases.get(admin.describeConsumerGroups(List.of("there")).all()).get("there").groupState(),
            "", "G:there:DESCRIBE", "G:there:DELETE");
        with("know a group's offsets", () -> Cases.get(admin.listConsumerGroupOffsets("there").partitionsToOffsetAndMetadata()).keySet(),
            "", "G:there:DESCRIBE", "G:there:DESCRIBE T:t:DESCRIBE");
        with("set a group's offsets", () -> Cases.get(admin.alterConsumerGroupOffsets("there", Map.of(PARTITION, new OffsetAndMetadata(2))).all()),
            "", "G:there:READ", "G:there:READ T:t:READ");
        with("delete a group's offsets", () -> Cases.get(admin.deleteConsumerGroupOffsets("there", Set.of(PARTITION)).all()),
            "", "G:there:DELETE", "G:there:DELETE T:t:READ");
        with("delete a group", () -> {
            try (KafkaConsumer<String, String> root = Cases.consumer(Cases.settings(Cases.open), "group.id", "gone")) {
                root.assign(List.of(PARTITION));
                root.commitSync(Map.of(PARTITION, new OffsetAndMetadata(1)));
            }
            return "deleted " + Cases.get(admin.deleteConsumerGroups(List.of("gone")).all());
        }, "", "G:gone:READ", "G:gone:DELETE");
    }

    private static void cluster() throws Exception {
        with("describe the cluster", () -> Cases.get(admin.describeCluster().nodes()).size(), "");
        with("know what may be done to the cluster", () -> Cases.get(admin.describeCluster(
            new DescribeClusterOptions().includeAuthorizedOperations(true)).authorizedOperations()), "", "C:DESCRIBE", "C:ALTER C:CREATE");
        with("describe the quorum", () -> Cases.get(admin.describeMetadataQuorum().quorumInfo()).leaderId(), "", "C:DESCRIBE");
        with("describe the disks", () -> Cases.get(admin.describeLogDirs(List.of(1)).allDescriptions()).get(1).size(), "", "C:DESCRIBE");
        with("describe ACLs", () -> Cases.get(admin.describeAcls(AclBindingFilter.ANY).values()).size(), "", "C:DESCRIBE", "C:ALTER");
        with("create an ACL", () -> Cases.get(admin.createAcls(List.of(binding("T:x:READ"))).all()), "", "C:DESCRIBE", "C:ALTER");
        with("delete an ACL", () -> Cases.get(admin.deleteAcls(List.of(binding("T:x:READ").toFilter())).all()).size(), "", "C:DESCRIBE", "C:ALTER");
        with("describe quotas", () -> Cases.get(admin.describeClientQuotas(ClientQuotaFilter.all()).entities()).size(), "", "C:DESCRIBE_CONFIGS");
        ClientQuotaEntity bob = new ClientQuotaEntity(Map.of("user", "bob"));
        with("set a quota", () -> Cases.get(admin.alterClientQuotas(List.of(new ClientQuotaAlteration(bob,
            List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 5e6))))).all()), "", "C:ALTER_CONFIGS");
        with("describe users", () -> Cases.get(admin.describeUserScramCredentials().all()).size(), "", "C:DESCRIBE");
        with("make a user", () -> Cases.get(admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("eve",
            new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), "eve-secret"))).all()), "C:DESCRIBE", "C:ALTER");
        with("elect leaders", () -> Cases.get(admin.electLeaders(ElectionType.PREFERRED, Set.of(PARTITION)).partitions()).get(PARTITION)
            .map(Cases::shown).orElse("elected"), "", "C:ALTER");
        with("move a replica", () -> Cases.get(admin.alterPartitionReassignments(Map.of(PARTITION,
            Optional.of(new NewPartitionReassignment(List.of(1))))).all()), "", "C:ALTER");
        with("list what moves", () -> Cases.get(admin.listPartitionReassignments().reassignments()).size(), "", "C:DESCRIBE");
        with("move a replica to another disk", () -> Cases.get(admin.alterReplicaLogDirs(Map.of(new TopicPartitionReplica("t", 0, 1), "/none")).all()),
            "", "C:ALTER");
        with("raise a feature", () -> Cases.get(admin.updateFeatures(Map.of("metadata.version",
            new FeatureUpdate((short) 30, FeatureUpdate.UpgradeType.UPGRADE)), new UpdateFeaturesOptions().validateOnly(true)).all()), "", "C:ALTER");
        with("unregister a broker that is not there", () -> Cases.get(admin.unregisterBroker(99).all()), "", "C:ALTER");
        with("list what has a configuration", () -> Cases.get(admin.listConfigResources().all()).size() > 0, "", "C:DESCRIBE_CONFIGS");
    }

    /** Literal names, prefixes and the star; denials before everything; what another one's ACL does to a topic. */
    private static void patterns() throws Exception {
        with("write where patterns meet", () -> Cases.write(alice, "t", "enable.idempotence", "false"),
            "T:*:WRITE", "T:~t:WRITE", "T:~tt:WRITE", "T:*:WRITE !T:~t:WRITE", "T:t:WRITE !T:*:WRITE", "T:*:ALL !T:other:ALL",
            "T:~*:WRITE", "C:ALL", "T:t:ALL !T:t:DESCRIBE");
        with("ask for an id where only prefixes may be written", () -> Cases.write(alice, "t"), "T:~t:WRITE", "T:~t:WRITE !T:~t:WRITE", "T:~t:WRITE !T:*:WRITE");
        only();
        for (AclBinding binding : List.of(
            new AclBinding(new ResourcePattern(ResourceType.CLUSTER, "mine", PatternType.LITERAL), binding("T:t:READ").entry()),
            new AclBinding(new ResourcePattern(ResourceType.TOPIC, "", PatternType.LITERAL), binding("T:t:READ").entry()),
            new AclBinding(new ResourcePattern(ResourceType.TOPIC, "t", PatternType.LITERAL),
                new AccessControlEntry("alice", "*", AclOperation.READ, AclPermissionType.ALLOW))))
            told("an ACL that is none: " + binding.pattern().name() + " " + binding.entry().principal(),
                () -> Cases.get(Cases.root.createAcls(List.of(binding)).all()));
    }
}
