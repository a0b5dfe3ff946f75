// Builds both published packages in dist/.packages: `concord`, and `concord-client`, which has only the library, its
// adapters, their types and a dependency on msgpack-lite. Also commits `concord-client` to the branch of that name, for
// git installs.
// `node .ci/packages.mjs <directory>` only writes the files of concord-client into that directory.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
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

/** Writes a tarball of each directory. npm lists every packed file, so its output is shown only if it fails. */
function pack(directories) {
  // `npm run --silent` would otherwise pass on its log level, and hide the reason of a failure.
  const args = ['pack', '--ignore-scripts', '--loglevel=notice', '--pack-destination', OUT, ...directories];
  const { status, error, stdout, stderr } = spawnSync('npm', args, { encoding: 'utf8', maxBuffer: Infinity });
  if (error) throw error;
  if (status !== 0) {
    process.stdout.write(stdout);
    process.stderr.write(stderr);
    process.exitCode = status ?? 1;
    return;
  }
  for (const name of readdirSync(OUT).filter((name) => name.endsWith('.tgz'))) {
    const path = join(OUT, name);
    console.log(`wrote ${path} (${Math.round(statSync(path).size / 1000).toLocaleString('en')} kB)`);
  }
}

const [directory] = process.argv.slice(2);
if (directory !== undefined) writeClient(directory);
else {
  const client = join(OUT, 'concord-client');
  rmSync(OUT, { recursive: true, force: true });
  writeClient(client);
  if (existsSync('.git')) commitTo('concord-client', client, 'Build the client package');
  pack(['.', `./${client}`]);
}
