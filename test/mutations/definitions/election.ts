/** Election mutations: votes and terms, their durability, PreVote, stepping down and leadership transfer. */
import type { Mutation } from '../mutation.js';

const DURABILITY_FILE = 'node/raft/durability.ts';
const ELECTION_FILE = 'node/raft/election.ts';
const LEADERSHIP_FILE = 'node/raft/leadership.ts';
const RAFT_STATE_FILE = 'node/raft/state.ts';

export const ELECTION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'vote-sent-before-durable',
    description:
      'A vote is sent before it is durable, so after a crash the voter can vote for another candidate in the same term.',
    source: 'Raft paper, figure 2: persistent state is updated before responding',
    edits: [
      {
        file: ELECTION_FILE,
        before: 'sendWhenDurable(s, from, makeReply(true, s.term));',
        after: 'send(s, from, makeReply(true, s.term));',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'currentTerm, votedFor: sends a vote only after both are on disk',
    },
  },
  {
    name: 'vote-not-persisted',
    description:
      'Only the term is persisted, not the vote, so after a restart the voter can vote for another candidate in the same term.',
    source: 'Raft paper, figure 2: votedFor is persistent; canonical/raft issue 196',
    edits: [
      {
        file: DURABILITY_FILE,
        before: '{ term: s.term, vote: s.vote } : null',
        after: "{ term: s.term, vote: '' } : null",
      },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
  {
    name: 'term-not-persisted',
    description:
      'A term learned from another node is not persisted, so after a restart the node returns to an older term and votes in it again.',
    source: 'Raft paper, figure 2: currentTerm is persistent',
    edits: [
      { file: RAFT_STATE_FILE, before: '  s.isHardStateDirty = true;', after: "  s.isHardStateDirty ||= vote !== '';" },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'votedFor "candidateId that received vote in current term (or null if none)": is cleared in a new term',
    },
  },
  {
    name: 'entries-saved-before-their-term',
    description:
      'Entries are written one batch before their term, so a crash in between leaves entries of a term that was never persisted.',
    source: 'openraft, write ordering: the vote precedes any entry of its term; raft.tla, pull request 5',
    edits: [
      {
        file: DURABILITY_FILE,
        before: `  const hardState: HardState | null = s.isHardStateDirty ? { term: s.term, vote: s.vote } : null;
  if (hardState !== null) s.hardStateSequence = sequence;
  s.isHardStateDirty = false;`,
        after: `  const hardState: HardState | null = s.unsavedBatches.length === 0 ? { term: s.term, vote: s.vote } : null;
  if (hardState !== null) s.hardStateSequence = sequence;
  s.isHardStateDirty &&= hardState === null;`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-checkpoints.test.ts',
      title: "first persists the new start of the log if the log does not contain the checkpoint's entry",
    },
  },
  {
    name: 'candidacy-before-durable',
    description:
      'A candidate requests votes and counts its own before its vote is durable, so it can win, crash, and then vote for another candidate.',
    source: 'Raft paper, figure 2: persistent state is updated before any message that depends on it',
    edits: [
      { file: ELECTION_FILE, before: 'if (!pre && !isHardStateDurable(s)) return;', after: '' },
      {
        file: ELECTION_FILE,
        before: 's.out.hasStateChanged = true;\n  s.votes.clear();',
        after: 's.out.hasStateChanged = true;\n  startVoteRound(s);\n  s.votes.set(s.self, true);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: "currentTerm, votedFor: requests votes only after the candidate's term and own vote are on disk",
    },
  },
  {
    name: 'logs-not-compared',
    description:
      'A vote is granted without comparing logs, so a candidate that lacks committed entries can be elected.',
    source: 'Raft paper, 5.4.1: election restriction',
    edits: [
      {
        file: ELECTION_FILE,
        before: 'return lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= s.log.durable);',
        after: 'return lastTerm >= ownTerm || lastIndex >= 0;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'receiver 2: "candidate’s log is at least as up-to-date": compares last terms, then log lengths (5.4.1)',
    },
  },
  {
    name: 'length-compared-before-term',
    description:
      "Log length is compared before the last term, so a deposed leader's uncommitted entries can replace committed ones.",
    source: 'Raft paper, 5.4.1: logs are compared by last term first, and then by length',
    edits: [
      {
        file: ELECTION_FILE,
        before: 'return lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= s.log.durable);',
        after: 'return lastIndex > s.log.durable || (lastIndex === s.log.durable && lastTerm >= ownTerm);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'receiver 2: "candidate’s log is at least as up-to-date": compares last terms, then log lengths (5.4.1)',
    },
  },
  {
    name: 'length-not-compared',
    description:
      'If two logs end in the same term, the shorter one counts as up to date, so committed entries are lost.',
    source: 'Raft paper, 5.4.1: if the last terms are equal, the longer log is more up-to-date',
    edits: [
      {
        file: ELECTION_FILE,
        before: '|| (lastTerm === ownTerm && lastIndex >= s.log.durable);',
        after: '|| lastTerm === ownTerm;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'receiver 2: "candidate’s log is at least as up-to-date": compares last terms, then log lengths (5.4.1)',
    },
  },
  {
    name: 'equal-logs-refused',
    description:
      'A voter refuses a candidate whose log equals its own, so no leader is elected once all logs are equal.',
    source: 'Raft paper, 5.4.1: at least as up-to-date',
    edits: [{ file: ELECTION_FILE, before: 'lastIndex >= s.log.durable', after: 'lastIndex > s.log.durable' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'currentTerm, votedFor: sends a vote only after both are on disk',
    },
  },
  {
    name: 'two-votes-in-a-term',
    description: 'A voter can grant a second vote in the same term, so two leaders can be elected.',
    source: 'Raft paper, 5.2: at most one candidate in a term, first come, first served',
    edits: [
      {
        file: ELECTION_FILE,
        before: "const canVote = (s.vote === '' || s.vote === from) && s.role",
        after: 'const canVote = s.role',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'votedFor "candidateId that received vote in current term (or null if none)": is cleared in a new term',
    },
  },
  {
    name: 'vote-cleared-within-term',
    description:
      'Becoming a follower clears the vote even if the term is unchanged, so a second candidate of that term also gets a vote.',
    source: 'canonical/raft issue 196: the vote was reset, two votes in a term',
    edits: [
      {
        file: RAFT_STATE_FILE,
        before: "if (term > s.term) enterTerm(s, term, '');",
        after: "enterTerm(s, term, '');",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'votedFor "candidateId that received vote in current term (or null if none)": is cleared in a new term',
    },
  },
  {
    name: 'vote-of-an-older-term-counted',
    description:
      'A vote from an older term is counted, although the voter may have voted for another candidate in the current term.',
    source: 'Raft paper, 5.1: messages with a stale term are rejected',
    edits: [{ file: ELECTION_FILE, before: '} else if (reply.term === campaignTerm(s)) {', after: '} else {' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-servers.test.ts',
      title: '"if election timeout elapses: start new election", in the next term',
    },
  },
  {
    name: 'prevote-counted-as-vote',
    description: 'A pre-vote that arrives after the real election has begun is counted as a real vote.',
    source: 'canonical/raft issue 196: a pre-vote result was mistaken for a vote',
    edits: [
      {
        file: ELECTION_FILE,
        before: "if (s.role !== (reply.pre ? 'precandidate' : 'candidate')) return;",
        after: 'if (!isCampaigning(s)) return;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-election.test.ts',
      title: 'does not count as a real vote for a candidate',
    },
  },
  {
    name: 'prevote-refused-after-voting',
    description:
      'A node that voted in the current term refuses pre-votes for the next term, so a failed leader is never replaced.',
    source: 'Raft thesis 9.6; canonical/raft issue 279',
    edits: [
      {
        file: ELECTION_FILE,
        before: 'const granted = request.term > s.term && isLogUpToDate && !protectsLeader',
        after:
          "const granted = request.term > s.term && isLogUpToDate && !protectsLeader && (s.vote === '' || s.vote === from)",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-configuration.test.ts',
      title: 'elects no leader until both voter sets have a majority, and then completes the change',
    },
  },
  {
    name: 'prevote-advances-term',
    description:
      'A node that grants a pre-vote moves to that term, even while it has a live leader, so a pre-vote request deposes the leader.',
    source: "Raft thesis 9.6: a pre-vote does not change the voter's state",
    edits: [
      {
        file: ELECTION_FILE,
        before: 'isLogUpToDate && !protectsLeader && s.repair === null;\n    if (granted)',
        after: `isLogUpToDate && s.repair === null;
    if (granted) becomeFollower(s, request.term, '', 'a pre-candidate');
    if (granted)`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-election.test.ts',
      title: "does not change the voter's term, vote or election timer",
    },
  },
  {
    name: 'prevote-and-leader-stickiness-disabled',
    description:
      'A node without a leader skips the pre-vote, and voters with a live leader accept its term, so a rejoining node deposes the leader.',
    source: 'Raft thesis 4.2.3 and 9.6; hashicorp/raft issue 524; etcd issue 9333',
    edits: [
      {
        file: ELECTION_FILE,
        before: "  s.role = 'precandidate';\n",
        after: '  if (s.electionAttempts > 0) return becomeCandidate(s);\n',
      },
      { file: ELECTION_FILE, before: 'hasLeaderContact && !request.transfer;', after: 'false;' },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'leaderId: "so follower can redirect clients"',
    },
  },
  {
    name: 'election-quorum-off-by-one',
    description: 'Half of the voters, rounded down, can elect a leader, so one term can have two leaders.',
    source: 'Raft paper, 5.2: a candidate needs the votes of a majority',
    edits: [
      {
        file: 'node/raft/quorum.ts',
        before: 'const majority = (voters.length >> 1) + 1;',
        after: 'const majority = voters.length >> 1;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'receiver 1: "reply false if term < currentTerm" (5.1), and ignores its contents',
    },
  },
  {
    name: 'leader-stays-without-a-quorum',
    description:
      'A leader that gets no responses does not step down, so across a one-way link its heartbeats prevent any election.',
    source:
      'Raft thesis 6.2: a leader steps down without a successful heartbeat round; one-way links in etcd and TigerBeetle',
    edits: [
      {
        file: LEADERSHIP_FILE,
        before: `if (s.now - contactAt >= election_ms) becomeFollower(s, s.term, '', 'no majority answers');
  else if (`,
        after: 'if (s.now - contactAt < election_ms && ',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-configuration.test.ts',
      title: 'confirms leadership for a read only with majorities of both the old and the new voters',
    },
  },
  {
    name: 'higher-term-ignored',
    description:
      "A leader ignores a higher term in a member's response, so that member can never rejoin the Raft group.",
    source: 'Raft paper, 5.1: a node that sees a higher term becomes a follower',
    edits: [
      {
        file: 'node/raft/heartbeat.ts',
        before: 'if (peerTerm > s.term) becomeFollower(',
        after: "if (peerTerm > s.term && s.role !== 'leader') becomeFollower(",
      },
      {
        file: 'node/raft/replication.ts',
        before: 'if (reply.term > s.term) {',
        after: "if (reply.term > s.term && s.role !== 'leader') {",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'results, term: "currentTerm, for leader to update itself"',
    },
  },
  {
    name: 'transfer-never-times-out',
    description:
      'A leadership transfer to a dead node never times out, so the leader rejects commands for the rest of its term.',
    source: 'Raft thesis 3.10: a transfer is aborted after an election timeout; hashicorp/raft issue 696',
    edits: [
      {
        file: LEADERSHIP_FILE,
        before: 'if (s.transfer !== null && s.now >= s.transfer.deadline) s.transfer = null;',
        after:
          'if (s.transfer !== null && s.now >= s.transfer.deadline) s.transfer = { ...s.transfer, deadline: s.now + 1000 };',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-membership.test.ts',
      title: 'starts no change during a leadership transfer, and resumes if the transfer fails',
    },
  },
  {
    name: 'transfer-outlives-leadership',
    description:
      'Stepping down does not end a leadership transfer, so the node rejects commands if it is elected again.',
    source: 'hashicorp/raft issue 696: the transfer flag was not cleared',
    edits: [
      {
        file: RAFT_STATE_FILE,
        before: '  s.out.snapshotTargets = [];\n  s.transfer = null;\n',
        after: '  s.out.snapshotTargets = [];\n',
      },
      {
        file: LEADERSHIP_FILE,
        before: '  s.transfer = null;\n  s.uncommittedBytes = 0;\n',
        after: '  s.uncommittedBytes = 0;\n',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-configuration.test.ts',
      title: 'elects no leader until both voter sets have a majority, and then completes the change',
    },
  },
  {
    name: 'new-leader-skips-no-op',
    description:
      'A new leader appends no no-op entry, so entries of earlier terms stay uncommitted and reads block until a command arrives.',
    source: 'Raft paper, section 8: a no-op at the start of the term',
    edits: [
      {
        file: LEADERSHIP_FILE,
        before: '  appendAsLeader(s, [{ kind: NOOP_ENTRY, payload: Buffer.alloc(0) }]);\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-paper-rpcs.test.ts',
      title: 'log[]: "term when entry was received by leader (first index is 1)"',
    },
  },
];
