// Streams groups (KIP-1071), asked for over the wire, so that the same is sent to every broker at the same times.
//
//   java -cp CLASSES:JARS Streams BOOTSTRAP script            every rule that writes records, one after the other
//   java -cp CLASSES:JARS Streams BOOTSTRAP count STATE_DIRECTORY
//
// `script` prints what each request was answered, and `name ID WORD` for ids that another broker would have made differently.
// `count` is Kafka Streams: it counts the words of the topic `lines` exactly once, until standard input ends, and writes `WORD=COUNT`
// into the topic `counts` for each word that it comes across. It prints `promoted CHANGELOG` when it is active for what it had a copy of.

import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.processor.StandbyUpdateListener;
import org.apache.kafka.streams.processor.TaskId;

public class Streams {
    private static Line line;
    private static Admin admin;

    public static void main(String[] args) throws Exception {
        if (args[1].equals("count")) {
            count(args[0], args[2], args[3]);
        } else {
            script(args[0]);
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    private static void count(String bootstrap, String directory, String timeoutMs) throws Exception {
        var ended = Line.inputEnded();
        Properties p = new Properties();
        p.put("application.id", "words");
        p.put("bootstrap.servers", bootstrap);
        p.put("state.dir", directory);
        p.put("group.protocol", "streams");
        p.put("processing.guarantee", "exactly_once_v2");
        // Each count is written, and soon; what a killed member leaves open does not hold the others up for long.
        p.put("statestore.cache.max.bytes", "0");
        p.put("commit.interval.ms", "200");
        p.put("producer.transaction.timeout.ms", timeoutMs);
        p.put("consumer.auto.offset.reset", "earliest");
        p.put("default.key.serde", Serdes.StringSerde.class.getName());
        p.put("default.value.serde", Serdes.StringSerde.class.getName());
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("lines").flatMapValues(text -> Arrays.asList(text.split(":")))
            .groupBy((key, word) -> word).count().toStream()
            .map((word, count) -> KeyValue.pair(word, word + "=" + count)).to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), p);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        streams.setStandbyUpdateListener(new StandbyUpdateListener() {
            @Override
            public void onUpdateStart(TopicPartition changelog, String store, long offset) {}

            @Override
            public void onBatchLoaded(TopicPartition changelog, String store, TaskId task, long last, long size, long end) {}

            @Override
            public void onUpdateSuspended(TopicPartition changelog, String store, long offset, long end, SuspendReason why) {
                if (why == SuspendReason.PROMOTED) System.out.println("promoted " + changelog);
            }
        });
        streams.start();
        while (!ended.get()) Thread.sleep(50);
        streams.close(Duration.ofSeconds(60));
    }

    // ---- the script

    private static void script(String bootstrap) throws Exception {
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        Line.name(admin.createTopics(List.of(new NewTopic("in", 3, (short) 1))).topicId("in").get(), "id-of-in");
        line = new Line(bootstrap);
        coordinator();
        refused();
        members();
        offsets();
        instances();
        copies();
        end();
    }

    /** Until the coordinator is there. */
    private static void coordinator() throws Exception {
        for (int i = 0; i < 200; i++) {
            FindCoordinatorResponse found = line.ask(new FindCoordinatorRequest.Builder(new FindCoordinatorRequestData()
                .setKeyType((byte) 0).setCoordinatorKeys(List.of("g"))).build((short) 4));
            if (found.data().coordinators().get(0).errorCode() == 0 && new Beat("g", "m", 5).ask().errorCode() == 69) return;
            Thread.sleep(100);
        }
        throw new IllegalStateException("no coordinator");
    }

    private static TopicInfo topic(String name) {
        return new TopicInfo().setName(name).setTopicConfigs(List.of(
            new StreamsGroupHeartbeatRequestData.KeyValue().setKey("segment.bytes").setValue("2097152")));
    }

