// ACLs, the access check, SCRAM users and quotas, against secured and unsecured clusters.
import { readFileSync, writeFileSync } from 'node:fs';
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

const HOSTILE = `<img src=x onerror=alert(1)> "it's" $(id) /한`;

const dialog = (page: Page) => page.getByRole('dialog');
const field = (page: Page, label: string) => dialog(page).getByLabel(label, { exact: true });
const click = (page: Page, name: string | RegExp) => page.getByRole('button', { name, exact: true }).first().click();
const rows = (page: Page, table: string) => page.getByRole('table', { name: table, exact: true }).locator('tbody tr');

/** Runs `kafka-acls --add` with the words of `options`, and then `more`. */
const addAcl = (cluster: Cluster, options: string, ...more: string[]) =>
  cluster.tool('kafka-acls', ['--add', ...options.split(' '), ...more]);

/** A principal's ACLs as the tool lists them, without the principal. */
async function aclsOf(cluster: Cluster, user: string) {
  const output = await cluster.tool('kafka-acls', ['--list', '--principal', `User:${user}`]);
  return output.replaceAll(`User:${user}`, 'PRINCIPAL');
}

const describeConfigs = (cluster: Cluster, options: string, ...more: string[]) =>
  cluster.tool('kafka-configs', ['--describe', ...options.split(' '), ...more]);

/** Returns whether a broker accepts a SCRAM password. */
function authenticates(cluster: Cluster, mechanism: string, user: string, password: string) {
  const file = join(cluster.dir, 'scram.properties');
  const module = 'org.apache.kafka.common.security.scram.ScramLoginModule';
  const login = `sasl.mechanism=${mechanism}\nsasl.jaas.config=${module} required username="${user}" password="${password}";`;
  writeFileSync(file, `${readFileSync(cluster.secret('bob.properties'), 'utf8')}\n${login}\n`);
  return cluster
    .run(['kafka-topics', '--bootstrap-server', cluster.bootstrap, '--command-config', file, '--list'])
    .then(
      () => true,
      (error) => (/authentication/i.test(error.message) ? false : Promise.reject(error)),
    );
}

async function open(page: Page, cluster: Cluster, address: string, user = 'admin', password?: string) {
  await page.goto(`/#/security/${address}`);
  await logIn(page, cluster, user, password);
}

async function inspect(page: Page, name: string) {
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, `security-${name}`);
}

const acl = (fields: object) => ({
  principal: 'User:bob',
  host: '*',
  permission: 'ALLOW',
  operation: 'ALL',
  resource_type: 'CLUSTER',
  resource_name: 'kafka-cluster',
  pattern_type: 'LITERAL',
  ...fields,
});

