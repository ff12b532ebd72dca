// The Schemas pages, and records in Avro, Protobuf and JSON Schema. With SCHEMA_REGISTRY_URL set to an empty registry,
// the same tests run against that one.
import type { Page } from '@playwright/test';
import {
  test as base,
  type Cluster,
  confirmChange,
  expect,
  expectAccessible,
  expectNoOverflow,
  logIn,
  reviewChange,
  screenshot,
} from './support';
import { Registry, USER_INFO } from './support/registry';

const settings = (registry: Registry) => ({
  'ottla.ops.schema.registry.url': registry.url,
  'ottla.ops.schema.registry.user.info': USER_INFO,
});

const test = base.extend<object, { registry: Registry }>({
  registry: [
    // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern
    async ({}, use) => {
      const registry = await Registry.start();
      await use(registry);
      registry.close();
    },
    { scope: 'worker' },
  ],
  clusterOptions: ({ registry }, use) => use({ properties: settings(registry) }),
});

test.afterEach(({ registry }) => {
  registry.fault = undefined;
});

const avro = (name: string, ...fields: object[]) => ({
  schema: JSON.stringify({ type: 'record', name, namespace: 'shop', fields }),
});
/** Apicurio Registry recognizes a JSON schema by its `$schema`. */
const jsonSchema = (schema: object) => ({
  schemaType: 'JSON',
  schema: JSON.stringify({ $schema: 'http://json-schema.org/draft-07/schema#', ...schema }),
});
const ID = { name: 'id', type: 'long' };
const NOTE = { name: 'note', type: ['null', 'string'], default: null };
const ADDRESS = avro('Address', { name: 'city', type: 'string' });
const HOSTILE = `<img src=x onerror=alert(1)> 'a'/"b"?c#d $(x) 한`;

const stat = (page: Page, label: string) =>
  page.locator('.stat', { has: page.getByText(label, { exact: true }) }).locator('.stat-value');

async function choose(page: Page, action: string) {
  await page.getByRole('button', { name: 'Actions' }).click();
  await page.getByRole('button', { name: action }).click();
}

test('lists subjects, and shows versions, differences and references', async ({ page, cluster, registry }) => {
  await cluster.createTopic('orders');
  await registry.register('shop.Address', ADDRESS);
  const references = [{ name: 'shop.Address', subject: 'shop.Address', version: 1 }];
  const fields = [ID, { name: 'address', type: 'shop.Address', doc: '<b>Where</b> the order goes' }];
  const first = await registry.register('orders-value', { ...avro('Order', ...fields), references });
  await registry.register('orders-value', { ...avro('Order', ...fields, NOTE), references });
  await registry.register('orders-key', jsonSchema({ type: 'string' }));
  const proto = 'syntax = "proto3";\n\nmessage Click {\n  string url = 1;\n}\n';
  await registry.register('clicks-value', { schemaType: 'PROTOBUF', schema: proto });

  await page.goto('/#/schemas');
  await expect(page.getByRole('row', { name: /^orders-value/ })).toContainText(/Avro\s*orders\s*2/);
  await expect(page.getByRole('row', { name: /^orders-key/ })).toContainText('JSON Schema');
  await expect(page.getByRole('row', { name: /^clicks-value/ })).toContainText('Protobuf');
  await expectAccessible(page);
  await screenshot(page, 'schemas');
  await page.getByLabel('Filter subjects').fill('ORDERS-');
  await expect(page.locator('tbody tr')).toHaveCount(2);
  const { all, subjects } = await cluster.api('/api/schemas?topic=orders&offset=1&limit=1');
  expect([all, subjects]).toMatchObject([2, [{ subject: 'orders-value', role: 'value', version: 2 }]]);

  await page.getByRole('link', { name: 'orders-value' }).click();
  await expect(page.locator('.schemas-source pre')).toContainText('{"name": "note", "type": ["null", "string"]');
  await expect(page.locator('.schemas-source pre')).toContainText('<b>Where</b>');
  await expect(stat(page, 'Topic').getByRole('link')).toHaveAttribute('href', '#/topics/orders');
  await page.getByLabel('Compare with version 1').check();
  await expect(page.locator('.schemas-diff ins')).toHaveText([/"note"/]);
  await expect(page.locator('.schemas-diff del')).toHaveCount(0);
  await expectAccessible(page);
  await expectNoOverflow(page);
  await screenshot(page, 'schemas-subject');

  await page.getByRole('combobox', { name: 'Version' }).selectOption('1');
  await expect(stat(page, 'Schema ID')).toHaveText(String(first));
  await expect(page.locator('.schemas-source pre')).not.toContainText('note');
  await page.getByRole('link', { name: 'shop.Address' }).click();
  await expect(page.locator('.schemas-source pre')).toContainText('city');

  await page.goto(`/#/schemas?id=${first}`);
  await expect(page.locator('tbody tr')).toHaveText([/orders-value/]);
  await page.getByRole('link', { name: 'orders-value' }).click();
  await expect(stat(page, 'Version')).toHaveText('1');
});

