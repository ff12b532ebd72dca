import java.io.IOException;
import java.util.Map;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.BinaryDecoder;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.data.SchemaBuilder;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.storage.Converter;

/** The least that Kafka Connect needs to read flat Avro records of one schema, in the registry's wire format. */
public class FlatAvro implements Converter {
    private static final int PREFIX = 5;

    private GenericDatumReader<GenericRecord> reader;
    private Schema schema;
    private BinaryDecoder decoder;
    private GenericRecord record;

    @Override
    public void configure(Map<String, ?> settings, boolean isKey) {
        var avro = new org.apache.avro.Schema.Parser().parse((String) settings.get("schema"));
        reader = new GenericDatumReader<>(avro);
        SchemaBuilder builder = SchemaBuilder.struct();
        for (var field : avro.getFields()) {
            builder.field(field.name(), switch (field.schema().getType()) {
                case LONG -> Schema.INT64_SCHEMA;
                case DOUBLE -> Schema.FLOAT64_SCHEMA;
                case BOOLEAN -> Schema.BOOLEAN_SCHEMA;
                case STRING -> Schema.STRING_SCHEMA;
                default -> throw new DataException("unsupported field " + field);
            });
        }
        schema = builder.build();
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        decoder = DecoderFactory.get().binaryDecoder(value, PREFIX, value.length - PREFIX, decoder);
        try {
            record = reader.read(record, decoder);
        } catch (IOException error) {
            throw new DataException(error);
        }
        Struct struct = new Struct(schema);
        for (var field : schema.fields()) {
            Object item = record.get(field.index());
            struct.put(field, item instanceof CharSequence ? item.toString() : item);
        }
        return new SchemaAndValue(schema, struct);
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        throw new UnsupportedOperationException("this converter only reads");
    }
}
