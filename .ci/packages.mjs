// Makes both packages as they are published, in dist/.packages: `concord`, and `concord-client` with the library alone, its types and msgpack-lite.
// That one is on the branch `concord-client` too, to be installed from the repository.
// `node .ci/packages.mjs folder` writes only the files of concord-client, into that folder.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { commitTo } from './branch.mjs';
import { writeClientPages } from './client-pages.mjs';
import { declarationsOf } from './declarations.mjs';

const TYPES = 'dist/cjs/types/protocol';
const OUT = 'dist/.packages';
/** A doc comment on lines of its own. Those in the bundle are a tenth of its size, and editors read the types instead. */
const DOC_COMMENT = /^ *\/\*\*(?:(?!\*\/).)*\*\/\n/gms;

/**
 * Writes the package of the library into a folder. It is one CommonJS module, which `import` and `require` both load:
 * a second copy as an ES module would double the size, and give a process two sets of signal handlers.
 */
function writeClient(folder) {
  const { version, license, engines, dependencies } = JSON.parse(readFileSync('package.json', 'utf8'));
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'index.js'), readFileSync('dist/cjs/index.js', 'utf8').replace(DOC_COMMENT, ''));
  for (const path of declarationsOf(`${TYPES}/client/index.d.ts`))
    cpSync(path, join(folder, 'types', relative(TYPES, path)));
  const types = './types/client/index.d.ts';
  const about = {
    name: 'concord-client',
    version,
    description: 'Node.js client for Concord: distributed locks, job queues, a coherent cache and replicated file storage',
    license,
    type: 'commonjs',
    engines,
    main: './index.js',
    types,
    exports: { '.': { types, default: './index.js' }, './package.json': './package.json' },
    dependencies: { 'msgpack-lite': dependencies['msgpack-lite'] },
  };
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(about, null, 2)}\n`);
  cpSync('LICENSE', join(folder, 'LICENSE'));
  writeClientPages(folder);
}

const [folder] = process.argv.slice(2);
if (folder !== undefined) writeClient(folder);
else {
  const client = join(OUT, 'concord-client');
  rmSync(OUT, { recursive: true, force: true });
  writeClient(client);
  if (existsSync('.git')) commitTo('concord-client', client, 'Build the package of the library');
  const words = ['pack', '--ignore-scripts', '--pack-destination', OUT, '.', `./${client}`];
  process.exitCode = spawnSync('npm', words, { stdio: 'inherit' }).status ?? 1;
}
