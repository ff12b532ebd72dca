// How soon members of groups are given records.
//
//   java -cp CLASSES:JARS Pace BOOTSTRAP write TOPIC PARTITIONS
//   java -cp CLASSES:JARS Pace BOOTSTRAP joins TOPIC ROUNDS
//   java -cp CLASSES:JARS Pace BOOTSTRAP members TOPIC CLASSIC CONSUMER SHARE STREAMS
//
// `write` writes a record every 5 ms, to one partition after the other; its value is the time. `joins` has members join one after the
// other, each a group of its own, and (but for Kafka Streams) each a group with a member at work; it prints `first PROTOCOL MICROSECONDS` and
// `second PROTOCOL MICROSECONDS` until the first record. `members` is a member of a group of each protocol, by these names, and prints
// `PROTOCOL PARTITION WRITTEN RECEIVED` for each record. `write` and `members` go on until standard input ends.

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;

public class Pace {
    private static final List<String> PROTOCOLS = List.of("classic", "consumer", "share", "streams");
    private static final Duration POLL = Duration.ofMillis(200);
    /** So many members of each protocol join a group with another one. */
    private static final int SECONDS = 6;

    public static void main(String[] args) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        switch (args[1]) {
            case "write" -> write(args[0], args[2], Integer.parseInt(args[3]));
            case "joins" -> joins(args[0], args[2], Integer.parseInt(args[3]));
            default -> members(args[0], args[2], List.of(args).subList(3, 7));
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    private static void write(String bootstrap, String topic, int partitions) throws Exception {
        AtomicBoolean stop = Line.inputEnded();
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("linger.ms", "0");
        try (var producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer())) {
            for (int at = 0; !stop.get(); at = (at + 1) % partitions) {
                producer.send(new ProducerRecord<>(topic, at, null, Long.toString(System.currentTimeMillis())));
                Thread.sleep(5);
            }
        }
    }

    /** A member of a group of any protocol. It gives `PARTITION WRITTEN RECEIVED` of each record. */
    private record Member(Supplier<List<String>> poll, Runnable close) {
        static Member join(String bootstrap, String protocol, String group, String topic) {
            Properties p = new Properties();
            p.put("bootstrap.servers", bootstrap);
            if (protocol.equals("streams")) return streams(p, group, topic);
            p.put("group.id", group);
            if (protocol.equals("share")) {
                var consumer = new KafkaShareConsumer<>(p, new StringDeserializer(), new StringDeserializer());
                consumer.subscribe(List.of(topic));
                return new Member(() -> given(consumer.poll(POLL)), () -> consumer.close());
            }
            p.put("group.protocol", protocol);
            var consumer = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic));
            return new Member(() -> given(consumer.poll(POLL)), () -> consumer.close());
        }

        /** An application without state. */
        static Member streams(Properties p, String group, String topic) {
            p.put("application.id", group);
            p.put("group.protocol", "streams");
            var given = new LinkedBlockingQueue<String>();
            StreamsBuilder builder = new StreamsBuilder();
            builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String()))
                .process(() -> new ContextualProcessor<String, String, Void, Void>() {
                    @Override
                    public void process(Record<String, String> record) {
                        given.add(given(context().recordMetadata().orElseThrow().partition(), record.value()));
                    }
                });
            KafkaStreams streams = new KafkaStreams(builder.build(), p);
            streams.start();
            return new Member(() -> {
                List<String> all = new ArrayList<>();
                try {
                    String first = given.poll(POLL.toMillis(), TimeUnit.MILLISECONDS);
                    if (first != null) all.add(first);
                } catch (InterruptedException e) {
                    throw new IllegalStateException(e);
                }
                given.drainTo(all);
                return all;
            }, streams::close);
        }

        static List<String> given(ConsumerRecords<String, String> records) {
            List<String> all = new ArrayList<>();
            for (ConsumerRecord<String, String> record : records) all.add(given(record.partition(), record.value()));
            return all;
        }

        static String given(int partition, String written) {
            return partition + " " + written + " " + System.currentTimeMillis();
        }
    }

    private static void joins(String bootstrap, String topic, int rounds) throws Exception {
        // What takes milliseconds has the machine to itself; what waits for heartbeats does so side by side.
        for (int round = 0; round < rounds; round++)
            for (String protocol : List.of("classic", "consumer"))
                timed("first", bootstrap, protocol, "first-" + protocol + "-" + round, topic);
        List<Thread> threads = new ArrayList<>();
        for (String protocol : List.of("share", "streams")) {
            threads.add(new Thread(() -> {
                for (int round = 0; round < rounds / 2; round++)
                    timed("first", bootstrap, protocol, "first-" + protocol + "-" + round, topic);
            }));
        }
        for (String protocol : List.of("classic", "consumer", "share")) {
            threads.add(new Thread(() -> {
                for (int at = 0; at < SECONDS; at++) second(bootstrap, protocol, "second-" + protocol + "-" + at, topic, at);
            }));
        }
        for (Thread thread : threads) thread.start();
        for (Thread thread : threads) thread.join();
    }

    /** A member joins; how long it takes to its first record. */
    private static void timed(String which, String bootstrap, String protocol, String group, String topic) {
        long start = System.nanoTime();
        Member member = Member.join(bootstrap, protocol, group, topic);
        while (member.poll.get().isEmpty()) { }
        System.out.println(which + " " + protocol + " " + (System.nanoTime() - start) / 1_000);
        member.close.run();
    }

    /** A member joins a group whose first member reads everything, and sends a heartbeat every few seconds: each time at another moment. */
    private static void second(String bootstrap, String protocol, String group, String topic, int at) {
        Member first = Member.join(bootstrap, protocol, group, topic);
        while (first.poll.get().isEmpty()) { }
        AtomicBoolean done = new AtomicBoolean();
        Thread reads = new Thread(() -> {
            while (!done.get()) first.poll.get();
            first.close.run();
        });
        reads.start();
        try {
            Thread.sleep(1_500 + 5_000 / SECONDS * at);
            timed("second", bootstrap, protocol, group, topic);
            done.set(true);
            reads.join();
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    private static void members(String bootstrap, String topic, List<String> groups) throws Exception {
        AtomicBoolean stop = Line.inputEnded();
        List<Thread> threads = new ArrayList<>();
        for (int at = 0; at < groups.size(); at++) {
            String protocol = PROTOCOLS.get(at);
            Member member = Member.join(bootstrap, protocol, groups.get(at), topic);
            threads.add(new Thread(() -> {
                while (!stop.get()) {
                    StringBuilder lines = new StringBuilder();
                    for (String given : member.poll.get()) lines.append(protocol).append(' ').append(given).append('\n');
                    System.out.print(lines);
                    System.out.flush();
                }
                member.close.run();
            }));
        }
        for (Thread thread : threads) thread.start();
        for (Thread thread : threads) thread.join();
    }
}
