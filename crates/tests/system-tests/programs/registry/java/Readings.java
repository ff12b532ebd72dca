// Confluent's Java client, and Flink's Avro serializer on top of it. Flink's jar moves both to other packages.
//
// usage: Readings BOOTSTRAP_SERVERS REGISTRY_URL
// It also reads the first round of orders.py, and prints `ok NAME` or `fail NAME: REASON` for each step.

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.SchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericData;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroDeserializationSchema;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroSerializationSchema;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Readings {
    static final String DEGREES = "{'name':'degrees','type':'int'}";

    static String servers;
    static String url;

    interface Step {
        void run() throws Exception;
    }

    public static void main(String[] arguments) {
        servers = arguments[0];
        url = arguments[1];
        run("serializer", Readings::serializer);
        run("python", Readings::python);
        run("evolution", Readings::evolution);
        run("deletion", Readings::deletion);
    }

    static void run(String name, Step step) {
        try {
            step.run();
            System.out.println("ok " + name);
        } catch (Exception | AssertionError error) {
            System.out.println("fail " + name + ": " + error + " " + Objects.toString(error.getCause(), ""));
        }
    }

    /** Writes with one version of a schema and reads with the next. */
    static void serializer() throws Exception {
        Schema written = record("Reading", DEGREES).rawSchema();
        Schema read = record("Reading", DEGREES + ",{'name':'unit','type':'string','default':'C'}").rawSchema();
        GenericRecord reading = new GenericData.Record(written);
        reading.put("degrees", 21);
        byte[] value = ConfluentRegistryAvroSerializationSchema.forGeneric("readings-value", written, url).serialize(reading);
        Map<String, Object> config = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>("readings", value)).get();
        }
        equal(first("readings", read).toString(), "{\"degrees\": 21, \"unit\": \"C\"}");
    }

    /** The schema has a reference, which the client resolves. */
    static void python() throws Exception {
        SchemaRegistryClient client = client();
        int id = client.getLatestSchemaMetadata("orders-avro-value").getId();
        AvroSchema schema = (AvroSchema) client.getSchemaById(id);
        equal(first("orders-avro", schema.rawSchema()).get("customer").toString(), "{\"name\": \"Ada\"}");
        // Java prints the schema in its own way.
        equal(client().getId("orders-avro-value", schema), id);
    }

    static void evolution() throws Exception {
        String subject = "probes-value";
        AvroSchema first = record("Probe", DEGREES);
        AvroSchema stricter = record("Probe", DEGREES + ",{'name':'depth','type':'int'}");
        int id = client().register(subject, first, true);
        equal(client().getSchemaById(id), first);
        equal(client().testCompatibility(subject, stricter), false);
        equal(client().testCompatibilityVerbose(subject, stricter).toString().contains("depth"), true);
        equal(refusal(() -> client().register(subject, stricter)).getStatus(), 409);
        equal(client().updateCompatibility(subject, "FORWARD"), "FORWARD");
        equal(client().getCompatibility(subject), "FORWARD");
        client().register(subject, stricter);
        equal(client().getVersion(subject, stricter), 2);
        equal(client().getAllVersions(subject), List.of(1, 2));
    }

    static void deletion() throws Exception {
        String subject = "gauges-value";
        int id = client().register(subject, record("Gauge", DEGREES));
        equal(List.copyOf(client().getAllSubjectsById(id)), List.of(subject));
        equal(client().deleteSubject(subject), List.of(1));
        equal(refusal(() -> client().getLatestSchemaMetadata(subject)).getErrorCode(), 40401);
        equal(client().deleteSubject(subject, true), List.of(1));
        equal(refusal(() -> client().getSchemaById(id)).getErrorCode(), 40403);
    }

    /** Returns a new client, whose caches are empty. */
    static SchemaRegistryClient client() {
        return new CachedSchemaRegistryClient(url, 100);
    }

    static AvroSchema record(String name, String fields) {
        return new AvroSchema(("{'type':'record','name':'" + name + "','fields':[" + fields + "]}").replace('\'', '"'));
    }

    static GenericRecord first(String topic, Schema reader) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            byte[] value = consumer.poll(Duration.ofSeconds(30)).iterator().next().value();
            return ConfluentRegistryAvroDeserializationSchema.forGeneric(reader, url).deserialize(value);
        }
    }

    static RestClientException refusal(Step step) throws Exception {
        try {
            step.run();
        } catch (RestClientException refusal) {
            return refusal;
        }
        throw new AssertionError("the request succeeded");
    }

    static void equal(Object found, Object expected) {
        if (!expected.equals(found)) {
            throw new AssertionError("found " + found + ", not " + expected);
        }
    }
}
