/** Tests the runner of `npm run test:release` with fake suites, and that the nightly workflow runs the real ones. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { projectRoot } from '../../mutations/project-files.js';
import { formatSummary, type RunOptions, runSuites, type Suite, selectSuites } from '../../suites/runner.js';
import { SUITES } from '../../suites/suites.js';
import { until } from '../../support/until.js';

const fake = (name: string, command: string, rest: Partial<Suite> = {}) => ({ name, command, minutes: 1, ...rest });

describe('the runner of the release suites', () => {
  const needsTool = fake('tool', 'true', { needs: [() => [], () => ['tool']] });

  async function summarize(suites: readonly Suite[], options: Partial<RunOptions> = {}): Promise<string[]> {
    const defaults = { isStrict: false, signal: new AbortController().signal, grace_ms: 50, print() {} };
    const results = await runSuites(suites, { ...defaults, ...options });
    return formatSummary(results.map((result) => ({ ...result, seconds: 0 })))
      .split('\n')
      .slice(2);
  }

  it('continues after a failure, and gives the reason for each failed or omitted suite', async () => {
    expect(await summarize([fake('bad', 'exit 3'), needsTool, fake('good', 'true')])).to.deep.equal([
      '| bad | failed | 0 | ended with exit code 3 |',
      '| tool | omitted | 0 | needs tool |',
      '| good | passed | 0 |  |',
      '',
      '1 passed, 1 failed, 1 omitted',
    ]);
  });

  it('fails a suite that lacks a requirement in strict mode', async () => {
    expect(await summarize([needsTool], { isStrict: true })).to.include('| tool | failed | 0 | needs tool |');
  });

  it('fails a suite at its time limit, and runs the next suite', async () => {
    const lines = await summarize([fake('slow', 'sleep 60', { minutes: 0.001 }), fake('next', 'true')]);
    expect(lines).to.include.members([
      '| slow | failed | 0 | exceeded its limit of 0.001 min |',
      '| next | passed | 0 |  |',
    ]);
  });

  it('kills the children of an interrupted suite that ignore SIGTERM, and omits the remaining suites', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-suites-'));
    try {
      const pidFile = join(directory, 'pid');
      const stubborn = fake('stubborn', `trap '' TERM; sleep 100 & echo $! > '${pidFile}'; wait`);
      const interruption = new AbortController();
      const summary = summarize([stubborn, fake('next', 'true')], { signal: interruption.signal });
      const readPid = () => (existsSync(pidFile) ? readFileSync(pidFile, 'utf8').trim() : '');
      await until('the child runs', () => readPid() !== '');
      interruption.abort();
      expect(await summary).to.include('0 passed, 1 failed, 1 omitted');
      const readState = () => spawnSync('ps', ['-o', 'state=', '-p', readPid()], { encoding: 'utf8' }).stdout;
      await until('the child has exited', () => /^Z?\s*$/.test(readState()));
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it('selects suites by name or group, and rejects an unknown name', () => {
    const all = ['soak:a', 'soak:ab', 'soaked', 'other'].map((name) => fake(name, 'true'));
    const select = (...names: string[]) => selectSuites(all, names).map(({ name }) => name);
    expect(select()).to.have.length(4);
    expect(select('soak')).to.deep.equal(['soak:a', 'soak:ab']);
    expect(select('other', 'soak:a')).to.deep.equal(['soak:a', 'other']);
    expect(() => select('so')).to.throw('unknown suite so: use soak:a, soak:ab, soaked, other');
  });

  it("replaces the arguments of one suite with the caller's, without expanding them", async () => {
    const all = [fake('a', `test '$x y' =`, { args: ['default'] }), fake('b', 'true')];
    expect(await summarize(selectSuites(all, ['a'], ['$x y']))).to.include('1 passed, 0 failed, 0 omitted');
    expect(() => selectSuites(all, [], ['x'])).to.throw('select one of a, b');
  });

  it('exits with 1 if a suite fails, and with 0 if it is omitted', () => {
    const main = join(projectRoot(), 'dist/test/suites/main.js');
    const run = (...args: string[]) => spawnSync(process.execPath, [main, ...args], { env: { PATH: '/nowhere' } });
    expect([run('--strict', 'python').status, run('python').status]).to.deep.equal([1, 0]);
  });
});

describe('the nightly workflow', () => {
  /** The time for the steps before the suites, such as `npm ci`. */
  const SETUP_MINUTES = 10;

  interface Job {
    readonly 'timeout-minutes': number;
    readonly strategy?: { readonly matrix: { readonly suites: readonly string[] } };
    readonly steps: readonly { readonly run?: string }[];
  }
  const workflow = parse(readFileSync(join(projectRoot(), '.github/workflows/nightly.yml'), 'utf8'));
  const runs = Object.values<Job>(workflow.jobs).flatMap(({ 'timeout-minutes': timeout, strategy, steps }) => {
    const [, called = 'nothing'] = steps.at(-1)?.run?.split('npm run test:release -- --strict ') ?? [];
    return (strategy?.matrix.suites ?? ['']).map((entry) => {
      const names = called.replace(/\$\{\{ matrix.suites \}\}/, entry);
      return { names, timeout, suites: selectSuites(SUITES, names.split(' ')) };
    });
  });

  it('runs each release suite once', () => {
    expect(runs.flatMap(({ suites }) => suites.map(({ name }) => name))).to.have.members(
      SUITES.map(({ name }) => name),
    );
  });

  it('gives each job the time for the limits of its suites', () => {
    for (const { names, timeout, suites } of runs)
      expect(
        suites.reduce((sum, { minutes }) => sum + minutes, SETUP_MINUTES),
        names,
      ).to.be.at.most(timeout);
  });
});
