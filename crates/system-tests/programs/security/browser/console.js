// Alice at the console of `ottla dev --secure`, in Chromium; and a page of somebody else's, which she opens meanwhile.
//
//   node console.js CHROMIUM URL PASSWORD
const assert = require('assert');
const events = require('events');
const http = require('http');
const { chromium } = require('playwright-core');

const [executablePath, url, password] = process.argv.slice(2);

async function logIn(page, secret) {
  await page.getByLabel('user').fill('alice');
  await page.getByLabel('password').fill(secret);
  const answered = page.waitForResponse(`${url}/login`);
  await page.getByRole('button', { name: 'log in' }).click();
  return (await answered).status();
}

/** Another port of the same host: to cookies that is the same site, so the browser sends them along. */
async function fromElsewhere(visit) {
  const server = http.createServer((_, answer) => answer.setHeader('content-type', 'text/html').end(`<iframe src="${url}/"></iframe>`));
  await events.once(server.listen(0, '127.0.0.1'), 'listening');
  const page = await visit.newPage();
  await page.goto(`http://localhost:${server.address().port}/`);
  assert.equal(await page.frames()[1].getByRole('link', { name: 'Ottla' }).count(), 0, 'the console is shown in a frame');
  const tried = (path, how) =>
    page.evaluate(([to, how]) => fetch(to, { credentials: 'include', ...how }).then((answer) => answer.text(), () => 'refused'), [url + path, how]);
  assert.equal(await tried('/api/topics', {}), 'refused');
  assert.equal(await tried('/logout', { method: 'POST', headers: { 'x-ottla-console': '1' } }), 'refused');
  await tried('/logout', { method: 'POST', mode: 'no-cors' });
  await page.close();
  server.close();
}

async function main(browser) {
  // Its authority is none that the browser knows.
  const visit = await browser.newContext({ ignoreHTTPSErrors: true });
  const page = await visit.newPage();
  const complaints = [];
  page.on('pageerror', (error) => complaints.push(error.message));
  page.on('console', (line) => line.text().includes('Content Security Policy') && complaints.push(line.text()));
  const topic = page.getByRole('link', { name: 'greetings' });

  await page.goto(`${url}/#/topics`);
  assert.equal(await logIn(page, 'guess'), 401);
  assert.deepEqual(await visit.cookies(), []);
  assert.equal(await logIn(page, password), 204);
  await topic.waitFor();
  assert.ok(!(await page.content()).includes('payroll'), "she sees a topic of somebody else's");
  const kept = (await visit.cookies()).map(({ httpOnly, sameSite, secure }) => ({ httpOnly, sameSite, secure }));
  assert.deepEqual(kept, [{ httpOnly: true, sameSite: 'Strict', secure: url.startsWith('https') }]);
  assert.equal(await page.evaluate(() => document.cookie + localStorage.length + sessionStorage.length), '00');

  await fromElsewhere(visit);
  await page.reload();
  await topic.waitFor();

  await page.getByRole('button', { name: 'log out' }).click();
  await page.getByLabel('password').waitFor();
  assert.equal(await topic.count(), 0);
  assert.deepEqual(complaints, []);
}

chromium.launch({ executablePath }).then((browser) => main(browser).finally(() => browser.close())).catch((error) => {
  console.error(error);
  process.exit(1);
});
