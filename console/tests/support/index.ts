// Everything that a test imports: the fixtures, and steps that many tests share.
import { join } from 'node:path';
import AxeBuilder from '@axe-core/playwright';
import { expect, type Page } from '@playwright/test';
import type { Cluster } from './cluster';

export { Cluster, type ClusterOptions, OTTLA } from './cluster';
export { test } from './fixtures';
export { expect };

const PHONE = { width: 390, height: 844 };

export async function logIn(page: Page, cluster: Cluster, user: string, password = cluster.password(user)) {
  if (page.url() === 'about:blank') await page.goto('/');
  await page.getByLabel('User', { exact: true }).fill(user);
  await page.getByLabel('Password or token').fill(password);
  await page.getByRole('button', { name: 'Log in' }).click();
  await expect(page.getByRole('button', { name: 'Log out' })).toBeVisible();
}

const changeDialog = (page: Page) => page.locator('dialog[open]:has(> form)').last();

/** Takes the open change dialog to its review, and returns the command. */
export async function reviewChange(page: Page): Promise<string> {
  const dialog = changeDialog(page);
  const review = dialog.getByRole('button', { name: /^(Review|검토)$/ });
  const command = dialog.locator('.command pre');
  const error = dialog.locator('.dialog-foot [role=alert]');
  await expect(review.or(command).or(error).first()).toBeVisible();
  if (await review.and(page.locator(':not([aria-disabled])')).isVisible()) await review.click();
  await expect(command.or(error).first()).toBeVisible();
  expect(await error.allTextContents(), 'the error of the dry run').toEqual([]);
  return (await command.textContent()) ?? '';
}

/** Reviews and confirms the open change dialog, and returns the command. `name` is typed if the dialog requires it. */
export async function confirmChange(page: Page, action: string | RegExp, { name }: { name?: string } = {}) {
  const command = await reviewChange(page);
  const dialog = changeDialog(page);
  if (name !== undefined) await dialog.getByLabel(/to confirm$|^확인을 위해/).fill(name);
  await dialog.locator('.dialog-foot').getByRole('button', { name: action, exact: true }).click();
  await expect(dialog.locator('.dialog-foot')).toBeHidden();
  return command;
}

/** Checks the page as it is now against WCAG 2.1 AA. */
export async function expectAccessible(page: Page) {
  await expect(page.locator('.loaded[aria-busy=true]')).toHaveCount(0);
  // The legacy mode skips cross-origin frames, of which there are none, and needs no second page.
  const axe = new AxeBuilder({ page }).setLegacyMode().options({ resultTypes: ['violations'] });
  const { violations } = await axe.withTags(['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa']).analyze();
  const found = violations.flatMap(({ id, nodes }) =>
    nodes.map((node) => `${id}: ${node.html}\n${node.failureSummary}`),
  );
  expect(found, 'accessibility violations').toEqual([]);
}

async function onPhone(page: Page, step: () => Promise<unknown>) {
  const size = page.viewportSize();
  await page.setViewportSize(PHONE);
  await step();
  if (size) await page.setViewportSize(size);
}

export function expectNoOverflow(page: Page) {
  const width = () => page.evaluate(() => document.documentElement.scrollWidth);
  return onPhone(page, () => expect.poll(width, 'the width of the page on a phone').toBeLessThanOrEqual(PHONE.width));
}

/** Saves the page in both themes and on a phone, if SCREENSHOTS names a directory. */
export async function screenshot(page: Page, name: string) {
  const dir = process.env.SCREENSHOTS;
  if (!dir) return;
  const fullPage = (await page.locator('dialog[open]').count()) === 0;
  const save = (variant: string) =>
    page.screenshot({ path: join(dir, `${name}-${variant}.png`), fullPage, caret: 'initial' });
  await save('light');
  await page.emulateMedia({ colorScheme: 'dark' });
  await save('dark');
  await page.emulateMedia({ colorScheme: 'light' });
  await onPhone(page, () => save('phone'));
}
