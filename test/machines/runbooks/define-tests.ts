/** Runs the commands of the operating guides as printed, on simulated machines. */
import { expect } from 'chai';
import { itIf } from '../../support/conditional-tests.js';
import { canSimulateMachines, runIsolated } from '../isolation.js';
import type { Runbook } from './section.js';

const OUTPUT_TAIL_CHARACTERS = 12_000;

/** Defines one mocha test for each runbook, and one for the warnings of the runbooks' destructive commands. */
export function defineRunbookTests(runbooks: readonly Runbook[]): void {
  describe('the runbooks', function () {
    this.timeout(600_000);
    const hasMachines = canSimulateMachines();
    const titles = {
      ...Object.fromEntries(runbooks.map(({ page }) => [page, `work as printed in ${page}.md, and keep the data`])),
      'last-copies': 'state how many files `reset` and `remove --force` would leave without a copy',
    };

    for (const [scenario, title] of Object.entries(titles))
      itIf({ 'user namespaces, ip, tc, gzip and curl': hasMachines }, title, async () => {
        let output = '';
        const hasPassed = await runIsolated(scenario, (text) => (output += text));
        if (!hasPassed)
          expect.fail(
            `\`npm run test:release -- machines -- ${scenario}\` failed:\n${output.slice(-OUTPUT_TAIL_CHARACTERS)}`,
          );
      });
  });
}
