/** Runs seeds of the `small-disks` workload, in which followers discard their state under random faults. */
import { expect } from 'chai';
import { omitStackTraces } from '../support/stack-traces.js';
import { runPinnedSeeds } from './pinned-seeds.js';

/** Timeout for all seeds on a busy machine, in ms. */
const TEST_TIMEOUT_MS = 600_000;
/** Fast seeds that together have all of `EVENT_NAMES`. */
const SEEDS = [5, 19];
const EVENT_NAMES = ['state discarded', 'node crashed after its discard', 'other node crashed after a discard'];

describe('seeds with disks that cannot hold two copies of a shard', function () {
  this.timeout(TEST_TIMEOUT_MS);
  omitStackTraces();

  it('hold all invariants although followers discard their state, and nodes then crash', async () => {
    const { eventNames } = await runPinnedSeeds('small-disks', SEEDS);
    expect(eventNames).to.include.members(EVENT_NAMES);
  });
});