test('registers, checks compatibility and deletes, with a hostile name', async ({ page, cluster, registry }) => {
  const run = (command: string) => cluster.shell(`SCHEMA_REGISTRY_USER_INFO=${USER_INFO}; ${command}`);
  const dialog = page.getByRole('dialog');
  const schema = dialog.getByRole('textbox', { name: 'Schema' });
  await registry.register('addresses', ADDRESS);
  await page.goto('/#/schemas');
  await page.getByRole('button', { name: 'Register schema' }).click();
  await dialog.getByLabel('Subject').fill(HOSTILE);
  const fields = [ID, { name: 'address', type: 'shop.Address', doc: "it's $HOME" }];
  await schema.fill(avro('Parcel', ...fields).schema);
  await dialog.getByRole('button', { name: 'Review' }).click();
  await expect(dialog.getByRole('alert')).toContainText('the type shop.Address is not defined');
  await expect(schema).toHaveValue(/Parcel/);
  await dialog.getByRole('button', { name: 'Add reference' }).click();
  await dialog.getByLabel('Name of reference 1').fill('shop.Address');
  await dialog.getByLabel('Subject of reference 1').fill('addresses');
  await expectAccessible(page);
  await screenshot(page, 'schemas-register');
  expect(await reviewChange(page)).not.toContain('s3cret');
  expect(await registry.subjects()).not.toContain(HOSTILE);
  await confirmChange(page, 'Register schema');
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(HOSTILE);
  expect(await registry.versions(HOSTILE)).toEqual([1]);
  await expectNoOverflow(page);

  await choose(page, 'Change compatibility');
  await dialog.getByLabel('Compatibility level').selectOption('FULL');
  await confirmChange(page, 'Change compatibility');
  await expect(stat(page, 'Compatibility')).toHaveText('FULL');

  await page.getByRole('button', { name: 'New version' }).click();
  await schema.fill(avro('Parcel', ...fields, { name: 'weight', type: 'int' }).schema);
  await reviewChange(page);
  await expect(dialog).toContainText('could not check this schema and its references in advance');
  await dialog.getByRole('button', { name: 'Register schema' }).click();
  await expect(dialog.getByRole('alert')).toContainText('responded with 409');
  await dialog.getByRole('button', { name: 'Back' }).click();
  await schema.fill(avro('Parcel', ...fields, NOTE).schema);
  const registration = await reviewChange(page);
  await screenshot(page, 'schemas-review');
  await dialog.getByRole('button', { name: 'Cancel' }).click();
  await run(registration);
  expect(await registry.versions(HOSTILE)).toEqual([1, 2]);

  const path = `/api/schemas/${encodeURIComponent(HOSTILE)}`;
  await run((await cluster.api(`${path}/compatibility?dry_run`, { body: { level: 'NONE' } })).command);
  await page.reload();
  await expect(stat(page, 'Compatibility')).toHaveText('NONE');

  await choose(page, 'Delete version 2');
  await confirmChange(page, 'Delete version 2');
  await expect(stat(page, 'Version')).toHaveText('1');
  expect(await registry.versions(HOSTILE)).toEqual([1]);
  await choose(page, 'Delete subject');
  await confirmChange(page, 'Delete subject', { name: HOSTILE });
  await expect(page.getByRole('heading', { level: 1 })).toHaveText('Schemas');
  expect(await registry.subjects()).not.toContain(HOSTILE);

  await registry.call('PUT', ['config', 'addresses'], { compatibility: 'BACKWARD' });
  await page.goto('/#/schemas/addresses');
  await page.getByRole('button', { name: 'New version' }).click();
  await schema.fill(avro('Address', ID).schema);
  await dialog.getByRole('button', { name: 'Review' }).click();
  await expect(dialog.getByRole('alert')).toContainText('not compatible with version 1');
  await schema.fill(avro('Address', NOTE).schema);
  await reviewChange(page);
  await expect(dialog).toContainText('finds this schema compatible with version 1');

  // Apicurio would keep `addresses`, which soft-deleted versions still reference.
  await registry.register('unused', avro('Unused', ID));
  await run((await cluster.api('/api/schemas/unused/delete?dry_run', { body: {} })).command);
  expect(await registry.subjects()).not.toContain('unused');
});

