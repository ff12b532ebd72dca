// Groups of the consumer protocol (KIP-848), asked for over the wire, so that the same is sent to every broker at the same times.
//
//   java -cp CLASSES:JARS Groups BOOTSTRAP script             every rule that writes records, one after the other
//
// `script` prints what each request was answered, and `name ID WORD` for ids that another broker would have made differently.

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor.Assignment;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor.Subscription;
import org.apache.kafka.clients.consumer.internals.ConsumerProtocol;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.requests.*;

public class Groups {
    private static final Map<String, Uuid> topics = new TreeMap<>();
    private static Line line;

    public static void main(String[] args) throws Exception {
        script(args[0]);
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    // ---- the script

    private static void script(String bootstrap) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            for (Map.Entry<String, Integer> topic : new TreeMap<>(Map.of("t", 4, "u", 2, "v", 1)).entrySet()) {
                var made = admin.createTopics(List.of(new NewTopic(topic.getKey(), topic.getValue(), (short) 1)));
                topics.put(topic.getKey(), made.topicId(topic.getKey()).get());
                Line.name(topics.get(topic.getKey()), "id-of-" + topic.getKey());
            }
            line = new Line(bootstrap);
            coordinator();
            epochs();
            statics();
            expressions();
            offsets();
            conversion();
            vanishing(admin);
            end(admin);
        }
    }

    /** Until the coordinator is there. */
    private static void coordinator() throws Exception {
        for (int i = 0; i < 200; i++) {
            FindCoordinatorResponse found = line.ask(new FindCoordinatorRequest.Builder(new FindCoordinatorRequestData()
                .setKeyType((byte) 0).setCoordinatorKeys(List.of("g"))).build((short) 4));
            OffsetFetchResponse fetched = found.data().coordinators().get(0).errorCode() != 0 ? null : line.ask(
                OffsetFetchRequest.Builder.forTopicNames(new OffsetFetchRequestData().setGroups(List.of(
                    new OffsetFetchRequestData.OffsetFetchRequestGroup().setGroupId("g").setTopics(null))), false).build((short) 9));
            if (fetched != null && fetched.data().groups().get(0).errorCode() == 0) return;
            Thread.sleep(100);
        }
        throw new IllegalStateException("no coordinator");
    }

    /** A heartbeat under construction. */
    private static final class Beat {
        private final ConsumerGroupHeartbeatRequestData data = new ConsumerGroupHeartbeatRequestData();

        Beat(String group, String member, int epoch) {
            data.setGroupId(group).setMemberId(member).setMemberEpoch(epoch).setRebalanceTimeoutMs(-1)
                .setSubscribedTopicNames(null).setTopicPartitions(null);
        }

        static Beat join(String group, String member, String... topics) {
            Beat beat = new Beat(group, member, 0);
            beat.data.setRebalanceTimeoutMs(60_000).setTopicPartitions(List.of()).setSubscribedTopicNames(List.of(topics));
            return beat;
        }

        Beat of(String instance) {
            data.setInstanceId(instance);
            return this;
        }

        Beat by(String assignor) {
            data.setServerAssignor(assignor);
            return this;
        }

        Beat matching(String expression) {
            data.setSubscribedTopicRegex(expression);
            return this;
        }

        Beat reading(String... names) {
            data.setSubscribedTopicNames(List.of(names));
            return this;
        }

        Beat owning(String topic, Integer... partitions) {
            List<ConsumerGroupHeartbeatRequestData.TopicPartitions> all = new ArrayList<>();
            if (data.topicPartitions() != null) all.addAll(data.topicPartitions());
            if (partitions.length > 0) all.add(new ConsumerGroupHeartbeatRequestData.TopicPartitions()
                .setTopicId(topics.get(topic)).setPartitions(List.of(partitions)));
            data.setTopicPartitions(all);
            return this;
        }

        /** Sends it, prints the answer, and gives the epoch. */
        int send() throws Exception {
            ConsumerGroupHeartbeatResponse response = line.ask(new ConsumerGroupHeartbeatRequest(data, (short) 1));
            ConsumerGroupHeartbeatResponseData reply = response.data();
            Map<String, Object> assigned = new TreeMap<>();
            if (reply.assignment() != null)
                reply.assignment().topicPartitions().forEach(it -> assigned.put(nameOf(it.topicId()), it.partitions()));
            System.out.println("heartbeat " + data.groupId() + " " + data.memberId() + " " + data.memberEpoch() + " -> "
                + (reply.errorCode() != 0 ? "error " + reply.errorCode() : reply.memberId() + " " + reply.memberEpoch() + " "
                    + reply.heartbeatIntervalMs() + " " + (reply.assignment() == null ? "-" : assigned)));
            return reply.memberEpoch();
        }
    }

    private static String nameOf(Uuid id) {
        return topics.entrySet().stream().filter(it -> it.getValue().equals(id)).map(Map.Entry::getKey).findAny().orElse("?");
    }

    /** Longer than the shortest time between two assignments. */
    private static void pause() throws Exception {
        Thread.sleep(1_200);
    }

    private static void epochs() throws Exception {
        Beat.join("g", "m1", "t").send();
        Beat.join("g", "m2", "t").send();
        pause();
        new Beat("g", "m2", 2).send();
        new Beat("g", "m2", 3).send();
        new Beat("g", "m2", 3).send();
        new Beat("g", "m1", 2).send();
        new Beat("g", "m1", 2).send();
        new Beat("g", "m1", 2).owning("t", 0, 1).send();
        new Beat("g", "m2", 3).send();
        new Beat("g", "m2", 3).owning("t", 2, 3).send();
        new Beat("g", "m2", 7).send();
        new Beat("g", "m2", 2).send();
        new Beat("g", "m2", 2).owning("t", 2, 3).send();
        new Beat("g", "nobody", 3).send();
        new Beat("nothing", "m1", 3).send();
        new Beat("g", "m1", -3).send();
        Beat.join("g", "m3", "t").by("sticky").send();
        // Another subscription, another assignor, nothing at all.
        pause();
        new Beat("g", "m1", 3).reading("t", "u").by("range").send();
        new Beat("g", "m1", 4).reading("u").send();
        new Beat("g", "m1", 4).owning("u", 0, 1).send();
        pause();
        new Beat("g", "m1", 4).owning("u", 0, 1).send();
        new Beat("g", "m2", 3).send();
        new Beat("g", "m1", -1).send();
        pause();
        new Beat("g", "m2", 5).send();
    }

    private static void statics() throws Exception {
        Beat.join("s", "s1", "u").of("i").send();
        Beat.join("s", "s2", "u").of("i").send();
        new Beat("s", "s2", 2).of("i").send();
        new Beat("s", "s1", 2).of("j").send();
        new Beat("s", "s1", -2).send();
        new Beat("s", "s1", -2).of("i").send();
        Beat.join("s", "s2", "u").of("i").send();
        new Beat("s", "s1", 2).of("i").send();
        new Beat("s", "s2", -1).of("i").send();
    }

    private static void expressions() throws Exception {
        Beat.join("r", "r1").matching("[tu]").send();
        Thread.sleep(500);
        new Beat("r", "r1", 1).send();
        Beat.join("r", "r2").matching("[tu]").send();
        Beat.join("r", "r3").matching("(").send();
        new Beat("r", "r2", -1).send();
        new Beat("r", "r1", 2).matching("").reading("v").send();
        new Beat("r", "r1", -1).send();
    }

    // ---- offsets

    private static void commit(String group, String member, int epoch, int version, String topic, int partition, long offset)
            throws Exception {
        OffsetCommitRequestData data = new OffsetCommitRequestData().setGroupId(group).setMemberId(member)
            .setGenerationIdOrMemberEpoch(epoch).setTopics(List.of(new OffsetCommitRequestData.OffsetCommitRequestTopic()
                .setName(topic).setTopicId(topics.get(topic)).setPartitions(List.of(
                    new OffsetCommitRequestData.OffsetCommitRequestPartition().setPartitionIndex(partition)
                        .setCommittedOffset(offset).setCommittedMetadata("")))));
        var builder = version >= 10 ? OffsetCommitRequest.Builder.forTopicIdsOrNames(data) : OffsetCommitRequest.Builder.forTopicNames(data);
        OffsetCommitResponse response = line.ask(builder.build((short) version));
        System.out.println("commit " + group + " " + member + " " + epoch + " " + topic + "-" + partition + " -> "
            + response.data().topics().get(0).partitions().get(0).errorCode());
    }

    private static void fetch(String group, String member, int epoch) throws Exception {
        OffsetFetchResponse response = line.ask(OffsetFetchRequest.Builder.forTopicNames(new OffsetFetchRequestData().setGroups(List.of(
            new OffsetFetchRequestData.OffsetFetchRequestGroup().setGroupId(group).setMemberId(member).setMemberEpoch(epoch)
                .setTopics(null))), false).build((short) 9));
        var reply = response.data().groups().get(0);
        Map<String, Long> offsets = new TreeMap<>();
        reply.topics().forEach(topic -> topic.partitions().forEach(it ->
            offsets.put(topic.name() + "-" + it.partitionIndex(), it.committedOffset())));
        System.out.println("offsets " + group + " " + member + " " + epoch + " -> " + reply.errorCode() + " " + offsets);
    }

    private static void offsets() throws Exception {
        int epoch = Beat.join("o", "o1", "t").send();
        commit("o", "o1", epoch, 9, "t", 0, 5);
        commit("o", "o1", epoch, 10, "t", 1, 6);
        commit("o", "o1", epoch + 1, 9, "t", 0, 7);
        commit("o", "o1", epoch - 1, 9, "t", 0, 7);
        commit("o", "o1", epoch, 8, "t", 0, 7);
        commit("o", "", -1, 9, "t", 0, 7);
        commit("o", "nobody", epoch, 9, "t", 0, 7);
        commit("nothing", "o1", epoch, 9, "t", 0, 7);
        // A member that is behind may commit what it has had since then.
        Beat.join("o", "o2", "u").send();
        pause();
        int later = new Beat("o", "o1", epoch).send();
        commit("o", "o1", epoch, 9, "t", 2, 8);
        commit("o", "o1", epoch, 9, "u", 0, 9);
        fetch("o", null, -1);
        fetch("o", "o1", later);
        fetch("o", "o1", later - 1);
        fetch("o", "nobody", later);
        new Beat("o", "o1", -1).send();
        new Beat("o", "o2", -1).send();
        commit("o", "", -1, 9, "t", 0, 11);
    }

    // ---- classic members

    private static String classicId = "";

    private static int joinClassic(String group, String topic, Integer... owned) throws Exception {
        List<TopicPartition> partitions = new ArrayList<>();
        for (int partition : owned) partitions.add(new TopicPartition(topic, partition));
        ByteBuffer metadata = ConsumerProtocol.serializeSubscription(new Subscription(List.of(topic), null, partitions));
        byte[] bytes = new byte[metadata.remaining()];
        metadata.get(bytes);
        while (true) {
            var protocols = new JoinGroupRequestData.JoinGroupRequestProtocolCollection();
            protocols.add(new JoinGroupRequestData.JoinGroupRequestProtocol().setName("range").setMetadata(bytes));
            JoinGroupResponse response = line.ask(new JoinGroupRequest(new JoinGroupRequestData().setGroupId(group)
                .setMemberId(classicId).setSessionTimeoutMs(45_000).setRebalanceTimeoutMs(60_000).setProtocolType("consumer")
                .setProtocols(protocols), (short) 9));
            var reply = response.data();
            if (reply.errorCode() == 79) {
                classicId = reply.memberId();
                Line.name(classicId, "classic-member-of-" + group);
                continue;
            }
            System.out.println("join " + group + " -> " + reply.errorCode() + " generation " + reply.generationId() + " "
                + reply.protocolType() + " " + reply.protocolName() + " leads " + reply.leader().equals(classicId) + " "
                + reply.members().size());
            return reply.generationId();
        }
    }

    private static void syncClassic(String group, int generation, Integer... assigned) throws Exception {
        var request = new SyncGroupRequestData().setGroupId(group).setMemberId(classicId).setGenerationId(generation)
            .setProtocolType("consumer").setProtocolName("range");
        if (assigned.length > 0) {
            List<TopicPartition> partitions = new ArrayList<>();
            for (int partition : assigned) partitions.add(new TopicPartition("t", partition));
            ByteBuffer bytes = ConsumerProtocol.serializeAssignment(new Assignment(partitions));
            byte[] all = new byte[bytes.remaining()];
            bytes.get(all);
            request.setAssignments(List.of(new SyncGroupRequestData.SyncGroupRequestAssignment().setMemberId(classicId)
                .setAssignment(all)));
        }
        SyncGroupResponse response = line.ask(new SyncGroupRequest(request, (short) 5));
        var reply = response.data();
        System.out.println("sync " + group + " " + generation + " -> " + reply.errorCode() + " " + (reply.errorCode() != 0 ? ""
            : ConsumerProtocol.deserializeAssignment(ByteBuffer.wrap(reply.assignment())).partitions()));
    }

    private static void beatClassic(String group, int generation) throws Exception {
        HeartbeatResponse response = line.ask(new HeartbeatRequest.Builder(new HeartbeatRequestData().setGroupId(group)
            .setMemberId(classicId).setGenerationId(generation)).build((short) 4));
        System.out.println("classic heartbeat " + group + " " + generation + " -> " + response.data().errorCode());
    }

    /** A classic group gets a member of the other protocol, and loses it again. */
    private static void conversion() throws Exception {
        int generation = joinClassic("c", "t");
        syncClassic("c", generation, 0, 1, 2, 3);
        Beat.join("c", "n1", "t").send();
        beatClassic("c", generation);
        pause();
        int epoch = new Beat("c", "n1", generation + 1).send();
        beatClassic("c", generation);
        generation = joinClassic("c", "t", 0, 1, 2, 3);
        syncClassic("c", generation);
        beatClassic("c", generation);
        generation = joinClassic("c", "t", 0, 1);
        syncClassic("c", generation);
        beatClassic("c", generation);
        new Beat("c", "n1", epoch).send();
        commit("c", classicId, generation, 8, "t", 0, 3);
        commit("c", classicId, generation + 1, 8, "t", 0, 3);
        new Beat("c", "n1", -1).send();
        beatClassic("c", epoch);
        generation = joinClassic("c", "t", 0, 1);
        syncClassic("c", generation, 0, 1, 2, 3);
        beatClassic("c", generation);
        LeaveGroupResponse left = line.ask(new LeaveGroupRequest.Builder("c", List.of(
            new LeaveGroupRequestData.MemberIdentity().setMemberId(classicId))).build((short) 5));
        System.out.println("leave c -> " + left.data().members().get(0).errorCode());
        // An empty group changes its protocol under every policy.
        Beat.join("c", "n2", "u").send();
        new Beat("c", "n2", -1).send();
        classicId = "";
        generation = joinClassic("c", "u");
    }

    /** A topic is deleted under a member that has its partition. */
    private static void vanishing(Admin admin) throws Exception {
        int epoch = Beat.join("d", "d1", "u", "v").send();
        admin.deleteTopics(List.of("v")).all().get();
        pause();
        new Beat("d", "d1", epoch).send();
        epoch = new Beat("d", "d1", epoch).owning("u", 0, 1).send();
        new Beat("d", "d1", epoch).send();
        new Beat("d", "d1", -1).send();
    }

    private static void end(Admin admin) throws Exception {
        for (String group : List.of("g", "s", "o", "nothing")) {
            String outcome = "deleted";
            try {
                admin.deleteConsumerGroups(List.of(group)).all().get();
            } catch (Exception e) {
                outcome = e.getCause().getClass().getSimpleName();
            }
            System.out.println("delete " + group + " -> " + outcome);
        }
    }
}
