// A confirmed change does what its preview has shown, and a preview fails if the change would.
import type { Page } from '@playwright/test';
import { confirmChange, expect, reviewChange, test } from './support';
import { commit } from './support/groups';

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const dialog = (page: Page) => page.getByRole('dialog');
const field = (page: Page, label: string) => dialog(page).getByLabel(label, { exact: true });
const lines = (count: number) => Array.from({ length: count }, String);
const record = (name: string, ...fields: object[]) => JSON.stringify({ type: 'record', name, fields });

test('a reset moves to the previewed offset, and keeps what has arrived since', async ({ page, cluster }) => {
  await cluster.createTopic('late');
  await cluster.produce('late', lines(3));
  await commit(cluster, [{ group: 'late', topic: 'late', offsets: [2] }]);
  await page.goto('/#/groups/late');
  await button(page, 'Reset offsets').click();
  await dialog(page).getByRole('radio', { name: 'Latest', exact: true }).check();
  await reviewChange(page);
  await cluster.produce('late', lines(500));
  await confirmChange(page, 'Reset offsets');
  expect((await cluster.api('/api/groups/late')).partitions[0]).toMatchObject({ committed: 3, lag: 500 });
});

test('a reset counts the records that it skips in a partition without a commit', async ({ cluster }) => {
  await cluster.createTopic('halves', { partitions: 2 });
  for (const partition of [0, 1, 1]) await cluster.api('/api/topics/halves/records/produce', { body: { partition } });
  await commit(cluster, [{ group: 'halves', topic: 'halves', offsets: [0] }]);
  const { partitions } = await cluster.api('/api/groups/halves/offsets?dry_run', { body: { to: 'latest' } });
  expect(partitions.map((it) => it.skipped)).toEqual([1, 2]);
});

test('a confirmed change destroys no record that arrived after its preview', async ({ cluster }) => {
  await cluster.createTopic('busy');
  await commit(cluster, [{ group: 'busy', topic: 'busy', offsets: [0] }]);
  const changes = {
    'topics/busy/delete': {},
    'topics/busy/delete-records': { all: true },
    'groups/busy/offsets': { to: 'latest' },
  };
  const confirmations = [];
  for (const [path, body] of Object.entries(changes)) {
    const { state } = await cluster.api(`/api/${path}?dry_run`, { body });
    confirmations.push(() => cluster.api(`/api/${path}?if_state=${state}`, { body }));
  }
  await cluster.produce('busy', lines(5));
  for (const confirm of confirmations) await expect(confirm()).rejects.toThrow('412');
});

test('a topic that was created again after the preview is kept', async ({ page, cluster }) => {
  await cluster.createTopic('reborn');
  await page.goto('/#/topics/reborn');
  await button(page, 'Actions').click();
  await button(page, 'Delete topic').click();
  await reviewChange(page);
  const changes = {
    'delete-records': { all: true },
    'add-partitions': { partitions: 9 },
    'configs/alter': { set: { 'retention.ms': '1' } },
  };
  const confirmations = [];
  for (const [action, body] of Object.entries(changes)) {
    const { state } = await cluster.api(`/api/topics/reborn/${action}?dry_run`, { body });
    confirmations.push(() => cluster.api(`/api/topics/reborn/${action}?if_state=${state}`, { body }));
  }
  await cluster.tool('kafka-topics', ['--delete', '--topic', 'reborn']);
  await cluster.createTopic('reborn');
  await dialog(page)
    .getByLabel(/to confirm$/)
    .fill('reborn');
  await dialog(page).getByRole('button', { name: 'Delete topic' }).click();
  await expect(dialog(page)).toContainText('Nothing was changed');
  for (const confirm of confirmations) await expect(confirm()).rejects.toThrow('412');
  expect(await cluster.tool('kafka-topics', ['--list'])).toContain('reborn');
  await button(page, 'Try again').click();
  await confirmChange(page, 'Delete topic', { name: 'reborn' });
});