test('explains a broken schema and a failing registry in place', async ({ page, registry }) => {
  await registry.register('fragile-value', avro('Fragile', ID));
  const broken = { id: 1, version: 1, schemaType: 'PROTOBUF', schema: 'syntax = "proto3";\nmessage {' };
  registry.fault = (_, path) => (path.endsWith('/latest') ? [200, broken] : undefined);
  await page.goto('/#/schemas/fragile-value');
  await expect(page.getByRole('alert')).toContainText(/cannot read or write records.*line 2: expected/);
  await expect(page.locator('.schemas-source pre')).toContainText('message {');

  registry.fault = (_, path) => (path.endsWith('/latest') ? [500, { message: `no <b>${USER_INFO}</b>` }] : undefined);
  await page.goto('/#/schemas?search=fragile');
  await expect(page.getByText('responded with 500: no <b>console:[hidden]</b>')).toBeVisible();
  await expect(page.getByRole('row', { name: /^fragile-value/ })).toContainText('Unavailable');

  for (const [fault, message] of [
    ['close', 'Check that it is running'],
    ['hang', 'no response within 3 s'],
    [[401, {}], 'ottla.ops.schema.registry.user.info'],
    [[200, '<html>'], "is not Confluent's API"],
  ] satisfies [ReturnType<NonNullable<Registry['fault']>>, string][]) {
    registry.fault = () => fault;
    await page.reload();
    await expect(page.getByRole('alert')).toContainText(message);
  }
  await expectAccessible(page);
  registry.fault = undefined;
  await page.getByRole('button', { name: 'Try again' }).click();
  await page.getByRole('link', { name: 'fragile-value' }).click();

  await page.getByRole('button', { name: 'New version' }).click();
  const dialog = page.getByRole('dialog');
  const { schema } = avro('Fragile', ID, NOTE);
  await dialog.getByRole('textbox', { name: 'Schema' }).fill(schema);
  await reviewChange(page);
  registry.fault = (method) => (method === 'POST' ? 'close' : undefined);
  await dialog.getByRole('button', { name: 'Register schema' }).click();
  await expect(dialog.getByRole('alert')).toContainText('may still have taken effect');
  await dialog.getByRole('button', { name: 'Back' }).click();
  await expect(dialog.getByRole('textbox', { name: 'Schema' })).toHaveValue(schema);

  await page.goto('/#/schemas/missing');
  await expect(page.getByRole('alert')).toContainText('has no subject missing');
});

/** A value in Confluent's wire format. */
function framed(id: number, payload: Buffer) {
  const head = Buffer.alloc(5);
  head.writeInt32BE(id, 1);
  return Buffer.concat([head, payload]);
}

function write(cluster: Cluster, topic: string, values: Buffer[]) {
  const input = values.map((value) => `${JSON.stringify({ payload: { base64: value.toString('base64') } })}\n`);
  const login = cluster.options.secure ? ['--command-config', 'client.properties'] : [];
  return cluster.run(['produce', '-b', cluster.bootstrap, '-t', topic, '-J', ...login], { input: input.join('') });
}

async function read(cluster: Cluster, topic: string): Promise<Buffer[]> {
  const output = await cluster.run(['consume', '-b', cluster.bootstrap, '-t', topic, '-o', 'beginning', '-e', '-J']);
  const payloads = output.split('\n').flatMap((line) => (line ? [JSON.parse(line).payload] : []));
  return payloads.map((it) => (typeof it === 'string' ? Buffer.from(it) : Buffer.from(it.base64, 'base64')));
}

