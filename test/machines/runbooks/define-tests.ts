/** Runs the commands of the operating guides as printed, on simulated machines. */
import { expect } from 'chai';
import { itIf } from '../../support/conditional-tests.js';
import { canSimulateMachines, runIsolated } from '../isolation.js';
import type { Runbook } from './section.js';

const OUTPUT_TAIL_CHARACTERS = 12_000;

/** Defines one mocha test for each runbook. */
export function defineRunbookTests(runbooks: readonly Runbook[]): void {
  describe('the runbooks', function () {
    this.timeout(600_000);
    const hasMachines = canSimulateMachines();

    for (const { page } of runbooks)
      itIf(
        { 'user namespaces, ip, gzip and curl': hasMachines },
        `work as printed in ${page}.md, and keep the data`,
        async () => {
          let output = '';
          const hasPassed = await runIsolated(page, (text) => (output += text));
          if (!hasPassed)
            expect.fail(
              `\`npm run test:release -- machines -- ${page}\` failed:\n${output.slice(-OUTPUT_TAIL_CHARACTERS)}`,
            );
        },
      );
  });
}
