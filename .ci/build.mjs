// Builds dist/ without the tests: removes the output of deleted sources, compiles, and bundles each program. Both
// `npm ci` and `npm test` run this script, so it does nothing if no input has changed since the last build. Checking
// the types takes several times as long as compiling, and is left to `npm run lint`.
import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const SOURCE_DIRECTORIES = ['node', 'protocol', 'tui'];
const PROJECT = '.ci/tsconfig.build.json';
const BUILD_INFO = 'dist/.tsbuildinfo';
const BUILT = 'dist/.built';
/** The Node.js that ran the last build. The V8 code cache is valid only for that binary (see `code-cache.ts`). */
const BUILT_WITH = 'dist/.built-with';
const COMPILED = /\.(js|js\.map|d\.ts)$/;
const SOURCE = /\.tsx?$/;

/** The files that the last build bundled. Some have no source file of the same name. */
const bundled = new Set(existsSync(BUILT) ? JSON.parse(readFileSync(BUILT, 'utf8')) : []);

const modifiedAt = (path) => (existsSync(path) ? statSync(path).mtimeMs : 0);
const listFiles = (directory, pattern) =>
  existsSync(directory) ? readdirSync(directory, { recursive: true }).filter((path) => pattern.test(path)) : [];

/** Removes stale output. Returns true if there was any, or if a source file has no output. */
function prune(directory) {
  const sources = listFiles(directory, SOURCE);
  const names = new Set(sources.map((path) => path.replace(SOURCE, '')));
  // Otherwise the package would contain deleted modules.
  const stale = listFiles(join('dist', directory), COMPILED)
    .filter((path) => !names.has(path.replace(COMPILED, '')))
    .map((path) => join('dist', directory, path))
    .filter((path) => !bundled.has(path));
  for (const path of stale) rmSync(path);
  const missing = sources.filter((path) => !existsSync(join('dist', directory, path.replace(SOURCE, '.js'))));
  // The incremental compiler would not emit an unchanged file again.
  if (missing.some((path) => modifiedAt(join(directory, path)) < modifiedAt(BUILD_INFO)))
    rmSync(BUILD_INFO, { force: true });
  return stale.length > 0 || missing.length > 0;
}

const isOutdated = SOURCE_DIRECTORIES.map(prune).includes(true);
const builtAt = modifiedAt(BUILT);
const scripts = listFiles('.ci', /\.mjs$/).map((path) => join('.ci', path));
const sources = [
  ...SOURCE_DIRECTORIES.flatMap((directory) => listFiles(directory, SOURCE).map((path) => join(directory, path))),
  ...scripts,
  'package-lock.json',
  'tsconfig.json',
  PROJECT,
];
const runtime = `${process.version} ${process.platform} ${process.arch} ${statSync(process.execPath).size}`;
const isSameRuntime = existsSync(BUILT_WITH) && readFileSync(BUILT_WITH, 'utf8') === runtime;
if (!isOutdated && isSameRuntime && sources.every((path) => modifiedAt(path) < builtAt)) process.exit();

rmSync(BUILT, { force: true });
// If a build script has changed, a file that was a bundle may now have to be plain compiler output.
if (scripts.some((path) => modifiedAt(path) >= builtAt)) {
  for (const path of [...bundled, BUILD_INFO]) rmSync(path, { force: true });
  bundled.clear();
}
const { status } = spawnSync(process.execPath, ['node_modules/typescript/bin/tsc', '-p', PROJECT], {
  stdio: 'inherit',
});
if (status !== 0) process.exit(status ?? 1);
// The keepalive thread is started from source text. An application's bundler would transform the functions that the
// text is derived from, so the compiled module contains it as a literal.
const { buildThreadSource } = await import('../dist/protocol/client/keepalive/thread-program.js');
const programLines = JSON.stringify(buildThreadSource().split('\n'), null, 2);
writeFileSync(
  'dist/protocol/client/keepalive/thread-source.js',
  `export const THREAD_SOURCE = ${programLines}.join('\\n');\n`,
);
const { bundlePrograms } = await import('./bundle.mjs');
const outputs = await bundlePrograms();
await import('./commonjs.mjs');
await import('./declarations.mjs');
for (const path of bundled) if (!outputs.includes(path)) rmSync(path, { force: true });
for (const program of ['tui', 'node']) chmodSync(`dist/${program}/main.js`, 0o755);
writeFileSync(BUILT_WITH, runtime);
writeFileSync(BUILT, JSON.stringify(outputs));
