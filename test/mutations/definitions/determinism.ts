/** Mutations that make replicas diverge, crash every replica, or write rows that cannot be loaded. */
import type { DirectedTest, Mutation } from '../mutation.js';

const DIFFERENTIAL_TEST_FILE = 'test/differential/differential.ci.test.ts';
export const SEQUENCE_TEST: DirectedTest = {
  file: DIFFERENTIAL_TEST_FILE,
  title: 'matches a replica that only replays the log, for random sequences in which every operation succeeds',
};
const BOUNDARY_TEST: DirectedTest = {
  file: DIFFERENTIAL_TEST_FILE,
  title: 'loads after any command that has a numeric argument at a boundary value',
};
const regressionTest = (title: string): DirectedTest => ({
  file: 'test/unit/node/state-machine/replica-equality.test.ts',
  title,
});

const BUG_SOURCE = 'a bug in Concord 0.2.0';

export const DETERMINISM_MUTATIONS: readonly Mutation[] = [
  {
    name: 'rate-limit-by-unstored-clock',
    description:
      'The rate limiter reads a clock that is not stored in any row, so a restarted replica delivers different jobs.',
    source: BUG_SOURCE,
    caughtBy: regressionTest('uses the time of the log entry, whether or not the replica was restarted'),
    edits: [
      {
        file: 'node/services/queues/lifecycle/message-lifecycle.ts',
        before: 'return rulesVersion >= RULES_V4 ? time : this.messages.time;',
        after: 'return this.messages.time;',
      },
    ],
  },
  {
    name: 'rate-timer-only-after-restart',
    description:
      'A restarted replica has rate timers that the others have already fired, so only it serves those queues.',
    source: BUG_SOURCE,
    caughtBy: regressionTest('has no deadline after a restart for a queue that is below its rate limit'),
    edits: [
      {
        file: 'node/services/queues/throttling/rate-limiter.ts',
        before: 'if (earliestDeliveryTime(next_us) > time) this',
        after: 'this',
      },
    ],
  },
  {
    name: 'listen-without-limit',
    description:
      'A queue.listen returns as many events as requested, with no limit, and encoding them throws on every replica.',
    source: BUG_SOURCE,
    caughtBy: {
      file: 'test/unit/node/services/queues/jobs/job-event-limits.test.ts',
      title: 'returns more than 1,000 events per response only before rules 4, and only if the response can be encoded',
    },
    edits: [
      {
        file: 'node/services/queues/events/events.ts',
        before: 'rows = fillPage(rowsUpTo(Math.min(limit, PAGE_EVENTS_MAX)), PAGE_EVENTS_MAX).rows;',
        after: 'rows = [...rowsUpTo(limit)];',
      },
    ],
  },
  {
    name: 'priority-above-nine-unreadable',
    description: 'A message that a schedule produced with priority 10 is stored in a row that no node can load.',
    source: BUG_SOURCE,
    caughtBy: regressionTest('keeps its messages across a restart, and delivers them after the rules switch'),
    edits: [
      {
        file: 'node/services/messages/message-queue.ts',
        before: 'priority >>> 0 !== priority',
        after: 'priority > PRIORITY.highest',
      },
    ],
  },
  {
    name: 'huge-ttl-unreadable',
    description: 'The expiry time of a user with a huge TTL is stored in a row that no node can load.',
    source: BUG_SOURCE,
    caughtBy: BOUNDARY_TEST,
    edits: [
      {
        file: 'node/services/users/users.ts',
        before: 'clampToSafeInteger(at.time + ttl_ms)',
        after: 'at.time + ttl_ms',
      },
      { file: 'node/services/users/users.ts', before: 'clampToSafeInteger(ends)', after: 'u53.check(ends)' },
    ],
  },
  {
    name: 'huge-key-version-unreadable',
    description: 'A write to a key with the highest version is stored in a row that no node can load.',
    source: BUG_SOURCE,
    caughtBy: regressionTest('loads if the key has a value, and increments its version again after the rules switch'),
    edits: [
      { file: 'node/services/cache/rows.ts', before: 'Number.isInteger(value)', after: 'Number.isSafeInteger(value)' },
    ],
  },
  {
    name: 'released-result-changed',
    description:
      'A retry delay is rounded down instead of up, so replicas of two releases give the same log entry different results.',
    source: "Concord's compatibility rules: an existing log entry keeps its result",
    edits: [
      {
        file: 'node/services/queues/delivery/backoff.ts',
        before: 'Math.ceil(delayBeforeJitter',
        after: 'Math.floor(delayBeforeJitter',
      },
    ],
    caughtBy: {
      file: 'test/replay/releases/0.4.0.ci.test.ts',
      title: 'returns the recorded responses and stores the recorded rows',
    },
  },
];
