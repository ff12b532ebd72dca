// Confluent's JavaScript client: its three serializers and deserializers, and its calls of the REST API.
//
// usage: node parcels.js BOOTSTRAP_SERVERS REGISTRY_URL
// It also reads the first round of orders.py, and prints `ok NAME` or `fail NAME: REASON` for each step.

const assert = require('node:assert/strict');
const { create, createFileRegistry, fromJson } = require('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');
const sr = require('@confluentinc/schemaregistry');
const { Kafka, logLevel } = require('kafkajs');

const [servers, url] = process.argv.slice(2);
const kafka = new Kafka({ brokers: servers.split(','), logLevel: logLevel.ERROR });
const { VALUE } = sr.SerdeType;
const PARCEL = { id: 'parcel-1', address: { city: 'Prague' } };

/** Returns a new client, whose caches are empty. */
const registry = () => new sr.SchemaRegistryClient({ baseURLs: [url] });
const avro = (name, fields) => ({ schemaType: 'AVRO', schema: JSON.stringify({ type: 'record', name, fields }) });
const json = (schema) => ({ schemaType: 'JSON', schema: JSON.stringify(schema) });
const plain = (value) => JSON.parse(JSON.stringify(value, (key, member) => (key === '$typeName' ? undefined : member)));

async function firstValue(topic) {
  const consumer = kafka.consumer({ groupId: `javascript-${topic}`, maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic, fromBeginning: true });
  const value = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value) }).catch(reject);
  });
  await consumer.disconnect();
  return value;
}

async function roundTrip(topic, serializer, Deserializer, message) {
  const value = await serializer.serialize(topic, message);
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value }] });
  await producer.disconnect();
  const found = await new Deserializer(registry(), VALUE, {}).deserialize(topic, await firstValue(topic));
  assert.deepEqual(plain(found), PARCEL);
}

async function readOrder(topic, Deserializer) {
  const order = await new Deserializer(registry(), VALUE, {}).deserialize(topic, await firstValue(topic));
  assert.deepEqual([order.id, order.customer.name, order.note1], ['order-1', 'Ada', 'fragile']);
}

const STEPS = {
  async avro() {
    const client = registry();
    await client.register('address-avro', avro('post.Address', [{ name: 'city', type: 'string' }]));
    const references = [{ name: 'post.Address', subject: 'address-avro', version: 1 }];
    const fields = [{ name: 'id', type: 'string' }, { name: 'address', type: 'post.Address' }];
    await client.register('parcels-avro-value', { ...avro('post.Parcel', fields), references });
    const serializer = new sr.AvroSerializer(client, VALUE, { useLatestVersion: true });
    await roundTrip('parcels-avro', serializer, sr.AvroDeserializer, PARCEL);
  },

  async protobuf() {
    const field = (name, number, typeName) =>
      ({ name, jsonName: name, number, label: 'LABEL_OPTIONAL', type: typeName ? 'TYPE_MESSAGE' : 'TYPE_STRING', typeName });
    const file = (name, dependency, message) => ({ name, package: 'post', syntax: 'proto3', dependency, messageType: [message] });
    const files = [
      file('address.proto', [], { name: 'Address', field: [field('city', 1, null)] }),
      file('parcel.proto', ['address.proto'], { name: 'Parcel', field: [field('id', 1, null), field('address', 2, '.post.Address')] }),
    ];
    const types = createFileRegistry(fromJson(FileDescriptorSetSchema, { file: files }));
    const serializer = new sr.ProtobufSerializer(registry(), VALUE, { autoRegisterSchemas: true, registry: types });
    await roundTrip('parcels-protobuf', serializer, sr.ProtobufDeserializer, create(types.getMessage('post.Parcel'), PARCEL));
  },

  async json() {
    const client = registry();
    await client.register('address-json', json({ type: 'object', properties: { city: { type: 'string' } } }));
    const references = [{ name: 'address.json', subject: 'address-json', version: 1 }];
    const properties = { id: { type: 'string' }, address: { $ref: 'address.json' } };
    await client.register('parcels-json-value', { ...json({ type: 'object', properties }), references });
    const serializer = new sr.JsonSerializer(client, VALUE, { useLatestVersion: true, validate: true });
    await roundTrip('parcels-json', serializer, sr.JsonDeserializer, PARCEL);
  },

  'python-avro': () => readOrder('orders-avro', sr.AvroDeserializer),
  'python-protobuf': () => readOrder('orders-protobuf', sr.ProtobufDeserializer),
  'python-json': () => readOrder('orders-json', sr.JsonDeserializer),

  async guid() {
    const headers = {};
    const config = { autoRegisterSchemas: true, schemaIdSerializer: sr.HeaderSchemaIdSerializer };
    const value = await new sr.AvroSerializer(registry(), VALUE, config).serialize('parcels-guid', PARCEL, headers);
    assert.deepEqual(Object.keys(headers), ['__value_schema_id']);
    const found = await new sr.AvroDeserializer(registry(), VALUE, {}).deserialize('parcels-guid', value, headers);
    assert.deepEqual(plain(found), PARCEL);
  },

  async metadata() {
    const metadata = { properties: { owner: 'post' } };
    const id = await registry().register('stamps-value', { ...avro('Stamp', [{ name: 'price', type: 'int' }]), metadata });
    assert.deepEqual((await registry().getBySubjectAndId('stamps-value', id)).metadata.properties, metadata.properties);
  },

  async evolution() {
    const [subject, weight] = ['scales-value', { name: 'weight', type: 'int' }];
    const [first, stricter] = [avro('Scale', [weight]), avro('Scale', [weight, { name: 'unit', type: 'string' }])];
    const id = await registry().register(subject, first);
    assert.equal(await registry().getId(subject, first), id);
    assert.equal(await registry().testSubjectCompatibility(subject, stricter), false);
    await assert.rejects(registry().register(subject, stricter), { status: 409 });
    await registry().updateCompatibility(subject, sr.Compatibility.FORWARD);
    assert.equal((await registry().getConfig(subject)).compatibilityLevel, 'FORWARD');
    assert.notEqual(await registry().register(subject, stricter), id);
    assert.equal(await registry().getVersion(subject, stricter, false, false), 2);
    assert.deepEqual(await registry().deleteSubject(subject), [1, 2]);
    await assert.rejects(registry().getAllVersions(subject), { status: 404, errorCode: 40401 });
    assert.deepEqual(await registry().deleteSubject(subject, true), [1, 2]);
  },
};

(async () => {
  for (const [name, step] of Object.entries(STEPS)) {
    await step().then(
      () => console.log(`ok ${name}`),
      (error) => console.log(`fail ${name}: ${String(error).replaceAll('\n', ' ')}`),
    );
  }
  // A failed step can leave a connection open.
  process.exit(0);
})();
