/** Tests both packages next to other versions of the libraries that their adapters support. */
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { build } from 'esbuild';
import { projectRoot } from '../mutations/project-files.js';

const ROOT = projectRoot();
const PACKAGES = ['concord', 'concord-client'];
const ADAPTER_BY_LIBRARY = {
  bullmq: 'bullmq',
  '@bull-board/api': 'bull-board',
  'express-session': 'express-session',
  keyv: 'keyv',
  'express-rate-limit': 'express-rate-limit',
};
type Library = keyof typeof ADAPTER_BY_LIBRARY;
const LIBRARIES = Object.keys(ADAPTER_BY_LIBRARY) as Library[];
/** As in pnpm's layout, the packages and their peers are outside the application's own node_modules. */
const STORE = 'store/node_modules';

const optionalPeer = (name: string, range: string) => ({
  peerDependencies: { [name]: range },
  peerDependenciesMeta: { [name]: { optional: true } },
});
/** The latest versions in the mock registry, with peers that the real libraries have. */
const LATEST = [
  { name: 'bullmq', version: '6.9.14', ...optionalPeer('redis', '>=5.0.0') },
  { name: '@bull-board/api', version: '9.16.0', ...optionalPeer('bullmq', '^5.56.0 || ^6.0.0') },
  { name: 'express-session', version: '1.19.0' },
  { name: 'keyv', version: '6.3.0' },
  { name: 'express-rate-limit', version: '8.7.6' },
  { name: 'redis', version: '5.0.0' },
];
const PROJECTS: Record<string, Record<string, string>> = {
  'older libraries': { bullmq: '5.80.0', '@bull-board/api': '6.14.0', 'express-session': '1.16.0', keyv: '4.5.4' },
  prereleases: { bullmq: '7.0.0-beta.1', '@bull-board/api': '9.11.0-rc.0' },
  'a BullMQ that the latest Bull Board rejects': { bullmq: '5.1.0' },
  'a Redis client that the latest BullMQ rejects': { redis: '4.7.0' },
};

