// Members of every group type, for the tool tests. They have fixed names and send requests only on command,
// so that a group does not change while tools describe it. Their connections last as long as the shared JVM.
//
//   Roster BOOTSTRAP GROUP join KIND MEMBER TOPIC,... [INSTANCE]   KIND is classic, consumer, share or streams
//   Roster BOOTSTRAP GROUP settle COUNT                            heartbeats until so many partitions or tasks are held, some by each
//   Roster BOOTSTRAP GROUP commit MEMBER TOPIC PARTITION OFFSET
//   Roster BOOTSTRAP GROUP tell MEMBER                             describes its topology, if the broker has asked for that
//   Roster BOOTSTRAP GROUP leave                                   all of them

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor.Assignment;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor.Subscription;
import org.apache.kafka.clients.consumer.internals.ConsumerProtocol;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.message.JoinGroupRequestData.*;
import org.apache.kafka.common.message.OffsetCommitRequestData.*;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.*;
import org.apache.kafka.common.message.StreamsGroupTopologyDescriptionUpdateRequestData.*;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.utils.Utils;

public class Roster {
    private static final int PATIENCE_MS = 1_800_000;
    private static final Map<String, List<Member>> GROUPS = new ConcurrentHashMap<>();

    public static void main(String[] args) throws Exception {
        List<Member> members = GROUPS.computeIfAbsent(args[0] + " " + args[1], key -> new ArrayList<>());
        Callable<Member> named = () -> members.stream().filter(it -> it.name.equals(args[3])).findAny().orElseThrow();
        switch (args[2]) {
            case "join" -> members.add(join(args));
            case "settle" -> until(() -> settled(members, Integer.parseInt(args[3])));
            case "commit" -> named.call().commit(args[4], Integer.parseInt(args[5]), Long.parseLong(args[6]));
            case "tell" -> ((Streams) named.call()).tell();
            case "leave" -> {
                for (Member member : members) member.leave();
                members.clear();
            }
            default -> throw new IllegalArgumentException(args[2]);
        }
    }

    private static Member join(String[] args) throws Exception {
        Member member = switch (args[3]) {
            case "classic" -> new Classic();
            case "consumer" -> new Consumer();
            case "share" -> new Share();
            case "streams" -> new Streams();
            default -> throw new IllegalArgumentException(args[3]);
        };
        member.line = new Line(args[0]);
        member.group = args[1];
        member.id = member.name = args[4];
        member.topics = List.of(args[5].split(","));
        member.instance = args.length > 6 ? args[6] : null;
        var find = new FindCoordinatorRequestData().setCoordinatorKeys(List.of(member.group));
        until(() -> {
            FindCoordinatorResponse found = member.line.ask(new FindCoordinatorRequest.Builder(find).build((short) 4));
            return found.data().coordinators().get(0).errorCode() == 0 && member.beat();
        });
        return member;
    }

    /** Whether a round of heartbeats leaves all as they were, with all that there is to hold. */
    private static boolean settled(List<Member> members, int count) throws Exception {
        boolean still = true;
        for (Member member : members) {
            List<Integer> before = List.of(member.epoch, member.held);
            still &= member.beat() && member.held > 0 && before.equals(List.of(member.epoch, member.held));
        }
        return still && members.stream().mapToInt(it -> it.held).sum() == count;
    }

