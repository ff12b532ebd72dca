// What all pages share: navigation, the keyboard, preferences, the states of a query, and the change dialog.
import type { Page } from '@playwright/test';
import { confirmChange, expect, expectAccessible, expectNoOverflow, reviewChange, screenshot, test } from './support';

const SECTIONS = ['Overview', 'Topics', 'Groups', 'Schemas', 'Nodes', 'Clients', 'Security', 'Audit'];
const MARKUP = '<script>alert(1)</script>';
const LONG_NAME = `long-${'x'.repeat(200)}`;

const heading = (page: Page) => page.getByRole('heading', { level: 1 });
const navigation = (page: Page) => page.getByRole('navigation', { name: /^(Main|주 메뉴)$/ });
const health = (page: Page) => page.getByRole('banner').getByRole('link', { name: /^Cluster:/ });
const settled = (page: Page) => expect(page.locator('.state.loading')).toHaveCount(0);

async function startCreatingTopic(page: Page, name: string) {
  await page.getByRole('button', { name: 'Create topic' }).first().click();
  await page.getByRole('dialog').getByRole('textbox').first().fill(name);
}

test.describe('one node', () => {
  test.use({ clusterOptions: { fixedPort: true } });

  test.beforeEach(({ cluster }) =>
    cluster.once('data', async () => {
      await Promise.all(['letters', 'orders', LONG_NAME].map((name) => cluster.createTopic(name)));
      await cluster.produce('letters', ['first letter', MARKUP]);
      for (const group of ['billing', '..']) {
        const reset = ['--reset-offsets', '--to-earliest', '--execute', '--topic', 'letters', '--group', group];
        await cluster.tool('kafka-consumer-groups', reset);
      }
    }),
  );

  test('every section is accessible in the dark theme and fits a phone', async ({ page }) => {
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.goto('/');
    await expect(health(page)).toContainText('Healthy');
    for (const name of SECTIONS) {
      const link = navigation(page).getByRole('link', { name });
      await link.click();
      await expect(link).toHaveAttribute('aria-current', 'page');
      await expect(page).toHaveTitle(new RegExp(`${name} · Ottla$`));
      await settled(page);
      await expectAccessible(page);
      await expectNoOverflow(page);
    }
    await page.goto(`/#/topics/${LONG_NAME}`);
    await expect(heading(page)).toHaveText(LONG_NAME);
    await settled(page);
    await expectNoOverflow(page);
  });

  test('on a phone the navigation opens from a button', async ({ page }) => {
    await page.setViewportSize({ width: 390, height: 844 });
    await page.goto('/');
    await page.getByRole('button', { name: 'Menu' }).click();
    await expectAccessible(page);
    await navigation(page).getByRole('link', { name: 'Groups' }).click();
    await expect(heading(page)).toHaveText('Groups');
    await expect(navigation(page)).toBeHidden();
  });

  test('the keyboard reaches pages, filters, topics and groups', async ({ page }) => {
    const { keyboard } = page;
    await page.goto('/#/clients');
    await expect(heading(page)).toHaveText('Clients');
    await keyboard.press('Tab');
    await expect(page.getByRole('button', { name: 'Skip to content' })).toBeInViewport();
    await keyboard.press('Enter');
    await expect(page.getByRole('main')).toBeFocused();

    await keyboard.press('?');
    await expect(page.getByRole('dialog', { name: 'Keyboard shortcuts' })).toBeVisible();
    await keyboard.press('Escape');
    await expect(page.getByRole('dialog')).toBeHidden();

    await keyboard.type('gt');
    await expect(page.getByRole('link', { name: 'orders' })).toBeVisible();
    await keyboard.type('/lett');
    await expect(page).toHaveURL(/#\/topics\?search=lett$/);
    await expect(page.getByRole('link', { name: 'orders' })).toBeHidden();

    await keyboard.press('Control+k');
    await keyboard.type('l');
    await expect(page.getByRole('dialog').getByRole('option')).toHaveText([
      /^Clients/,
      /^letters/,
      /^long-/,
      /^billing/,
    ]);
    await expectAccessible(page);
    await screenshot(page, 'palette');
    await keyboard.press('ArrowUp');
    await keyboard.press('Enter');
    await expect(heading(page)).toHaveText('billing');
    await page.goBack();
    await expect(page.getByRole('searchbox')).toHaveValue('lett');
  });

  test('preferences are applied and kept', async ({ page }) => {
    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    await page.goto('/#/topics');
    const light = await background();
    await page.getByRole('button', { name: 'Preferences' }).click();
    await expectAccessible(page);
    await screenshot(page, 'preferences');
    await page.getByRole('radio', { name: 'Dark' }).check();
    const dark = await background();
    expect(dark).not.toBe(light);
    await page.getByRole('radio', { name: '한국어' }).click();
    await expect(heading(page)).toHaveText('토픽');
    await expect(page.locator('html')).toHaveAttribute('lang', 'ko');
    expect(await background()).toBe(dark);
  });

  test.describe('a Korean browser', () => {
    test.use({ locale: 'ko-KR', timezoneId: 'Asia/Seoul' });

    test('gets every section in Korean, and times in its zone or in UTC', async ({ page }) => {
      await page.goto('/');
      for (const name of ['개요', '토픽', '그룹', '스키마', '노드', '클라이언트', '보안']) {
        await navigation(page).getByRole('link', { name }).click();
        await expect(page).toHaveTitle(new RegExp(`${name} · Ottla$`));
      }
      await page.goto('/#/topics/letters/records');
      await expect(page.getByRole('table')).toContainText('GMT+9');
      await screenshot(page, 'korean');
      await page.getByRole('button', { name: '환경 설정' }).click();
      await page.getByRole('radio', { name: 'UTC' }).check();
      await page.keyboard.press('Escape');
      await expect(page.getByRole('table')).toContainText('UTC');
    });
  });

  test('links with parameters, odd names and wrong addresses all lead somewhere', async ({ page }) => {
    await page.goto('/#/topics/letters/records?contains=script');
    await expect(page.getByRole('table')).toContainText(MARKUP);
    await expect(page.getByRole('table')).not.toContainText('first letter');
    await page.goto('/#/topics/letters/records?from=yesterday');
    await expect(page.getByRole('alert')).toContainText('yesterday');
    for (const [address, title, content] of [
      ['', 'Overview', 'Brokers'],
      ['topics/letters/configs', 'letters', 'cleanup.policy'],
      ['topics/orders/partitions', 'orders', 'Leader'],
      ['topics?search=ord&sort=status&internal=yes&offset=50', 'Topics', 'orders'],
      ['nodes/1', 'Node 1', 'Node 1'],
      ['groups/..', '..', 'letters'],
      ['no/such/%E0%A4%A', 'Page not found', 'no page at this address'],
    ]) {
      await page.goto(`/#/${address}`);
      await expect(heading(page)).toHaveText(title);
      await expect(page.getByRole('main')).toContainText(content);
    }
  });

  test('a page that is loading shows nothing of the previous one', async ({ page }) => {
    await page.goto('/#/groups/billing');
    await expect(page.getByRole('link', { name: 'letters' }).first()).toBeVisible();
    let release = () => {};
    const held = new Promise<void>((resolve) => {
      release = resolve;
    });
    await page.route(/\/api\/groups\/missing/, (route) => held.then(() => route.continue()));
    await page.goto('/#/groups/missing');
    await expect(page.getByText('Loading…').first()).toBeVisible();
    await expect(page.getByRole('main')).not.toContainText('letters');
    release();
    await expect(page.getByRole('alert')).toContainText('Not found');
  });

  test('a hidden tab sends no requests', async ({ page }) => {
    await page.clock.install();
    await page.goto('/#/topics');
    await expect(page.getByRole('link', { name: 'orders' })).toBeVisible();
    const requestsAfterSetting = (hidden: boolean) =>
      page.evaluateHandle((value) => {
        const requests: unknown[] = [];
        const original = window.fetch;
        window.fetch = (...args) => {
          requests.push(args[0]);
          return original(...args);
        };
        Object.defineProperty(document, 'hidden', { value, configurable: true });
        document.dispatchEvent(new Event('visibilitychange'));
        return requests;
      }, hidden);
    const whileHidden = await requestsAfterSetting(true);
    await page.clock.fastForward('10:00');
    expect(await whileHidden.jsonValue()).toEqual([]);
    const whileVisible = await requestsAfterSetting(false);
    expect(await whileVisible.jsonValue()).toContainEqual(expect.stringContaining('/api/topics'));
  });

  test('a command is copied without the clipboard API, and a double click does not confirm', async ({
    page,
    cluster,
  }) => {
    // As on a page that is served over plain HTTP from another host.
    await page.addInitScript(() => Object.defineProperty(navigator, 'clipboard', { value: undefined }));
    await page.goto('/#/topics');
    await startCreatingTopic(page, 'copied');
    const command = await reviewChange(page);
    await page.getByRole('button', { name: 'Copy command' }).click();
    await expect(page.getByText('Copied', { exact: true })).toBeAttached();
    await page.getByRole('dialog').getByRole('button', { name: 'Create topic' }).hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    await page.getByRole('button', { name: 'Cancel' }).click();
    await expect(page.getByRole('button', { name: 'Create topic' })).toBeFocused();
    await page.getByRole('searchbox').press('ControlOrMeta+v');
    await expect(page.getByRole('searchbox')).toHaveValue(command);
    expect(await cluster.tool('kafka-topics', ['--list'])).not.toContain('copied');
  });

  test('a node that dies leaves the data and the form, and the console recovers', async ({ page, cluster }) => {
    await page.goto('/#/topics');
    await expect(page.getByRole('link', { name: 'orders' })).toBeVisible();
    await startCreatingTopic(page, 'survivor');
    await reviewChange(page);
    await cluster.kill(1);
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('button', { name: 'Create topic' }).click();
    await expect(dialog.getByRole('alert')).toContainText('The change may have taken effect');
    await expect(page.getByText('The data below may be out of date')).toBeVisible();
    await expect(page.getByRole('link', { name: 'orders' })).toBeVisible();
    await expect(health(page)).toContainText('Unreachable');
    await screenshot(page, 'node-down');
    await dialog.getByRole('button', { name: 'Back' }).click();
    await expect(dialog.getByRole('textbox').first()).toHaveValue('survivor');

    await cluster.restart(1);
    await expect(health(page)).toContainText('Healthy');
    await expect(page.getByText('The data below may be out of date')).toBeHidden();
    await confirmChange(page, 'Create topic');
    expect(await cluster.tool('kafka-topics', ['--list'])).toContain('survivor');
  });
});

test.describe('ottla.ops.read.only', () => {
  test.use({ clusterOptions: { properties: { 'ottla.ops.read.only': true } } });

  test('disables changes, with the reason', async ({ page, cluster }) => {
    await cluster.createTopic('orders');
    await page.goto('/#/topics');
    await expect(page.getByRole('link', { name: 'orders' })).toBeVisible();
    await expect(page.getByRole('banner')).toContainText('Read-only');
    const create = page.getByRole('button', { name: 'Create topic' });
    await expect(create).toBeDisabled();
    await expect(create).toHaveAttribute('title', /ottla\.ops\.read\.only/);
    await expectNoOverflow(page);
    await expect(cluster.api('/api/topics/orders/delete', { body: {} })).rejects.toThrow(/403.*read\.only/);
  });
});

test.describe('a controller-only node', () => {
  test.use({ clusterOptions: { controllers: 1 } });

  test('shows what it knows, and explains the rest', async ({ page, cluster }) => {
    await page.goto(cluster.url(cluster.nodes.find((node) => !node.port)?.id));
    await expect(health(page)).toContainText('Ready');
    for (const name of SECTIONS) {
      await navigation(page).getByRole('link', { name }).click();
      await expect(page).toHaveTitle(new RegExp(`${name} · Ottla$`));
      await settled(page);
      await screenshot(page, `controller-${name}`);
      if (name === 'Topics' || name === 'Groups') await expect(page.getByRole('alert')).toContainText(/controller/);
    }
  });
});
