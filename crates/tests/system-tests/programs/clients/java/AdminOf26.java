// What the client of 2.6 can do beside: single configs, offsets by their kind, static members, cooperative rebalances.

import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListOffsetsResult;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

public class AdminOf26 implements Suite.Section {
    @Override
    public void run(Suite suite) {
        suite.check("incremental", () -> incremental(suite));
        suite.check("list-offsets", () -> {
            TopicPartition partition = new TopicPartition(suite.topic("times"), 1);
            Suite.expect(offset(suite, partition, OffsetSpec.earliest()) == 0, "earliest 0");
            Suite.expect(offset(suite, partition, OffsetSpec.latest()) == 10, "latest 10");
            long now = System.currentTimeMillis();
            Suite.expect(offset(suite, partition, OffsetSpec.forTimestamp(now - 200_000)) == 0, "0 for a time before");
        });
        suite.check("delete-offsets", () -> {
            TopicPartition partition = new TopicPartition(suite.topic("group"), 0);
            String group = suite.prefix + "-group";
            suite.admin.deleteConsumerGroupOffsets(group, Collections.singleton(partition)).all()
                .get(20, TimeUnit.SECONDS);
            Suite.expect(!suite.admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata()
                .get(20, TimeUnit.SECONDS).containsKey(partition), "no offset any more");
        });
        suite.check("cooperative", () -> {
            suite.create("cooperative", 2);
            Properties properties = new Properties();
            properties.put("partition.assignment.strategy",
                "org.apache.kafka.clients.consumer.CooperativeStickyAssignor");
            new Members(suite).run(suite.topic("cooperative"), suite.prefix + "-cooperative", properties);
        });
        suite.check("static", () -> staticMember(suite));
    }

    private static void incremental(Suite suite) throws Exception {
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, suite.topic("headers"));
        change(suite, topic, new AlterConfigOp(new ConfigEntry("max.message.bytes", "2000000"), AlterConfigOp.OpType.SET),
            new AlterConfigOp(new ConfigEntry("cleanup.policy", "compact"), AlterConfigOp.OpType.APPEND));
        Suite.eventually("the new value", () -> value(suite, topic, "max.message.bytes").equals("2000000"));
        // Of several brokers another one may answer, a little later.
        Suite.eventually("both policies", () -> {
            String policy = value(suite, topic, "cleanup.policy");
            return policy.contains("compact") && policy.contains("delete");
        });
        change(suite, topic, new AlterConfigOp(new ConfigEntry("max.message.bytes", ""), AlterConfigOp.OpType.DELETE),
            new AlterConfigOp(new ConfigEntry("cleanup.policy", "compact"), AlterConfigOp.OpType.SUBTRACT));
        Suite.eventually("the default again", () -> value(suite, topic, "max.message.bytes").equals("1048588"));
        ConfigResource broker = new ConfigResource(ConfigResource.Type.BROKER, "1");
        change(suite, broker, new AlterConfigOp(new ConfigEntry("log.cleaner.threads", "2"), AlterConfigOp.OpType.SET));
        Suite.eventually("the broker's new value", () -> value(suite, broker, "log.cleaner.threads").equals("2"));
        change(suite, broker, new AlterConfigOp(new ConfigEntry("log.cleaner.threads", ""), AlterConfigOp.OpType.DELETE));
        try {
            change(suite, topic, new AlterConfigOp(new ConfigEntry("no.such.key", "1"), AlterConfigOp.OpType.SET));
            throw new AssertionError("a key that does not exist was taken");
        } catch (java.util.concurrent.ExecutionException refused) {
            Suite.expect(refused.getCause() instanceof org.apache.kafka.common.errors.InvalidConfigurationException,
                "InvalidConfigurationException, not " + refused.getCause());
        }
    }

    private static void change(Suite suite, ConfigResource resource, AlterConfigOp... changes) throws Exception {
        Map<ConfigResource, Collection<AlterConfigOp>> all = new HashMap<>();
        all.put(resource, Arrays.asList(changes));
        suite.admin.incrementalAlterConfigs(all).all().get(20, TimeUnit.SECONDS);
    }

    private static String value(Suite suite, ConfigResource resource, String key) throws Exception {
        Config config = suite.admin.describeConfigs(Collections.singleton(resource)).all().get(20, TimeUnit.SECONDS)
            .get(resource);
        return config.get(key).value();
    }

    private static long offset(Suite suite, TopicPartition partition, OffsetSpec spec) throws Exception {
        ListOffsetsResult result = suite.admin.listOffsets(Collections.singletonMap(partition, spec));
        return result.partitionResult(partition).get(20, TimeUnit.SECONDS).offset();
    }

    /** A static member that comes back keeps its share, and the group's generation stays what it was. */
    private static void staticMember(Suite suite) throws Exception {
        Properties properties = new Properties();
        properties.put("group.instance.id", "the-one");
        String group = suite.prefix + "-static";
        int generation;
        try (KafkaConsumer<byte[], byte[]> consumer = suite.consumer(group, properties)) {
            consumer.subscribe(Collections.singleton(suite.topic("commit")));
            suite.read(consumer, 10);
            generation = consumer.groupMetadata().generationId();
        }
        try (KafkaConsumer<byte[], byte[]> consumer = suite.consumer(group, properties)) {
            consumer.subscribe(Collections.singleton(suite.topic("commit")));
            suite.read(consumer, 10);
            int now = consumer.groupMetadata().generationId();
            Suite.expect(now == generation, "generation " + generation + " still, not " + now);
            Suite.expect(consumer.assignment().size() == 2, "its partitions");
        }
    }
}
