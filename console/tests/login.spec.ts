// Logging in and out, and what a page of another origin can do meanwhile.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { BrowserContext } from '@playwright/test';
import { expect, expectAccessible, logIn, screenshot, test } from './support';

test.use({ clusterOptions: { secure: true } });

test.beforeEach(({ cluster }) =>
  cluster.once('topics', () => Promise.all(['greetings-eu', 'payroll'].map((name) => cluster.createTopic(name)))),
);

/** Another port of the same host is the same site, so the browser sends the session cookie along. */
async function expectNothingFromAnotherOrigin(context: BrowserContext, url: string, allowedOrigins: Set<string>) {
  const server = createServer((_, response) =>
    response.setHeader('content-type', 'text/html').end(`<iframe src="${url}/"></iframe>`),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const origin = `http://localhost:${(server.address() as AddressInfo).port}`;
  allowedOrigins.add(origin);
  const page = await context.newPage();
  try {
    await page.goto(origin);
    await expect(page.frames()[1].locator('#app'), 'the console in a frame').toHaveCount(0);
    const attempt = (path: string, init: RequestInit) =>
      page.evaluate(
        ({ to, init }) =>
          fetch(to, { credentials: 'include', ...init }).then(
            (response) => response.text(),
            () => 'rejected',
          ),
        { to: url + path, init },
      );
    expect(await attempt('/api/topics', {})).toBe('rejected');
    expect(await attempt('/logout', { method: 'POST', headers: { 'x-ottla-console': '1' } })).toBe('rejected');
    await attempt('/logout', { method: 'POST', mode: 'no-cors' });
  } finally {
    await page.close();
    server.close();
  }
}

for (const scheme of ['http', 'https']) {
  test(`${scheme}: alice logs in and out, and another origin gets nothing`, async ({
    page,
    context,
    cluster,
    allowedOrigins,
  }) => {
    const url = cluster.url().replace('http', scheme);
    const topic = page.getByRole('link', { name: 'greetings-eu' });
    await page.goto(`${url}/#/topics`);
    await page.getByLabel('User').fill('alice');
    await page.getByLabel('Password').fill('guess');
    const response = page.waitForResponse(`${url}/login`);
    await page.keyboard.press('Enter');
    expect((await response).status()).toBe(401);
    await expect(page.getByRole('alert')).toBeVisible();
    await expect(page.getByLabel('User')).toHaveValue('alice');
    await expect(page.getByLabel('Password')).toHaveValue('');
    expect(await context.cookies()).toEqual([]);
    await expectAccessible(page);
    await screenshot(page, 'login');

    await logIn(page, cluster, 'alice');
    await expect(topic).toBeVisible();
    expect(await page.content()).not.toContain('payroll');
    expect(await context.cookies()).toMatchObject([{ httpOnly: true, sameSite: 'Strict', secure: scheme === 'https' }]);
    expect(await page.evaluate(() => [document.cookie, localStorage.length, sessionStorage.length])).toEqual([
      '',
      0,
      0,
    ]);

    await expectNothingFromAnotherOrigin(context, url, allowedOrigins);
    await page.reload();
    await expect(topic).toBeVisible();

    await page.getByRole('button', { name: 'Log out' }).click();
    await expect(page.getByLabel('Password')).toBeVisible();
    await expect(topic).toHaveCount(0);
    await page.reload();
    await expect(page.getByLabel('Password')).toBeVisible();
  });
}

test('an ended session leads to the login, and the next user sees only their own topics', async ({
  page,
  context,
  cluster,
}) => {
  await page.goto('/#/topics');
  await logIn(page, cluster, 'admin');
  await expect(page.getByRole('link', { name: 'payroll' })).toBeVisible();
  await context.clearCookies();
  await logIn(page, cluster, 'bob');
  await expect(page.getByRole('link', { name: 'greetings-eu' })).toBeVisible();
  expect(await page.content()).not.toContain('payroll');
});

test('without a user, the secret is sent as a bearer token', async ({ page }) => {
  await page.goto('/');
  await page.getByLabel('Password or token').fill(' header.claims.signature ');
  const request = page.waitForRequest('**/login');
  await page.keyboard.press('Enter');
  expect(await (await request).headerValue('authorization')).toBe('Bearer header.claims.signature');
  // This cluster has no OAUTHBEARER listener.
  await expect(page.getByRole('alert')).toBeVisible();
});
