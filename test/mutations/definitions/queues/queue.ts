/** Queue service mutations: lost messages, mishandled waiters, and state that differs between replicas. */
import type { Mutation } from '../../mutation.js';

const BACKLOG_FILE = 'node/services/messages/backlog.ts';
const LANES_FILE = 'node/engine/lanes.ts';
const WAITING_COMMANDS_FILE = 'node/state-machine/waiting-commands.ts';
const CONSUMERS_FILE = 'node/services/queues/consumers/consumers.ts';

export const QUEUE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'blocked-command-outcome-not-cached',
    description:
      'The outcome of a blocked command is sent once and not cached, so the message is lost if the connection drops.',
    source: "Concord's checklist: an outcome is cached until the client confirms it",
    edits: [
      {
        file: LANES_FILE,
        before: '    this.#deferredOutcomes.put([session, sequence], outcome);\n    this.#addOutcomeBytes(',
        after: '    this.#deferredOutcomes.delete([session, sequence]);\n    this.#addOutcomeBytes(',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/lanes.test.ts',
      title: 'counts deferred outcomes towards the byte limit, but always admits a command that frees space',
    },
  },
  {
    name: 'waiter-served-twice',
    description:
      'A waiter stays in the wait queue after it gets a message, so the next message is also delivered to it and lost.',
    source: "Concord's checklist: a waiter that is served leaves the wait queue",
    edits: [
      {
        file: CONSUMERS_FILE,
        before: `      this.#waiters.remove(waiter);
      if (effects.hasCapacity(waiter.session)) return next;`,
        after: `      if (effects.hasCapacity(waiter.session)) return next;
      this.#waiters.remove(waiter);`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/queue-enqueue-many.test.ts',
      title: 'delivers to a waiting consumer',
    },
  },
  {
    name: 'message-delivered-to-ended-session',
    description:
      'The waiters of an ended session stay in the wait queue, so messages are delivered to a dead session and lost.',
    source: 'Jepsen: a waiter must check its session again after waiting',
    edits: [
      {
        file: CONSUMERS_FILE,
        before: '      this.#waiters.removeSession(session);\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/unconfirmed-deliveries.test.ts',
      title: 'redelivers the message when the session ends, to the first waiter whose session is still alive',
    },
  },
  {
    name: 'cancelled-dequeue-still-served',
    description:
      'A cancelled waiter stays in the wait queue, so a message is delivered to a caller that is no longer waiting.',
    source: "Concord's checklist: the log entry that cancels a waiter also removes it from the wait queue",
    edits: [
      {
        file: WAITING_COMMANDS_FILE,
        before: '    for (const service of this.#services) service.cancelWaits?.(commands, at, this.#effects);\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/state-machine/exactly-once.ci.test.ts',
      title:
        'runs each command at most once and in order, repeats its response, and neither loses nor duplicates a message',
    },
  },
  {
    name: 'second-message-delivered-first',
    description: 'The second message of a queue is delivered before the first, which violates FIFO order.',
    source: "Concord's checklist: messages are delivered in FIFO order",
    edits: [
      {
        file: BACKLOG_FILE,
        before: 'const slot = page.firstReadySlot();\n    return {',
        after: `const slot = page.liveCount > 1 ? page.nextReadySlot(page.firstReadySlot()) : page.firstReadySlot();
    return {`,
      },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
  {
    name: 'state-machine-reads-the-clock',
    description: 'Each replica stores its local clock reading in replicated state, so the replicas diverge.',
    source: 'etcd 3.5: members whose data differ; state machine replication, Schneider 1990',
    edits: [
      {
        file: 'node/services/sessions/sessions.ts',
        before: 'openedAt: at.time }',
        after: 'openedAt: performance.now() }',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/sessions/sessions.test.ts',
      title: 'uses the index of the opening log entry as the session ID',
    },
  },
  {
    name: 'deferred-entries-sent-per-group',
    description: 'Each Raft group sends its deferred entries separately, so they do not share a disk sync.',
    source: 'Analysis of Concord: all Raft groups of a node share its links and disk syncs',
    edits: [{ file: 'node/groups/groups.ts', before: 'this.multiRaft.sendDeferredEntriesIfDue(now);', after: '' }],
    caughtBy: {
      file: 'test/unit/node/raft/raft-thrift-schedule.test.ts',
      title: 'defers all groups to the same follower, and sends their deferred entries in one loop iteration',
    },
  },
  {
    name: 'dequeue-never-times-out',
    description: 'The leader proposes no entry when only time passes, so a dequeue from an idle queue never times out.',
    source: "Concord's checklist: cluster time advances even without writes",
    edits: [
      {
        file: 'node/replicas/replica.ts',
        before: '!this.raft.isEstablishedLeader ||',
        after: 'this.#applied >= 0 ||',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/replicas/ticks.test.ts',
      title: 'times out automatically with a single log entry',
    },
  },
  {
    name: 'queue-accepted-by-wrong-shard',
    description: 'A shard accepts messages for a queue of another shard, so they are acknowledged but never delivered.',
    source: "Concord's checklist: a queue's name alone determines its shard",
    edits: [
      {
        file: 'node/shards/shard-check.ts',
        before: 'if (destination.group === group) return body',
        after: 'if (shardCount > 0) return body',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/shards/shard-check.test.ts',
      title: 'rejects a queue of another shard, and names the correct shard',
    },
  },
  {
    name: 'reservation-kept-after-cancellation',
    description: 'The message of a cancelled dequeue stays reserved for it, so the message is never delivered.',
    source: "Concord's checklist: a message that was not returned to a caller still belongs to the queue",
    edits: [
      {
        file: CONSUMERS_FILE,
        before: 'of toReceipts(messages)) cancelDelivery(this.#lifecycle, queue, id, delivery, at);',
        after: 'of toReceipts(messages)) if (id < 0) cancelDelivery(this.#lifecycle, queue, id, delivery, at);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/unconfirmed-deliveries.test.ts',
      title: 'requeues the message at its old position if the take is cancelled, and responds to retries with VOID',
    },
  },
  {
    name: 'unconfirmed-delivery-lost-with-session',
    description: "A message is deleted if its consumer's session ends before confirming the delivery.",
    source: "Concord's checklist: no acknowledged message is lost",
    edits: [
      {
        file: 'node/services/queues/consumers/ended-sessions.ts',
        before: 'of toReceipts(messages)) cancelDelivery(lifecycle, queue, id, delivery, at);',
        after: 'of toReceipts(messages)) if (delivery > 0) completeOnArrival(lifecycle, queue, id, at);',
      },
      {
        file: 'node/services/queues/consumers/ended-sessions.ts',
        before: '{ cancelDelivery }',
        after: '{ completeOnArrival }',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/unconfirmed-deliveries.test.ts',
      title: 'redelivers the message when the session ends, to the first waiter whose session is still alive',
    },
  },
  {
    name: 'confirmed-message-redelivered',
    description:
      'A confirmed delivery is treated as unconfirmed, so the message is also delivered to another consumer.',
    source: "Concord's checklist: a message that dequeue has returned belongs only to that caller",
    edits: [
      {
        file: CONSUMERS_FILE,
        before: 'completeOnArrival(this.#lifecycle, queue, id, at);',
        after: 'cancelDelivery(this.#lifecycle, queue, id, messages[i + 1] as number, at);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/unconfirmed-deliveries.test.ts',
      title: 'deletes the message when a later command confirms all earlier responses',
    },
  },
  {
    name: 'cancelled-dequeue-confirmed',
    description: 'The client library confirms a message that arrives for a cancelled dequeue, so the message is lost.',
    source: "Concord's checklist: a message that was not returned to a caller still belongs to the queue",
    edits: [
      {
        file: 'protocol/client/session/lanes/lane.ts',
        before: 'if (hasMessages && call.isVoided) {',
        after: 'if (hasMessages && call.sequence < 0) {',
      },
      // Each of these two checks would also requeue the message.
      {
        file: 'protocol/client/session/lanes/lane.ts',
        before: 'call.reservesMessages && outcome.ok) return;',
        after: 'outcome.lane < 0) return;',
      },
      {
        file: 'protocol/client/session/lanes/lane.ts',
        before: 'if (!isDelivered) {',
        after: 'if (!isDelivered && !call.isVoided) {',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/unconfirmed-deliveries.ci.test.ts',
      title: 'requeues a message that arrives for an aborted waiting dequeue, even if the cancellation is lost',
    },
  },
];
