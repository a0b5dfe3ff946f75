/** All scenarios that run on simulated machines. */
import { DISASTERS } from './disasters.js';
import { countLastCopies } from './last-copies.js';
import { comparePartitions, PARTITIONS } from './partitions.js';
import { runRoutineOperations } from './routine.js';
import { followRunbook, RUNBOOKS } from './runbooks/runbooks.js';
import { SimulatedSite } from './site.js';

/** A scenario can return a line for the final report. */
export const SCENARIOS: Readonly<Record<string, () => Promise<unknown>>> = Object.fromEntries([
  ...RUNBOOKS.map((runbook) => [runbook.page, () => followRunbook(runbook)]),
  ['last-copies', countLastCopies],
  ...Object.entries({ routine: runRoutineOperations, ...DISASTERS }).map(([name, run]) => [
    name,
    () => run(new SimulatedSite()),
  ]),
  ...Object.entries(PARTITIONS).map(([name, partition]) => [
    name,
    () => comparePartitions(new SimulatedSite(), partition),
  ]),
]);
