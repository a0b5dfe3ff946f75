// Builds dist/test, after build.mjs has built the programs. Does nothing if no input has changed since the last build.
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { bundleProgram } from './bundle.mjs';

const OUT = 'dist/test';
const BUILT_FROM = join(OUT, '.built-from');
const BUNDLED = [
  // Tests start this program many times.
  'test/support/tui/fixture-screen.ts',
  // Tests must draw with the bundled chart, which STRICT_DRAWILLE in bundle.mjs changes.
  'test/support/tui/fixture-dashboard.ts',
];

const sources = readdirSync('test', { recursive: true })
  .filter((path) => /\.tsx?$/.test(path))
  .map((path) => join('test', path));
const inputs = ['dist/.built', ...sources].map((path) => `${path} ${statSync(path).mtimeMs}\n`).join('');
if (existsSync(BUILT_FROM) && readFileSync(BUILT_FROM, 'utf8') === inputs) process.exit();

// Otherwise mocha would run deleted tests.
rmSync(OUT, { recursive: true, force: true });
await Promise.all([
  build({
    entryPoints: sources.filter((path) => !BUNDLED.includes(path)),
    outdir: OUT,
    outbase: 'test',
    platform: 'node',
    target: 'node26',
    sourcemap: true,
    sourcesContent: false,
    logLevel: 'warning',
  }),
  ...BUNDLED.map(bundleProgram),
]);
writeFileSync(BUILT_FROM, inputs);
