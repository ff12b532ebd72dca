// Generates the files that are committed: the console's assets and the API's types. Both are deterministic.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

export const ROOT = fileURLToPath(new URL('..', import.meta.url));

const read = (...path) => readFile(join(ROOT, ...path), 'utf8');

/** Returns a comment with the licence of each bundled library. */
async function licences() {
  const { dependencies } = JSON.parse(await read('package.json'));
  const notices = Object.entries(dependencies).map(
    async ([name, version]) => `${name} ${version}\n\n${(await read('node_modules', name, 'LICENSE')).trim()}`,
  );
  const text = (await Promise.all(notices)).join('\n\n\n').replaceAll('\r', '');
  return `/*! The Ottla console (Apache-2.0), generated from console/ by \`npm run build\`. It includes:\n\n${text}\n*/`;
}

/** Returns the console's assets as a map from file name to text. */
export async function assets({ minify = true } = {}) {
  const { outputFiles } = await build({
    absWorkingDir: ROOT,
    entryPoints: { console: 'src/main.tsx' },
    outdir: 'out',
    bundle: true,
    write: false,
    minify,
    lineLimit: 500,
    format: 'esm',
    charset: 'utf8',
    target: ['chrome123', 'firefox125', 'safari17.5'],
    legalComments: 'none',
    logLevel: 'silent',
    banner: {
      js: await licences(),
      css: '/*! Generated from console/ by `npm run build`. Includes uPlot (MIT); console.js has its licence. */',
    },
  });
  const output = (name) => outputFiles.find((file) => file.path.endsWith(name)).text;
  return new Map([
    ['index.html', await read('src/index.html')],
    ['add-slash.js', await read('src/add-slash.js')],
    ['icon.svg', await read('src/icon.svg')],
    ['console.js', output('console.js')],
    ['console.css', output('console.css')],
  ]);
}

/** Returns the TypeScript declarations of the node's OpenAPI description. */
export async function schema() {
  const { default: generate, astToString } = await import('openapi-typescript');
  const description = JSON.parse(await read('../crates/internal/ops/openapi.json'));
  const types = astToString(await generate(description, { defaultNonNullable: false, silent: true }));
  return `// Generated from crates/internal/ops/openapi.json by \`npm run types\`. Do not edit.\n\n${types}`;
}
