// Finding the records of an incident, and the consumer that is stuck at one.
import type { Page } from '@playwright/test';
import { confirmChange, expect, expectAccessible, expectNoOverflow, screenshot, test } from './support';
import { commit } from './support/groups';
import { exported, write } from './support/records';
import { Registry, USER_INFO } from './support/registry';

/** 2026-03-01 00:00:00 UTC */
const MARCH = 1_772_323_200_000;
const KEEP = { 'retention.ms': -1 };

const range = (count: number) => Array.from({ length: count }, (_, index) => index);
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).first();
const field = (page: Page, label: string) => page.getByLabel(label, { exact: true }).last();
const values = (page: Page) => page.locator('.records-value > .mono');

test('a time range limits the page, the search and the export', async ({ page, cluster }) => {
  await cluster.createTopic('minutes', { partitions: 3, configs: KEEP });
  const records = range(3000).map((n) => ({ ts: MARCH + n * 60, payload: `record ${n} ${n % 2 ? 'odd' : 'even'}` }));
  await write(cluster, 'minutes', [...records, { ts: MARCH + 61_000, payload: 'late and odd' }]);
  await page.goto('/#/topics/minutes/records');
  await field(page, 'Start at').selectOption('date');
  await field(page, 'Date and time').fill('2026-03-01T00:01');
  await field(page, 'Before (optional)').fill('2026-03-01T00:02');
  // Go is never pressed.
  const all = await exported(page, 'All matches');
  expect([all.name, all.text.trim().split('\n').length]).toEqual(['minutes.jsonl', 1001]);
  await expect(values(page).first()).toHaveText('record 1000 even');
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'records-period');

  await field(page, 'Text to find').fill('odd');
  await button(page, 'Search').click();
  await expect(values(page).first()).toHaveText('record 1001 odd');
  expect((await exported(page, 'All matches')).message).toContain('Saved 501 records');
});

test('one odd timestamp does not hide its partition', async ({ page, cluster }) => {
  await cluster.createTopic('odd', { partitions: 2, configs: KEEP });
  for (const partition of [0, 1]) {
    const times = range(100).map((n) => (partition === 1 && n === 99 ? 5 : MARCH + n));
    const input = times.map((ts) => `${JSON.stringify({ ts, payload: `of ${partition}` })}\n`).join('');
    await cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'odd', '-p', String(partition), '-J'], { input });
  }
  await page.goto('/#/topics/odd/records');
  await expect(values(page).filter({ hasText: 'of 1' })).toHaveCount(25);
});

test('a stuck consumer is reported with a link to its record, which a reset then skips', async ({ page, cluster }) => {
  await cluster.createTopic('poisoned', { configs: KEEP });
  await write(
    cluster,
    'poisoned',
    range(1300).map((n) => ({ ts: MARCH + n, payload: n === 1234 ? 'poison' : 'fine' })),
  );
  await commit(cluster, [{ group: 'billing', topic: 'poisoned', offsets: [1234] }]);
  const options = ['--topic', 'poisoned', '--group', 'billing', '--command-property', 'enable.auto.commit=false'];
  const consumer = cluster.spawn('kafka-console-consumer', options);
  await page.goto('/');
  await expect(page.getByRole('heading', { name: 'Group billing is stuck' })).toBeVisible({ timeout: 90_000 });
  await screenshot(page, 'overview-stuck');
  await page.getByRole('link', { name: 'Show the record' }).click();
  await expect(page.getByRole('dialog')).toContainText('poison');

  await page.goto('/#/groups/billing');
  await expect(page.getByText('Stuck, with 66 records left to read')).toBeVisible();
  await expect(page.getByRole('link', { name: '1,234' })).toHaveAttribute('href', /record=0-1234/);
  await consumer.stop();
  await button(page, 'Reset offsets').click();
  await page.getByRole('dialog').getByRole('radio', { name: 'Offset', exact: true }).check();
  await field(page, 'New offset').fill('1,235');
  await confirmChange(page, 'Reset offsets');
  expect((await cluster.api('/api/groups/billing')).partitions[0].committed).toBe(1235);
});

test('a stopped group has lag in a partition without a commit, and its reset covers it', async ({ cluster }) => {
  await cluster.createTopic('halves', { partitions: 2 });
  await cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'halves', '-p', '1'], { input: 'poison\nfine\n' });
  await commit(cluster, [{ group: 'halves', topic: 'halves', offsets: [0] }]);
  expect((await cluster.api('/api/groups/halves')).lag).toBe(2);
  expect((await cluster.api('/api/groups?search=halves')).groups[0].lag).toBe(2);
  await cluster.api('/api/groups/halves/offsets', { body: { to: 'latest' } });
  expect((await cluster.api('/api/groups/halves')).partitions.map((it) => it.committed)).toEqual([0, 2]);
});

const withRegistry = test.extend<{ registry: Registry }>({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern
  registry: async ({}, use) => {
    const registry = await Registry.start();
    await use(registry);
    registry.close();
  },
  clusterOptions: ({ registry }, use) =>
    use({
      properties: { 'ottla.ops.schema.registry.url': registry.url, 'ottla.ops.schema.registry.user.info': USER_INFO },
    }),
});

withRegistry(
  'an export of matches is marked as incomplete while the registry is down',
  async ({ page, cluster, registry }) => {
    registry.fault = () => 'close';
    await cluster.createTopic('framed');
    const avro = { payload: { base64: Buffer.of(0, 0, 0, 0, 1, 84).toString('base64') } };
    await write(cluster, 'framed', [avro, { payload: '42' }]);
    await page.goto('/#/topics/framed/records?contains=42');
    await expect(page.getByText('but some could not be read')).toBeVisible();
    const { name, message } = await exported(page, 'All matches');
    expect(name).toBe('framed-incomplete.jsonl');
    expect(message).toContain('1 record could not be decoded');
  },
);
