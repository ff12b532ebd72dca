// Kafka Streams:  java -cp JARS Counts BOOTSTRAP STATE_DIRECTORY INPUT COUNT
//
// Counts the records of each key, exactly once, until it has counted COUNT. Then prints `KEY COUNT` for each key, and
// `restored RECORDS`: how many it took to fill its store from the changelog.

import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.KeyValueIterator;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.QueryableStoreTypes;
import org.apache.kafka.streams.state.ReadOnlyKeyValueStore;

public class Counts {
    public static void main(String[] args) throws Exception {
        Properties p = new Properties();
        p.put("application.id", "counts");
        p.put("bootstrap.servers", args[0]);
        p.put("state.dir", args[1]);
        p.put("processing.guarantee", "exactly_once_v2");
        // Every change goes to the changelog at once.
        p.put("statestore.cache.max.bytes", "0");
        p.put("default.key.serde", Serdes.StringSerde.class.getName());
        p.put("default.value.serde", Serdes.StringSerde.class.getName());
        p.put("consumer.auto.offset.reset", "earliest");
        p.put("consumer.session.timeout.ms", "6000");
        StreamsBuilder builder = new StreamsBuilder();
        Map<String, String> changelog = Map.of("segment.bytes", "1048576", "min.cleanable.dirty.ratio", "0.01");
        builder.<String, String>stream(args[2]).groupByKey().count(
            Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("store").withLoggingEnabled(changelog));
        AtomicLong restored = new AtomicLong();
        KafkaStreams streams = new KafkaStreams(builder.build(), p);
        streams.setGlobalStateRestoreListener(new StateRestoreListener() {
            public void onRestoreStart(TopicPartition partition, String store, long from, long to) { }
            public void onBatchRestored(TopicPartition partition, String store, long end, long count) {
                restored.addAndGet(count);
            }
            public void onRestoreEnd(TopicPartition partition, String store, long total) { }
        });
        streams.start();
        long wanted = Long.parseLong(args[3]);
        Map<String, Long> counts = new TreeMap<>();
        while (counts.values().stream().mapToLong(Long::longValue).sum() < wanted) {
            Thread.sleep(100);
            counts = read(streams);
        }
        // What it has counted is committed before it goes.
        streams.close(Duration.ofSeconds(60));
        counts.forEach((key, count) -> System.out.println(key + "\t" + count));
        System.out.println("restored " + restored);
    }

    private static Map<String, Long> read(KafkaStreams streams) {
        Map<String, Long> counts = new TreeMap<>();
        try {
            ReadOnlyKeyValueStore<String, Long> store = streams.store(
                StoreQueryParameters.fromNameAndType("store", QueryableStoreTypes.keyValueStore()));
            try (KeyValueIterator<String, Long> all = store.all()) {
                all.forEachRemaining(entry -> counts.put(entry.key, entry.value));
            }
        } catch (InvalidStateStoreException e) {
            // It is being restored.
            return Map.of();
        }
        return counts;
    }
}
