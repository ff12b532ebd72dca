// Who is held back: Apache Kafka's ClientIdQuotaTest, UserQuotaTest, UserClientIdQuotaTest (with their BaseQuotaTest), ControllerMutationQuotaTest and
// ClientQuotasRequestTest. Whether a client had to wait is what its own metrics say.

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.quota.ClientQuotaFilterComponent;

final class Limits {
    private static final String TOPIC = "limits";
    private static final double LITTLE = 10_000, MUCH = 1e9;

    /** An entity by its types and names; no name is the default. */
    private static ClientQuotaEntity entity(String... parts) {
        Map<String, String> all = new HashMap<>();
        for (int at = 0; at < parts.length; at += 2) all.put(parts[at], parts[at + 1]);
        return new ClientQuotaEntity(all);
    }

    private static Object set(ClientQuotaEntity entity, String key, Double value) throws Exception {
        Object done = Cases.get(Cases.root.alterClientQuotas(
            List.of(new ClientQuotaAlteration(entity, List.of(new ClientQuotaAlteration.Op(key, value))))).all());
        Thread.sleep(50);
        return done;
    }

    private static void told(String name, java.util.concurrent.Callable<?> action) {
        Cases.told("limits", name, action);
    }

    private static String waited(Map<?, ? extends Metric> metrics, String name) {
        boolean waited = metrics.values().stream().filter(metric -> metric.metricName().name().equals(name))
            .anyMatch(metric -> metric.metricValue() instanceof Double ms && ms > 0);
        return waited ? "had to wait" : "did not wait";
    }

    /** Alice writes 30 kB as a program of this name. */
    private static String produce(String client) throws Exception {
        Properties p = Cases.as(Cases.login, "PLAIN", "alice", "alice-secret");
        try (KafkaProducer<String, String> producer = Cases.producer(p, "client.id", client, "delivery.timeout.ms", "30000", "request.timeout.ms", "20000")) {
            for (int n = 0; n < 10; n++) producer.send(new ProducerRecord<>(TOPIC, 0, null, "x".repeat(3_000))).get();
            return waited(producer.metrics(), "produce-throttle-time-max");
        }
    }

    /** She reads as much, and not much at once. */
    private static String consume(String client) {
        Properties p = Cases.as(Cases.login, "PLAIN", "alice", "alice-secret");
        try (KafkaConsumer<String, String> consumer = Cases.consumer(p, "client.id", client, "max.partition.fetch.bytes", "4000", "fetch.max.bytes", "4000")) {
            Cases.readFrom(consumer, TOPIC);
            for (int n = 1; n < 10; n++) Cases.read(consumer);
            return waited(consumer.metrics(), "fetch-throttle-time-max");
        }
    }

    static void all() throws Exception {
        Cases.topics(TOPIC);
        Rights.only("T:*:ALL", "C:ALL");
        for (String[] who : new String[][] {{"client-id", "app"}, {"user", "alice"}, {"user", "alice", "client-id", "app"}}) {
            ClientQuotaEntity own = entity(who);
            String whose = String.join(" ", who);
            told("without a quota of " + whose, () -> produce("app"));
            set(own, "producer_byte_rate", LITTLE);
            told("a quota of " + whose + " for who writes", () -> produce("app"));
            told("and not for who reads", () -> consume("app"));
            set(own, "producer_byte_rate", null);
            set(own, "consumer_byte_rate", LITTLE);
            told("a quota of " + whose + " for who reads", () -> consume("app"));
            set(own, "consumer_byte_rate", null);
            told("the quota of " + whose + " is gone", () -> produce("app") + ", " + consume("app"));
        }
        order();
        mutations();
        requests();
    }

