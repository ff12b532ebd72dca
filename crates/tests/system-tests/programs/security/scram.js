// kafkajs writes a record over TLS and by SCRAM, and reads it back.
//
//   node scram.js BOOTSTRAP CA MECHANISM USER PASSWORD TOPIC
const fs = require('fs');
const { Kafka, logLevel } = require('kafkajs');

const [bootstrap, ca, mechanism, username, password, topic] = process.argv.slice(2);
const kafka = new Kafka({
  brokers: [bootstrap],
  logLevel: logLevel.ERROR,
  ssl: { ca: [fs.readFileSync(ca)] },
  sasl: { mechanism: mechanism.toLowerCase(), username, password },
});

async function main() {
  const wanted = `kafkajs ${mechanism}`;
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value: wanted }] });
  await producer.disconnect();
  const consumer = kafka.consumer({ groupId: `kafkajs-${mechanism}` });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((done, failed) => {
    setTimeout(() => failed(new Error('nothing came')), 30000).unref();
    consumer.run({ eachMessage: async ({ message }) => message.value.toString() === wanted && done() });
  });
  await consumer.disconnect();
  console.log(wanted);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
