// What a user who may read one prefix can learn through any route, and the sessions of two clusters on one host.
import { readFileSync } from 'node:fs';
import { Cluster, expect, logIn, test } from './support';
import { pushGauge } from './support/telemetry';

test.use({ clusterOptions: { secure: true } });

const SECRET = /secret-(topic|group|client|user|shares)/;

test('no route shows a user what the ACLs hide', async ({ page, cluster }) => {
  await cluster.createTopic('secret-topic');
  await cluster.produce('secret-topic', ['a', 'b']);
  await cluster.tool('kafka-console-consumer', [
    '--topic',
    'secret-topic',
    '--group',
    'secret-group',
    '--from-beginning',
    '--max-messages',
    '1',
  ]);
  await cluster.tool('kafka-acls', [
    '--add',
    '--deny-principal',
    'User:bob',
    '--group',
    'secret-',
    '--resource-pattern-type',
    'prefixed',
  ]);
  cluster.spawn('kafka-console-share-consumer', ['--topic', 'greetings', '--group', 'secret-shares']);
  await cluster.api('/api/schemas/secret-topic-value/versions', { body: { format: 'AVRO', schema: '"string"' } });
  await cluster.tool('kafka-configs', [
    '--alter',
    '--client',
    'secret-user',
    '--add-config',
    'producer_byte_rate=1000000',
  ]);
  await cluster.produce('greetings', ['hello'], ['--command-property', 'client.id=secret-user']);
  await cluster.tool('kafka-client-metrics', ['--alter', '--name', 'all', '--metrics', '*', '--interval', '60000']);
  const login = { ca: readFileSync(cluster.secret('ca.pem')), user: 'admin', password: cluster.password('admin') };
  const connection = await pushGauge(
    { port: cluster.nodes[0].port, login },
    'secret-client',
    'org.apache.kafka.x',
    'greetings',
    1,
  );

  const read = async (user: string, path: string) => {
    const authorization = `Basic ${btoa(`${user}:${cluster.password(user)}`)}`;
    const response = await fetch(cluster.url() + path, { headers: { authorization } });
    if (!path.startsWith('/api/watch')) return response.text();
    const stream = response.body.getReader();
    return stream.read().then(({ value }) => stream.cancel().then(() => Buffer.from(value).toString()));
  };
  for (const name of ['topic', 'group', 'client', 'user', 'shares']) {
    await expect.poll(() => read('admin', '/metrics')).toContain(`secret-${name}`);
  }
  const [client] = (await cluster.api('/api/clients')).clients;
  const { id } = cluster.nodes[0];
  const { paths } = await cluster.api('/api/openapi.json');
  const routes = Object.keys(paths).filter((path) => paths[path].get);
  for (const [topic, group] of [
    ['greetings', 'any'],
    ['secret-topic', 'secret-group'],
  ]) {
    const names = { topic, group, subject: `${topic}-value`, client: client.id, id, node: id };
    for (const route of [...routes, '/metrics', '/metrics?only=node', '/healthz?verbose', '/readyz']) {
      const path = route.replace(/\{(\w+)\}/g, (_, name) => names[name] ?? expect(name).toBe('a known parameter'));
      const text = await read('bob', path);
      // An error may repeat the name that was requested.
      if (route.endsWith('/{group}/history') && SECRET.test(path)) expect(JSON.parse(text).records).toEqual([]);
      else if (SECRET.test(path)) expect.soft(Object.keys(JSON.parse(text)), `${path}: ${text}`).toEqual(['error']);
      else expect(text, path).not.toMatch(SECRET);
    }
  }
  // A single node warns that its quorum has no fault tolerance. Other warnings name topics.
  expect((await cluster.api('/api/node')).notices).not.toEqual([]);
  expect((await cluster.api('/api/node', { user: 'bob' })).notices).toEqual([]);
  expect(await (await fetch(`${cluster.url()}/readyz`)).text()).toBe('ready\n');

  await logIn(page, cluster, 'bob');
  await page.getByRole('link', { name: 'Clients' }).click();
  await expect(page.getByText('requires DESCRIBE_CONFIGS on the cluster')).toBeVisible();
  await page.getByRole('link', { name: 'Telemetry' }).click();
  await expect(page.getByRole('alert')).toContainText('that needs DescribeConfigs on the cluster');
  connection.destroy();
});

test('a login to another cluster on the host does not end the first', async ({
  page,
  context,
  cluster,
  allowedOrigins,
}) => {
  const other = await Cluster.start({ secure: true });
  try {
    allowedOrigins.add(other.url());
    await logIn(page, cluster, 'admin');
    const second = await context.newPage();
    await second.goto(other.url());
    await logIn(second, other, 'admin');
    await page.reload();
    await expect(page.getByRole('button', { name: 'Log out' })).toBeVisible();
  } finally {
    await other.close();
  }
});
