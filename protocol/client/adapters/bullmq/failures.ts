/** The errors of the backend. Applications and BullMQ's worker branch on BullMQ's classes, codes and messages. */
import type * as BullMQ from 'bullmq';
import { ConcordError, type ErrorCode } from '../../../errors.js';
import { REFUSALS } from '../../../schema/services/queues/bullmq.js';
import { problemOf } from '../../session/calls/call-errors.js';

export type BullMQLibrary = Pick<typeof BullMQ, 'ConnectionClosedError' | 'UnrecoverableError'>;

const UNAVAILABLE: readonly ErrorCode[] = [
  ...(['TIMEOUT', 'DEADLINE', 'UNREACHABLE', 'NO_LEADER', 'STOPPING', 'OVERLOADED', 'RETRY'] as const),
  ...(['SESSION_EXPIRED', 'CLOSED', 'CANCELLED'] as const),
];

/** Becomes BullMQ's `UnrecoverableError`. */
class FinalRefusal extends Error {}

/** Does not become a connection error, which a worker would retry silently and forever. */
export class ClientClosedError extends ConcordError {
  constructor() {
    const message =
      'the Concord client is closed, so running jobs will run again: close the workers before the cluster';
    super('CLOSED', message, { definite: true });
  }
}

/** A worker retries a connection error. It recognizes the `code` also if it uses another copy of BullMQ's classes. */
export function toBullMQError(library: BullMQLibrary, error: unknown, isCall = true): unknown {
  if (error instanceof FinalRefusal) return Object.assign(new library.UnrecoverableError(error.message), error);
  if (!isUnavailable(error) || error instanceof ClientClosedError) return error;
  const outcome = error.definite ? 'had no effect' : 'may have taken effect';
  const detail = isCall ? `, and the call ${outcome}: ${problemOf(error)}` : `: ${error.message}`;
  const message = `the Concord cluster is unavailable${detail}`;
  return Object.assign(new library.ConnectionClosedError(message, error), { code: 'ECONNREFUSED' });
}

export const isUnavailable = (error: unknown): error is ConcordError => hasCode(error, ...UNAVAILABLE);

export function hasCode(error: unknown, ...codes: ErrorCode[]): error is ConcordError {
  return error instanceof ConcordError && codes.includes(error.code);
}

/** Returns a rejection handler that turns errors with these codes into undefined. */
export function ignoring(...codes: ErrorCode[]): (error: unknown) => undefined {
  return (error) => {
    if (!hasCode(error, ...codes)) throw error;
    return undefined;
  };
}

export function unsupported(feature: string, alternative: string): never {
  throw new ConcordError('INVALID', `the Concord backend does not support ${feature}: ${alternative}`);
}

export interface RefusedCall {
  readonly command: string;
  readonly jobId?: string | undefined;
  readonly parentKey?: string | undefined;
  /** The state that the call needs. */
  readonly state?: string;
}

export function isRefusal(error: unknown, ...refusals: number[]): boolean {
  return hasCode(error, 'WRONG_STATE') && refusals.includes(Number(error.details['refusal']));
}

/** Returns a rejection handler that converts a refusal of the state machine. */
export const rethrowRefusal =
  (call: RefusedCall) =>
  (error: unknown): never => {
    const refusal = hasCode(error, 'WRONG_STATE') && error.details['refusal'];
    throw typeof refusal === 'number' ? toRefusalError(refusal, call) : error;
  };

export function toRefusalError(refusal: number, { jobId, command, parentKey, state }: RefusedCall): Error {
  const messages: Readonly<Record<number, string>> = {
    [REFUSALS.missingJob]: `Missing key for job ${jobId}. ${command}`,
    [REFUSALS.missingLock]: `Missing lock for job ${jobId}. ${command}`,
    [REFUSALS.wrongState]: `Job ${jobId} is not in the ${state} state. ${command}`,
    [REFUSALS.pendingChildren]: `Job ${jobId} has pending dependencies. ${command}`,
    [REFUSALS.missingParent]: `Missing key for parent job ${parentKey}. ${command}`,
    [REFUSALS.lockMismatch]: `Lock mismatch for job ${jobId}. Cmd ${command} from ${state}`,
    [REFUSALS.otherParent]: `The parent job ${parentKey} cannot be replaced. ${command}`,
    [REFUSALS.ownedByScheduler]: `Job ${jobId} belongs to a job scheduler and cannot be removed directly. ${command}`,
    [REFUSALS.failedChildren]: `Cannot complete job ${jobId} because it has at least one failed child. ${command}`,
    [REFUSALS.schedulerCollision]: `Cannot create job scheduler iteration - job ID already exists. ${command}`,
    [REFUSALS.schedulerSlotsBusy]: `Cannot create job scheduler iteration - current and next time slots already have jobs. ${command}`,
    [REFUSALS.activeJobs]: 'Cannot obliterate queue with active jobs',
    [REFUSALS.resultTooBig]: `the return value of job ${jobId} exceeds 16 MiB: store it elsewhere, and return a reference`,
  };
  // A retry would repeat the job's work, and be refused again.
  const isFinal = refusal === REFUSALS.failedChildren || refusal === REFUSALS.resultTooBig;
  return Object.assign(new (isFinal ? FinalRefusal : Error)(messages[refusal]), {
    code: refusal === REFUSALS.resultTooBig ? 'TOO_BIG' : -refusal,
  });
}