test('a preview fails if the change would fail or have no effect', async ({ cluster }) => {
  const configs = { 'cleanup.policy': 'compact', 'max.message.bytes': 200, 'ottla.schema.validation.value': 'id' };
  await cluster.createTopic('strict', { configs });
  await cluster.api('/api/schemas/Part/versions', { body: { format: 'AVRO', schema: record('Part') } });
  const references = [{ name: 'Part', subject: 'Part', version: 1 }];
  const schema = { format: 'AVRO', schema: record('Whole', { name: 'part', type: 'Part' }), references };
  await cluster.api('/api/schemas/strict-value/versions', { body: schema });
  const text = (data: string) => ({ format: 'text', data });
  const user = (name: string) => ({ name, password: 'secret', mechanisms: ['SCRAM-SHA-256'] });
  const produce = '/api/topics/strict/records/produce';
  for (const [path, body, cause] of [
    [produce, { value: text('a') }, 'needs a key'],
    [produce, { key: text('k'), value: text('a'.repeat(200)) }, 'max.message.bytes'],
    [produce, { key: text('k'), value: text('a') }, 'subject strict-value'],
    ['/api/schemas/Part/delete', {}, 'refers to it'],
    ['/api/schemas/strict-value%20/versions', schema, 'ends with a space'],
    [
      `/api/nodes/${cluster.nodes[0].id}/configs/alter`,
      { set: { 'log.retention.byte': '1' } },
      'did you mean log.retention.bytes',
    ],
    ['/api/scram-users/set', user('민지'), 'never log in'],
    ['/api/scram-users/set', user('User:ann'), 'never log in'],
  ] as const) {
    await expect(cluster.api(`${path}?dry_run`, { body }), path).rejects.toThrow(cause);
  }
  const value = { format: 'schema', subject: 'strict-value', data: '{"part": {}}' };
  for (const query of ['?dry_run', '']) await cluster.api(produce + query, { body: { key: text('k'), value } });
});

test('a schema that adds no version is not registered', async ({ page, cluster }) => {
  await cluster.api('/api/schemas/same/versions', { body: { format: 'AVRO', schema: record('Same') } });
  await page.goto('/#/schemas/same');
  await button(page, 'New version').click();
  await reviewChange(page);
  await expect(dialog(page)).toContainText('Version 1 already has this schema');
  await expect(dialog(page).getByRole('button', { name: 'Register schema' })).toBeDisabled();
});

test('a retention has a unit, and only a shorter one warns of deletion', async ({ page, cluster }) => {
  await cluster.createTopic('kept', { configs: { 'retention.ms': 3_600_000 } });
  await page.goto('/#/topics/kept/configs?search=retention.ms');
  const warning = dialog(page).getByText('deleted permanently');
  await button(page, 'Edit retention.ms').click();
  for (const [typed, shown, warnings] of [
    ['1', '1 ms', 1],
    ['1 day', '86400000', 0],
    ['1 d 12 hours', '129600000', 0],
  ] as const) {
    await field(page, 'Value').fill(typed);
    await expect(dialog(page)).toContainText(`= ${shown}`);
    await reviewChange(page);
    await expect(warning).toHaveCount(warnings);
    await button(page, 'Back').click();
  }
  await button(page, 'Cancel').click();
  await button(page, 'Reset retention.ms').click();
  await reviewChange(page);
  await expect(dialog(page)).toContainText('7 d');
  await expect(warning).toHaveCount(0);

  const raise = { set: { 'log.retention.ms': '999999999999' } };
  const { changes } = await cluster.api(`/api/nodes/${cluster.nodes[0].id}/configs/alter?dry_run`, { body: raise });
  expect(changes[0].before).toBe('604800000');
});

test('a record is produced with the topic’s schema, as the chosen Protobuf message', async ({ page, cluster }) => {
  await cluster.createTopic('events');
  const schema =
    'syntax = "proto3"; package shop; message Order { int64 id = 1; } message Refund { string why = 1; map<string, int32> items = 2; }';
  await cluster.api('/api/schemas/events-value/versions', { body: { format: 'PROTOBUF', schema } });
  await page.goto('/#/topics/events/records');
  await button(page, 'Produce').click();
  await expect(field(page, 'Value format')).toHaveValue('schema');
  await field(page, 'Value').fill('{"why": "broken", "items": {"a": 1, "b": 2, "c": 3, "d": 4, "e": 5}}');
  await field(page, 'Value message').selectOption('shop.Refund');
  await confirmChange(page, 'Produce');
  await expect(page.locator('.records-value')).toContainText(/Protobuf.*shop\.Refund.*broken/);
});
