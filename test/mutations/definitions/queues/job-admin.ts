/** Mutations of the commands that change one job by its ID. */
import type { Mutation } from '../../mutation.js';

const COMMANDS_FILE = 'node/services/queues/commands/job-commands.ts';
const TEST_FILE = 'test/unit/node/services/queues/jobs/job-admin.test.ts';

export const JOB_ADMIN_MUTATIONS: readonly Mutation[] = [
  {
    name: 'blocked-job-promoted',
    description: 'A promotion accepts a blocked job, which then runs concurrently with the job that it waits for.',
    source: 'analysis: a blocked job is stored as a delayed job without a due time',
    edits: [
      {
        file: COMMANDS_FILE,
        before: "stateNameAt(location) !== 'delayed'",
        after: "!['delayed', 'blocked'].includes(stateNameAt(location))",
      },
    ],
    caughtBy: { file: TEST_FILE, title: 'rejects a job in any other state, names the state, and changes nothing' },
  },
  {
    name: 'rescheduled-job-keeps-expiry',
    description: 'A new delay does not move the expiry time, so a postponed job expires without ever being ready.',
    source: 'analysis: the expiry time is computed from the first delay',
    edits: [
      {
        file: COMMANDS_FILE,
        before: 'location, due, expiry)',
        after: 'location, due, Math.min(expiry, record.expiry))',
      },
    ],
    caughtBy: { file: TEST_FILE, title: 'counts the expiry period from the end of the new delay' },
  },
];