/** The Avro bytes were written by fastavro, and the Protobuf bytes by Google's library for Python. */
const SAMPLES = [
  {
    topic: 'avro',
    name: 'shop.Address',
    imported: ADDRESS,
    source: avro('Shipment', ID, { name: 'to', type: 'shop.Address' }, NOTE),
    payload: Buffer.from('82808080808080200cec849cec9ab802063c623e', 'hex'),
    json: '{"id":9007199254740993,"to":{"city":"서울"},"note":"<b>"}',
    mismatch: ['{"id":1,"to":{"city":2}}', 'at to.city'],
  },
  {
    topic: 'protobuf',
    name: 'price.proto',
    imported: {
      schemaType: 'PROTOBUF',
      schema: 'syntax = "proto3"; package shop; message Cost { double amount = 1; }',
    },
    source: {
      schemaType: 'PROTOBUF',
      schema: `syntax = "proto3"; package shop; import "price.proto"; import "google/protobuf/timestamp.proto";
        message Sale { int64 id = 1; Cost cost = 2; google.protobuf.Timestamp at = 3; }`,
    },
    payload: Buffer.from('0008071209093d0ad7a370fd33401a0608c09c908807', 'hex'),
    json: '{"id":"7","cost":{"amount":19.99},"at":"2030-01-31T12:00:00Z"}',
    mismatch: ['{"price":1}', "unrecognized field name 'price'"],
  },
  {
    topic: 'json',
    name: 'count.json',
    imported: jsonSchema({ type: 'integer' }),
    source: jsonSchema({ type: 'object', properties: { count: { $ref: 'count.json' } } }),
    payload: Buffer.from('{"count":3}'),
    json: '{"count":3}',
    mismatch: ['{"count":"3"}', 'type "integer" (at /count)'],
  },
] as const;

