// The node pages: list, quorum, details, log levels, rebalance and drain.
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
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

const RACK = '<b>"rack"</b>';
/** In MiB/s. A partition of `pile` takes many minutes at this rate. */
const CRAWL = '0.001';

const table = (page: Page, name: string | RegExp) => page.getByRole('table', { name, exact: true });
const nodeRow = (page: Page, id: number) =>
  table(page, 'Nodes')
    .getByRole('row')
    .filter({ hasText: `Node ${id}` });
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const dialog = (page: Page) => page.getByRole('dialog');
const runTitle = (page: Page) => page.getByRole('heading', { level: 2, name: /^(Rebalance|Drain of)/ });
const tab = (page: Page, name: string) =>
  page.getByRole('navigation', { name: 'Node sections' }).getByRole('link', { name });

/** Creates a topic whose three partitions are on broker 1 only, with 3 MB each unless it is `empty`. */
async function pile(cluster: Cluster, topic: string, { empty = false } = {}) {
  await cluster.tool('kafka-topics', ['--create', '--topic', topic, '--replica-assignment', '1,1,1']);
  if (empty) return;
  const lines = Array.from({ length: 90 }, (_, key) => `${key}\t${randomBytes(50_000).toString('hex')}`);
  await cluster.produce(topic, lines, ['--property', 'parse.key=true']);
}

/** Returns each partition's replicas, as in `1,2`. */
async function replicas(cluster: Cluster, topic: string) {
  const text = await cluster.tool('kafka-topics', ['--describe', '--topic', topic]);
  return [...text.matchAll(/\tReplicas: ([\d,]+)/g)].map((match) => match[1]);
}

/** Returns the dynamic settings of a topic and of the brokers. */
async function settings(cluster: Cluster, topic: string) {
  const describe = (...args: string[]) => cluster.tool('kafka-configs', ['--describe', ...args]);
  return (await describe('--topic', topic)) + (await describe('--entity-type', 'brokers'));
}

const ongoing = (cluster: Cluster) => cluster.tool('kafka-reassign-partitions', ['--list']);
const remove = (cluster: Cluster, topic: string) => cluster.tool('kafka-topics', ['--delete', '--topic', topic]);

async function openRebalance(page: Page, topic: string, throttle: string) {
  await button(page, 'Rebalance').click();
  await dialog(page).getByLabel('Topics').fill(topic);
  await dialog(page).getByLabel('Throttle').fill(throttle);
}

