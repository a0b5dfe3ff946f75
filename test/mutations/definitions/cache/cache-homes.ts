/** Mutations of the routing of cache calls: writes that change their order. */
import type { DirectedTest, Mutation } from '../../mutation.js';

const ORDER_FILE = 'protocol/client/cache/write-order.ts';
const SOURCE = 'the design of home nodes';

const routingTest = (title: string): DirectedTest => ({
  file: 'test/unit/protocol/client/cache/home-routing.test.ts',
  title,
});

export const CACHE_HOME_MUTATIONS: readonly Mutation[] = [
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
];
