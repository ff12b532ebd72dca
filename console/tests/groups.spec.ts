// The Groups pages.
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
import { commit, joinStreams } from './support/groups';

const HOSTILE = `-<img src=x> "a/b" it's $HOME?#%`;
const TYPES = ['classic', 'consumer', 'share', 'streams'];

test.use({
  clusterOptions: {
    properties: {
      'group.streams.initial.rebalance.delay.ms': 0,
      'group.streams.assignment.interval.ms': 0,
      'group.streams.max.session.timeout.ms': 300_000,
      'group.streams.session.timeout.ms': 300_000,
      'group.share.assignment.interval.ms': 0,
      'group.share.min.heartbeat.interval.ms': 200,
      'group.share.heartbeat.interval.ms': 200,
    },
  },
});

const rows = (page: Page, table: string) => page.getByRole('table', { name: table, exact: true }).locator('tbody tr');
const cells = (page: Page, table: string, column: number) => rows(page, table).locator(`td:nth-child(${column})`);
const stat = (page: Page, label: string) =>
  page.locator('.loaded .stat', { has: page.getByText(label, { exact: true }) }).locator('.stat-value');
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const choose = (page: Page, name: string) => page.getByRole('dialog').getByRole('radio', { name, exact: true }).check();
const field = (page: Page, label: string) => page.getByRole('dialog').getByLabel(label, { exact: true });
const open = (page: Page, group: string, tab = 'offsets') => page.goto(`/#/groups/${encodeURIComponent(group)}/${tab}`);

/** Runs `ottla group` and returns its JSON output. */
async function cli(cluster: Cluster, command: string, ...args: string[]) {
  const login = cluster.options.secure ? ['--command-config', cluster.secret('admin.properties')] : [];
  return JSON.parse(await cluster.run(['group', command, '-b', cluster.bootstrap, ...login, '-o', 'json', ...args]));
}

async function committed(cluster: Cluster, group: string): Promise<number[]> {
  const [{ partitions }] = [await cli(cluster, 'describe', '--', group)].flat();
  return partitions
    .map((row: { committed: number | null }) => row.committed)
    .filter((offset: number | null) => offset !== null);
}

const setOffsets = (cluster: Cluster, group: string, topic: string, to: number) =>
  cli(cluster, 'reset', '--to', String(to), '-t', topic, '--', group);

const exists = async (cluster: Cluster, group: string) =>
  (await cli(cluster, 'list')).some((row: { group: string }) => row.group === group);

async function append(cluster: Cluster, topic: string, partition: number, count: number, value = 'x') {
  await cluster.run(['produce', '-b', cluster.bootstrap, '-t', topic, '-p', String(partition)], {
    input: `${value}\n`.repeat(count),
  });
}

/** Creates a topic with ten records in each partition. */
const createTopic = (cluster: Cluster, topic: string, partitions = 3, replicas?: number) =>
  cluster.once(topic, async () => {
    await cluster.createTopic(topic, { partitions, replicas });
    await Promise.all(Array.from({ length: partitions }, (_, partition) => append(cluster, topic, partition, 10)));
  });

/** Starts a member, and waits until the group has one. Returns a function that makes it leave. */
async function join(cluster: Cluster, type: string, group: string, topic: string, client = 'reader') {
  if (type === 'streams') return (await joinStreams(cluster, group, topic)).leave;
  const args = ['--topic', topic, `--group=${group}`, '--command-property', `client.id=${client}`];
  const member =
    type === 'share'
      ? cluster.spawn('kafka-console-share-consumer', args)
      : cluster.spawn('kafka-console-consumer', [...args, '--command-property', `group.protocol=${type}`]);
  await expect
    .poll(async () => JSON.stringify(await cli(cluster, 'members', '--', group).catch(String)))
    .toContain(JSON.stringify(client));
  return () => member.stop();
}

