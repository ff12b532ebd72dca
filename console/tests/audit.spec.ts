// The Audit page.
import { expect, expectAccessible, expectNoOverflow, logIn, screenshot, test } from './support';

test.use({ clusterOptions: { secure: true } });

test('finds who deleted a topic, and hides the log from other users', async ({ page, cluster }) => {
  await cluster.createTopic('audited');
  await cluster.tool('kafka-topics', ['--delete', '--topic', 'audited']);
  await expect.poll(async () => (await cluster.api('/api/audit?resource=audited')).events).toHaveLength(2);
  await logIn(page, cluster, 'admin');
  await page.goto('/#/audit');
  await page.getByRole('searchbox', { name: 'Resource contains' }).fill('audited');
  await page.getByRole('searchbox', { name: 'Operation contains' }).fill('delete');
  const rows = page.getByRole('table', { name: 'Audit' }).locator('tbody tr');
  await expect(rows).toHaveText([/adminDeleteTopics.* auditedSuccess/]);
  await rows.click();
  await expect(rows.last()).toContainText(/Address127\.0\.0\.1.*Before.*partitions/);
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'audit');
  await expect(cluster.api('/api/audit', { user: 'alice' })).rejects.toThrow(/403/);
});
