/** Mutations that leave work on a slow or drained member, or that make leaderships circulate. */
import type { Mutation } from '../mutation.js';

const SOURCE = 'the design of avoided members';
const TEST_FILE = 'test/simulation/scenarios/membership/avoided-members.ci.test.ts';

export const AVOIDED_MEMBER_MUTATIONS: readonly Mutation[] = [
  {
    name: 'slow-leader-finds-no-successor',
    description: 'A leader whose links are all slow counts every voter as hung, and keeps its leaderships.',
    source: SOURCE,
    edits: [{ file: 'node/raft/leadership.ts', before: 's.isAvoided(s.self) ?', after: "s.isAvoided('') ?" }],
    caughtBy: { file: TEST_FILE, title: 'all its links are slow' },
  },
  {
    name: 'stopping-node-transfers-to-drained-node',
    description: 'A stopping node transfers its leaderships to a drained node, which must transfer them again.',
    source: SOURCE,
    edits: [{ file: 'node/raft/leadership.ts', before: ' && !s.isAvoided(id)', after: '' }],
    caughtBy: { file: TEST_FILE, title: 'from a stopping node' },
  },
  {
    name: 'drain-and-slow-disk-swap-leadership',
    description: 'A drained node and a node with a slow disk pass a leadership back and forth.',
    source: SOURCE,
    edits: [{ file: 'node/placement/leadership-handover.ts', before: '!raft.mayHaveSlowDisk(id, now)', after: 'true' }],
    caughtBy: { file: TEST_FILE, title: 'the disk of that node is slow' },
  },
  {
    name: 'avoided-cache-keeps-lines',
    description: 'An avoided node keeps its cache lines, so that calls on other nodes wait for recalls from it.',
    source: SOURCE,
    edits: [{ file: 'node/cache/line-shedder.ts', before: 'controller.evictAll(now_ms, BATCH_LINES_MAX);', after: '' }],
    caughtBy: { file: TEST_FILE, title: 'relinquishes its cache lines' },
  },
];
