// The overview: its charts, problems and fault tolerance, on healthy and on failing clusters.
import { on, once } from 'node:events';
import { connect } from 'node:net';
import type { Page } from '@playwright/test';
import { type Cluster, expect, expectAccessible, expectNoOverflow, logIn, screenshot, test } from './support';

const GROUP = `<img src=x onerror=alert(1)>/"billing"`;

const problems = (page: Page, name = 'Problems') => page.getByRole('list', { name }).getByRole('listitem');
const tolerance = (page: Page) => page.getByRole('list', { name: 'Fault tolerance' });
const chart = (page: Page, title: string) => page.getByRole('img', { name: new RegExp(`^${title}\\.`) });
const figure = (page: Page, label: string) => page.locator('.stat', { has: page.getByText(label, { exact: true }) });

/** Returns how many requests of these kinds the nodes have received. The scrapes send none. */
async function requests(cluster: Cluster, kinds: string): Promise<number> {
  const pattern = new RegExp(`^kafka_network_requestmetrics_requests_total.*request="(?:${kinds})".* (\\S+)$`, 'gm');
  let sum = 0;
  for (const { id } of cluster.nodes) {
    const metrics = await (await fetch(`${cluster.url(id)}/metrics?only=node`)).text();
    for (const [, count] of metrics.matchAll(pattern)) sum += Number(count);
  }
  return sum;
}

/** Sends DescribeConfigs for one key of the only broker, and returns the response as text. */
async function describeKey(cluster: Cluster, key: string): Promise<string> {
  const [{ id, port }] = cluster.nodes;
  const int32 = (value: number) => Buffer.of(0, 0, value >> 8, value);
  const string = (text: string) => Buffer.concat([Buffer.of(0, text.length), Buffer.from(text)]);
  const header = [Buffer.of(0, 32, 0, 1), int32(0), string('test-client')];
  const resource = [Buffer.of(4), string(String(id)), int32(1), string(key)];
  const frame = Buffer.concat([...header, int32(1), ...resource, Buffer.of(0)]);
  const socket = connect(Number(port), '127.0.0.1');
  await once(socket, 'connect');
  socket.write(Buffer.concat([int32(frame.length), frame]));
  let response = Buffer.alloc(0);
  for await (const [chunk] of on(socket, 'data', { close: ['close'] })) {
    response = Buffer.concat([response, chunk]);
    if (response.length >= 4 && response.length >= 4 + response.readInt32BE(0)) break;
  }
  socket.destroy();
  return response.toString();
}

test.describe('one node', () => {
  test.use({
    clusterOptions: {
      properties: {
        'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
        'allow.everyone.if.no.acl.found': true,
      },
    },
  });

  test('the first start shows commands that work', async ({ page, cluster }) => {
    await page.goto('/');
    await expect(page.getByText('The cluster is healthy')).toBeVisible();
    await expect(tolerance(page)).toContainText('A single node has no fault tolerance');
    await expect(chart(page, 'Disk usage')).toHaveAccessibleName(/Node \d.*%/);
    await expectAccessible(page);
    await screenshot(page, 'overview-first-start');

    const commands = await page.locator('pre', { hasText: 'kafka-topics.sh' }).innerText();
    expect(await cluster.shell(commands)).toContain('first record');
    await expect(page.getByText('Ready for the first records')).toBeHidden();
    await expect(figure(page, 'Topics')).toContainText('1 partition');
  });

  test('a node report names only topics that the client may describe', async ({ cluster }) => {
    for (const topic of ['public', 'secret']) {
      await cluster.createTopic(topic);
      await cluster.produce(topic, ['x']);
    }
    const report = () => describeKey(cluster, 'ottla.report.topics');
    await expect.poll(report).toContain('"secret"');
    await cluster.tool('kafka-acls', ['--add', '--deny-principal', 'User:ANONYMOUS', '--topic', 'secret']);
    await expect.poll(report).not.toContain('"secret"');
    await cluster.produce('public', ['x']);
    await expect.poll(report).toContain('"public"');

    const connections = () => describeKey(cluster, 'ottla.report.connections');
    const consumer = cluster.spawn('kafka-console-consumer', ['--topic', 'public']);
    await expect.poll(connections).toContain('"client_id":"console-consumer"');
    await consumer.stop();
    await expect.poll(connections).not.toContain('console-consumer');
    const all = await cluster.tool('kafka-configs', ['--describe', '--all', '--broker', String(cluster.nodes[0].id)]);
    expect(all).not.toContain('ottla.report');
    await expect(cluster.api('/api/history?node=99')).rejects.toThrow('there is no broker 99');
    await expect(cluster.api('/api/history?node=x')).rejects.toThrow('400');
  });
});

