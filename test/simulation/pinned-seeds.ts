/** Runs the seeds that a test has chosen for a workload. */
import { expect } from 'chai';
import type { WorkloadName } from './seed-config.js';
import { runSeed, type SeedResult } from './seed-run.js';

/** Only events that prove the effect. Some faults are counted although they find no leader, or time out. */
const EVENTS_BY_EFFECT = {
  'crash a node': [
    'kill -9',
    'power cut',
    'power cut, twice',
    'power cut of all',
    'node ended in the middle of a call',
  ],
  'cut a link': ['isolation', 'one-way isolation', 'cut between two', 'one-way cut between two', 'leader isolated'],
};

/** Fails unless each seed is conclusive, and the seeds together crash a node and cut a link. */
export async function runPinnedSeeds(
  workload: WorkloadName,
  seeds: readonly number[],
): Promise<{ runs: SeedResult[]; eventNames: string[] }> {
  const runs: SeedResult[] = [];
  for (const seed of seeds) {
    const run = await runSeed(seed, workload);
    expect(run.isInconclusive, `seed ${seed} is inconclusive`).to.equal(false);
    runs.push(run);
  }
  const eventNames = runs.flatMap(({ faults }) => [...faults.keys()]);
  for (const [effect, names] of Object.entries(EVENTS_BY_EFFECT))
    if (!names.some((name) => eventNames.includes(name)))
      expect.fail(`the seeds ${seeds.join(', ')} of ${workload} never ${effect}: pin a seed that does`);
  return { runs, eventNames };
}
