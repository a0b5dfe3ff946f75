/** Tests that every test file has one place, and that each push runs all tiers. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';
import { listStages, TIER_SCRIPTS, type Tier } from '../../tiers/stages.js';

const root = projectRoot();
const read = (path: string) => readFileSync(join(root, path), 'utf8');
const { scripts } = JSON.parse(read('package.json')) as { readonly scripts: Readonly<Record<string, string>> };

describe('the test tiers', () => {
  const tiers = Object.keys(TIER_SCRIPTS) as Tier[];

  it('run each compiled test file once', () => {
    const compiled = readdirSync(join(root, 'dist/test'), { encoding: 'utf8', recursive: true })
      .filter((path) => path.endsWith('.test.js'))
      .map((path) => join('dist/test', path));
    const listed = tiers.flatMap((tier) => listStages(tier, 2)).flatMap(({ files = [] }) => files);
    expect(listed.sort()).to.deep.equal(compiled.sort());
  });

  it("load the tests' setup", () => {
    expect(createRequire(import.meta.url)(join(root, '.mocharc.cjs')).require).to.equal(
      join(root, 'dist/test/setup.js'),
    );
  });

  it('have one npm script each', () => {
    for (const tier of tiers) expect(scripts[TIER_SCRIPTS[tier]]).to.include(`tiers/main.js ${tier}`);
  });

  it('use every core in process, and give each real cluster two cores in CI', () => {
    const jobsOf = (tier: Tier, cores: number) =>
      listStages(tier, cores).flatMap(({ command }) => /--jobs (\d+)/.exec(command)?.[1] ?? []);
    for (const tier of ['fast', 'ci'] as const)
      expect([1, 2, 8].map((cores) => jobsOf(tier, cores).join())).to.deep.equal(['1,1', '2,1', '8,4']);
  });

  it('turn off parallel mode for one job, in which mocha could not load Ink', () => {
    expect(listStages('fast', 2).map(({ command }) => command.includes('--no-parallel'))).to.deep.equal([false, true]);
  });
});

describe('a clone without compiled tests', () => {
  let clone = '';

  beforeEach(() => {
    clone = mkdtempSync(join(tmpdir(), 'concord-clone-'));
    for (const path of ['.ci/run', '.mocharc.cjs']) cpSync(join(root, path), join(clone, path));
  });

  afterEach(() => rmSync(clone, { recursive: true }));

  it("runs a user's own mocha test", () => {
    writeFileSync(join(clone, 'own.mjs'), "it('works', () => {});");
    const args = [join(root, 'node_modules/mocha/bin/mocha.js'), 'own.mjs'];
    const { stdout, stderr } = spawnSync(process.execPath, args, { cwd: clone, encoding: 'utf8' });
    expect(stdout, stderr).to.include('1 passing');
  });

  for (const [failing, code] of [
    ['none', 0],
    ['test', 1],
    ['run test:ci', 1],
  ] as const)
    it(`runs all steps of .ci/run, and exits with ${code} (failing npm command: ${failing})`, () => {
      for (const program of ['npm', 'node'])
        writeFileSync(join(clone, program), `#!/bin/sh\necho "${program} $*"\n[ "$*" != '${failing}' ]\n`, {
          mode: 0o755,
        });
      const env = { PATH: `${clone}${delimiter}${process.env['PATH']}` };
      const { status, stdout } = spawnSync(join(clone, '.ci/run'), { env, encoding: 'utf8' });
      expect(stdout).to.match(/^npm ci\nnpm test\nnpm run test:ci\n.*--summary fast ci\n$/s);
      expect(status).to.equal(code);
    });
});

describe('the GitHub workflows', () => {
  it('call only existing npm scripts', () => {
    const files = [
      '.ci/run',
      ...readdirSync(join(root, '.github/workflows')).map((name) => `.github/workflows/${name}`),
    ];
    const called = files.flatMap((path) => [...read(path).matchAll(/npm run ([\w:]+)/g)].map(([, name]) => name));
    expect(called).to.include.members(['test:ci', 'test:full', 'test:release']);
    expect(Object.keys(scripts)).to.include.members(called);
  });
});
