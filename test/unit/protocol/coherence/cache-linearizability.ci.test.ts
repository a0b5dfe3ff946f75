/**
 * Tests the cache's guarantees under reordering and crashes: no stale read, no lost acknowledged write, and every
 * request completes.
 */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { STATE_CHANGES } from '../../../../protocol/coherence/history.js';
import { TRANSITIONS } from '../../../../protocol/coherence/transitions.js';
import { CacheSimulation, type CacheSimulationOptions } from '../../../support/cache/cache-simulation.js';

const SEED_COUNT = 100;
const STEPS_PER_SEED = 300;

/** Runs every seed, and returns how often each cache line transition (from, to, cause) occurred. */
function runAllSeeds(options: CacheSimulationOptions): Map<string, number> {
  const transitionCounts = new Map<string, number>();
  for (let seed = 1; seed <= SEED_COUNT; seed++) {
    const simulation = new CacheSimulation(seed, options);
    try {
      simulation.runSteps(STEPS_PER_SEED);
    } catch (error) {
      throw new Error(`seed ${seed}: ${(error as Error).message}\n${simulation.trace.slice(-60).join('\n')}`);
    }
    for (const { controller } of simulation.caches)
      for (const [name, count] of controller.history.transitions)
        transitionCounts.set(name, (transitionCounts.get(name) ?? 0) + count);
  }
  return transitionCounts;
}

describe('linearizability of cached keys', () => {
  it('holds for three caches with messages arriving in any order', () => {
    runAllSeeds({ caches: 3, keys: 2, failures: false });
  });

  it('holds when caches crash, pause and lose their sessions', () => {
    runAllSeeds({ caches: 3, keys: 2, failures: true });
  });

  it('holds when a key has more readers than the maximum number of copies', () => {
    runAllSeeds({ caches: 4, keys: 2, failures: true, sharers_max: 1 });
  });

  it('holds for caches that never take ownership of a cache line', () => {
    runAllSeeds({ caches: 3, keys: 2, failures: true, settings: { canOwn: false } });
  });

  it('holds with a capacity of two cache lines, using only transitions from the transition table', () => {
    const seen = runAllSeeds({ caches: 2, keys: 6, failures: true, settings: { lines_max: 2 } });
    const allowed = new Set<string>();
    for (const [from, events] of Object.entries(TRANSITIONS))
      for (const [event, { to }] of Object.entries(events))
        for (const next of to) if (next !== from) allowed.add(`${from} ${next} ${event}`);
    const others = [...seen.keys()].filter((name) => !name.endsWith(' end') && !name.endsWith(' expire'));
    expect(others.filter((name) => !allowed.has(name))).to.deep.equal([]);
  });
});

describe('cache writes acknowledged by a backup replica', () => {
  it('survive the loss of the owner or the backup replica, in runs that cover every cache line transition', () => {
    const settings = { flush_ms: 50, lines_max: 2 };
    const seen = runAllSeeds({ caches: 3, keys: 3, failures: true, backups: true, settings });
    const expectedTransitions = STATE_CHANGES.map((change) => change.join(' ')).filter(
      // The model has no expiry, and no read that is part of a write.
      (name) => !name.endsWith(' expire') && name !== 'I S write',
    );
    const missing = expectedTransitions.filter((name) => !seen.has(name));
    expect(missing).to.deep.equal([]);
  });

  it('survive failures when many writes of one key reach the backup replica out of order', () => {
    runAllSeeds({ caches: 3, keys: 1, failures: true, backups: true, settings: { flush_ms: 2000 } });
  });
});
