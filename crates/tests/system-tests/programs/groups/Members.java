// Members of groups that work until standard input ends. They use nothing but the public API, and so run with the jars of any release.
//
//   java -cp CLASSES:JARS Members BOOTSTRAP consumer|share TOPIC GROUP BOOK
//
// The BOOK of a `consumer` (KIP-848) holds `EPOCH PARTITION OFFSET` for each record that it was given. That of a `share` consumer holds
// `G TIME PARTITION OFFSET COUNT` for each record that it was given, and `A TIME PARTITION OFFSET` for each whose acknowledgement counts.

import java.io.BufferedWriter;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Members {
    private static final FutureTask<Long> input = new FutureTask<>(() -> System.in.transferTo(OutputStream.nullOutputStream()));

    public static void main(String[] args) throws Exception {
        Thread reader = new Thread(input);
        reader.setDaemon(true);
        reader.start();
        if (args[1].equals("share")) {
            share(args[0], args[2], args[3], Path.of(args[4]));
        } else {
            consumer(args[0], args[2], args[3], Path.of(args[4]));
        }
        Runtime.getRuntime().halt(0);
    }

    private static void consumer(String bootstrap, String topic, String group, Path file) throws Exception {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("group.id", group);
        p.put("group.protocol", "consumer");
        p.put("auto.offset.reset", "earliest");
        try (BufferedWriter book = Files.newBufferedWriter(file);
                KafkaConsumer<String, String> consumer = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!input.isDone()) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200)))
                    book.write(consumer.groupMetadata().generationId() + " " + record.partition() + " " + record.offset() + "\n");
                book.flush();
            }
        }
    }

    private static void share(String bootstrap, String topic, String group, Path file) throws Exception {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("group.id", group);
        p.put("share.acknowledgement.mode", "explicit");
        try (BufferedWriter book = Files.newBufferedWriter(file);
                KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!input.isDone()) {
                List<ConsumerRecord<String, String>> given = new ArrayList<>();
                consumer.poll(Duration.ofMillis(200)).forEach(given::add);
                long now = System.currentTimeMillis();
                for (var record : given) {
                    book.write("G " + now + " " + record.partition() + " " + record.offset() + " " + record.deliveryCount().orElse((short) -1) + "\n");
                    consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                }
                book.flush();
                if (given.isEmpty()) continue;
                var outcome = consumer.commitSync();
                now = System.currentTimeMillis();
                for (var record : given) {
                    boolean counts = outcome.entrySet().stream().anyMatch(it ->
                        it.getKey().partition() == record.partition() && it.getValue().isEmpty());
                    if (counts) book.write("A " + now + " " + record.partition() + " " + record.offset() + "\n");
                }
                book.flush();
            }
        }
    }
}
