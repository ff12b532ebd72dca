// Every page and action in the middle of a migration: broker 1 runs Ottla, and broker 2 runs Apache Kafka.
import type { Page } from '@playwright/test';
import {
  type Cluster,
  type ClusterOptions,
  confirmChange,
  expect,
  logIn,
  reviewChange,
  screenshot,
  test,
} from './support';
import { joinStreams } from './support/groups';
import { abandon, abort } from './support/transactions';

const INTERNAL = ['__consumer_offsets', '__transaction_state', '__share_group_state'];
const properties = {
  'default.replication.factor': 1,
  'min.insync.replicas': 1,
  // The audit topic has a replica on every broker of so small a cluster, so none could be drained.
  'ottla.audit.enable': false,
  'group.streams.max.session.timeout.ms': 300_000,
  'group.streams.session.timeout.ms': 300_000,
  // Small fetches make a throttle take hold after the first records.
  'replica.fetch.max.bytes': 100_000,
  'offsets.topic.num.partitions': 1,
  'transaction.state.log.num.partitions': 1,
  'transaction.state.log.min.isr': 1,
  'share.coordinator.state.topic.num.partitions': 1,
  'share.coordinator.state.topic.min.isr': 1,
};
/** Apache Kafka requires a login module for each mechanism. */
const scram = Object.fromEntries(
  [256, 512].map((bits) => [
    `listener.name.secure.scram-sha-${bits}.sasl.jaas.config`,
    'org.apache.kafka.common.security.scram.ScramLoginModule required;',
  ]),
);
const LAYOUTS: Record<string, ClusterOptions> = {
  'a dedicated Apache Kafka controller': {
    nodes: 2,
    controllers: 1,
    apache: [2, 3],
    secure: true,
    properties: { ...properties, ...scram },
  },
  'mixed combined nodes': { nodes: 3, apache: [2, 3], properties },
  'an Ottla controller': { nodes: 2, controllers: 1, apache: [2], properties },
};

const button = (page: Page, name: string | RegExp) => page.getByRole('button', { name, exact: true }).first();
const dialog = (page: Page) => page.getByRole('dialog').last();
const field = (page: Page, label: string) => dialog(page).getByLabel(label, { exact: true });
const rows = (page: Page, name: string | RegExp) =>
  page.getByRole('table', { name, exact: true }).locator('> tbody > tr');
const main = (page: Page) => page.getByRole('main');
const runTitle = (page: Page) => page.getByRole('heading', { level: 2, name: /^(Rebalance|Drain of)/ });

const create = (cluster: Cluster, topic: string, replicas: string, ...more: string[]) =>
  cluster.tool('kafka-topics', ['--create', '--topic', topic, '--replica-assignment', replicas, ...more]);
const describe = (cluster: Cluster, topic: string) => cluster.tool('kafka-topics', ['--describe', '--topic', topic]);
const configs = (cluster: Cluster, ...entity: string[]) => cluster.tool('kafka-configs', ['--describe', ...entity]);

async function topicAction(page: Page, action: string) {
  await button(page, 'Actions').click();
  await button(page, action).click();
}

