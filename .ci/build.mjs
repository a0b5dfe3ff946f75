// Builds dist/: clears what is left of files that are gone, compiles, and makes one file of each program. Nothing is done when nothing has changed
// since the last time: `npm ci` builds, and so does `npm test`.
import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOMS = ['node', 'protocol', 'test', 'tui'];
const COMPILER_RUN = 'dist/.tsbuildinfo';
const BUILT = 'dist/.built';
/** The Node.js that ran the last build. The V8 code cache is valid only for that one (node/compiled.ts). */
const BUILT_WITH = 'dist/.built-with';
const COMPILED = /\.(js|js\.map|d\.ts)$/;
const SOURCE = /\.tsx?$/;

/** What the last build has bundled has no sources of its own. */
const bundled = new Set(existsSync(BUILT) ? JSON.parse(readFileSync(BUILT, 'utf8')) : []);

const changedAt = (path) => (existsSync(path) ? statSync(path).mtimeMs : 0);
const list = (folder, ending) =>
  existsSync(folder) ? readdirSync(folder, { recursive: true }).filter((path) => ending.test(path)) : [];

/** True when there was something to clear, or to compile that the compiler takes for done. */
function prune(room) {
  const sources = list(room, SOURCE);
  const names = new Set(sources.map((path) => path.replace(SOURCE, '')));
  // mocha would run old tests.
  const old = list(join('dist', room), COMPILED)
    .filter((path) => !names.has(path.replace(COMPILED, '')))
    .map((path) => join('dist', room, path))
    .filter((path) => !bundled.has(path));
  for (const path of old) rmSync(path);
  const missing = sources.filter((path) => !existsSync(join('dist', room, path.replace(SOURCE, '.js'))));
  if (missing.some((path) => changedAt(join(room, path)) < changedAt(COMPILER_RUN))) rmSync(COMPILER_RUN, { force: true });
  return old.length > 0 || missing.length > 0;
}

const isPruned = ROOMS.map(prune).includes(true);
const since = changedAt(BUILT);
const scripts = list('.ci', /\.mjs$/).map((path) => join('.ci', path));
const sources = [
  ...ROOMS.flatMap((room) => list(room, SOURCE).map((path) => join(room, path))),
  ...scripts,
  'package-lock.json',
  'tsconfig.json',
];
const runtime = `${process.version} ${process.platform} ${process.arch} ${statSync(process.execPath).size}`;
const isSameRuntime = existsSync(BUILT_WITH) && readFileSync(BUILT_WITH, 'utf8') === runtime;
if (!isPruned && isSameRuntime && sources.every((path) => changedAt(path) < since)) process.exit();

rmSync(BUILT, { force: true });
// What was bundled may be the compiler's again.
if (scripts.some((path) => changedAt(path) >= since)) {
  for (const path of [...bundled, COMPILER_RUN]) rmSync(path, { force: true });
  bundled.clear();
}
const { status } = spawnSync(process.execPath, ['node_modules/typescript/bin/tsc', '-p', '.'], { stdio: 'inherit' });
if (status !== 0) process.exit(status ?? 1);
// The thread beside a program is brought there as text. A bundler would change what functions look like, so the module has that text itself.
const { programOfThread } = await import('../dist/protocol/client/session/deputy/in-thread.js');
const programLines = JSON.stringify(programOfThread().split('\n'), null, 2);
writeFileSync('dist/protocol/client/session/deputy/text.js', `export const PROGRAM = ${programLines}.join('\\n');\n`);
const { written } = await import('./bundle.mjs');
await import('./commonjs.mjs');
for (const path of bundled) if (!written.includes(path)) rmSync(path, { force: true });
for (const program of ['tui', 'node']) chmodSync(`dist/${program}/main.js`, 0o755);
writeFileSync(BUILT_WITH, runtime);
writeFileSync(BUILT, JSON.stringify(written));
