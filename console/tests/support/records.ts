// Writes records, and exports them from the record browser.
import { readFileSync } from 'node:fs';
import type { Page } from '@playwright/test';
import type { Cluster } from './cluster';

/** Writes records in the format of `ottla produce -J`. */
export function write(cluster: Cluster, topic: string, records: object[]) {
  const input = records.map((record) => `${JSON.stringify(record)}\n`).join('');
  return cluster.run(['produce', '-b', cluster.bootstrap, '-t', topic, '-J'], { input });
}

export async function downloaded(page: Page, click: () => Promise<void>) {
  const [download] = await Promise.all([page.waitForEvent('download'), click()]);
  return { name: download.suggestedFilename(), bytes: readFileSync(await download.path()) };
}

export async function exported(page: Page, ...choices: string[]) {
  await page.getByRole('button', { name: 'Export', exact: true }).first().click();
  const dialog = page.getByRole('dialog', { name: 'Export records' });
  for (const choice of choices) await dialog.getByText(choice, { exact: true }).click();
  const { name, bytes } = await downloaded(page, () => dialog.getByRole('button', { name: 'Export' }).click());
  const message = await dialog.getByRole('status').textContent();
  await page.keyboard.press('Escape');
  return { name, text: bytes.toString(), message };
}
