/** Runs one scenario inside the namespaces that `runIsolated` has created. Its machines end with this process. */

import { print } from '../support/report.js';
import { SCENARIOS } from './scenarios.js';

const [name = ''] = process.argv.slice(2);
// Standard input closes if the parent dies.
process.stdin.on('end', () => process.exit(1)).resume();
const runScenario = SCENARIOS[name];
if (runScenario === undefined) throw new Error(`unknown scenario ${name}: use ${Object.keys(SCENARIOS).join(', ')}`);
print(`${name.padEnd(14)}${(await runScenario()) ?? 'passed'}`);
process.exit(0);
