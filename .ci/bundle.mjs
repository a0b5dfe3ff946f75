/**
 * Bundles each program into one file that replaces its main module in dist/, because a bundle loads several times
 * faster than hundreds of modules. Code that a program imports lazily (a screen, batch files) goes into separate files
 * in the same directory. The node's bundle is a script, so that it can use the V8 code cache
 * (node/process/runtime/code-cache.ts). All other modules remain as the compiler wrote them, for the library and the
 * tests.
 *
 * Of node/ and tui/, the package ships only the bundles and the node's launcher (`files` in package.json). A package
 * that only the bundles contain is therefore in `devDependencies`, and users do not install it.
 */
import { spawnSync } from 'node:child_process';
import { cp, readdir, readFile } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';
import { writeNoticesAndSbom } from './notices.mjs';

const LOAD_GENERATOR = 'tui/tools/bench/load/load-main.ts';
const PROGRAMS = [
  'tui/main.ts',
  'tui/supervisor/supervisor-main.ts',
  LOAD_GENERATOR,
  'tui/tools/with-lock/watchdog-main.ts',
  'node/storage/store-worker.ts',
  'node/storage/store-probe.ts',
];

const TESTING = 'tui/testing.ts';
const SWAGGER_UI = 'dist/tui/gateway/swagger-ui';

const NODE = {
  program: 'node/program.ts',
  bundle: 'dist/node/program.bundle.js',
  options: ['--initial-old-space-size=64'],
};

/** Not bundled: blessed loads its own files by name, and Ink's developer tools are not installed. */
const EXTERNAL = ['blessed', './devtools.js'];

/** Defines `require` for bundled CommonJS packages. */
const REQUIRE =
  "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);";

/** Replacements for packages that are imported but never used. */
const STUBS = {
  // lmdb needs msgpackr only to encode objects, and Concord stores only bytes.
  msgpackr: 'export const Encoder = null;',
  // @fastify/static needs glob only without wildcard routes.
  glob: 'export const glob = null;',
};

const WITHOUT_UNUSED = {
  name: 'without unused packages',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: new RegExp(`^(${Object.keys(STUBS).join('|')})$`) }, ({ path }) => ({
      path,
      namespace: 'stub',
    }));
    onLoad({ filter: /.*/, namespace: 'stub' }, ({ path }) => ({ contents: STUBS[path] }));
  },
};

/**
 * blessed-contrib draws with the drawille packages. An ES module forbids their octal escapes, and outside node_modules
 * their `new Buffer()` prints a deprecation warning over the dashboard.
 */
const STRICT_DRAWILLE = {
  name: 'strict drawille',
  setup({ onLoad }) {
    onLoad({ filter: /\/node_modules\/drawille-[\w-]+\/index\.js$/ }, async ({ path }) => {
      const source = await readFile(path, 'utf8');
      return { contents: source.replaceAll('\\033', '\\x1b').replaceAll('new Buffer(', 'Buffer.alloc(') };
    });
  },
};

/** Makes a program import the library's modules, so that neither a process nor the package has a second copy. */
const sharedLibrary = (program) => ({
  name: 'shared library',
  setup({ onResolve }) {
    onResolve({ filter: /^(\.\.\/)+protocol\// }, ({ path, resolveDir }) => ({
      path: relative(dirname(program), join(resolveDir, path)),
      external: true,
    }));
  },
});

const THREAD_SOURCE = 'protocol/client/keepalive/thread-source';

/** Bundles the keepalive thread's text as build.mjs generated it, instead of the module's source. */
const GENERATED_TEXT = {
  name: 'generated text',
  setup({ onLoad }) {
    onLoad({ filter: new RegExp(`/${THREAD_SOURCE}\\.ts$`) }, async () => {
      return { contents: await readFile(`dist/${THREAD_SOURCE}.js`, 'utf8') };
    });
  },
};

const { build } = await import('esbuild').catch((error) => {
  if (error.code !== 'ERR_MODULE_NOT_FOUND') throw error;
  process.stderr.write('esbuild is not installed, so programs are not bundled and start slowly. Run `npm ci`.\n');
  process.exit();
});

/** The paths of all modules that were bundled. */
const inputs = [];