test('lists, filters and sorts groups of all four types', async ({ page, cluster }) => {
  await page.goto('/#/groups');
  await expect(page.getByText('No groups yet')).toBeVisible();
  await expectAccessible(page);

  await Promise.all([createTopic(cluster, 'orders'), createTopic(cluster, 'payments', 2)]);
  await commit(cluster, [
    { group: 'archive', topic: 'orders', offsets: [1, 2, 3] },
    { group: 'archive', topic: 'payments', offsets: [4, 10] },
    { group: 'fraud-check', topic: 'payments', offsets: [9, 9] },
  ]);
  await Promise.all(TYPES.map((type) => join(cluster, type, `live-${type}`, 'orders')));
  await expect(rows(page, 'Groups')).toHaveCount(6);
  for (const type of TYPES)
    await expect(page.getByRole('row', { name: `live-${type} ${type} Stable orders 1 ` })).toBeVisible();
  await expect(page.getByRole('row', { name: /^archive classic Empty orders payments 0 30 \d+ s/ })).toBeVisible();
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'groups');

  const names = cells(page, 'Groups', 1);
  await page.getByLabel('State', { exact: true }).selectOption('Empty');
  await button(page, 'Lag').click();
  await expect(names).toHaveText(['archive', 'fraud-check']);
  await button(page, 'Lag').click();
  await page.reload();
  await expect(names).toHaveText(['fraud-check', 'archive']);
  await page.getByLabel('State', { exact: true }).selectOption('All states');
  await page.getByRole('searchbox').pressSequentially('LIVE-s');
  await expect(names).toHaveCount(2);
  await page.getByLabel('Type', { exact: true }).selectOption('share');
  await expect(names).toHaveText(['live-share']);
  await page.getByLabel('Type', { exact: true }).selectOption('classic');
  await expect(page.getByText('No matches')).toBeVisible();

  const readers = await cluster.api('/api/groups?topic=payments');
  expect(readers).toMatchObject({
    all: 2,
    groups: [
      { name: 'archive', lag: 6 },
      { name: 'fraud-check', lag: 2 },
    ],
  });
  await open(page, 'missing');
  await expect(page.getByRole('alert')).toContainText('there is no group missing');
});

test('shows the lag and the owner of each partition, and explains idle members and abandoned topics', async ({
  page,
  cluster,
}) => {
  await Promise.all([createTopic(cluster, 'single', 1), createTopic(cluster, 'payments', 2)]);
  await commit(cluster, [
    { group: 'billing', topic: 'payments', offsets: [4, 7] },
    { group: 'billing', topic: 'single', offsets: [10] },
  ]);
  await Promise.all(['<b>first</b>', 'second'].map((client) => join(cluster, 'classic', 'billing', 'single', client)));
  await page.goto('/#/groups');
  await page.getByRole('link', { name: 'billing' }).click();
  await expect(stat(page, 'Lag')).toHaveText('9');
  await expect(page.getByRole('img', { name: /^Lag in records.* 9\b/ })).toBeVisible();
  await expect(page.getByRole('img', { name: /^Lag in time\. Time lag/ })).toBeVisible();
  await expect(cells(page, 'Lag by topic', 3)).toHaveText(['9', '0']);
  await expect(cells(page, 'Lag by partition', 7)).toHaveText(['6', '3', '0']);
  await expect(cells(page, 'Lag by partition', 3)).toHaveText(['None', 'None', /^(<b>first<\/b>|second)$/]);
  await expect(page.getByText('9 records in partitions that no member reads')).toBeVisible();
  await expect(page.getByText('Some members have no partitions')).toBeVisible();
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'group');

  await rows(page, 'Lag by partition').getByRole('link', { name: '<b>first</b>' }).click();
  await expect(cells(page, 'Members', 4)).toHaveText(['single-0']);
  await page.getByRole('searchbox').fill('');
  await expect(cells(page, 'Members', 2)).toHaveText(['<b>first</b>', 'second']);
  await button(page, 'Details').first().click();
  await expect(page.getByText(/^<b>first<\/b>-\w+/)).toBeVisible();
  await expectAccessible(page);
  await screenshot(page, 'group-members');

  // An active group may lose the offsets of a topic that it does not subscribe to.
  await page.getByRole('link', { name: 'Offsets' }).click();
  await button(page, 'Delete offsets in single').click();
  await expect(page.getByRole('dialog').getByRole('alert')).toContainText('members subscribe to single');
  await button(page, 'Cancel').click();
  await button(page, 'Delete offsets in payments').click();
  await confirmChange(page, 'Delete offsets');
  expect(await committed(cluster, 'billing')).toEqual([10]);
  await expect(page.getByText('that no member reads')).toBeHidden();
});

