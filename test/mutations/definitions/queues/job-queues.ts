/** Job queue mutations: jobs that are lost, processed twice, or delivered to two workers concurrently. */
import type { Mutation } from '../../mutation.js';

const COMMANDS_FILE = 'node/services/queues/commands/commands.ts';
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
];
