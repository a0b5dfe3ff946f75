/** Tests that a seed whose faults prevent all progress still ends with enough calls. */
import { expect } from 'chai';
import { omitStackTraces } from '../../support/stack-traces.js';
import type { SeedConfig } from './seed-config.js';
import { runSeed, type SeedOptions } from './seed-run.js';
import { findSeeds } from './seed-search.js';

/** Replaces everything in a seed that could prevent progress. */
const CALM: Partial<SeedConfig> = {
  faults: [],
  scheduledFaults: [],
  frameFaults: null,
  raft: {},
  shards: 1,
  body_bytes: 0,
  clients: 4,
};

async function run(overrides: Partial<SeedConfig>, length: SeedOptions['length'] = 'normal') {
  const [seed = 0] = findSeeds('queue', 1);
  const options = { length, overrides: { ...CALM, ...overrides } };
  const { isInconclusive, faults, trace } = await runSeed(seed, 'queue', options);
  return { isInconclusive, trace, steps: [1, 2, 3].filter((step) => faults.has(`catch-up step ${step}`)) };
}

describe('the fault phase of a seed', () => {
  omitStackTraces();

  it('continues with fewer faults if dense faults have prevented all progress', async () => {
    // With such a disk, a restart and an election take much longer than the time between two power cuts.
    const dense = { faults: ['power cut of all'], faultInterval_ms: 100, disk_ms: 50 } as const;
    const { isInconclusive, trace, steps } = await run(dense);
    expect(isInconclusive).to.equal(false);
    expect(steps).to.include(1);
    const laterLines = trace.slice(trace.findIndex((line) => line.includes('catch-up step 1')));
    // One fault was already scheduled before the step.
    expect(laterLines.filter((line) => line.includes('fault: ')).length).to.be.above(1);
  });

  it('heals a network that loses all frames between nodes, and is too slow for an election', async () => {
    const { isInconclusive, steps } = await run({
      frameFaults: { lose: 1, duplicate: 0, reorder: 0 },
      networkDelay_ms: { min: 400, spread: 400 },
      raft: { election_ms: 150, heartbeat_ms: 40 },
    });
    expect(isInconclusive).to.equal(false);
    expect(steps).to.include(2);
  });

  it('takes no catch-up step if the clients make enough calls, even if the phase is long', async () => {
    const { isInconclusive, steps } = await run({ faultPhase_ms: 14_000 }, 'short');
    expect({ isInconclusive, steps }).to.deep.equal({ isInconclusive: false, steps: [] });
  });
});
