/** Tests the package `concord` as users install it: outside the checkout, and without the development packages. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, statSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { expect } from 'chai';
import type { TestCluster } from '../../tui/testing.js';
import { projectRoot } from '../mutations/project-files.js';
import { GatewayProcess } from '../support/processes/gateway.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';
import { type Import, listCodeImports, listTypeImports } from './imports.js';
import { DEPENDENCY_PATHS, installOffline, MANIFEST } from './offline-install.js';

const ROOT = projectRoot();
const BLOCK_BYTES = 4096;

/** Imports that never run in an installed package. */
const UNREACHABLE_IMPORTS = [
  // The launcher's fallback for a build without bundles.
  /^dist\/node\/main\.js -> \.\/program\.js$/,
  // Ink loads its developer tools only if DEV is true.
  /\.chunk\.js -> \.\/devtools\.js$/,
];

const readJson = (...path: string[]) => JSON.parse(readFileSync(join(...path), 'utf8'));

const listFiles = (root: string, directory: string, extension = '') =>
  readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' })
    .map((path) => join(directory, path))
    .filter((path) => path.endsWith(extension));

/** Returns the name of the package that contains a path, or that a specifier imports. */
const packageOf = (path: string) => /^(?:.*node_modules\/)?((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? path;

describe('the installed concord package', function () {
  this.timeout(180_000);
  let project = '';
  let installed = '';

  before(() => {
    project = realpathSync(mkdtempSync(join(tmpdir(), 'concord-installed-')));
    installed = installOffline(project);
  });
  after(() => rmSync(project, { recursive: true, force: true }));

  const isMissing = (path: string) => !existsSync(join(installed, path));

  function findUnresolved(imports: Import[]): string[] {
    const declared = { ...MANIFEST.dependencies, ...MANIFEST.peerDependenciesMeta };
    return imports
      .filter(({ file, specifier }) =>
        specifier.startsWith('.')
          ? isMissing(join(dirname(file), specifier))
          : !isBuiltin(specifier) && !(packageOf(specifier) in declared),
      )
      .map(({ file, specifier }) => `${file} -> ${specifier}`)
      .filter((text) => !UNREACHABLE_IMPORTS.some((pattern) => pattern.test(text)));
  }

  /** Reads the checkout's source maps, which do not depend on the code that writes the licence notices. */
  function listBundledDirectories(): string[] {
    const sources = listFiles(installed, 'dist', '.js')
      .map((file) => join(ROOT, `${file}.map`))
      .filter((map) => existsSync(map))
      .flatMap((map): string[] => readJson(map).sources.map((path: string) => join(dirname(map), path)));
    return [...new Set(sources.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []))];
  }

  const listBundledPackages = () => listBundledDirectories().map(packageOf);

  it('takes less than 56 MB of disk space with its dependencies', () => {
    const blocks = listFiles(project, 'node_modules').map((path) =>
      Math.ceil(statSync(join(project, path)).size / BLOCK_BYTES),
    );
    expect(blocks.reduce((sum, count) => sum + count) * BLOCK_BYTES).to.be.below(56_000_000);
  });

  it('contains every entry point, declaration file and command of its package.json', () => {
    const { bin, main, types, typesVersions, exports } = MANIFEST;
    const paths = JSON.stringify([bin, main, types, typesVersions, exports]).match(/dist\/[^"]+/g);
    expect(paths?.filter(isMissing)).to.deep.equal([]);
  });

  it('contains every program and file that a module locates relative to itself', () => {
    const paths = ['node', 'protocol', 'tui']
      .flatMap((directory) => listFiles(ROOT, directory, '.ts'))
      .flatMap((file) => {
        const urls = readFileSync(join(ROOT, file), 'utf8').matchAll(/new URL\('(.+?)', import\.meta\.url\)/g);
        return [...urls].map(([, path = '']) => join('dist', dirname(file), path));
      });
    expect(paths).to.include('dist/node/storage/store-worker.js');
    expect(paths.filter(isMissing)).to.deep.equal([]);
  });

  it('imports only its own files and its dependencies', async () => {
    const imports = await listCodeImports(installed, listFiles(installed, 'dist', '.js'));
    expect(imports.map(({ specifier }) => specifier)).to.include('blessed');
    expect(findUnresolved(imports)).to.deep.equal([]);
  });

  it('imports types only from its own files and its dependencies', () => {
    const imports = listTypeImports(installed, listFiles(installed, 'dist', '.d.ts'));
    expect(imports.map(({ specifier }) => specifier)).to.include('bullmq');
    expect(findUnresolved(imports)).to.deep.equal([]);
  });

  it("neither installs nor bundles an overridden package, because npm ignores a dependency's overrides", () => {
    const delivered = [...DEPENDENCY_PATHS.map(packageOf), ...listBundledPackages()];
    expect(delivered).to.include.members(Object.keys(MANIFEST.dependencies));
    const overridden = Object.keys(MANIFEST.overrides).map((key) => key.replace(/(?!^)@.*/, ''));
    expect(delivered.filter((name) => overridden.includes(name))).to.deep.equal([]);
  });

  it('has a licence notice for each bundled package', () => {
    const notices = readFileSync(join(installed, 'dist', 'THIRD-PARTY-NOTICES.txt'), 'utf8');
    const bundled = listBundledPackages();
    expect(bundled).to.include.members(['ink', 'react', 'blessed-contrib']);
    expect(bundled.filter((name) => !notices.includes(`--\n${name} `))).to.deep.equal([]);
  });

  it('has an SBOM of exactly the bundled packages and Swagger UI, with nothing that varies between builds', () => {
    const script = readFileSync(join(installed, 'dist/tui/gateway/swagger-ui/swagger-ui-bundle.js'), 'utf8');
    const bundled = [
      ...listBundledDirectories().map((directory) => readJson(directory, 'package.json')),
      { name: 'swagger-ui-dist', version: /PACKAGE_VERSION:"(.+?)"/.exec(script)?.[1], license: 'Apache-2.0' },
    ].map(({ name, version, license }) => [name, version, license].join('\t'));
    const components = [...new Set(bundled)].sort().map((row) => {
      const [name, version, expression] = row.split('\t');
      const purl = `pkg:npm/${name}@${version}`.replace('/@', '/%40');
      return { 'bom-ref': purl, type: 'library', name, version, licenses: [{ expression }], purl };
    });
    const { name, version } = readJson(installed, 'package.json');
    expect(readJson(installed, 'dist', 'sbom.cdx.json')).to.deep.equal({
      bomFormat: 'CycloneDX',
      specVersion: '1.5',
      version: 1,
      metadata: { component: { type: 'application', name, version, licenses: [{ expression: 'MIT' }] } },
      components,
    });
  });

  describe('with a cluster from its concord/testing', () => {
    let cluster: TestCluster;
    let terminal: PseudoTerminal | undefined;

    before(async () => {
      const testing = await import(pathToFileURL(join(installed, MANIFEST.exports['./testing'].default)).href);
      cluster = await testing.startTestCluster({ nodes: 1 });
    });
    afterEach(async () => {
      await terminal?.close();
      terminal = undefined;
    });
    after(() => cluster?.close());

    const connectFlags = () => ['--connect', cluster.addresses.join(), '--timeout', '60s'];
    const cliPath = () => join(installed, MANIFEST.bin.concord);

    for (const [command, output] of [
      ['run configs/batches/plain.txt', /passed/],
      ['bench queue --seconds 1', /p99/],
      ['with-lock build -- echo locked', /^locked$/m],
    ] as const)
      it(`runs \`concord ${command}\``, async () => {
        const args = [...connectFlags(), ...command.split(' ')];
        const { stdout } = await promisify(execFile)(cliPath(), args, { cwd: installed });
        expect(stdout).to.match(output);
      });

    it('runs the HTTP gateway, with every file of Swagger UI', async () => {
      const gateway = await new GatewayProcess(cluster.addresses, [], cliPath()).ready();
      try {
        expect(await gateway.json('POST /queues/http/jobs', { body: 1 })).to.include({ duplicate: false });
        const { bytes } = await gateway.call('GET /../docs');
        const links = [...String(bytes).matchAll(/(?:src|href)="(.*?)"/g)].map(([, link]) => link);
        expect(links).to.include('/docs/static/swagger-ui-bundle.js');
        for (const link of links) expect((await gateway.call(`GET /..${link}`)).status, link).to.equal(200);
      } finally {
        await gateway.stop();
      }
    });

    it('opens the TUI', async () => {
      terminal = new PseudoTerminal(cliPath(), connectFlags(), { cwd: project, env: { HOME: project } });
      await terminal.waitForText(' AVAILABLE');
    });

    it("draws the dashboard's charts", async () => {
      terminal = new PseudoTerminal(cliPath(), [...connectFlags(), 'dashboard'], { cwd: project });
      await terminal.until('a line of Braille dots', (screen) => /[\u2801-\u28ff]{5}/.test(screen.text()));
    });
  });
});
