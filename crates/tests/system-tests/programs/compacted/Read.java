// The Java client:  java -cp CLASSES:JARS Read BOOTSTRAP TOPIC END

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Read {
    public static void main(String[] args) {
        Properties p = new Properties();
        p.put("bootstrap.servers", args[0]);
        p.put("enable.auto.commit", "false");
        p.put("isolation.level", "read_committed");
        p.put("max.partition.fetch.bytes", "20000");
        TopicPartition place = new TopicPartition(args[1], 0);
        long end = Long.parseLong(args[2]);
        StringBuilder text = new StringBuilder();
        try (KafkaConsumer<String, String> consumer =
                new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(place));
            consumer.seekToBeginning(List.of(place));
            while (consumer.position(place) < end) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    String value = record.value() == null ? "(none)" : record.value();
                    text.append(record.offset()).append('\t').append(record.key()).append('\t').append(value).append('\n');
                }
            }
            System.out.print(text);
            System.out.println("position " + consumer.position(place));
        }
    }
}
