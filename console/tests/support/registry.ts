// A schema registry on loopback that requires a password, and whose faults a test controls. It forwards requests to
// SCHEMA_REGISTRY_URL if that is set, and otherwise imitates the part of Confluent's API that the console uses.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

export const USER_INFO = 'console:s3cret-of-the-registry';

export interface Source {
  schema: string;
  schemaType?: string;
  references?: { name: string; subject: string; version: number }[];
}

type Reply = [status: number, body: unknown];
/** A reply, or what happens to the connection instead. `undefined` serves the request. */
type Fault = (method: string, path: string) => Reply | 'close' | 'hang' | undefined;

const NOT_FOUND: Reply = [404, { error_code: 40401, message: 'Not found' }];

class Imitation {
  private readonly schemas: Source[] = [];
  private readonly levels = new Map<string, string>();
  private readonly versions: { subject: string; version: number; id: number; isDeleted?: boolean }[] = [];

  handle(method: string, path: string, body: Source & { compatibility: string }): Reply {
    const parts = (path.split('?')[0] ?? '').split('/').slice(1).map(decodeURIComponent);
    const isCheck = parts[0] === 'compatibility';
    const [collection, subject, child, version] = parts.slice(isCheck ? 1 : 0);
    const live = this.versions.filter((it) => !it.isDeleted);
    if (collection === 'schemas') {
      const source = this.schemas[Number(child) - 1];
      return source ? [200, version ? live.filter((it) => it.id === Number(child)) : source] : NOT_FOUND;
    }
    if (collection === 'config') {
      if (subject && method === 'PUT') this.levels.set(subject, body.compatibility);
      const level = subject ? this.levels.get(subject) : 'BACKWARD';
      return level ? [200, method === 'PUT' ? body : { compatibilityLevel: level }] : NOT_FOUND;
    }
    if (!subject) return [200, [...new Set(live.map((it) => it.subject))]];
    const own = live.filter((it) => it.subject === subject);
    // Like Apicurio, whose check ignores references.
    if (isCheck && body.references?.length) return [422, { error_code: 42201, message: 'Invalid schema' }];
    if (collection === 'mode' || parts.at(-1) === 'referencedby') return NOT_FOUND;
    if (method === 'POST' && !child) {
      const existing = own.find((it) => this.schemas[it.id - 1]?.schema === body.schema);
      return existing ? [200, existing] : NOT_FOUND;
    }
    if (method === 'POST') {
      const messages = this.conflicts(subject, own.at(-1)?.id, body);
      if (isCheck) return [200, { is_compatible: messages.length === 0, messages }];
      if (messages.length) return [409, { error_code: 409, message: messages.join() }];
      const id = this.schemas.push(body);
      this.versions.push({ subject, id, version: this.versions.filter((it) => it.subject === subject).length + 1 });
      return [200, { id }];
    }
    const chosen = version === 'latest' ? own.slice(-1) : own.filter((it) => !version || it.version === +version);
    if (!chosen[0]) return NOT_FOUND;
    if (method === 'GET' && version) return [200, { ...chosen[0], ...this.schemas[chosen[0].id - 1] }];
    if (method === 'DELETE') for (const it of chosen) it.isDeleted = true;
    return [200, version ? chosen[0].version : chosen.map((it) => it.version)];
  }

  /** The one rule here: a new field of an Avro record needs a default. */
  private conflicts(subject: string, latestId: number | undefined, next: Source): string[] {
    const latest = this.schemas[(latestId ?? 0) - 1];
    if (!latest || (next.schemaType ?? 'AVRO') !== 'AVRO' || this.levels.get(subject) === 'NONE') return [];
    const fields = (source: Source): { name: string }[] => JSON.parse(source.schema).fields ?? [];
    return fields(next)
      .filter((field) => !('default' in field) && !fields(latest).some((old) => old.name === field.name))
      .map((field) => `${field.name} has no default`);
  }
}

export class Registry {
  fault: Fault | undefined;
  private readonly imitation = new Imitation();

  private readonly server = createServer(async (request, response) => {
    const { method = 'GET', url = '', headers } = request;
    const body = await text(request);
    const isKnown = headers.authorization === `Basic ${btoa(USER_INFO)}`;
    const fault = isKnown ? this.fault?.(method, url) : ([401, {}] satisfies Reply);
    if (fault === 'hang') return;
    if (fault === 'close') return request.socket.destroy();
    const [status, reply] = fault ?? (await this.serve(method, url, body, headers['content-type']));
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(reply));
  });

  static async start(): Promise<Registry> {
    const registry = new Registry();
    await once(registry.server.listen(0, '127.0.0.1'), 'listening');
    return registry;
  }

  get url() {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  private async serve(method: string, path: string, body: string, type?: string): Promise<Reply> {
    const real = process.env.SCHEMA_REGISTRY_URL;
    if (!real) return this.imitation.handle(method, path, JSON.parse(body || '{}'));
    const headers = { accept: 'application/json', ...(type && { 'content-type': type }) };
    const response = await fetch(real + path, { method, headers, body: body || undefined });
    return [response.status, await response.json()];
  }

  /** Calls the registry directly, without faults. Throws unless the request succeeds. */
  async call<T>(method: string, parts: (string | number)[], body?: unknown): Promise<T> {
    const path = `/${parts.map(encodeURIComponent).join('/')}`;
    const [status, reply] = await this.serve(method, path, body ? JSON.stringify(body) : '', 'application/json');
    if (status !== 200) throw new Error(`${method} ${path}: ${status} ${JSON.stringify(reply)}`);
    return reply as T;
  }

  /** Returns the schema's ID. */
  async register(subject: string, source: Source): Promise<number> {
    return (await this.call<{ id: number }>('POST', ['subjects', subject, 'versions'], source)).id;
  }

  versions = (subject: string) => this.call<number[]>('GET', ['subjects', subject, 'versions']);
  subjects = () => this.call<string[]>('GET', ['subjects']);

  close() {
    this.server.close();
    this.server.closeAllConnections();
  }
}
