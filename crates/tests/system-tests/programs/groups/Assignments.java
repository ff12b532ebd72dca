// What Apache Kafka's assignors give to groups that a seed draws: `crates/internal/groups/src/consumer/assignor/apache.txt`.
//
//   java -cp CLASSES:JARS Assignments
//
// A line is a group: the assignor, `TOPIC:PARTITIONS` for each topic, and behind a bar for each member what it subscribes to, what it
// had, and what it gets.

import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.group.Group;
import org.apache.kafka.coordinator.group.api.assignor.*;
import org.apache.kafka.coordinator.group.assignor.*;
import org.apache.kafka.coordinator.group.modern.*;

public class Assignments {
    private static final Random random = new Random(848);

    private static String show(Map<Uuid, Set<Integer>> partitions) {
        StringBuilder text = new StringBuilder();
        for (var of : new TreeMap<>(partitions).entrySet()) {
            StringJoiner numbers = new StringJoiner(",", of.getKey().getLeastSignificantBits() + ":", "");
            new TreeSet<>(of.getValue()).forEach(it -> numbers.add(it.toString()));
            if (!of.getValue().isEmpty()) text.append(text.isEmpty() ? "" : " ").append(numbers);
        }
        return text.isEmpty() ? "-" : text.toString();
    }

    public static void main(String[] args) {
        for (int sequence = 0; sequence < 30; sequence++) {
            boolean alike = sequence % 3 == 0;
            PartitionAssignor assignor = sequence % 5 == 4 ? new RangeAssignor() : new UniformAssignor();
            TreeMap<Uuid, Integer> counts = new TreeMap<>();
            for (int topic = 1; topic <= 1 + random.nextInt(3); topic++) counts.put(new Uuid(0, topic), 1 + random.nextInt(7));
            TreeMap<String, Set<Uuid>> members = new TreeMap<>();
            Map<String, Map<Uuid, Set<Integer>>> had = new HashMap<>();
            for (int step = 0; step < 6; step++) {
                if (members.size() > 1 && random.nextInt(3) == 0) {
                    String gone = new ArrayList<>(members.keySet()).get(random.nextInt(members.size()));
                    members.remove(gone);
                    had.remove(gone);
                } else {
                    Set<Uuid> wanted = new TreeSet<>(counts.keySet());
                    if (!alike) wanted.removeIf(it -> random.nextInt(3) == 0);
                    if (wanted.isEmpty()) wanted.add(counts.firstKey());
                    members.put("m" + random.nextInt(9), wanted);
                }
                if (random.nextInt(4) == 0) counts.merge(counts.firstKey(), 1, Integer::sum);
                Set<Uuid> read = new TreeSet<>();
                members.values().forEach(read::addAll);
                TreeMap<String, MemberSubscriptionAndAssignmentImpl> spec = new TreeMap<>();
                Map<Uuid, Map<Integer, String>> inverted = new HashMap<>();
                members.forEach((member, wanted) -> {
                    Map<Uuid, Set<Integer>> old = had.getOrDefault(member, Map.of());
                    old.forEach((topic, partitions) -> partitions.forEach(it ->
                        inverted.computeIfAbsent(topic, __ -> new HashMap<>()).put(it, member)));
                    spec.put(member, new MemberSubscriptionAndAssignmentImpl(Optional.empty(), Optional.empty(), wanted,
                        new Assignment(Collections.unmodifiableMap(new TreeMap<>(old)))));
                });
                boolean same = new HashSet<>(members.values()).size() == 1;
                GroupAssignment assigned = assignor.assign(new GroupSpecImpl(spec,
                    same ? SubscriptionType.HOMOGENEOUS : SubscriptionType.HETEROGENEOUS, inverted), new SubscribedTopicDescriber() {
                        public int numPartitions(Uuid topic) {
                            return counts.getOrDefault(topic, -1);
                        }

                        public Set<String> racksForPartition(Uuid topic, int partition) {
                            return Set.of();
                        }
                    });
                StringBuilder line = new StringBuilder(assignor.name());
                counts.forEach((topic, count) -> line.append(' ').append(topic.getLeastSignificantBits()).append(':').append(count));
                members.forEach((member, wanted) -> {
                    StringJoiner topics = new StringJoiner(" ");
                    wanted.forEach(it -> topics.add("" + it.getLeastSignificantBits()));
                    Map<Uuid, Set<Integer>> now = assigned.members().containsKey(member)
                        ? assigned.members().get(member).partitions() : Map.of();
                    line.append(" | ").append(member).append("; ").append(topics).append("; ")
                        .append(show(had.getOrDefault(member, Map.of()))).append("; ").append(show(now));
                    Map<Uuid, Set<Integer>> kept = new HashMap<>();
                    now.forEach((topic, partitions) -> kept.put(topic, new TreeSet<>(partitions)));
                    had.put(member, kept);
                });
                System.out.println(line);
            }
        }
    }
}
