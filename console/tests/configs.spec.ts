// The configuration of topics and nodes.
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

const rows = (page: Page) => page.getByRole('table', { name: 'Configuration' }).locator('> tbody > tr');
const row = (page: Page, key: string) => rows(page).filter({ has: page.getByText(key, { exact: true }) });
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const dialog = (page: Page) => page.getByRole('dialog');
const value = (page: Page) => dialog(page).getByLabel('Value', { exact: true });

const TOPIC = ['topics', '--entity-name', 'orders'];
const ALL_BROKERS = ['brokers', '--entity-default'];
const broker = (id: number) => ['brokers', '--entity-name', String(id)];

/** Returns the dynamic configuration of an entity as `key=value` lines. */
async function overrides(cluster: Cluster, entity: string[]) {
  const output = await cluster.tool('kafka-configs', ['--describe', '--entity-type', ...entity]);
  return [...output.matchAll(/^ {2}(.*?) sensitive=/gm)].map(([, pair]) => pair);
}

const expectOverrides = (cluster: Cluster, entity: string[]) => expect.poll(() => overrides(cluster, entity));

async function check(page: Page, name: string) {
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, name);
}

test.describe('with three nodes', () => {
  test.use({ clusterOptions: { nodes: 3 } });

  test('searches, sets and resets the keys of a topic', async ({ page, cluster }) => {
    await cluster.createTopic('orders', { configs: { 'segment.bytes': 2 ** 26 } });
    await page.goto('/#/topics/orders/configs');
    await expect(rows(page).first()).toContainText(/segment\.bytes.*64 MiB 67108864This topic/);
    await rows(page).first().getByRole('button', { name: 'Details' }).click();
    await expect(rows(page).nth(1)).toContainText('Default: log.segment.bytes = 1 GiB');
    await check(page, 'configs-topic');

    await page.getByRole('searchbox').fill('retention ms');
    await expect(row(page, 'flush.messages')).toHaveCount(0);
    await expect(row(page, 'retention.ms')).toContainText('7 d 604800000');
    await button(page, 'Edit retention.ms').click();
    await value(page).fill('<b>soon</b>');
    await button(page, 'Review').click();
    await expect(dialog(page).getByRole('alert')).toContainText('Invalid value <b>soon</b>');
    await expect(value(page)).toHaveValue('<b>soon</b>');
    await value(page).fill('1.5 h');
    await expect(dialog(page)).toContainText('= 5400000');
    await check(page, 'configs-edit');
    await reviewChange(page);
    await expect(dialog(page)).toContainText('deleted permanently');
    await screenshot(page, 'configs-review');
    expect(await overrides(cluster, TOPIC)).toEqual(['segment.bytes=67108864']);
    await confirmChange(page, 'Save');
    await expect(rows(page).first()).toContainText('1 h 30 min 5400000');
    await expectOverrides(cluster, TOPIC).toContain('retention.ms=5400000');

    await page.goto('/#/topics/orders/configs?search=cleanup');
    await button(page, 'Edit cleanup.policy').click();
    await value(page).selectOption('compact,delete');
    const set = await confirmChange(page, 'Save');
    await button(page, 'Reset cleanup.policy').click();
    const reset = await confirmChange(page, 'Reset');
    await expectOverrides(cluster, TOPIC).toHaveLength(2);
    await cluster.shell(set);
    await expectOverrides(cluster, TOPIC).toContain('cleanup.policy=compact,delete');
    await cluster.shell(reset);
    await expectOverrides(cluster, TOPIC).toHaveLength(2);
  });

  test('changes a key for one node and for all brokers', async ({ page, cluster }) => {
    const key = 'log.retention.bytes';
    await page.goto(`${cluster.url(1)}/#/nodes/2/settings?search=node.id`);
    await expect(row(page, 'node.id')).toContainText('2Properties file');
    await expect(row(page, 'node.id').getByRole('img', { name: 'Read-only' })).toBeVisible();
    await expect(button(page, 'Edit node.id')).toHaveCount(0);

    await page.getByRole('searchbox').fill(key);
    await button(page, `Edit ${key}`).click();
    await value(page).fill('2 GiB');
    await confirmChange(page, 'Save');
    await expectOverrides(cluster, broker(2)).toEqual([`${key}=2147483648`]);
    expect(await overrides(cluster, broker(1))).toEqual([]);

    await button(page, `Edit ${key}`).click();
    await value(page).fill('1 GiB');
    await dialog(page).getByText('All brokers').click();
    await reviewChange(page);
    await expect(dialog(page)).toContainText('This node has a value of its own');
    const setDefault = await confirmChange(page, 'Save');
    await expectOverrides(cluster, ALL_BROKERS).toContain(`${key}=1073741824`);

    await page.goto(`${cluster.url(1)}/#/nodes/2/settings?show=changed`);
    await expect(rows(page).first()).toContainText(/2 GiB 2147483648This node/);
    await expect(rows(page).getByText('Default', { exact: true })).toHaveCount(0);
    await check(page, 'configs-node');
    await button(page, `Reset ${key}`).click();
    await confirmChange(page, 'Reset');
    await expect(row(page, key)).toContainText('1 GiB 1073741824All brokers');
    await button(page, `Reset ${key}`).click();
    await confirmChange(page, 'Reset');
    await expect(row(page, key)).toHaveCount(0);
    await expectOverrides(cluster, ALL_BROKERS).not.toContain(`${key}=1073741824`);
    await cluster.shell(setDefault);
    await expectOverrides(cluster, ALL_BROKERS).toContain(`${key}=1073741824`);
  });

  test('keeps secrets out of responses, and other values intact in commands', async ({ page, cluster }) => {
    const [key, secret] = ['listener.name.plaintext.ssl.key.password', 'correct-horse'];
    const responses: Promise<string>[] = [];
    page.on(
      'response',
      (response) => response.url().includes('/api/') && responses.push(response.text().catch(() => '')),
    );
    await page.goto('/#/nodes/1/settings?search=name.plaintext');
    await button(page, 'Set a key').click();
    await dialog(page).getByLabel('Key', { exact: true }).fill(key);
    await expect(value(page)).toHaveAttribute('type', 'password');
    await value(page).fill(secret);
    await reviewChange(page);
    await expect(dialog(page)).toContainText('write the key and its value to changes.properties');
    const command = await confirmChange(page, 'Save');
    await expect(row(page, key)).toContainText('hidden');
    await expect(row(page, key).getByRole('img', { name: 'Sensitive' })).toBeVisible();
    await button(page, `Reset ${key}`).click();
    await confirmChange(page, 'Reset');
    await expectOverrides(cluster, broker(1)).toEqual([]);
    const received = (await Promise.all(responses)).join();
    expect(received).toContain(key);
    expect(received).not.toContain(secret);
    await cluster.shell(`echo ${key}=${secret} > changes.properties; ${command}`);
    await expectOverrides(cluster, broker(1)).toEqual([`${key}=null`]);

    const [path, odd] = ['listener.name.plaintext.ssl.keystore.location', `/a [b], 'c' "d" $(e) \\ 한글`];
    const preview = await cluster.api('/api/nodes/2/configs/alter?dry_run', { body: { set: { [path]: odd } } });
    await cluster.shell(preview.command);
    await expectOverrides(cluster, broker(2)).toContain(`${path}=${odd}`);
  });

  test('explains a node that dies during a change, and keeps the input', async ({ page, cluster }) => {
    await page.goto(`${cluster.url(1)}/#/nodes/3/settings?search=message.max.bytes`);
    await button(page, 'Edit message.max.bytes').click();
    await value(page).fill('3 MiB');
    await reviewChange(page);
    await cluster.kill(3);
    await button(page, 'Save').click();
    await expect(dialog(page).getByRole('alert')).toContainText(/node 3 is (unreachable|down).*try again/);
    await screenshot(page, 'configs-node-died');
    await button(page, 'Back').click();
    await expect(value(page)).toHaveValue('3 MiB');
  });
});

