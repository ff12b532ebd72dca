"""Produces and consumes orders as Avro, Protobuf and JSON with Confluent's serializers, at their default settings.

usage: orders.py BOOTSTRAP_SERVERS REGISTRY_URL

Each round adds a field to the three schemas, which all refer to another subject, and prints `round N`. It uses new
registry clients, so that no cache hides a failure. The program stops after the round in which its input is closed.
"""

import itertools
import json
import select
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2

TIMEOUT_SECONDS = 60


def reference(registry, name, subject, schema):
    registry.register_schema(subject, schema)
    return SchemaReference(name, subject, registry.lookup_schema(subject, schema).version)


def avro(writer, reader, order, notes):
    customer = {"type": "record", "name": "Customer", "namespace": "shop", "fields": [{"name": "name", "type": "string"}]}
    fields = [{"name": "id", "type": "string"}, {"name": "customer", "type": "shop.Customer"}]
    fields += [{"name": note, "type": "string", "default": ""} for note in notes]
    schema = Schema(
        json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields}, indent=2),
        "AVRO",
        [reference(writer, "shop.Customer", "customer-avro", Schema(json.dumps(customer), "AVRO"))],
    )
    return order, AvroSerializer(writer, schema), AvroDeserializer(reader)


def json_schema(writer, reader, order, notes):
    customer = {"type": "object", "properties": {"name": {"type": "string"}}, "required": ["name"]}
    properties = {"id": {"type": "string"}, "customer": {"$ref": "customer.json"}}
    properties.update({note: {"type": "string"} for note in notes})
    schema = Schema(
        json.dumps({"title": "Order", "type": "object", "properties": properties, "additionalProperties": False}),
        "JSON",
        [reference(writer, "customer.json", "customer-json", Schema(json.dumps(customer), "JSON"))],
    )
    return order, JSONSerializer(schema, writer), JSONDeserializer(None, schema_registry_client=reader)


def protobuf(writer, reader, order, notes):
    """Builds the descriptors that protoc would generate. The serializer registers the imported file by itself."""

    def field(name, number, message=None):
        kind = f'TYPE_MESSAGE type_name: "{message}"' if message else "TYPE_STRING"
        return f'field {{ name: "{name}" number: {number} label: LABEL_OPTIONAL type: {kind} }}'

    customer = f"""
        name: "shop/customer.proto" package: "shop" syntax: "proto3"
        message_type {{ name: "Customer" {field("name", 1)} }}"""
    orders = f"""
        name: "shop/order.proto" package: "shop" syntax: "proto3"
        dependency: "shop/customer.proto" dependency: "google/protobuf/timestamp.proto"
        message_type {{ name: "Refund" {field("order", 1)} }}
        message_type {{
            name: "Order" {field("id", 1)} {field("customer", 2, ".shop.Customer")}
            {field("placed", 3, ".google.protobuf.Timestamp")}
            {" ".join(field(note, number) for number, note in enumerate(notes, 4))}
        }}"""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in (customer, orders):
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    Order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
    message = Order(**order, placed={"seconds": 1_700_000_000})
    return message, ProtobufSerializer(Order, writer), ProtobufDeserializer(Order, schema_registry_client=reader)


FORMATS = {"orders-avro": avro, "orders-protobuf": protobuf, "orders-json": json_schema}


def run_round(number, url, producer, consumer):
    writer, reader = SchemaRegistryClient({"url": url}), SchemaRegistryClient({"url": url})
    notes = [f"note{index}" for index in range(1, number + 1)]
    order = {"id": f"order-{number}", "customer": {"name": "Ada"}, **{note: "fragile" for note in notes}}
    expected, outcomes = {}, []
    for topic, make in FORMATS.items():
        value, serializer, deserializer = make(writer, reader, order, notes)
        payload = serializer(value, SerializationContext(topic, MessageField.VALUE))
        producer.produce(topic, key=order["id"], value=payload, on_delivery=lambda error, _: outcomes.append(error))
        expected[topic] = value, deserializer
    producer.flush(TIMEOUT_SECONDS)
    assert outcomes == [None] * len(FORMATS), f"round {number}: the delivery reports are {outcomes}"

    deadline = time.monotonic() + TIMEOUT_SECONDS
    while expected:
        assert time.monotonic() < deadline, f"round {number}: no record from {list(expected)}"
        record = consumer.poll(0.1)
        if record is None:
            continue
        if record.error():
            raise KafkaException(record.error())
        # A failover can deliver a record twice.
        if record.key().decode() == order["id"] and record.topic() in expected:
            value, deserializer = expected.pop(record.topic())
            found = deserializer(record.value(), SerializationContext(record.topic(), MessageField.VALUE))
            assert found == value, f"{record.topic()}: wrote {value}, read {found}"
    for topic in FORMATS:
        versions = reader.get_versions(f"{topic}-value")
        assert versions == list(range(1, number + 1)), f"round {number}: {topic}-value has the versions {versions}"


def main(servers, url):
    producer = Producer({"bootstrap.servers": servers})
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "orders", "auto.offset.reset": "earliest"})
    consumer.subscribe(list(FORMATS))
    for number in itertools.count(1):
        run_round(number, url, producer, consumer)
        print(f"round {number}", flush=True)
        if select.select([sys.stdin], [], [], 0.05)[0]:
            break
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
