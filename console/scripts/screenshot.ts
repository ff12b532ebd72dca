// Makes the README's picture: the overview of three nodes that have served a small shop for a few minutes.
// With SCREENSHOTS=DIR it also saves the other pages, for a review of the design.
import { fileURLToPath } from 'node:url';
import { type Cluster, expect, screenshot, test } from '../tests/support';

const PICTURE = fileURLToPath(new URL('../../docs/images/console.png', import.meta.url));
const TRAFFIC_SECONDS = Number(process.env.TRAFFIC_SECONDS ?? 300);

const CITIES = ['Seoul', 'Berlin', 'Austin', 'Lisbon', 'Osaka'];

/** `rate` is the average number of records per second. */
const TOPICS = [
  { name: 'orders', partitions: 6, rate: 60, groups: ['fulfillment', 'invoicing'] },
  { name: 'payments', partitions: 3, rate: 25, groups: ['fraud-detection'] },
  { name: 'clickstream', partitions: 6, rate: 240, groups: ['analytics', 'recommendations'] },
  { name: 'customers', partitions: 3, configs: { 'cleanup.policy': 'compact' } },
  { name: 'shipments', partitions: 3, configs: { 'retention.ms': 30 * 86_400_000 } },
];

function record(id: number): string {
  const order = {
    id,
    customer: `c-${(id * 7919) % 9973}`,
    city: CITIES[id % CITIES.length],
    total: ((id * 7717) % 20_000) / 100,
  };
  return `order-${id}\t${JSON.stringify({ ...order, items: [{ sku: `A-${id % 311}`, quantity: (id % 3) + 1 }] })}\n`;
}

/** Produces in waves until the returned function is called. */
function produce(cluster: Cluster, topic: string, rate: number): () => void {
  const options = ['--topic', topic, '--reader-property', 'parse.key=true'];
  const { stdin } = cluster.spawn('kafka-console-producer', options).process;
  let id = 100_000;
  const timer = setInterval(() => {
    const seconds = Date.now() / 1000 + rate;
    const count = (rate / 2) * (1 + 0.35 * Math.sin(seconds / 23) + 0.15 * Math.sin(seconds / 7));
    stdin.write(Array.from({ length: count }, () => record(id++)).join(''));
  }, 500);
  return () => clearInterval(timer);
}

test.use({ clusterOptions: { nodes: 3 }, viewport: { width: 1440, height: 888 } });

test('screenshot', async ({ page, cluster }) => {
  const producers = [];
  for (const { name, rate, groups = [], ...options } of TOPICS) {
    await cluster.createTopic(name, { replicas: 3, ...options });
    if (!rate) continue;
    producers.push(produce(cluster, name, rate));
    for (const group of groups) {
      cluster.spawn('kafka-console-consumer', ['--topic', name, '--group', group, '--from-beginning']);
    }
  }
  await page.goto('/');
  await page.waitForTimeout(TRAFFIC_SECONDS * 1000);
  await expect(page.getByRole('banner')).toContainText('Healthy');
  await page.screenshot({ path: PICTURE });

  const others = [
    '',
    'topics',
    'topics/orders/records',
    'topics/orders/partitions',
    'topics/orders/configs',
    'groups',
    'groups/fulfillment',
    'nodes',
    'nodes/1',
    'schemas',
    'security',
  ];
  for (const address of process.env.SCREENSHOTS ? others : []) {
    await page.goto(`/#/${address}`);
    await page.waitForTimeout(1500);
    await expect(page.locator('.state.loading')).toHaveCount(0);
    await screenshot(page, address.replaceAll('/', '-') || 'overview');
  }
  for (const stop of producers) stop();
});
