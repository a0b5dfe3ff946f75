/** Tests which results of a mutated process count as a catch. */
import { expect } from 'chai';
import type { Detector } from '../../mutations/mutation.js';
import { runDetector } from '../../mutations/runner.js';

describe('the mutation runner', () => {
  const test: Detector = {
    file: 'test/unit/node/stats/histogram.test.ts',
    title: 'reports 0 for count, sum and quantiles when empty',
  };
  /** Returns edits that make each new `Histogram` run `statement`. */
  const inject = (statement: string) => [
    {
      file: 'protocol/util/histogram.ts',
      before: 'export class Histogram implements Distribution {',
      after: `export class Histogram implements Distribution { injected = (() => { ${statement} })();`,
    },
  ];

  it('reports that a test passes with a harmless edit', async () => {
    expect(await runDetector(test, inject(''))).to.deep.equal({ kind: 'passed' });
  });

  it('reports a catch if the mutation fails the test', async () => {
    const verdict = await runDetector(test, inject("throw new Error('injected');"));
    expect(verdict).to.deep.equal({ kind: 'failed', reason: 'injected' });
  });

  it('reports a catch if the mutation fails the seed', async () => {
    const verdict = await runDetector({ workload: 'queue', seed: 12 }, inject("throw new Error('injected');"));
    expect(verdict.kind).to.equal('failed');
    expect(verdict).to.have.property('reason').that.includes('injected');
  });

  for (const [kind, detector] of Object.entries({ test, seed: { workload: 'queue', seed: 12 } as const }))
    it(`does not count the timeout of a ${kind} as a catch`, async () => {
      const verdict = await runDetector(detector, inject('for (;;);'), 3000);
      expect(verdict).to.deep.equal({ kind: 'aborted', reason: 'timeout after 3 s' });
    });

  it('does not count a crash of the process as a catch', async () => {
    const verdict = await runDetector(test, inject("process.kill(process.pid, 'SIGKILL');"));
    expect(verdict).to.deep.equal({ kind: 'aborted', reason: 'the process ended with SIGKILL: no error output' });
  });

  it('does not count a title that matches no test as a catch', async () => {
    const verdict = await runDetector({ ...test, title: 'a removed test' }, []);
    expect(verdict).to.deep.equal({ kind: 'aborted', reason: 'no test has this title' });
  });
});