test('explains offsets outside the log, and lag that grows without members', async ({ page, cluster }) => {
  await createTopic(cluster, 'expiring', 2);
  const plan = JSON.stringify({ version: 1, partitions: [{ topic: 'expiring', partition: 0, offset: 6 }] });
  await cluster.shell(
    `echo '${plan}' > plan.json; kafka-delete-records.sh --bootstrap-server ${cluster.bootstrap} --offset-json-file plan.json`,
  );
  await commit(cluster, [{ group: 'slow', topic: 'expiring', offsets: [2, 2n ** 62n + 1n] }]);
  await open(page, 'slow');
  await expect(page.getByRole('alert').filter({ hasText: '4 records deleted before being read' })).toContainText(
    'expiring-0',
  );
  await expect(page.getByRole('alert').filter({ hasText: 'beyond the end of the log' })).toContainText('expiring-1');
  await expect(cells(page, 'Lag by partition', 5).last()).toContainText('4,611,686,018,427,387,905');
  await expect(page.getByText('No members, and 8 records to read')).toBeVisible();
  await expect(page.getByRole('img', { name: /^Lag in records.* 8\b/ })).toBeVisible();
  // A sample replaces an earlier one of the same step, so the first step must be over.
  await expect.poll(async () => (await cluster.api('/api/groups/slow/history')).records.length).toBeGreaterThan(1);
  await append(cluster, 'expiring', 0, 5);
  await expect(page.getByRole('alert').filter({ hasText: 'the lag is growing' })).toContainText('grown by 5 records', {
    timeout: 60_000,
  });
  await expectAccessible(page);
  await screenshot(page, 'group-problems');
});

test('shows the tasks of a streams group, its rebalance and its missing topic', async ({ page, cluster }) => {
  await createTopic(cluster, 'orders');
  const { id } = await joinStreams(cluster, 'word-count', 'orders');
  await open(page, 'word-count', 'members');
  await expect(cells(page, 'Members', 4)).toHaveText(['0_0, 0_1, 0_2']);
  await button(page, 'Details').click();
  await expect(page.getByText(`process-${id}`)).toBeVisible();
  await expect(page.getByText('orders-0, orders-1, orders-2')).toBeVisible();
  await joinStreams(cluster, 'word-count', 'orders');
  await expect(page.getByText('The group is rebalancing')).toBeVisible();
  await expectAccessible(page);
  await screenshot(page, 'group-streams');
  await joinStreams(cluster, 'no-input', 'absent');
  await open(page, 'no-input');
  await expect(page.getByRole('alert')).toContainText('A source topic is missing');
  await expect(page.getByText('No offsets')).toBeVisible();
});

test('shows the records that a share group has in flight', async ({ page, cluster }) => {
  await cluster.createTopic('jobs');
  await append(cluster, 'jobs', 0, 8, 'x'.repeat(100_000));
  await cluster.tool('kafka-configs', [
    '--alter',
    '--group',
    'workers',
    '--add-config',
    'share.auto.offset.reset=earliest',
  ]);
  // The consumer blocks on its full output pipe, so it does not acknowledge what it has fetched.
  const worker = cluster.spawn('kafka-console-share-consumer', ['--topic', 'jobs', '--group', 'workers']);
  worker.process.stdout.pause();
  try {
    await open(page, 'workers');
    await expect(stat(page, 'In flight')).toHaveText(/^[1-8]$/);
    await expect(cells(page, 'Lag by partition', 6)).toHaveText([/^[1-8]$/]);
    await expectAccessible(page);
    await screenshot(page, 'group-share');
    await page.getByRole('link', { name: /^Members/ }).click();
    await expect(cells(page, 'Members', 5)).toHaveText([/^[1-8]$/]);
  } finally {
    worker.process.stdout.resume();
  }
  await expect(stat(page, 'In flight')).toHaveText('0');
  await expect(stat(page, 'Lag')).toHaveText('0');
});