    /** Reads `in`, and counts by another key. */
    private static Topology counting() {
        Subtopology first = new Subtopology().setSubtopologyId("0").setSourceTopics(List.of("in"))
            .setRepartitionSinkTopics(List.of("g-by-repartition"));
        Subtopology second = new Subtopology().setSubtopologyId("1").setRepartitionSourceTopics(List.of(topic("g-by-repartition")))
            .setStateChangelogTopics(List.of(topic("g-count-changelog")));
        return new Topology().setEpoch(0).setSubtopologies(List.of(first, second));
    }

    /** A heartbeat under construction. */
    private static final class Beat {
        /** What members were told last of their tasks. */
        private static final Map<String, StreamsGroupHeartbeatResponseData> TOLD = new HashMap<>();
        private static final Map<String, Integer> EPOCHS = new HashMap<>();
        private final StreamsGroupHeartbeatRequestData data = new StreamsGroupHeartbeatRequestData();
        private int version;

        Beat(String group, String member, int epoch) {
            data.setGroupId(group).setMemberId(member).setMemberEpoch(epoch).setEndpointInformationEpoch(0);
        }

        static Beat join(String member) {
            // Where two processes have as much to do, the order of Java's hash table decides: short ids lie there as they are numbered.
            Beat beat = new Beat("g", member, 0).owning().of(counting());
            beat.data.setRebalanceTimeoutMs(60_000).setProcessId(member).setClientTags(List.of())
                .setEndpointInformationEpoch(-1);
            return beat;
        }

        /** The next one of a member that is there. */
        static Beat next(String member) {
            return new Beat("g", member, EPOCHS.get(member));
        }

        /** It has done what it was told. */
        Beat obeying() {
            var told = TOLD.get(data.memberId());
            data.setActiveTasks(owned(told.activeTasks())).setStandbyTasks(owned(told.standbyTasks()));
            data.setWarmupTasks(owned(told.warmupTasks()));
            return this;
        }

        private static List<TaskIds> owned(List<StreamsGroupHeartbeatResponseData.TaskIds> tasks) {
            return tasks.stream().map(it -> new TaskIds().setSubtopologyId(it.subtopologyId())
                .setPartitions(it.partitions())).toList();
        }

        Beat of(Topology topology) {
            data.setTopology(topology);
            return this;
        }

        /** Active tasks: `0:1,2`. */
        Beat owning(String... tasks) {
            data.setActiveTasks(Arrays.stream(tasks).map(it -> new TaskIds().setSubtopologyId(it.split(":")[0])
                .setPartitions(Arrays.stream(it.split(":")[1].split(",")).map(Integer::valueOf).toList())).toList());
            data.setStandbyTasks(List.of()).setWarmupTasks(List.of());
            return this;
        }

        Beat at(String host) {
            data.setUserEndpoint(new Endpoint().setHost(host).setPort(80));
            return this;
        }

        Beat like(String instance) {
            data.setInstanceId(instance);
            return this;
        }

        Beat in(String process) {
            data.setProcessId(process);
            return this;
        }

        /** How far it is with the state of a task, and how far it could be. */
        Beat at(int partition, long offset, long end) {
            data.setTaskOffsets(List.of(new TaskOffset().setSubtopologyId("1").setPartition(partition).setOffset(offset)));
            data.setTaskEndOffsets(List.of(new TaskOffset().setSubtopologyId("1").setPartition(partition).setOffset(end)));
            return this;
        }

        /** As clients of 4.4 say it. */
        Beat newer() {
            version = 1;
            return this;
        }

        Beat stopping() {
            data.setShutdownApplication(true);
            return this;
        }

        StreamsGroupHeartbeatResponseData ask() throws Exception {
            StreamsGroupHeartbeatResponse response = line.ask(new StreamsGroupHeartbeatRequest(data, (short) version));
            return response.data();
        }

