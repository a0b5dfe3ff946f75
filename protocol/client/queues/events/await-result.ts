/** Implements `queue.awaitResult()` on top of `get()` and `result()`. */
import { ConcordError } from '../../../errors.js';
import { checkOptions, checkWaitMs } from '../../session/arguments.js';
import { missingJobError } from '../job-references.js';
import type { AwaitResultOptions, JobInfo, JobReference } from '../job-types.js';
import type { JobStatus, Queue } from '../types.js';

const DEFAULT_WAIT_MS = 30_000;

export async function awaitJobResult(
  queue: Pick<Queue, 'get' | 'result'>,
  name: string,
  reference: JobReference,
  rawOptions: AwaitResultOptions | undefined,
  now: () => number,
): Promise<unknown> {
  const { wait_ms, onError, ...options } = checkOptions(rawOptions);
  const deadline_ms = now() + checkWaitMs(wait_ms, DEFAULT_WAIT_MS);
  for (let target = reference; ;) {
    let job = await queue.get(target, options);
    let status: JobStatus | undefined;
    if (job === undefined) status = await queue.result(target, options);
    else if (job.state !== 'completed' && job.state !== 'dead') {
      const left_ms = Math.max(0, deadline_ms - now());
      status = await queue.result(job.id, { ...options, wait_ms: left_ms, ...(onError && { onError }) });
      if (status?.kind !== 'completed') job = await queue.get(job.id, options);
    }
    if (status?.kind === 'completed') return checkStored(name, status.id, status.value, status.resultError);
    if (job !== undefined) return resultOf(name, job);
    if (status?.kind === 'replaced') target = status.replacedBy;
    else if (
      status?.kind === 'dead' ||
      status?.kind === 'removed' ||
      status?.kind === 'purged' ||
      status?.kind === 'expired'
    )
      throw failureError(name, status.id, status.kind, status.reason);
    else throw missingJobError(name, target);
  }
}

function resultOf(queue: string, job: JobInfo): unknown {
  const { id, state } = job;
  if (job.state === 'completed') return checkStored(queue, id, job.result, job.resultError);
  if (state === 'dead') throw failureError(queue, id, state, job.error?.reason ?? '', job.error?.stack);
  const message = `job ${id} of queue ${queue} has not ended within the wait time: it is ${state}`;
  throw new ConcordError('JOB_PENDING', message, { details: { queue, id, state } });
}

function checkStored(queue: string, id: number, value: unknown, resultError: string | undefined): unknown {
  if (resultError === undefined) return value;
  const message = `job ${id} of queue ${queue} has completed, but its result was not stored: ${resultError}`;
  throw new ConcordError('JOB_FAILED', message, { details: { queue, id, state: 'completed', reason: resultError } });
}

function failureError(queue: string, id: number, state: string, reason: string, stack = ''): ConcordError {
  const message = `job ${id} of queue ${queue} ${state === 'dead' ? 'is dead' : 'ended without a result'}${reason && `: ${reason}`}`;
  return new ConcordError('JOB_FAILED', message, { details: { queue, id, state, reason, stack } });
}
