// Tiered topics, with a folder as the store.
import { readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { type Cluster, expect, expectAccessible, expectNoOverflow, screenshot, test } from './support';

test.use({
  clusterOptions: {
    tiered: true,
    properties: {
      'remote.log.manager.task.interval.ms': 100,
      'remote.log.manager.task.retry.backoff.max.ms': 1000,
      'log.retention.check.interval.ms': 200,
      // A fetch that misses the cache returns empty.
      'remote.fetch.max.wait.ms': 1,
    },
  },
});

/** Three segments and a part of a fourth. */
const RECORDS = Array.from({ length: 3500 }, (_, offset) => `event-${offset} ${'x'.repeat(1000)}`);

const values = (page: Page) => page.locator('.records-value > .mono');
const problem = (page: Page, title: string) => page.locator('.overview-problem', { hasText: title });

/** Creates a topic whose first 2,000 records or more are only in the store. Returns the store's folder. */
async function archive(cluster: Cluster, topic: string): Promise<string> {
  const configs = { 'remote.storage.enable': 'true', 'segment.bytes': 1 << 20, 'local.retention.bytes': 1 };
  await cluster.createTopic(topic, { partitions: 1, configs });
  await cluster.produce(topic, RECORDS);
  const describe = () => cluster.api(`/api/topics/${topic}`);
  await expect(async () => {
    const { tier } = (await describe()).partitions[0];
    expect(tier.local_start_offset).toBeGreaterThan(2000);
    expect([tier.lag_segments, tier.uploaded_end_offset]).toEqual([0, tier.local_start_offset]);
  }).toPass();
  return (await describe()).summary.tier.store.replace(/^file:\/\/|\/$/g, '');
}

test('shows local and remote data, and browses and searches remote records', async ({ page, cluster }) => {
  await cluster.createTopic('alerts');
  await archive(cluster, 'events');
  await page.goto('/#/topics');
  await expect(page.getByRole('row', { name: /^events Tiered/ })).toContainText(/[23](\.\d+)? MiB/);
  await expect(page.getByRole('row', { name: /^alerts/ })).not.toContainText('Tiered');
  await page.getByRole('button', { name: 'Remote size' }).click();
  await expect(page.locator('tbody tr').first()).toContainText('events');
  await screenshot(page, 'tier-list');
  await expect(page.getByRole('row', { name: /^__remote_log_metadata/ })).toHaveCount(0);
  for (const action of ['delete', 'records/produce']) {
    const change = cluster.api(`/api/topics/__remote_log_metadata/${action}`, { body: {} });
    await expect(change).rejects.toThrow(/400.*internal topic/);
  }

  await page.getByRole('link', { name: 'events' }).click();
  await page.getByRole('link', { name: 'Tiered storage' }).click();
  const listed = await cluster.tool('kafka-get-offsets', ['--topic', 'events', '--time', 'earliest-local']);
  const local = Number(listed.split(':')[2]);
  const table = page.getByRole('table', { name: 'Tiered storage' });
  await expect(table.getByRole('link')).toHaveText([
    `0 – ${(local - 1).toLocaleString('en')}`,
    `${local.toLocaleString('en')} – 3,499`,
  ]);
  await expect(table).toContainText('Up to date');
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'tier-topic');

  await table.getByRole('link').first().click();
  await expect(values(page).first()).toContainText('event-0 ');
  await page.goto('/#/topics/events/records?contains=500');
  await expect(values(page)).toContainText(['event-2500 ', 'event-1500 ', 'event-500 ']);

  await page.getByRole('button', { name: 'Actions' }).click();
  await page.getByRole('button', { name: 'Delete topic' }).click();
  await expect(page.getByRole('dialog')).toContainText(/Remote size[23](\.\d+)? MiB/);
});

test('remote records that do not arrive are reported, not skipped', async ({ page, cluster }) => {
  await archive(cluster, 'slow');
  const quota = 'remote.log.manager.fetch.max.bytes.per.second';
  const alter = (...args: string[]) => cluster.tool('kafka-configs', ['--alter', '--broker', '1', ...args]);
  await alter('--add-config', `${quota}=1`);
  await page.goto('/#/topics/slow/records?from=earliest&contains=500');
  await expect(page.getByRole('alert')).toContainText('tiered storage did not deliver the records in time');
  await alter('--delete-config', quota);
  await page.getByRole('button', { name: 'Try again' }).click();
  await expect(values(page)).toContainText(['event-500 ', 'event-1500 ', 'event-2500 ']);
});

test('a store that is gone is explained until it returns', async ({ page, cluster }) => {
  const store = await archive(cluster, 'outage');
  renameSync(store, `${store}-away`);
  await cluster.produce('outage', RECORDS.slice(0, 1100));
  await page.goto('/');
  await expect(problem(page, 'Broker 1 cannot use tiered storage')).toContainText(`Check that file://${store}`);
  await screenshot(page, 'tier-problem');
  await page.goto('/#/topics/outage/tier');
  await expect(page.getByRole('table', { name: 'Tiered storage' })).toContainText('waiting for');
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'tier-failing');
  await page.goto('/#/topics/outage/records?from=earliest');
  await expect(page.getByRole('alert')).toContainText('partition 0 could not be read');

  renameSync(`${store}-away`, store);
  // The failed read stays a problem until it succeeds.
  const oldest = () => cluster.api('/api/topics/outage/messages?from=earliest&limit=1');
  await expect.poll(oldest).toMatchObject({ messages: [{ offset: 0 }] });
  await page.goto('/');
  await expect(page.getByText('The cluster is healthy')).toBeVisible();
});

test.describe('in Korean', () => {
  test.use({ locale: 'ko-KR' });

  test('a missing object is named', async ({ page, cluster }) => {
    const store = await archive(cluster, 'damaged');
    const files = readdirSync(store, { recursive: true, encoding: 'utf8' });
    const object = files.find((name) => /damaged-.*\/0{20}-.*\.log$/.test(name)) ?? 'no first segment';
    rmSync(join(store, object));
    await page.goto('/#/topics/damaged/records?from=earliest');
    await expect(page.getByRole('alert')).toContainText('partition 0 could not be read');
    await page.goto('/');
    const failing = problem(page, '파티션 1개에서 계층형 스토리지 오류가 발생했습니다');
    await expect(failing).toContainText(object);
    await failing.getByRole('link', { name: 'damaged' }).click();
    await expect(page.getByRole('table', { name: '계층형 스토리지' })).toContainText(object);
    await screenshot(page, 'tier-korean');
  });
});
