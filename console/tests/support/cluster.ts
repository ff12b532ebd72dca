// A real cluster for the tests, run by `ottla dev`, and Ottla's command-line tools.
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const REPOSITORY = fileURLToPath(new URL('../../..', import.meta.url));

export const OTTLA = resolve(process.env.OTTLA ?? join(REPOSITORY, 'target/debug/ottla'));

// By default, a node warns below 10 GiB of free space, and the health of a cluster would depend on the test machine.
const DEFAULT_PROPERTIES = { 'ottla.disk.low.bytes': 0 };

export interface ClusterOptions {
  nodes?: number;
  /** The number of dedicated controllers. */
  controllers?: number;
  /** TLS, SASL and ACLs, with the users admin, alice and bob. */
  secure?: boolean;
  /** Tiered storage in a folder. */
  tiered?: boolean;
  /** Keeps the console of a single node on its port across a restart. Otherwise each start picks a free one. */
  fixedPort?: boolean;
  /** The nodes that run Apache Kafka, from the jars in `$KAFKA_LIBS`. */
  apache?: number[];
  properties?: Record<string, string | number | boolean>;
}

export interface ClusterNode {
  id: number;
  state: 'running' | 'paused' | 'ended';
  pid: number | null;
  port: number | null;
  controller_port: number | null;
  operations_port: number | null;
  dir: string;
}

interface RunOptions {
  input?: string | Buffer;
  user?: string;
}

export async function freePort(): Promise<number> {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}

/** A child process whose output is collected. */
export class Child {
  private stdout = '';
  private stderr = '';
  private readonly closed: Promise<unknown>;

  constructor(readonly process: ChildProcessWithoutNullStreams) {
    process.stdout.setEncoding('utf8').on('data', (text) => {
      this.stdout += text;
    });
    process.stderr.setEncoding('utf8').on('data', (text) => {
      this.stderr += text;
    });
    // A process may exit without reading its input.
    process.stdin.on('error', () => {});
    this.closed = once(process, 'close');
  }

  output = () => this.stdout;

  failure = () =>
    new Error(`${this.process.spawnargs.join(' ')} failed:\n${this.stdout.slice(-4000)}${this.stderr.slice(-4000)}`);

  /** Waits until the process has printed the text, and throws if it ends first. */
  async printed(text: string) {
    while (!(this.stdout + this.stderr).includes(text)) {
      if (this.process.exitCode !== null || this.process.signalCode) throw this.failure();
      await setTimeout(100);
    }
  }

  /** Closes the input, and returns the output once the process has succeeded. */
  async finish(input?: string | Buffer): Promise<string> {
    this.process.stdin.end(input);
    await this.closed;
    if (this.process.exitCode !== 0) throw this.failure();
    return this.stdout;
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM') {
    this.process.kill(signal);
    await this.closed;
  }
}

export class Cluster {
  /** The working directory of tools and commands. */
  readonly dir = mkdtempSync(join(tmpdir(), 'ottla-console-'));
  bootstrap = '';
  nodes: ClusterNode[] = [];
  /** The data directory of `ottla dev`. */
  dataDir = '';
  private readonly ports = new Map<number, number>();
  private readonly everUsedPorts = new Set<number>();
  private readonly dev: Child;
  private readonly lines: AsyncIterator<string>;
  private readonly children = new Set<Child>();
  private readonly apache = new Map<number, Child>();
  private readonly setups = new Map<string, Promise<unknown>>();

  private constructor(readonly options: ClusterOptions) {
    const { nodes = 1, controllers, secure, tiered, properties = {} } = options;
    cpSync(join(REPOSITORY, 'bin'), join(this.dir, 'bin'), { recursive: true });
    symlinkSync(OTTLA, join(this.dir, 'bin/ottla'));
    const args = ['dev', '--ephemeral', '--port', '0', '--ready', 'json', '--until-eof', '--nodes', String(nodes)];
    if (controllers) args.push('--controllers', String(controllers));
    if (secure) args.push('--secure');
    if (tiered) args.push('--tiered');
    for (const [key, value] of Object.entries(properties)) args.push('--override', `${key}=${value}`);
    this.dev = new Child(spawn(OTTLA, args, { cwd: this.dir }));
    this.lines = createInterface(this.dev.process.stdout)[Symbol.asyncIterator]();
  }

