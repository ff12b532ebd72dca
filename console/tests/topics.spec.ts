// The topic list, the topic page and the actions on topics.
import type { Page } from '@playwright/test';
import {
  type Cluster,
  confirmChange,
  expect,
  expectAccessible,
  expectNoOverflow,
  logIn,
  reviewChange,
  screenshot,
  test,
} from './support';

const MARKUP = `<img src=x onerror=alert(1)> "a" 'b' /c`;

const rows = (page: Page, table: string) =>
  page.getByRole('table', { name: table, exact: true }).locator('> tbody > tr');
const names = (page: Page) => rows(page, 'Topics').getByRole('link');
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const dialog = (page: Page) => page.getByRole('dialog');
const dialogButton = (page: Page, name: string) => dialog(page).getByRole('button', { name, exact: true });

async function openAction(page: Page, action: string) {
  await button(page, 'Actions').click();
  await button(page, action).click();
}

const topicNames = async (cluster: Cluster) => (await cluster.tool('kafka-topics', ['--list'])).split('\n');
const describe = (cluster: Cluster, topic: string) =>
  cluster.tool('kafka-topics', ['--describe', '--topic', topic.replaceAll('.', '\\.')]);

async function startOffsets(cluster: Cluster, topic: string) {
  const lines = await cluster.tool('kafka-get-offsets', ['--topic', topic, '--time', 'earliest']);
  return lines
    .trim()
    .split('\n')
    .map((line) => Number(line.split(':')[2]));
}

const produce = (cluster: Cluster, topic: string, partition: number, count: number, value = 'x') =>
  cluster.run(['produce', '-b', cluster.bootstrap, '-t', topic, '-p', String(partition)], {
    input: `${value}\n`.repeat(count),
  });

async function check(page: Page, name: string) {
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, name);
}

