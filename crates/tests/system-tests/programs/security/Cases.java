// What clients meet at a node that asks who they are: one line for each case, `case GROUP: NAME | OUTCOME`. The cases are those of
// Apache Kafka's integration tests, which the groups name. Sent to two nodes, the lines must be the same.
//
//   java -cp CLASSES:JARS Cases PLAIN LOGIN,OTHER cases
//
// PLAIN is a listener where everybody is a super user; LOGIN and OTHER know a user alice each, with different passwords.

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Cases {
    static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule";
    static final String SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule";
    /** The addresses of the three listeners. */
    static String open, login, other;
    /** Who may do everything. */
    static Admin root;

    public static void main(String[] args) throws Exception {
        open = args[0];
        login = args[1].split(",")[0];
        other = args[1].split(",")[1];
        root = Admin.create(Map.of("bootstrap.servers", open));
        Logins.all();
        Rights.all();
        Limits.all();
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    /** A client's settings: short patience, so that what is refused in silence does not hold the others up. */
    static Properties settings(String address) {
        Properties p = new Properties();
        p.put("bootstrap.servers", address);
        p.put("default.api.timeout.ms", "6000");
        p.put("request.timeout.ms", "5000");
        return p;
    }

    /** The same for somebody who logs in. */
    static Properties as(String address, String mechanism, String user, String password) {
        Properties p = settings(address);
        p.put("security.protocol", "SASL_PLAINTEXT");
        p.put("sasl.mechanism", mechanism);
        p.put("sasl.jaas.config", (mechanism.equals("PLAIN") ? PLAIN : SCRAM)
            + " required username=\"" + user + "\" password=\"" + password + "\";");
        return p;
    }

    static KafkaProducer<String, String> producer(Properties p, String... more) {
        Properties all = with(p, more);
        all.putIfAbsent("max.block.ms", "4000");
        all.putIfAbsent("delivery.timeout.ms", "5000");
        all.putIfAbsent("linger.ms", "0");
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(Properties p, String... more) {
        Properties all = with(p, more);
        all.putIfAbsent("auto.offset.reset", "earliest");
        all.putIfAbsent("enable.auto.commit", "false");
        return new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
    }

    static Properties with(Properties p, String... more) {
        Properties all = new Properties();
        all.putAll(p);
        for (int at = 0; at < more.length; at += 2) all.put(more[at], more[at + 1]);
        return all;
    }

    static String write(Properties p, String topic, String... more) throws Exception {
        try (KafkaProducer<String, String> producer = producer(p, more)) {
            return write(producer, topic);
        }
    }

    static String write(KafkaProducer<String, String> producer, String topic) throws Exception {
        producer.send(new ProducerRecord<>(topic, 0, null, "value")).get(6, TimeUnit.SECONDS);
        return "written";
    }

    /** Polls until a record comes, or the reason why none does. */
    static String read(KafkaConsumer<String, String> consumer) {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(8);
        while (System.nanoTime() < end) if (!consumer.poll(Duration.ofMillis(100)).isEmpty()) return "read";
        return "nothing came";
    }

    static String readFrom(KafkaConsumer<String, String> consumer, String topic) {
        TopicPartition partition = new TopicPartition(topic, 0);
        consumer.assign(List.of(partition));
        consumer.seekToBeginning(List.of(partition));
        return read(consumer);
    }

    /** Creates topics of one partition as the super user, and waits until they are led. */
    static void topics(String... names) throws Exception {
        root.createTopics(Arrays.stream(names).map(name -> new NewTopic(name, 1, (short) 1)).toList()).all().get();
        until(() -> root.describeTopics(List.of(names)).allTopicNames().get().values().stream()
            .allMatch(topic -> topic.partitions().get(0).leader() != null));
    }

    static void until(Callable<Boolean> ready) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(30);
        Throwable last = null;
        while (System.nanoTime() < end) {
            try {
                if (ready.call()) return;
            } catch (Exception e) {
                last = e;
            }
            Thread.sleep(10);
        }
        throw new IllegalStateException("it does not come", last);
    }

    /** What it comes to in the end: a client that was refused may remember that for a moment. */
    static <T> T soon(Callable<T> action) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(20);
        while (true) {
            try {
                return action.call();
            } catch (Exception e) {
                if (System.nanoTime() > end) throw e;
            }
            Thread.sleep(50);
        }
    }

    static <T> T get(KafkaFuture<T> future) throws Exception {
        return future.get(10, TimeUnit.SECONDS);
    }

    /** Runs a case and prints what came of it. */
    static void told(String group, String name, Callable<?> action) {
        String outcome;
        try {
            outcome = shown(action.call());
        } catch (Throwable e) {
            outcome = shown(e);
        }
        // Topics that a case makes have names that nobody had before.
        outcome = outcome.replaceAll("\\b(new|made)-[0-9]+", "$1");
        System.out.println("case " + group + ": " + name + " | " + outcome);
        System.out.flush();
    }

    private static String shown(Object value) {
        if (value instanceof Collection<?> all) return all.stream().map(String::valueOf).sorted().toList().toString();
        return String.valueOf(value);
    }

    /** The innermost reason. What depends on the moment or on the order of a class's fields is left out. */
    static String shown(Throwable e) {
        Throwable reason = e;
        while (reason.getCause() != null && reason.getCause() != reason) reason = reason.getCause();
        String name = reason.getClass().getSimpleName();
        if (reason instanceof TimeoutException || name.equals("TimeoutException")) return "TimeoutException";
        String message = String.valueOf(reason.getMessage()).replace('\n', ' ');
        return name + ": " + message.replaceAll("Request .* needs", "Request ... needs").replaceAll("localhost/[0-9.]+:[0-9]+", "a node");
    }
}
