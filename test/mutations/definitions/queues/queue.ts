/** Queue service mutations: lost messages, mishandled waiters, and state that differs between replicas. */
import type { Mutation } from '../../mutation.js';

const BACKLOG_FILE = 'node/services/messages/backlog.ts';
const LANES_FILE = 'node/engine/lanes.ts';

export const QUEUE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'blocked-command-outcome-not-cached',
    description:
      'The outcome of a blocked command is sent once and not cached, so the message is lost if the connection drops.',
    source: "Concord's checklist: an outcome is cached until the client confirms it",
    edits: [
      {
        file: LANES_FILE,
        before: '    this.#deferredOutcomes.put([session, sequence], outcome);\n    this.#addOutcomeBytes(',
        after: '    this.#deferredOutcomes.delete([session, sequence]);\n    this.#addOutcomeBytes(',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/lanes.test.ts',
      title: 'counts deferred outcomes towards the byte limit, but always admits a command that frees space',
    },
  },
  {
    name: 'second-message-delivered-first',
    description: 'The second message of a queue is delivered before the first, which violates FIFO order.',
    source: "Concord's checklist: messages are delivered in FIFO order",
    edits: [
      {
        file: BACKLOG_FILE,
        before: 'const slot = page.firstReadySlot();\n    return {',
        after: `const slot = page.liveCount > 1 ? page.nextReadySlot(page.firstReadySlot()) : page.firstReadySlot();
    return {`,
      },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
  {
    name: 'state-machine-reads-the-clock',
    description: 'Each replica stores its local clock reading in replicated state, so the replicas diverge.',
    source: 'etcd 3.5: members whose data differ; state machine replication, Schneider 1990',
    edits: [
      {
        file: 'node/services/sessions/sessions.ts',
        before: 'openedAt: at.time }',
        after: 'openedAt: performance.now() }',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/sessions/sessions.test.ts',
      title: 'uses the index of the opening log entry as the session ID',
    },
  },
];