  static async start(options: ClusterOptions = {}): Promise<Cluster> {
    if (!existsSync(OTTLA)) throw new Error(`${OTTLA} does not exist: run cargo build, or set OTTLA to the binary`);
    const listener = options.fixedPort && { 'ottla.ops.listener': `127.0.0.1:${await freePort()}` };
    const properties = { ...DEFAULT_PROPERTIES, ...listener, ...options.properties };
    const cluster = new Cluster({ ...options, properties });
    try {
      await cluster.readState();
      if (options.apache) await cluster.switchToApache(options.apache);
    } catch (error) {
      await cluster.close();
      throw error;
    }
    if (options.secure) copyFileSync(cluster.secret('admin.properties'), join(cluster.dir, 'client.properties'));
    return cluster;
  }

  private async readState() {
    const { done, value } = await this.lines.next();
    if (done) throw this.dev.failure();
    const state = JSON.parse(value);
    if (state.error) throw new Error(state.error);
    this.bootstrap = state.bootstrap_servers;
    this.nodes = state.nodes.map((node: ClusterNode) =>
      this.apache.has(node.id) ? { ...node, state: 'running' } : node,
    );
    this.dataDir = state.dir;
    for (const node of this.nodes) if (node.operations_port) this.ports.set(node.id, node.operations_port);
    for (const port of this.ports.values()) this.everUsedPorts.add(port);
  }

  private control(command: string, id: number) {
    this.dev.process.stdin.write(`${command} ${id}\n`);
    return this.readState();
  }

  /** Starts Apache Kafka on the configurations and disks of these nodes, as a migration in reverse does. */
  private async switchToApache(ids: number[]) {
    const libs = process.env.KAFKA_LIBS;
    if (!libs) throw new Error('set KAFKA_LIBS to the directory that `cargo xtask peers install` prints');
    const java = process.env.JAVA_HOME ? join(process.env.JAVA_HOME, 'bin/java') : 'java';
    const logging = join(REPOSITORY, 'crates/tests/system-tests/programs/peers/log4j2.properties');
    const flags = [
      '-Xmx512M',
      '-XX:+UseSerialGC',
      '-XX:TieredStopAtLevel=1',
      '-Dpeer.log.level=INFO',
      `-Dlog4j2.configurationFile=${logging}`,
    ];
    const { nodes } = this;
    // If one of them is a controller, the other nodes stay down until it is active.
    const hasController = nodes.some((node) => node.controller_port && ids.includes(node.id));
    const others = hasController ? nodes.map((node) => node.id).filter((id) => !ids.includes(id)) : [];
    for (const id of [...ids, ...others]) await this.kill(id);
    for (const { id, dir } of nodes.filter((node) => ids.includes(node.id)))
      this.apache.set(
        id,
        new Child(spawn(java, [...flags, '-cp', `${libs}/*`, 'kafka.Kafka', join(dir, 'server.properties')])),
      );
    for (const child of this.apache.values()) await child.printed('Kafka Server started');
    for (const id of others) await this.restart(id);
  }

  /** Ends a node that runs Apache Kafka. */
  async killApache(id: number) {
    await this.apache.get(id)?.stop('SIGKILL');
    this.apache.delete(id);
    this.nodes = this.nodes.map((node) => (node.id === id ? { ...node, state: 'ended' } : node));
  }

  kill = (id: number) => this.control('kill', id);
  stop = (id: number) => this.control('stop', id);
  restart = (id: number) => this.control('restart', id);
  pause = (id: number) => this.control('pause', id);
  resume = (id: number) => this.control('resume', id);

  /** The address of a node's console; by default, of the first broker's. */
  url(id = this.nodes.find((node) => node.port)?.id): string {
    const port = this.ports.get(id ?? -1);
    if (!port) throw new Error(`node ${id} has no operations port`);
    return `http://localhost:${port}`;
  }

