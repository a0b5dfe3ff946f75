/** Wall-clock mutations: which node's clock is trusted, when timestamps are proposed, and how time may advance. */
import type { Mutation } from '../mutation.js';

const TIMELINE_FILE = 'node/engine/timeline.ts';
const TIMESTAMP_PROPOSER_FILE = 'node/replicas/timestamp-proposer.ts';

export const WALL_CLOCK_MUTATIONS: readonly Mutation[] = [
  {
    name: 'fastest-clock-sets-wall-clock',
    description:
      'The fastest clock determines the wall-clock time, so one clock that is a year ahead expires everything.',
    source: "Concord's checklist: no single clock determines the time",
    edits: [
      {
        file: 'node/raft/quorum.ts',
        before:
          'return clocks.find((clock, i) => i >= othersNeeded && (clocks[i - othersNeeded] ?? 0) - clock <= CLOCK_SKEW_MS_MAX);',
        after: 'return clocks[0];',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/consensus/wall-time.ci.test.ts',
      title: 'stays correct if the clock of',
    },
  },
  {
    name: 'first-batch-without-timestamp',
    description:
      'A new leader does not propose a timestamp with its first batch, so downtime before its term is never noticed.',
    source: "Concord's checklist: a code with a TTL of 5 s must not be valid the next morning",
    edits: [
      {
        file: TIMESTAMP_PROPOSER_FILE,
        before: '    if (last === undefined || this.hasClockJumped) return true;\n',
        after: '    if (last === undefined) return false;\n    if (this.hasClockJumped) return true;\n',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replicas/timestamp-entries.test.ts',
      title:
        'logs the wall-clock time before the first batch, and again once the clocks differ from the logged time by 100 ms',
    },
  },
  {
    name: 'deadlines-fire-early-once-wall-clock-known',
    description:
      'Deadlines that were set while the wall-clock time was unknown fire early once it is known, because time jumps by more than the preceding gap.',
    source: "Concord's checklist: wall-clock time jumps only across gaps",
    edits: [
      {
        file: TIMELINE_FILE,
        before: '    const [date, ahead] = this.#computeNextDate(wall, spread, isClockReset, time, lastEntryTime);\n',
        after: `    if (wall === 0 && this.hasTimestamp) return;
    const [date, ahead] = this.#computeNextDate(wall, spread, isClockReset, time, lastEntryTime);
`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/timeline.test.ts',
      title: 'follows cluster time while the wall-clock time is unknown, and continues without a jump once it is known',
    },
  },
  {
    name: 'wall-clock-runs-backwards',
    description:
      'Replicated wall-clock time follows the clocks backwards, so due messages are no longer due and ages are negative.',
    source: "Concord's checklist: replicated wall-clock time never decreases",
    edits: [
      {
        file: TIMELINE_FILE,
        before: 'return [Math.max(byClocks, minimum), Math.max(0, minimum - byClocks)];',
        after: 'return [byClocks, 0];',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/timeline.test.ts',
      title: 'slows down instead of going backwards if it is ahead of the wall clocks, until they catch up',
    },
  },
];
