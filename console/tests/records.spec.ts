// The Records tab of a topic, against a real cluster.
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
  screenshot,
  test,
} from './support';
import { downloaded, exported, write } from './support/records';
import { abandon, abort } from './support/transactions';

const MARKUP = '<img src=x onerror=alert(1)>';
/** 2026-03-01 00:00:00 UTC */
const MARCH = 1_772_323_200_000;
const KEEP = { 'retention.ms': -1 };

const range = (count: number) => Array.from({ length: count }, (_, index) => index);
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).first();
const field = (page: Page, label: string) => page.getByLabel(label, { exact: true }).last();
const rows = (page: Page) => page.getByRole('table', { name: 'Records' }).locator('tbody tr');
const values = (page: Page) => page.locator('.records-value > .mono');
const summary = (page: Page) => page.locator('.records-status [role=status]');
const open = (page: Page, topic: string, query = '') => page.goto(`/#/topics/${topic}/records?${query}`);

/** Returns the key, value and headers of each record, as `ottla consume -J` prints them. */
async function consume(cluster: Cluster, topic: string) {
  const output = await cluster.run(['consume', '-b', cluster.bootstrap, '-t', topic, '-o', 'beginning', '-e', '-J']);
  const records = output.split('\n').flatMap((line) => (line ? [JSON.parse(line)] : []));
  return records.map(({ partition, key, payload, headers }) => ({ partition, key, payload, headers }));
}

const order = (n: number) =>
  `{"order":${n},"id":9007199254740993,"customer":{"name":"${['Ada', 'Minji', 'Kofi'][n % 3]}"},"total":${n}.50,"paid":true}`;

/** 120 orders, one each minute, in five partitions. */
const orders = (cluster: Cluster) =>
  cluster.once('orders', async () => {
    await cluster.createTopic('orders', { partitions: 5, configs: KEEP });
    const record = (n: number) => ({
      partition: (n * n) % 7 === 1 ? 0 : n % 5,
      ts: MARCH + n * 60_000,
      key: `order-${n}`,
      payload: order(n),
      headers: [['source', n === 77 ? MARKUP : 'shop']],
    });
    await write(cluster, 'orders', range(120).map(record));
  });

const ordersFrom = (first: number, count: number, step: 1 | -1) => range(count).map((n) => order(first + n * step));

test('pages both ways and seeks', async ({ page, cluster }) => {
  await orders(cluster);
  await open(page, 'orders');
  await expect(values(page)).toHaveText(ordersFrom(119, 50, -1));
  await expect(button(page, 'Newer')).toBeDisabled();
  await screenshot(page, 'records');
  await button(page, 'Older').click();
  await expect(values(page)).toHaveText(ordersFrom(69, 50, -1));
  await button(page, 'Older').click();
  await page.reload();
  await expect(values(page)).toHaveText(ordersFrom(19, 20, -1));
  await expect(button(page, 'Older')).toBeDisabled();
  await expectAccessible(page);
  await expectNoOverflow(page);
  await button(page, 'Newer').click();
  await expect(values(page)).toHaveText(ordersFrom(69, 50, -1));

  await field(page, 'Start at').selectOption('Oldest');
  await expect(values(page)).toHaveText(ordersFrom(0, 50, 1));
  await field(page, 'Start at').selectOption('Date and time');
  await field(page, 'Date and time').fill('2026-03-08T02:30');
  await field(page, 'Time zone').fill('America/New_York');
  await button(page, 'Go').click();
  await expect(page.getByRole('alert')).toContainText('exists in this time zone');
  await field(page, 'Date and time').fill('2026-03-01T10:40');
  await field(page, 'Time zone').fill('Asia/Seoul');
  await button(page, 'Go').click();
  await expect(values(page)).toHaveText(ordersFrom(100, 20, 1));
  await expect(rows(page).first()).toContainText('2026-03-01 10:40:00.000 GMT+9');
  await button(page, 'Older').click();
  await expect(values(page)).toHaveText(ordersFrom(50, 50, 1));

  await field(page, 'Partition').selectOption('2');
  await field(page, 'Start at').selectOption('Offset');
  await field(page, 'Offset').fill('3');
  await button(page, 'Go').click();
  const own = (await consume(cluster, 'orders')).filter((record) => record.partition === 2);
  await expect(values(page)).toHaveText(own.slice(3).map((record) => record.payload));

  await open(page, 'orders', 'older=c00000000.0_1');
  await expect(page.getByRole('alert')).toContainText('belongs to another topic');
  await button(page, 'Show the newest records').click();
  await expect(rows(page)).toHaveCount(50);
});

