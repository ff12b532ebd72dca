// A transactional producer that works while nodes change hands around it, and then checks what it wrote.
//
//   java -cp CLASSES:JARS Ledger BOOTSTRAP TOPIC
//
// Transaction N writes N to every partition and commits N + 1 as a group's offset. Every third one is aborted. Each commit
// prints a line. When standard input ends, a read_committed consumer must find exactly the committed numbers, in order.
// Any error ends the program. The clients have the properties of the file that CLIENT_CONFIG names.

import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

public class Ledger {
    private static final Duration TIMEOUT = Duration.ofSeconds(180);
    private static volatile boolean stop;

    public static void main(String[] args) throws Exception {
        Thread input = new Thread(() -> {
            try {
                System.in.readAllBytes();
            } catch (Exception e) {
                System.err.println(e);
            }
            stop = true;
        });
        input.setDaemon(true);
        input.start();

        String topic = args[1];
        Properties writing = properties(args[0]), reading = properties(args[0]);
        writing.put("transactional.id", topic);
        writing.put("transaction.timeout.ms", "" + TIMEOUT.toMillis());
        writing.put("max.block.ms", "" + TIMEOUT.toMillis());
        reading.put("group.id", topic);
        reading.put("isolation.level", "read_committed");
        reading.put("enable.auto.commit", "false");
        try (var producer = new KafkaProducer<>(writing, new LongSerializer(), new LongSerializer());
                var consumer = new KafkaConsumer<>(reading, new LongDeserializer(), new LongDeserializer())) {
            int partitions = producer.partitionsFor(topic).size();
            TopicPartition first = new TopicPartition(topic, 0);
            List<Long> committed = new ArrayList<>();
            producer.initTransactions();
            // The last transaction is an aborted one, so that its offset would show if it counted.
            for (long n = 0; !stop || n % 3 != 0; n++) {
                producer.beginTransaction();
                for (int partition = 0; partition < partitions; partition++)
                    producer.send(new ProducerRecord<>(topic, partition, null, n));
                producer.sendOffsetsToTransaction(Map.of(first, new OffsetAndMetadata(n + 1)), consumer.groupMetadata());
                producer.flush();
                if (n % 3 == 2) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    committed.add(n);
                    System.out.println("committed " + n);
                }
                Thread.sleep(50);
            }
            // This waits for the markers of the last transaction.
            long offset = consumer.committed(Set.of(first), TIMEOUT).get(first).offset();
            if (offset != committed.get(committed.size() - 1) + 1) throw new Exception("the group's offset is " + offset);
            for (int partition = 0; partition < partitions; partition++) {
                List<Long> read = readAll(consumer, new TopicPartition(topic, partition));
                if (!read.equals(committed)) throw new Exception("partition " + partition + " has " + read);
            }
            System.out.println("verified " + committed.size() + " transactions");
        }
    }

    private static List<Long> readAll(KafkaConsumer<Long, Long> consumer, TopicPartition partition) {
        consumer.assign(Set.of(partition));
        consumer.seekToBeginning(Set.of(partition));
        long end = consumer.endOffsets(Set.of(partition), TIMEOUT).get(partition);
        List<Long> read = new ArrayList<>();
        while (consumer.position(partition, TIMEOUT) < end)
            for (ConsumerRecord<Long, Long> record : consumer.poll(Duration.ofMillis(100))) read.add(record.value());
        return read;
    }

    private static Properties properties(String bootstrap) throws Exception {
        Properties p = new Properties();
        try (InputStream in = Files.newInputStream(Path.of(System.getenv("CLIENT_CONFIG")))) {
            p.load(in);
        }
        p.put("bootstrap.servers", bootstrap);
        return p;
    }
}
