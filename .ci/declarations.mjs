// Copies the declarations that the package's exports reach. The package ships only these: the compiler also writes one
// for each internal module, which no program can import.
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { ADAPTERS } from './adapters.mjs';

const ENTRIES = ['protocol/client/index', 'tui/testing', ...ADAPTERS.map((name) => `protocol/client/adapters/${name}`)];
/** TypeScript takes a declaration's module format from the nearest package.json, so each format needs its own copy. */
const DIRECTORIES = ['dist/types', 'dist/cjs/types'];
const RELATIVE_IMPORT = /(?:from|import)\s*\(?\s*['"](\.[^'"]+)\.js['"]/g;

const reached = new Set(ENTRIES.map((entry) => `dist/${entry}.d.ts`));
for (const file of reached)
  for (const [, path] of readFileSync(file, 'utf8').matchAll(RELATIVE_IMPORT))
    reached.add(join(dirname(file), `${path}.d.ts`));

for (const directory of DIRECTORIES) {
  rmSync(directory, { recursive: true, force: true });
  for (const file of reached) cpSync(file, join(directory, relative('dist', file)));
}