for (const type of TYPES) {
  test(`resets and deletes a ${type} group, as the shown commands do`, async ({ page, cluster }) => {
    const group = `${HOSTILE} ${type}`;
    await Promise.all([createTopic(cluster, 'orders'), createTopic(cluster, 'payments', 2)]);
    const leave = await join(cluster, type, group, 'orders');
    await open(page, group);
    await expect(page.getByRole('heading', { level: 1 })).toHaveText(group);
    await button(page, 'Delete group').click();
    await expect(page.getByRole('dialog').getByRole('alert')).toContainText(
      /the group has members \(\S+ on 127.0.0.1\). Stop them/,
    );
    await button(page, 'Cancel').click();
    await button(page, 'Reset offsets').click();
    await expect(page.getByText('Kafka resets offsets only in a group without members')).toBeVisible();
    await button(page, 'Review').click();
    await expect(page.getByRole('dialog').getByRole('alert')).toContainText(
      'cannot reset the offsets: the group has members',
    );
    await button(page, 'Cancel').click();
    await leave();

    /** Checks that the preview changes nothing, and that the command and the confirmation have the same effect. */
    const reset = async (expected: number[]) => {
      const command = await reviewChange(page);
      expect(await committed(cluster, group)).toEqual([5, 5, 5]);
      await cluster.shell(command);
      expect(await committed(cluster, group), command).toEqual(expected);
      await setOffsets(cluster, group, 'orders', 5);
      await confirmChange(page, 'Reset offsets');
      expect(await committed(cluster, group)).toEqual(expected);
      await setOffsets(cluster, group, 'orders', 5);
    };
    await setOffsets(cluster, group, 'orders', 5);
    await page.reload();
    await button(page, 'Reset offsets').click();
    await choose(page, 'Latest');
    await reset([10, 10, 10]);
    await button(page, 'Reset offsets of orders-1').click();
    await choose(page, 'Shift');
    await field(page, 'Shift by').fill('-2');
    await reset([5, 3, 5]);

    await setOffsets(cluster, group, 'payments', 1);
    await button(page, 'Delete offsets in orders').click();
    await cluster.shell((await reviewChange(page)).replace('orders', 'payments'));
    expect(await committed(cluster, group)).toEqual([5, 5, 5]);
    await confirmChange(page, 'Delete offsets');
    expect(await committed(cluster, group)).toEqual([]);

    await button(page, 'Delete group').click();
    await reviewChange(page);
    expect(await exists(cluster, group)).toBe(true);
    const command = await confirmChange(page, 'Delete group');
    await expect(page.getByRole('heading', { level: 1 })).toHaveText('Groups');
    expect(await exists(cluster, group)).toBe(false);
    await (await join(cluster, type, group, 'orders'))();
    await cluster.shell(command);
    expect(await exists(cluster, group)).toBe(false);
  });
}

