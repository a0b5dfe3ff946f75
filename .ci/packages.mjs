// Builds both published packages in dist/.packages: `concord`, and `concord-client`, which has only the library, its
// adapters, their types and a dependency on msgpack-lite. Also commits `concord-client` to the branch of that name, for
// git installs.
// `node .ci/packages.mjs <directory>` only writes the files of concord-client into that directory.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ADAPTERS, toSubpath } from './adapters.mjs';
import { commitTo } from './branch.mjs';
import { writeClientPages } from './client-pages.mjs';

const OUT = 'dist/.packages';

/**
 * Writes the client package into a directory. The library is one CommonJS module, which `import` and `require` both load:
 * a second copy as an ES module would double the size, and give a process two sets of signal handlers.
 */
function writeClient(directory) {
  const { version, license, engines, dependencies, peerDependenciesMeta } = JSON.parse(
    readFileSync('package.json', 'utf8'),
  );
  for (const path of ['index.js', 'adapters'])
    cpSync(join('dist/cjs', path), join(directory, path), { recursive: true });
  cpSync('dist/cjs/types/protocol', join(directory, 'types'), { recursive: true });
  const exportOf = (name) => ({ types: `./types/client/${name}.d.ts`, default: `./${name}.js` });
  const adapters = ADAPTERS.map((name) => [toSubpath(name), exportOf(`adapters/${name}`)]);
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
    // Without `peerDependencies`, npm resolves nothing for these libraries, and pnpm still links them.
    peerDependenciesMeta,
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
