// Writes or checks the generated files: node scripts/cli.js types | build [--out DIR] | fresh
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { parseArgs } from 'node:util';
import { assets, ROOT, schema } from './generate.js';

const PAGE = join(ROOT, '../crates/internal/ops/src/page');
const SCHEMA = join(ROOT, 'src/api/schema.d.ts');

const { values, positionals } = parseArgs({ options: { out: { type: 'string' } }, allowPositionals: true });

async function expectFresh(file, text, command) {
  if ((await readFile(file, 'utf8').catch(() => null)) === text) return;
  console.error(`${relative(join(ROOT, '..'), file)} is out of date: run \`${command}\` in console/ and commit it`);
  process.exitCode = 1;
}

switch (positionals[0]) {
  case 'types':
    await writeFile(SCHEMA, await schema());
    break;
  case 'build': {
    const out = values.out ?? PAGE;
    await mkdir(out, { recursive: true });
    for (const [name, text] of await assets()) await writeFile(join(out, name), text);
    break;
  }
  case 'fresh':
    await expectFresh(SCHEMA, await schema(), 'npm run types');
    for (const [name, text] of await assets()) await expectFresh(join(PAGE, name), text, 'npm run build');
    break;
  default:
    console.error('usage: node scripts/cli.js types | build [--out DIR] | fresh');
    process.exitCode = 2;
}
