/** Tests the test cases of a batch, and that the file of `--junit` is never stale or green without a verdict. */
import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { JunitReport, resetJunitReport } from '../../../../../tui/cli/junit-report.js';
import { EXIT } from '../../../../../tui/line-mode/exit-code.js';
import { StepCases } from '../../../../../tui/tools/batch/report-junit.js';
import { runBatchText } from '../../../../support/tui/batch-harness.js';

describe('the JUnit report of a batch', () => {
  it('has a case with a distinct name for each step, including those that did not run', async () => {
    const steps = [
      { name: `fills \${n}`, repeat: 2, do: ['enqueue 1', { name: 'rests', sleep: '1ms' }] },
      'size',
      { run: 'size', expect: 7 },
      { name: 'drains', run: 'dequeue' },
    ];
    const { batch, stepResults } = await runBatchText(JSON.stringify({ version: 1, vars: { n: 2 }, steps }));
    const cases = new StepCases(batch);
    for (const result of stepResults) cases.add(result);
    expect(cases.list().map(({ name, outcome }) => `${name}, ${outcome}`)).to.deep.equal([
      'fills 2, passed',
      'fills 2: rests, passed',
      'size (step 3), passed',
      'size (step 4), failure',
      'drains, skipped',
    ]);
    expect(cases.list()[3]?.text).to.match(/- 7\n +\+ 2$/);
  });

  it('has an error for each file until that file has ended with exit code 0', () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'junit-'));
    const path = join(directory.path, 'report.xml');
    const countErrors = () => readFileSync(path, 'utf8').split('<error').length - 1;
    const suite = { name: 'a', ms: 1, cases: [{ name: 'size', outcome: 'passed' }] } as const;
    writeFileSync(path, 'stale');
    const report = new JunitReport(path, 'batches', ['a.yaml', 'b.yaml']);
    expect(countErrors()).to.equal(2);
    report.setResult(0, suite, EXIT.ok);
    report.setResult(1, suite, EXIT.interrupted);
    expect(countErrors()).to.equal(1);
  });

  for (const [line, isReplaced] of [
    ['run --set x a.yaml --junit old.txt', true],
    ['--timeout never drill --junit=old.txt a.yaml', true],
    ['run a.yaml --connect --junit old.txt', true],
    ['--conect host --tmep run a.yaml --junit old.txt', true],
    ['run --junit old.xml', true],
    ['run --timeout 5s --junit old.txt', false],
    ['run old.txt --junit old.txt', false],
    ['run a.yaml --junit old.xml --help', false],
    ['run a.yaml -- --junit old.xml', false],
    ['--temp with-lock run tests --junit old.xml', false],
  ] as const)
    it(`${isReplaced ? 'replaces' : 'keeps'} the file before \`${line}\` is validated`, () => {
      using directory = mkdtempDisposableSync(join(tmpdir(), 'junit-'));
      const path = join(directory.path, line.includes('.xml') ? 'old.xml' : 'old.txt');
      writeFileSync(path, 'stale');
      resetJunitReport(line.split(' ').map((arg) => arg.replace(/old\.\w+/, () => path)));
      expect(readFileSync(path, 'utf8')).to.include(isReplaced ? '<error' : 'stale');
    });

  it('does not replace a batch file', () => {
    for (const path of ['missing/first.yaml', 'missing/./plain.txt'])
      expect(() => new JunitReport(path, 'batches', ['missing/plain.txt'])).to.throw('could overwrite a batch file');
  });
});
