// Two connectors for Kafka Connect. The source turns each line of a file into a change event with schemas like
// Debezium's, and the sink turns each event back into a line. A line is {"key": ..., "value": ...}, with decimals
// and timestamps as strings. Both connectors take the setting `file`, and the source also `topic` and `namespace`.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Date;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Decimal;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaBuilder;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.data.Timestamp;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

public class Changes {
    static final ObjectMapper JSON = new ObjectMapper();

    static Schema keySchema(String namespace) {
        return SchemaBuilder.struct().name(namespace + ".Key").field("id", Schema.INT64_SCHEMA).build();
    }

    /** The table gains the column `coupon` in the second version of this schema. */
    static Schema valueSchema(String namespace, boolean hasCoupon) {
        Schema address = SchemaBuilder.struct().name(namespace + ".Address")
            .field("city", Schema.STRING_SCHEMA)
            .field("floor", Schema.OPTIONAL_INT32_SCHEMA)
            .build();
        SchemaBuilder columns = SchemaBuilder.struct().name(namespace + ".Value").optional()
            .field("id", Schema.INT64_SCHEMA)
            .field("note", Schema.OPTIONAL_STRING_SCHEMA)
            .field("total", Decimal.builder(2).parameter("connect.decimal.precision", "12").build())
            .field("placed", Timestamp.SCHEMA)
            .field("address", address);
        if (hasCoupon) columns.field("coupon", Schema.OPTIONAL_STRING_SCHEMA);
        Schema row = columns.build();
        return SchemaBuilder.struct().name(namespace + ".Envelope").version(1)
            .field("before", row)
            .field("after", row)
            .field("op", Schema.STRING_SCHEMA)
            .build();
    }

    static Object fromJson(Schema schema, JsonNode json) {
        if (json.isNull()) return null;
        if (Decimal.LOGICAL_NAME.equals(schema.name())) return new BigDecimal(json.asText());
        if (Timestamp.LOGICAL_NAME.equals(schema.name())) return Date.from(Instant.parse(json.asText()));
        return switch (schema.type()) {
            case INT32 -> json.asInt();
            case INT64 -> json.asLong();
            case STRING -> json.asText();
            default -> {
                Struct struct = new Struct(schema);
                for (Field field : schema.fields()) struct.put(field, fromJson(field.schema(), json.get(field.name())));
                yield struct;
            }
        };
    }

    /** Uses only what the converter returned, so a decimal or a timestamp that lost its type gives another line. */
    static Object toJson(Object value) {
        if (value instanceof BigDecimal decimal) return decimal.toPlainString();
        if (value instanceof Date date) return date.toInstant().toString();
        if (!(value instanceof Struct struct)) return value;
        Map<String, Object> members = new LinkedHashMap<>();
        for (Field field : struct.schema().fields()) members.put(field.name(), toJson(struct.get(field)));
        return members;
    }

    public static class Source extends SourceConnector {
        private Map<String, String> settings;

        @Override public void start(Map<String, String> settings) { this.settings = settings; }
        @Override public Class<? extends Task> taskClass() { return Reader.class; }
        @Override public List<Map<String, String>> taskConfigs(int limit) { return List.of(settings); }
        @Override public ConfigDef config() { return new ConfigDef(); }
        @Override public String version() { return "1"; }
        @Override public void stop() {}
    }

    public static class Reader extends SourceTask {
        private Map<String, String> settings;
        private Map<String, String> partition;
        private int linesRead;

        @Override public void start(Map<String, String> settings) {
            this.settings = settings;
            partition = Map.of("file", settings.get("file"));
            Map<String, Object> offset = context.offsetStorageReader().offset(partition);
            linesRead = offset == null ? 0 : ((Number) offset.get("lines")).intValue();
        }

        @Override public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(100);
            try {
                List<String> lines = Files.readAllLines(Path.of(settings.get("file")));
                List<SourceRecord> records = new ArrayList<>();
                while (linesRead < lines.size()) {
                    JsonNode event = JSON.readTree(lines.get(linesRead++));
                    Schema key = keySchema(settings.get("namespace"));
                    boolean isTombstone = event.get("value").isNull();
                    boolean hasCoupon = event.findValue("coupon") != null;
                    Schema value = isTombstone ? null : valueSchema(settings.get("namespace"), hasCoupon);
                    records.add(new SourceRecord(partition, Map.of("lines", linesRead), settings.get("topic"),
                        key, fromJson(key, event.get("key")), value, fromJson(value, event.get("value"))));
                }
                return records;
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }

        @Override public String version() { return "1"; }
        @Override public void stop() {}
    }

    public static class Sink extends SinkConnector {
        private Map<String, String> settings;

        @Override public void start(Map<String, String> settings) { this.settings = settings; }
        @Override public Class<? extends Task> taskClass() { return Writer.class; }
        @Override public List<Map<String, String>> taskConfigs(int limit) { return List.of(settings); }
        @Override public ConfigDef config() { return new ConfigDef(); }
        @Override public String version() { return "1"; }
        @Override public void stop() {}
    }

    public static class Writer extends SinkTask {
        private Path file;

        @Override public void start(Map<String, String> settings) { file = Path.of(settings.get("file")); }

        @Override public void put(Collection<SinkRecord> records) {
            try {
                for (SinkRecord record : records) {
                    Map<String, Object> event = new LinkedHashMap<>();
                    event.put("key", toJson(record.key()));
                    event.put("value", toJson(record.value()));
                    Files.writeString(file, JSON.writeValueAsString(event) + "\n", StandardOpenOption.APPEND);
                }
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }

        @Override public String version() { return "1"; }
        @Override public void stop() {}
    }
}