        /** Sends it, prints the answer, and gives the epoch. */
        int send() throws Exception {
            var reply = ask();
            String shown = reply.errorCode() != 0 ? "error " + reply.errorCode() : reply.memberEpoch() + " " + reply.heartbeatIntervalMs()
                + " " + reply.taskOffsetIntervalMs() + " " + reply.acceptableRecoveryLag()
                + " status " + reply.status().stream().map(StreamsGroupHeartbeatResponseData.Status::statusCode).toList()
                + " active " + tasks(reply.activeTasks()) + " standby " + tasks(reply.standbyTasks()) + " warm-up "
                + tasks(reply.warmupTasks()) + " endpoints " + reply.endpointInformationEpoch() + " " + endpoints(reply);
            System.out.println("heartbeat " + data.groupId() + " " + data.memberId() + " " + data.memberEpoch() + " -> " + shown);
            if (reply.errorCode() == 0) EPOCHS.put(data.memberId(), reply.memberEpoch());
            if (reply.activeTasks() != null) TOLD.put(data.memberId(), reply);
            return reply.memberEpoch();
        }
    }

    private static Object tasks(List<StreamsGroupHeartbeatResponseData.TaskIds> tasks) {
        return tasks == null ? "-" : tasks.stream().collect(Collectors.toMap(
            StreamsGroupHeartbeatResponseData.TaskIds::subtopologyId, StreamsGroupHeartbeatResponseData.TaskIds::partitions,
            (one, other) -> one, TreeMap::new));
    }

    private static Object endpoints(StreamsGroupHeartbeatResponseData reply) {
        return reply.partitionsByUserEndpoint() == null ? "-" : reply.partitionsByUserEndpoint().stream().map(it ->
            it.userEndpoint().host() + it.activePartitions().stream().collect(Collectors.toMap(
                StreamsGroupHeartbeatResponseData.TopicPartition::topic, StreamsGroupHeartbeatResponseData.TopicPartition::partitions,
                (one, other) -> one, TreeMap::new))).sorted().toList();
    }

    private static void refused() throws Exception {
        new Beat("g", "m", 0).send();
        new Beat("g", "m", -1).send();
        new Beat("g", "m", -2).send();
        new Beat("g", "m", -3).send();
        Beat.join("m").like(" ").send();
        Beat.join(" ").send();
        Beat.join("m").of(null).send();
        Beat.join("m").owning("0:1").send();
        Topology sized = counting();
        sized.subtopologies().get(1).stateChangelogTopics().get(0).setPartitions(3);
        Beat.join("m").of(sized).send();
        Topology internal = counting();
        internal.subtopologies().get(0).setSourceTopics(List.of("__consumer_offsets"));
        Beat.join("m").of(internal).send();
        Topology unwritten = counting();
        unwritten.subtopologies().get(0).setRepartitionSinkTopics(List.of());
        Beat.join("m").of(unwritten).send();
    }

    /** Longer than the shortest time between two assignments. */
    private static void pause() throws Exception {
        Thread.sleep(1_100);
    }

    private static void members() throws Exception {
        Beat.join("m1").send();
        // Until the coordinator has made the topics, and heard of them.
        while (new Beat("g", "m1", 1).ask().status().stream().anyMatch(it -> it.statusCode() == 3)) Thread.sleep(50);
        new Beat("g", "m1", 1).send();
        new Beat("g", "m1", 1).send();
        Thread.sleep(3_000);
        new Beat("g", "m1", 1).send();
        new Beat("g", "m1", 3).send();
        new Beat("g", "m1", 7).send();
        new Beat("g", "m1", 1).send();
        new Beat("g", "m1", 3).owning("0:7").send();
        new Beat("g", "nobody", 3).send();
        Topology other = counting();
        other.subtopologies().get(0).setRepartitionSinkTopics(List.of("g-by-repartition", "g-too"));
        Beat.join("m2").of(other).send();
        // Half of the tasks for each, as soon as the first has given them up; the third comes too soon after the second.
        pause();
        Beat.join("m2").at("here").send();
        Beat.join("m3").send();
        new Beat("g", "m3", -1).send();
        pause();
        new Beat("g", "m2", 4).send();
        new Beat("g", "m1", 3).send();
        new Beat("g", "m1", 3).send();
        new Beat("g", "m1", 3).owning("0:0,1", "1:0").send();
        new Beat("g", "m2", 6).send();
        new Beat("g", "m2", 6).send();
        new Beat("g", "m1", 6).send();
    }