test.describe('a secured cluster', () => {
  test.use({ clusterOptions: { secure: true } });

  test('the presets add the ACLs of kafka-acls --producer and --consumer', async ({ page, cluster }) => {
    await addAcl(cluster, '--allow-principal User:by-tool --producer --topic pay --transactional-id tx');
    await addAcl(cluster, '--allow-principal User:by-tool --consumer --topic log --group', HOSTILE);
    const expected = await aclsOf(cluster, 'by-tool');
    await open(page, cluster, 'acls');

    await click(page, 'Add ACLs');
    await field(page, 'Principal').fill('by-page');
    await field(page, 'Topic').fill('pay*');
    await field(page, 'Transactional ID').fill('tx');
    await click(page, 'Review');
    await expect(dialog(page).getByRole('alert')).toContainText('use the pattern type PREFIXED');
    await expect(field(page, 'Principal')).toHaveValue('by-page');
    await inspect(page, 'add');
    await field(page, 'Topic').fill('pay');
    await click(page, 'Review');
    await expect(rows(page, '5 ACLs will be added')).toHaveCount(5);
    expect(await aclsOf(cluster, 'by-page')).not.toContain('operation=');
    await inspect(page, 'add-review');
    const producer = await confirmChange(page, 'Add ACLs');

    await click(page, 'Add ACLs');
    await field(page, 'Principal').fill('User:by-page');
    await field(page, 'Consumer').check();
    await field(page, 'Topic').fill('log');
    await field(page, 'Group').fill(HOSTILE);
    const consumer = await confirmChange(page, 'Add ACLs');
    await expect.poll(() => aclsOf(cluster, 'by-page')).toBe(expected);
    await expect(rows(page, 'ACLs').filter({ hasText: HOSTILE })).toHaveCount(2);
    await inspect(page, 'acls');

    await cluster.shell(`${producer}\n${consumer}`.replaceAll('by-page', 'by-command'));
    await expect.poll(() => aclsOf(cluster, 'by-command')).toBe(expected);
  });

  test('adds a custom ACL, and deletes exactly the chosen one', async ({ page, cluster }) => {
    const user = '--deny-principal User:eve --operation';
    await addAcl(cluster, `${user} Read --operation All --topic sec --topic *`);
    await addAcl(cluster, `${user} All --topic sec --resource-pattern-type prefixed`);
    await addAcl(cluster, '--allow-principal User:eve --operation All --topic sec');
    const before = await aclsOf(cluster, 'eve');
    await open(page, cluster, 'acls?principal=User:eve');

    await click(page, 'Add ACLs');
    await field(page, 'Host').fill('::1');
    await field(page, 'Custom').check();
    await field(page, 'Deny').check();
    await field(page, 'Topic').fill('sec');
    await field(page, 'Prefix').check();
    await field(page, 'ALL').check();
    await inspect(page, 'add-custom');
    await confirmChange(page, 'Add ACLs');
    await expect
      .poll(() => aclsOf(cluster, 'eve'))
      .toContain('host=0:0:0:0:0:0:0:1, operation=ALL, permissionType=DENY');
    await rows(page, 'ACLs').filter({ hasText: '0:0:0:0:0:0:0:1' }).getByRole('button').click();
    const command = await reviewChange(page);
    await click(page, 'Cancel');
    await expect(rows(page, 'ACLs')).toHaveCount(7);
    await cluster.shell(command);
    await expect.poll(() => aclsOf(cluster, 'eve')).toBe(before);

    // In this ACL the name, the host and the operation are all wildcards.
    await click(page, 'Delete User:eve DENY ALL TOPIC *');
    await expect(rows(page, '1 ACL will be deleted')).toHaveCount(1);
    await confirmChange(page, 'Delete ACL');
    await expect(rows(page, 'ACLs')).toHaveCount(5);
    await addAcl(cluster, `${user} All --topic *`);
    await expect.poll(() => aclsOf(cluster, 'eve')).toBe(before);
  });

  test('filters, sorts and pages the ACLs', async ({ page, cluster }) => {
    const groups = Array.from({ length: 60 }, (_, at) => `--group many-${String(at).padStart(2, '0')}`);
    await addAcl(cluster, `--allow-principal User:many --operation Read ${groups.join(' ')}`);
    await addAcl(cluster, '--deny-principal User:many --operation Write --topic many');
    await open(page, cluster, 'acls');
    await page.getByRole('searchbox', { name: /^Filter by principal/ }).fill('MANY');
    await expect(page.locator('.pager')).toContainText('61');
    await click(page, 'Next page');
    await expect(rows(page, 'ACLs')).toHaveCount(11);
    await click(page, 'Resource');
    await click(page, 'Resource');
    await expect(rows(page, 'ACLs').first()).toContainText('many-59');
    await page.getByLabel('Permission').selectOption('DENY');
    await page.reload();
    await expect(rows(page, 'ACLs')).toHaveText([/Topic many.*Deny WRITE/]);
    await page.getByLabel('Operation').selectOption('READ');
    await expect(page.getByText('No matches')).toBeVisible();
  });

  test('the check agrees with what the broker does', async ({ cluster }) => {
    const topics = ['none', 'pre-read', 'pre-denied', 'everyone', 'here', 'elsewhere'].map((name) => `x-${name}`);
    await Promise.all(topics.map((topic) => cluster.createTopic(topic).then(() => cluster.produce(topic, ['a']))));
    await Promise.all(
      [
        '--allow-principal User:bob --operation Read --operation AlterConfigs --topic x-pre --resource-pattern-type prefixed',
        '--deny-principal User:bob --operation Read --topic x-pre-denied',
        '--allow-principal User:* --operation All --topic x-everyone',
        '--deny-principal User:* --deny-host 127.0.0.1 --operation Write --topic x-everyone',
        '--allow-principal User:bob --allow-host 127.0.0.1 --operation Write --operation Delete --topic x-here',
        '--allow-principal User:bob --allow-host 192.0.2.1 --operation All --topic x-elsewhere',
      ].map((options) => addAcl(cluster, options)),
    );
    const succeeds = (tool: string, options: string, output = /^/, input?: string) =>
      cluster.tool(tool, options.split(' '), { user: 'bob', input }).then(
        (text) => output.test(text),
        (error) => (/authoriz|not exist|not match/i.test(error.message) ? false : Promise.reject(error)),
      );
    const attempts = {
      DESCRIBE: (topic: string) => succeeds('kafka-get-offsets', `--topic ${topic}`, /:0:1/),
      DESCRIBE_CONFIGS: (topic: string) => succeeds('kafka-configs', `--describe --all --topic ${topic}`, /retention/),
      READ: (topic: string) =>
        succeeds('kafka-console-consumer', `--topic ${topic} --partition 0 --offset 0 --max-messages 1`, /^a$/m),
      WRITE: async (topic: string) => {
        await succeeds('kafka-console-producer', `--topic ${topic}`, /^/, 'b\n');
        return (await cluster.tool('kafka-get-offsets', ['--topic', topic])).includes(':0:2');
      },
      ALTER: (topic: string) => succeeds('kafka-topics', `--alter --topic ${topic} --partitions 2`),
      DELETE: (topic: string) => succeeds('kafka-topics', `--delete --topic ${topic}`),
    };
    const reasons = new Set<string>();
    await Promise.all(
      topics.map(async (topic) => {
        for (const [operation, attempt] of Object.entries(attempts)) {
          const query = `principal=User:bob&host=127.0.0.1&operation=${operation}&resource_type=TOPIC&resource_name=${topic}`;
          const { allowed, reason } = await cluster.api(`/api/acls/check?${query}`);
          expect(allowed, `${operation} on ${topic}`).toBe(await attempt(topic));
          reasons.add(`${reason} ${allowed}`);
        }
      }),
    );
    expect([...reasons].sort()).toEqual(['acl false', 'acl true', 'implied_operation true', 'no_matching_acl false']);
  });

  test('the check explains its result, and adds the missing ACL', async ({ page, cluster }) => {
    const verdict = page.locator('.security-verdict');
    await open(page, cluster, 'check');
    await page.getByLabel('Principal').fill('admin');
    await page.getByLabel('Resource name').fill('greetings');
    await page.getByLabel('Operation').selectOption('DESCRIBE');
    await click(page, 'Check');
    await expect(verdict).toContainText('User:admin is in super.users');

    await page.getByLabel('Principal').fill('bob');
    await click(page, 'Check');
    await expect(verdict).toContainText('An ACL allows READ, which implies DESCRIBE');
    await expect(rows(page, 'Deciding ACL')).toHaveText([/User:bob.*greetings Prefix.*Allow READ/]);
    await page.goBack();
    await expect(page.getByLabel('Principal')).toHaveValue('User:admin');

    await page.goto('/#/security/check?principal=User:bob&type=TOPIC&name=greetings&operation=ALTER');
    await expect(verdict).toContainText('No ACL allows it');
    const addPartition = () =>
      cluster.tool('kafka-topics', ['--alter', '--topic', 'greetings', '--partitions', '4'], { user: 'bob' });
    await expect(addPartition()).rejects.toThrow(/authoriz/i);
    await inspect(page, 'check');
    await click(page, 'Add this ACL');
    await confirmChange(page, 'Add ACLs');
    await expect(verdict).toContainText('An ACL allows it');
    await addPartition();

    await addAcl(cluster, '--deny-principal User:bob --deny-host 192.0.2.7 --operation All --topic greetings');
    await expect(page.getByText('The result differs for some hosts')).toBeVisible();
    await page.getByLabel('Client address').fill('192.0.2.7');
    await click(page, 'Check');
    await expect(verdict).toContainText('An ACL denies it');
    await page.getByLabel('Client address').fill('my-laptop');
    await click(page, 'Check');
    await expect(page.getByRole('alert')).toContainText("the client's IP address");
    await expect(page.getByLabel('Client address')).toHaveValue('my-laptop');
  });

  test('creates a SCRAM user, changes the password and deletes the user', async ({ page, cluster }) => {
    const [first, second, third] = ['first-s3cret', 'second-s3cret', 'third-s3cret'];
    const responses: Promise<string>[] = [];
    page.on('response', (response) => {
      if (response.request().method() === 'POST') responses.push(response.text().catch(() => ''));
    });
    const typePassword = async (password: string) => {
      await field(page, 'Password').fill(password);
      await field(page, 'Repeat the password').fill(password);
    };
    const works = (mechanism: number, password: string) =>
      expect.poll(() => authenticates(cluster, `SCRAM-SHA-${mechanism}`, 'carol', password));
    await open(page, cluster, 'users');
    await expect(page.getByText('No SCRAM users yet')).toBeVisible();

    await click(page, 'Create user');
    await field(page, 'User name').fill('carol');
    await field(page, 'Password').fill(first);
    await field(page, 'Repeat the password').fill('other');
    await expect(page.getByRole('button', { name: 'Review' })).toBeDisabled();
    await inspect(page, 'create-user');
    await typePassword(first);
    await field(page, 'Iterations').fill('8192');
    const command = await reviewChange(page);
    expect(await describeConfigs(cluster, '--user carol')).toBe('');
    await confirmChange(page, 'Create user');
    await expect(rows(page, 'Users')).toHaveText([/carol.*SCRAM-SHA-256 8,192.*SCRAM-SHA-512 8,192/]);
    await works(256, first).toBe(true);

    await click(page, 'Change password: carol');
    await typePassword(second);
    await field(page, 'SCRAM-SHA-256').uncheck();
    await click(page, 'Review');
    await expect(dialog(page)).toContainText('The old password keeps working with SCRAM-SHA-256');
    await confirmChange(page, 'Change password');
    await works(512, second).toBe(true);
    await works(512, first).toBe(false);
    await works(256, first).toBe(true);

    await expect(cluster.shell(command)).rejects.toThrow(/PASSWORD: parameter/);
    await cluster.shell(`PASSWORD=${third}\n${command}`);
    await works(512, third).toBe(true);

    // SCRAM allows only ASCII in names.
    const name = HOSTILE.replace(/[^ -~]/g, '').trim();
    await cluster.api('/api/scram-users/set', { body: { name, password: first, mechanisms: ['SCRAM-SHA-512'] } });
    await expect(rows(page, 'Users')).toHaveCount(2);
    await inspect(page, 'users');
    await click(page, `Delete user: ${name}`);
    await cluster.shell(await reviewChange(page));
    await click(page, 'Cancel');
    await click(page, 'Delete user: carol');
    await confirmChange(page, 'Delete user', { name: 'carol' });
    await expect(page.getByText('No SCRAM users yet')).toBeVisible();
    await works(256, third).toBe(false);

    expect((await Promise.all(responses)).join()).toContain('PASSWORD:?');
    expect((await Promise.all(responses)).join()).not.toContain('s3cret');
    expect(await cluster.shell(`grep -rl s3cret '${cluster.dataDir}' || test $? = 1`)).toBe('');
  });

  test('warns before users lock themselves out', async ({ page, cluster }) => {
    await cluster.tool('kafka-configs', ['--alter', '--user', 'dave', '--add-config', 'SCRAM-SHA-512=[password=pw]']);
    await addAcl(cluster, '--allow-principal User:dave --operation Alter --cluster');
    await addAcl(cluster, '--allow-principal User:dave --operation Read --topic daves');
    await open(page, cluster, 'users', 'dave', 'pw');
    await click(page, 'Delete user: dave');
    await expect(dialog(page).getByRole('alert')).toContainText('This is your own user');
    await click(page, 'Cancel');

    await page.getByRole('link', { name: 'Show ACLs' }).click();
    await click(page, 'Delete User:dave ALLOW READ TOPIC daves');
    await expect(dialog(page)).toContainText(/You lose access yourself.*daves\s+– READ, DESCRIBE/);
    await click(page, 'Cancel');
    await click(page, 'Delete User:dave ALLOW ALTER CLUSTER kafka-cluster');
    await expect(dialog(page).getByRole('alert')).toContainText('This change locks you out');
    await inspect(page, 'lockout');
    await confirmChange(page, 'Delete ACL');
    await expect(page.getByText('You are not authorized to see this')).toBeVisible();
  });

  test('sets, edits and removes quotas', async ({ page, cluster }) => {
    const ofPair = () => describeConfigs(cluster, '--entity-type users --entity-type clients');
    await open(page, cluster, 'quotas');
    await expect(page.getByText('No quotas yet')).toBeVisible();

    await click(page, 'Set quota');
    await field(page, 'Applies to').selectOption('both');
    await field(page, 'Default for every user').check();
    await field(page, 'Client ID').fill(HOSTILE);
    await field(page, 'Produce (bytes/s)').fill('fast');
    await expect(page.getByRole('button', { name: 'Review' })).toBeDisabled();
    await field(page, 'Produce (bytes/s)').fill('1.5');
    await field(page, 'Request time (% of one thread)').fill('12.5');
    await click(page, 'Review');
    await expect(dialog(page).getByRole('alert')).toContainText('cannot be a fractional value');
    await field(page, 'Produce (bytes/s)').fill('1.5 MiB');
    await inspect(page, 'set-quota');
    await click(page, 'Review');
    await expect(rows(page, 'Limit')).toHaveCount(2);
    expect(await ofPair()).toBe('');
    const command = await confirmChange(page, 'Set quota');
    await expect.poll(ofPair).toContain(`the default user-principal, client-id '${HOSTILE}'`);
    const original = await ofPair();
    expect(original).toMatch(/(?=.*producer_byte_rate=1572864\.0)(?=.*request_percentage=12\.5)/);

    await click(page, /^Edit quota/);
    await field(page, 'Produce (bytes/s)').fill('');
    await field(page, 'Fetch (bytes/s)').fill('2000000');
    await confirmChange(page, 'Set quota');
    await expect.poll(ofPair).toMatch(/^(?!.*producer)(?=.*consumer_byte_rate=2000000\.0)(?=.*request_percentage)/);
    await expect(rows(page, 'Quotas')).toContainText(['1.91 MiB/s']);
    await click(page, /^Remove quota/);
    await confirmChange(page, 'Remove quota');
    await expect.poll(ofPair).toBe('');
    await cluster.shell(command);
    await expect.poll(ofPair).toBe(original);

    await click(page, 'Set quota');
    await field(page, 'Applies to').selectOption('ip');
    await field(page, 'IP address').fill('192.0.2.1');
    await field(page, 'New connections (connections/s)').fill('20');
    await confirmChange(page, 'Set quota');
    await expect.poll(() => describeConfigs(cluster, '--ip 192.0.2.1')).toContain('connection_creation_rate=20.0');

    await click(page, 'Set quota');
    await field(page, 'User').fill('admin');
    await field(page, 'Fetch (bytes/s)').fill('1 GiB');
    await click(page, 'Review');
    await expect(dialog(page)).toContainText('can also apply to your console session');
    await confirmChange(page, 'Set quota');
    await expect(rows(page, 'Quotas')).toHaveCount(3);
    await inspect(page, 'quotas');
    await page.getByLabel('Applies to').selectOption('ip');
    await expect(rows(page, 'Quotas')).toHaveText([/192\.0\.2\.1.*20\/s/]);
  });

  test('a user without rights sees and changes nothing', async ({ page, cluster }) => {
    const call = (path: string, body?: object) => cluster.api(`/api/${path}`, { body, user: 'alice' });
    const check = (user: string) => call(`acls/check?principal=User:${user}&operation=ALTER&resource_type=CLUSTER`);
    const bobReads = acl({ operation: 'READ', resource_type: 'GROUP', resource_name: '*' });
    const changes = {
      'acls/create': { acls: [acl({ principal: 'User:alice' })] },
      'acls/delete': { acls: [bobReads] },
      'scram-users/set': { name: 'admin', password: 'mine', mechanisms: ['SCRAM-SHA-256'] },
      'scram-users/delete': { name: 'dave' },
      'quotas/alter': { entity: [{ type: 'user', name: 'bob' }], values: { consumer_byte_rate: 1 } },
    };
    const state = () =>
      Promise.all([cluster.tool('kafka-acls', ['--list']), describeConfigs(cluster, '--entity-type users')]);
    const expectNoChanges = async () => {
      const before = await state();
      for (const [path, body] of Object.entries(changes))
        for (const query of ['?dry_run', ''])
          await expect(call(path + query, body)).rejects.toThrow(/: 403 .*not authorized/);
      expect(await state()).toEqual(before);
    };
    for (const path of ['acls', 'scram-users', 'quotas']) await expect(call(path)).rejects.toThrow(/: 403 /);
    await expect(check('admin')).rejects.toThrow(/: 403 /);
    await expectNoChanges();
    await open(page, cluster, 'acls', 'alice');
    await expect(page.getByText('grant it to User:alice')).toBeVisible();
    await page.getByRole('link', { name: 'Quotas' }).click();
    await expect(page.getByRole('alert')).toContainText('DESCRIBE_CONFIGS');

    // Kafka shows ACLs to this user now, but never super.users.
    await addAcl(cluster, '--allow-principal User:alice --operation Describe --operation DescribeConfigs --cluster');
    await page.getByRole('link', { name: 'ACLs' }).click();
    await expect(page.getByRole('button', { name: 'Add ACLs' })).toBeDisabled();
    for (const user of ['admin', 'nobody'])
      expect(await check(user)).toMatchObject({ allowed: false, reason: 'no_matching_acl', ignores_super_users: true });
    await expectNoChanges();
  });
});

