// The group list with 10,000 groups. The times are printed, not asserted.
import { expect, test } from './support';
import { commit } from './support/groups';

const GROUPS = 10_000;
const CONNECTIONS = 20;
const RECORDS = 1000;

const nameOf = (index: number) => `group-${String(index).padStart(5, '0')}`;

async function timed(what: string, step: () => Promise<unknown>) {
  const start = performance.now();
  await step();
  process.stdout.write(`${what}: ${Math.round(performance.now() - start)} ms\n`);
}

test('lists, filters and sorts 10,000 groups', { tag: '@slow' }, async ({ page, cluster }) => {
  await cluster.createTopic('events', { partitions: 3 });
  await cluster.run(['produce', '-b', cluster.bootstrap, '-t', 'events', '-p', '0'], { input: 'x\n'.repeat(RECORDS) });
  // One group in the middle has the most lag, so no page in name order can supply it by chance.
  const commits = Array.from({ length: GROUPS }, (_, index) => ({
    group: nameOf(index),
    topic: 'events',
    offsets: [index === 7777 ? 0 : 1 + (index % RECORDS), 0, 0],
  }));
  const share = (connection: number) => commits.filter((_, index) => index % CONNECTIONS === connection);
  await Promise.all(Array.from({ length: CONNECTIONS }, (_, connection) => commit(cluster, share(connection))));

  const rows = page.getByRole('table', { name: 'Groups' }).locator('tbody tr');
  await timed('first page in the browser', async () => {
    await page.goto('/#/groups');
    await expect(rows).toHaveCount(50);
  });
  await expect(page.locator('.pager')).toContainText('10,000');
  await timed('sorted by lag in the browser', async () => {
    await page.getByRole('button', { name: 'Lag', exact: true }).click();
    await expect(rows.first()).toContainText(nameOf(7777));
  });
  await timed('filtered in the browser', async () => {
    await page.getByRole('searchbox').fill('0999');
    await expect(rows).toHaveCount(11);
  });
  await expect(rows.first().getByRole('cell').last(), 'the time lag of one of the last groups').toHaveText(/\d+ s/);
  await page.close();

  for (const query of ['', 'search=0999', 'offset=9950', 'sort=lag&descending=true', 'topic=events']) {
    await timed(`GET /api/groups?${query}`, async () => {
      expect(await cluster.api(`/api/groups?${query}`)).toMatchObject({
        all: query.startsWith('search') ? 11 : GROUPS,
        notices: [],
      });
    });
  }
  await timed('GET /api/groups/NAME', async () => {
    expect(await cluster.api(`/api/groups/${nameOf(7777)}`)).toMatchObject({ lag: RECORDS });
  });
});
