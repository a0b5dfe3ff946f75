// Builds both published packages in dist/.packages: `concord`, and `concord-client`, which has only the library, its
// adapters, their types and a dependency on msgpack-lite. Also commits `concord-client` to the branch of that name, for
// git installs.
// `node .ci/packages.mjs <directory>` only writes the files of concord-client into that directory.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { ADAPTER_MODULES, ADAPTERS } from './adapters.mjs';
import { commitTo } from './branch.mjs';
import { writeClientPages } from './client-pages.mjs';
import { pruneDeclarations } from './declarations.mjs';
import { minify } from './minify.mjs';

const TYPES = 'dist/cjs/types/protocol';
const OUT = 'dist/.packages';

/** Removes indentation, and the default type argument of `Buffer`, which the compiler writes out in inferred types. */
function compactDeclarations(text) {
  return text.replace(/^ +/gm, '').replaceAll('Buffer<ArrayBufferLike>', 'Buffer');
}

/**
 * Writes the client package into a directory. The library is one CommonJS module, which `import` and `require` both load:
 * a second copy as an ES module would double the size, and give a process two sets of signal handlers.
 */
function writeClient(directory) {
  const { version, license, engines, dependencies, peerDependencies, peerDependenciesMeta } = JSON.parse(
    readFileSync('package.json', 'utf8'),
  );
  const write = (path, text) => {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  };
  for (const name of ['index', ...ADAPTER_MODULES.map((module) => `adapters/${module}`)])
    write(`${name}.js`, minify(readFileSync(`dist/cjs/${name}.js`, 'utf8')));
  const entries = ['index', ...ADAPTERS.map((name) => `adapters/${name}`)];
  for (const [path, text] of pruneDeclarations(entries.map((name) => `${TYPES}/client/${name}.d.ts`)))
    write(join('types', relative(TYPES, path)), compactDeclarations(text));
  const exportOf = (name) => ({ types: `./types/client/${name}.d.ts`, default: `./${name}.js` });
  const adapters = ADAPTERS.map((name) => [name, exportOf(`adapters/${name}`)]);
  const manifest = {
    name: 'concord-client',
    version,
    description:
      'Node.js client for Concord: distributed locks, job queues, a coherent cache and replicated file storage',
    license,
    type: 'commonjs',
    engines,
    main: './index.js',
    types: exportOf('index').types,
    // TypeScript 5 ignores `exports` with `--module commonjs`.
    typesVersions: { '*': Object.fromEntries(adapters.map(([name, { types }]) => [name, [types]])) },
    exports: {
      '.': exportOf('index'),
      ...Object.fromEntries(adapters.map(([name, files]) => [`./${name}`, files])),
      './package.json': './package.json',
    },
    dependencies: { 'msgpack-lite': dependencies['msgpack-lite'] },
    peerDependencies,
    peerDependenciesMeta,
  };
  write('package.json', `${JSON.stringify(manifest, null, 2)}\n`);
  cpSync('LICENSE', join(directory, 'LICENSE'));
  writeClientPages(directory);
}

const [directory] = process.argv.slice(2);
if (directory !== undefined) writeClient(directory);
else {
  const client = join(OUT, 'concord-client');
  rmSync(OUT, { recursive: true, force: true });
  writeClient(client);
  if (existsSync('.git')) commitTo('concord-client', client, 'Build the client package');
  const args = ['pack', '--ignore-scripts', '--pack-destination', OUT, '.', `./${client}`];
  process.exitCode = spawnSync('npm', args, { stdio: 'inherit' }).status ?? 1;
}
