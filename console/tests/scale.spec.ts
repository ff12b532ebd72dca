// The topic list with 10,000 topics. The times are printed, not asserted.
import { expect, test } from './support';

const TOPICS = 10_000;
const BATCH = 1000;

const nameOf = (index: number) => `topic-${String(index).padStart(5, '0')}`;

async function timed(what: string, step: () => Promise<unknown>) {
  const start = performance.now();
  await step();
  process.stdout.write(`${what}: ${Math.round(performance.now() - start)} ms\n`);
}

test('lists, filters and sorts 10,000 topics', { tag: '@slow' }, async ({ page, cluster }) => {
  test.setTimeout(600_000);
  await timed('creating the topics', async () => {
    for (let first = 0; first < TOPICS; first += BATCH) {
      const names = Array.from({ length: BATCH }, (_, index) => nameOf(first + index));
      await cluster.run(['topic', 'create', '-b', cluster.bootstrap, '-p', '1', ...names]);
    }
  });
  // The only topic with records is in the middle, so no page in name order can supply it by chance.
  await cluster.produce(nameOf(7777), ['x']);
  const lastPage = () => cluster.api(`/api/topics?offset=${TOPICS - 1}`);
  await expect.poll(lastPage, { timeout: 120_000 }).toMatchObject({ all: TOPICS, topics: [{ records: 0 }] });

  const rows = page.getByRole('table', { name: 'Topics' }).locator('tbody tr');
  await timed('first page in the browser', async () => {
    await page.goto('/#/topics');
    await expect(rows).toHaveCount(50);
  });
  await expect(page.locator('.pager')).toContainText('10,000');
  await timed('sorted by size in the browser', async () => {
    await page.getByRole('button', { name: 'Size', exact: true }).click();
    await expect(rows.first()).toContainText(nameOf(7777));
  });
  await timed('filtered in the browser', async () => {
    await page.getByRole('searchbox').fill('0999');
    await expect(rows).toHaveCount(11);
  });
  await page.close();

  for (const query of [
    '',
    'search=0999',
    'offset=9950',
    'sort=size',
    'sort=records',
    'sort=bytes_in',
    'sort=cleanup_policy',
  ]) {
    await timed(`GET /api/topics?${query}`, async () => {
      expect(await cluster.api(`/api/topics?${query}`)).toMatchObject({
        all: query.startsWith('search') ? 11 : TOPICS,
        gaps: [],
      });
    });
  }
});
