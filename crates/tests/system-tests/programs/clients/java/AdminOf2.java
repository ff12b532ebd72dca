// The admin client's calls that came with 2.0: groups, and records deleted from the front.

import java.util.Collection;
import java.util.Collections;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.ConsumerGroupListing;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;

@SuppressWarnings("deprecation")
public class AdminOf2 implements Suite.Section {
    @Override
    public void run(Suite suite) {
        suite.check("groups", () -> groups(suite));
        suite.check("delete-records", () -> {
            TopicPartition partition = new TopicPartition(suite.topic("lz4"), 0);
            long low = suite.admin.deleteRecords(Collections.singletonMap(partition, RecordsToDelete.beforeOffset(60)))
                .lowWatermarks().get(partition).get(20, TimeUnit.SECONDS).lowWatermark();
            Suite.expect(low == 60, "a low watermark of 60, not " + low);
            try (KafkaConsumer<byte[], byte[]> consumer = suite.consumer(null, new java.util.Properties())) {
                long start = consumer.beginningOffsets(Collections.singleton(partition)).get(partition);
                Suite.expect(start == 60, "a beginning of 60, not " + start);
            }
            suite.verify("lz4", 60);
        });
    }

    private static void groups(Suite suite) throws Exception {
        String group = suite.prefix + "-groups";
        TopicPartition partition = new TopicPartition(suite.topic("commit"), 0);
        try (KafkaConsumer<byte[], byte[]> consumer = suite.consumer(group, new java.util.Properties())) {
            consumer.subscribe(Collections.singleton(suite.topic("commit")));
            suite.read(consumer, 10);
            consumer.commitSync();
            Collection<ConsumerGroupListing> all =
                suite.admin.listConsumerGroups().all().get(20, TimeUnit.SECONDS);
            Suite.expect(all.stream().anyMatch(g -> g.groupId().equals(group)), "the group in the list");
            ConsumerGroupDescription description = describe(suite, group);
            Suite.expect(description.state().toString().equals("Stable"), "Stable, not " + description.state());
            Suite.expect(description.partitionAssignor().equals("range"), "its assignor");
            Suite.expect(description.members().size() == 1, "one member");
            Suite.expect(description.members().iterator().next().host().startsWith("/"), "its host as Java says it");
            Suite.expect(description.members().iterator().next().assignment().topicPartitions().size() == 2, "its share");
        }
        Suite.eventually("Empty", () -> describe(suite, group).state().toString().equals("Empty"));
        long offset = suite.admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata()
            .get(20, TimeUnit.SECONDS).get(partition).offset();
        Suite.expect(offset == 10, "an offset of 10, not " + offset);
        suite.admin.deleteConsumerGroups(Collections.singleton(group)).all().get(20, TimeUnit.SECONDS);
        Suite.eventually("the group is gone", () -> suite.admin.listConsumerGroups().all().get(20, TimeUnit.SECONDS)
            .stream().noneMatch(g -> g.groupId().equals(group)));
    }

    private static ConsumerGroupDescription describe(Suite suite, String group) throws Exception {
        return suite.admin.describeConsumerGroups(Collections.singleton(group)).all().get(20, TimeUnit.SECONDS)
            .get(group);
    }
}