test('searches by text, key, header and JSON field', async ({ page, cluster }) => {
  await orders(cluster);
  await open(page, 'orders');
  const search = async (scope: string, text: string, name?: [string, string]) => {
    await field(page, 'Search in').selectOption(scope);
    if (name) await field(page, name[0]).fill(name[1]);
    await field(page, 'Text to find').fill(text);
    await button(page, 'Search').click();
  };
  await search('Anywhere', 'Minji');
  await expect(summary(page)).toHaveText('40 matches. Searched all 120 offsets.');
  await search('Header', '<img', ['Header name', 'source']);
  await expect(values(page)).toHaveText([order(77)]);
  await field(page, 'Exact match').check();
  await search('Key', 'order-1');
  await expect(values(page)).toHaveText([order(1)]);
  await search('JSON field', '9007199254740992', ['Field path', 'id']);
  await expect(summary(page)).toHaveText('0 matches. Searched all 120 offsets.');
  await search('JSON field', 'Kofi', ['Field path', 'customer.name']);
  await expect(rows(page)).toHaveCount(40);
  const file = await exported(page, 'All matches');
  expect(
    file.text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).payload),
  ).toEqual(range(40).map((n) => order(n * 3 + 2)));
});

test('a search covers a long log, and stops and continues', async ({ page, cluster }) => {
  await cluster.createTopic('long');
  const input = `needle\n${'hay\n'.repeat(30_000)}needle\n`;
  await cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'long'], { input });
  const released = await cluster.api('/api/topics/long/messages?contains=needle');
  expect(released.messages.map(({ offset }: { offset: number }) => offset)).toEqual([30_001, 0]);
  expect(released.is_whole).toBe(true);
  expect((await cluster.api('/api/topics/long/messages?contains=hay')).is_whole).toBe(false);

  // How far a step gets depends on the machine. Here the first ends after one match, and the second never returns.
  let steps = 0;
  await page.route('**/records/read', async (route) => {
    const request = route.request().postDataJSON();
    if (!request.search || ++steps > 2) return route.continue();
    if (steps === 2) return;
    const response = await route.fetch({ postData: { ...request, limit: 1 } });
    await route.fulfill({ json: { ...(await response.json()), is_partial: true } });
  });
  await open(page, 'long', 'contains=needle');
  await expect(summary(page)).toHaveText(/^1 match\. Searched [\d,]+ offsets, [\d,]+ left\.$/);
  await expect(page.getByRole('progressbar', { name: 'Search progress' })).toBeVisible();
  await expect.poll(() => steps).toBe(2);
  await screenshot(page, 'records-search');
  await button(page, 'Stop').click();
  await button(page, 'Continue').click();
  await expect(summary(page)).toHaveText('2 matches. Searched all 30,002 offsets.');
});

test('marks aborted records, open transactions and tombstones', async ({ page, cluster }) => {
  await cluster.createTopic('payments');
  await write(cluster, 'payments', [{ key: 'gone', payload: null }]);
  await abandon(cluster, 'payments', 'early');
  await abort(cluster, 'early');
  await write(cluster, 'payments', [{ payload: 'plain' }]);
  await abandon(cluster, 'payments', 'pending');
  await abandon(cluster, 'payments', 'late');
  await abort(cluster, 'late');

  await open(page, 'payments');
  const row = (text: string) => rows(page).filter({ hasText: text }).first();
  await expect(row('gone')).toContainText('Tombstone');
  await expect(row('early')).toContainText('Aborted');
  await expect(row('pending')).toContainText('Open transaction');
  await expect(row('late')).toContainText('Aborted');
  await expect(row('plain').locator('.badge')).toHaveCount(0);
  const { messages } = await cluster.api('/api/topics/payments/messages?contains=early');
  expect(messages[0].transaction).toBe('aborted');
  await screenshot(page, 'records-transactions');
  await expectAccessible(page);

  await field(page, 'Isolation level').selectOption('Read committed');
  await expect(rows(page)).toHaveText([/plain/, /gone/]);
  await expect(page.getByText('An open transaction hides the last')).toBeVisible();
});

