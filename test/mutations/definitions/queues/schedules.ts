/** Schedule mutations: overlapping runs, and runs after the end time. */
import type { Mutation } from '../../mutation.js';

export const SCHEDULE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'schedule-forgets-previous-job',
    description:
      'Setting a schedule again forgets its previous job, so each application start lets one run overlap that job.',
    source: "Concord's checklist: applications set their schedules at each start",
    edits: [
      {
        file: 'node/services/queues/schedules/schedules.ts',
        before: 'skipsMissed, skipsOverlap, lastJobId, skippedCount },',
        after: 'skipsMissed, skipsOverlap, lastJobId: 0 * lastJobId, skippedCount },',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/leader/schedule-options.test.ts',
      title: 'keeps its previous job and its next run when it is set again',
    },
  },
];
