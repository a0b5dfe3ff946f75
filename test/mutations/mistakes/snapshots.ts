/** Mistakes with snapshots for members that are far behind, and with the repair of members that lost what they had. */
import type { Mutation } from '../mutation.js';

const CHECKPOINTS = 'node/checkpoints/checkpoints.ts';
const KEEPER = 'node/checkpoints/state-keeper.ts';
const RAFT_LOG = 'node/raft/log.ts';
const RAFT_REPAIR = 'node/raft/repair.ts';
const RAFT_SNAPSHOTS = 'node/raft/snapshots.ts';
const RECEIVER = 'node/snapshots/receiver.ts';
const REPAIR = 'node/checkpoints/repair.ts';

export const SNAPSHOT_MISTAKES: readonly Mutation[] = [
  {
    name: 'bodies-read-from-the-old-space',
    mistake:
      'Bodies of messages are read where the checkpoint stood at the start: since the last snapshot there is nothing any more.',
    source: 'our own checklist: a new state is a new space',
    edits: [
      {
        file: 'node/subsystems.ts',
        before: 'store.get(spaceOf(group), key)',
        after: 'store.get(heads.get(group)?.space ?? spaceOf(group), key)',
      },
    ],
  },
  {
    name: 'new-space-dropped-instead-of-the-old',
    mistake:
      'What a snapshot replaces is looked up after it was replaced: its own rows are dropped, and a restart finds none.',
    source: 'our own checklist: old and new are told apart before anything is dropped',
    edits: [
      {
        file: CHECKPOINTS,
        before: '    const before = this.#flushed.get(group);\n    this.#flushed.set(group, head);\n',
        after: '    this.#flushed.set(group, head);\n    const before = this.#flushed.get(group);\n',
      },
    ],
  },
  {
    name: 'old-space-not-dropped',
    mistake: 'The rows that a snapshot has replaced stay where they are: the state store grows by one state with each.',
    source: 'our own checklist: every buffer, queue and file has a limit',
    edits: [{ file: CHECKPOINTS, before: '    if (before !== undefined) this.#drop(before.space);\n', after: '' }],
  },
  {
    name: 'space-used-for-two-snapshots',
    mistake:
      'The first space behind those in force is taken for an empty one, while another snapshot is on its way into it.',
    source: 'our own checklist: what is numbered is numbered once',
    edits: [
      {
        file: CHECKPOINTS,
        before: 'return ++this.#space;',
        after: 'return Math.max(0, ...[...this.#flushed.values()].map(({ space }) => space)) + 1;',
      },
    ],
  },
  {
    name: 'second-snapshot-fed-to-the-state-of-the-first',
    mistake:
      'Only the first snapshot of a group finds an empty machine: rows that are not in the second one stay for ever.',
    source: 'hashicorp/raft: Restore has to discard all previous state',
    edits: [
      {
        file: KEEPER,
        before: 'this.#groups.empty(replica);\n    this.checkpoints.installed(',
        after:
          'if (!this.#installed.has(group)) this.#groups.empty(replica);\n    else replica.suspend(replica.machine);\n    this.checkpoints.installed(',
      },
    ],
  },
  {
    name: 'conflicting-log-kept-behind-a-snapshot',
    mistake:
      'A log that reaches beyond the snapshot is kept, whatever it holds at its last entry: what nobody committed follows what all did.',
    source: 'Raft paper, figure 13: only if an entry has the same index and term is what follows it retained',
    edits: [
      {
        file: RAFT_LOG,
        before: 'const agrees = this.termAt(start.index) === start.term;',
        after: 'const agrees = this.termAt(start.index) !== undefined;',
      },
    ],
  },
  {
    name: 'snapshot-taken-before-its-term-is-durable',
    mistake:
      'A snapshot comes into force before the term of its leader is on the disk: after a power cut a deposed one is listened to.',
    source: 'our own checklist: log and state store are in step by one order',
    edits: [
      { file: RAFT_SNAPSHOTS, before: ' && s.durableTerm >= leaderTerm;', after: ';' },
      { file: RAFT_SNAPSHOTS, before: ' || s.durableTerm < leaderTerm ||', after: ' ||' },
    ],
  },
  {
    name: 'checkpoint-begun-while-a-snapshot-comes-into-force',
    mistake:
      'A group is written down while it gets another state: the checkpoint holds a part of that, under the index of the old one.',
    source: 'our own checklist: one state of a group comes into the state store at a time',
    edits: [
      {
        file: CHECKPOINTS,
        before: '!this.isChanging(group) && !replica.suspended',
        after: '!this.#writings.has(group)',
      },
    ],
  },
  {
    name: 'rows-of-a-snapshot-taken-with-a-gap',
    mistake: 'Rows that come after some were lost are taken as the next ones: the state has a hole.',
    source: 'TCP and whoever builds on less: what is behind a gap has to wait',
    edits: [
      {
        file: RECEIVER,
        before: 'if (sequence !== incoming.received + 1) return;',
        after: 'if (sequence <= incoming.received) return;',
      },
    ],
  },
  {
    name: 'sessions-looked-for-in-the-old-state',
    mistake:
      'After a snapshot of `c` the node goes on looking at the sessions of the state before: living ones are swept and ended ones served.',
    source: 'our own checklist: whoever looks on is told where the new state is',
    edits: [
      {
        file: 'node/groups/state-machines.ts',
        before: 'this.services = this.#createServices();\n    return this.services.machine;',
        after: 'return this.#createServices().machine;',
      },
    ],
  },
  {
    name: 'repair-in-the-term-on-its-disk',
    mistake:
      'A damaged member goes on in the term that it finds: a leader commits with it what another, elected by its lost vote, overrides.',
    source: 'protocol-aware recovery, FAST 2018: who lost its hard state must not act in terms that it was in',
    edits: [{ file: RAFT_REPAIR, before: 'follow(s, Math.max(term, s.term),', after: 'follow(s, s.term,' }],
  },
  {
    name: 'repair-after-hearing-one-member',
    mistake: 'A damaged member begins when one other has told its term: the one that it had voted for may be the next.',
    source: 'protocol-aware recovery, FAST 2018',
    edits: [{ file: REPAIR, before: '    if (this.unheard.length > 0) return;\n', after: '' }],
  },
  {
    name: 'repair-over-before-its-target',
    mistake: 'A damaged member votes again as soon as it follows: it helps to elect one that lacks what was committed.',
    source: 'protocol-aware recovery, FAST 2018: a lost log must not be taken for an empty one',
    edits: [
      {
        file: RAFT_REPAIR,
        before: '  if (Math.min(s.log.durable, s.verified) < repair.target) return;\n',
        after: '',
      },
    ],
  },
  {
    name: 'match-of-a-damaged-member-believed',
    mistake:
      'What a member acknowledged before it lost its log counts for ever: entries are committed that it does not have.',
    source: 'Raft paper: matchIndex never falls, because a member never forgets',
    edits: [
      {
        file: 'node/raft/replication.ts',
        before: '  if (reply.repairing && reply.match <= progress.match) progress.forget();\n',
        after: '',
      },
    ],
  },
  {
    name: 'vote-given-under-repair',
    mistake: 'A damaged member votes like any other: for one that lacks what it held itself.',
    source: 'protocol-aware recovery, FAST 2018',
    edits: [
      {
        file: 'node/raft/election.ts',
        before: "(s.vote === '' || s.vote === from) && s.role !== 'leader' && s.repair === null;",
        after: "(s.vote === '' || s.vote === from) && s.role !== 'leader';",
      },
    ],
  },
  {
    name: 'repair-not-written-down',
    mistake:
      'A member that is under repair forgets it with the power: it comes back as one that is whole, and holds half.',
    source: 'our own checklist: a promise to hold back outlives a restart',
    edits: [
      {
        file: 'node/startup/open-data.ts',
        before: 'writeIdentity(this.#world.files, data, this.#identity, (writeError) => {',
        after: 'writeIdentity(this.#world.files, data, { ...this.#identity, repairing: [] }, (writeError) => {',
      },
    ],
  },
];