test.describe('three nodes', () => {
  test.use({ clusterOptions: { nodes: 3 } });

  test('charts cover every broker and the time before the first visit, and an outage is explained', async ({
    page,
    cluster,
  }) => {
    const [first, second, third] = cluster.nodes.map((node) => node.id);
    await cluster.createTopic('orders', { partitions: 3, replicas: 3, configs: { 'min.insync.replicas': 2 } });

    await test.step('an unused console sends no request, yet the brokers keep their history', async () => {
      const consoleRequests = 'ListGroups|ListOffsets|OffsetFetch|DescribeConfigs|DescribeQuorum';
      const before = await requests(cluster, consoleRequests);
      // Twelve seconds of traffic span at least two steps of the history.
      const load = ['--topic', 'orders', '--num-records', '600', '--throughput', '50', '--record-size', '20000'];
      await cluster.tool('kafka-producer-perf-test', load);
      expect(await requests(cluster, consoleRequests)).toBe(before);
      const { traffic } = await cluster.api('/api/history');
      expect(traffic.records_in.filter((rate: number) => rate > 0).length).toBeGreaterThanOrEqual(2);
      expect(await requests(cluster, consoleRequests)).toBeGreaterThan(before);
      for (const node of [first, second, third]) {
        expect((await cluster.api(`/api/history?node=${node}`)).traffic.bytes_in.some(Boolean)).toBe(true);
      }
    });

    await test.step('a healthy cluster', async () => {
      const consume = ['--topic', 'orders', '--group', GROUP, '--from-beginning', '--max-messages', '100'];
      await cluster.tool('kafka-console-consumer', consume);
      await page.goto('/');
      await expect(page.getByText('The cluster is healthy')).toBeVisible();
      await expect(figure(page, 'Brokers')).toContainText('3 of 3');
      await expect(tolerance(page)).toContainText('Survives the failure of any one node');
      await expect(tolerance(page)).toContainText('The quorum survives 1 more controller failure');
      await expect(chart(page, 'Throughput')).toHaveAccessibleName(/Produced.*iB\/s.*Consumed.*iB\/s/);
      await expect(chart(page, 'Produce latency')).toHaveAccessibleName(/p99.* m?s/);
      await expect(page.getByRole('row').filter({ hasText: GROUP })).toContainText('500');
      await expect(chart(page, 'Consumer lag')).toHaveAccessibleName(/All groups.*500/);
      const history = await cluster.api(`/api/groups/${encodeURIComponent(GROUP)}/history`);
      expect(history.records.at(-1)).toBe(500);
      await expectAccessible(page);
      await expectNoOverflow(page);
      await screenshot(page, 'overview');

      await page.getByRole('radio', { name: 'Time' }).check();
      await page.getByRole('radio', { name: '5 min', exact: true }).check();
      await expect(page).toHaveURL(/lag=time&period=5m/);
      await expect(chart(page, 'Consumer lag')).toHaveAccessibleName(/Slowest group/);
    });

    await test.step('a topic with one replica', async () => {
      await cluster.tool('kafka-topics', ['--create', '--topic', 'fragile', '--replica-assignment', String(third)]);
      await expect(tolerance(page)).toContainText(`Does not survive the failure of node ${third}`);
      await expect(tolerance(page)).toContainText('1 partition would go offline');
    });

    await test.step('one node is killed', async () => {
      await cluster.kill(third);
      // Other programs may be filling the test machine's disk.
      await expect(problems(page).filter({ hasNotText: 'filling up' }).getByRole('heading')).toHaveText([
        '1 partition is offline',
        `Broker ${third} is down`,
        `Controller ${third} is missing from the quorum`,
        /partitions are under-replicated/,
      ]);
      await expect(problems(page).first()).toContainText(`Start broker ${third}.`);
      await expect(problems(page).first().getByRole('link')).toHaveAttribute('href', '#/topics/fragile/partitions');
      await expect(tolerance(page)).toContainText(`Does not survive the failure of node ${first} or ${second}`);
      await expect(page.getByText(`No response from broker ${third}`)).toBeVisible();
      expect((await cluster.api(`/api/history?node=${third}`)).traffic.bytes_in.some(Boolean)).toBe(true);
      await expectAccessible(page);
      await expectNoOverflow(page);
      await screenshot(page, 'overview-outage');
    });

    await test.step('the quorum is lost, and returns', async () => {
      await cluster.kill(second);
      await expect(problems(page).first()).toContainText(`Nodes ${second}, ${third} are down.`);
      await expect(problems(page).first()).toContainText('There is no active controller');
      await expect(tolerance(page)).toContainText('The quorum has no majority');
      await expect(page.getByText(`No response from brokers ${second}, ${third}`)).toBeVisible();
      await expect(figure(page, 'Controllers')).toContainText('none is active');
      await screenshot(page, 'overview-no-quorum');
      await cluster.restart(second);
      await cluster.restart(third);
      await expect(page.getByText('The cluster is healthy')).toBeVisible({ timeout: 90_000 });
    });
  });
});