    private static void commit(String member, int epoch, int version, String topic, int partition) throws Exception {
        OffsetCommitRequestData data = new OffsetCommitRequestData().setGroupId("g").setMemberId(member)
            .setGenerationIdOrMemberEpoch(epoch).setTopics(List.of(new OffsetCommitRequestData.OffsetCommitRequestTopic()
                .setName(topic).setPartitions(List.of(new OffsetCommitRequestData.OffsetCommitRequestPartition()
                    .setPartitionIndex(partition).setCommittedOffset(5).setCommittedMetadata("")))));
        OffsetCommitResponse response = line.ask(OffsetCommitRequest.Builder.forTopicNames(data).build((short) version));
        System.out.println("commit " + member + " " + epoch + " " + topic + "-" + partition + " -> "
            + response.data().topics().get(0).partitions().get(0).errorCode());
    }

    private static void offsets() throws Exception {
        commit("m1", 6, 9, "in", 0);
        commit("m1", 6, 8, "in", 0);
        commit("m1", 7, 9, "in", 0);
        // Who is behind may commit what it has had since then.
        commit("m1", 3, 9, "in", 0);
        commit("m1", 3, 9, "in", 2);
        commit("m2", 4, 9, "g-by-repartition", 1);
        commit("nobody", 6, 9, "in", 0);
        commit("", -1, 9, "in", 0);
    }

    /** Every member gives up what it is to give up, and has what it is to have. */
    private static void settle(String... members) throws Exception {
        pause();
        for (int i = 0; i < 2; i++) {
            for (String member : members) {
                Beat.next(member).send();
                Beat.next(member).obeying().send();
            }
        }
    }

    /** A static member comes back under another id while the others stay as they are; then it leaves for good. */
    private static void instances() throws Exception {
        pause();
        Beat.join("m4").like("i").send();
        settle("m1", "m2", "m4");
        Beat.join("m5").like("i").send();
        Beat.next("m4").like("other").send();
        new Beat("g", "m5", 7).like("i").send();
        new Beat("g", "m4", -2).like("i").send();
        new Beat("g", "m4", 7).like("i").send();
        Beat.join("m5").like("i").in("m4").send();
        Beat.next("m1").send();
        Beat.next("m5").like("i").obeying().send();
        new Beat("g", "m4", 7).like("i").send();
        new Beat("g", "m5", -1).like("i").send();
        settle("m1", "m2");
    }

    private static void set(String key, String value) throws Exception {
        var op = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "g"), List.of(op))).all().get();
        Thread.sleep(300);
    }

    private static void copies() throws Exception {
        set("streams.num.standby.replicas", "1");
        settle("m1", "m2");
        set("streams.rack.aware.assignment.tags", "zone,cluster");
        settle("m1", "m2");
        Beat.next("m1").newer().at(0, 5, 7).send();
        Beat.next("m2").stopping().send();
        Beat.next("m1").newer().send();
        StreamsGroupDescribeResponse described = line.ask(new StreamsGroupDescribeRequest.Builder(
            new StreamsGroupDescribeRequestData().setGroupIds(List.of("g", "nothing"))).build((short) 0));
        for (var group : described.data().groups()) {
            group.members().sort((one, other) -> one.memberId().compareTo(other.memberId()));
            System.out.println("describe " + group);
        }
        // Who is left has the state of all tasks, and takes them over at once.
        new Beat("g", "m2", -1).send();
        settle("m1");
    }

    private static void end() throws Exception {
        delete("g");
        new Beat("g", "m1", -1).send();
        delete("g");
        delete("nothing");
    }

    private static void delete(String group) {
        String outcome = "deleted";
        try {
            admin.deleteStreamsGroups(List.of(group)).all().get();
        } catch (Exception e) {
            outcome = e.getCause().getClass().getSimpleName();
        }
        System.out.println("delete " + group + " -> " + outcome);
    }
}
