/** Handles `queue.add` and `queue.commit`. */
import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf } from '../../../protocol/schema/operations.js';
import { JOB_SERVICE } from '../../../protocol/schema/services/jobs.js';
import { ACK_STATUS } from '../../../protocol/schema/services/queues.js';
import {
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Outcome,
  result,
} from '../../engine/service.js';
import { checkAckedJobsExist, type QueueCommandContext } from './commands.js';
import { JobAdder, parseJobs } from './job-adder.js';
import { JobHeaders } from './job-headers.js';
import type { MessageLifecycle } from './message-lifecycle.js';
import type { ShardQueueService } from './queues.js';
import { checkReceipt, completeJob } from './settlement.js';

export class JobService implements GroupService<typeof JOB_SERVICE> {
  readonly declaration = JOB_SERVICE;
  readonly handlers: Handlers<typeof JOB_SERVICE>;
  readonly #lifecycle: MessageLifecycle;
  readonly #adder: JobAdder;

  constructor(queues: ShardQueueService) {
    this.#lifecycle = queues.lifecycle;
    queues.lifecycle.features.add(new JobHeaders(queues.lifecycle.jobTables));
    this.#adder = new JobAdder(queues.lifecycle, queues.limits);
    this.handlers = {
      'queue.add': queues.wrapHandler((argument, context) => this.#add(argument, context)),
      'queue.commit': queues.wrapHandler((argument, context) => this.#commit(argument, context)),
    };
  }

  resourceUsage(): GroupResourceUsage {
    const { bytes, bytes_max } = this.#lifecycle.jobTables;
    return { queue_job_data_bytes: { held: bytes, limit: bytes_max } };
  }

  #add([newJobs]: ArgumentOf<'queue.add'>, { queue, at }: QueueCommandContext): Outcome {
    const jobs = parseJobs(newJobs.map(([body, options]) => [queue, body, options]));
    if ('form' in jobs) return jobs;
    return this.#adder.check(jobs, at) ?? result(encode(this.#adder.add(jobs, at)));
  }

  /** Acknowledges first, so that a job can be followed by one with its own unique key. */
  #commit([acks, newJobs]: ArgumentOf<'queue.commit'>, { queue, at }: QueueCommandContext): Outcome {
    const lifecycle = this.#lifecycle;
    const jobs = parseJobs(newJobs);
    if ('form' in jobs) return jobs;
    const rejection = checkAckedJobsExist(lifecycle, queue, acks) ?? this.#adder.check(jobs, at);
    if (rejection !== undefined) return rejection;
    const statuses = acks.map(([id, delivery, jobResult]) => {
      const { code, location } = checkReceipt(lifecycle, queue, id, delivery);
      if (location === undefined) return ACK_STATUS.late;
      completeJob(lifecycle, queue, location, at, jobResult);
      return code;
    });
    lifecycle.wake(queue);
    return result(encode([statuses, this.#adder.add(jobs, at)]));
  }
}