test.describe('a separate controller and a low disk, in Korean', () => {
  test.use({
    locale: 'ko-KR',
    clusterOptions: { nodes: 1, controllers: 1, properties: { 'ottla.disk.low.bytes': 2 ** 52 } },
  });

  test('both consoles show their problems', async ({ page, cluster }) => {
    const [broker, controller] = [true, false].map((is) => cluster.nodes.find((node) => !!node.port === is)?.id);
    await page.goto('/');
    await expect(problems(page, '문제')).toContainText([`${broker}번 노드의 디스크가 거의 찼습니다`]);
    await expect(page.getByText(`노드 ${controller}: 쿼럼 과반수 상실`)).toBeVisible();
    await screenshot(page, 'overview-korean');

    await page.goto(cluster.url(controller));
    await expect(page.getByText('이 노드는 컨트롤러 전용입니다')).toBeVisible();
    await expect(problems(page, '문제')).toContainText([`${controller}번 노드의 디스크가 거의 찼습니다`]);
    await expectAccessible(page);
  });
});

test.describe('with ACLs', () => {
  test.use({ clusterOptions: { secure: true } });

  test('a user sees only the lag and traffic that the ACLs allow', async ({ page, cluster }) => {
    await cluster.createTopic('payroll');
    await cluster.produce('payroll', ['a', 'b', 'c']);
    const consume = ['--topic', 'payroll', '--group', 'payroll', '--from-beginning', '--max-messages', '1'];
    await cluster.tool('kafka-console-consumer', consume);
    await expect.poll(async () => (await cluster.api('/api/groups/payroll/history')).records.at(-1)).toBe(2);
    await cluster.tool('kafka-acls', ['--add', '--deny-principal', 'User:bob', '--group', 'payroll']);

    await logIn(page, cluster, 'bob');
    await expect(page.getByText('require the DESCRIBE_CONFIGS permission')).toBeVisible();
    await expect(page.getByText('No groups yet')).toBeVisible();
    await expect(page.getByText('payroll')).toHaveCount(0);
    expect((await cluster.api('/api/groups/payroll/history', { user: 'bob' })).records).toEqual([]);
    expect((await cluster.api('/api/history', { user: 'bob' })).traffic.times_ms).toEqual([]);
  });
});
