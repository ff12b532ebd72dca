// Share groups (KIP-932), asked for over the wire, so that the same is sent to every broker at the same times.
//
//   java -cp CLASSES:JARS Shares BOOTSTRAP script             every rule that writes records, one after the other
//   java -cp CLASSES:JARS Shares BOOTSTRAP cases              what members are given of transactions, of old records, of a topic made anew
//
// `script` prints what each request was answered, and `name ID WORD` for ids that another broker would have made differently.

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Shares {
    private static Uuid topic;

    public static void main(String[] args) throws Exception {
        if (args[1].equals("cases")) {
            cases(args[0]);
        } else {
            script(args[0]);
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    // ---- what members are given

    private static void cases(String bootstrap) throws Exception {
        Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        for (String name : List.of("isolated", "recent", "anew")) admin.createTopics(List.of(new NewTopic(name, 1, (short) 1))).all().get();
        configure(admin, "isolated", "share.isolation.level", "read_committed");
        configure(admin, "isolated", "share.auto.offset.reset", "earliest");
        configure(admin, "recent", "share.auto.offset.reset", "by_duration:PT1H");
        configure(admin, "anew", "share.auto.offset.reset", "earliest");

        var careful = producer(Map.of("bootstrap.servers", bootstrap, "transactional.id", "x"));
        careful.initTransactions();
        for (String value : List.of("a", "aborted", "c", "d")) {
            careful.beginTransaction();
            careful.send(new ProducerRecord<>("isolated", value)).get();
            if (value.equals("aborted")) careful.abortTransaction();
            else if (!value.equals("d")) careful.commitTransaction();
        }
        var plain = producer(Map.of("bootstrap.servers", bootstrap));
        plain.send(new ProducerRecord<>("recent", 0, System.currentTimeMillis() - 7_200_000, null, "old")).get();
        plain.send(new ProducerRecord<>("recent", "new")).get();
        plain.send(new ProducerRecord<>("anew", "first")).get();

        var isolated = consumer(bootstrap, "isolated");
        System.out.println("read_committed " + until(isolated, "c"));
        careful.commitTransaction();
        System.out.println("then " + until(isolated, "d"));
        System.out.println("by_duration " + until(consumer(bootstrap, "recent"), "new"));
        var anew = consumer(bootstrap, "anew");
        System.out.println("before " + until(anew, "first"));
        admin.deleteTopics(List.of("anew")).all().get();
        admin.createTopics(List.of(new NewTopic("anew", 1, (short) 1))).all().get();
        producer(Map.of("bootstrap.servers", bootstrap)).send(new ProducerRecord<>("anew", "second")).get();
        System.out.println("made anew " + until(anew, "second"));
    }

    private static KafkaProducer<String, String> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    /** The only member of the group that has the name of its topic. */
    private static KafkaShareConsumer<String, String> consumer(String bootstrap, String name) {
        var consumer = new KafkaShareConsumer<>(Map.<String, Object>of("bootstrap.servers", bootstrap, "group.id", name),
            new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        return consumer;
    }

    /** What it is given up to this value, and in a moment after it. */
    private static List<String> until(KafkaShareConsumer<String, String> consumer, String last) {
        List<String> values = new ArrayList<>();
        while (!values.contains(last)) consumer.poll(Duration.ofMillis(200)).forEach(it -> values.add(it.value()));
        consumer.poll(Duration.ofMillis(500)).forEach(it -> values.add(it.value()));
        return values;
    }

    // ---- the script

    /** First and last offset, and what is reported of them. */
    private record Ack(long first, long last, byte... types) { }

    private static Ack ack(long first, long last, int... types) {
        byte[] bytes = new byte[types.length];
        for (int i = 0; i < types.length; i++) bytes[i] = (byte) types[i];
        return new Ack(first, last, bytes);
    }

    private static List<Byte> boxed(byte[] types) {
        List<Byte> all = new ArrayList<>();
        for (byte type : types) all.add(type);
        return all;
    }

    private static void script(String bootstrap) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            var made = admin.createTopics(List.of(new NewTopic("t", 1, (short) 1)));
            topic = made.topicId("t").get();
            Line.name(topic, "id-of-t");
            configure(admin, "g", "share.auto.offset.reset", "earliest");
            write(bootstrap, 6);
            write(bootstrap, 4);
            // Share sessions hang on connections.
            Line one = new Line(bootstrap);
            Line two = new Line(bootstrap);
            members(one);
            sessions(one, two);
            kinds(one, two);
            locks(one, two);
            write(bootstrap, 5);
            limits(one, two);
            end(admin, one, two);
        }
    }

    private static void configure(Admin admin, String group, String key, String value) throws Exception {
        var op = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        Map<ConfigResource, Collection<AlterConfigOp>> all = Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), List.of(op));
        admin.incrementalAlterConfigs(all).all().get();
    }

    /** One batch of so many records. */
    private static void write(String bootstrap, int count) throws Exception {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("linger.ms", "1000");
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < count; i++) producer.send(new ProducerRecord<>("t", "value " + i));
            producer.flush();
        }
    }

    private static int beat(Line line, String group, String member, int epoch, String... names) throws Exception {
        ShareGroupHeartbeatRequestData data = new ShareGroupHeartbeatRequestData().setGroupId(group).setMemberId(member)
            .setMemberEpoch(epoch).setSubscribedTopicNames(names.length == 0 ? null : List.of(names));
        ShareGroupHeartbeatResponse response = line.ask(new ShareGroupHeartbeatRequest(data, (short) 1));
        var reply = response.data();
        Map<String, Object> assigned = new TreeMap<>();
        if (reply.assignment() != null)
            reply.assignment().topicPartitions().forEach(it -> assigned.put(it.topicId().toString(), it.partitions()));
        if (reply.errorCode() != 14 && reply.errorCode() != 15 && reply.errorCode() != 16)
            System.out.println("heartbeat " + group + " " + member + " " + epoch + " -> " + (reply.errorCode() != 0
                ? "error " + reply.errorCode() : reply.memberId() + " " + reply.memberEpoch() + " " + reply.heartbeatIntervalMs() + " "
                    + (reply.assignment() == null ? "-" : assigned)));
        return reply.errorCode() == 0 ? reply.memberEpoch() : -reply.errorCode();
    }

    private static void members(Line line) throws Exception {
        int epoch = -15;
        while (epoch == -14 || epoch == -15 || epoch == -16) {
            FindCoordinatorResponse found = line.ask(new FindCoordinatorRequest.Builder(new FindCoordinatorRequestData()
                .setKeyType((byte) 0).setCoordinatorKeys(List.of("g"))).build((short) 6));
            epoch = found.data().coordinators().get(0).errorCode() != 0 ? -15 : beat(line, "g", "m1", 0, "t");
            if (epoch < 0) Thread.sleep(100);
        }
        // The share coordinator's topic is made meanwhile.
        Thread.sleep(8_000);
        epoch = beat(line, "g", "m1", epoch);
        beat(line, "g", "m1", epoch);
        beat(line, "g", "m1", epoch + 5);
        beat(line, "g", "nobody", 3);
        beat(line, "nothing", "m1", 3);
        beat(line, "g", "m1", -2);
        beat(line, "g", "", 0, "t");
        beat(line, "g", "m2", 0);
        beat(line, "g", "m2", 0, "t");
        Thread.sleep(1_200);
        beat(line, "g", "m1", epoch);
    }

    private static void fetch(Line line, String member, int epoch, int records, int mode, Ack... acks) throws Exception {
        var batches = new ArrayList<ShareFetchRequestData.AcknowledgementBatch>();
        for (Ack it : acks) batches.add(new ShareFetchRequestData.AcknowledgementBatch().setFirstOffset(it.first())
            .setLastOffset(it.last()).setAcknowledgeTypes(boxed(it.types())));
        var partitions = new ShareFetchRequestData.FetchPartitionCollection();
        partitions.add(new ShareFetchRequestData.FetchPartition().setPartitionIndex(0).setAcknowledgementBatches(batches));
        var topics = new ShareFetchRequestData.FetchTopicCollection();
        if (epoch == 0 || acks.length > 0) topics.add(new ShareFetchRequestData.FetchTopic().setTopicId(topic).setPartitions(partitions));
        ShareFetchResponse response = line.ask(new ShareFetchRequest(new ShareFetchRequestData().setGroupId("g").setMemberId(member)
            .setShareSessionEpoch(epoch).setMaxWaitMs(700).setMinBytes(1).setMaxBytes(1 << 20).setMaxRecords(records)
            .setBatchSize(records).setShareAcquireMode((byte) mode).setTopics(topics), (short) 2));
        var answer = new StringBuilder("fetch " + member + " " + epoch + " -> " + response.data().errorCode());
        response.data().responses().forEach(it -> it.partitions().forEach(data -> {
            answer.append(" [").append(data.errorCode()).append(" ").append(data.acknowledgeErrorCode());
            data.acquiredRecords().forEach(range -> answer.append(" ").append(range.firstOffset()).append("-")
                .append(range.lastOffset()).append("x").append(range.deliveryCount()));
            answer.append("]");
        }));
        System.out.println(answer);
    }

    private static void acknowledge(Line line, String member, int epoch, boolean renews, Ack... acks) throws Exception {
        var batches = new ArrayList<ShareAcknowledgeRequestData.AcknowledgementBatch>();
        for (Ack it : acks) batches.add(new ShareAcknowledgeRequestData.AcknowledgementBatch().setFirstOffset(it.first())
            .setLastOffset(it.last()).setAcknowledgeTypes(boxed(it.types())));
        var partitions = new ShareAcknowledgeRequestData.AcknowledgePartitionCollection();
        partitions.add(new ShareAcknowledgeRequestData.AcknowledgePartition().setPartitionIndex(0).setAcknowledgementBatches(batches));
        var topics = new ShareAcknowledgeRequestData.AcknowledgeTopicCollection();
        if (acks.length > 0) topics.add(new ShareAcknowledgeRequestData.AcknowledgeTopic().setTopicId(topic).setPartitions(partitions));
        ShareAcknowledgeResponse response = line.ask(new ShareAcknowledgeRequest(new ShareAcknowledgeRequestData().setGroupId("g")
            .setMemberId(member).setShareSessionEpoch(epoch).setIsRenewAck(renews).setTopics(topics), (short) 2));
        var answer = new StringBuilder("acknowledge " + member + " " + epoch + " -> " + response.data().errorCode());
        response.data().responses().forEach(it -> it.partitions().forEach(data -> answer.append(" [").append(data.errorCode()).append("]")));
        System.out.println(answer);
    }

    private static void sessions(Line one, Line two) throws Exception {
        fetch(one, "m1", 1, 100, 0);
        fetch(one, "m1", 0, 100, 0, ack(0, 0, 1));
        acknowledge(one, "m1", 0, false, ack(0, 0, 1));
        // The partition's state is read first, which an answer does not wait for.
        fetch(one, "m1", 0, 3, 0);
        fetch(one, "m1", 7, 100, 0);
        fetch(two, "m2", 0, 100, 0);
    }

    /** Ten records in two batches; `m1` has the first six, `m2` the others. */
    private static void kinds(Line one, Line two) throws Exception {
        fetch(one, "m1", 1, 100, 0, ack(0, 1, 1), ack(2, 2, 2), ack(3, 3, 3));
        acknowledge(one, "m1", 2, false, ack(0, 1, 1));
        acknowledge(one, "m1", 3, false, ack(4, 4, 1), ack(6, 6, 1));
        acknowledge(one, "m1", 4, false, ack(4, 4, 1), ack(40, 41, 1));
        acknowledge(one, "m1", 5, false, ack(4, 4, 7));
        acknowledge(one, "m1", 6, false, ack(4, 5, 1, 1, 1));
        acknowledge(one, "m1", 7, false, ack(5, 5, 1), ack(4, 4, 1));
        acknowledge(one, "m1", 8, false, ack(2, 2, 4));
        acknowledge(one, "m1", 9, true, ack(2, 2, 4));
        acknowledge(one, "m1", 10, false, ack(2, 2, 1), ack(4, 5, 1, 2));
        acknowledge(two, "m2", 1, false, ack(6, 8, 0, 1, 2));
        fetch(two, "m2", 2, 100, 0);
        acknowledge(two, "m2", 3, false, ack(5, 5, 1), ack(8, 9, 1));
    }

    /** What is held for too long is for others; so is what a member had whose connection is gone. */
    private static void locks(Line one, Line two) throws Exception {
        write(one.socket.getInetAddress().getHostAddress() + ":" + one.socket.getPort(), 2);
        fetch(one, "m1", 11, 1, 1);
        Thread.sleep(6_600);
        acknowledge(one, "m1", 12, false, ack(10, 10, 1));
        fetch(two, "m2", 4, 100, 0);
        acknowledge(two, "m2", 5, false, ack(10, 11, 2));
        fetch(one, "m1", 13, 100, 0);
        acknowledge(one, "m1", -1, false, ack(10, 10, 1));
        fetch(two, "m2", 6, 100, 0);
        acknowledge(two, "m2", 7, false, ack(11, 11, 1));
    }

    /** A record that nobody can process is given up. */
    private static void limits(Line one, Line two) throws Exception {
        fetch(one, "m1", 0, 100, 0);
        acknowledge(one, "m1", 1, false, ack(12, 16, 2));
        for (int epoch = 2; epoch < 10; epoch += 2) {
            fetch(one, "m1", epoch, 100, 0);
            acknowledge(one, "m1", epoch + 1, false, ack(12, 12, 2));
        }
        fetch(one, "m1", 10, 100, 0);
        acknowledge(one, "m1", 11, false, ack(13, 16, 1));
    }

    private static void end(Admin admin, Line one, Line two) throws Exception {
        beat(one, "g", "m1", -1);
        beat(two, "g", "m2", -1);
        acknowledge(one, "m1", -1, false);
        acknowledge(two, "m2", -1, false);
        Thread.sleep(500);
        var request = new AlterShareGroupOffsetsRequestData().setGroupId("g");
        request.topics().add(new AlterShareGroupOffsetsRequestData.AlterShareGroupOffsetsRequestTopic().setTopicName("t")
            .setPartitions(List.of(new AlterShareGroupOffsetsRequestData.AlterShareGroupOffsetsRequestPartition()
                .setPartitionIndex(0).setStartOffset(3))));
        AlterShareGroupOffsetsResponse altered = one.ask(new AlterShareGroupOffsetsRequest.Builder(request).build((short) 0));
        altered.data().responses().forEach(it -> it.partitions().forEach(data -> System.out.println("alter -> " + data.errorCode())));
        for (String group : List.of("g", "nothing")) {
            String outcome = "deleted";
            try {
                admin.deleteShareGroups(List.of(group)).all().get();
            } catch (Exception e) {
                outcome = e.getCause().getClass().getSimpleName();
            }
            System.out.println("delete " + group + " -> " + outcome);
        }
    }
}
