/** Mutations that make a node refuse a link that is healthy, or that a majority needs. */
import type { Mutation } from '../mutation.js';

const SOURCE = 'a review of the refusal of links that lose large packets';
const MONITOR = 'node/network/peer-path-monitor.ts';
const TEST_FILE = 'test/simulation/scenarios/network/wrong-mtu.ci.test.ts';

export const PEER_PATH_MUTATIONS: readonly Mutation[] = [
  {
    name: 'link-refused-despite-shard',
    description: 'A node refuses a link without which a shard has no majority.',
    source: SOURCE,
    edits: [
      { file: MONITOR, before: '...peers.ids()], ...voterSets]', after: '...peers.ids()], ...voterSets.slice(0, 0)]' },
    ],
    caughtBy: { file: TEST_FILE, title: 'if a shard needs it' },
  },
  {
    name: 'link-refused-after-one-pause',
    description: 'A node refuses the link to a busy member that has paused during one test.',
    source: SOURCE,
    edits: [
      {
        file: MONITOR,
        before: "if (result === 'broke link') return hasBrokenLink;",
        after: "if (result === 'broke link') return true;",
      },
    ],
    caughtBy: { file: TEST_FILE, title: 'pauses during a test of that link' },
  },
  {
    name: 'link-refused-after-one-stall',
    description: 'A node refuses a link after a single stalled test.',
    source: SOURCE,
    edits: [{ file: MONITOR, before: 'return isBroken || hasStalled;', after: 'return true;' }],
    caughtBy: { file: TEST_FILE, title: 'refuses no link if' },
  },
];
