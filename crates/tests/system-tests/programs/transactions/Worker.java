// The Java client:  java -cp CLASSES:JARS Worker BOOTSTRAP INPUT OUTPUT GROUP ID
//
// A worker that reads, writes what it has read, sends its offsets and commits, until standard input ends. Prints
// `committed COUNT` after each transaction.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Worker {
    private static volatile boolean stop;

    public static void main(String[] args) {
        Thread input = new Thread(() -> {
            try {
                while (System.in.read() >= 0) { }
            } catch (Exception e) {
                System.err.println(e);
            }
            stop = true;
        });
        input.setDaemon(true);
        input.start();
        String bootstrap = args[0], target = args[2], id = args[4];
        try (KafkaConsumer<String, String> consumer = consumer(bootstrap, args[3])) {
            consumer.subscribe(List.of(args[1]));
            KafkaProducer<String, String> producer = producer(bootstrap, id);
            while (!stop) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
                if (records.isEmpty()) continue;
                try {
                    work(consumer, producer, target, records);
                    System.out.println("committed " + records.count());
                } catch (KafkaException e) {
                    System.err.println("work: " + e);
                    try {
                        insist(producer::abortTransaction);
                    } catch (KafkaException fatal) {
                        System.err.println("begins anew: " + fatal);
                        producer.close(Duration.ZERO);
                        producer = producer(bootstrap, id);
                    }
                    rewind(consumer);
                }
            }
            producer.close(Duration.ofSeconds(10));
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    private static KafkaConsumer<String, String> consumer(String bootstrap, String group) {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("group.id", group);
        p.put("auto.offset.reset", "earliest");
        p.put("enable.auto.commit", "false");
        p.put("isolation.level", "read_committed");
        p.put("session.timeout.ms", "10000");
        p.put("heartbeat.interval.ms", "500");
        p.put("max.poll.records", "50");
        return new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer());
    }

    private static KafkaProducer<String, String> producer(String bootstrap, String id) {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("transactional.id", id);
        p.put("transaction.timeout.ms", "15000");
        p.put("linger.ms", "1");
        KafkaProducer<String, String> producer =
            new KafkaProducer<>(p, new StringSerializer(), new StringSerializer());
        insist(producer::initTransactions);
        return producer;
    }

    /** Asks again when the time was over, as the client's documentation wants it. */
    private static void insist(Runnable act) {
        while (true) {
            try {
                act.run();
                return;
            } catch (TimeoutException e) {
                System.err.println("again: " + e);
            }
        }
    }

    private static void work(KafkaConsumer<String, String> consumer, KafkaProducer<String, String> producer,
            String target, ConsumerRecords<String, String> records) {
        producer.beginTransaction();
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        for (ConsumerRecord<String, String> record : records) {
            producer.send(new ProducerRecord<>(target, record.value()));
            offsets.put(new TopicPartition(record.topic(), record.partition()),
                new OffsetAndMetadata(record.offset() + 1));
        }
        producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
        insist(producer::commitTransaction);
    }

    /** Back to what is committed. */
    private static void rewind(KafkaConsumer<String, String> consumer) {
        while (!stop) {
            try {
                consumer.committed(consumer.assignment()).forEach((partition, at) -> {
                    if (at != null) consumer.seek(partition, at);
                    else consumer.seekToBeginning(List.of(partition));
                });
                return;
            } catch (TimeoutException e) {
                System.err.println("rewind: " + e);
            }
        }
    }
}