for (const { topic, name, imported, source, payload, json, mismatch } of SAMPLES)
  test(`reads and writes ${topic} records as other clients do`, async ({ page, cluster, registry }) => {
    await cluster.createTopic(topic);
    await registry.register(`${topic}-import`, imported);
    const references = [{ name, subject: `${topic}-import`, version: 1 }];
    const value = framed(await registry.register(`${topic}-value`, { ...source, references }), payload);
    await write(cluster, topic, [value]);
    const shown = page.locator('.records-value > .mono');
    await page.goto(`/#/topics/${topic}/records`);
    await expect(shown).toHaveText([json]);

    await page.getByRole('button', { name: 'Produce', exact: true }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('Value format').selectOption('Registry schema');
    await dialog.getByLabel('Value', { exact: true }).fill(mismatch[0]);
    await dialog.getByRole('button', { name: 'Review' }).click();
    await expect(dialog.getByRole('alert')).toContainText(mismatch[1]);
    await dialog.getByLabel('Value', { exact: true }).fill(json);
    await confirmChange(page, 'Produce');
    expect(await read(cluster, topic)).toEqual([value, value]);
  });

test('a record that cannot be decoded gives the reason', async ({ page, cluster, registry }) => {
  await cluster.createTopic('damaged');
  const id = await registry.register('damaged-value', avro('Damaged', { name: 'text', type: 'string' }));
  const payloads = [Buffer.from('\x02a'), Buffer.from('\x7ea')];
  await write(cluster, 'damaged', [...payloads.map((it) => framed(id, it)), framed(90_001, Buffer.from('a'))]);
  const reason = (text: string) => page.locator(`tbody [title*="${text}"]`);
  await page.goto('/#/topics/damaged/records');
  await expect(reason('the data ends in the middle of a value')).toBeVisible();
  await expect(reason('has no schema with ID 90001')).toBeVisible();

  // Schemas that were loaded before an outage keep working.
  registry.fault = () => 'close';
  await write(cluster, 'damaged', [framed(90_002, Buffer.from('a'))]);
  await page.reload();
  await expect(reason('Check that it is running').first()).toBeVisible();
  await expect(page.getByText('{"text":"a"}')).toBeVisible();
});

test.describe('with ACLs', () => {
  test.use({ clusterOptions: ({ registry }, use) => use({ secure: true, properties: settings(registry) }) });

  test('subjects follow the rights on their topics', async ({ page, cluster, registry }) => {
    for (const name of ['acl-read', 'acl-owned', 'acl-hidden']) {
      await cluster.createTopic(name);
      await registry.register(`${name}-value`, avro('Acl', ID));
    }
    const allow = (topic: string, ...operations: string[]) =>
      cluster.tool('kafka-acls', [
        ...['--add', '--allow-principal', 'User:bob', '--topic', topic],
        ...operations.flatMap((operation) => ['--operation', operation]),
      ]);
    await allow('acl-hidden', 'Describe');
    await allow('acl-read', 'Read');
    await allow('acl-owned', 'Write', 'AlterConfigs');
    const asBob = (path: string, body?: object) => cluster.api(`/api/schemas${path}`, { body, user: 'bob' });
    await expect.poll(async () => (await asBob('')).all).toBe(2);

    await page.goto('/#/schemas');
    await logIn(page, cluster, 'bob');
    await expect(page.locator('tbody tr')).toHaveText([/acl-owned-value/, /acl-read-value/]);
    await page.getByRole('link', { name: 'acl-read-value' }).click();
    await expect(page.getByText('Changing this subject needs AlterConfigs')).toBeVisible();
    await expect(page.getByRole('button', { name: 'New version' })).toHaveCount(0);
    await page.goto('/#/schemas/acl-hidden-value');
    await expect(page.getByRole('alert')).toContainText('Read or Write on an existing topic acl-hidden');

    const next = { format: 'AVRO', ...avro('Acl', ID, NOTE) };
    const references = [{ name: 'x', subject: 'acl-hidden-value', version: 1 }];
    await expect(asBob('/acl-read-value/versions', next)).rejects.toThrow('403');
    await expect(asBob('/acl-read-value/compatibility', { level: 'NONE' })).rejects.toThrow('403');
    await expect(asBob('/acl-read-value/delete', {})).rejects.toThrow('403');
    await expect(asBob('/acl-owned-value/versions', { ...next, references })).rejects.toThrow('403');
    const record = { value: { format: 'schema', subject: 'acl-hidden-value', data: '{"id":1}' } };
    const produce = cluster.api('/api/topics/acl-owned/records/produce?dry_run', { body: record, user: 'bob' });
    await expect(produce).rejects.toThrow('may not see the subject');
    await asBob('/acl-owned-value/versions', next);
    expect(await registry.versions('acl-owned-value')).toEqual([1, 2]);
    expect(await registry.versions('acl-read-value')).toEqual([1]);
    expect((await cluster.api('/api/schemas?search=acl-')).all).toBe(3);
    expect(JSON.stringify(await cluster.api('/api/nodes/1/configs'))).not.toContain('s3cret');
  });

  test('records are decoded only with schemas that the user may see', async ({ page, cluster, registry }) => {
    for (const topic of ['mine', 'mine-private']) await cluster.createTopic(topic);
    const subjects = {
      byTopic: 'mine-value',
      byTopicAndRecord: 'mine-shop.Event',
      byRecord: 'shop.Shared',
      secretA: 'mine-private-value',
      secretB: 'mine-private-shop.Event',
      secretC: 'hr.Salary',
    };
    const values = [];
    for (const [name, subject] of Object.entries(subjects)) {
      const id = await registry.register(subject, avro('Event', { name, type: 'int' }));
      // The error of a truncated record could name a field too.
      values.push(framed(id, Buffer.of(2)), framed(id, Buffer.of()));
    }
    await write(cluster, 'mine', values);
    const grant = ['--add', '--allow-principal', 'User:bob', '--operation', 'Read', '--operation', 'Write'];
    await cluster.tool('kafka-acls', [...grant, '--topic', 'mine', '--topic', 'shop.Shared']);
    const records = (user: string, route: string, body: object) =>
      cluster.api(`/api/topics/mine/records/${route}`, { body, user });
    const fields = async (user: string) => [
      ...new Set(JSON.stringify(await records(user, 'read', { from: 'earliest' })).match(/(by|secret)[A-Z]\w*/g)),
    ];
    // The administrator goes first, so that the node has every schema in its cache.
    await expect.poll(() => fields('admin')).toEqual(Object.keys(subjects));
    await expect.poll(() => fields('bob')).toEqual(['byTopic', 'byTopicAndRecord', 'byRecord']);
    const matches = async (user: string) =>
      (await cluster.api('/api/topics/mine/messages?contains=secret', { user })).matched;
    expect([await matches('admin'), await matches('bob')]).toEqual([3, 0]);
    const produce = (subject: string) =>
      records('bob', 'produce?dry_run', { value: { format: 'schema', subject, data: '{"byRecord":1}' } });
    await produce('shop.Shared');
    await expect(produce('hr.Salary')).rejects.toThrow(/403.*Read or Write on the topic name hr.Salary/);

    await page.goto('/#/topics/mine/records');
    await logIn(page, cluster, 'bob');
    await expect(page.locator('tbody [title*="not registered under a subject that you may see"]')).toHaveCount(6);
    await page.goto('/#/schemas?search=shop.');
    await expect(page.locator('tbody tr')).toHaveText([/mine-shop.Event/, /shop.Shared/]);
  });
});

test.describe('without a registry', () => {
  test.use({ clusterOptions: { properties: { 'ottla.schema.registry.listener': 'off' } }, locale: 'ko-KR' });

  test('the page names the key to set', async ({ page }) => {
    await page.goto('/#/schemas');
    await expect(page.getByText('스키마 레지스트리가 설정되지 않았습니다')).toBeVisible();
    await expect(page.locator('main pre')).toContainText('ottla.ops.schema.registry.url=');
    await expectAccessible(page);
    await screenshot(page, 'schemas-none');
  });
});
