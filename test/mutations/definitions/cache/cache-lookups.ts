/** Mutations of the cache reads that take no cache line. */
import type { Mutation } from '../../mutation.js';

const LOOKUP_FILE = 'node/services/cache/key-lookup.ts';
const UNIT_TESTS = 'test/unit/node/services/cache/key-lookup.test.ts';
const CLUSTER_TESTS = 'test/simulation/scenarios/cache/cache-lookups.ci.test.ts';

export const CACHE_LOOKUP_MUTATIONS: readonly Mutation[] = [
  {
    name: 'lookup-ignores-owner',
    description: "A lookup returns the shard's value although a cache owns the key.",
    source: 'the design of lookups',
    edits: [{ file: LOOKUP_FILE, before: 'line.owner > 0 &&', after: 'line.owner < 0 &&' }],
    caughtBy: { file: UNIT_TESTS, title: 'an owned or orphaned key' },
  },
  {
    name: 'lookup-accepts-earlier-grant',
    description: 'An evicted grant makes a lookup ignore a later owner of the key.',
    source: 'the design of lookups',
    edits: [
      {
        file: LOOKUP_FILE,
        before: 'holdOf(line, line.owner)?.grantIndex !== evicted_grant',
        after: 'evicted_grant === 0',
      },
    ],
    caughtBy: { file: UNIT_TESTS, title: 'an owned or orphaned key' },
  },
  {
    name: 'lookup-overtakes-write-back',
    description:
      'A lookup names the grant of an evicted shared line, and misses the write that its recall is flushing.',
    source: 'the simulator workload `web-cache`',
    edits: [{ file: 'protocol/coherence/controller.ts', before: 'wasOwned: line.isOwned', after: 'wasOwned: true' }],
    caughtBy: { file: 'test/unit/protocol/coherence/cache-controller.test.ts', title: 'names no evicted grant' },
  },
  {
    name: 'lookup-returns-expired-value',
    description: 'A lookup returns a value whose expiry is due.',
    source: 'the design of lookups',
    edits: [{ file: LOOKUP_FILE, before: 'row.expires <= now.date || ', after: '' }],
    caughtBy: { file: UNIT_TESTS, title: 'until its expiry is due' },
  },
  {
    name: 'lookup-ignores-downtime',
    description: 'After a restart, a lookup returns a value that expired while the cluster was stopped.',
    source: 'the design of lookups',
    edits: [{ file: LOOKUP_FILE, before: ' || now.mayOmitDowntime', after: '' }],
    caughtBy: { file: UNIT_TESTS, title: 'while the downtime is unknown' },
  },
  {
    name: 'lookup-returns-abandoned-key',
    description: 'A lookup returns an ephemeral key whose session has ended.',
    source: 'the design of lookups',
    edits: [{ file: LOOKUP_FILE, before: 'if (bindings.isAbandoned(key)) return UNKNOWN;', after: '' }],
    caughtBy: { file: UNIT_TESTS, title: 'whose deletion waits for a copy' },
  },
  {
    name: 'lookup-returns-huge-version',
    description: 'A lookup returns a version that no conditional write can match.',
    source: 'the design of lookups',
    edits: [{ file: LOOKUP_FILE, before: 'if (row.version > VERSION_MAX) return UNKNOWN;', after: '' }],
    caughtBy: { file: UNIT_TESTS, title: 'that the next command renumbers' },
  },
  {
    name: 'lookup-hides-creation-from-later-listener',
    description: 'A new listener misses the creation of a key that was read as absent.',
    source: 'the design of lookups',
    edits: [{ file: 'protocol/client/cache/near-cache.ts', before: 'of this.#lookups.drain()', after: 'of new Map()' }],
    caughtBy: { file: CLUSTER_TESTS, title: 'to a listener registered' },
  },
  {
    name: 'lookup-hides-creation-from-concurrent-listener',
    description: 'A listener that is registered during a lookup misses the creation of the key.',
    source: 'the design of lookups',
    edits: [
      {
        file: 'protocol/client/cache/near-lookups.ts',
        before: 'found === null || this.#hasListeners()',
        after: 'found === null',
      },
    ],
    caughtBy: { file: CLUSTER_TESTS, title: 'to a listener registered' },
  },
];
