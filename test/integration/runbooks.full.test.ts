/** Runs the commands of the operating guides as printed, on simulated machines. See test/machines/runbooks. */
import { expect } from 'chai';
import { canSimulateMachines, runIsolated } from '../machines/isolation.js';
import { RUNBOOKS } from '../machines/runbooks/runbooks.js';
import { itIf } from '../support/conditional-tests.js';

const OUTPUT_TAIL_CHARACTERS = 12_000;

describe('the runbooks', function () {
  this.timeout(600_000);
  const hasMachines = canSimulateMachines();

  for (const { page } of RUNBOOKS)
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