test.describe('with ACLs', () => {
  test.use({ clusterOptions: { secure: true } });

  test('viewing and changing each require their permission', async ({ page, cluster }) => {
    await cluster.createTopic('orders');
    const allow = (operation: string, ...resource: string[]) =>
      cluster.tool('kafka-acls', ['--add', '--allow-principal', 'User:bob', '--operation', operation, ...resource]);
    await allow('Describe', '--topic', 'orders');
    await page.goto('/#/topics/orders/configs');
    await logIn(page, cluster, 'bob');
    await expect(page.getByRole('alert')).toContainText('requires the DescribeConfigs permission on the topic');
    await allow('DescribeConfigs', '--topic', 'orders', '--cluster');
    await button(page, 'Edit flush.messages').click();
    await value(page).fill('7');
    await button(page, 'Review').click();
    await expect(dialog(page).getByRole('alert')).toContainText('requires the AlterConfigs permission on the topic');
    const body = { set: { 'message.max.bytes': '2000000' } };
    await expect(cluster.api('/api/nodes/1/configs/alter', { body, user: 'bob' })).rejects.toThrow(
      /403.*AlterConfigs permission on the cluster/,
    );
    expect([...(await overrides(cluster, TOPIC)), ...(await overrides(cluster, broker(1)))]).toEqual([]);

    await allow('AlterConfigs', '--topic', 'orders');
    expect(await confirmChange(page, 'Save')).toContain('--command-config');
    await expectOverrides(cluster, TOPIC).toEqual(['flush.messages=7']);
  });
});
