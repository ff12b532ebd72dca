// The Clients pages.
import { expect, expectAccessible, expectNoOverflow, screenshot, test } from './support';
import { pushGauge } from './support/telemetry';

const HOSTILE = '<img src=x> "a/b"';

test('shows the clients that push metrics after the suggested subscription', async ({ page, cluster }) => {
  await page.goto('/#/clients/telemetry');
  await expect(page.getByText('No client pushes metrics')).toBeVisible();
  await expectAccessible(page);
  await screenshot(page, 'clients-empty');
  await cluster.shell((await page.locator('pre').innerText()).replace('HOST:PORT', cluster.bootstrap));

  const push = (id: string) =>
    pushGauge(cluster.nodes[0], id, 'org.apache.kafka.producer.record.send.rate', HOSTILE, 12.5);
  const connections = [await push('checkout'), await push(HOSTILE)];
  const rows = page.getByRole('table', { name: 'Clients' }).locator('tbody tr');
  await expect(rows).toHaveCount(2);
  await expect(rows.last()).toContainText('test-client 1.2.3');
  await screenshot(page, 'clients');

  await page.getByRole('searchbox').fill('IMG');
  await expect(rows).toHaveCount(1);
  await page.reload();
  await expect(page.getByRole('searchbox')).toHaveValue('IMG');
  await page.getByRole('link', { name: HOSTILE }).click();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(HOSTILE);
  await expect(page.getByRole('row', { name: /record.send.rate/ })).toContainText(`topic=${HOSTILE}Gauge12.50`);
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'client');
  await page.getByRole('searchbox').fill('latency');
  await expect(page.getByText('No matches')).toBeVisible();

  await page.goto('/#/clients/unknown');
  await expect(page.getByRole('alert')).toContainText('no client unknown pushes metrics');
  for (const connection of connections) connection.destroy();
});

test('ranks the clients by their traffic', async ({ page, cluster }) => {
  await cluster.createTopic('flooded');
  await cluster.produce('flooded', Array(2000).fill('x'.repeat(1000)));
  await page.goto('/#/clients');
  const rows = page.getByRole('table', { name: 'Traffic' }).locator('tbody tr');
  await expect(rows.first()).toContainText(/flooded\d.* [kK]i?B\/s/);
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'traffic');
  await page.getByText('User', { exact: true }).first().click();
  await expect(rows).toHaveCount(1);
  await expect(page.getByRole('columnheader', { name: 'Client ID' })).toHaveCount(0);
});