test.describe('with three nodes', () => {
  test.use({ clusterOptions: { nodes: 3 } });

  const sampleTopics = (cluster: Cluster) =>
    cluster.once('samples', async () => {
      await cluster.createTopic('shop.orders', {
        partitions: 3,
        replicas: 3,
        configs: { 'retention.ms': 259_200_000 },
      });
      await cluster.createTopic('shop.customers', {
        partitions: 2,
        replicas: 2,
        configs: { 'cleanup.policy': 'compact' },
      });
      await cluster.createTopic('shop.audit', { replicas: 1 });
      await produce(cluster, 'shop.orders', 1, 200, 'x'.repeat(1000));
      await produce(cluster, 'shop.audit', 0, 300);
      await cluster.tool('kafka-consumer-groups', [
        '--reset-offsets',
        '--group',
        MARKUP,
        '--topic',
        'shop.orders:1',
        '--to-offset',
        '50',
        '--execute',
      ]);
      await cluster.tool('kafka-consumer-groups', [
        '--reset-offsets',
        '--group',
        'auditors',
        '--topic',
        'shop.audit',
        '--to-earliest',
        '--execute',
      ]);
    });

  test('lists, sorts and filters topics', async ({ page, cluster }) => {
    await sampleTopics(cluster);
    await page.goto('/#/topics');
    const filter = page.getByRole('searchbox', { name: 'Filter topics' });
    await filter.pressSequentially('SHOP');
    await expect(page).toHaveURL(/search=SHOP/);
    await expect(names(page)).toHaveText(['shop.audit', 'shop.customers', 'shop.orders']);
    const orders = rows(page, 'Topics').filter({ hasText: 'shop.orders' }).getByRole('cell');
    await expect(orders).toHaveText([
      'shop.orders',
      'In sync',
      'delete 3 d',
      '3',
      '3',
      '200',
      /^\d+ KiB$/,
      /\/s$/,
      /B\/s$/,
      /B\/s$/,
    ]);

    const dirs = await cluster.tool('kafka-log-dirs', ['--describe', '--topic-list', 'shop.orders']);
    const size = [...dirs.matchAll(/"size":(\d+)/g)].reduce((sum, [, bytes]) => sum + Number(bytes), 0);
    expect((await cluster.api('/api/topics?search=shop.orders')).topics[0].size_bytes).toBe(size);

    for (const [column, order] of [
      ['Size', ['orders', 'audit', 'customers']],
      ['Size', ['customers', 'audit', 'orders']],
      ['Records', ['audit', 'orders', 'customers']],
      ['Cleanup', ['customers', 'audit', 'orders']],
      ['Partitions', ['orders', 'customers', 'audit']],
    ] as const) {
      await button(page, column).click();
      await expect(names(page), column).toHaveText(order.map((name) => `shop.${name}`));
    }
    await page.reload();
    await expect(names(page).first()).toHaveText('shop.orders');

    await filter.fill('__consumer');
    await expect(page.getByText('No matches')).toBeVisible();
    await page.getByLabel('Show internal topics').check();
    await expect(names(page)).toHaveText(['__consumer_offsets']);
    await filter.fill('');
    await expect(names(page)).toContainText(['shop.orders']);
    await check(page, 'topics');
    await names(page).getByText('__consumer_offsets').click();
    await expect(page.locator('.page-head')).toContainText('Internal');
    await expect(button(page, 'Actions')).toBeHidden();
    await expect(cluster.api('/api/topics/__consumer_offsets/delete', { body: {} })).rejects.toThrow(
      /400.*internal topic/,
    );
  });

  test('shows the records, partitions and groups of a topic', async ({ page, cluster }) => {
    await sampleTopics(cluster);
    await page.goto('/#/topics/shop.orders');
    const tab = (name: string) =>
      page.getByRole('navigation', { name: 'Sections of the topic' }).getByRole('link', { name });
    await expect(tab('Records')).toHaveAttribute('aria-current', 'page');
    await expect(page.getByText('xxxxxxxx').first()).toBeVisible();

    await tab('Partitions').click();
    await expect(rows(page, 'Partitions')).toHaveCount(3);
    await button(page, 'Size').click();
    const [, leader = '', isr = ''] =
      /Partition: 1\s+Leader: (\d)\s+Replicas: \S+\s+Isr: (\S+)/.exec(await describe(cluster, 'shop.orders')) ?? [];
    const largest = rows(page, 'Partitions').first();
    await expect(largest.getByRole('cell')).toHaveText([
      '1',
      'In sync',
      leader,
      /^\d{3}$/,
      isr.replaceAll(',', ', '),
      /^\d+$/,
      '0',
      '200',
      '200',
      /KiB$/,
      '',
    ]);
    await expect(largest.getByRole('link', { name: `Node ${leader}: leader` })).toBeVisible();
    await check(page, 'topic-partitions');

    await tab('Groups').click();
    await expect(rows(page, 'Groups').getByRole('cell')).toHaveText([MARKUP, /./, 'Empty', '0', '150', /./]);
    await check(page, 'topic-groups');

    await page.goto(`/#/topics/${encodeURIComponent(MARKUP)}`);
    await expect(page.getByRole('alert')).toContainText(`there is no topic ${MARKUP}`);
  });

  test('shows producers, open transactions and rates', async ({ page, cluster }) => {
    await cluster.createTopic('payments', { partitions: 2 });
    await page.goto('/#/topics/payments/producers');
    await expect(page.getByText('No active producers')).toBeVisible();
    await cluster.produce('payments', ['idempotent']);
    cluster.spawn('kafka-producer-perf-test', [
      ...['--topic', 'payments', '--num-records', '10000', '--record-size', '10', '--throughput', '2'],
      ...['--transactional-id', MARKUP, '--transaction-duration-ms', '600000'],
      ...['--command-property', 'transaction.timeout.ms=600000'],
    ]);
    const transaction = rows(page, 'Open transactions');
    await expect(transaction.getByRole('cell')).toHaveText([
      '',
      /^\d+$/,
      MARKUP,
      /^[12]$/,
      'Ongoing',
      '10 min',
      /ago|now/,
    ]);
    const id = await transaction.getByRole('cell').nth(1).textContent();
    expect(await cluster.tool('kafka-transactions', ['list'])).toMatch(new RegExp(`\\s${id}\\s+Ongoing`));
    await expect(rows(page, 'Active producers')).toHaveCount(2);
    await transaction.getByRole('button', { name: 'Details' }).click();
    await expect(page.getByRole('columnheader', { name: 'First offset' })).toBeVisible();
    await check(page, 'topic-producers');

    await cluster.createTopic('idle-payments');
    await page.goto('/#/topics?search=payments');
    await button(page, 'Bytes in').click();
    await expect(names(page)).toHaveText(['payments', 'idle-payments']);
    const cell = (row: number, column: number) => rows(page, 'Topics').nth(row).getByRole('cell').nth(column);
    for (const column of [7, 8]) {
      await expect(cell(0, column)).toHaveText(/[1-9].*\/s$/);
      await expect(cell(1, column)).toHaveText(/^0( B)?\/s$/);
    }
  });

  test('creates a topic, and keeps the input that is rejected', async ({ page, cluster }) => {
    await page.goto('/#/topics');
    await button(page, 'Create topic').click();
    const field = (label: string) => dialog(page).getByLabel(label, { exact: true });
    await field('Partitions').fill('4');
    await field('Retention time').fill('36 h');
    await field('Cleanup policy').selectOption('compact,delete');
    for (const [label, bad, message, good] of [
      ['Name', MARKUP, 'invalid topic name', '-new.topic'],
      ['Partitions', '2000000000', 'failed to create topic -new.topic', '4'],
      ['Replication factor', '9', 'only 3 broker', '2'],
      ['Other configuration', 'segment.bytes', 'Line 1', ''],
      ['Other configuration', `segment.ms=${MARKUP.replaceAll('=', ':')}`, '<img src:x', 'segment.bytes = 64 MiB'],
    ] as const) {
      await field(label).fill(bad);
      await dialogButton(page, 'Review').click();
      await expect(dialog(page).getByRole('alert')).toContainText(message);
      await expect(field(label)).toHaveValue(bad);
      await field(label).fill(good);
    }
    await check(page, 'topic-create');
    await reviewChange(page);
    await expect(dialog(page)).toContainText('1 d 12 h');
    await screenshot(page, 'topic-create-review');
    expect(await topicNames(cluster)).not.toContain('-new.topic');
    const command = await confirmChange(page, 'Create topic');
    await expect(page.getByRole('heading', { level: 1 })).toHaveText('-new.topic');

    const settings = async (topic: string) => /PartitionCount.*/.exec(await describe(cluster, `[-]${topic}`))?.[0];
    const created = await settings('new.topic');
    for (const part of [
      'PartitionCount: 4',
      'ReplicationFactor: 2',
      'retention.ms=129600000',
      'segment.bytes=67108864',
      'cleanup.policy=compact,delete',
    ])
      expect(created).toContain(part);
    await cluster.shell(command.replace('new.topic', 'twin'));
    await expect.poll(() => settings('twin').catch(String)).toBe(created);
    await expect(cluster.api('/api/topics/-twin/create', { body: {} })).rejects.toThrow(/409.*already exists/);
  });

  test('adds partitions and deletes a topic, but not one that its name matches as a pattern', async ({
    page,
    cluster,
  }) => {
    for (const name of ['a.b', 'a-b']) await cluster.createTopic(name, { partitions: 2 });
    await page.goto('/#/topics/a.b/partitions');
    await openAction(page, 'Add partitions');
    await page.getByLabel('New number of partitions').fill('1');
    await dialogButton(page, 'Review').click();
    await expect(dialog(page).getByRole('alert')).toContainText('can only grow');
    await page.getByLabel('New number of partitions').fill('3');
    await reviewChange(page);
    expect(await describe(cluster, 'a.b')).toContain('PartitionCount: 2');
    const grow = await confirmChange(page, 'Add partitions');
    await expect(rows(page, 'Partitions')).toHaveCount(3);
    await cluster.shell(grow.replace('--partitions 3', '--partitions 5'));
    await expect.poll(() => describe(cluster, 'a.b')).toContain('PartitionCount: 5');
    expect(await describe(cluster, 'a-b')).toContain('PartitionCount: 2');

    await openAction(page, 'Delete topic');
    await reviewChange(page);
    await expect(dialogButton(page, 'Delete topic')).toBeDisabled();
    await check(page, 'topic-delete');
    expect(await topicNames(cluster)).toContain('a.b');
    const remove = await confirmChange(page, 'Delete topic', { name: 'a.b' });
    await expect(page).toHaveURL(/#\/topics$/);
    await expect.poll(() => topicNames(cluster)).not.toContain('a.b');
    await cluster.createTopic('a.b');
    await expect.poll(() => topicNames(cluster)).toContain('a.b');
    await cluster.shell(remove);
    await expect.poll(() => topicNames(cluster)).not.toContain('a.b');
    expect(await topicNames(cluster)).toContain('a-b');
  });

  test('deletes records by offset, by time and entirely', async ({ page, cluster }) => {
    await sampleTopics(cluster);
    await cluster.createTopic('logs', { partitions: 2 });
    for (const partition of [0, 1]) await produce(cluster, 'logs', partition, 10);
    await page.goto('/#/topics/logs/partitions');
    await button(page, 'Delete records: Partition 1').click();
    await dialog(page).getByText('Before an offset').click();
    await page.getByLabel('First offset to keep').fill('9007199254740993');
    await dialogButton(page, 'Review').click();
    await expect(dialog(page).getByRole('alert')).toContainText(
      'offset 9007199254740993 is beyond the end of partition 1',
    );
    await page.getByLabel('First offset to keep').fill('4');
    await reviewChange(page);
    await expect(dialog(page)).toContainText('deleted permanently: 4');
    await check(page, 'topic-delete-records');
    expect(await startOffsets(cluster, 'logs')).toEqual([0, 0]);
    const command = await confirmChange(page, 'Delete records', { name: 'logs' });
    expect(await startOffsets(cluster, 'logs')).toEqual([0, 4]);
    await cluster.shell(command.replace('"offset":4', '"offset":6'));
    expect(await startOffsets(cluster, 'logs')).toEqual([0, 6]);

    // The next whole second separates the old records from the new ones.
    const cut = Math.floor(Date.now() / 1000) * 1000 + 1000;
    await expect.poll(Date.now).toBeGreaterThan(cut);
    await produce(cluster, 'logs', 0, 3, 'recent');
    await page.goto('/#/topics/logs');
    await openAction(page, 'Delete records');
    await dialog(page).getByText('Before a time').click();
    await page.getByLabel('Time (UTC)').fill('2001-01-01T00:00');
    await reviewChange(page);
    await expect(dialog(page)).toContainText('nothing to delete');
    await dialogButton(page, 'Back').click();
    await page.getByLabel('Time (UTC)').fill(new Date(cut).toISOString().slice(0, 19).replace(/:00$/, ''));
    await confirmChange(page, 'Delete records', { name: 'logs' });
    expect(await startOffsets(cluster, 'logs')).toEqual([10, 10]);
    await expect(page.getByText('recent', { exact: true })).toHaveCount(3);

    await openAction(page, 'Delete records');
    await reviewChange(page);
    await cluster.tool('kafka-topics', ['--alter', '--topic', 'logs', '--partitions', '3']);
    for (const partition of [0, 2]) await produce(cluster, 'logs', partition, 1, 'unreviewed');
    await confirmChange(page, 'Delete records', { name: 'logs' });
    expect(await startOffsets(cluster, 'logs')).toEqual([13, 10, 0]);
    await expect(page.getByText('unreviewed', { exact: true })).toHaveCount(2);
    await expect(page.getByText('recent', { exact: true })).toHaveCount(0);

    await expect(
      cluster.api('/api/topics/shop.customers/delete-records?dry_run', { body: { all: true } }),
    ).rejects.toThrow(/400.*compacted topic/);
  });

  test('explains a node that dies during an action, and keeps the input', async ({ page, cluster }) => {
    await cluster.tool('kafka-topics', ['--create', '--topic', 'fragile', '--replica-assignment', '1,3']);
    await cluster.tool('kafka-topics', ['--create', '--topic', 'mirrored', '--replica-assignment', '1:2:3']);
    for (const partition of [0, 1]) await produce(cluster, 'fragile', partition, 5);
    await page.goto(`${cluster.url(1)}/#/topics/fragile/partitions`);
    await openAction(page, 'Delete records');
    await dialog(page).getByText('Before a time').click();
    await page.getByLabel('Time (UTC)').fill('2200-01-01T00:00');
    await reviewChange(page);
    await page.getByLabel(/to confirm$/).fill('fragile');
    await cluster.kill(3);
    await dialogButton(page, 'Delete records').click();
    await expect(dialog(page).getByRole('alert')).toContainText(/partition 1: .*No records were deleted/);
    await screenshot(page, 'topic-node-died');
    await dialogButton(page, 'Back').click();
    await expect(page.getByLabel('Time (UTC)')).toHaveValue('2200-01-01T00:00');
    await dialogButton(page, 'Cancel').click();
    await expect(rows(page, 'Partitions').last()).toContainText('Offline');
    await expect(rows(page, 'Partitions').first().getByRole('cell').nth(8)).toHaveText('5');

    await page.goto(`${cluster.url(1)}/#/topics`);
    await button(page, 'Health').click();
    await expect(rows(page, 'Topics').first()).toContainText('Offline');
    await expect(rows(page, 'Topics').filter({ hasText: 'mirrored' })).toContainText(/Under-replicated: 1.*≥/);
    await expect(page.getByText(/Node 3 does not respond, so its sizes/)).toBeVisible();
    await check(page, 'topics-degraded');

    await button(page, 'Create topic').click();
    await page.getByLabel('Name', { exact: true }).fill('late');
    await page.getByLabel('Replication factor').fill('1');
    await reviewChange(page);
    await cluster.kill(1);
    await dialogButton(page, 'Create topic').click();
    await expect(dialog(page).getByRole('alert')).toContainText('The connection to this node was lost');
    await dialogButton(page, 'Back').click();
    await expect(page.getByLabel('Name', { exact: true })).toHaveValue('late');
  });
});

test.describe('in Korean', () => {
  test.use({ locale: 'ko-KR' });

  test('creates the first topic', async ({ page, cluster }) => {
    await page.goto('/#/topics');
    await expect(page.getByText('아직 토픽이 없습니다')).toBeVisible();
    await button(page, '토픽 생성').click();
    await page.getByLabel('이름').fill('first');
    await page.getByLabel('보존 기간').fill('2일');
    await confirmChange(page, '토픽 생성');
    expect(await describe(cluster, 'first')).toContain('retention.ms=172800000');
    await page.getByRole('link', { name: '설정', exact: true }).click();
    await expect(rows(page, '설정').first()).toContainText('2일');
    await check(page, 'topic-korean');
  });
});

test.describe('with ACLs', () => {
  test.use({ clusterOptions: { secure: true } });

  test('a reader sees what is permitted, and every change is rejected', async ({ page, cluster }) => {
    for (const name of ['greetings-eu', 'payroll']) await cluster.createTopic(name);
    await cluster.produce('greetings-eu', ['hello']);
    await page.goto('/#/topics');
    await logIn(page, cluster, 'bob');
    await expect(rows(page, 'Topics').filter({ hasText: 'greetings-eu' }).getByRole('cell')).toHaveText([
      'greetings-eu',
      'In sync',
      /./,
      '1',
      '1',
      '1',
      '–',
      /./,
      '–',
      '–',
    ]);
    await expect(names(page).getByText('payroll')).toHaveCount(0);
    await expect(page.getByText('Sizes require the Describe permission on the cluster.')).toBeVisible();
    await check(page, 'topics-reader');

    const expectRejected = async (submit: string, permission: string) => {
      await dialogButton(page, submit).click();
      await expect(dialog(page).getByRole('alert')).toContainText(
        new RegExp(`not authorized .* the ${permission} permission`),
      );
      await dialogButton(page, 'Cancel').click();
    };
    await button(page, 'Create topic').click();
    await page.getByLabel('Name', { exact: true }).fill('bobs');
    await expectRejected('Review', 'Create');
    await names(page).getByText('greetings-eu').click();
    await openAction(page, 'Add partitions');
    await expectRejected('Review', 'Alter');
    await openAction(page, 'Delete records');
    await expectRejected('Review', 'Delete');
    await openAction(page, 'Delete topic');
    await expect(dialog(page)).toContainText('You lack the Delete permission');
    await page.getByLabel(/to confirm$/).fill('greetings-eu');
    await expectRejected('Delete topic', 'Delete');

    for (const [action, body] of [
      ['add-partitions', { partitions: 2 }],
      ['delete-records', { all: true }],
    ] as const)
      await expect(cluster.api(`/api/topics/greetings-eu/${action}`, { body, user: 'bob' })).rejects.toThrow(/: 403/);
    expect(await describe(cluster, 'greetings-eu')).toContain('PartitionCount: 1');
    expect(await startOffsets(cluster, 'greetings-eu')).toEqual([0]);

    await cluster.tool('kafka-acls', [
      '--add',
      '--allow-principal',
      'User:bob',
      '--operation',
      'Delete',
      '--topic',
      'greetings-eu',
    ]);
    await openAction(page, 'Delete topic');
    await cluster.shell(await reviewChange(page).then((command) => command.replace('--delete', '--describe')));
    await confirmChange(page, 'Delete topic', { name: 'greetings-eu' });
    expect(await topicNames(cluster)).not.toContain('greetings-eu');
  });
});
