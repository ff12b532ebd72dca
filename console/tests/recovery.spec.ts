// Backups and mirrors on the overview, and the read-only topics of a mirror.
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { Cluster, expect, expectAccessible, expectNoOverflow, screenshot, test } from './support';

const MARKUP = '<img src=x onerror=alert(1)>';

const section = (page: Page) => page.getByRole('heading', { name: 'Backups and mirrors' });
const row = (page: Page, text: string) =>
  page.getByRole('table', { name: 'Backups and mirrors' }).getByRole('row').filter({ hasText: text });

test('a backup and a mirror appear, and a mirrored topic is read-only until the failover', async ({
  page,
  cluster,
}) => {
  const first = page.waitForResponse('**/api/recovery');
  await page.goto('/');
  expect(await (await first).json()).toEqual({ backups: [], mirrors: [], backups_error: null, mirrors_error: null });
  await expect(section(page)).toBeHidden();

  await cluster.produce('local', ['a']);
  await cluster.tool('backup run', ['--to', `file://${join(cluster.dir, 'store')}`, '--name', 'nightly', '--once']);
  const source = await Cluster.start();
  try {
    await source.produce('orders', ['b']);
    await cluster.tool('mirror create', ['standby', '--source', source.bootstrap]);
    await cluster.tool('mirror status', ['standby', '--wait', '60']);
    await page.reload();
    await expect(row(page, 'nightly')).toContainText(/ago|now/);
    await expect(row(page, 'standby')).toContainText('Mirroring');
    await expect(page.getByText('Overdue')).toBeHidden();
    await expectAccessible(page);
    await screenshot(page, 'overview-recovery');
  } finally {
    await source.close();
  }

  await page.goto('/#/topics');
  await expect(page.getByRole('row').filter({ hasText: 'Read-only' })).toHaveText([/orders/]);
  await page.getByRole('link', { name: 'orders' }).click();
  await expect(page.getByText('Read-only')).toHaveAttribute('title', 'The mirror standby owns this topic');
  await cluster.tool('mirror failover', ['standby', '--yes']);
  await expect(page.getByText('Read-only')).toBeHidden();
});

test('an overdue point is marked, and problems are shown as text', async ({ page }) => {
  const late = { name: MARKUP, point_age_ms: 600_000, is_overdue: true, problem: `late ${MARKUP}` };
  const failures = [{ topic: 'orders', problem: MARKUP }];
  const json = {
    backups: [{ ...late, gaps: 2, failed_topics: 0, warnings: [] }],
    mirrors: [
      { ...late, source: MARKUP, state: 'failed', lag: 7, failed_topics: 1, failures, warnings: [`lacks ${MARKUP}`] },
    ],
    backups_error: null,
    mirrors_error: null,
  };
  await page.route('**/api/recovery', (route) => route.fulfill({ json }));
  await page.goto('/');
  await expect(row(page, 'Overdue')).toContainText([`late ${MARKUP}2 gaps`, `orders: ${MARKUP}lacks ${MARKUP}`]);
  await expect(page.locator('main img')).toHaveCount(0);
  await expectAccessible(page);
  await expectNoOverflow(page);
});