test('previews a reset to an offset or a date, and keeps invalid input', async ({ page, cluster }) => {
  await Promise.all([
    createTopic(cluster, 'orders'),
    cluster.createTopic('dated', { configs: { 'retention.ms': -1 } }),
  ]);
  const times = ['2026-01-01T00:00Z', '2026-01-01T03:00Z', '2026-01-01T12:00Z'];
  const input = times.map((time) => JSON.stringify({ ts: Date.parse(time), payload: 'x' })).join('\n');
  await cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'dated', '-J'], { input });
  await commit(cluster, [{ group: 'replay', topic: 'orders', offsets: [2, 7, 9] }]);
  await open(page, 'replay');
  const dialog = page.getByRole('dialog');
  const rejected = async (label: string, text: string, message: string) => {
    await field(page, label).fill(text);
    await button(page, 'Review').click();
    await expect(dialog.getByRole('alert')).toContainText(message);
    await expect(field(page, label)).toHaveValue(text);
  };

  await button(page, 'Reset offsets of orders').click();
  await choose(page, 'Offset');
  await rejected('New offset', '1.5', 'must be a whole number');
  await field(page, 'New offset').fill('7');
  await reviewChange(page);
  await expect(rows(page, 'New offsets')).toHaveText([
    /^orders0275 skipped/,
    /^orders177No records/,
    /^orders2972 read again/,
  ]);
  await expectAccessible(page);
  await screenshot(page, 'group-reset-preview');
  await button(page, 'Back').click();
  await choose(page, 'Chosen partitions');
  await rejected('Partition numbers', '2-1', 'numbers and ranges');
  await rejected('Partition numbers', '0, 2-3', 'topic orders has no partition 3');
  await field(page, 'Partition numbers').fill('0, 2');
  await rejected('Topic', '<b>', 'there is no topic <b>');
  await field(page, 'Topic').fill('orders');
  await field(page, 'New offset').fill('9223372036854775807');
  expect(await reviewChange(page)).toContain('--topic orders:0,2 --to-offset 9223372036854775807');
  await expect(dialog.getByText('Limited to the log')).toHaveCount(2);
  await confirmChange(page, 'Reset offsets');
  expect(await committed(cluster, 'replay')).toEqual([10, 7, 10]);

  await button(page, 'Reset offsets').click();
  await choose(page, 'One topic');
  await field(page, 'Topic').fill('dated');
  await choose(page, 'Shift');
  await rejected('Shift by', '1', 'the group has none in dated-0');
  await choose(page, 'Date');
  await rejected('Time zone', 'Mars/Olympus', 'Unknown time zone');
  await field(page, 'Time zone').fill('Europe/Berlin');
  await rejected('Date and time', '2026-03-29T02:30', 'does not exist in this time zone');
  await field(page, 'Date and time').fill('2026-10-25T02:30');
  expect(await reviewChange(page), 'a time that occurs twice').toContain('2026-10-25T00:30:00.000Z');
  await button(page, 'Back').click();
  await field(page, 'Time zone').fill('Asia/Seoul');
  await field(page, 'Date and time').fill('2026-01-01T11:00');
  await expectAccessible(page);
  await screenshot(page, 'group-reset');
  const command = await confirmChange(page, 'Reset offsets');
  expect(await committed(cluster, 'replay')).toEqual([1, 10, 7, 10]);
  await setOffsets(cluster, 'replay', 'dated', 3);
  await cluster.shell(command);
  expect(await committed(cluster, 'replay')).toEqual([1, 10, 7, 10]);

  const response = await fetch(`${cluster.url()}/api/groups/replay/offsets?to=earliest&topic=dated`, {
    method: 'POST',
    headers: { 'x-ottla-console': cluster.token() ?? '' },
  });
  expect(await response.json(), 'a request without a body').toMatchObject({
    done: true,
    left_out: [],
    partitions: [{ topic: 'dated', partition: 0, from: 1, to: 0 }],
  });
  expect(await committed(cluster, 'replay')).toEqual([0, 10, 7, 10]);
});

test('handles group IDs that are not valid path segments', async ({ page, cluster }) => {
  await createTopic(cluster, 'single', 1);
  const labels = { '': '(empty group ID)', '.': '.', '..': '..', ' ': '" "', '../topics/': '../topics/' };
  await commit(
    cluster,
    Object.keys(labels).map((group, offset) => ({ group, topic: 'single', offsets: [offset + 1] })),
  );
  await page.goto('/#/groups');
  for (const [offset, [group, label]] of Object.entries(labels).entries()) {
    await page.getByRole('link', { name: label, exact: true }).click();
    await expect(stat(page, 'Lag')).toHaveText(String(9 - offset));
    await expect(page.getByRole('img', { name: /^Lag in records/ })).toBeVisible();
    await button(page, 'Reset offsets').click();
    await confirmChange(page, 'Reset offsets');
    expect(await committed(cluster, group)).toEqual([0]);
    await button(page, 'Delete group').click();
    await confirmChange(page, 'Delete group');
    expect(await exists(cluster, group)).toBe(false);
  }
});

test.describe('in Korean', () => {
  test.use({ locale: 'ko-KR' });

  test('explains a problem and resets the offsets', async ({ page, cluster }) => {
    await createTopic(cluster, 'single', 1);
    await commit(cluster, [{ group: '정산', topic: 'single', offsets: [3] }]);
    await open(page, '정산');
    await expect(page.getByText('읽을 레코드가 7개 있는데 멤버가 없습니다')).toBeVisible();
    await screenshot(page, 'group-korean');
    await button(page, '오프셋 리셋').click();
    await confirmChange(page, '오프셋 리셋');
    expect(await committed(cluster, '정산')).toEqual([0]);
  });
});