  /** The token that permits changes through a node's console. A node with authentication has none. */
  token(id = this.nodes.find((node) => node.port)?.id): string | undefined {
    const dir = this.nodes.find((node) => node.id === id)?.dir ?? '';
    const file = [dir, join(dir, 'data')].map((it) => join(it, 'console.token')).find(existsSync);
    return file ? readFileSync(file, 'utf8').trim() : undefined;
  }

  /** Returns whether a URL belongs to the console of one of the nodes. */
  serves = ({ hostname, port }: URL) =>
    ['localhost', '127.0.0.1'].includes(hostname) && this.everUsedPorts.has(Number(port));

  /** The path of a file that `--secure` generates. */
  secret = (name: string) => join(this.dataDir, 'secrets', name);

  password(user: string): string {
    const line = readFileSync(this.secret('users.properties'), 'utf8')
      .split('\n')
      .find((it) => it.startsWith(`${user}=`));
    if (!line) throw new Error(`there is no user ${user}`);
    return line.slice(user.length + 1);
  }

  private child(program: string, args: string[]): Child {
    const env = { ...process.env, PATH: join(this.dir, 'bin') + delimiter + process.env.PATH };
    const child = new Child(spawn(program, args, { cwd: this.dir, env }));
    this.children.add(child);
    return child;
  }

  /** `name` may include subcommands, as in `topic create`. */
  private toolArgs(name: string, args: string[], user = 'admin'): string[] {
    const config = this.options.secure ? ['--command-config', this.secret(`${user}.properties`)] : [];
    return [...name.replace(/\.sh$/, '').split(' '), '--bootstrap-server', this.bootstrap, ...config, ...args];
  }

  run = (args: string[], { input }: RunOptions = {}) => this.child(OTTLA, args).finish(input);

  tool = (name: string, args: string[] = [], options: RunOptions = {}) =>
    this.run(this.toolArgs(name, args, options.user), options);

  spawn = (name: string, args: string[] = [], { user }: RunOptions = {}) =>
    this.child(OTTLA, this.toolArgs(name, args, user));

  shell = (command: string, { input }: RunOptions = {}) => this.child('sh', ['-ec', command]).finish(input);

  async createTopic(
    name: string,
    options: { partitions?: number; replicas?: number; configs?: Record<string, string | number> } = {},
  ) {
    const { partitions = 1, replicas, configs = {} } = options;
    const args = ['--create', '--topic', name, '--partitions', String(partitions)];
    if (replicas) args.push('--replication-factor', String(replicas));
    for (const [key, value] of Object.entries(configs)) args.push('--config', `${key}=${value}`);
    await this.tool('kafka-topics', args);
  }

  /** Writes one record per line. `args` are options of `kafka-console-producer`. */
  async produce(topic: string, lines: string[], args: string[] = []) {
    await this.tool('kafka-console-producer', ['--topic', topic, ...args], { input: `${lines.join('\n')}\n` });
  }

  /** Calls the JSON API, with POST if there is a body. Throws unless the request succeeds. */
  async api(path: string, { body, user = 'admin' }: { body?: unknown; user?: string } = {}) {
    const headers: Record<string, string> = {
      'x-ottla-console': this.token() ?? '1',
      'content-type': 'application/json',
    };
    if (this.options.secure) headers.authorization = `Basic ${btoa(`${user}:${this.password(user)}`)}`;
    const method = body === undefined ? 'GET' : 'POST';
    const response = await fetch(this.url() + path, { method, headers, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
    return response.json();
  }

  once<T>(key: string, setup: () => Promise<T>): Promise<T> {
    if (!this.setups.has(key)) this.setups.set(key, setup());
    return this.setups.get(key) as Promise<T>;
  }

  /** Ends the tools that are still running. */
  async stopTools() {
    await Promise.all([...this.children].map((child) => child.stop('SIGKILL')));
    this.children.clear();
  }

  async close() {
    await this.stopTools();
    for (const id of this.apache.keys()) await this.killApache(id);
    await this.dev.finish().finally(() => rmSync(this.dir, { recursive: true, force: true }));
  }
}
