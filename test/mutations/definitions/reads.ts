/**
 * Mutations of reads that bypass the log: ReadIndex, its heartbeat rounds, and the conditions that a read waits for.
 */
import type { Mutation } from '../mutation.js';

const HEARTBEAT_FILE = 'node/raft/heartbeat.ts';
const READS_FILE = 'node/raft/reads.ts';
const SUBSCRIPTIONS_FILE = 'node/requests/subscriptions.ts';
const SUBSCRIPTIONS_TEST = 'test/simulation/scenarios/sessions/subscriptions.ci.test.ts';

export const READ_MUTATIONS: readonly Mutation[] = [
  {
    name: 'subscription-without-read-barrier',
    description: 'A leader serves a subscription without confirming its leadership, so it can send a stale job status.',
    source: 'Raft thesis 6.4',
    caughtBy: {
      file: SUBSCRIPTIONS_TEST,
      title: 'are not served by a partitioned leader, which ends them when it steps down',
    },
    edits: [
      {
        file: SUBSCRIPTIONS_FILE,
        before: 'barrierIndex: replica.raft.log.last + 1,',
        after: 'barrierIndex: replica.raft.log.last,',
      },
    ],
  },
  {
    name: 'subscription-without-backpressure',
    description: 'A leader keeps sending pages to a subscriber that does not read them, and buffers them all.',
    source: 'analysis of Concord',
    caughtBy: {
      file: SUBSCRIPTIONS_TEST,
      title: 'buffer a limited amount for a slow subscriber, which later receives every event',
    },
    edits: [
      {
        file: SUBSCRIPTIONS_FILE,
        before: 'subscriber.unsentBytes += outcome.bytes.length;',
        after: 'subscriber.unsentBytes = 0;',
      },
    ],
  },
  {
    name: 'subscription-resumed-at-its-first-cursor',
    description:
      'A client reopens a subscription with its first argument, so a listener skips events after a failover.',
    source: 'analysis of Concord',
    caughtBy: {
      file: SUBSCRIPTIONS_TEST,
      title: 'deliver each event once and in order across lost connections and a failover',
    },
    edits: [
      {
        file: 'protocol/client/session/subscriptions.ts',
        before: 'this.#argument = this.#operation.subscription?.next(this.#argument, value);',
        after: '',
      },
    ],
  },
  {
    name: 'read-without-leadership-check',
    description:
      'A leader serves reads without confirming its leadership, so a leader that was paused returns stale data.',
    source: 'Raft thesis 6.4; redisraft issue 19, stale reads after a pause',
    edits: [{ file: READS_FILE, before: 'read.round > round || read.index < 0', after: 'read.index < 0' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-membership.test.ts',
      title: 'commits and confirms reads only with majorities of both the old and the new voters',
    },
  },
  {
    name: 'read-confirmed-by-an-older-round',
    description:
      'A read is confirmed by a heartbeat round that was sent before the read arrived, so responses delayed by a pause confirm a stale read.',
    source: 'etcd issue 20418: the response to an earlier heartbeat confirmed a later read',
    edits: [
      {
        file: 'node/raft/multi-raft.ts',
        before: 'return this.#round + 1;',
        after: 'return Math.max(1, this.#round - 1);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-reads.test.ts',
      title: 'is rejected on an isolated leader, and on followers that forwarded it to that leader',
    },
  },
  {
    name: 'read-before-a-commit-of-its-term',
    description:
      'A new leader serves reads before committing an entry of its term, so it can miss writes that its predecessor acknowledged.',
    source: 'Raft thesis 6.4, step 1; etcd issue 7331; tikv issue 9208',
    edits: [
      {
        file: READS_FILE,
        before: 'index: readIndexOf(s)',
        after: 'index: Math.max(s.commit, readIndexOf(s))',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-reads.test.ts',
      title: 'waits until an entry of the leader’s own term is committed',
    },
  },
  {
    name: 'read-before-it-is-applied',
    description:
      'A confirmed read is served before its read index is applied, so a lagging follower returns stale data.',
    source: 'Raft thesis 6.4, step 4; etcd issue 3879',
    edits: [
      {
        file: 'node/replication/replicas/pending-reads.ts',
        before: 'else if (index <= this.#replica.applied && !this.#replica.suspended)',
        after: 'else if (!this.#replica.suspended)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/groups/log-replay.test.ts',
      title: 'rejects a read with NO_LEADER if it would have to wait long for the replay',
    },
  },
  {
    name: 'read-index-request-id-reused',
    description:
      'ReadIndex request IDs wrap around after four requests, so the response to an older request confirms a newer one.',
    source: 'etcd issue 20418, fixed by etcd/raft pull request 397',
    edits: [
      {
        file: 'node/replication/groups/groups.ts',
        before: 'nextContext: () => ++this.#lastReadContext,',
        after: 'nextContext: () => (this.#lastReadContext = (this.#lastReadContext + 1) % 4),',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/consensus/reads.ci.test.ts',
      title: 'gives each ReadIndex request of a follower a new ID, so that a late response confirms no later read',
    },
  },
  {
    name: 'follower-serves-reads-locally',
    description:
      'A follower serves reads at its own commit index without querying the leader, so a partitioned follower returns stale data.',
    source: 'Jepsen: stale reads in etcd 0.4 and Consul',
    edits: [
      {
        file: READS_FILE,
        before: "  send(s, s.leader, { kind: 'read_index', group: s.group, term: s.term, context });",
        after: '  onReadIndexReply(s, { context, index: s.commit, refused: false } as ReadIndexReply);',
      },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
  {
    name: 'forwarded-read-not-retried-on-failover',
    description: 'Reads that were forwarded to a failed leader are not retried, so they block until their deadline.',
    source: 'etcd issue 5214: waiting for a response that never comes after a leader change',
    edits: [
      {
        file: 'node/raft/state.ts',
        before: `  for (const context of s.forwardedAtByRead.keys()) s.out.readResults.push({ context, index: 0, refused: true });
  s.forwardedAtByRead.clear();
`,
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/raft/raft-non-members.test.ts',
      title: 'forgets an unresponsive leader, and rejects the reads that it had forwarded',
    },
  },
  {
    name: 'lost-forwarded-read-not-resent',
    description:
      'A forwarded read that was lost in the network is not resent, so it gets no response until the leader changes.',
    source: "Concord's simulator",
    edits: [{ file: HEARTBEAT_FILE, before: '  resendForwardedReads(s);\n', after: '' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-reads.test.ts',
      title: 'is resent, oldest first and at most once per resend_ms, if an active leader has not replied',
    },
  },
];
