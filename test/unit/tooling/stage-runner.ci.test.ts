/** Tests the runner of the test tiers, with the real mocha on small test files. */
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';
import { StageRunner } from '../../tiers/stage-runner.js';
import type { Stage } from '../../tiers/stages.js';
import { formatStageSummary } from '../../tiers/summary.js';

const PASSING = "it('works', () => {});";
const FAILING = "it('breaks', () => { throw new Error('wrong sum\\nmore details'); });";

describe('the runner of the test tiers', () => {
  let directory = '';
  let runner: StageRunner;

  beforeEach(() => {
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord-stages-')));
    const { signal } = new AbortController();
    runner = new StageRunner(directory, { isStrict: true, signal, grace_ms: 50, print() {} });
  });

  afterEach(() => rmSync(directory, { recursive: true }));

  /** Writes a test file that logs its one-letter name when it is loaded, and returns its path. */
  function writeTest(name: string, source: string): string {
    const path = join(directory, `${name}.cjs`);
    writeFileSync(path, `require('node:fs').appendFileSync(__dirname + '/loaded', '${name}');\n${source}`);
    return relative(projectRoot(), path);
  }

  function takeLoadedNames(): string {
    const names = readFileSync(join(directory, 'loaded'), 'utf8');
    writeFileSync(join(directory, 'loaded'), '');
    return [...new Set(names)].sort().join('');
  }

  const createStage = (name: string, jobs: number, sources: Readonly<Record<string, string>>): Stage => ({
    name,
    command: `node node_modules/mocha/bin/mocha.js --no-config --parallel --jobs ${jobs} >/dev/null 2>&1`,
    files: Object.entries(sources).map(([file, source]) => writeTest(file, source)),
  });
  const summarize = (stages: readonly Stage[]) => formatStageSummary(stages.map((stage) => runner.resultOf(stage)));

  for (const jobs of [1, 2])
    it(`continues after a failure, reports it last, and reruns only its file (--jobs ${jobs})`, async () => {
      const stages = [
        createStage('first', jobs, { a: FAILING, b: PASSING }),
        createStage('second', 1, { c: PASSING, d: '' }),
      ];
      await runner.run(stages);
      expect(takeLoadedNames()).to.equal('abcd');
      expect(summarize(stages)).to.match(
        /first \| failed.*second \| passed.*FAILED \S+a\.cjs\n {2}breaks: wrong sum$/s,
      );

      writeTest('a', PASSING);
      await runner.runFailed(stages);
      expect(takeLoadedNames()).to.equal('a');
      expect(summarize(stages)).to.include('| first | passed | 2 |').and.not.to.include('FAILED');
    });

  it('ignores the results of an earlier run', async () => {
    await runner.run([{ name: 'lint', command: 'true' }]);
    const stage = { name: 'lint', command: 'false' };
    await runner.run([stage]);
    expect(runner.resultOf(stage).outcome).to.equal('failed');
  });

  it('names each file that cannot be loaded, ends its worker or has a failing hook', async () => {
    const stage = createStage('broken', 2, {
      a: "throw new Error('no such module');",
      b: "it('exits', () => process.exit(0));",
      c: `${PASSING} after(() => { throw new Error('no cleanup'); });`,
      d: PASSING,
    });
    await runner.run([stage]);
    expect(summarize([stage]).match(/\w(?=\.cjs$)/gm)).to.have.members(['a', 'b', 'c']);
  });

  it('fails a stage whose mocha exits with 0 in the middle of a test', async () => {
    const stage = createStage('exiting', 1, { a: "it('exits', () => process.exit(0));" });
    await runner.run([stage]);
    expect(runner.resultOf(stage).outcome).to.equal('failed');
  });

  it('lists the slowest file first', () => {
    const file = (duration_ms: number) => ({ passed: 1, failures: [], duration_ms });
    const files = { a: file(100), b: file(2500) };
    const summary = formatStageSummary([{ name: 'unit', outcome: 'passed', reason: '', seconds: 3, files }]);
    expect(summary).to.include('| b | 2.5 |\n| a | 0.1 |');
  });
});
