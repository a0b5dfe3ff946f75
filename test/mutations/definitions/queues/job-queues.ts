/** Job queue mutations: jobs that are lost, processed twice, or delivered to two workers concurrently. */
import type { Mutation } from '../../mutation.js';

const MESSAGE_STORE_FILE = 'node/services/messages/message-store.ts';
const COMMANDS_FILE = 'node/services/queues/commands/commands.ts';
const PRODUCE_HANDLER_FILE = 'node/services/queues/commands/produce-handler.ts';
const MESSAGE_QUEUE_FILE = 'node/services/messages/message-queue.ts';
const DISPATCH_FILE = 'node/services/queues/consumers/dispatch.ts';
const SETTLEMENT_FILE = 'node/services/queues/consumers/settlement.ts';
const LIFECYCLE_FILE = 'node/services/queues/lifecycle/message-lifecycle.ts';

export const JOB_QUEUE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'stale-receipt-accepted',
    description:
      'An ack with a stale receipt is accepted while another worker has the message, so the job is lost if that worker fails.',
    source: 'NATS: the acknowledgement of the first consumer will be considered',
    edits: [
      {
        file: SETTLEMENT_FILE,
        before: 'if (isStale || stateOf(bits) === STATES.reserved)',
        after: 'if (stateOf(bits) === STATES.reserved)',
      },
    ],
    caughtBy: { workload: 'workers', seed: 14 },
  },
  {
    name: 'visibility-timeout-never-fires',
    description: 'Visibility timeouts never fire, so a message that a worker abandons is never redelivered.',
    source: 'nats-server#7680: messages that are stuck',
    edits: [
      {
        file: MESSAGE_STORE_FILE,
        before: 'this.#firstDueOnClock(TIMER_CLOCKS.cluster, time);',
        after: 'this.#firstDueOnClock(TIMER_CLOCKS.cluster, Math.min(time, 0));',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/poison-messages.test.ts',
      title: 'redelivers the message after at most 30 s without counting a failure',
    },
  },
  {
    name: 'visibility-extension-ignored',
    description:
      'An extension of the visibility timeout is acknowledged but ignored, so the message is redelivered at the original deadline.',
    source: 'OptimalBits/bull: stalled jobs that are processed twice',
    edits: [
      {
        file: LIFECYCLE_FILE,
        before: 'due: until,',
        after: 'due: location.page.recordAt(location.slot).due || until,',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/work-queue.test.ts',
      title: 'extends the visibility timeout, even after it expired if the message was not redelivered',
    },
  },
  {
    name: 'late-acknowledgement-ignored',
    description:
      'An ack after the visibility timeout reports success but does not remove the message, so the message is redelivered.',
    source: "Concord's checklist: no message is delivered after its acknowledgement",
    edits: [
      {
        file: COMMANDS_FILE,
        before: 'if (location !== undefined) this.#lifecycle.complete(queue, location, null, at);',
        after:
          'if (location !== undefined && code === ACK_STATUS.done) this.#lifecycle.complete(queue, location, null, at);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/work-queue.test.ts',
      title: 'succeeds with the status "late" and removes a message that timed out but was not yet redelivered',
    },
  },
  {
    name: 'released-message-lost',
    description: 'A message that a worker releases without a failure is deleted instead of requeued.',
    source: "Concord's checklist: no worker can cause a job to be lost",
    edits: [
      {
        file: COMMANDS_FILE,
        before: 'if (release) releaseJob(this.#lifecycle, queue, location, delay_ms ?? 0, at);',
        after: 'if (release) this.#lifecycle.complete(queue, location, null, at);',
      },
    ],
    caughtBy: { workload: 'workers', seed: 14 },
  },
  {
    name: 'follow-ups-produced-on-stale-receipt',
    description: 'A transactional ack with a stale receipt still produces its follow-up messages.',
    source: "Concord's checklist: a transactional ack is atomic",
    edits: [
      {
        file: COMMANDS_FILE,
        before: 'checkAckedJobsExist(this.#lifecycle, acks, at) ??',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/work-queue.test.ts',
      title: 'acknowledges a message and produces its follow-up messages atomically',
    },
  },
  {
    name: 'follow-ups-produced-on-repeated-ack',
    description: 'A transactional ack of an already completed message produces its follow-up messages again.',
    source: 'a past Concord bug',
    edits: [
      {
        file: COMMANDS_FILE,
        before: ' ?? (status.location ? undefined : messageNotFound(queue, id))',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/work-queue.test.ts',
      title: 'produces no follow-up message for a message that was already acknowledged',
    },
  },
  {
    name: 'lowest-priority-first',
    description: 'Messages with a low priority are delivered before messages with a higher priority.',
    source: "Concord's checklist: priority 9 is delivered first",
    edits: [
      {
        file: MESSAGE_QUEUE_FILE,
        before: `for (let priority = PRIORITY.highest; priority >= PRIORITY.lowest; priority--) {
      const message = this.#backlogsByPriority[priority]?.firstReady();`,
        after: `for (let priority = PRIORITY.lowest; priority <= PRIORITY.highest; priority++) {
      const message = this.#backlogsByPriority[priority]?.firstReady();`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/poison-messages.test.ts',
      title: 'redelivers a quarantined message in priority order',
    },
  },
  {
    name: 'message-delay-ignored',
    description: 'A delayed message is delivered before its delay has elapsed.',
    source: "Concord's checklist: no message is delivered before its delay has elapsed",
    edits: [
      {
        file: LIFECYCLE_FILE,
        before: 'withExpiryFlag(due > 0 ? withState(NEW_MESSAGE_BITS, STATES.delayed) : NEW_MESSAGE_BITS,',
        after: 'withExpiryFlag(NEW_MESSAGE_BITS,',
      },
    ],
    caughtBy: { workload: 'workers', seed: 14 },
  },
  {
    name: 'dedup-id-expires-early',
    description: "A deduplication ID expires too early, so a producer's retry creates a second job.",
    source: "Concord's checklist: a duplicate within the deduplication window is not produced again",
    edits: [
      {
        file: PRODUCE_HANDLER_FILE,
        before: 'at.time + settings.get(queue).dedup_window_ms',
        after: 'at.time + settings.get(queue).dedup_window_ms / 1000',
      },
      {
        file: 'node/services/queues/deduplication/dedup-window.ts',
        before: '+ this.#windowDurationOf(queue);',
        after: '+ this.#windowDurationOf(queue) / 1000;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/dedup-ids.test.ts',
      title: "drops a duplicate within the queue's deduplication window, even after the original is acknowledged",
    },
  },
  {
    name: 'concurrency-limit-applied-per-worker',
    description: "A queue's concurrency limit is applied to each worker instead of to all workers together.",
    source: "Concord's checklist: the concurrency limit applies to the whole queue",
    edits: [
      {
        file: DISPATCH_FILE,
        before: 'concurrency - (messages.find(queue)?.countInState(STATES.taken) ?? 0);',
        after: 'concurrency;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/work-queue.test.ts',
      title: 'enforces the concurrency limit across all workers, and delivers nothing while paused',
    },
  },
  {
    name: 'unconfirmed-delivery-counted-as-failure',
    description:
      'A delivery to an already dead worker counts as a failure, so the job is dead-lettered after five such deliveries.',
    source: 'a past Concord bug',
    edits: [
      {
        file: SETTLEMENT_FILE,
        before: 'if (isUnconfirmed(bits) && !lifecycle.quarantine.recordUnconfirmed(queue, location.id)) {',
        after: 'if (isUnconfirmed(bits) && location.id < 0) {',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/poison-messages.test.ts',
      title: 'counts no failure, even after several such deliveries',
    },
  },
  {
    name: 'all-jobs-of-dead-worker-fail',
    description:
      'Every in-flight job of a dead worker counts as failed, so a poison message also dead-letters the jobs delivered with it.',
    source: 'a past Concord bug',
    edits: [
      {
        file: SETTLEMENT_FILE,
        before: "if (wasAlone) failJob(lifecycle, queue, location, 'lost', delay_ms, at);",
        after: "if (location.id > 0) failJob(lifecycle, queue, location, 'lost', delay_ms, at);",
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/poison-messages.test.ts',
      title: 'redelivers each message alone, and gives its worker no other message for a minute',
    },
  },
  {
    name: 'delay-excludes-cluster-downtime',
    description:
      "A message's delay does not elapse while the cluster is down, so the message can be delivered hours late.",
    source: 'a past Concord bug',
    edits: [
      {
        file: LIFECYCLE_FILE,
        before: 'dueTimeAfter(at, delay_ms || every_ms)',
        after: 'dueTimeAfter({ ...at, date: at.time }, delay_ms || every_ms)',
      },
      {
        file: 'node/services/messages/message-page.ts',
        before: 'return state === STATES.taken ? TIMER_CLOCKS.cluster : TIMER_CLOCKS.wall;',
        after: 'return state === STATES.removed ? TIMER_CLOCKS.wall : TIMER_CLOCKS.cluster;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/worker-crashes.ci.test.ts',
      title: "counts the downtime of all nodes towards a job's delay",
    },
  },
  {
    name: 'confirmation-not-resent',
    description:
      'A worker does not resend a confirmation that was lost with its leader, so a running job is redelivered.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/client/session/lanes/unsequenced-commands.ts',
        before: 'onLost: () => this.#resendLater(command),',
        after: 'onLost: () => this.#uncommitted.delete(command),',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/worker-commands.ci.test.ts',
      title: 'is sent again if the leader dies before logging it',
    },
  },
  {
    name: 'prefetched-job-confirmed-on-arrival',
    description:
      'A prefetched job counts as received before its handler starts, so a blocked worker keeps it for hours.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/consumers/consumers.ts',
        before: 'if (isPrefetch(mode)) return;',
        after: 'if (isPrefetch(mode) && session < 0) return;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/worker-commands.ci.test.ts',
      title: 'does not start a job that the shard requeued while a handler blocked the event loop',
    },
  },
  {
    name: 'sessionless-job-ends-with-session',
    description: "An HTTP worker's job stays with its gateway's session, so it runs twice after that gateway stops.",
    source: 'a past Concord bug',
    edits: [
      {
        file: LIFECYCLE_FILE,
        before: 'holder: isSessionless ? NO_SESSION : holder || session,',
        after: 'holder: holder || session,',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/unconfirmed-deliveries.ci.test.ts',
      title: 'keeps a sessionless job across the death of its client and a failover, but requeues an unconfirmed one',
    },
  },
  {
    name: 'empty-poll-not-confirmed',
    description:
      'A worker does not confirm the outcome of an empty long poll, so it reaches its limit of waiting commands.',
    source: 'a past Concord bug',
    edits: [
      {
        file: 'protocol/client/session/lanes/lane.ts',
        before: 'if (isEmptyWait) this.#unsequenced.send(buildConfirmation([call.sequence]));',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/worker-commands.ci.test.ts',
      title: 'leaves no record of its empty long polls in the shard',
    },
  },
];
