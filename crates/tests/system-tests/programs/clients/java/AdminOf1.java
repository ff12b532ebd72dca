// The admin client's calls of 1.0; `all()` of the topics' descriptions is gone in 4.0.

import java.util.Collections;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.TopicDescription;

@SuppressWarnings("deprecation")
public class AdminOf1 implements Suite.Section {
    @Override
    public void run(Suite suite) {
        String name = suite.topic("admin1");
        suite.check("describe", () -> {
            suite.create("admin1", 3);
            Suite.eventually("three partitions", () -> describe(suite, name).partitions().size() == 3);
            Suite.expect(describe(suite, name).partitions().get(0).leader().port() > 0, "a leader");
            Suite.expect(suite.admin.describeCluster().nodes().get(20, TimeUnit.SECONDS).size() == Suite.COPIES, "every node");
            Suite.expect(suite.admin.describeCluster().clusterId().get().length() == 22, "the cluster's id");
        });
        suite.check("partitions", () -> {
            suite.admin.createPartitions(Collections.singletonMap(name, NewPartitions.increaseTo(5)))
                .all().get(20, TimeUnit.SECONDS);
            Suite.eventually("five partitions", () -> describe(suite, name).partitions().size() == 5);
        });
        suite.check("delete", () -> {
            suite.admin.deleteTopics(Collections.singleton(name)).all().get(20, TimeUnit.SECONDS);
            Suite.eventually("it is gone", () -> {
                Set<String> names = suite.admin.listTopics().names().get(20, TimeUnit.SECONDS);
                return !names.contains(name) && names.contains(suite.topic("group"));
            });
        });
    }

    private static TopicDescription describe(Suite suite, String name) throws Exception {
        return suite.admin.describeTopics(Collections.singleton(name)).all().get(20, TimeUnit.SECONDS).get(name);
    }
}