test('exports and resends uncommitted records only on request', async ({ page, cluster }) => {
  for (const topic of ['ledger', 'ledger-copy']) await cluster.createTopic(topic);
  await abandon(cluster, 'ledger', 'undone');
  await abort(cluster, 'undone');
  await abandon(cluster, 'ledger', 'undecided');
  await write(cluster, 'ledger', [{ payload: 'plain' }]);
  await open(page, 'ledger');
  await expect(rows(page).last()).toContainText('Aborted');
  for (const choices of [['This page'], ['All records'], ['CSV']]) {
    const { name, text, message } = await exported(page, ...choices);
    expect(text.match(/plain|undone|undecided/g)).toEqual(['plain']);
    expect(message).toMatch(/Saved 1 record.*of aborted transactions.*may still be open/);
    expect(name).toContain('-incomplete');
  }
  const { text } = await exported(page, 'Include aborted and open transactions');
  expect(text).toMatch(/"aborted".*"undone".*"open".*"undecided"/s);
  await cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'ledger-copy', '-J'], { input: text });

  const body = { partition: 0, offset: 0, to_topic: 'ledger-copy' };
  await expect(cluster.api('/api/topics/ledger/records/resend', { body })).rejects.toThrow(/409.*include_uncommitted/);
  await open(page, 'ledger', 'record=0-0');
  await button(page, 'Resend').click();
  await field(page, 'Topic').fill('ledger-copy');
  await expect(button(page, 'Review')).toBeDisabled();
  await field(page, 'Resend it as an ordinary record').check();
  await screenshot(page, 'records-resend-aborted');
  await confirmChange(page, 'Resend');
  expect((await consume(cluster, 'ledger-copy')).map(({ payload }) => payload)).toEqual(['plain', 'undone']);
});

test('finds text behind JSON escapes, in any case on request', async ({ page, cluster }) => {
  await cluster.createTopic('people');
  await cluster.produce('people', ['{"city": "Z\\u00fcrich"}', '{"name": "\\uae40\\ubbfc\\uc9c0"}', 'ZÜRICH']);
  await open(page, 'people', 'contains=민지');
  await expect(values(page)).toHaveText([/name/]);
  await open(page, 'people', 'contains=Zürich');
  await expect(values(page)).toHaveText([/city/]);
  await field(page, 'Ignore case').check();
  await button(page, 'Search').click();
  await expect(values(page)).toHaveText([/ZÜRICH/, /city/]);
  await screenshot(page, 'records-search-escapes');
});

test('follows a topic, pauses, and reports what it skips', async ({ page, cluster }) => {
  await cluster.createTopic('clicks');
  const send = (...texts: string[]) =>
    write(
      cluster,
      'clicks',
      texts.map((payload) => ({ payload })),
    );
  await open(page, 'clicks');
  await expect(page.getByText('No records', { exact: true })).toBeVisible();
  await send('first');
  await expect(values(page)).toHaveText(['first']);
  await button(page, 'Live tail').click();
  await send('second', 'third');
  await expect(values(page)).toHaveText(['third', 'second', 'first']);
  await button(page, 'Pause').click();
  await send(...range(700).map(String));
  await expect(rows(page)).toHaveCount(3);
  await button(page, 'Resume').click();
  await expect(page.getByText('Skipped 500 offsets')).toBeVisible();
  await expect(values(page).first()).toHaveText('699');
  await screenshot(page, 'records-live');
  for (const last of ['a', 'b']) {
    await send(...range(199).map(String), last);
    await expect(values(page).first()).toHaveText(last);
  }
  await expect(rows(page)).toHaveCount(500);
});

