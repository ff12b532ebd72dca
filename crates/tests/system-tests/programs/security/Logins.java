// Who comes in, and what those hear who do not: Apache Kafka's SaslClientsWithInvalidCredentialsTest, ClientAuthenticationFailureTest,
// MultipleListenersWithDefaultJaasContextTest and AlterUserScramCredentialsRequestTest.

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialAlteration;
import org.apache.kafka.clients.admin.UserScramCredentialDeletion;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;

final class Logins {
    private static final String TOPIC = "logins";

    static void all() throws Exception {
        Cases.topics(TOPIC);
        Rights.only("T:logins:ALL", "G:*:ALL", "C:IDEMPOTENT_WRITE");
        wrongAndThenRight();
        mechanisms();
        users();
    }

    private static void told(String name, java.util.concurrent.Callable<?> action) {
        Cases.told("logins", name, action);
    }

    private static UserScramCredentialAlteration scram(String user, ScramMechanism mechanism, int iterations) {
        return new UserScramCredentialUpsertion(user, new ScramCredentialInfo(mechanism, iterations), user + "-secret");
    }

    private static void make(String user, ScramMechanism mechanism) throws Exception {
        Cases.get(Cases.root.alterUserScramCredentials(List.of(scram(user, mechanism, 4096))).all());
        Cases.until(() -> Cases.root.describeUserScramCredentials(List.of(user)).description(user).get().credentialInfos()
            .stream().anyMatch(info -> info.mechanism() == mechanism));
        Thread.sleep(50);
    }

    /** Clients that were refused work on once their user is there: nothing has to be made anew. */
    private static void wrongAndThenRight() throws Exception {
        Properties early = Cases.as(Cases.login, "SCRAM-SHA-256", "alice", "alice-secret");
        KafkaProducer<String, String> producer = Cases.producer(early);
        KafkaProducer<String, String> plain = Cases.producer(early, "enable.idempotence", "false");
        KafkaConsumer<String, String> member = Cases.consumer(early, "group.id", "g");
        KafkaConsumer<String, String> modern = Cases.consumer(early, "group.id", "m", "group.protocol", "consumer");
        KafkaConsumer<String, String> alone = Cases.consumer(early);
        member.subscribe(List.of(TOPIC));
        modern.subscribe(List.of(TOPIC));
        alone.assign(List.of(new TopicPartition(TOPIC, 0)));
        Admin admin = Admin.create(early);
        told("a producer whose user is not there", () -> Cases.write(producer, TOPIC));
        told("one without idempotence", () -> Cases.write(plain, TOPIC));
        told("a transactional producer", () -> {
            try (KafkaProducer<String, String> transactional = Cases.producer(early, "transactional.id", "x")) {
                transactional.initTransactions();
                return "begun";
            }
        });
        told("a member of a group", () -> member.poll(Duration.ofSeconds(6)).count());
        told("a member of a group of the consumer protocol", () -> modern.poll(Duration.ofSeconds(6)).count());
        told("a consumer with partitions of its own", () -> alone.poll(Duration.ofSeconds(6)).count());
        told("an administrator", () -> Cases.get(admin.listTopics().names()));
        make("alice", ScramMechanism.SCRAM_SHA_256);
        told("the producer once its user is there", () -> Cases.soon(() -> Cases.write(producer, TOPIC)));
        told("the one without idempotence then", () -> Cases.soon(() -> Cases.write(plain, TOPIC)));
        told("the member then", () -> Cases.soon(() -> Cases.read(member)));
        told("the member of the consumer protocol then", () -> Cases.soon(() -> Cases.read(modern)));
        told("the consumer with partitions of its own then", () -> Cases.soon(() -> Cases.read(alone)));
        told("the administrator then", () -> Cases.soon(() -> Cases.get(admin.listTopics().names()).contains(TOPIC)));
        producer.close();
        plain.close();
        member.close();
        modern.close();
        alone.close();
        admin.close();
    }

    /** Every mechanism of every listener, and what counts at one listener alone. */
    private static void mechanisms() throws Exception {
        make("alice", ScramMechanism.SCRAM_SHA_512);
        for (String at : List.of("login", "other")) {
            String address = at.equals("login") ? Cases.login : Cases.other;
            for (String[] way : new String[][] {
                {"PLAIN", "alice-secret"}, {"PLAIN", "other-secret"}, {"SCRAM-SHA-256", "alice-secret"},
                {"SCRAM-SHA-512", "alice-secret"}, {"SCRAM-SHA-512", "other-secret"}, {"SCRAM-SHA-256", ""},
            }) {
                Properties p = Cases.as(address, way[0], "alice", way[1]);
                told(way[0] + " at " + at + " with '" + way[1] + "'", () -> Cases.write(p, TOPIC) + " and "
                    + Cases.readFrom(Cases.consumer(p), TOPIC));
            }
        }
        told("no login where one is asked for", () -> Cases.write(Cases.settings(Cases.login), TOPIC));
        told("a login where none is", () -> Cases.write(Cases.as(Cases.open, "PLAIN", "alice", "alice-secret"), TOPIC));
    }

    private static void users() throws Exception {
        Admin root = Cases.root;
        told("a user with too few iterations", () -> Cases.get(root.alterUserScramCredentials(
            List.of(scram("bob", ScramMechanism.SCRAM_SHA_256, 4095))).all()));
        told("with too many", () -> Cases.get(root.alterUserScramCredentials(
            List.of(scram("bob", ScramMechanism.SCRAM_SHA_256, 16385))).all()));
        told("without a name", () -> Cases.get(root.alterUserScramCredentials(
            List.of(new UserScramCredentialUpsertion("", new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), "x"))).all()));
        told("twice in one request", () -> Cases.get(root.alterUserScramCredentials(List.of(
            scram("bob", ScramMechanism.SCRAM_SHA_256, 4096), scram("bob", ScramMechanism.SCRAM_SHA_512, 4096))).all()));
        told("one that is deleted and was not there", () -> Cases.get(root.alterUserScramCredentials(
            List.of(new UserScramCredentialDeletion("bob", ScramMechanism.SCRAM_SHA_256))).all()));
        told("one that is described and was not there", () -> Cases.get(root.describeUserScramCredentials(
            List.of("bob")).description("bob")));
        told("described twice", () -> Cases.get(root.describeUserScramCredentials(List.of("alice", "alice")).description("alice")));
        told("a user is gone at once for who comes next", () -> {
            Cases.get(root.alterUserScramCredentials(
                List.of(new UserScramCredentialDeletion("alice", ScramMechanism.SCRAM_SHA_512))).all());
            Thread.sleep(200);
            return Cases.write(Cases.as(Cases.login, "SCRAM-SHA-512", "alice", "alice-secret"), TOPIC);
        });
    }
}