    /** The quota that says most about the client holds, and no other. */
    private static void order() throws Exception {
        String[][] levels = {
            {"client-id", null}, {"client-id", "app"}, {"user", null}, {"user", null, "client-id", null}, {"user", null, "client-id", "app"},
            {"user", "alice"}, {"user", "alice", "client-id", null}, {"user", "alice", "client-id", "app"},
        };
        double rate = LITTLE;
        for (String[] level : levels) {
            set(entity(level), "producer_byte_rate", rate);
            String name = String.join(" ", java.util.Arrays.stream(level).map(part -> part == null ? "default" : part).toList());
            told("then " + name + (rate == MUCH ? " much" : " little"), () -> produce("app"));
            rate = rate == LITTLE ? MUCH : LITTLE;
        }
        for (String[] level : levels) set(entity(level), "producer_byte_rate", null);
    }

    private static void mutations() throws Exception {
        Properties p = Cases.with(Cases.as(Cases.login, "PLAIN", "alice", "alice-secret"), "client.id", "maker");
        set(entity("user", "alice"), "controller_mutation_rate", 0.1);
        try (Admin admin = Admin.create(p)) {
            told("many partitions at once, though it is more than may be", () ->
                Cases.get(admin.createTopics(List.of(new NewTopic("many", 50, (short) 1))).all()));
            Map<String, NewPartitions> more = Map.of("many", NewPartitions.increaseTo(51));
            var once = new org.apache.kafka.clients.admin.CreateTopicsOptions().retryOnQuotaViolation(false);
            told("and one more topic", () -> Cases.get(admin.createTopics(List.of(new NewTopic("one", 1, (short) 1)), once).all()));
            told("one more partition", () -> Cases.get(admin.createPartitions(more,
                new org.apache.kafka.clients.admin.CreatePartitionsOptions().retryOnQuotaViolation(false)).all()));
            told("and a topic that goes", () -> Cases.get(admin.deleteTopics(List.of("many"),
                new org.apache.kafka.clients.admin.DeleteTopicsOptions().retryOnQuotaViolation(false)).all()));
            set(entity("user", "alice"), "controller_mutation_rate", null);
            told("without the quota it goes", () -> Cases.get(admin.deleteTopics(List.of("many")).all()));
        }
    }

    private static void requests() throws Exception {
        told("a quota of nothing", () -> set(entity("user", "alice"), "producer_byte_rate", 0.0));
        told("a quota of a broken byte", () -> set(entity("user", "alice"), "producer_byte_rate", 10.5));
        told("a key that there is not", () -> set(entity("user", "alice"), "nothing", 1.0));
        told("a key of addresses for a user", () -> set(entity("user", "alice"), "connection_creation_rate", 1.0));
        told("a type that there is not", () -> set(entity("planet", "earth"), "producer_byte_rate", 1.0));
        told("an address and a user", () -> set(entity("ip", "127.0.0.1", "user", "alice"), "connection_creation_rate", 1.0));
        told("an address that is none", () -> set(entity("ip", "not an address"), "connection_creation_rate", 1.0));
        told("a quota that goes and was not there", () -> set(entity("user", "nobody"), "producer_byte_rate", null));
        set(entity("user", "a b%"), "producer_byte_rate", 7.0);
        set(entity("user", "a b%", "client-id", null), "producer_byte_rate", 8.0);
        for (ClientQuotaFilter filter : List.of(
            ClientQuotaFilter.contains(List.of(ClientQuotaFilterComponent.ofEntity("user", "a b%"))),
            ClientQuotaFilter.containsOnly(List.of(ClientQuotaFilterComponent.ofEntity("user", "a b%"))),
            ClientQuotaFilter.contains(List.of(ClientQuotaFilterComponent.ofDefaultEntity("client-id"))),
            ClientQuotaFilter.containsOnly(List.of(ClientQuotaFilterComponent.ofEntityType("user"), ClientQuotaFilterComponent.ofEntityType("client-id"))),
            ClientQuotaFilter.contains(List.of(ClientQuotaFilterComponent.ofEntityType("planet")))))
            told("described by " + filter, () -> Cases.get(Cases.root.describeClientQuotas(filter).entities()).entrySet());
    }
}
