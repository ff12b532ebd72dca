// The console behind a real nginx.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Page } from '@playwright/test';
import config from '../playwright.config';
import { test as base, confirmChange, expect, logIn, screenshot } from './support';
import { commit } from './support/groups';
import { startNginx } from './support/nginx';

/** Browsers send no `Sec-Fetch-*` headers to these names over plain HTTP. The node lists only the first. */
const [LISTED, UNLISTED] = ['kafka.test', 'other.test'];
const NODE = '127.0.0.1:8781';
const ALONE = `location / { proxy_pass http://${NODE}; }`;
const HOST = `location / { proxy_pass http://${NODE}; proxy_set_header Host $host; }`;

/** Returns the `location` block that a guide shows. */
function fromGuide(name: string): string {
  const guide = readFileSync(new URL(`../../docs/guides/${name}`, import.meta.url), 'utf8');
  return /```nginx\n([^`]+)```/.exec(guide)?.[1] ?? '';
}

const test = base.extend<{ nginx: (locations: string, origin: string) => Promise<string> }>({
  /** Starts nginx, and returns `origin` with its port. */
  nginx: async ({ cluster, allowedOrigins }, use) => {
    const stops: (() => Promise<void>)[] = [];
    await use(async (locations, origin) => {
      const upstream = locations.replaceAll(NODE, `127.0.0.1:${new URL(cluster.url()).port}`);
      const { port, stop } = await startNginx(cluster, upstream, { tls: origin.startsWith('https:') });
      stops.push(stop);
      allowedOrigins.add(`${origin}:${port}`);
      return `${origin}:${port}`;
    });
    for (const stop of stops) await stop();
  },
});

const launch = config.use?.launchOptions;
test.use({
  launchOptions: {
    ...launch,
    args: [...(launch?.args ?? []), '--no-proxy-server', '--host-resolver-rules=MAP *.test 127.0.0.1'],
  },
});

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });

/** Creates a topic, produces to it, reloads its page, exports it and opens the event stream. */
async function useConsole(page: Page, topic: string) {
  await button(page, 'Create topic').first().click();
  await page.getByRole('dialog').getByLabel('Name', { exact: true }).fill(topic);
  await confirmChange(page, 'Create topic');
  await button(page, 'Produce').click();
  await page.getByRole('dialog').getByLabel('Value', { exact: true }).fill('through the proxy');
  await confirmChange(page, 'Produce');
  await page.reload();
  await expect(page.getByRole('table', { name: 'Records' })).toContainText('through the proxy');
  await expect(page.locator('img').first()).not.toHaveJSProperty('naturalWidth', 0);

  await button(page, 'Export').click();
  const download = page.waitForEvent('download');
  await page.getByRole('dialog').getByRole('button', { name: 'Export' }).click();
  expect(readFileSync(await (await download).path(), 'utf8')).toContain('"payload":"through the proxy"');
  await page.keyboard.press('Escape');

  const { pathname } = new URL(page.url());
  await page.getByRole('link', { name: 'Nodes', exact: true }).click();
  await expect(page.getByRole('table', { name: 'Nodes' })).toBeVisible();
  expect(new URL(page.url()).pathname).toBe(pathname);

  const firstEvent = page.evaluate(async () => {
    const chunk = await (await fetch('api/watch')).body?.getReader().read();
    return new TextDecoder().decode(chunk?.value);
  });
  expect(await firstEvent).toContain('"cluster_id"');
}

test.describe('without authentication', () => {
  test.use({ clusterOptions: { properties: { 'ottla.ops.hosts': LISTED, 'ottla.ops.anonymous': 'all' } } });

  const prefix = (location: string) => `location ${location} { proxy_pass http://${NODE}/; }`;
  const setups = [
    ['proxy_pass alone', ALONE, 'http://localhost', '/'],
    ['proxy_pass alone, by name', ALONE, `http://${LISTED}`, '/'],
    ['Host $host', HOST, 'http://localhost', '/'],
    ['Host $host, by name', HOST, `http://${LISTED}`, '/'],
    ['a prefix', prefix('/tools/kafka/'), 'http://127.0.0.1', '/tools/kafka/'],
    ['a prefix, opened without its slash', prefix('/kafka/'), 'http://localhost', '/kafka'],
    ['a prefix, configured without its slash', prefix('/kafka'), 'http://localhost', '/kafka'],
  ];
  for (const [index, [name, locations, origin, path]] of setups.entries())
    test(`reads and changes with ${name}`, async ({ page, cluster, nginx }) => {
      await page.goto(`${await nginx(locations, origin)}${path}#token=${cluster.token()}`);
      await page.getByRole('link', { name: 'Topics', exact: true }).click();
      await useConsole(page, `open-${index}`);
    });

  test('acts on the right group although nginx normalizes paths', async ({ page, cluster, nginx }) => {
    const groups = ['a/b', 'x/../kept', '..', '', '-', '100% ?#+한'];
    await cluster.createTopic('read');
    await commit(
      cluster,
      [...groups, 'kept'].map((group) => ({ group, topic: 'read', offsets: [0] })),
    );
    const url = await nginx(prefix('/kafka/'), 'http://localhost');
    await page.goto(`${url}/kafka/#token=${cluster.token()}`);
    await expect(page).toHaveURL(`${url}/kafka/#/`);
    for (const group of groups) {
      await page.goto(`${url}/kafka/#/groups/${encodeURIComponent(group)}/offsets`);
      await button(page, 'Delete group').click();
      await confirmChange(page, 'Delete group');
    }
    expect((await cluster.tool('kafka-consumer-groups', ['--list'])).trimEnd()).toBe('kept');
  });

  test('gives the reason for everything that it rejects', async ({ page, cluster, nginx }) => {
    const advice = `add ${UNLISTED} to ottla.ops.hosts`;
    await cluster.createTopic('shown');
    await page.goto(`${await nginx(ALONE, `http://${UNLISTED}`)}/#/topics/shown`);
    await expect(page.getByRole('alert')).toContainText(advice);
    await screenshot(page, 'proxy-origin');
    await page.goto(await nginx(HOST, `http://${UNLISTED}`));
    await expect(page.locator('body')).toContainText(/other\.test is not a host name.*add it to ottla\.ops\.hosts/);
    await page.goto(`${await nginx(`location /kafka/ { proxy_pass http://${NODE}; }`, 'http://localhost')}/kafka/`);
    await expect(page.locator('body')).toContainText('must remove the prefix');
    await page.goto(await nginx(`${ALONE} location = /console.js { return 404; }`, 'http://localhost'));
    await expect(page.getByText("The console's script has not loaded")).toBeVisible();
    await page.goto(await nginx(`${ALONE} location /api/ { return 502; }`, 'http://localhost'));
    await expect(page.getByRole('alert')).toContainText(/This node does not respond.*HTTP 502/);

    for (const [locations, path] of [
      [fromGuide('console.md'), '/kafka/'],
      [ALONE, '/'],
    ]) {
      await page.goto(`${await nginx(locations, `http://${LISTED}`)}${path}#/topics`);
      await expect(page.getByRole('link', { name: 'shown' })).toBeVisible();
      await expect(button(page, 'Create topic')).toBeDisabled();
      await expect(button(page, 'Create topic')).toHaveAttribute('title', /need the node’s token/);
    }
  });

  for (const host of ['localhost', LISTED])
    test(`a page on another port of ${host} changes nothing`, async ({ page, cluster, nginx, allowedOrigins }) => {
      const server = createServer((_, response) => response.end());
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const origin = `http://${host}:${(server.address() as AddressInfo).port}`;
      allowedOrigins.add(origin);
      await page.goto(origin).finally(() => server.close());
      for (const locations of [ALONE, HOST]) {
        const url = `${await nginx(locations, `http://${host}`)}/api/topics/foreign/create`;
        const attempts: RequestInit[] = [
          { mode: 'no-cors' },
          { headers: { 'x-ottla-console': cluster.token() ?? '' } },
        ];
        for (const init of attempts)
          await page.evaluate(
            ({ url, init }) => fetch(url, { method: 'POST', body: '{}', ...init }).then(String, String),
            { url, init },
          );
      }
      expect(await cluster.tool('kafka-topics', ['--list'])).not.toContain('foreign');
    });
});

test.describe('with authentication, and TLS ended at the proxy', () => {
  test.use({ clusterOptions: { secure: true, properties: { 'ottla.ops.hosts': LISTED } } });

  const setups = [
    ['proxy_pass alone', ALONE, '/'],
    ['Host $host', HOST, '/'],
    ['the guide’s configuration', fromGuide('console.md'), '/kafka'],
  ];
  for (const [index, [name, locations, path]] of setups.entries())
    test(`logs in, reads and changes with ${name}`, async ({ page, context, cluster, nginx }) => {
      await page.goto(`${await nginx(locations, `https://${LISTED}`)}${path}#/topics`);
      await logIn(page, cluster, 'admin');
      expect(await context.cookies()).toMatchObject([{ path, secure: true, httpOnly: true, sameSite: 'Strict' }]);
      await useConsole(page, `secured-${index}`);
      await button(page, 'Log out').click();
      await expect.poll(() => context.cookies()).toEqual([]);
    });
});

test('both guides show the same configuration', () => {
  expect(fromGuide('console.ko.md')).toBe(fromGuide('console.md'));
});
