/** Mutations of sessions and lanes: exactly-once execution, definite errors, and session expiry. */
import type { Mutation } from '../mutation.js';

const COMMANDS_FILE = 'node/requests/command-proposer.ts';
const LANES_FILE = 'node/engine/lanes.ts';
const GROUP_MACHINE_FILE = 'node/state-machine/group-machine.ts';
const REPLICA_FILE = 'node/replication/replicas/replica.ts';
const SWEEPER_FILE = 'node/replication/leader/session-sweeper.ts';
const SESSION_EXPIRY_FILE = 'node/replication/leader/session-expiry.ts';

export const SESSION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'retry-executed-again',
    description: 'A retried command is not deduplicated, so it runs twice.',
    source: 'Raft thesis 6.3; etcd issue 18424, a client that retries',
    edits: [
      {
        file: LANES_FILE,
        before: 'if (this.#hasRun(lane, sequence)) return this.#readResponse(lane, sequence);',
        after: `if (sequence < responses.last) return this.#readResponse(lane, sequence);
    if (sequence === responses.last) responses.last--;`,
      },
    ],
    caughtBy: { workload: 'queue', seed: 5 },
  },
  {
    name: 'response-not-cached',
    description:
      'A command is recorded as executed but its response is not cached, so a retry after a lost response gets no result.',
    source: "Raft thesis 6.3: the session stores the response; Concord's checklist: cached responses survive restarts",
    edits: [
      {
        file: LANES_FILE,
        before: 'lane.responses.append(RESPONSE_RESULT, outcome.bytes);',
        after: 'lane.responses.append(RESPONSE_DEFERRED, NO_BYTES);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/lanes.test.ts',
      title: 'returns the cached response for a duplicate sequence number, even if the payload differs',
    },
  },
  {
    name: 'unconfirmed-response-discarded',
    description:
      'The first unconfirmed response is discarded with the confirmed ones, so a retry of that command gets no result.',
    source: 'LogCabin: first outstanding RPC of a client',
    edits: [
      {
        file: LANES_FILE,
        before: 'this.dropConfirmed(lane, confirmed);',
        after: 'this.dropConfirmed(lane, confirmed + 1);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/lanes.test.ts',
      title: 'leaves the state unchanged if a command arrives after a gap',
    },
  },
  {
    name: 'lane-gap-not-rejected',
    description:
      'A command runs although its predecessor has not arrived, so ordering is lost and its response is cached under the wrong sequence number.',
    source: "Concord's checklist: command n runs only after command n - 1",
    edits: [
      {
        file: LANES_FILE,
        before: 'if (sequence > responses.last + 1)',
        after: 'if (sequence > responses.last + 1024)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/lanes.test.ts',
      title: 'runs a sequence number only after its predecessor',
    },
  },
  {
    name: 'ended-session-gets-a-lane-again',
    description:
      'Any session without a lane gets a new one, even an ended session, so commands from before its cleanup run again.',
    source: 'Raft thesis 6.3: an expired client is rejected and never re-registered; LogCabin SESSION_EXPIRED',
    edits: [
      { file: COMMANDS_FILE, before: 'session === 0 || machine.hasLane(session)', after: 'session >= 0' },
      {
        file: GROUP_MACHINE_FILE,
        before: 'if (openAtIndex === undefined) return SESSION_EXPIRED;',
        after: 'if (openAtIndex === undefined) return undefined;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/requests/commands.ci.test.ts',
      title: 'rejects a command of an expired session with an indefinite SESSION_EXPIRED error',
    },
  },
  {
    name: 'unknown-session-reported-as-ended',
    description:
      'A shard leader that does not know a session yet reports it as ended, so a live client loses its session.',
    source: "Concord's checklist: a shard distinguishes ended sessions from unknown ones",
    edits: [
      {
        file: COMMANDS_FILE,
        before: 'Math.max(session, machine.sessionSweepIndex)',
        after: 'Math.max(0, machine.sessionSweepIndex)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/requests/commands.ci.test.ts',
      title: 'holds (parks) commands until the session is known, then runs them in sequence order',
    },
  },
  {
    name: 'ended-session-served',
    description:
      'A shard leader creates a lane for a session that it knows has ended, so the session stays usable forever.',
    source: 'Raft thesis 6.3; Jepsen: etcd locks held by ended sessions',
    edits: [{ file: COMMANDS_FILE, before: 'if (this.#groups.sessions.isOpen(session))', after: 'if (session > 0)' }],
    caughtBy: {
      file: 'test/unit/node/requests/commands.ci.test.ts',
      title: 'rejects a command of an expired session with an indefinite SESSION_EXPIRED error',
    },
  },
  {
    name: 'unknown-session-lanes-removed',
    description:
      'A session that the node does not know yet is treated as ended, so the lanes of live clients are removed.',
    source: "Concord's checklist: a shard distinguishes ended sessions from unknown ones",
    edits: [
      { file: SWEEPER_FILE, before: 'if (id <= readableIndex && !', after: 'if (!' },
      {
        file: SWEEPER_FILE,
        before: 'encodeSweepEntry(readableIndex, batch)',
        after: 'encodeSweepEntry(Math.max(readableIndex, ...batch) + 1, batch)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/leader/session-sweeper.ci.test.ts',
      title: "advances the shard's `sweptIndex` to at least the coordination log index of the session's end",
    },
  },
  {
    name: 'cancel-does-not-consume-sequence-number',
    description:
      'Cancelling a command does not consume its sequence number, so the lane stalls or a delayed copy of the command still runs.',
    source: "Concord's checklist: a sequence number that was sent must be consumed before its command is abandoned",
    edits: [
      {
        file: GROUP_MACHINE_FILE,
        before: 'if (!this.#endedSessions.includes(session)) this.#lanes',
        after: 'if (!this.#endedSessions.includes(session) && operation !== LANE_VOID_OPERATION) this.#lanes',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/state-machine/group-machine.test.ts',
      title:
        'responds to `lane.void` by cancelling a command that has not arrived, or with the response of one that has run',
    },
  },
  {
    name: 'cancel-hides-executed-command',
    description:
      'Cancelling a command that has already run returns a definite error, so the caller repeats the command.',
    source: 'Maelstrom: a definite error guarantees no effect',
    edits: [
      {
        file: GROUP_MACHINE_FILE,
        before: ': cached;\n    if (!isVoid',
        after: ": isVoid && cached.form === 'result' ? CANCELLED : cached;\n    if (!isVoid",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/state-machine/group-machine.test.ts',
      title:
        'responds to `lane.void` by cancelling a command that has not arrived, or with the response of one that has run',
    },
  },
  {
    name: 'lost-leadership-reported-as-definite',
    description:
      'A deposed leader fails its proposed commands with a definite error, although its successor can commit them.',
    source: 'etcd issue 5214; Maelstrom: a definite error guarantees no effect',
    edits: [
      {
        file: REPLICA_FILE,
        before: "new ConcordError('NOT_LEADER', undefined, { definite: false })",
        after: "new ConcordError('NOT_LEADER')",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/requests/commands.ci.test.ts',
      title: 'fails in-flight commands immediately with an indefinite error when the node loses leadership',
    },
  },
  {
    name: 'waiters-outlive-leadership',
    description:
      'Requests keep waiting for their log index after leadership is lost, so they get the response of a different command at that index.',
    source: "the Students' Guide to Raft, 2016: a log index does not identify a command",
    edits: [
      {
        file: REPLICA_FILE,
        before: 'for (const waiter of this.#waiters.clear())',
        after: 'for (const waiter of new Array<CommandWaiter>())',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/requests/commands.ci.test.ts',
      title: 'fails in-flight commands immediately with an indefinite error when the node loses leadership',
    },
  },
  {
    name: 'keepalive-not-confirmed',
    description:
      'A leader acknowledges keepalives without confirming its leadership, while its successor expires the session.',
    source: 'etcd issue 15247: a deposed leader and its leases',
    edits: [
      {
        file: SESSION_EXPIRY_FILE,
        before: 'this.#replica.confirmRead(deadline, onConfirmed, isUrgent);',
        after: 'onConfirmed(null);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/leader/session-expiry.ci.test.ts',
      title: 'starts an immediate heartbeat round only for a first keepalive or after a long idle period',
    },
  },
  {
    name: 'keepalive-waits-for-distant-heartbeat',
    description: 'A keepalive waits for a heartbeat at any interval, so a short pause of a node ends a lease.',
    source: 'A bug of Concord 0.7.0',
    edits: [{ file: SESSION_EXPIRY_FILE, before: 'if (!isUrgent)', after: 'if (false)' }],
    caughtBy: {
      file: 'test/simulation/scenarios/consensus/mixed-timeouts.ci.test.ts',
      title: "keeps the lease of a node's cache valid while the follower pauses for 1 s",
    },
  },
  {
    name: 'keepalive-acknowledged-while-ending',
    description:
      "A keepalive is acknowledged while the session's expiry is being committed, so the session ends while its client holds a valid lease.",
    source: 'etcd pull request 12531: a lease renewed and revoked concurrently',
    edits: [{ file: SESSION_EXPIRY_FILE, before: 'this.#expiryProposedAt.has(session) ||', after: 'false ||' }],
    caughtBy: {
      file: 'test/unit/node/replication/leader/session-expiry.ci.test.ts',
      title: "responds to a keepalive with RETRY while the session's expiry is uncommitted",
    },
  },
  {
    name: 'ttl-counted-from-session-start',
    description:
      "A new leader counts TTLs from each session's opening instead of from its own election, so live sessions expire.",
    source: 'etcd issue 9395 and Consul pull request 912: leases across a leader change',
    edits: [
      {
        file: SESSION_EXPIRY_FILE,
        before: 'this.#renewedAtBySession.set(session.id, now);\n    this.#nextCheckAt = now;',
        after: 'this.#renewedAtBySession.set(session.id, session.openedAt);\n    this.#nextCheckAt = now;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/leader/session-expiry.ci.test.ts',
      title: 'restarts the TTL under a new leader',
    },
  },
  {
    name: 'isolated-leader-keeps-shards',
    description:
      "A shard leader that is cut off from the coordination group's leader keeps its shards although other nodes have contact, so it serves ended sessions.",
    source:
      "Concord's checklist: a shard distinguishes ended sessions from live ones, even if its leader is partitioned",
    edits: [
      {
        file: 'node/replication/leader/isolation-guard.ts',
        before: 'if (inContact.length === 0) return;',
        after: 'if (inContact.length >= 0) return;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/sessions/sessions.ci.test.ts',
      title:
        'transfers shard leadership away from a node that cannot reach the coordination leader, so that closed sessions are cleaned up',
    },
  },
];
