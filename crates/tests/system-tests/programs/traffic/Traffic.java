// An idempotent producer of keyed 1 KiB records at a fixed rate, and consumer groups at the tail.
//
//   java -cp CLASSES:JARS Traffic BOOTSTRAP TOPIC GROUPS TRANSACTION_MS [KEY=VALUE ...]
//
// TRANSACTION_MS is 0 without transactions. The properties apply to all clients. Each line of standard input is a command:
//
//   run RATE MILLISECONDS   produces, and prints the number of records sent once every group has received them
//   latencies               prints the microseconds of each record and group of the last run, from the time when it was due
//   requests SOURCE ...     prints the brokers' counts of Produce and Fetch requests; a source is a metrics URL or a JVM's PID

import com.sun.tools.attach.VirtualMachine;
import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.StringJoiner;
import java.util.concurrent.locks.LockSupport;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;
import javax.management.remote.JMXConnector;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Traffic {
    private static final int RECORD_BYTES = 1024;
    private static final long SECOND = 1_000_000_000;
    /** An overloaded run ends this long after its time. The records that were not sent count as this late. */
    private static final long OVERTIME = SECOND / 2;
    private static final long HANG_GUARD = 120 * SECOND;

    private final String topic;
    private final long transactionNanos;
    private final KafkaProducer<byte[], byte[]> producer;
    private final List<Group> groups = new ArrayList<>();
    private final byte[] text = events();
    private long unsent;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", args[0]));
        for (String property : List.of(args).subList(4, args.length)) {
            config.put(property.split("=", 2)[0], property.split("=", 2)[1]);
        }
        Traffic traffic = new Traffic(config, args[1], Integer.parseInt(args[2]), Long.parseLong(args[3]));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            List<String> words = List.of(line.split(" "));
            List<String> sources = words.subList(1, words.size());
            System.out.println("= " + switch (words.get(0)) {
                case "run" -> traffic.run(Long.parseLong(words.get(1)), Long.parseLong(words.get(2)));
                case "latencies" -> traffic.latencies();
                case "requests" -> requests("Produce", sources) + " " + requests("Fetch", sources);
                default -> throw new IllegalArgumentException(line);
            });
        }
        Runtime.getRuntime().halt(0);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private Traffic(Map<String, Object> common, String topic, int groupCount, long transactionMs) {
        this.topic = topic;
        transactionNanos = transactionMs * 1_000_000;
        Map<String, Object> config = new HashMap<>(common);
        config.putAll(Map.of("acks", "all", "enable.idempotence", true, "linger.ms", 1));
        if (transactionMs > 0) {
            config.put("transactional.id", topic);
        }
        producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        if (transactionMs > 0) {
            producer.initTransactions();
        }
        for (int number = 0; number < groupCount; number++) {
            config = new HashMap<>(common);
            config.putAll(Map.of("group.id", topic + "-" + number, "auto.offset.reset", "earliest"));
            config.put("isolation.level", transactionMs > 0 ? "read_committed" : "read_uncommitted");
            groups.add(new Group(config, topic));
        }
    }

    /** Returns text that resembles JSON events, so that it compresses as they do. */
    private static byte[] events() {
        Random random = new Random(1);
        StringBuilder text = new StringBuilder();
        while (text.length() < 1 << 20) {
            String kind = List.of("view", "click", "purchase", "search").get(random.nextInt(4));
            text.append("{\"user\":" + random.nextInt(1 << 24) + ",\"event\":\"" + kind + "\",\"page\":\"/catalog/items/");
            text.append(random.nextInt(1 << 20) + "\",\"status\":200}");
        }
        return text.toString().getBytes(StandardCharsets.UTF_8);
    }

    private String run(long rate, long milliseconds) throws InterruptedException {
        int count = (int) Math.max(1, rate * milliseconds / 1000);
        groups.forEach(group -> group.expect(count));
        long start = System.nanoTime();
        long commitAt = start + transactionNanos;
        int sent = 0;
        if (transactionNanos > 0) {
            producer.beginTransaction();
        }
        for (; sent < count && System.nanoTime() - start < milliseconds * 1_000_000 + OVERTIME; sent++) {
            long due = start + sent * SECOND / rate;
            for (long wait; (wait = due - System.nanoTime()) > 0; ) {
                LockSupport.parkNanos(wait);
            }
            if (transactionNanos > 0 && due >= commitAt) {
                producer.commitTransaction();
                producer.beginTransaction();
                commitAt += transactionNanos;
            }
            int from = sent % (text.length / RECORD_BYTES) * RECORD_BYTES;
            byte[] value = ByteBuffer.wrap(Arrays.copyOfRange(text, from, from + RECORD_BYTES)).putLong(due).array();
            producer.send(new ProducerRecord<>(topic, ByteBuffer.allocate(4).putInt(sent).array(), value), (done, error) -> {
                if (error != null) {
                    fail(error);
                }
            });
        }
        if (transactionNanos > 0) {
            producer.commitTransaction();
        }
        for (Group group : groups) {
            while (group.received() < sent) {
                if (System.nanoTime() - start > milliseconds * 1_000_000 + HANG_GUARD) {
                    throw new IllegalStateException("a group received " + group.received() + " of " + sent + " records");
                }
                Thread.sleep(5);
            }
        }
        unsent = count - sent;
        return String.valueOf(sent);
    }

    private String latencies() {
        StringJoiner all = new StringJoiner(" ");
        for (Group group : groups) {
            Arrays.stream(group.micros, 0, group.received()).forEach(micros -> all.add(String.valueOf(micros)));
            for (long record = 0; record < unsent; record++) {
                all.add(String.valueOf(OVERTIME / 1000));
            }
        }
        return all.toString();
    }

    private static final Map<String, JMXConnector> CONNECTORS = new HashMap<>();

    private static long requests(String api, List<String> sources) throws Exception {
        long count = 0;
        for (String source : sources) {
            if (source.startsWith("http")) {
                try (InputStream page = URI.create(source).toURL().openStream()) {
                    count += new String(page.readAllBytes(), StandardCharsets.UTF_8).lines()
                        .filter(line -> line.startsWith("kafka_network_requestmetrics_requests_total"))
                        .filter(line -> line.contains("request=\"" + api + "\""))
                        .mapToLong(line -> (long) Double.parseDouble(line.substring(line.lastIndexOf(' ') + 1)))
                        .sum();
                }
                continue;
            }
            if (!CONNECTORS.containsKey(source)) {
                String address = VirtualMachine.attach(source).startLocalManagementAgent();
                CONNECTORS.put(source, JMXConnectorFactory.connect(new JMXServiceURL(address)));
            }
            MBeanServerConnection server = CONNECTORS.get(source).getMBeanServerConnection();
            String pattern = "kafka.network:type=RequestMetrics,name=RequestsPerSec,request=" + api + ",*";
            for (ObjectName name : server.queryNames(new ObjectName(pattern), null)) {
                count += (Long) server.getAttribute(name, "Count");
            }
        }
        return count;
    }

    /** The only member of a consumer group. A record that it receives twice ends the program. */
    private static class Group {
        private int[] micros = new int[0];
        private boolean[] seen = new boolean[0];
        private int received;

        Group(Map<String, Object> config, String topic) {
            new Thread(() -> {
                var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
                consumer.subscribe(List.of(topic));
                while (true) {
                    receive(consumer.poll(Duration.ofSeconds(1)));
                }
            }).start();
        }

        synchronized void expect(int count) {
            micros = new int[count];
            seen = new boolean[count];
            received = 0;
        }

        synchronized int received() {
            return received;
        }

        private synchronized void receive(ConsumerRecords<byte[], byte[]> records) {
            long now = System.nanoTime();
            for (ConsumerRecord<byte[], byte[]> record : records) {
                int number = ByteBuffer.wrap(record.key()).getInt();
                if (seen[number]) {
                    throw new IllegalStateException("record " + number + " was received twice");
                }
                seen[number] = true;
                micros[received++] = (int) ((now - ByteBuffer.wrap(record.value()).getLong()) / 1000);
            }
        }
    }
}
