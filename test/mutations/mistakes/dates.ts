/** Mistakes with dates: whose clock counts, when it is told, and what a date must never do. */
import type { Mutation } from '../mutation.js';

const DATES = 'node/services/dates.ts';
const TELLER = 'node/replicas/date-teller.ts';

export const DATE_MISTAKES: readonly Mutation[] = [
  {
    name: 'greatest-clock-counts',
    mistake: 'What time it is says the clock that is ahead of all others: one that is wrong by a year ends everything.',
    source: 'our own checklist: no single clock decides',
    edits: [
      {
        file: 'node/raft/quorum.ts',
        before: 'return clocks.find((clock, i) => i >= others && (clocks[i - others] ?? 0) - clock <= AGREEMENT_MS);',
        after: 'return clocks[0];',
      },
    ],
  },
  {
    name: 'first-batch-without-date',
    mistake: 'A leader tells the date only once it has changed since it told it: a stop before its term is never seen.',
    source: 'our own checklist: a code that lives for 5 s is not good the next morning',
    edits: [
      {
        file: TELLER,
        before: '    if (told === undefined || this.isSet) return true;\n',
        after: '    if (told === undefined) return false;\n    if (this.isSet) return true;\n',
      },
    ],
  },
  {
    name: 'dates-leap-once-somebody-knows',
    mistake:
      'What was dated while nobody knew the time comes early once somebody does: dates leap over more than the gap before.',
    source: 'our own checklist: only gaps are bridged',
    edits: [
      {
        file: DATES,
        before: '    const [date, ahead] = this.next(wall, spread, set, time, last);\n',
        after:
          '    if (wall === 0 && this.dated) return;\n    const [date, ahead] = this.next(wall, spread, set, time, last);\n',
      },
    ],
  },
  {
    name: 'dates-run-backwards',
    mistake: 'Dates follow the clocks back: what was due is not, and ages are negative.',
    source: 'our own checklist: dates never fall',
    edits: [
      {
        file: DATES,
        before: 'return [Math.max(byClocks, least), Math.max(0, least - byClocks)];',
        after: 'return [byClocks, 0];',
      },
    ],
  },
];
