// The verdict of the console, which must be that of `ottla health`, and must not claim what it does not know.
import { closeSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { type Cluster, expect, expectAccessible, logIn, screenshot, test } from './support';

const badge = (page: Page) => page.locator('.topbar .health');
const problems = (page: Page) => page.getByRole('list', { name: 'Problems' });
const repairs = (page: Page) => page.getByRole('table', { name: 'Repairs' }).locator('tbody tr');

/** Returns the output of `ottla health`, whatever its exit status. */
const health = (cluster: Cluster, options = '') =>
  cluster.shell(`ottla health -b ${cluster.bootstrap} ${options} || true`);

/** Creates a topic on these brokers, overwrites a part of its segment on `damaged`, and has that found. */
async function damage(cluster: Cluster, topic: string, replicas: number[], damaged = replicas) {
  await cluster.tool('kafka-topics', ['--create', '--topic', topic, '--replica-assignment', replicas.join(':')]);
  await cluster.shell(`seq 100000 | ottla produce -t ${topic} -b ${cluster.bootstrap}`);
  for (const { dir } of cluster.nodes.filter(({ id }) => damaged.includes(id))) {
    const segment = openSync(join(dir, `data/${topic}-0/00000000000000000000.log`), 'r+');
    writeSync(segment, Buffer.alloc(4096), 0, 4096, 409_600);
    closeSync(segment);
  }
  await cluster.shell(`ottla check -t ${topic} -b ${cluster.bootstrap} || true`);
}

test.describe('three nodes', () => {
  test.use({ clusterOptions: { nodes: 3 } });

  test('damage gets one verdict, and its outcome outlasts a restart', async ({ page, cluster }) => {
    const [first, second] = cluster.nodes.map(({ id }) => id);
    await page.goto('/');
    for (const [topic, replicas] of Object.entries({ single: [second], double: [second, first] })) {
      await damage(cluster, topic, replicas);
      await expect(page.getByText('Part of the cluster is unavailable')).toBeVisible();
      await expect(problems(page)).toContainText(
        new RegExp(`${topic}-0 is damaged on broker \\d.*Consumers stop there`),
      );
      await expect(problems(page)).not.toContainText(/still work|failed disk/);
      await expect(badge(page)).toContainText('Down');
      expect(await health(cluster)).toMatch(new RegExp(`^down\n.*${topic}-0 is damaged at offset`));
      await screenshot(page, `overview-damage-${topic}`);
      expect(await cluster.api(`/api/topics?search=${topic}`)).toMatchObject({
        unhealthy: 1,
        topics: [{ damaged: 1 }],
      });
      await cluster.run(['repair', '-b', cluster.bootstrap, '-t', topic, '-p', '0', '--yes']);
      await expect(page.getByText('The cluster is healthy')).toBeVisible();
    }
    await damage(cluster, 'mended', [second, first], [second]);
    await expect(repairs(page).filter({ hasText: 'mended-0' })).toContainText('Repaired');
    expect(await cluster.run(['status', '-b', cluster.bootstrap])).toMatch(
      / found, 1 repaired.*gave up records of single-0/s,
    );

    await cluster.restart(second);
    await page.reload();
    await expect(repairs(page).filter({ hasText: 'single-0' })).toContainText('Records given up');
    await expect(repairs(page).filter({ hasText: 'mended-0' })).toContainText('Repaired');
    await expectAccessible(page);
  });

  test('the charts name a broker that has lost its history', async ({ page, cluster }) => {
    const { id } = cluster.nodes[2];
    await cluster.createTopic('steady', { partitions: 3, replicas: 3 });
    const load = ['--topic', 'steady', '--num-records', '2200', '--throughput', '100', '--record-size', '10'];
    await cluster.tool('kafka-producer-perf-test', load);
    await cluster.restart(id);
    await page.goto('/');
    await expect(page.getByText(`may lack broker ${id}`)).toBeVisible();
  });

  test('a page whose node is frozen gives no verdict', async ({ page, cluster }) => {
    const { id } = cluster.nodes[0];
    await page.goto('/');
    await expect(page.getByText('The cluster is healthy')).toBeVisible();
    await cluster.pause(id);
    await expect(badge(page)).toContainText('Unreachable');
    await expect(page.getByText(`No response from node ${id} since`)).toBeVisible();
    await expect(page.getByText('The cluster’s health is unknown')).toBeVisible();
    await expect(page.getByText('The cluster is healthy')).toBeHidden();
    await screenshot(page, 'overview-frozen');
    await cluster.resume(id);
    await expect(page.getByText('The cluster is healthy')).toBeVisible({ timeout: 60_000 });
  });
});

test.describe('a user without permissions on the cluster', () => {
  test.use({ clusterOptions: { nodes: 2, controllers: 3, secure: true } });

  test('what cannot be seen is unknown', async ({ page, cluster }) => {
    await cluster.createTopic('greetings-strict', { replicas: 2, configs: { 'min.insync.replicas': 2 } });
    const { leader } = (await cluster.api('/api/problems')).figures;
    await cluster.kill(cluster.nodes.filter(({ id, port }) => !port && id !== leader)[0].id);
    await logIn(page, cluster, 'bob');
    await expect(badge(page)).toContainText('Partly known');
    await expect(page.locator('.stat', { hasText: 'Controllers' })).toContainText('? of 3');
    await expect(page.getByText('Unknown whether the quorum survives')).toBeVisible();
    expect(await health(cluster, `--command-config ${cluster.secret('bob.properties')}`)).toContain(
      'not checked: the controllers',
    );
    await expectAccessible(page);
    await screenshot(page, 'overview-partly-known');

    await cluster.stop(cluster.nodes.filter(({ port }) => port)[1].id);
    await expect(problems(page)).toContainText('under-replicated');
    await expect(problems(page)).toContainText('Reads or writes may fail.');
  });
});
