/** Mutations that begin a new behaviour of large jobs before the rules switch. */
import type { Mutation } from '../../mutation.js';

const CHUNK_TEST = 'test/differential/chunks/chunked-values.ci.test.ts';

export const JOB_INTERACTION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'chunks-before-rules-switch',
    description: 'A replica interprets references that a replica of an earlier release stores as bytes.',
    source: 'analysis of Concord',
    edits: [
      { file: 'node/services/queues/chunks/job-chunks.ts', before: 'this.#rules.version >= RULES_V8', after: 'true' },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'is an ordinary body before' },
  },
  {
    name: 'event-results-before-rules-switch',
    description: 'A replica drops the result of a removed job that a replica of release 0.8.0 keeps.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/chunks/job-chunks.ts',
        before: 'at.rulesVersion >= RULES_V9',
        after: 'at.rulesVersion >= RULES_V9 - 1',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'while new data is refused, under the rules' },
  },
];
