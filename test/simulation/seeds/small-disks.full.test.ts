/** Runs seeds of the `small-disks` workload, in which followers discard their state under random faults. */
import { omitStackTraces } from '../../support/stack-traces.js';
import { runUntilReached } from './seed-search.js';

const EVENT_NAMES = ['state discarded', 'node crashed after its discard', 'other node crashed after a discard'];

describe('seeds with disks that cannot hold two copies of a shard', () => {
  omitStackTraces();

  it('hold all invariants although followers discard their state, and nodes then crash', async () => {
    await runUntilReached('small-disks', { events: EVENT_NAMES });
  });
});
