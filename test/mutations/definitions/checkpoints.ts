/**
 * Checkpoint mutations: which state is written and as of which index, what is restored, and when the log is compacted.
 */
import type { Mutation } from '../mutation.js';
import { SEQUENCE_TEST } from './determinism.js';

const CHECKPOINTS_FILE = 'node/replication/checkpoints/checkpoints.ts';
const MESSAGE_PAGE_FILE = 'node/services/messages/message-page.ts';
const LANES_FILE = 'node/engine/lanes.ts';
const WAL_FILE = 'node/storage/write-ahead-log.ts';
const GROUP_MACHINE_FILE = 'node/state-machine/group-machine.ts';
const LOG_REPLAY_FILE = 'node/storage/log-replay.ts';
const RAFT_STATE_FILE = 'node/raft/state.ts';
const STORED_TABLE_FILE = 'node/engine/tables/stored-table.ts';

export const CHECKPOINT_MUTATIONS: readonly Mutation[] = [
  {
    name: 'log-compacted-before-checkpoint-durable',
    description:
      'A checkpoint counts as durable as soon as its write starts, so a power failure after log compaction loses both the log and the checkpoint.',
    source: "etcd: a snapshot is saved and synced before the log is released; Concord's checklist",
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: '    checkpoint.isCommitting = true;\n',
        after: `    checkpoint.isCommitting = true;
    this.#latestFlushedByGroup.set(replica.raft.id, metadata);
`,
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/checkpoints.full.test.ts',
      title: 'applies only the entries after the checkpoint on restart',
    },
  },
  {
    name: 'checkpoint-ahead-of-its-rows',
    description:
      'Checkpoint metadata records the applied index at the end of the write instead of at its start, so a restart skips the entries in between.',
    source: 'etcd 3.5: the consistent index ran ahead of the data it was committed with (issue 13766)',
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: 'id, bytes: encodeCheckpointMetadata(metadata) }',
        after:
          'id, bytes: encodeCheckpointMetadata({ ...metadata, index: replica.applied, term: replica.raft.log.termAt(replica.applied) ?? 0 }) }',
      },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
  {
    name: 'checkpoint-flushed-before-its-term',
    description:
      'A checkpoint becomes durable before its term does, so after a power failure the node follows a deposed leader again.',
    source: "Concord's checklist: one ordering rule keeps the log and the state store consistent",
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: '    if (replica.raft.durableTerm < checkpoint.termAtStart) return false;\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/checkpoints/checkpoints.test.ts',
      title: 'commits only after the term in which it began is durable',
    },
  },
  {
    name: 'checkpoint-records-newest-configuration',
    description:
      'A checkpoint records the newest configuration instead of the one at its index, so a restart activates a configuration that was rolled back.',
    source: 'Raft thesis 5.1: a snapshot contains the latest configuration as of its last included index',
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: 'configuration: raft.configurationAt(index),',
        after: 'configuration: raft.view().configuration,',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/checkpoints/checkpoints.test.ts',
      title: 'records the configuration at its index, and not a later one that can be rolled back',
    },
  },
  {
    name: 'changed-row-missing-from-checkpoint',
    description:
      'A row that changes before the current checkpoint has written it is assigned to the next checkpoint, so the current one lacks it.',
    source: 'TigerBeetle and every copy-on-write snapshot: the old version is kept until it is written',
    edits: [
      {
        file: STORED_TABLE_FILE,
        before: '    this.#preservedValues.put(block.keys[row] as K, this.#pack(block.values[row] as V));\n',
        after: '',
      },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
  {
    name: 'removed-message-missing-from-checkpoint',
    description:
      'A message that is removed while a checkpoint is written is missing from that checkpoint, so the replayed entry removes the next message instead.',
    source: "Concord's checklist: a checkpoint contains the rows as they were when it began",
    edits: [{ file: MESSAGE_PAGE_FILE, before: '      this.#pendingChanges?.captureStates();\n', after: '' }],
    caughtBy: {
      file: 'test/unit/node/services/messages/message-store-model.ci.test.ts',
      title: "matches a list model, and writes each checkpoint's state to the state store",
    },
  },
  {
    name: 'deleted-row-left-in-state-store',
    description: 'The deletion of a row is not written to the state store, so the row reappears after a restart.',
    source: 'LSM trees: a deletion is stored as a tombstone',
    edits: [
      {
        file: STORED_TABLE_FILE,
        before: 'this.#deletedKeys.put(key, null);',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/tables/stored-table.ci.test.ts',
      title: 'includes a deletion only if the state store has the row',
    },
  },
  {
    name: 'consumed-message-left-in-state-store',
    description:
      'Consuming a message of an already stored message page is not recorded in the next checkpoint, so a restart redelivers the message.',
    source: 'NATS and RabbitMQ: acknowledged messages that reappear after a restart',
    edits: [{ file: MESSAGE_PAGE_FILE, before: '      this.#hasChangedStates = true;\n', after: '' }],
    caughtBy: {
      file: 'test/unit/node/services/messages/message-paging.test.ts',
      title: 'does not restore deleted messages',
    },
  },
  {
    name: 'stale-message-states-kept-on-page-rewrite',
    description:
      'A message page is rewritten, but the row that marks its removed messages is not, so that row now hides other messages.',
    source: "Concord's checklist: related rows must change together",
    edits: [
      {
        file: MESSAGE_PAGE_FILE,
        before: "const emptyStatesChange = this.#hasStatesRow ? 'delete' : 'none';",
        after: "const emptyStatesChange = 'none';",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/messages/message-paging.test.ts',
      title: 'does not restore deleted messages',
    },
  },
  {
    name: 'lane-marked-dirty-only-once',
    description:
      'A lane is marked dirty only for the first checkpoint, so its last commands run twice after a restart.',
    source: "Concord's checklist: a dirty mark is valid for one checkpoint generation",
    edits: [
      {
        file: LANES_FILE,
        before: 'if (lane.touchedGeneration === generation) return;',
        after: 'if (lane.touchedGeneration > 0) return;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/state-machine/digest.test.ts',
      title: 'is equal for equal states, even if checkpoints at different times stored different rows',
    },
  },
  {
    name: 'changed-hold-not-marked-dirty',
    description:
      "A lock's acquisition count is changed in place without marking the row dirty, so the next checkpoint lacks the change and the lock is released too early.",
    source: "Concord's checklist: a row must be marked dirty before it is changed in place",
    edits: [
      {
        file: 'node/services/locks/state.ts',
        before: '    this.#holdRows.touch(holdKeyOf(hold));\n    hold.count = count;',
        after: '    hold.count = count;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-rows.test.ts',
      title: 'rewrites a row when the hold count, mode, deadline or token changes',
    },
  },
  {
    name: 'pending-commands-not-restored',
    description:
      'Lane rows are restored but their derived state is not, so a command that was waiting before the restart is reported as unknown.',
    source: "Concord's checklist: derived state must be rebuilt after a restore",
    edits: [{ file: GROUP_MACHINE_FILE, before: '    this.#lanes.onRestored();\n', after: '' }],
    caughtBy: SEQUENCE_TEST,
  },
  {
    name: 'fencing-token-order-not-restored',
    description:
      'Loaded rows do not reach their indexes, such as the order of fencing tokens, so this replica discards different tokens than the other replicas, and later none.',
    source: "Concord's checklist: derived state must be rebuilt after a restore",
    edits: [
      {
        file: STORED_TABLE_FILE,
        before: '    this.#notify(decoded, previous, unpacked);',
        after: '    if (previous !== undefined) this.#notify(decoded, previous, unpacked);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/state-machine/checkpoint-restore.ci.test.ts',
      title: 'behaves like the original for queues, waiters, cached responses, fences and session sweeps',
    },
  },
  {
    name: 'hard-state-lost-on-segment-deletion',
    description:
      "A new log segment does not start with every Raft group's hard state, so deleting the oldest segment loses the term and vote of an idle group.",
    source: 'etcd: each segment of the log starts with the hard state',
    edits: [
      { file: WAL_FILE, before: 'hardStates: [...this.#hardStates.values()],\n      endMarkers', after: 'endMarkers' },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/log-segments.test.ts',
      title: 'starts each segment with the latest hard state of every Raft group',
    },
  },
  {
    name: 'conflicting-log-kept-after-checkpoint',
    description:
      'At startup, the log after the checkpoint is kept even if it conflicts with the checkpoint, so uncommitted entries reappear.',
    source: 'Raft thesis 5.1: the log is discarded unless it has the last included entry',
    edits: [
      {
        file: LOG_REPLAY_FILE,
        before: 'if (extent.lastIndex >= index && (extent.termAt(index) ?? term) === term)',
        after: 'if (extent.lastIndex >= index)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/log-checkpoints.test.ts',
      title: 'if it has another term at the checkpoint index',
    },
  },
  {
    name: 'cluster-time-resumed-ahead-of-log',
    description:
      'A new leader continues from the highest cluster time that it has ever received, so time jumps ahead of its log and deadlines expire too early.',
    source: "Concord's checklist: cluster time can run late, but never early",
    edits: [
      {
        file: RAFT_STATE_FILE,
        before: 's.time = term === s.timeSourceTerm ? Math.max(s.time, time) : time;',
        after: 's.time = Math.max(s.time, time);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-cluster-time.test.ts',
      title: 'ignores a higher time from an earlier leader if a later leader has appended entries',
    },
  },
  {
    name: 'overdue-checkpoint-not-rechecked',
    description: 'A Raft group that stops applying entries while it waits for a checkpoint is never checked again.',
    source: "Concord's simulator",
    edits: [{ file: CHECKPOINTS_FILE, before: '    this.#byteCountsByGroup.clear();\n', after: '' }],
    caughtBy: {
      file: 'test/unit/node/replication/checkpoints/due-checkpoints.test.ts',
      title: 'gets its overdue checkpoint after that of another group',
    },
  },
  {
    name: 'long-tail-rewritten-endlessly',
    description: 'An uncommitted tail of any length is rewritten, so its copies fill the log.',
    source: "Concord's simulator",
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: 'log_budget * RETAINED_LOG_FRACTION * fraction',
        after: 'Number.POSITIVE_INFINITY',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/checkpoints/due-checkpoints.test.ts',
      title: 'rewrites only an uncommitted tail that is too short to fill the log again',
    },
  },
  {
    name: 'tail-of-left-shard-pins-log',
    description:
      'The long uncommitted tail of a shard that the node has left is never rewritten, so the log is never compacted.',
    source: "Concord's simulator",
    edits: [{ file: CHECKPOINTS_FILE, before: ': NON_MEMBER_REWRITE_FRACTION', after: ': LOG_REWRITE_FRACTION' }],
    caughtBy: {
      file: 'test/unit/node/replication/checkpoints/due-checkpoints.test.ts',
      title: 'rewrites a longer uncommitted tail if the node has left the group',
    },
  },
  {
    name: 'interrupted-starts-blame-state-store',
    description:
      'Starts that kills have interrupted count as crashes of the state store, so an intact store is quarantined.',
    source: "Concord's simulator",
    edits: [
      {
        file: 'node/process/startup/open-data.ts',
        before: 'if (isIntact) return this.#openStore(directory, openAttempt);',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/state-store-damage.test.ts',
      title: 'is kept if kills have interrupted several starts in a row',
    },
  },
  {
    name: 'corrupt-row-error-not-caught',
    description: 'A corrupt row that an entry reads causes an uncaught exception instead of a repair.',
    source: "Concord's simulator",
    edits: [
      {
        file: 'node/process/server/node.ts',
        before: 'if (!(error instanceof StorageError)) throw error;\n    this.#subsystems.fatal(error);',
        after: 'throw error;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/state-store-damage.test.ts',
      title: 'stops the node with a fatal error if applying an entry reads a corrupt row',
    },
  },
];
