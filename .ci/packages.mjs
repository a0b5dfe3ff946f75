// Builds both published packages in dist/.packages: `concord`, and `concord-client`, which has only the library, its
// types and a dependency on msgpack-lite. Also commits `concord-client` to the branch of that name, for git installs.
// `node .ci/packages.mjs <directory>` only writes the files of concord-client into that directory.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { transformSync } from 'esbuild';
import { commitTo } from './branch.mjs';
import { writeClientPages } from './client-pages.mjs';
import { findDeclarations } from './declarations.mjs';

const TYPES = 'dist/cjs/types/protocol';
const OUT = 'dist/.packages';

/**
 * Removes comments and indentation, to keep the package below 1 MB. Identifiers and short lines remain, because stack
 * traces show the identifiers, and Node.js prints the source line of an uncaught error.
 */
function compact(code) {
  // esbuild would drop the final list of exports as dead code, but Node.js reads it to resolve named imports.
  const exportList = code.lastIndexOf('0 && (module.exports');
  const options = { minifyWhitespace: true, lineLimit: 120, target: 'node20' };
  return transformSync(code.slice(0, exportList), options).code + code.slice(exportList);
}

/**
 * Writes the client package into a directory. It is one CommonJS module, which `import` and `require` both load:
 * a second copy as an ES module would double the size, and give a process two sets of signal handlers.
 */
function writeClient(directory) {
  const { version, license, engines, dependencies } = JSON.parse(readFileSync('package.json', 'utf8'));
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'index.js'), compact(readFileSync('dist/cjs/index.js', 'utf8')));
  for (const path of findDeclarations(`${TYPES}/client/index.d.ts`))
    cpSync(path, join(directory, 'types', relative(TYPES, path)));
  const types = './types/client/index.d.ts';
  const manifest = {
    name: 'concord-client',
    version,
    description:
      'Node.js client for Concord: distributed locks, job queues, a coherent cache and replicated file storage',
    license,
    type: 'commonjs',
    engines,
    main: './index.js',
    types,
    exports: { '.': { types, default: './index.js' }, './package.json': './package.json' },
    dependencies: { 'msgpack-lite': dependencies['msgpack-lite'] },
  };
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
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
