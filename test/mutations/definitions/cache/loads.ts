/** Mutations of `getOrSet()`: stale values that are stored or returned. */
import type { Mutation } from '../../mutation.js';

const ARBITER_FILE = 'node/services/cache/line-arbiter.ts';
const DIRECTORY_FILE = 'node/services/cache/directory.ts';
const CLIENT_FILE = 'protocol/client/cache/shared-load.ts';
const SIMULATION_TEST = 'test/simulation/scenarios/cache/get-or-set.ci.test.ts';
const DIFFERENTIAL_TEST = 'test/differential/scenarios/loads.ci.test.ts';

export const LOAD_MUTATIONS: readonly Mutation[] = [
  {
    name: 'load-lease-survives-write',
    description: 'A write leaves the load lease, so the loaded value overwrites a newer one.',
    source: 'analysis of Concord',
    edits: [{ file: DIRECTORY_FILE, before: 'this.loads.end(key);', after: '' }],
    caughtBy: { file: SIMULATION_TEST, title: 'without storing it after' },
  },
  {
    name: 'load-lease-survives-transaction',
    description: "A transaction's deletion of a missing key leaves its load lease.",
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/transactions/run-transaction.ts',
        before: 'if (isUnchanged) arbiter',
        after: 'if (false) arbiter',
      },
    ],
    caughtBy: { file: SIMULATION_TEST, title: 'without storing it after' },
  },
  {
    name: 'load-lease-allows-owner',
    description: 'A cache can own a leased key, so the shard misses a deletion.',
    source: 'analysis of Concord',
    edits: [{ file: DIRECTORY_FILE, before: 'this.loads.has(key) ||', after: '' }],
    caughtBy: { file: SIMULATION_TEST, title: 'without storing it after' },
  },
  {
    name: 'load-lease-checked-only-on-arrival',
    description: 'A fill that has waited behind a deletion is stored.',
    source: 'analysis of Concord',
    edits: [
      { file: ARBITER_FILE, before: '!this.directory.loads.isHeld(key, session, request.lease)', after: 'false' },
    ],
    caughtBy: { file: DIFFERENTIAL_TEST, title: 'precedes the fill' },
  },
  {
    name: 'load-lease-passed-on-despite-owner',
    description: 'A waiter gets the load lease of a key that a cache owns.',
    source: 'analysis of Concord',
    edits: [{ file: ARBITER_FILE, before: ' || (this.#lines.get(key)?.owner ?? 0) > 0', after: '' }],
    caughtBy: { file: DIFFERENTIAL_TEST, title: 'has become the owner' },
  },
  {
    name: 'load-lease-id-ignored',
    description: "An older load is stored with its session's newer lease.",
    source: 'analysis of Concord',
    edits: [{ file: 'node/services/cache/load-leases.ts', before: '?.id === id', after: ' !== undefined' }],
    caughtBy: { file: SIMULATION_TEST, title: 'began after a deletion' },
  },
  {
    name: 'load-lease-shared-with-later-call',
    description: 'A call that began after a deletion gets the value of an older load.',
    source: 'analysis of Concord',
    edits: [{ file: CLIENT_FILE, before: "this.stage === 'waiting' && ", after: '' }],
    caughtBy: { file: SIMULATION_TEST, title: 'began after a deletion' },
  },
];
