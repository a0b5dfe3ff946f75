/**
 * Makes one file of each program, in the place of its main module in dist/: a process starts in a fraction of the time that hundreds of
 * modules take. What a program imports only when it needs it (a screen, a batch) gets files of its own beside it. That of a node is a script,
 * of which V8 keeps what it has compiled (node/compiled.ts). The other modules stay as the compiler wrote them, for the library and the tests.
 */
import { spawnSync } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';
import { noticesOf } from './notices.mjs';

const PROGRAMS = [
  'tui/main.ts',
  'tui/cluster/keeper-main.ts',
  'tui/bench/load-main.ts',
  'node/storage/store-worker.ts',
  'node/storage/store-probe.ts',
  // Tests start it again and again.
  'test/terminal/fixture-screen.ts',
];

const NODE = { program: 'node/program.ts', bundle: 'dist/node/program.bundle.js', options: ['--initial-old-space-size=64'] };

/** Stay in node_modules: they load files of theirs by name. Ink's tools for developers are not installed. */
const OUTSIDE = ['blessed', 'blessed-contrib', './devtools.js'];

/** Packages made for `require` find it here. */
const REQUIRE =
  "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);";

/** With it lmdb packs objects. Ours are bytes. */
const WITHOUT_MSGPACKR = {
  name: 'without msgpackr',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^msgpackr$/ }, ({ path }) => ({ path, namespace: 'left out' }));
    onLoad({ filter: /.*/, namespace: 'left out' }, () => ({ contents: 'export const Encoder = null;' }));
  },
};

/** What the build has made of a module, and not its source. */
const AS_BUILT = {
  name: 'as built',
  setup({ onLoad }) {
    onLoad({ filter: /\/client\/session\/deputy\/text\.ts$/ }, async () => {
      return { contents: await readFile('dist/protocol/client/session/deputy/text.js', 'utf8') };
    });
  },
};

const { build } = await import('esbuild').catch((error) => {
  if (error.code !== 'ERR_MODULE_NOT_FOUND') throw error;
  process.stderr.write('esbuild is not installed (`npm ci` does it): programs load module by module, and start slowly.\n');
  process.exit();
});

/** The paths of all modules that were bundled. */
const inputs = [];

/** The files that were written: besides the programs those that they share. */
export const written = (await Promise.all([...PROGRAMS.map(bundle), bundleNode()])).flat();
await writeFile('dist/THIRD-PARTY-NOTICES.txt', noticesOf(inputs));

// No message: without it a node starts a little later.
spawnSync(process.execPath, [...NODE.options, '.ci/keep-compiled.mjs', resolve(NODE.bundle)], { stdio: 'ignore' });

async function bundle(program) {
  return bundled(program, {
    outdir: join('dist', dirname(program)),
    splitting: true,
    format: 'esm',
    banner: { js: `${await shellLine(program)}${REQUIRE}` },
    plugins: [AS_BUILT, ownAddresses(program, 'import.meta'), WITHOUT_MSGPACKR],
  });
}

/** A function, as node/compiled.ts calls it. */
function bundleNode() {
  return bundled(NODE.program, {
    outfile: NODE.bundle,
    format: 'iife',
    banner: { js: '(function (require, here) {' },
    footer: { js: '})' },
    plugins: [AS_BUILT, ownAddresses(NODE.program, 'here'), WITHOUT_MSGPACKR],
  });
}

/** Gives the files that were written. */
async function bundled(program, options) {
  const { metafile } = await build({
    entryPoints: [program],
    bundle: true,
    platform: 'node',
    target: 'node20',
    external: OUTSIDE,
    // Leaves out what React has for its own developers. Unbundled, tui/env.ts does the same.
    define: { 'process.env.NODE_ENV': '"production"' },
    logOverride: { 'assign-to-define': 'silent' },
    sourcemap: 'linked',
    sourcesContent: false,
    legalComments: 'none',
    // Every start reads and compiles all of it. Names stay, so that a stack can be read.
    minifyWhitespace: true,
    minifySyntax: true,
    lineLimit: 160,
    logLevel: 'warning',
    metafile: true,
    ...options,
  });
  inputs.push(...Object.keys(metafile.inputs));
  return Object.keys(metafile.outputs);
}

/** The second line of a program that a shell starts: it has to stay there. */
async function shellLine(program) {
  const [, second = ''] = (await readFile(program, 'utf8')).split('\n');
  return second.startsWith('//bin/sh') ? `${second}\n` : '';
}

/** Lets a module find the files beside it from where it was bundled to, and lmdb its binary. `here`: what the bundle calls `import.meta`. */
function ownAddresses(program, here) {
  const folder = resolve(dirname(program));
  const addressOf = (path) =>
    path.includes('/node_modules/')
      ? `${here}.resolve('lmdb')`
      : `new URL(${JSON.stringify(relative(folder, path))}, ${here}.url).href`;
  return {
    name: 'own addresses',
    setup({ onLoad }) {
      onLoad({ filter: /\/node_modules\/lmdb\/.*\.js$|\.ts$/ }, async ({ path }) => {
        const source = await readFile(path, 'utf8');
        return { contents: source.replaceAll('import.meta.url', () => addressOf(path)), loader: 'default' };
      });
    },
  };
}
