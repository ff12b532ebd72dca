// Client telemetry (KIP-714), asked for over the wire, so that the same is sent to every broker at the same times.
//
//   java -cp CLASSES:JARS Telemetry BOOTSTRAP script           every rule of subscriptions and pushes, one after the other
//   java -cp CLASSES:JARS Telemetry BOOTSTRAP produce TOPIC CLIENT_ID
//
// `script` prints what each request was answered. `produce` is Kafka's producer, which pushes its metrics by itself, until standard input
// ends.

import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.record.internal.CompressionType;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.telemetry.internals.ClientTelemetryUtils;
import org.apache.kafka.common.utils.ByteBufferOutputStream;
import org.apache.kafka.shaded.io.opentelemetry.proto.metrics.v1.*;

public class Telemetry {
    private static final int INTERVAL = 1000;
    private static Line line;
    private static Admin admin;
    private static int clients;

    public static void main(String[] args) throws Exception {
        if (args[1].equals("produce")) {
            produce(args[0], args[2], args[3]);
        } else {
            script(args[0]);
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    private static void produce(String bootstrap, String topic, String clientId) throws Exception {
        AtomicBoolean ended = Line.inputEnded();
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("client.id", clientId);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer())) {
            while (!ended.get()) {
                producer.send(new ProducerRecord<>(topic, "x")).get();
                Thread.sleep(20);
            }
        }
    }

    // ---- the script

    private static void script(String bootstrap) throws Exception {
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        line = new Line(bootstrap);
        Uuid first = client();
        say("nobody is asked", ask(first));
        subscribe(Map.of("metrics", "org.apache.kafka.producer.", "interval.ms", "" + INTERVAL, "match", "client_id=scr.*"));
        while (ask(Uuid.randomUuid()).requestedMetrics().isEmpty()) Thread.sleep(20);
        GetTelemetrySubscriptionsResponseData asked = ask(first);
        say("asked anew", asked);
        say("too soon", ask(first));
        int id = asked.subscriptionId();
        say("another subscription", push(first, id + 1, false, 0, metrics()));
        say("told again at once", ask(first));
        say("the push of it still waits", push(first, id, false, 0, metrics()));
        Thread.sleep(INTERVAL + 100);
        say("in time", push(first, id, false, 0, metrics()));
        say("too soon", push(first, id, false, 0, metrics()));
        say("the last one", push(first, id, true, 0, metrics()));
        say("after the last one", push(first, id, true, 0, metrics()));
        say("and one more", push(first, id, false, 0, metrics()));

        for (CompressionType type : List.of(CompressionType.GZIP, CompressionType.SNAPPY, CompressionType.LZ4, CompressionType.ZSTD)) {
            say(type.name, fresh(type.id, ClientTelemetryUtils.compress(data(), type)));
            say("what becomes large by " + type.name, fresh(type.id, zeros(type, 1 << 20)));
        }
        say("what is cut off", fresh(CompressionType.GZIP.id, cut(ClientTelemetryUtils.compress(data(), CompressionType.GZIP))));
        say("an unknown codec", fresh(5, metrics()));
        say("nothing", fresh(0, ByteBuffer.allocate(0)));
        say("more than allowed", fresh(0, ByteBuffer.allocate(3000)));
        say("nobody", push(Uuid.ZERO_UUID, 0, false, 0, metrics()));
        say("a reserved id", push(Uuid.ONE_UUID, 0, false, 0, metrics()));
        System.out.println("a client without an id is given one: " + !ask(Uuid.ZERO_UUID).clientInstanceId().equals(Uuid.ZERO_UUID));

        subscribe(Map.of("match", "client_software_name=unknown,client_source_address=127.*", "metrics", "*"));
        Uuid second = client();
        while (!ask(Uuid.randomUuid()).requestedMetrics().contains("*")) Thread.sleep(20);
        say("of an address", ask(second));
        subscribe(Map.of("match", "client_id=other"));
        while (!ask(Uuid.randomUuid()).requestedMetrics().isEmpty()) Thread.sleep(20);
        say("of others", ask(second));
    }

    private static Uuid client() {
        return new Uuid(0x1234567890abcdefL, ++clients);
    }

    private static void say(String what, Object answer) {
        System.out.println(what + ": " + answer);
    }

    private static void subscribe(Map<String, String> values) throws Exception {
        List<AlterConfigOp> operations = values.entrySet().stream()
            .map(it -> new AlterConfigOp(new ConfigEntry(it.getKey(), it.getValue()), AlterConfigOp.OpType.SET)).toList();
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.CLIENT_METRICS, "s"), operations)).all().get();
    }

    private static GetTelemetrySubscriptionsResponseData ask(Uuid client) throws Exception {
        GetTelemetrySubscriptionsResponse response = line.ask(new GetTelemetrySubscriptionsRequest.Builder(
            new GetTelemetrySubscriptionsRequestData().setClientInstanceId(client)).build((short) 0));
        return response.data();
    }

    private static String push(Uuid client, int subscription, boolean last, int codec, ByteBuffer metrics) throws Exception {
        PushTelemetryResponse response = line.ask(new PushTelemetryRequest.Builder(new PushTelemetryRequestData()
            .setClientInstanceId(client).setSubscriptionId(subscription).setTerminating(last).setCompressionType((byte) codec)
            .setMetrics(metrics)).build((short) 0));
        return response.data().toString();
    }

    /** The first push of a client that asked before. */
    private static String fresh(int codec, ByteBuffer metrics) throws Exception {
        Uuid client = client();
        return push(client, ask(client).subscriptionId(), false, codec, metrics);
    }

    private static MetricsData data() {
        NumberDataPoint point = NumberDataPoint.newBuilder().setAsDouble(1.5).build();
        Metric metric = Metric.newBuilder().setName("org.apache.kafka.producer.a").setGauge(Gauge.newBuilder().addDataPoints(point)).build();
        return MetricsData.newBuilder().addResourceMetrics(ResourceMetrics.newBuilder()
            .addScopeMetrics(ScopeMetrics.newBuilder().addMetrics(metric))).build();
    }

    private static ByteBuffer metrics() {
        return ByteBuffer.wrap(data().toByteArray());
    }

    private static ByteBuffer cut(ByteBuffer whole) {
        ByteBuffer half = whole.duplicate();
        half.limit(whole.limit() / 2);
        return half.slice();
    }

    private static ByteBuffer zeros(CompressionType type, int bytes) throws Exception {
        ByteBufferOutputStream out = new ByteBufferOutputStream(512);
        try (OutputStream compressed = Compression.of(type).build().wrapForOutput(out, (byte) 2)) {
            compressed.write(new byte[bytes]);
        }
        out.buffer().flip();
        return out.buffer();
    }
}
