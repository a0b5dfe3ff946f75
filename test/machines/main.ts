/**
 * Runs the manual's runbooks, routine operations and disaster scenarios on machines that are simulated with namespaces:
 * `npm run test:release -- machines [-- scenario...]`.
 */

import { print } from '../support/report.js';
import { runIsolated } from './isolation.js';
import { PARTITIONS } from './partitions.js';
import { SCENARIOS } from './scenarios.js';

/** The suite `partitions` runs the other scenarios, which need nftables. */
const defaults = Object.keys(SCENARIOS).filter((name) => !(name in PARTITIONS));
const report: string[] = [];
for (const name of process.argv.length > 2 ? process.argv.slice(2) : defaults) {
  print(`\n== ${name}`);
  let output = '';
  const hasPassed = await runIsolated(name, (text) => {
    output += text;
    process.stdout.write(text);
  });
  if (!hasPassed) process.exitCode = 1;
  report.push(hasPassed ? (output.trimEnd().split('\n').at(-1) ?? '') : `${name.padEnd(14)}FAILED`);
}
print(`\n${report.join('\n')}`);