test.describe('three brokers', () => {
  // Small fetches make the throttle take hold after the first records. The tests place every replica themselves.
  const properties = { 'broker.rack': RACK, 'replica.fetch.max.bytes': 100_000, 'ottla.audit.enable': false };
  test.use({ clusterOptions: { nodes: 3, properties } });

  test('lists nodes, the quorum and features, and shows the details of a node', async ({ page, cluster }) => {
    await pile(cluster, 'listed');
    await page.goto('/#/nodes');
    await expect(nodeRow(page, 1).getByRole('cell')).toHaveText([
      'Node 1',
      'Up',
      /^Broker.*ontroller$/,
      /:\d+$/,
      RACK,
      /^\d+\.\d+\.\d+/,
      '3',
      '3',
      /^8\.\d+ MiB$/,
      /%$/,
      'Drain',
    ]);
    const leader = /LeaderId:\s+(\d+)/.exec(await cluster.tool('kafka-metadata-quorum', ['describe', '--status']))?.[1];
    await expect(nodeRow(page, Number(leader))).toContainText('Active controller');
    await expect(table(page, 'KRaft quorum').getByRole('row', { name: /Follower/ })).toHaveCount(2);
    await expect(page.locator('.stat', { hasText: 'Fault tolerance' })).toContainText('1controller may fail');
    const release = /metadata\.version.*FinalizedVersionLevel: (\S+)/.exec(
      await cluster.tool('kafka-features', ['describe']),
    )?.[1];
    await expect(table(page, 'Feature levels')).toContainText(`metadata.version${release}`);
    await expectAccessible(page);
    await expectNoOverflow(page);
    await screenshot(page, 'nodes');

    await nodeRow(page, 1).getByRole('link').click();
    await expect(table(page, /^Largest partitions/).getByRole('link')).toHaveText([/^listed-/, /^listed-/, /^listed-/]);
    await expect(page.getByRole('meter')).toBeVisible();
    await expectAccessible(page);
    await expectNoOverflow(page);
    await screenshot(page, 'node');

    const client = '<img src=x onerror=alert(1)>';
    cluster.spawn('kafka-console-consumer', [
      '--topic',
      'listed',
      '--partition',
      '0',
      '--consumer-property',
      `client.id=${client}`,
    ]);
    await tab(page, 'Connections').click();
    await expect(table(page, 'Connections').getByRole('cell', { name: client }).first()).toBeVisible();
    await expect(table(page, 'Connections')).toContainText('ottla-console');
    await expectAccessible(page);
    await screenshot(page, 'node-connections');
    await page.getByLabel('Filter by client').fill('onerror');
    await expect(table(page, 'Connections')).not.toContainText('ottla-console');

    await tab(page, 'Metrics').click();
    await expect(page.getByRole('heading', { name: /Throughput/ }).first()).toBeVisible();
    await screenshot(page, 'node-metrics');
    await tab(page, 'Settings').click();
    await expect(page.getByRole('row', { name: /broker\.rack/ })).toContainText(RACK);
    await page.goto('/#/nodes/77');
    await expect(page.getByText('The cluster has no node 77')).toBeVisible();
    // The consumer would create the topic again.
    await cluster.stopTools();
    await remove(cluster, 'listed');
  });

  test('changes the log level of one node', async ({ page, cluster }) => {
    const level = async (id: number) => {
      const text = await cluster.tool('kafka-configs', ['--describe', '--broker-logger', String(id)]);
      return /\skafka\.cluster\.Partition=(\w+)/.exec(text)?.[1];
    };
    await page.goto('/#/nodes/2/log-levels');
    await page.getByLabel('Filter loggers').fill('kafka.cluster.Partition');
    await expect(button(page, 'Change the level of root')).toBeHidden();
    await button(page, 'Change the level of kafka.cluster.Partition').click();
    await dialog(page).getByLabel('Level').selectOption('ERROR');
    await reviewChange(page);
    expect(await level(2), 'after the dry run').toBe('INFO');
    const command = await confirmChange(page, 'Change level');
    expect([await level(1), await level(2)]).toEqual(['INFO', 'ERROR']);

    await page.goto('/#/nodes/2/log-levels?level=ERROR');
    await expect(
      table(page, 'Log levels').getByRole('row', { name: /^kafka\.cluster\.Partition ERROR/ }),
    ).toBeVisible();
    await expect(table(page, 'Log levels')).not.toContainText('INFO');
    await expectAccessible(page);
    await button(page, 'Change the level of kafka.cluster.Partition').click();
    await dialog(page).getByLabel('Level').selectOption('Inherit from the parent logger');
    await confirmChange(page, 'Change level');
    expect(await level(2)).toBe('INFO');
    await cluster.shell(command);
    expect(await level(2)).toBe('ERROR');
    await page.goto('/#/nodes/2/log-levels');
    await screenshot(page, 'node-log-levels');

    const set = (logger: string, level: string) => cluster.api('/api/nodes/2/loggers', { body: { logger, level } });
    await expect(set('root', 'LOUD')).rejects.toThrow(/400.*not a supported log level/);
    await expect(set('nobody', 'INFO')).rejects.toThrow(/400.*does not exist/);
    await expect(cluster.api('/api/nodes/77/loggers')).rejects.toThrow(/404.*no broker 77/);
  });

  test('rebalances as previewed, and rejects a stale preview', async ({ page, cluster }) => {
    await pile(cluster, 'uneven');
    await page.goto('/#/nodes');
    await openRebalance(page, 'unevn', '100');
    await button(page, 'Review').click();
    await expect(dialog(page).getByRole('alert')).toContainText('there is no such topic; did you mean: uneven?');
    await expect(dialog(page).getByLabel('Throttle')).toHaveValue('100');
    await dialog(page).getByLabel('Topics').fill('uneven');
    await reviewChange(page);
    await expect(table(page, 'Brokers before and after').getByRole('row')).toHaveText([
      /Broker/,
      /^13 → 13 → 1/,
      /^20 → 1/,
      /^30 → 1/,
    ]);
    await expectAccessible(page);
    await screenshot(page, 'rebalance-preview');

    await cluster.tool('kafka-topics', [
      '--alter',
      '--topic',
      'uneven',
      '--partitions',
      '6',
      '--replica-assignment',
      '1,1,1,1,1,1',
    ]);
    await expect.poll(async () => (await cluster.api('/api/nodes')).nodes[0].replicas).toBe(6);
    await button(page, 'Start rebalance').click();
    await expect(dialog(page).getByRole('alert')).toContainText('the cluster has changed since this plan was made');
    expect(await replicas(cluster, 'uneven')).toEqual(Array(6).fill('1'));

    await button(page, 'Back').click();
    await reviewChange(page);
    const expected = Array(6).fill('1');
    for (const row of await table(page, 'Moves').locator('tbody tr').all()) {
      const [name = '', , target] = await row.getByRole('cell').allTextContents();
      expected[Number(name.split('-')[1])] = target;
    }
    expect(expected.toSorted()).toEqual(['1', '1', '2', '2', '3', '3']);
    const command = await confirmChange(page, 'Start rebalance');
    await expect(runTitle(page)).toContainText('Done');
    await expect.poll(() => replicas(cluster, 'uneven')).toEqual(expected);
    await expect.poll(() => settings(cluster, 'uneven')).not.toContain('throttled');
    await screenshot(page, 'rebalance-done');
    expect(await cluster.shell(command)).toContain('balanced: nothing to move');

    await openRebalance(page, 'uneven', '');
    await reviewChange(page);
    await expect(dialog(page)).toContainText('there is nothing to move');
    await expect(button(page, 'Start rebalance')).toBeDisabled();
    await remove(cluster, 'uneven');
  });

  test('a run outlives its tab, excludes other runs, and can be cancelled', async ({ page, context, cluster }) => {
    await pile(cluster, 'slow');
    const first = await context.newPage();
    await first.goto('/#/nodes');
    await openRebalance(first, 'slow', CRAWL);
    await reviewChange(first);
    await expect(dialog(first)).toContainText('Writes with acks=all to 1 topic will fail during the move');
    await confirmChange(first, 'Start rebalance');
    await first.close();

    await page.goto('/#/nodes');
    await page.getByRole('link', { name: 'Show progress' }).click();
    await expect(runTitle(page)).toContainText('Running');
    await expect(table(page, 'Moving partitions').getByRole('row', { name: /By this run/ })).toHaveCount(2);
    expect(await settings(cluster, 'slow')).toContain('follower.replication.throttled.rate=1049');
    await expectAccessible(page);
    await expectNoOverflow(page);
    await screenshot(page, 'rebalance-running');
    const { id } = await cluster.api('/api/reassignments/plan', { body: {} });
    await expect(cluster.api('/api/reassignments/start', { body: { plan: id } })).rejects.toThrow(
      /409.*already running/,
    );
    await expect(cluster.api('/api/reassignments/start', { body: { plan: id, throttle: 0 } })).rejects.toThrow(
      /400.*throttle/,
    );

    // The cluster's min.insync.replicas of 2 applies as soon as the move adds a second replica.
    const health = page.locator('a.health');
    await expect(health).toHaveAttribute('title', /A reassignment blocks writes to 2 partitions/);
    const [{ partition }] = (await cluster.api('/api/reassignments')).partitions;
    const once = ['-X', 'acks=all', '-X', 'enable.idempotence=false', '-X', 'retries=0'];
    const write = () =>
      cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'slow', '-p', `${partition}`, ...once], { input: 'x\n' });
    await expect(write()).rejects.toThrow(/NOT_ENOUGH_REPLICAS|in-sync replicas/);
    await cluster.tool('kafka-configs', ['--alter', '--topic', 'slow', '--add-config', 'min.insync.replicas=1']);
    await expect(health).toHaveAttribute('title', /2 partitions are moving/);
    await expect(health).toContainText('Healthy');
    await write();

    await button(page, 'Cancel run').click();
    await confirmChange(page, 'Cancel run');
    await expect(runTitle(page)).toContainText('Cancelled');
    expect(await ongoing(cluster)).toContain('No partition reassignments');
    await expect.poll(() => replicas(cluster, 'slow')).toEqual(['1', '1', '1']);
    await expect.poll(() => settings(cluster, 'slow')).not.toContain('throttled');

    // The same page shows and cancels what another client has started.
    const plan = JSON.stringify({ version: 1, partitions: [{ topic: 'slow', partition: 0, replicas: [2] }] });
    writeFileSync(join(cluster.dir, 'plan.json'), plan);
    const execute = () =>
      cluster.tool('kafka-reassign-partitions', [
        '--execute',
        '--throttle',
        '1000',
        '--reassignment-json-file',
        'plan.json',
      ]);
    await execute();
    await expect(table(page, 'Moving partitions').getByRole('row', { name: /slow-0.*Elsewhere/ })).toBeVisible();
    await button(page, 'Cancel all moves').click();
    const command = await confirmChange(page, 'Cancel all moves');
    expect(await ongoing(cluster)).toContain('No partition reassignments');
    expect(await settings(cluster, 'slow')).toContain('leader.replication.throttled.rate=1000');
    await execute();
    await cluster.shell(command);
    expect(await ongoing(cluster)).toContain('No partition reassignments');
    expect(await settings(cluster, 'slow')).toContain('leader.replication.throttled.rate=1000');
    await cluster.tool('kafka-reassign-partitions', ['--cancel', '--reassignment-json-file', 'plan.json']);
    await expect.poll(() => settings(cluster, 'slow')).not.toContain('throttled');
    await remove(cluster, 'slow');
  });

  test('drains a broker, but not if a replica has nowhere to go', async ({ page, cluster }) => {
    await pile(cluster, 'leaving');
    await cluster.createTopic('everywhere', { replicas: 3 });
    await page.goto('/#/nodes');
    await button(page, 'Actions for node 1').click();
    await nodeRow(page, 1).getByRole('button', { name: 'Drain', exact: true }).click();
    await dialog(page).getByLabel('Throttle').fill(CRAWL);
    await button(page, 'Review').click();
    await expect(dialog(page).getByRole('alert')).toContainText(
      /cannot drain node 1: everywhere-0: every other broker already has a replica.*Next: add/,
    );
    await expectAccessible(page);
    await screenshot(page, 'drain-refused');
    expect(await settings(cluster, 'leaving')).not.toContain('cordoned');

    await remove(cluster, 'everywhere');
    await expect.poll(async () => (await cluster.api('/api/nodes')).nodes[0].replicas).toBe(3);
    await confirmChange(page, 'Start drain');
    await expect(table(page, 'Moving partitions')).toContainText('By this run');
    await button(page, 'Cancel run').click();
    await expect(dialog(page)).toContainText('Uncordons broker 1.');
    await confirmChange(page, 'Cancel run');
    await expect(runTitle(page)).toContainText('Cancelled');
    await expect.poll(() => settings(cluster, 'leaving')).not.toMatch(/cordoned|throttled/);

    await page.goto('/#/nodes/1');
    await button(page, 'Drain').click();
    const drain = await confirmChange(page, 'Start drain');
    await expect(runTitle(page)).toHaveText('Drain of broker 1Done');
    expect(await replicas(cluster, 'leaving')).not.toContain('1');
    expect(await settings(cluster, 'leaving')).toContain('cordoned.log.dirs=*');

    await page.goto('/#/nodes/1');
    await button(page, 'Undrain').click();
    const undrain = await confirmChange(page, 'Undrain');
    await expect.poll(() => settings(cluster, 'leaving')).not.toMatch(/cordoned|throttled/);
    expect(await cluster.shell(drain)).toContain('drained node 1');
    expect(await cluster.shell(undrain)).toContain('uncordoned broker 1');
    await remove(cluster, 'leaving');
  });

  test('a run whose node dies is reported, and can be continued', async ({ page, cluster }) => {
    await pile(cluster, 'orphan');
    await page.goto(`${cluster.url(3)}/#/nodes`);
    await openRebalance(page, 'orphan', CRAWL);
    await confirmChange(page, 'Start rebalance');
    await expect(table(page, 'Moving partitions')).toContainText('By this run');
    await cluster.kill(3);
    await expect(page.getByRole('alert').filter({ hasText: 'has stopped responding' })).toContainText('Run it again');
    await screenshot(page, 'rebalance-lost');

    await page.goto(`${cluster.url(1)}/#/nodes`);
    await expect(nodeRow(page, 3)).toContainText(/Fenced|Unreachable/);
    await expect(page.locator('.stat', { hasText: 'Fault tolerance' })).toContainText('0controllers may fail');
    await screenshot(page, 'nodes-degraded');

    await cluster.restart(3);
    await page.goto(`${cluster.url(3)}/#token=${cluster.token(3)}`);
    await page.goto(`${cluster.url(3)}/#/nodes/reassignments`);
    await expect(page.getByText('No run on this node is managing these moves')).toBeVisible();
    await screenshot(page, 'rebalance-orphaned');
    await button(page, 'Continue rebalance').click();
    const throttle = dialog(page).getByRole('spinbutton');
    expect(Number(await throttle.inputValue()), 'the throttle is kept').toBeCloseTo(Number(CRAWL), 4);
    await throttle.fill('50');
    await reviewChange(page);
    await expect(dialog(page)).toContainText('Already moving: 2 partitions');
    await confirmChange(page, 'Start rebalance');
    await expect(runTitle(page)).toContainText('Done');
    await expect.poll(async () => (await replicas(cluster, 'orphan')).toSorted()).toEqual(['1', '2', '3']);
    await expect.poll(() => settings(cluster, 'orphan')).not.toContain('throttled');

    // The throttles of a run that was interrupted after its last move.
    await cluster.tool('kafka-configs', [
      '--alter',
      '--topic',
      'orphan',
      '--add-config',
      'leader.replication.throttled.replicas=[2147483647:0,0:1,2147483647:1]',
    ]);
    await cluster.tool('kafka-configs', [
      '--alter',
      '--broker',
      '2',
      '--add-config',
      'leader.replication.throttled.rate=1000,ottla.saved.throttle.1000.unset.unset.unset=true',
    ]);
    await expect(page.getByText('Replication throttles are still set')).toBeVisible();
    await button(page, 'Continue rebalance').click();
    await confirmChange(page, 'Start rebalance');
    await expect.poll(() => settings(cluster, 'orphan')).not.toContain('throttled');
  });
});

