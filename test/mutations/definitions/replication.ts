/** Mutations of log replication and commitment: quorum counting, consistency checks, truncation and durability. */
import type { Mutation } from '../mutation.js';

const DURABILITY_FILE = 'node/raft/durability.ts';
const ENTRIES_FILE = 'node/raft/entries.ts';
const FOLLOWER_FILE = 'node/raft/follower.ts';
const HEARTBEAT_FILE = 'node/raft/heartbeat.ts';
const RAFT_LOG_FILE = 'node/raft/raft-log.ts';
const PROGRESS_FILE = 'node/raft/progress.ts';
const REPLICATION_FILE = 'node/raft/replication.ts';
const RAFT_STATE_FILE = 'node/raft/state.ts';

export const REPLICATION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'entry-of-an-old-term-counted',
    description:
      'An entry of an earlier term is committed because a majority has it, although a later leader can still replace it.',
    source: 'Raft paper, 5.4.2 and figure 8; LogCabin issue 44',
    edits: [
      {
        file: REPLICATION_FILE,
        before: 'if (index > s.commit && s.log.termAt(index) === s.term)',
        after: 'if (index > s.commit)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-servers.test.ts',
      title:
        '"and log[N].term == currentTerm: set commitIndex = N" (5.4.2): commits earlier terms only with an entry of its own term',
    },
  },
  {
    name: 'commit-quorum-off-by-one',
    description: 'One voter fewer than a majority is enough to commit an entry or to confirm a read.',
    source: 'Raft paper, 5.3: replicated on a majority',
    edits: [
      {
        file: 'node/raft/quorum.ts',
        before: 'return values[voters.length >> 1] ?? 0;',
        after: 'return values[Math.max(0, (voters.length >> 1) - 1)] ?? 0;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-repair.test.ts',
      title: 'does not count the lost entries towards a commit',
    },
  },
  {
    name: 'own-log-counted-before-its-sync',
    description:
      'The leader counts its own unsynced entries toward the quorum, so a power failure can lose an entry that only one follower has.',
    source: 'Raft thesis 10.2.1: the leader counts itself only when its own write is durable',
    edits: [{ file: REPLICATION_FILE, before: 'id === s.self ? s.log.durable', after: 'id === s.self ? s.log.last' }],
    caughtBy: { workload: 'queue', seed: 4 },
  },
  {
    name: 'append-acknowledged-before-its-sync',
    description: 'A follower acknowledges entries before they are synced, so a power failure loses committed entries.',
    source: 'Raft paper, figure 2; etcd issue 14140; etcd/raft MsgAppResp: responses wait until the write is durable',
    edits: [
      {
        file: FOLLOWER_FILE,
        before: 'if (s.log.durable >= s.leaderMatchIndex) acknowledgeEntries(s);',
        after: 'acknowledgeEntries(s);',
      },
      { file: FOLLOWER_FILE, before: 'Math.min(s.log.durable, s.leaderMatchIndex);', after: 's.leaderMatchIndex;' },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'log[]: acknowledges entries only after they are on disk',
    },
  },
  {
    name: 'commit-beyond-verified-index',
    description:
      "A follower commits up to the end of its log instead of the end of the append, although the rest may differ from the leader's log.",
    source: 'Raft paper, figure 2: the index of the last new entry; copycat issue 265',
    edits: [
      {
        file: FOLLOWER_FILE,
        before: 'advanceCommit(s, Math.min(message.commit, verified));',
        after: 'advanceCommit(s, Math.min(message.commit, s.log.last));',
      },
      // This edit is harmless alone, because a leader may probe further back than necessary. Without this edit, the
      // leader finds the exact point where the logs diverge, which hides the bug.
      {
        file: REPLICATION_FILE,
        before: 'sendProbe(s, from, possibleMatch + 1);',
        after: 'sendProbe(s, from, Math.max(1, possibleMatch - 8));',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'set commitIndex = min(leaderCommit, index of last new entry)',
    },
  },
  {
    name: 'heartbeat-commits-beyond-match',
    description:
      "A heartbeat carries the leader's commit index uncapped, so a follower commits entries that differ from the leader's.",
    source: "etcd/raft: a heartbeat's commit index is capped at the follower's match index",
    edits: [
      {
        file: HEARTBEAT_FILE,
        before: 'Math.min(progress.match, s.commit), clusterTime(s)',
        after: 's.commit, clusterTime(s)',
      },
      {
        file: HEARTBEAT_FILE,
        before: '    advanceCommit(s, commit);',
        after: '  advanceCommit(s, Math.min(commit, s.log.last));',
      },
      { file: HEARTBEAT_FILE, before: 'if (commit > s.log.last)', after: 'if (commit < 0)' },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-non-members.test.ts',
      title: 'causes no election, learns of its removal from the leader, and stops campaigning (thesis 4.2.3)',
    },
  },
  {
    name: 'match-raised-by-a-rejection',
    description: 'The hint in a rejected append raises matchIndex, so the leader commits entries that no follower has.',
    source: 'Raft paper, 5.3: only a success raises matchIndex',
    edits: [
      {
        file: REPLICATION_FILE,
        before: '  if (possibleMatch >= s.log.start.index) sendProbe',
        after: `  progress.match = Math.max(progress.match, possibleMatch);
  if (possibleMatch >= s.log.start.index) sendProbe`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-repair.test.ts',
      title: "resets the match index, and probes for the end of the follower's log",
    },
  },
  {
    name: 'next-index-lowered-to-match-index',
    description:
      'A late rejection lowers nextIndex to matchIndex or below, so acknowledged entries are resent and truncated.',
    source: 'etcd/raft pull request 149: nextIndex is above matchIndex',
    edits: [
      { file: PROGRESS_FILE, before: 'this.next = Math.max(next, this.match + 1);', after: 'this.next = next;' },
      { file: PROGRESS_FILE, before: 'return previous <= this.match || (this', after: 'return (this' },
    ],
    caughtBy: { file: 'test/unit/node/raft/raft-progress.test.ts', title: 'never probes below the match index' },
  },
  {
    name: 'matching-entries-truncated',
    description:
      "Every append truncates the follower's log, even without a conflict, so a duplicate append removes acknowledged entries.",
    source: 'Raft paper, 5.3: only a conflict truncates the log',
    edits: [
      {
        file: FOLLOWER_FILE,
        before: 'if (existing === undefined || existing.term !== batch.term) break;',
        after: 'if (existing === undefined || index <= s.log.last) break;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'receiver 3: keeps later entries if there is no conflict, because the message may be delayed (5.3)',
    },
  },
  {
    name: 'conflict-kept',
    description:
      "A follower keeps an existing entry even if its term conflicts, so its log never matches the leader's log.",
    source: 'Raft paper, figure 2: an entry that conflicts is deleted with all that follow it',
    edits: [
      {
        file: FOLLOWER_FILE,
        before: 'if (existing === undefined || existing.term !== batch.term) break;',
        after: 'if (existing === undefined) break;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title:
        'receiver 3: "if an existing entry conflicts with a new one, delete the existing entry and all that follow it" (5.3)',
    },
  },
  {
    name: 'previous-term-not-compared',
    description:
      'A follower checks that the previous entry exists but not its term, so logs with different histories keep growing.',
    source: 'Raft paper, 5.3: the consistency check',
    edits: [
      {
        file: FOLLOWER_FILE,
        before: 's.log.termAt(message.previousIndex) !== message.previousTerm) {',
        after: 's.log.termAt(message.previousIndex) === undefined) {',
      },
    ],
    caughtBy: { file: 'test/unit/node/raft/raft-paper-rpcs.test.ts', title: 'the entry has a higher term' },
  },
  {
    name: 'append-of-an-older-term-accepted',
    description:
      'A follower accepts appends from a deposed leader, which truncate entries that the new leader has committed.',
    source: 'Raft paper, figure 2: reply false if term < currentTerm',
    edits: [{ file: FOLLOWER_FILE, before: 'if (message.term < s.term) {', after: 'if (message.term < 0) {' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'currentTerm "initialized to 0 on first boot, increases monotonically"',
    },
  },
  {
    name: 'verified-index-not-reset-in-new-term',
    description:
      "The index up to which a follower's log matches the leader is not reset in a new term, so it acknowledges entries that the new leader lacks.",
    source: "Concord's checklist: a log match is valid only for the leader of that term",
    edits: [
      { file: RAFT_STATE_FILE, before: '  s.leaderMatchIndex = 0;\n', after: '' },
      { file: ENTRIES_FILE, before: '  invariant(\n    index > s.leaderMatchIndex,', after: '  invariant(index > 0,' },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-repair.test.ts',
      title: 'notifies the leader immediately, which can then promote the replica or transfer leadership to it',
    },
  },
  {
    name: 'durable-index-not-lowered-on-truncation',
    description:
      'The durable index is not lowered when the log is truncated, so the replacement entries are acknowledged before they are synced.',
    source: 'etcd/raft: the ABA race of asynchronous writes',
    edits: [{ file: RAFT_LOG_FILE, before: '    this.#durable = Math.min(this.#durable, this.last);\n', after: '' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title:
        'receiver 3: "if an existing entry conflicts with a new one, delete the existing entry and all that follow it" (5.3)',
    },
  },
  {
    name: 'in-flight-write-survives-truncation',
    description:
      'A disk write that was in flight during a truncation still marks its indexes durable, so the replacement entries are acknowledged before they are synced.',
    source: 'etcd/raft: the ABA race of asynchronous writes',
    edits: [
      {
        file: ENTRIES_FILE,
        before: '  for (const write of s.pendingWrites) write.last = Math.min(write.last, index - 1);\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-follower.test.ts',
      title: 'does not mark truncated entries as durable when the write completes',
    },
  },
  {
    name: 'sync-marks-later-entries-durable',
    description:
      'A completed write batch marks the whole log as durable, including entries that were appended during the write.',
    source: "a common group commit bug; Concord's checklist",
    edits: [
      { file: DURABILITY_FILE, before: 's.log.markDurable(write.last);', after: 's.log.markDurable(s.log.last);' },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'log[]: acknowledges entries only after they are on disk',
    },
  },
  {
    name: 'lost-append-not-resent',
    description:
      'An append that a follower dropped is not resent while the link stays up, so that follower never catches up.',
    source:
      'etcd/raft: a full window still lets a probe through; pyroscope issue 5518, heartbeats hide dead replication',
    edits: [
      {
        file: HEARTBEAT_FILE,
        before: 'if (needsProgress && isOverdue && !progress.isLoading)',
        after: 'if (needsProgress && isOverdue && progress.next === 0)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-snapshots.test.ts',
      title: 'probes again after a delay if a snapshot transfer fails',
    },
  },
];
