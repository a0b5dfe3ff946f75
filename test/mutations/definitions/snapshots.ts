/** Mutations of snapshots for lagging members, and of the repair of members that lost their data. */
import type { Mutation } from '../mutation.js';

const CHECKPOINTS_FILE = 'node/replication/checkpoints/checkpoints.ts';
const STATE_STORAGE_FILE = 'node/replication/checkpoints/state-storage.ts';
const RAFT_LOG_FILE = 'node/raft/raft-log.ts';
const RAFT_REPAIR_FILE = 'node/raft/repair.ts';
const RAFT_SNAPSHOTS_FILE = 'node/raft/snapshots.ts';
const RECEIVER_FILE = 'node/replication/snapshots/receiver.ts';
const NODE_REPAIR_FILE = 'node/replication/checkpoints/node-repair.ts';

export const SNAPSHOT_MUTATIONS: readonly Mutation[] = [
  {
    name: 'bodies-read-from-old-key-space',
    description:
      'Message bodies are read from the key space that was current at startup, which is empty after a snapshot is installed.',
    source: "Concord's checklist: each installed state has a new key space",
    edits: [
      {
        file: 'node/process/server/subsystems.ts',
        before: 'store.get(spaceOf(group), key)',
        after: 'store.get(checkpointMetadata.get(group)?.space ?? spaceOf(group), key)',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/snapshots.full.test.ts',
      title: 'lets the follower become leader and serve messages that were enqueued while it was down',
    },
  },
  {
    name: 'new-key-space-dropped-instead-of-old',
    description:
      "The key space that a snapshot replaces is looked up after the replacement, so the snapshot's own rows are dropped and a restart finds none.",
    source: "Concord's checklist: identify the old and new state before dropping anything",
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: `    const previous = this.#latestFlushedByGroup.get(group);
    this.#latestFlushedByGroup.set(group, metadata);
`,
        after: `    this.#latestFlushedByGroup.set(group, metadata);
    const previous = this.#latestFlushedByGroup.get(group);
`,
      },
    ],
    caughtBy: { workload: 'queue', seed: 5 },
  },
  {
    name: 'old-key-space-not-dropped',
    description: 'The rows that a snapshot replaces are never dropped, so the state store grows with every snapshot.',
    source: "Concord's checklist: every buffer, queue and file has a limit",
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: '    if (previous !== undefined && !previous.isDiscarded) this.#dropSpace(previous.space);\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/checkpoints/checkpoints.test.ts',
      title: 'is dropped from the state store once a snapshot has replaced it',
    },
  },
  {
    name: 'key-space-used-for-two-snapshots',
    description:
      'The key space after the active ones is assumed to be free, although another snapshot is being received into it.',
    source: "Concord's checklist: an ID is never allocated twice",
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: 'return ++this.#highestKeySpace;',
        after: 'return Math.max(0, ...[...this.#latestFlushedByGroup.values()].map(({ space }) => space)) + 1;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/checkpoints/checkpoints.test.ts',
      title: 'shares its key space with no snapshot, even if two snapshots are received together',
    },
  },
  {
    name: 'state-not-reset-for-second-snapshot',
    description:
      "The state machine is reset only for a Raft group's first snapshot, so rows that the second snapshot lacks remain forever.",
    source: 'hashicorp/raft: Restore has to discard all previous state',
    edits: [
      {
        file: STATE_STORAGE_FILE,
        before: 'this.#groups.discardState(replica);\n    this.checkpoints.onSnapshotInstalled(',
        after: `if (!this.#lastSnapshotByGroup.has(group)) this.#groups.discardState(replica);
    else replica.suspend(replica.machine);
    this.checkpoints.onSnapshotInstalled(`,
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/snapshots.full.test.ts',
      title: 'forgets the rows of its first snapshot that the second one lacks',
    },
  },
  {
    name: 'conflicting-log-kept-after-snapshot',
    description:
      "Log entries after a snapshot are kept even if the log conflicts with the snapshot's last entry, so uncommitted entries follow committed state.",
    source: "Raft paper, figure 13: later entries are retained only if an entry matches the snapshot's index and term",
    edits: [
      {
        file: RAFT_LOG_FILE,
        before: 'const hasMatchingEntry = this.termAt(start.index) === start.term;',
        after: 'const hasMatchingEntry = this.termAt(start.index) !== undefined;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-snapshots.test.ts',
      title: 'discards its whole log, including later entries and configurations, if it conflicts with the snapshot',
    },
  },
  {
    name: 'snapshot-installed-before-term-durable',
    description:
      "A snapshot is installed before its leader's term is durable, so after a power failure the node follows a deposed leader.",
    source: "Concord's checklist: one ordering rule keeps the log and the state store consistent",
    edits: [
      { file: RAFT_SNAPSHOTS_FILE, before: ' && s.durableTerm >= leaderTerm;', after: ';' },
      { file: RAFT_SNAPSHOTS_FILE, before: ' || s.durableTerm < leaderTerm ||', after: ' ||' },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-snapshots.test.ts',
      title: "rejects a snapshot until the leader's term is durable",
    },
  },
  {
    name: 'checkpoint-started-during-snapshot-install',
    description:
      "A checkpoint starts while a snapshot is being installed, so it stores part of the new state under the old state's index.",
    source: "Concord's checklist: only one state of a Raft group is written to the state store at a time",
    edits: [
      {
        file: CHECKPOINTS_FILE,
        before: '!this.isChanging(group) && !replica.suspended',
        after: '!this.#running.has(group)',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/snapshots.full.test.ts',
      title: 'does not replace the snapshot with the older state',
    },
  },
  {
    name: 'snapshot-chunk-accepted-after-gap',
    description: 'A snapshot chunk is accepted although earlier chunks were lost, so the installed state lacks rows.',
    source: 'TCP and other reliable transports: data after a gap must wait',
    edits: [
      {
        file: RECEIVER_FILE,
        before: 'if (sequence !== incoming.receivedChunks + 1) return;',
        after: 'if (sequence <= incoming.receivedChunks) return;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/snapshots/snapshot-transfer.test.ts',
      title: 'writes every chunk even if a chunk arrives after its predecessor was lost',
    },
  },
  {
    name: 'needed-state-discarded',
    description: 'A replica discards its state although only it and the leader may have it, so one failure loses data.',
    source: 'Raft paper, section 5.4: a committed entry must stay on a majority',
    edits: [{ file: RAFT_SNAPSHOTS_FILE, before: 'return lacksEntry && offered.index', after: 'return offered.index' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-snapshots.test.ts',
      title: 'can discard its state only if a majority without it has committed the offered entry',
    },
  },
  {
    name: 'discarded-state-not-recorded',
    description: 'A replica deletes its rows without a durable mark, so after a restart it serves an empty state.',
    source: 'Write-ahead rule: record an intent before the destructive step',
    edits: [
      { file: CHECKPOINTS_FILE, before: 'space: NO_KEY_SPACE, isDiscarded: true }', after: 'space: NO_KEY_SPACE }' },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/discarded-state.full.test.ts',
      title: 'still has no state after a restart, and does not mistake that for an empty queue',
    },
  },
  {
    name: 'changed-rows-not-sent-again',
    description: 'A snapshot omits the changes that a checkpoint makes to rows which were already sent.',
    source: 'Fuzzy snapshots: a copy of changing data is valid only together with the changes',
    edits: [{ file: CHECKPOINTS_FILE, before: '    checkpoint.observer?.onFlushed();\n', after: '' }],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/discarded-state.full.test.ts',
      title: 'catches up over a slow link while the queue keeps turning over, and is not ready until then',
    },
  },
  {
    name: 'sessions-read-from-pre-snapshot-state',
    description:
      'After a snapshot of the coordination group, the node still reads sessions from the old state, so it removes live sessions and serves ended ones.',
    source: "Concord's checklist: every reader of a replaced state must switch to the new state",
    edits: [
      {
        file: 'node/replication/groups/state-machines.ts',
        before: `this.coordinationMachine = this.#createServices();
    return this.coordinationMachine.machine;`,
        after: 'return this.#createServices().machine;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/snapshots.full.test.ts',
      title: 'lets the follower serve the sessions that the snapshot of the coordination group contains',
    },
  },
  {
    name: 'repair-continues-in-stored-term',
    description:
      'A corrupt member continues in the term on its disk, so it helps an old leader commit entries that a leader elected with its lost vote overwrites.',
    source:
      'protocol-aware recovery, FAST 2018: a node that lost its hard state must not act in terms that it took part in',
    edits: [
      {
        file: RAFT_REPAIR_FILE,
        before: 'becomeFollower(s, Math.max(term, s.term),',
        after: 'becomeFollower(s, s.term,',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-repair.test.ts',
      title: 'persists the highest term of its peers with a vote for itself, so that it cannot vote twice',
    },
  },
  {
    name: 'repair-starts-after-one-peer-term',
    description:
      "A corrupt member starts its repair after learning only one peer's term, although it may have voted for another peer in a later term.",
    source: 'protocol-aware recovery, FAST 2018',
    edits: [{ file: NODE_REPAIR_FILE, before: '    if (this.membersYetToReport.length > 0) return;\n', after: '' }],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/repair.full.test.ts',
      title: 'acknowledges nothing while a second member is down, and completes the repair when that member returns',
    },
  },
  {
    name: 'repair-ends-before-catch-up',
    description:
      'A corrupt member votes again before it has caught up, so it can help elect a leader that lacks committed entries.',
    source: 'protocol-aware recovery, FAST 2018: a lost log must not be treated as an empty log',
    edits: [
      {
        file: RAFT_REPAIR_FILE,
        before: '  if (Math.min(s.log.durable, s.leaderMatchIndex) < repair.targetIndex) return;\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-repair.test.ts',
      title: 'occurs when the durable log reaches a read index requested during the repair',
    },
  },
  {
    name: 'match-index-of-corrupt-member-trusted',
    description:
      'The leader keeps the match index of a member that lost its log, so it commits entries that the member no longer has.',
    source: 'Raft paper: matchIndex never decreases, because members never lose their logs',
    edits: [
      {
        file: 'node/raft/replication.ts',
        before: '  if (reply.repairing && reply.match <= progress.match) progress.resetMatch();\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-repair.test.ts',
      title: "resets the match index, and probes for the end of the follower's log",
    },
  },
  {
    name: 'vote-granted-during-repair',
    description:
      'A member under repair votes normally, so it can elect a candidate that lacks entries which the member had acknowledged.',
    source: 'protocol-aware recovery, FAST 2018',
    edits: [
      {
        file: 'node/raft/election.ts',
        before: "= (s.vote === '' || s.vote === from) && s.role !== 'leader' && s.repair === null;",
        after: "= (s.vote === '' || s.vote === from) && s.role !== 'leader';",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-repair.test.ts',
      title: 'refuses all votes and pre-votes, even for an up-to-date candidate',
    },
  },
  {
    name: 'repair-flag-not-persisted',
    description:
      'The repair flag is not persisted, so after a power failure a partly repaired member restarts as if it were healthy.',
    source: "Concord's checklist: the obligation not to vote must survive a restart",
    edits: [
      {
        file: 'node/process/startup/open-data.ts',
        before: 'writeIdentity(this.#env.files, data, this.#identity, (writeError) => {',
        after: 'writeIdentity(this.#env.files, data, { ...this.#identity, repairing: [] }, (writeError) => {',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/storage/repair.full.test.ts',
      title: 'resumes the repair after repeated power cuts during it',
    },
  },
];
