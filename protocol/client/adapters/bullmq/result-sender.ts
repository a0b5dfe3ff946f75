/**
 * Completes a worker's jobs with their return values. Only the shard knows whether anything can read a value. It
 * accepts a completion with the flag `oversized` in place of the value only if nothing can, and decides atomically.
 */

import { performance } from 'node:perf_hooks';
import { encodeValue } from '../../../encoding/user-value.js';
import type { ConcordError } from '../../../errors.js';
import type { SettlementFields } from '../../../schema/services/queues/bullmq.js';
import { QUEUE_LIMIT_DECLARATIONS } from '../../../schema/services/queues/queue-model.js';
import { isTemporaryRefusal, resultRetryDelays } from '../../queues/workers/result-retries.js';
import { INLINE_JSON_BYTES_MAX } from '../../session/chunked/value-positions.js';
import { hasCode, isUnavailable } from './failures.js';
import type { Fetched } from './fetcher.js';
import { DATA_BYTES_MAX } from './job-format.js';

/** Sending a smaller value costs less than the further commit after a refused omission. */
const OMITTED_BYTES_MIN = QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value;
/** After the shard has required a value, the worker sends those that need no upload for this time without asking. */
const REQUIRED_MS = 30_000;
const REQUIRED = Symbol('the value is required');

type Next = Fetched | undefined;

export interface Completion {
  readonly jobId: string;
  /** True if `removeOnComplete` removes the job at once. */
  readonly isRemoved: boolean;
  readonly hasParent: boolean;
  isClosing(): boolean;
  onRefused(error: ConcordError, isFirst: boolean): void;
  settle(result: SettlementFields): Promise<Next>;
  /** Keeps the job's lock during the wait. Rejects if the worker is closed by force. */
  wait(delay_ms: number): Promise<void>;
}

export class ResultSender {
  #requiredUntil_ms = 0;

  /** `text` is the return value as JSON. */
  complete(text: string | undefined, job: Completion): Promise<Next> {
    if (!text) return job.settle({});
    const size = Buffer.byteLength(text);
    return size > DATA_BYTES_MAX ? job.settle({ oversized: true }) : this.#send(text, size, job);
  }

  async #send(text: string, size: number, job: Completion): Promise<Next> {
    const mayBeUnread = job.isRemoved && !job.hasParent && size > OMITTED_BYTES_MIN;
    if (mayBeUnread && (size > INLINE_JSON_BYTES_MAX || performance.now() >= this.#requiredUntil_ms)) {
      const next = await omitValue(job);
      if (next !== REQUIRED) return next;
      this.#requiredUntil_ms = performance.now() + REQUIRED_MS;
    }
    const result = encodeValue(text);
    for (let isFirst = true, delays = resultRetryDelays(); ; isFirst = false)
      try {
        return await job.settle({ result });
      } catch (error) {
        if (hasCode(error, 'TOO_BIG'))
          return await job.settle({ oversized: true }).catch((refusal) => {
            if (refusal.code === 'TOO_BIG')
              refusal.message = `cannot store the return value of job ${job.jobId}: ${error.message}`;
            throw refusal;
          });
        // The connection repeats a call after an outage. BullMQ counts any other error as a failed attempt.
        if (isUnavailable(error) || !isTemporaryRefusal(error)) throw error;
        const next = job.isRemoved ? await omitValue(job) : REQUIRED;
        if (next !== REQUIRED) return next;
        const delay_ms = delays.next().value;
        if (delay_ms === undefined || job.isClosing()) throw error;
        job.onRefused(error, isFirst);
        await job.wait(delay_ms).catch(() => Promise.reject(error));
      }
  }
}

function omitValue(job: Completion): Promise<Next | typeof REQUIRED> {
  return job.settle({ oversized: true }).catch((refusal) => {
    if (refusal.code !== 'TOO_BIG') throw refusal;
    return REQUIRED;
  });
}
