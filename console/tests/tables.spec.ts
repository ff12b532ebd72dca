// Iceberg tables on the overview.
import { expect, expectAccessible, expectNoOverflow, test } from './support';

test('a table shows its state, lag and rows, and a setting that does not apply', async ({ page, cluster }) => {
  const first = page.waitForResponse('**/api/tables');
  await page.goto('/');
  expect(await (await first).json()).toEqual({ all: 0, tables: [], error: null });
  await expect(page.getByRole('heading', { name: 'Iceberg tables' })).toBeHidden();

  await cluster.produce('orders', ['a', 'b', 'c']);
  await cluster.run([
    'topic',
    'set',
    'orders',
    'ottla.iceberg.mode=auto',
    'ottla.iceberg.partition.by=absent',
    '-b',
    cluster.bootstrap,
  ]);
  const cells = page.getByRole('table', { name: 'Iceberg tables' }).getByRole('cell');
  await expect(cells).toHaveText([/^orders.*absent/, 'Running', /\d/, '3', '0']);
  await expectAccessible(page);
  await expectNoOverflow(page);

  await cluster.run(['topic', 'set', 'orders', 'ottla.iceberg.mode=none', '-b', cluster.bootstrap]);
  await expect(cells).toHaveText([/^orders/, 'Stopped', '–', '3', '0']);
});