describe('the optional peers of both packages', function () {
  this.timeout(120_000);
  let directory = '';

  before(() => {
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord-peers-')));
    execFileSync(process.execPath, ['.ci/packages.mjs', join(directory, STORE, 'concord-client')], { cwd: ROOT });
    for (const path of ['package.json', 'dist/cjs', 'dist/protocol', 'dist/types'])
      cpSync(join(ROOT, path), join(directory, STORE, 'concord', path), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules/msgpack-lite'), join(directory, STORE, 'msgpack-lite'));
    mkdirSync(join(directory, 'node_modules'));
    for (const name of PACKAGES) symlinkSync(join(directory, STORE, name), join(directory, 'node_modules', name));
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  const readManifest = (name: string) => JSON.parse(readFileSync(join(directory, STORE, name, 'package.json'), 'utf8'));

  function writeFile(path: string, text: string): string {
    const file = join(directory, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
    return file;
  }

  it('include every adapted library, so that pnpm links the copy of the application', () => {
    for (const name of PACKAGES)
      for (const library of LIBRARIES)
        expect(readManifest(name).peerDependenciesMeta[library], library).to.deep.equal({ optional: true });
  });

  describe('npm install', () => {
    let registry: Server;
    let url = '';

    before(async () => {
      const manifests = [
        ...PACKAGES.map((name) => ({ ...readManifest(name), dependencies: {} })),
        ...LATEST,
        ...Object.values(PROJECTS)
          .flatMap(Object.entries)
          .map(([name, version]) => ({ name, version })),
      ];
      registry = createServer((request, response) => {
        const name = decodeURIComponent(request.url?.slice(1) ?? '');
        const versions = manifests
          .filter((manifest) => manifest.name === name)
          .map((manifest) => [manifest.version, { ...manifest, dist: { tarball: `${url}/unused.tgz` } }]);
        response.end(JSON.stringify({ name, 'dist-tags': {}, versions: Object.fromEntries(versions) }));
      }).listen(0, '127.0.0.1');
      await once(registry, 'listening');
      url = `http://127.0.0.1:${(registry.address() as AddressInfo).port}`;
    });
    after(() => void registry?.close());

    for (const [index, [title, existing]] of Object.entries(PROJECTS).entries())
      it(`adds only the two packages to a project with ${title}`, async () => {
        const dependencies = { ...existing, concord: '*', 'concord-client': '*' };
        const cwd = dirname(writeFile(`project-${index}/package.json`, JSON.stringify({ dependencies })));
        const flags = ['--package-lock-only', '--strict-peer-deps', '--no-audit', '--no-update-notifier'];
        const local = [`--registry=${url}`, '--noproxy=127.0.0.1', `--cache=${join(cwd, 'cache')}`];
        await promisify(execFile)('npm', ['install', ...flags, ...local], { cwd });
        const { packages } = JSON.parse(readFileSync(join(cwd, 'package-lock.json'), 'utf8'));
        expect(packages).to.have.all.keys('', ...Object.keys(dependencies).map((name) => `node_modules/${name}`));
      });
  });

  describe('the version check of an adapter', () => {
    afterEach(() => {
      for (const library of LIBRARIES) rmSync(join(directory, STORE, library), { recursive: true, force: true });
    });

    /** The stub has only the base classes of the adapters, and does not export its package.json. */
    function installStub(library: Library, version: string, overrides = {}): void {
      const exports = { '.': './index.js', './dist/queueAdapters/base.js': './index.js' };
      writeFile(`${STORE}/${library}/package.json`, JSON.stringify({ name: library, version, exports, ...overrides }));
      writeFile(`${STORE}/${library}/index.js`, 'exports.Store = class {}; exports.BaseAdapter = class {};');
    }

    function run(file: string): { status: number | null; stderr: string } {
      const { status, stderr } = spawnSync(process.execPath, [file], { encoding: 'utf8' });
      return { status, stderr };
    }

    const requireAdapter = (library: Library) =>
      run(writeFile('app.cjs', `require('concord-client/${ADAPTER_BY_LIBRARY[library]}');`));
    const loadBothBuilds = (library: Library) => [
      requireAdapter(library),
      run(writeFile('app.mjs', `import 'concord/${ADAPTER_BY_LIBRARY[library]}';`)),
    ];

    for (const [verb, library, version, needed, major] of [
      ['rejects', 'bullmq', '5.80.0', '6.x', 6],
      ['rejects', 'bullmq', '7.0.0-beta.1', '6.x', 6],
      ['rejects', '@bull-board/api', '6.14.0', '9.x', 9],
      ['rejects', 'express-session', '1.9.3', '1.17 or a later 1.x', 1],
      ['warns of', 'keyv', '4.5.4', '5.x or 6.x', 6],
      ['warns of', 'express-rate-limit', '7.5.0', '8.x', 8],
    ] as const)
      it(`${verb} ${library} ${version}, and names the supported versions and the install command`, () => {
        installStub(library, version);
        const found = `${version} in ${join(directory, STORE, library)}`;
        for (const { status, stderr } of loadBothBuilds(library)) {
          expect(stderr).to.contain(
            `needs ${library} ${needed}, but found ${found}: run \`npm install ${library}@${major}\``,
          );
          expect(status).to.equal(verb === 'rejects' ? 1 : 0);
        }
      });

    for (const [library, version] of [
      ['bullmq', '6.0.0'],
      ['express-session', '1.17.0'],
      ['keyv', '6.0.0-beta.1'],
    ] as const)
      it(`accepts ${library} ${version}`, () => {
        installStub(library, version);
        for (const result of loadBothBuilds(library)) expect(result).to.deep.equal({ status: 0, stderr: '' });
      });

    it('accepts any version of a fork that is installed under an alias', () => {
      installStub('bullmq', '1.0.0', { name: 'bullmq-fork' });
      expect(requireAdapter('bullmq')).to.deep.equal({ status: 0, stderr: '' });
    });

    it('reports the version of a Bull Board that lacks the file which the adapter imports', () => {
      installStub('@bull-board/api', '5.23.0', { exports: './index.js' });
      expect(requireAdapter('@bull-board/api').stderr).to.contain('but found 5.23.0');
    });

    for (const [format, extension] of [
      ['esm', 'mjs'],
      ['cjs', 'cjs'],
    ] as const)
      it(`ignores the libraries next to an application bundle in ${format} format`, async () => {
        for (const library of LIBRARIES)
          installStub(library, LATEST.find(({ name }) => name === library)?.version ?? '');
        const imports = PACKAGES.flatMap((name) =>
          Object.values(ADAPTER_BY_LIBRARY).map((adapter) => `import '${name}/${adapter}';`),
        );
        const entryPoints = [writeFile('app.mjs', imports.join('\n'))];
        const outfile = join(directory, `store/bundle.${extension}`);
        const { warnings } = await build({ entryPoints, outfile, format, bundle: true, platform: 'node' });
        for (const library of LIBRARIES) installStub(library, '0.1.0');
        expect({ ...run(outfile), warnings }).to.deep.equal({ status: 0, stderr: '', warnings: [] });
      });
  });
});
