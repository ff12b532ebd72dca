// The fixtures of every test: a cluster, and a browser context that reports what the console must never do.
import { type BrowserContext, test as base, expect } from '@playwright/test';
import { assets } from '../../scripts/generate.js';
import { Cluster, type ClusterOptions } from './cluster';

let bundle: Promise<Map<string, string>> | undefined;

/** Replaces the assets in the binary with a fresh bundle. The node's headers, and so its CSP, stay. */
async function serveFromSource(context: BrowserContext, cluster: Cluster) {
  bundle ??= assets({ minify: false });
  const files = await bundle;
  const nameOf = ({ pathname, search }: URL) =>
    search === '?add-slash.js' ? 'add-slash.js' : pathname.slice(1) || 'index.html';
  await context.route(
    (url) => cluster.serves(url) && files.has(nameOf(url)),
    async (route) => {
      const response = await route.fetch().catch(() => undefined);
      if (!response) return route.abort().catch(() => {});
      const { 'content-length': _length, 'content-encoding': _encoding, etag: _etag, ...headers } = response.headers();
      await route.fulfill({ headers, body: files.get(nameOf(new URL(route.request().url()))) });
    },
  );
}

interface TestFixtures {
  clusterOptions: ClusterOptions;
  cluster: Cluster;
  /** Origins besides the nodes' that the test itself opens. */
  allowedOrigins: Set<string>;
}

interface WorkerFixtures {
  /** The cluster of the previous test. */
  shared: { key?: string; cluster?: Cluster };
}

export const test = base.extend<TestFixtures, WorkerFixtures>({
  clusterOptions: [{}, { option: true }],

  shared: [
    // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern
    async ({}, use) => {
      const shared: WorkerFixtures['shared'] = {};
      await use(shared);
      await shared.cluster?.close();
    },
    { scope: 'worker' },
  ],

  cluster: async ({ shared, clusterOptions }, use, { file }) => {
    const key = JSON.stringify([file, clusterOptions]);
    if (!shared.cluster || shared.key !== key || shared.cluster.nodes.some((node) => node.state !== 'running')) {
      await shared.cluster?.close();
      shared.cluster = await Cluster.start(clusterOptions);
      shared.key = key;
    }
    await use(shared.cluster);
    await shared.cluster.stopTools();
  },

  baseURL: ({ cluster }, use) => use(cluster.url()),

  // biome-ignore lint/correctness/noEmptyPattern: as above
  allowedOrigins: ({}, use) => use(new Set()),

  context: async ({ context, cluster, allowedOrigins }, use) => {
    const problems: string[] = [];
    context.on('weberror', (error) => problems.push(`page error: ${error.error().stack}`));
    context.on('console', (message) => {
      const isOwnPage = !allowedOrigins.has(new URL(message.page()?.url() || 'about:blank').origin);
      if (isOwnPage && /Content.Security.Policy/i.test(message.text())) problems.push(message.text());
    });
    context.on('request', (request) => {
      const url = new URL(request.url());
      if (url.protocol !== 'blob:' && !cluster.serves(url) && !allowedOrigins.has(url.origin))
        problems.push(`request to ${url}`);
    });
    // As if the user had opened each node's link.
    const tokens = cluster.nodes.flatMap(({ id, operations_port: port }) => (port ? [[port, cluster.token(id)]] : []));
    await context.addInitScript((byPort) => {
      const token = byPort[location.port];
      if (token) localStorage.setItem('ottla.token./', token);
    }, Object.fromEntries(tokens));
    if (process.env.CONSOLE_FROM_SOURCE) await serveFromSource(context, cluster);
    await use(context);
    expect(problems, 'page errors, CSP violations and requests to other origins').toEqual([]);
  },
});
