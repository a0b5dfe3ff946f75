/** The errors of the backend. Applications and BullMQ's worker branch on BullMQ's classes, codes and messages. */
// With an older BullMQ, a named import would fail before the version check runs.
import * as bullmq from 'bullmq';
import { ConcordError, type ErrorCode } from '../../../errors.js';

const UNAVAILABLE: readonly ErrorCode[] = [
  ...(['TIMEOUT', 'DEADLINE', 'UNREACHABLE', 'NO_LEADER', 'STOPPING', 'OVERLOADED', 'RETRY'] as const),
  ...(['SESSION_EXPIRED', 'CLOSED'] as const),
];

/** A worker retries a connection error. It recognizes the `code` also if it uses another copy of BullMQ's classes. */
export function toBullMQError(error: unknown): unknown {
  if (hasCode(error, 'UNKNOWN_COMMAND'))
    return new ConcordError(
      'UNKNOWN_COMMAND',
      'the BullMQ backend needs Concord 0.4.0 on all nodes: upgrade the cluster',
    );
  if (!hasCode(error, ...UNAVAILABLE)) return error;
  const outcome = error.definite ? 'had no effect' : 'may have taken effect';
  const message = `the Concord cluster is unavailable, and the call ${outcome}: ${error.message}`;
  return Object.assign(new bullmq.ConnectionClosedError(message, error), { code: 'ECONNREFUSED' });
}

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

const coded = (code: number, message: string) => Object.assign(new Error(message), { code });

export const missingJob = (jobId: string, command: string) => coded(-1, `Missing key for job ${jobId}. ${command}`);
export const missingLock = (jobId: string, command: string) => coded(-2, `Missing lock for job ${jobId}. ${command}`);
export const wrongState = (jobId: string, state: string, command: string) =>
  coded(-3, `Job ${jobId} is not in the ${state} state. ${command}`);
export const missingParent = (parentKey: string, command: string) =>
  coded(-5, `Missing key for parent job ${parentKey}. ${command}`);
export const lockMismatch = (jobId: string, command: string) =>
  coded(-6, `Lock mismatch for job ${jobId}. Cmd ${command} from active`);
export const ownedByScheduler = (jobId: string) =>
  coded(-8, `Job ${jobId} belongs to a job scheduler and cannot be removed directly. removeJob`);
export const schedulerCollision = () =>
  coded(-10, 'Cannot create job scheduler iteration - job ID already exists. addJobScheduler');
export const schedulerSlotsBusy = () =>
  coded(-11, 'Cannot create job scheduler iteration - current and next time slots already have jobs. addJobScheduler');