test.describe('a dedicated controller', () => {
  test.use({ clusterOptions: { nodes: 1, controllers: 1 }, locale: 'ko-KR' });

  test('each console shows what its role can reach', async ({ page, cluster }) => {
    const [broker, controller] = [true, false].map((has) => cluster.nodes.find((node) => !!node.port === has)?.id);
    const rows = table(page, '노드').locator('tbody tr');
    for (const [own, other] of [
      [broker, controller],
      [controller, broker],
    ]) {
      await page.goto(`${cluster.url(own)}/#/nodes`);
      await expect(rows.filter({ hasText: '정상' })).toHaveCount(2);
      await expect(rows.filter({ hasText: '액티브 컨트롤러' })).toContainText(`노드 ${controller}`);
      await expect(table(page, 'KRaft 쿼럼')).toContainText(`노드 ${broker}옵저버`);
      await expect(button(page, '리밸런스')).toHaveCount(own === broker ? 1 : 0);
      await screenshot(page, `nodes-from-${own === broker ? 'broker' : 'controller'}`);
      await page.goto(`${cluster.url(own)}/#/nodes/${other}`);
      await expect(page.getByText('이 콘솔에서는 상세 정보를 볼 수 없습니다')).toBeVisible();
    }
    await page.goto(`${cluster.url(controller)}/#/nodes/${controller}`);
    await expect(table(page, '연결')).toContainText('ottla-console');
    await page.goto(`${cluster.url(controller)}/#/nodes/${controller}/settings`);
    await expect(page.getByRole('row', { name: /process\.roles/ })).toContainText('controller');
    await page.goto(`${cluster.url(controller)}/#/nodes/${controller}/log-levels`);
    await button(page, 'root 레벨 변경').click();
    await dialog(page).getByLabel('레벨').selectOption('WARN');
    const command = await confirmChange(page, '레벨 변경');
    await expect(page.getByRole('row', { name: /^root WARN/ })).toBeVisible();
    await cluster.shell(command.replace('WARN', 'INFO'));
    await expect(page.getByRole('row', { name: /^root INFO/ })).toBeVisible();
    await expectAccessible(page);
  });
});

