/** Client library mutations: sequence numbers, retries, indefinite errors, and the duration of a session's lease. */
import type { Mutation } from '../mutation.js';

const LANE_FILE = 'protocol/client/session/lanes/lane.ts';
const PIPELINE_FILE = 'protocol/client/session/lanes/pipeline.ts';
const SESSION_FILE = 'protocol/client/session/session.ts';
const RENEWER_FILE = 'protocol/client/keepalive/renewer.ts';
const BROKEN_PATHS_TEST = 'test/simulation/scenarios/network/broken-paths.ci.test.ts';

export const CLIENT_MUTATIONS: readonly Mutation[] = [
  {
    name: 'command-overtakes-open-batch',
    description: 'A command that cannot be batched is sent before the batch of earlier calls.',
    source: "Concord's checklist: the commands of a lane run in call order",
    edits: [
      {
        file: LANE_FILE,
        before: '    this.#batcher.close();\n    this.#pipeline.sendQueue.push(call);',
        after: '    this.#pipeline.sendQueue.push(call);',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/command-batching.ci.test.ts',
      title: 'runs batched calls in call order with other commands and before the client closes',
    },
  },
  {
    name: 'batched-call-in-flight-reported-as-definite',
    description: 'A call that is aborted while its batch is in flight fails with a definite error, although it runs.',
    source: 'Maelstrom: a timeout is indefinite',
    edits: [
      { file: 'protocol/client/session/calls/call.ts', before: ' || this.batch?.mayHaveRun === true', after: '' },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/command-batching.ci.test.ts',
      title: 'fails an aborted call with a definite error only if its batch was not sent',
    },
  },
  {
    name: 'retry-with-new-sequence-number',
    description:
      'A command that timed out is retried with a new sequence number, so it runs twice if the first attempt succeeded.',
    source: 'etcd issue 18424: clients that retry non-idempotent requests',
    edits: [
      {
        file: 'protocol/client/session/connection.ts',
        before: 'return this.lane(destination.group).submit(spec, resolved);',
        after: `const submit = () => this.lane(destination.group).submit(spec, resolved);
      return submit().catch((error: unknown) => {
        if (error instanceof ConcordError && error.code === 'TIMEOUT') return submit();
        throw error;
      });`,
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/session/client-blocked-event-loop.test.ts',
      title: 'fails with TIMEOUT about a second after resuming if no response arrives',
    },
  },
  {
    name: 'cancelled-sequence-number-reused',
    description:
      "The sequence number of a cancelled command is reused, so the next command gets the cancelled one's response and never runs.",
    source: "Concord's checklist: a sequence number that was sent is never reused",
    edits: [
      {
        file: PIPELINE_FILE,
        before: '    // The whole lane is blocked until this call gets a response, so resend it now.\n',
        after: '    if (this.window.retract(call)) call.markDone();\n',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/session/client-pending.test.ts',
      title: 'cancels the wait on the server even if the call is aborted before the "pending" response',
    },
  },
  {
    name: 'watermark-ahead-of-replies',
    description:
      'The client confirms all commands that it has sent, not only those that got a response, so the Raft group discards responses that are still in flight.',
    source: 'LogCabin: first outstanding RPC of a client',
    edits: [
      {
        file: 'protocol/client/session/lanes/send-window.ts',
        before: 'return this.#firstSequence - 1;',
        after: 'return this.#nextSequence - 1;',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/session/client-pending.test.ts',
      title: 'resends the command to recover an outcome that was lost with the connection',
    },
  },
  {
    name: 'lost-connection-reported-as-definite',
    description:
      'A command whose connection was lost fails with a definite error although it was executed, so the caller repeats it.',
    source: 'Maelstrom: a timeout is indefinite; etcd issue 14890',
    edits: [
      {
        file: LANE_FILE,
        before: `    call.markInDoubt();
    this.#pipeline.clearBarrier(call);
    this.#pipeline.scheduleResend(call);`,
        after: '    this.#pipeline.clearBarrier(call);\n    this.#pipeline.scheduleResend(call);',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/session/client-session.test.ts',
      title:
        'fails commands on expiry, with a definite error if they were never sent and an indefinite error otherwise',
    },
  },
  {
    name: 'request-id-reused-immediately',
    description: "A cancelled request's ID is reused immediately, so its late response is matched to the next request.",
    source: 'request IDs in pipelined protocols; etcd issue 20418 is a bug of this kind',
    edits: [
      {
        file: 'protocol/client/links/request-table.ts',
        before: '    this.#size--;\n    return value;',
        after: '    this.#size--;\n    this.#lastId = id - 1;\n    return value;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replication/replicas/ring-buffers.test.ts',
      title: 'does not match the late response of a removed request to the next request',
    },
  },
  {
    name: 'pending-outcome-not-requested-again',
    description:
      'After a leader change, the client does not request the outcome of a blocked command again, so the call never completes.',
    source: 'etcd issue 5214: every accepted request must get a response',
    edits: [
      {
        file: PIPELINE_FILE,
        before: '      for (const call of this.pendingBySequence.values()) this.#resends.add(call);\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/session/client-pending.test.ts',
      title: 'resends the command to recover an outcome that was lost with the connection',
    },
  },
  {
    name: 'lease-counted-from-keepalive-response',
    description:
      "The client counts its lease from the keepalive's response instead of from its sending, so the session expires earlier than the client assumes.",
    source: 'Raft thesis 6.4.1: a lease begins when its heartbeat is sent',
    edits: [
      {
        file: SESSION_FILE,
        before: 'sent_ms + this.#leaseDuration_ms',
        after: 'this.#timers.now() + this.#leaseDuration_ms',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/session/client-session.test.ts',
      title: 'measures its lease from when a keepalive was sent, not from when the response arrived',
    },
  },
  {
    name: 'lease-ignores-clock-drift',
    description: "The client relies on the full TTL by its own clock, which may run slower than the leader's clock.",
    source: 'Raft thesis 6.4.1: bounded clock drift; contract 10',
    edits: [
      {
        file: SESSION_FILE,
        before: 'discountClockDrift(this.#settings.ttl_ms)',
        after: 'this.#settings.ttl_ms',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/session/client-session.test.ts',
      title: 'is suspended if no keepalive succeeds within the TTL minus clock drift, and resumes after the next one',
    },
  },
  {
    name: 'no-keepalives-while-event-loop-blocked',
    description:
      'No keepalives are sent while an application blocks its event loop, so it loses its locks and its jobs are redelivered repeatedly.',
    source: 'Kafka KIP-62: heartbeats from a separate thread',
    edits: [
      { file: RENEWER_FILE, before: '    if (untilDue_ms <= 0 && !isHung) sendKeepalives(renewal);\n', after: '' },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/sessions/sessions.ci.test.ts',
      title: "keeps the session and its locks while the client's event loop is blocked",
    },
  },
  {
    name: 'keepalive-thread-ignores-leader-change',
    description:
      'The keepalive thread of a blocked application contacts only the original leader, so the session expires if that node fails.',
    source: "Concord's checklist: a retry must try another node",
    edits: [
      {
        file: RENEWER_FILE,
        before: 'renewal.consecutiveMisses++ === 0 && bestRoute !== undefined',
        after: 'bestRoute !== undefined',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/sessions/sessions.ci.test.ts',
      title: "keeps the session and its locks while the client's event loop is blocked",
    },
  },
  {
    name: 'discarded-cache-write-not-resent',
    description: 'A cache write fails although the stopping node has reported that it never began the write.',
    source: 'analysis of Concord',
    edits: [{ file: 'protocol/client/session/calls/query.ts', before: ' && !wasDiscarded', after: '' }],
    caughtBy: {
      file: 'test/simulation/scenarios/membership/graceful-shutdown.ci.test.ts',
      title: 'sends a cache write to another node if it crosses the close of its connection',
    },
  },
  {
    name: 'cache-write-resent-to-another-node',
    description: 'A cache write that was sent on a broken path goes to a substitute, and so can run twice.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/client/session/calls/query.ts',
        before: 'if (this.#isBoundToInstance()) return ifUntried(',
        after: 'if (false) return ifUntried(',
      },
    ],
    caughtBy: { file: BROKEN_PATHS_TEST, title: 'only to the node that has run it' },
  },
  {
    name: 'cache-write-resent-to-new-process',
    description: 'A relay takes a cache write to a restarted node, which cannot know that the write has run.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/client/session/calls/query.ts',
        before: 'link.instanceId !== this.#instanceId',
        after: 'false',
      },
    ],
    caughtBy: { file: BROKEN_PATHS_TEST, title: 'does not resend a write to a new process of the node' },
  },
  {
    name: 'write-overtakes-rerouted-write',
    description: 'A cache write goes to a substitute, and an earlier write that a relay then delivers replaces it.',
    source: 'analysis of Concord',
    edits: [{ file: 'protocol/client/cache/write-order.ts', before: ' || link.isRerouting', after: '' }],
    caughtBy: { file: BROKEN_PATHS_TEST, title: 'keeps the order of the writes' },
  },
  {
    name: 'unanswered-cache-write-resent',
    description: 'A stopping node lets its client resend a cache write that has taken effect.',
    source: 'analysis of Concord',
    edits: [{ file: 'node/network/clients.ts', before: 'this.#unansweredCacheWrites.size > 0', after: 'false' }],
    caughtBy: {
      file: 'test/simulation/scenarios/membership/graceful-shutdown.ci.test.ts',
      title: 'does not resend a cache write that a node has received but not answered before it closes',
    },
  },
];
