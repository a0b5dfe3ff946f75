/** Mutations of the routing of cache calls: clients that disagree about a home, and writes that change their order. */
import type { DirectedTest, Mutation } from '../../mutation.js';

const ROUTER_FILE = 'protocol/client/cache/home-router.ts';
const ORDER_FILE = 'protocol/client/cache/write-order.ts';
const SOURCE = 'the design of home nodes';

const routingTest = (title: string): DirectedTest => ({
  file: 'test/unit/protocol/client/cache/home-routing.test.ts',
  title,
});

export const CACHE_HOME_MUTATIONS: readonly Mutation[] = [
  {
    name: 'substitute-depends-on-address-order',
    description: 'Clients with different address lists choose different substitutes, between which cache lines bounce.',
    source: SOURCE,
    edits: [{ file: ROUTER_FILE, before: 'of this.#candidates(shard, leader))', after: 'of [leader])' }],
    caughtBy: routingTest('uses one substitute in all clients'),
  },
  {
    name: 'home-without-lease-stays-in-use',
    description: 'Every call first waits for the rejection of a home whose cache has no lease.',
    source: SOURCE,
    edits: [{ file: ROUTER_FILE, before: ' && !this.#probeTimeByLink.has(link)', after: '' }],
    caughtBy: routingTest('uses one substitute in all clients'),
  },
  {
    name: 'write-overtakes-at-new-home',
    description: "A write goes to its key's new home while an earlier write is in flight to the previous home.",
    source: SOURCE,
    edits: [{ file: ORDER_FILE, before: 'link === target || !link.isUp', after: 'target !== undefined' }],
    caughtBy: routingTest('until the previous home has responded'),
  },
  {
    name: 'small-write-overtakes-own-key',
    description: 'A small write passes a waiting large write of the same key, which then replaces the newer value.',
    source: SOURCE,
    edits: [{ file: ORDER_FILE, before: 'previous?.flow ?? ', after: '' }],
    caughtBy: routingTest('unless the burst has its key'),
  },
  {
    name: 'returning-node-leads-no-shard',
    description: 'A node that returns from a failure gets no leadership back, so it is the home of no key.',
    source: 'a past Concord bug',
    edits: [{ file: 'node/placement/shard-mover.ts', before: ' || this.#returningMembers.has(leader)', after: '' }],
    caughtBy: { file: 'test/simulation/scenarios/cache/cache-homes.ci.test.ts', title: 'leave an isolated node' },
  },
  {
    name: 'flapping-node-regains-shards',
    description: 'A node in a crash loop becomes a home after each start, so that each crash blocks cached keys.',
    source: SOURCE,
    edits: [{ file: 'node/placement/shard-mover.ts', before: ' <= OUTAGES_MAX', after: ' <= OUTAGES_MAX * 100' }],
    caughtBy: { file: 'test/simulation/scenarios/cache/cache-homes.ci.test.ts', title: 'keeps crashing' },
  },
  {
    name: 'read-stays-at-frozen-home',
    description: 'A read waits for the connection to a frozen node to time out, although its key has a new home.',
    source: SOURCE,
    edits: [
      {
        file: 'protocol/client/session/calls/query.ts',
        before: "hasEffect || node !== ''",
        after: "hasEffect || node === ''",
      },
    ],
    caughtBy: { file: 'test/simulation/scenarios/cache/cache-homes.ci.test.ts', title: 'in flight to a frozen node' },
  },
];