test.describe('with ACLs', () => {
  test.use({ clusterOptions: { nodes: 2, secure: true } });

  test('a run has the rights of its user', async ({ page, cluster }) => {
    await pile(cluster, 'guarded', { empty: true });
    await expect(cluster.api('/api/reassignments', { user: 'bob' })).rejects.toThrow(/403.*Describe operation/);
    const allow = (...args: string[]) =>
      cluster.tool('kafka-acls', ['--add', '--allow-principal', 'User:bob', ...args]);
    await allow('--operation', 'Describe', '--cluster', '--topic', 'guarded');
    await logIn(page, cluster, 'bob');
    await page.goto('/#/nodes');
    await openRebalance(page, 'guarded', '');
    await button(page, 'Review').click();
    await expect(dialog(page).getByRole('alert')).toContainText('this needs the Alter operation on the cluster');

    await allow('--operation', 'Alter', '--cluster');
    const { id } = await cluster.api('/api/reassignments/plan', { body: {} });
    await expect(cluster.api('/api/reassignments/start', { body: { plan: id }, user: 'bob' })).rejects.toThrow(
      /409.*preview again/,
    );
    await confirmChange(page, 'Start rebalance');
    await expect(runTitle(page)).toContainText('Done');
    await expect(page.getByText(/^Started .* by bob$/)).toBeVisible();
    await expect.poll(async () => (await replicas(cluster, 'guarded')).toSorted()).toEqual(['1', '1', '2']);
  });
});