    private static void until(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) Thread.sleep(50);
    }

    /** False where the coordinator is not ready yet. */
    private static boolean done(short code) {
        if (code >= Errors.COORDINATOR_LOAD_IN_PROGRESS.code() && code <= Errors.NOT_COORDINATOR.code()) return false;
        Errors.forCode(code).maybeThrow();
        return true;
    }

    private abstract static class Member {
        Line line;
        String group, name, id, instance;
        List<String> topics;
        int epoch, held;

        /** Joins, or says that it has what it was told last. */
        abstract boolean beat() throws Exception;

        void leave() throws Exception {
            epoch = -1;
            beat();
        }

        void commit(String topic, int partition, long offset) throws Exception {
            var at = new OffsetCommitRequestPartition().setPartitionIndex(partition).setCommittedOffset(offset).setCommittedLeaderEpoch(0);
            var data = new OffsetCommitRequestData().setGroupId(group).setMemberId(id).setGenerationIdOrMemberEpoch(epoch)
                .setTopics(List.of(new OffsetCommitRequestTopic().setName(topic).setPartitions(List.of(at))));
            OffsetCommitResponse reply = line.ask(OffsetCommitRequest.Builder.forTopicNames(data).build((short) 9));
            Errors.forCode(reply.data().topics().get(0).partitions().get(0).errorCode()).maybeThrow();
        }
    }

    /** As the leader of a classic group it takes the first partition of each topic. */
    private static final class Classic extends Member {
        @Override
        boolean beat() throws Exception {
            var range = new JoinGroupRequestProtocol().setName("range")
                .setMetadata(Utils.toArray(ConsumerProtocol.serializeSubscription(new Subscription(topics))));
            var join = new JoinGroupRequestData().setGroupId(group).setMemberId(epoch == 0 ? "" : id).setProtocolType("consumer")
                .setSessionTimeoutMs(PATIENCE_MS).setRebalanceTimeoutMs(PATIENCE_MS)
                .setProtocols(new JoinGroupRequestProtocolCollection(List.of(range).iterator()));
            JoinGroupResponse joined = line.ask(new JoinGroupRequest(join, (short) 3));
            if (!done(joined.data().errorCode())) return false;
            id = joined.data().memberId();
            epoch = joined.data().generationId();
            var sync = new SyncGroupRequestData().setGroupId(group).setMemberId(id).setGenerationId(epoch);
            if (id.equals(joined.data().leader())) {
                var first = new Assignment(topics.stream().map(topic -> new TopicPartition(topic, 0)).toList());
                sync.assignments().add(new SyncGroupRequestData.SyncGroupRequestAssignment().setMemberId(id)
                    .setAssignment(Utils.toArray(ConsumerProtocol.serializeAssignment(first))));
            }
            SyncGroupResponse synced = line.ask(new SyncGroupRequest(sync, (short) 2));
            if (synced.error() == Errors.REBALANCE_IN_PROGRESS) return true;
            synced.error().maybeThrow();
            held = ConsumerProtocol.deserializeAssignment(ByteBuffer.wrap(synced.data().assignment())).partitions().size();
            return true;
        }

        @Override
        void leave() throws Exception {
            var self = new LeaveGroupRequestData.MemberIdentity().setMemberId(id);
            LeaveGroupResponse left = line.ask(new LeaveGroupRequest.Builder(group, List.of(self)).build((short) 3));
            left.error().maybeThrow();
        }
    }

    private static final class Consumer extends Member {
        private List<ConsumerGroupHeartbeatRequestData.TopicPartitions> owned = List.of();

        @Override
        boolean beat() throws Exception {
            var data = new ConsumerGroupHeartbeatRequestData().setGroupId(group).setMemberId(id).setMemberEpoch(epoch)
                .setInstanceId(instance).setRebalanceTimeoutMs(PATIENCE_MS).setSubscribedTopicNames(topics)
                .setServerAssignor("range").setTopicPartitions(owned);
            var reply = line.<ConsumerGroupHeartbeatResponse>ask(new ConsumerGroupHeartbeatRequest(data, (short) 1)).data();
            if (!done(reply.errorCode())) return false;
            epoch = reply.memberEpoch();
            if (reply.assignment() != null) {
                owned = reply.assignment().topicPartitions().stream().map(it -> new ConsumerGroupHeartbeatRequestData.TopicPartitions()
                    .setTopicId(it.topicId()).setPartitions(it.partitions())).toList();
            }
            held = owned.stream().mapToInt(it -> it.partitions().size()).sum();
            return true;
        }
    }

    private static final class Share extends Member {
        @Override
        boolean beat() throws Exception {
            var data = new ShareGroupHeartbeatRequestData().setGroupId(group).setMemberId(id).setMemberEpoch(epoch)
                .setSubscribedTopicNames(topics);
            var reply = line.<ShareGroupHeartbeatResponse>ask(new ShareGroupHeartbeatRequest(data, (short) 1)).data();
            if (!done(reply.errorCode())) return false;
            epoch = reply.memberEpoch();
            if (reply.assignment() != null) held = reply.assignment().topicPartitions().stream().mapToInt(it -> it.partitions().size()).sum();
            return true;
        }
    }

    /** Reads its topics, and counts by another key: `GROUP-by-repartition`, `GROUP-count-changelog`. */
    private static final class Streams extends Member {
        private List<TaskIds> active = List.of(), standby = List.of();
        private boolean isAsked;

        @Override
        boolean beat() throws Exception {
            var data = new StreamsGroupHeartbeatRequestData().setGroupId(group).setMemberId(id).setMemberEpoch(epoch)
                .setActiveTasks(active).setStandbyTasks(standby).setWarmupTasks(List.of());
            if (epoch == 0) {
                var first = new Subtopology().setSubtopologyId("0").setSourceTopics(topics)
                    .setRepartitionSinkTopics(List.of(group + "-by-repartition"));
                var second = new Subtopology().setSubtopologyId("1")
                    .setRepartitionSourceTopics(List.of(new TopicInfo().setName(group + "-by-repartition")))
                    .setStateChangelogTopics(List.of(new TopicInfo().setName(group + "-count-changelog")));
                data.setTopology(new Topology().setSubtopologies(List.of(first, second))).setRebalanceTimeoutMs(PATIENCE_MS)
                    .setProcessId(id).setClientTags(List.of());
            }
            var reply = line.<StreamsGroupHeartbeatResponse>ask(new StreamsGroupHeartbeatRequest(data, (short) 1)).data();
            if (!done(reply.errorCode())) return false;
            epoch = reply.memberEpoch();
            isAsked |= reply.topologyDescriptionRequired();
            if (reply.activeTasks() != null) {
                active = owned(reply.activeTasks());
                standby = owned(reply.standbyTasks());
            }
            held = active.stream().mapToInt(it -> it.partitions().size()).sum();
            return true;
        }

        private static List<TaskIds> owned(List<StreamsGroupHeartbeatResponseData.TaskIds> tasks) {
            return tasks.stream().map(it -> new TaskIds().setSubtopologyId(it.subtopologyId()).setPartitions(it.partitions())).toList();
        }

        void tell() throws Exception {
            if (!isAsked) return;
            List<String> between = List.of(group + "-by-repartition");
            var first = new TopologyDescriptionSubtopology().setSubtopologyId("0").setNodes(List.of(
                node(1, "read", "write", "filter").setSourceTopics(topics), node(2, "filter", "write"),
                node(3, "write").setSinkTopic(between.get(0))));
            var second = new TopologyDescriptionSubtopology().setSubtopologyId("1").setNodes(List.of(
                node(1, "again", "count").setSourceTopics(between), node(2, "count").setStores(List.of("count", "before"))));
            var global = new TopologyDescriptionGlobalStore().setSource(node(1, "rates", "keep").setSourceTopics(List.of("rates")))
                .setProcessor(node(2, "keep").setStores(List.of("rates")));
            var data = new StreamsGroupTopologyDescriptionUpdateRequestData().setGroupId(group).setMemberId(id).setTopologyDescription(
                new TopologyDescription().setSubtopologies(List.of(first, second)).setGlobalStores(List.of(global)));
            StreamsGroupTopologyDescriptionUpdateResponse reply = line.ask(new StreamsGroupTopologyDescriptionUpdateRequest(data, (short) 0));
            Errors.forCode(reply.data().errorCode()).maybeThrow();
        }

        private static TopologyDescriptionNode node(int type, String name, String... successors) {
            return new TopologyDescriptionNode().setNodeType((byte) type).setName(name).setSuccessors(List.of(successors));
        }
    }
}