test('shows a record at its own address', async ({ page, context, cluster }) => {
  await orders(cluster);
  await context.grantPermissions(['clipboard-read', 'clipboard-write']);
  const clipboard = () => page.evaluate(() => navigator.clipboard.readText());
  await open(page, 'orders', 'contains=order-77');
  await values(page).click();
  await button(page, 'Copy link').click();
  await expect.poll(clipboard).toContain('record=');
  await page.goto(await clipboard());
  await page.reload();
  const value = page.getByRole('region', { name: 'Value' });
  await expect(value.locator('pre')).toContainText('"id": 9007199254740993,');
  await expect(value.locator('pre')).toContainText('"total": 77.50,');
  await expect(page.getByRole('table', { name: 'Headers' })).toContainText(MARKUP);
  await screenshot(page, 'records-detail');
  await expectAccessible(page);
  await button(page, 'Copy the value').click();
  await expect.poll(clipboard).toBe(order(77));
  await value.getByText('Hex', { exact: true }).click();
  await expect(value.locator('pre')).toContainText(/^000000 +7b 22 6f .* \{"order":77,"id"/);
  await open(page, 'orders', 'record=0-999');
  await expect(page.getByText('No record at this offset')).toBeVisible();
});

test('produces a record, and the command does the same', async ({ page, cluster }) => {
  await cluster.createTopic('inbox', { partitions: 3, configs: { 'cleanup.policy': 'compact' } });
  await open(page, 'inbox', 'key=integer');
  const text = `it's $(id) ${MARKUP}\n한글`;
  await button(page, 'Produce').click();
  const dialog = page.getByRole('dialog', { name: 'Produce a record' });
  await field(page, 'Key format').selectOption('64-bit integer');
  await field(page, 'Key').fill('9007199254740993x');
  await field(page, 'Value').fill(text);
  await button(page, 'Add header').click();
  await field(page, 'Header 1 name').fill('a"b');
  await field(page, 'Header 1 value').fill('ff 00');
  await field(page, 'Header 1 format').selectOption('Hex');
  await field(page, 'Partition').fill('2');
  await button(page, 'Review').click();
  await expect(dialog.getByRole('alert')).toContainText('failed to encode the key');
  await expect(field(page, 'Value')).toHaveValue(text);
  await screenshot(page, 'records-produce');
  await expectAccessible(page);
  await field(page, 'Key').fill('9007199254740993');
  const command = await confirmChange(page, 'Produce');
  await expect(rows(page)).toHaveText([/9007199254740993.*<img/s]);
  await cluster.shell(command);
  const expected = { partition: 2, key: '\0 \0\0\0\0\0\x01', payload: text, headers: [['a"b', { base64: '/wA=' }]] };
  expect(await consume(cluster, 'inbox')).toEqual([expected, expected]);

  // The broker rejects a record without a key in a compacted topic.
  await button(page, 'Produce').click();
  await field(page, 'Value format').selectOption('Null (tombstone)');
  await button(page, 'Review').click();
  await expect(dialog.getByRole('alert')).toContainText(/compacted.*key|key.*compacted/);
  await field(page, 'Key').fill('old');
  await confirmChange(page, 'Produce');
  await expect(rows(page).first()).toContainText('Tombstone');
  expect(await consume(cluster, 'inbox')).toContainEqual(expect.objectContaining({ key: 'old', payload: null }));
});

test('resends and exports the exact bytes of a record that is shown truncated', async ({ page, cluster }) => {
  for (const topic of ['blobs', 'copies', 'restored']) await cluster.createTopic(topic);
  const blob = Buffer.from(range(400_000).map((n) => n % 251));
  await write(cluster, 'blobs', [
    { key: '=1+1', payload: { base64: blob.toString('base64') }, headers: [['h', null]] },
    { key: '-5', payload: '@SUM(A1),"x"\ny' },
  ]);
  const originals = await consume(cluster, 'blobs');
  await open(page, 'blobs', 'record=0-0');
  await expect(page.getByText('Showing the first 16 KiB of 391 KiB')).toBeVisible();
  expect((await downloaded(page, () => button(page, 'Download the value').click())).bytes.equals(blob)).toBe(true);
  await button(page, 'Resend').click();
  await field(page, 'Topic').fill('missing');
  await button(page, 'Review').click();
  await expect(page.getByRole('alert')).toContainText('there is no topic missing');
  await field(page, 'Topic').fill('copies');
  await cluster.shell(await confirmChange(page, 'Resend'));
  expect(await consume(cluster, 'copies')).toEqual([originals[0], originals[0]]);
  await page.keyboard.press('Escape');

  const lines = await exported(page, 'This page');
  expect(lines.name).toBe('blobs.jsonl');
  await cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'restored', '-J'], { input: lines.text });
  expect(await consume(cluster, 'restored')).toEqual(originals);
  const { text } = await exported(page, 'CSV');
  expect(text.includes(`"'=1+1","text","${blob.toString('base64')}","base64"`)).toBe(true);
  expect(text.slice(-100)).toContain(`"-5","text","'@SUM(A1),""x""\ny","text"`);
});

