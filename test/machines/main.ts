/**
 * Runs routine operations and disaster scenarios on machines simulated with network namespaces, using the commands from
 * the manual. Needs root: `npm run machines [-- scenario...]`.
 */
import { DISASTERS } from './disasters.js';
import { runRoutineOperations } from './routine.js';
import { print, SimulatedSite } from './site.js';

/** A scenario can return a line for the final report. */
const SCENARIOS: Readonly<Record<string, (site: SimulatedSite) => Promise<unknown>>> = {
  routine: runRoutineOperations,
  ...DISASTERS,
};

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(SCENARIOS);
const report: string[] = [];
let site: SimulatedSite | undefined;
for (const signal of ['SIGTERM', 'SIGINT'] as const)
  process.once(signal, () => void (site?.remove() ?? Promise.resolve()).then(() => process.exit(1)));

for (const name of names) {
  const runScenario = SCENARIOS[name];
  if (runScenario === undefined) throw new Error(`unknown scenario ${name}: use ${Object.keys(SCENARIOS).join(', ')}`);
  print(`\n== ${name}`);
  site = new SimulatedSite();
  try {
    report.push(`${name.padEnd(14)}${(await runScenario(site)) ?? 'passed'}`);
  } finally {
    await site.remove();
  }
}
print(`\n${report.join('\n')}`);
