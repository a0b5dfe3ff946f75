/** Handles `queue.add`, `queue.commit` and the queue part of transactions. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { type AddResult, type AddressedJob, JOB_SERVICE } from '../../../../protocol/schema/services/queues/jobs.js';
import { WORK_ACK } from '../../../../protocol/schema/services/queues/queue-delivery.js';
import { ACK_STATUS, queueOrDefault } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V6 } from '../../../engine/rules.js';
import {
  type ArgumentReaders,
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Instant,
  type OutcomeOf,
  type Position,
  type Rejection,
} from '../../../engine/service.js';
import { checkAckedJobsExist, type QueueCommandContext, volumesFreedBy } from '../commands/commands.js';
import { JobAdder, parseJobs } from '../commands/job-adder.js';
import { checkReceipt, checkResults } from '../consumers/settlement.js';
import type { Admission } from '../core/capacity.js';
import { STATE_MASKS } from '../core/state-names.js';
import { decodeAdd } from '../core/wire.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import { spawnChildren } from './job-spawning.js';

type AddressedAck = readonly [queue: string, id: number, delivery: number, jobResult: Buffer | null];

interface Committed {
  readonly statuses: number[];
  readonly added: AddResult[];
}

export class JobService implements GroupService<typeof JOB_SERVICE> {
  readonly declaration = JOB_SERVICE;
  readonly readers: ArgumentReaders<typeof JOB_SERVICE> = { 'queue.add': decodeAdd };
  readonly handlers: Handlers<typeof JOB_SERVICE>;
  readonly #queues: ShardQueueService;
  readonly #lifecycle: MessageLifecycle;
  readonly #adder: JobAdder;

  constructor(queues: ShardQueueService) {
    this.#queues = queues;
    this.#lifecycle = queues.lifecycle;
    this.#adder = new JobAdder(queues.lifecycle, queues.limits);
    this.handlers = {
      'queue.add': queues.wrapHandler((argument, context) => this.#add(argument, context), 'marked'),
      'queue.spawn': queues.wrapHandler((argument, context) => spawnChildren(queues, this.#adder, argument, context)),
      'queue.commit': queues.wrapHandler((argument, context) => this.#commit(argument, context), 'marked'),
    };
  }

  resourceUsage(): GroupResourceUsage {
    const { bytes, bytes_max } = this.#lifecycle.jobTables;
    return { queue_job_data_bytes: { held: bytes, limit: bytes_max } };
  }

  #add({ jobs: newJobs }: FieldsOf<'queue.add'>, { queue, at }: QueueCommandContext): OutcomeOf<'queue.add'> {
    const jobs = parseJobs(newJobs.map(([body, options]) => [queue, body, options]));
    if ('form' in jobs) return jobs;
    return this.#adder.check(jobs, at) ?? encodeResult(this.#adder.add(jobs, at));
  }

  #commit(
    { acks, jobs: newJobs }: FieldsOf<'queue.commit'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.commit'> {
    const committed = this.#ackAndAdd(
      acks.map((ack) => [queue, ...ack]),
      newJobs,
      at,
    );
    return 'form' in committed ? committed : encodeResult([committed.statuses, committed.added]);
  }

  /** Runs the queue part of a transaction. Returns an error response and changes nothing if any of it would fail. */
  commitAcrossQueues(
    acks: readonly AddressedAck[],
    newJobs: readonly AddressedJob[],
    at: Position,
    effects: Effects,
    advancesScheduler: boolean,
  ): AddResult[] | Rejection {
    const [queue] = acks[0] ?? newJobs[0] ?? [];
    if (queue === undefined) return [];
    const named = acks.map(([name, ...ack]): AddressedAck => [queueOrDefault(name), ...ack]);
    const isHandover =
      advancesScheduler && at.rulesVersion >= RULES_V6 && this.#lifecycle.countInStates(queue, STATE_MASKS.taken) > 0;
    const committed = this.#queues.runOnQueue({ name: queue, session: 0 }, at, effects, 'marked', () =>
      this.#ackAndAdd(named, newJobs, at, isHandover ? 'handover' : 'add'),
    );
    return 'form' in committed ? committed : committed.added;
  }

  /** Acknowledges first, so that a job can be followed by one with its own unique key. */
  #ackAndAdd(
    acks: readonly AddressedAck[],
    newJobs: readonly AddressedJob[],
    at: Instant,
    admission?: Admission,
  ): Committed | Rejection {
    const lifecycle = this.#lifecycle;
    const jobs = parseJobs(newJobs);
    if ('form' in jobs) return jobs;
    const invalidReceipt = checkAckedJobsExist(lifecycle, acks, at);
    if (invalidReceipt !== undefined) return invalidReceipt;
    const refusal = checkResults(
      lifecycle,
      acks.map(([queue, ...ack]) => ({ queue, ...WORK_ACK.toFields(ack) })),
    );
    if (refusal !== undefined) return refusal;
    const acked = new Set(acks.map(([queue, id]) => `${id} ${queue}`));
    const rejection = this.#adder.check(
      jobs,
      at,
      acks.length === 0 ? undefined : (queue, id) => acked.has(`${id} ${queue}`),
      jobs.length === 0 ? undefined : volumesFreedBy(lifecycle, acks, at),
      admission,
    );
    if (rejection !== undefined) return rejection;
    const statuses = acks.map(([queue, id, delivery, jobResult]) => {
      const { code, location } = checkReceipt(lifecycle, queue, id, delivery);
      if (location === undefined) return ACK_STATUS.late;
      lifecycle.complete(queue, location, jobResult, at);
      return code;
    });
    return { statuses, added: this.#adder.add(jobs, at) };
  }
}
