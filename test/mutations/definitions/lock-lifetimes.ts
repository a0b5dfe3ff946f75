/** Mutations of the client library that free a lock too early, or keep it or trust it for too long. */
import type { Mutation } from '../mutation.js';

const TEST_FILE = 'test/simulation/scenarios/locks/lock-lifetimes.ci.test.ts';

export const LOCK_LIFETIME_MUTATIONS: readonly Mutation[] = [
  {
    name: 'close-frees-running-lock',
    description: 'A closing client frees the lock of a function that is still running.',
    source: 'analysis: a graceful stop must not be less safe than a kill',
    edits: [
      {
        file: 'protocol/client/locks/locks.ts',
        before: 'for (const lock of locks) lock.isGuarding = true;',
        after: '',
      },
    ],
    caughtBy: { file: TEST_FILE, title: 'keeps the locks of a running function until it ends' },
  },
  {
    name: 'close-keeps-no-session',
    description: 'A closing client ends its session at once, which frees the locks and jobs of its running code.',
    source: 'analysis: a graceful stop must not be less safe than a kill',
    edits: [
      {
        file: 'protocol/client/session/session-keeper.ts',
        before: 'return this.#runningCode.size > 0;',
        after: 'return false;',
      },
    ],
    caughtBy: { workload: 'guards', seed: 2400015 },
  },
  {
    name: 'hung-process-renews-session',
    description: 'The keepalive thread ignores `max_blocked_ms`, so a hung process keeps its locks forever.',
    source: 'analysis of Concord',
    edits: [{ file: 'protocol/client/keepalive/renewer.ts', before: ' && !isHung)', after: ')' }],
    caughtBy: { file: TEST_FILE, title: 'loses its locks, permits and leaderships after max_blocked_ms and the TTL' },
  },
  {
    name: 'signal-ignores-hold-expiry',
    description: 'After a blocked event loop, a lock whose `hold_ms` has expired still counts as held.',
    source: 'Kleppmann, "How to do distributed locking": a holder that pauses',
    edits: [
      { file: 'protocol/client/locks/lock-owner.ts', before: '      expiry.timer.fire();', after: '      return;' },
    ],
    caughtBy: { file: TEST_FILE, title: 'sees that hold_ms has expired' },
  },
];
