/** Mistakes with checkpoints: what is written down and as of when, what comes back from it, and how much of the log it stands in for. */
import type { Mutation } from '../mutation.js';

const CHECKPOINTS = 'node/checkpoints/checkpoints.ts';
const CHUNK = 'node/services/messages/chunk.ts';
const LANES = 'node/services/lanes.ts';
const LOG = 'node/storage/log.ts';
const MACHINE = 'node/services/group-machine.ts';
const REPLAY = 'node/storage/replay.ts';
const STATE = 'node/raft/state.ts';
const TABLE = 'node/services/stored-table.ts';

export const CHECKPOINT_MISTAKES: readonly Mutation[] = [
  {
    name: 'log-given-back-before-the-flush',
    mistake:
      'A checkpoint counts from the moment it is on its way to the disk: the log goes, then the power, then both are missing.',
    source: 'etcd: a snapshot is saved and synced before the log is released; our own checklist',
    edits: [
      {
        file: CHECKPOINTS,
        before: '    writing.committing = true;\n',
        after: '    writing.committing = true;\n    this.#flushed.set(replica.raft.id, head);\n',
      },
    ],
  },
  {
    name: 'checkpoint-ahead-of-its-rows',
    mistake:
      'The head names what is applied when the last row is written, not when the cut was made: entries between are never applied again.',
    source: 'etcd 3.5: the consistent index ran ahead of the data it was committed with (issue 13766)',
    edits: [
      {
        file: CHECKPOINTS,
        before: 'bytes: encodeHead(head) }',
        after:
          'bytes: encodeHead({ ...head, index: replica.applied, term: replica.raft.log.termAt(replica.applied) ?? 0 }) }',
      },
    ],
  },
  {
    name: 'checkpoint-flushed-before-its-term',
    mistake:
      'A checkpoint is durable before the term is in which it was made: after a power cut the node listens to a deposed leader again.',
    source: 'our own checklist: log and state store are in step by one order',
    edits: [
      {
        file: CHECKPOINTS,
        before: '    if (replica.raft.durableTerm < writing.term) return false;\n',
        after: '',
      },
    ],
  },
  {
    name: 'checkpoint-with-the-configuration-of-now',
    mistake:
      'A checkpoint tells the newest configuration and not that of its entry: one that is taken back comes into force with a restart.',
    source: 'Raft thesis 5.1: a snapshot holds the latest configuration as of its last included index',
    edits: [
      {
        file: CHECKPOINTS,
        before: 'configuration: raft.configurationAt(index),',
        after: 'configuration: raft.view().configuration,',
      },
    ],
  },
  {
    name: 'changing-row-not-set-apart',
    mistake:
      'A row of the cut that changes before it was told is taken for one of the next checkpoint: in this one it is missing.',
    source: 'TigerBeetle and every copy-on-write snapshot: the old version is kept until it is written',
    edits: [
      {
        file: TABLE,
        before: '    this.apart.put(block.keys[row] as K, this.pack(block.values[row] as V));\n',
        after: '',
      },
    ],
  },
  {
    name: 'states-of-messages-not-kept-for-the-cut',
    mistake:
      'A message that goes while a checkpoint is written is gone in it already: the entry that takes it finds the next one.',
    source: 'our own checklist: a cut tells rows as they were when it began',
    edits: [{ file: CHUNK, before: '      this.news?.keepStates();\n', after: '' }],
  },
  {
    name: 'deleted-row-left-in-the-base',
    mistake: 'A row that is deleted is told to nobody: after a restart it is there again.',
    source: 'LSM trees: a deletion is a row too',
    edits: [
      {
        file: TABLE,
        before: 'this.gone.put(key, null);',
        after: '',
      },
    ],
  },
  {
    name: 'consumed-message-left-in-the-base',
    mistake:
      'That a message of a written chunk was consumed does not come into the next checkpoint: a restart delivers it again.',
    source: 'NATS and RabbitMQ: acknowledged messages that come back after a restart',
    edits: [{ file: CHUNK, before: '      this.stale = true;\n', after: '' }],
  },
  {
    name: 'states-of-an-older-row-left-behind',
    mistake:
      'A chunk is written anew and the row that says which of its messages are gone stays as it was: it now hides others.',
    source: 'our own checklist: rows that belong together change together',
    edits: [{ file: CHUNK, before: "const gone = this.marked ? 'delete' : 'none';", after: "const gone = 'none';" }],
  },
  {
    name: 'lane-marked-as-changed-once',
    mistake:
      'A lane is marked as changed for the first checkpoint and never again: after a restart its last commands run twice.',
    source: 'our own checklist: a mark counts for one generation',
    edits: [
      {
        file: LANES,
        before: 'if (lane.touched === generation) return;',
        after: 'if (lane.touched > 0) return;',
      },
    ],
  },
  {
    name: 'hold-changed-without-a-mark',
    mistake:
      'How often a lock was acquired is counted in place and not marked: the next checkpoint lacks it, and one release is too many.',
    source: 'our own checklist: whoever changes a value in place says so before',
    edits: [
      {
        file: 'node/services/locks/state.ts',
        before: '    this.holdRows.touch(keyOf(hold));\n    hold.count = count;',
        after: '    hold.count = count;',
      },
    ],
  },
  {
    name: 'pending-commands-not-counted-again',
    mistake:
      'Rows of lanes come back and what is told from them does not: who waited since before the restart is told that nobody knows of it.',
    source: 'our own checklist: what is derived is put together anew',
    edits: [{ file: MACHINE, before: '    this.lanes.restored();\n', after: '' }],
  },
  {
    name: 'fence-marks-not-ordered-again',
    mistake:
      'Fencing tokens come back and their order does not: this replica forgets other marks than the others, and later none.',
    source: 'our own checklist: what is derived is put together anew',
    edits: [{ file: MACHINE, before: '    this.fences.restored();\n', after: '' }],
  },
  {
    name: 'hard-state-given-back-with-its-segment',
    mistake:
      'A new segment does not begin with the hard state of every group: with the oldest one term and vote of an idle group go.',
    source: 'etcd: each segment of the log starts with the hard state',
    edits: [{ file: LOG, before: 'states: [...this.states.values()], marks', after: 'marks' }],
  },
  {
    name: 'log-continued-that-contradicts-the-base',
    mistake:
      'At a start the log goes on behind the checkpoint whether it agrees with it or not: entries that nobody committed are back.',
    source: 'Raft thesis 5.1: the log is discarded unless it has the last included entry',
    edits: [
      {
        file: REPLAY,
        before: 'if (extent.last >= index && (extent.termAt(index) ?? term) === term)',
        after: 'if (extent.last >= index)',
      },
    ],
  },
  {
    name: 'time-of-any-leader-gone-on-from',
    mistake:
      'A new leader goes on from the greatest cluster time that it has heard: it leaps ahead of its own log, and things run out too soon.',
    source: 'our own checklist: cluster time may run late, never early',
    edits: [
      {
        file: STATE,
        before: 's.time = term === s.timeTerm ? Math.max(s.time, time) : time;',
        after: 's.time = Math.max(s.time, time);',
      },
    ],
  },
];