test.describe('allow.everyone.if.no.acl.found', () => {
  test.use({ clusterOptions: { secure: true, properties: { 'allow.everyone.if.no.acl.found': true } } });

  test('the first ACL of a resource closes it to other users', async ({ page, cluster }) => {
    const offsets = () => cluster.tool('kafka-get-offsets', ['--topic', 'open'], { user: 'bob' });
    await cluster.createTopic('open');
    await open(page, cluster, 'check?principal=User:bob&name=open&operation=DESCRIBE');
    await expect(page.locator('.security-verdict')).toContainText('allow.everyone.if.no.acl.found is true');
    expect(await offsets()).toContain('open:0:0');

    await page.getByRole('link', { name: 'ACLs' }).click();
    await click(page, 'Add ACLs');
    await field(page, 'Principal').fill('alice');
    await field(page, 'Topic').fill('open');
    await click(page, 'Review');
    await expect(dialog(page)).toContainText(/Other users lose access.*Topic open/);
    await confirmChange(page, 'Add ACLs');
    await page.goBack();
    await expect(page.locator('.security-verdict')).toContainText('No ACL allows it');
    await expect(offsets()).rejects.toThrow(/authoriz|not match/i);
  });
});

test.describe('a cluster without security, in Korean', () => {
  test.use({ locale: 'ko-KR' });

  test('explains what to enable, and still manages quotas', async ({ page, cluster }) => {
    await page.goto('/#/security');
    await expect(page.getByText('이 클러스터는 모든 작업을 허용합니다')).toBeVisible();
    await expect(page.getByText('authorizer.class.name=')).toBeVisible();
    await inspect(page, 'unsecured');
    await expect(cluster.api('/api/acls')).rejects.toThrow(/409 .*authorizer.class.name/);
    await page.getByRole('link', { name: '사용자', exact: true }).click();
    await expect(page.getByText('sasl.enabled.mechanisms=')).toBeVisible();
    await expect(page.getByText('아직 SCRAM 사용자가 없습니다')).toBeVisible();
    await inspect(page, 'no-sasl');

    await page.getByRole('link', { name: '쿼터' }).click();
    await click(page, '쿼터 설정');
    await field(page, '적용 대상').selectOption('client-id');
    await field(page, '클라이언트 ID').fill('--batch');
    await field(page, '파티션 변경 (파티션/초)').fill('5');
    await cluster.shell(await reviewChange(page));
    await expect
      .poll(() => describeConfigs(cluster, '--entity-type clients'))
      .toContain("'--batch' are controller_mutation_rate=5.0");
  });
});