test.describe('with ACLs', () => {
  test.use({ clusterOptions: { secure: true } });

  test('shows and changes only what the user may', async ({ page, cluster }) => {
    await Promise.all([cluster.createTopic('public'), cluster.createTopic('private')]);
    await cluster.tool('kafka-acls', [
      '--add',
      '--allow-principal',
      'User:bob',
      '--operation',
      'Describe',
      '--topic',
      'public',
      '--group',
      'visible',
    ]);
    await cluster.tool('kafka-acls', [
      '--add',
      '--deny-principal',
      'User:bob',
      '--operation',
      'All',
      '--topic',
      'private',
      '--group',
      'hidden',
    ]);
    await cluster.tool('kafka-acls', [
      '--add',
      '--deny-principal',
      'User:bob',
      '--operation',
      'Read',
      '--operation',
      'Delete',
      '--group',
      'visible',
    ]);
    for (const [group, topic] of [
      ['visible', 'public'],
      ['visible', 'private'],
      ['hidden', 'public'],
    ])
      await setOffsets(cluster, group, topic, 0);
    await page.goto('/#/groups');
    await logIn(page, cluster, 'bob');
    await expect(cells(page, 'Groups', 1)).toHaveText(['visible']);
    await expect(cells(page, 'Groups', 4)).toHaveText(['public']);
    await page.getByRole('link', { name: 'visible' }).click();
    await expect(cells(page, 'Lag by partition', 1)).toHaveText(['public']);
    const alert = page.getByRole('dialog').getByRole('alert');
    await button(page, 'Reset offsets').click();
    await button(page, 'Review').click();
    await expect(alert).toContainText('needs the Read ACL on the group');
    await button(page, 'Cancel').click();
    await button(page, 'Delete group').click();
    await expect(alert).toContainText('needs the Delete ACL on the group');

    const asBob = (path: string, body: object) => cluster.api(`/api/groups/${path}`, { body, user: 'bob' });
    await expect(asBob('visible/offsets', { to: 'latest' })).rejects.toThrow(/403.*no ACL allows it on this group/);
    const allow = (...resource: string[]) =>
      cluster.tool('kafka-acls', ['--add', '--allow-principal', 'User:bob', '--operation', 'All', ...resource]);
    await allow('--group', 'own');
    await setOffsets(cluster, 'own', 'public', 0);
    const previews = [
      () => asBob('own/offsets?dry_run', { to: 'latest' }),
      () => asBob('own/offsets/delete?dry_run', { topic: 'public' }),
    ];
    for (const preview of previews) await expect(preview()).rejects.toThrow(/403.*Read ACL on topic public/);
    await allow('--topic', 'public');
    for (const preview of previews) await expect(preview).toPass();
    expect(await exists(cluster, 'visible')).toBe(true);
  });
});

test.describe('with a node down', () => {
  test.use({ clusterOptions: { nodes: 3 } });

  test('reports the missing lag, and resets the other partitions', async ({ page, cluster }) => {
    await cluster.tool('kafka-topics', ['--create', '--topic', 'split', '--replica-assignment', '1,3']);
    await Promise.all([0, 1].map((partition) => append(cluster, 'split', partition, 10)));
    await setOffsets(cluster, 'halves', 'split', 4);
    await open(page, 'halves');
    await expect(stat(page, 'Lag')).toHaveText('12');
    await cluster.stop(3);
    await expect(page.getByText('no leader returned the end offset of partition split-1')).toBeVisible();
    await expect(stat(page, 'Lag')).toHaveText('6');
    await button(page, 'Reset offsets').click();
    expect(await reviewChange(page)).toContain('--topic split:0 ');
    await expect(page.locator('.notice', { hasText: 'have no leader and are not reset' })).toContainText('split-1');
    await confirmChange(page, 'Reset offsets');
    await expect(cells(page, 'Lag by partition', 5)).toHaveText(['0', '4']);
    await page.goto('/#/groups');
    await expect(page.getByRole('row', { name: /^halves classic Empty split 0 10 / })).toBeVisible();
    await expect(page.getByText('the lag is incomplete')).toBeVisible();
  });
});