for (const [layout, [title, clusterOptions]] of Object.entries(LAYOUTS).entries())
  test.describe(`with ${title}`, () => {
    test.use({ clusterOptions });

    /** Checks that the page has loaded without an error. */
    async function inspect(page: Page, name: string) {
      await expect(page.locator('.loading, .loaded[aria-busy=true]')).toHaveCount(0);
      await screenshot(page, `apache-${layout}-${name}`);
      await expect(main(page).getByRole('alert')).toHaveCount(0);
    }

    test.beforeEach(async ({ page, cluster }) => {
      // Apache Kafka coordinates every group and transaction.
      await cluster.once('topics', async () => {
        if (clusterOptions.secure) await cluster.tool('kafka-topics', ['--delete', '--topic', 'greetings']);
        for (const topic of INTERNAL) await create(cluster, topic, '2', '--config', 'cleanup.policy=compact');
      });
      if (clusterOptions.secure) await logIn(page, cluster, 'admin');
    });

    test('shows the overview and every tab of every node', async ({ page, cluster }) => {
      await create(cluster, 'shared', '2:1,1:2');
      await cluster.produce('shared', ['a', 'b']);
      await page.goto('/#/');
      await expect(page.locator('a.health')).toContainText('Healthy');
      await expect(main(page)).toContainText('Apache Kafka and older versions of Ottla do not report it');
      await expect(page.locator('.stat', { hasText: 'Consumed' })).toContainText(/≥ .*without brokers? 2/);
      await inspect(page, 'overview');
      await page.goto('/#/nodes');
      await expect(rows(page, 'Nodes').filter({ hasText: 'Active controller' })).toContainText(/Node [23]Up/);
      await expect(rows(page, 'Nodes').nth(1)).toContainText('Apache Kafka');
      await inspect(page, 'nodes');
      for (const id of [2, 3])
        for (const tab of ['', 'connections', 'metrics', 'settings', 'log-levels']) {
          await page.goto(`/#/nodes/${id}/${tab}`);
          await inspect(page, `node-${id}-${tab}`);
          await expect(main(page)).not.toContainText(/<code>|No data yet/);
        }
      for (const path of [
        'topics',
        'topics/shared/partitions',
        'topics/shared/configs',
        'clients',
        'schemas',
        'security',
        'nodes/reassignments',
      ]) {
        await page.goto(`/#/${path}`);
        await inspect(page, path.replaceAll('/', '-'));
      }
      if (!clusterOptions.apache?.includes(3)) {
        await page.goto(`${cluster.url(3)}/#/nodes`);
        await expect(rows(page, 'Nodes').nth(1)).toContainText('Node 2Up');
        await inspect(page, 'nodes-from-controller');
      }
      await page.goto('/#/topics');
      await expect(rows(page, 'Topics').getByRole('cell').last(), 'an unknown rate is not zero').toHaveText('–');
      await expect(main(page)).toContainText('Topics with a leader on broker 2 have no byte rates');
      await cluster.tool('kafka-topics', ['--delete', '--topic', 'shared']);
    });

    test('configures an Apache Kafka broker and its loggers', async ({ page, cluster }) => {
      const key = 'log.retention.bytes';
      await page.goto(`/#/nodes/2/settings?search=${key}`);
      for (const [scope, ...entity] of [
        ['This node', '--broker', '2'],
        ['All brokers', '--broker-defaults'],
      ]) {
        await button(page, `Edit ${key}`).click();
        await field(page, 'Value').fill('2 GiB');
        await dialog(page).getByText(scope, { exact: true }).click();
        await confirmChange(page, 'Save');
        await expect.poll(() => configs(cluster, ...entity)).toContain(`${key}=2147483648`);
        await expect(rows(page, 'Configuration').first()).toContainText(`2147483648${scope}`);
        await button(page, `Reset ${key}`).click();
        await confirmChange(page, 'Reset');
        await expect.poll(() => configs(cluster, ...entity)).not.toContain(key);
        await expect(rows(page, 'Configuration').first()).toContainText('Default');
      }

      const logger = 'kafka.server.ReplicaManager';
      await page.goto(`/#/nodes/2/log-levels?search=${logger}`);
      for (const [choice, level] of [
        ['ERROR', 'ERROR'],
        ['Inherit from the parent logger', 'INFO'],
      ]) {
        await button(page, `Change the level of ${logger}`).click();
        await dialog(page).getByLabel('Level').selectOption(choice);
        await confirmChange(page, 'Change level');
        expect(await configs(cluster, '--broker-logger', '2')).toContain(` ${logger}=${level}`);
      }
    });

    test('creates, changes and deletes a topic', async ({ page, cluster }) => {
      await page.goto('/#/topics');
      await button(page, 'Create topic').click();
      await field(page, 'Name').fill('made');
      await field(page, 'Partitions').fill('3');
      await field(page, 'Replication factor').fill('9');
      await button(page, 'Review').click();
      await expect(dialog(page).getByRole('alert')).toContainText(/only \d broker/);
      await field(page, 'Replication factor').fill('2');
      await confirmChange(page, 'Create topic');
      await expect(page.getByRole('heading', { level: 1 })).toHaveText('made');
      await inspect(page, 'created');

      await page.goto('/#/topics/made/configs?search=retention.ms');
      await button(page, 'Edit retention.ms').click();
      await field(page, 'Value').fill('soon');
      await button(page, 'Review').click();
      await expect(dialog(page).getByRole('alert')).toContainText('Invalid value soon');
      await field(page, 'Value').fill('1 h');
      await confirmChange(page, 'Save');
      await expect.poll(() => describe(cluster, 'made')).toContain('retention.ms=3600000');

      await page.goto('/#/topics/made/partitions');
      await topicAction(page, 'Add partitions');
      await field(page, 'New number of partitions').fill('4');
      await confirmChange(page, 'Add partitions');
      await expect(rows(page, 'Partitions')).toHaveCount(4);
      await topicAction(page, 'Delete topic');
      await confirmChange(page, 'Delete topic', { name: 'made' });
      await expect.poll(() => cluster.tool('kafka-topics', ['--list'])).not.toContain('made');
    });

    test('reads, searches, produces, exports and deletes the records of an Apache Kafka leader', async ({
      page,
      cluster,
    }) => {
      await create(cluster, 'ledger', '2:1');
      await cluster.produce('ledger', ['{"city": "Z\\u00fcrich"}', 'plain']);
      await abandon(cluster, 'ledger', 'undone');
      await abort(cluster, 'undone');
      await abandon(cluster, 'ledger', 'pending');
      const records = rows(page, 'Records');
      await page.goto('/#/topics/ledger/records');
      await expect(records.filter({ hasText: 'undone' }).first()).toContainText('Aborted');
      await expect(records.first()).toContainText('Open transaction');
      await inspect(page, 'records');
      await page.goto('/#/topics/ledger/producers');
      await expect(rows(page, 'Open transactions')).toContainText([/pending.*Ongoing/]);
      await inspect(page, 'producers');
      await abort(cluster, 'pending');

      await page.goto('/#/topics/ledger/records?live=1');
      await button(page, 'Produce').click();
      await field(page, 'Value').fill('new');
      await confirmChange(page, 'Produce');
      await expect(records.first()).toContainText('new');
      await page.goto('/#/topics/ledger/records?record=0-0');
      await button(page, 'Resend').click();
      await confirmChange(page, 'Resend');
      await page.goto('/#/topics/ledger/records?from=@1&contains=Zürich');
      await expect(records).toHaveCount(2);

      await page.goto('/#/topics/ledger/records');
      await button(page, 'Export').click();
      await dialog(page).getByRole('button', { name: 'Export' }).click();
      await expect(dialog(page).getByRole('status')).toContainText('Saved 4 records to ledger.jsonl');
      await page.keyboard.press('Escape');
      await topicAction(page, 'Delete records');
      await confirmChange(page, 'Delete records', { name: 'ledger' });
      await expect(records).toHaveCount(0);
      await cluster.tool('kafka-topics', ['--delete', '--topic', 'ledger']);
    });

    for (const type of ['classic', 'consumer', 'share'])
      test(`shows, resets and deletes a ${type} group of an Apache Kafka coordinator`, async ({ page, cluster }) => {
        await create(cluster, type, '2,1');
        await cluster.produce(type, ['a', 'b', 'c']);
        const args = ['--topic', type, '--group', type];
        const member =
          type === 'share'
            ? cluster.spawn('kafka-console-share-consumer', args)
            : cluster.spawn('kafka-console-consumer', [...args, '--command-property', `group.protocol=${type}`]);
        await page.goto('/#/groups');
        await expect(page.getByRole('row', { name: `${type} ${type} Stable ${type} 1 ` })).toBeVisible();
        await inspect(page, `groups-${type}`);
        await page.goto(`/#/groups/${type}/members`);
        await expect(rows(page, 'Members')).toContainText([`${type}-0`]);
        await inspect(page, `members-${type}`);
        await member.stop();

        await page.goto(`/#/groups/${type}`);
        await expect(page.locator('.page-head')).toContainText('Empty');
        await button(page, 'Reset offsets').click();
        await confirmChange(page, 'Reset offsets');
        await expect(page.locator('.stat-value').first(), 'the lag').toHaveText('3');
        await screenshot(page, `apache-${layout}-group-${type}`);
        await page.goto(`/#/topics/${type}/groups`);
        await expect(rows(page, 'Groups')).toContainText([/Empty03/]);
        await page.goto(`/#/groups/${type}`);
        await button(page, `Delete offsets in ${type}`).click();
        await confirmChange(page, 'Delete offsets');
        await expect(page.getByText('No offsets')).toBeVisible();
        await button(page, 'Delete group').click();
        await confirmChange(page, 'Delete group');
        await expect(page.getByText('No groups yet')).toBeVisible();
        await cluster.tool('kafka-topics', ['--delete', '--topic', type]);
      });

    if (!clusterOptions.secure)
      test('shows and deletes a streams group of an Apache Kafka coordinator', async ({ page, cluster }) => {
        await create(cluster, 'words', '2');
        const { leave } = await joinStreams(cluster, 'counter', 'words');
        await page.goto('/#/groups');
        await page
          .getByRole('row', { name: /^counter streams/ })
          .getByRole('link', { name: 'counter' })
          .click();
        await page.getByRole('link', { name: /^Members/ }).click();
        await expect(rows(page, 'Members')).toHaveCount(1);
        await screenshot(page, `apache-${layout}-members-streams`);
        await leave();
        await button(page, 'Delete group').click();
        await confirmChange(page, 'Delete group');
        await expect(page.getByText('No groups yet')).toBeVisible();
        await cluster.tool('kafka-topics', ['--delete', '--topic', 'words']);
      });

    if (clusterOptions.secure)
      test('changes ACLs, users and quotas through an Apache Kafka controller', async ({ page }) => {
        await page.goto('/#/security/acls?principal=User:carol');
        await button(page, 'Add ACLs').click();
        await field(page, 'Topic').fill('pay');
        await confirmChange(page, 'Add ACLs');
        await expect(rows(page, 'ACLs')).toHaveCount(3);
        await inspect(page, 'acls');
        await button(page, 'Delete User:carol ALLOW CREATE TOPIC pay').click();
        await confirmChange(page, 'Delete ACL');
        await expect(rows(page, 'ACLs')).toHaveCount(2);
        await page.goto('/#/security/check?principal=User:carol&type=TOPIC&name=pay&operation=WRITE');
        await expect(page.locator('.security-verdict')).toContainText('An ACL allows it');

        await page.goto('/#/security/users');
        await button(page, 'Create user').click();
        await field(page, 'User name').fill('carol');
        for (const label of ['Password', 'Repeat the password']) await field(page, label).fill('s3cret');
        await confirmChange(page, 'Create user');
        await expect(rows(page, 'Users')).toHaveText([/carol.*SCRAM-SHA-256.*SCRAM-SHA-512/]);
        await inspect(page, 'users');
        await button(page, 'Delete user: carol').click();
        await confirmChange(page, 'Delete user', { name: 'carol' });
        await expect(page.getByText('No SCRAM users yet')).toBeVisible();

        await page.goto('/#/security/quotas');
        await button(page, 'Set quota').click();
        await field(page, 'User').fill('carol');
        await field(page, 'Fetch (bytes/s)').fill('1 MiB');
        await confirmChange(page, 'Set quota');
        await expect(rows(page, 'Quotas')).toHaveText([/carol.*1 MiB\/s/]);
        await button(page, /^Remove quota/).click();
        await confirmChange(page, 'Remove quota');
        await expect(page.getByText('No quotas yet')).toBeVisible();
      });

    test('rebalances, cancels, drains and undrains an Apache Kafka broker', async ({ page, cluster }) => {
      await create(cluster, 'uneven', '2,2,2');
      const lines = Array.from({ length: 90 }, (_, key) => `${key}\t${'x'.repeat(100_000)}`);
      await cluster.produce('uneven', lines, ['--property', 'parse.key=true']);
      const rebalance = async (throttle: string) => {
        await page.goto('/#/nodes');
        await button(page, 'Rebalance').click();
        await dialog(page).getByLabel('Topics').fill('uneven');
        await dialog(page).getByLabel('Throttle').fill(throttle);
        await reviewChange(page);
        await screenshot(page, `apache-${layout}-rebalance`);
        await confirmChange(page, 'Start rebalance');
      };
      await rebalance('0.001');
      await expect(rows(page, 'Moving partitions').first()).toContainText('By this run');
      await inspect(page, 'moving');
      await button(page, 'Cancel run').click();
      await confirmChange(page, 'Cancel run');
      await expect(runTitle(page)).toContainText('Cancelled');
      await expect.poll(() => cluster.tool('kafka-reassign-partitions', ['--list'])).toContain('No partition');
      await rebalance('100');
      await expect(runTitle(page)).toContainText('Done');
      await expect.poll(() => describe(cluster, 'uneven')).toMatch(/Replicas: 1\t/);
      await expect.poll(() => configs(cluster, '--broker', '2')).not.toContain('throttled');

      await page.goto('/#/nodes/2');
      await button(page, 'Drain').click();
      await confirmChange(page, 'Start drain');
      await expect(runTitle(page)).toHaveText('Drain of broker 2Done');
      await inspect(page, 'drained');
      await expect.poll(() => describe(cluster, 'uneven')).not.toMatch(/Replicas: 2/);
      await page.goto('/#/nodes/2');
      await button(page, 'Undrain').click();
      await confirmChange(page, 'Undrain');
      await expect.poll(() => configs(cluster, '--broker', '2')).not.toContain('cordoned');
    });

    test('reports an Apache Kafka broker that is down', async ({ page, cluster }) => {
      await create(cluster, 'copied', '1:2');
      await cluster.killApache(2);
      await page.goto('/#/nodes');
      await expect(rows(page, 'Nodes').filter({ hasText: 'Node 2' })).toContainText('Fenced');
      await screenshot(page, `apache-${layout}-nodes-down`);
      await page.goto('/#/');
      await expect(main(page)).toContainText(/Broker 2 is/);
      await screenshot(page, `apache-${layout}-overview-down`);
    });
  });
