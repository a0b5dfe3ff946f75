/** Mutations that keep the cluster safe, but make it waste work or space under overload. */
import type { Mutation } from '../mutation.js';

const FIXED_FLOW_WINDOW = {
  file: 'protocol/client/session/lanes/flow-window.ts',
  before: 'return this.#bytesInFlight < this.#limit;',
  after: 'return this.#bytesInFlight < Math.max(this.#limit, BYTES_MAX);',
};

export const OVERLOAD_MUTATIONS: readonly Mutation[] = [
  {
    name: 'overload-refused-and-resent',
    description:
      'An overloaded leader refuses commands, and each refusal makes a client upload its whole window again.',
    source: 'Concord 0.6.0',
    edits: [
      FIXED_FLOW_WINDOW,
      {
        file: 'node/requests/admission.ts',
        before: 'return replica.isLogFull || (',
        after: 'return (',
      },
    ],
    caughtBy: { workload: 'overload', seed: 2 },
  },
  {
    name: 'flow-window-fixed',
    description: 'A client keeps 8 MiB in flight although the leader delays its commands, so the leader buffers them.',
    source: 'Concord 0.6.0',
    edits: [FIXED_FLOW_WINDOW],
    caughtBy: { workload: 'overload', seed: 4 },
  },
  {
    name: 'snapshot-deletions-held-back',
    description:
      'A snapshot sends deletions only after its scan, so it grows by every job that passes through a queue.',
    source: 'Concord 0.6.0',
    edits: [
      {
        file: 'node/replication/snapshots/live-reader.ts',
        before: '      if (this.#keysToDelete.size > 0) return this.#takeDeletions(bytes_max);\n',
        after: '',
      },
    ],
    caughtBy: { workload: 'overload', seed: 6 },
  },
  {
    name: 'held-commands-not-uncounted',
    description: 'The leader keeps counting the confirmations that it has proposed, until it can hold no further one.',
    source: "Concord's checklist: every budget returns to zero",
    edits: [{ file: 'node/requests/held-commands.ts', before: '    this.#bytes -= list.bytes;\n', after: '' }],
    caughtBy: { workload: 'workers', seed: 1 },
  },
  {
    name: 'flow-window-released-twice',
    description: 'A lane subtracts each command twice from its bytes in flight, so that its window never closes.',
    source: "Concord's checklist: no budget goes negative",
    edits: [
      {
        file: FIXED_FLOW_WINDOW.file,
        before: 'this.#bytesInFlight -= bytes;',
        after: 'this.#bytesInFlight -= 2 * bytes;',
      },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
];
