// A Kafka client that pushes one metric (KIP-714). Ottla's own tools do not push telemetry.
import { on, once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';

const [SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE] = [17, 18, 36];
const [GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY] = [71, 72];
const NO_TAGS = Buffer.of(0);

const varint = (value: number): Buffer =>
  value < 128 ? Buffer.of(value) : Buffer.concat([Buffer.of((value % 128) + 128), varint(value >> 7)]);

function int(value: number, bytes: number): Buffer {
  const buffer = Buffer.alloc(bytes);
  buffer.writeIntBE(value, 0, bytes);
  return buffer;
}

const compact = (value: string | Buffer) => Buffer.concat([varint(Buffer.byteLength(value) + 1), Buffer.from(value)]);

/** A length-delimited Protobuf field. */
function field(number: number, ...parts: (string | Buffer)[]): Buffer {
  const content = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.of(number * 8 + 2), varint(content.length), content]);
}

/** OpenTelemetry's `MetricsData` with one gauge, which has the label `topic`. */
function gauge(name: string, topic: string, value: number): Buffer {
  const asDouble = Buffer.alloc(9, 4 * 8 + 1);
  asDouble.writeDoubleLE(value, 1);
  const point = field(1, asDouble, field(7, field(1, 'topic'), field(2, field(1, topic))));
  return field(1, field(2, field(2, field(1, name), field(5, point))));
}

interface Listener {
  port: number;
  /** For TLS and SASL/PLAIN. */
  login?: { ca: Buffer; user: string; password: string };
}

/** Pushes a gauge, and returns the connection. The broker shows the client while that is open. */
export async function pushGauge(
  { port, login }: Listener,
  clientId: string,
  name: string,
  topic: string,
  value: number,
) {
  const socket = login
    ? connectTls(port, '127.0.0.1', { ca: login.ca, servername: 'localhost' })
    : connect(port, '127.0.0.1');
  await once(socket, login ? 'secureConnect' : 'connect');
  const chunks = on(socket, 'data');
  const request = async (key: number, version: number, ...body: Buffer[]) => {
    const header = [
      int(key, 2),
      int(version, 2),
      int(0, 4),
      int(Buffer.byteLength(clientId), 2),
      Buffer.from(clientId),
    ];
    const tags = key === SASL_HANDSHAKE ? [] : [NO_TAGS];
    const frame = Buffer.concat([...header, ...tags, ...body, ...tags]);
    socket.write(Buffer.concat([int(frame.length, 4), frame]));
    let response = Buffer.alloc(0);
    while (response.length < 4 || response.length < 4 + response.readInt32BE(0)) {
      response = Buffer.concat([response, (await chunks.next()).value[0]]);
    }
    return response;
  };
  /** Skips the length, the header and the throttle time, and checks the error code. */
  const payload = (response: Buffer) => {
    if (response.readInt16BE(13) !== 0) throw new Error(`telemetry failed with error code ${response.readInt16BE(13)}`);
    return response.subarray(15);
  };
  await request(API_VERSIONS, 3, compact('test-client'), compact('1.2.3'));
  if (login) {
    await request(SASL_HANDSHAKE, 1, int(5, 2), Buffer.from('PLAIN'));
    await request(SASL_AUTHENTICATE, 2, compact(`\0${login.user}\0${login.password}`));
  }
  const instanceAndSubscription = payload(await request(GET_TELEMETRY_SUBSCRIPTIONS, 0, Buffer.alloc(16))).subarray(
    0,
    20,
  );
  const notTerminatingNotCompressed = Buffer.of(0, 0);
  payload(
    await request(
      PUSH_TELEMETRY,
      0,
      instanceAndSubscription,
      notTerminatingNotCompressed,
      compact(gauge(name, topic, value)),
    ),
  );
  return socket;
}