test('pages past a 50 MB record and a compression bomb', async ({ page, cluster }) => {
  await cluster.createTopic('huge', { configs: { 'max.message.bytes': 60_000_000 } });
  writeFileSync(join(cluster.dir, 'huge.bin'), Buffer.alloc(50_000_000, 'x'));
  const large = [
    'produce',
    '-b',
    cluster.bootstrap,
    '-t',
    'huge',
    '-X',
    'max.request.size=60000000',
    '-X',
    'buffer.memory=60000000',
  ];
  await write(cluster, 'huge', [{ payload: 'before' }]);
  await cluster.run([...large, 'huge.bin']);
  await cluster.run([...large, '-z', 'zstd', 'huge.bin']);
  await write(cluster, 'huge', [{ payload: 'after' }]);
  const expected = [/before/, /xxx….*47\.7 MiB/, /Unreadable batch.*more than 16 MiB/, /after/];
  await open(page, 'huge', 'from=earliest');
  await expect(rows(page)).toHaveText(expected);
  await open(page, 'huge');
  await expect(rows(page)).toHaveText(expected.toReversed());
  const file = await exported(page, 'All records');
  expect(file.name).toBe('huge-incomplete.jsonl');
  expect(file.message).toContain('Too large or unreadable: 2');
  const records = file.text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(records.map(({ payload, error }) => payload ?? typeof error)).toEqual(['before', 'string', 'string', 'after']);
  await page.getByRole('link', { name: 'Partition 0, offset 1' }).click();
  await expect(page.getByText('Showing the first 256 KiB of 47.7 MiB')).toBeVisible();
  await screenshot(page, 'records-huge');
  await button(page, 'Resend').click();
  await button(page, 'Review').click();
  await expect(page.getByRole('alert')).toContainText('larger than 16 MiB');
});

test.describe('with two nodes, in Korean', () => {
  test.use({ clusterOptions: { nodes: 2, controllers: 1 }, locale: 'ko-KR' });

  test('names the partitions of a node that is down', async ({ page, cluster }) => {
    await cluster.createTopic('split', { partitions: 2, replicas: 1 });
    await write(
      cluster,
      'split',
      range(2).map((partition) => ({ partition, payload: 'v' })),
    );
    await open(page, 'split');
    await expect(values(page)).toHaveCount(2);
    await cluster.kill(cluster.nodes.findLast((node) => node.port)?.id ?? -1);
    await page.reload();
    await expect(page.getByRole('alert').filter({ hasText: '일부 레코드를 읽지 못했습니다' })).toContainText(
      /partition \d could not be read/,
    );
    await expect(values(page)).toHaveCount(1);
    await screenshot(page, 'records-korean');
  });
});

test.describe('with ACLs', () => {
  test.use({ clusterOptions: { secure: true } });

  test('reads and produces with the user’s own rights', async ({ page, cluster }) => {
    await cluster.createTopic('payroll');
    await cluster.produce('payroll', ['secret']);
    await cluster.tool('kafka-acls', [
      '--add',
      '--allow-principal',
      'User:bob',
      '--operation',
      'Describe',
      '--topic',
      'payroll',
    ]);
    await logIn(page, cluster, 'bob');
    await open(page, 'payroll');
    await expect(page.getByRole('alert').filter({ hasText: 'needs the Read ACL' })).toBeVisible();
    await button(page, 'Produce').click();
    await button(page, 'Review').click();
    const dialog = page.getByRole('dialog', { name: 'Produce a record' });
    await expect(dialog.getByRole('alert')).toContainText('needs the Write ACL');
  });
});
