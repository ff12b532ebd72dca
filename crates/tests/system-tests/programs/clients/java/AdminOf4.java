// The admin client's calls as 4.x has them: topics described by name and id, quorum, log directories, producers.

import java.util.Collections;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.LogDirDescription;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.ProducerState;
import org.apache.kafka.clients.admin.QuorumInfo;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;

public class AdminOf4 implements Suite.Section {
    @Override
    public void run(Suite suite) {
        String name = suite.topic("admin4");
        suite.check("describe", () -> {
            suite.create("admin4", 3);
            Suite.eventually("three partitions", () -> describe(suite, name).partitions().size() == 3);
            Uuid id = describe(suite, name).topicId();
            TopicDescription same = suite.admin.describeTopics(TopicCollection.ofTopicIds(Collections.singleton(id)))
                .allTopicIds().get(20, TimeUnit.SECONDS).get(id);
            Suite.expect(same.name().equals(name), "the topic by its id");
            Suite.expect(suite.admin.describeCluster().nodes().get(20, TimeUnit.SECONDS).size() == Suite.COPIES,
                "every node");
        });
        suite.check("partitions", () -> {
            suite.admin.createPartitions(Collections.singletonMap(name, NewPartitions.increaseTo(5)))
                .all().get(20, TimeUnit.SECONDS);
            Suite.eventually("five partitions", () -> describe(suite, name).partitions().size() == 5);
        });
        suite.check("max-timestamp", () -> {
            TopicPartition partition = new TopicPartition(suite.topic("times"), 1);
            long offset = suite.admin.listOffsets(Collections.singletonMap(partition, OffsetSpec.maxTimestamp()))
                .partitionResult(partition).get(20, TimeUnit.SECONDS).offset();
            Suite.expect(offset == 9, "offset 9 has the newest time, not " + offset);
        });
        suite.check("quorum", () -> {
            QuorumInfo quorum = suite.admin.describeMetadataQuorum().quorumInfo().get(20, TimeUnit.SECONDS);
            Suite.expect(quorum.voters().size() == Suite.COPIES
                && quorum.voters().stream().anyMatch(voter -> voter.replicaId() == quorum.leaderId()), "a voter that leads");
            Suite.expect(quorum.highWatermark() > 0, "a high watermark");
            Suite.expect(suite.admin.describeFeatures().featureMetadata().get(20, TimeUnit.SECONDS).finalizedFeatures()
                .get("metadata.version").maxVersionLevel() >= 29, "metadata.version of 4.3");
        });
        suite.check("log-dirs", () -> {
            TopicPartition partition = new TopicPartition(suite.topic("none"), 0);
            for (LogDirDescription dir : suite.admin.describeLogDirs(Collections.singleton(1)).allDescriptions()
                .get(20, TimeUnit.SECONDS).get(1).values())
                Suite.expect(dir.replicaInfos().get(partition).size() > 1000, "the size of a partition");
        });
        suite.check("producers", () -> {
            TopicPartition partition = new TopicPartition(suite.topic("once"), 0);
            ProducerState state = suite.admin.describeProducers(Collections.singleton(partition))
                .partitionResult(partition).get(20, TimeUnit.SECONDS).activeProducers().get(0);
            Suite.expect(state.lastSequence() == 999, "sequence 999, not " + state.lastSequence());
        });
        suite.check("list-groups", () -> {
            for (GroupListing group : suite.admin.listGroups().all().get(20, TimeUnit.SECONDS))
                if (group.groupId().equals(suite.prefix + "-group")) {
                    Suite.expect(group.type().get().toString().equals("Classic"), "a classic group");
                    return;
                }
            throw new AssertionError("the group is not listed");
        });
        suite.check("delete", () -> {
            suite.admin.deleteTopics(Collections.singleton(name)).all().get(20, TimeUnit.SECONDS);
            Suite.eventually("it is gone",
                () -> !suite.admin.listTopics().names().get(20, TimeUnit.SECONDS).contains(name));
        });
    }

    private static TopicDescription describe(Suite suite, String name) throws Exception {
        return suite.admin.describeTopics(Collections.singleton(name)).allTopicNames().get(20, TimeUnit.SECONDS)
            .get(name);
    }
}