/** Returns the paths of all files written, including the chunks that programs share. */
export async function bundlePrograms() {
  const outputs = (await Promise.all([...PROGRAMS.map(bundleProgram), bundleNode(), bundleTesting()])).flat();
  if (!inputs.includes(`${THREAD_SOURCE}.ts`))
    throw new Error(`no program imports ${THREAD_SOURCE}.ts: update its path here and in .ci/build.mjs`);
  writeNoticesAndSbom(inputs);
  await cp('node_modules/@fastify/swagger-ui/static', SWAGGER_UI, {
    recursive: true,
    filter: (path) => /(static|\.css|\.png|-(bundle|preset)\.js)$/.test(path),
  });

  // A failure does not stop the build: without a complete code cache, a node only starts more slowly.
  const warmUp = spawnSync(process.execPath, [...NODE.options, '.ci/keep-compiled.mjs', resolve(NODE.bundle)], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  if (warmUp.status !== 0)
    process.stderr.write(`.ci/keep-compiled.mjs failed, so nodes start more slowly.\n${warmUp.stderr ?? ''}`);
  return [...outputs, ...(await readdir(SWAGGER_UI)).map((name) => join(SWAGGER_UI, name))];
}

export async function bundleProgram(program) {
  return bundle(program, {
    outdir: join('dist', dirname(program)),
    splitting: true,
    chunkNames: '[name]-[hash].chunk',
    format: 'esm',
    banner: { js: `${await readShellLine(program)}${REQUIRE}` },
    plugins: [
      program === LOAD_GENERATOR ? sharedLibrary(program) : GENERATED_TEXT,
      moduleUrls(program, 'import.meta'),
      WITHOUT_UNUSED,
      STRICT_DRAWILLE,
    ],
  });
}

/** The bundle evaluates to the function that node/process/runtime/code-cache.ts calls. */
function bundleNode() {
  return bundle(NODE.program, {
    outfile: NODE.bundle,
    format: 'iife',
    banner: { js: '(function (require, here) {' },
    footer: { js: '})' },
    plugins: [GENERATED_TEXT, moduleUrls(NODE.program, 'here'), WITHOUT_UNUSED],
  });
}

/** `concord/testing` runs in the application's process, so it is not minified, like the library. */
async function bundleTesting() {
  const { dependencies } = JSON.parse(await readFile('package.json', 'utf8'));
  return bundle(TESTING, {
    outdir: join('dist', dirname(TESTING)),
    format: 'esm',
    external: Object.keys(dependencies),
    minifyWhitespace: false,
    minifySyntax: false,
    lineLimit: 0,
    plugins: [sharedLibrary(TESTING), moduleUrls(TESTING, 'import.meta')],
  });
}

/** Returns the paths of the files written. */
async function bundle(program, options) {
  const { metafile } = await build({
    entryPoints: [program],
    bundle: true,
    platform: 'node',
    target: 'node26',
    external: EXTERNAL,
    // Omits React's development code. Without a bundle, tui/screen/env.ts has the same effect.
    define: { 'process.env.NODE_ENV': '"production"' },
    logOverride: { 'assign-to-define': 'silent' },
    sourcemap: 'linked',
    sourcesContent: false,
    legalComments: 'none',
    // Every start parses the whole bundle. Identifiers are not minified, so that stack traces stay readable.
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

/** Returns the shell command on a program's second line, if any. It must also be the second line of the bundle. */
async function readShellLine(program) {
  const [, second = ''] = (await readFile(program, 'utf8')).split('\n');
  return second.startsWith('//bin/sh') ? `${second}\n` : '';
}

/**
 * Rewrites `import.meta.url` to each module's unbundled location, so that the module finds its adjacent files and lmdb
 * finds its binary. `importMeta` is the expression for `import.meta` in the bundle.
 */
function moduleUrls(program, importMeta) {
  const directory = resolve(dirname(program));
  const urlOf = (path) =>
    path.includes('/node_modules/')
      ? `${importMeta}.resolve('lmdb')`
      : `new URL(${JSON.stringify(relative(directory, path))}, ${importMeta}.url).href`;
  return {
    name: 'module URLs',
    setup({ onLoad }) {
      onLoad({ filter: /\/node_modules\/lmdb\/.*\.js$|\.ts$/ }, async ({ path }) => {
        const source = await readFile(path, 'utf8');
        return { contents: source.replaceAll('import.meta.url', () => urlOf(path)), loader: 'default' };
      });
    },
  };
}
