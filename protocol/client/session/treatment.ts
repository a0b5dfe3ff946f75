/** What the library does about a refusal, by its code. */
import { decode } from '../../codec.js';
import { CODES, ConcordError, type ErrorCode, isErrorCode, toErrorDetails } from '../../errors.js';
import type { MessageOf } from '../../messages.js';
import { ERROR_RESULT, findOperation } from '../../operations.js';

/**
 * elsewhere: another node may do it. again: send it again after a pause. ended: the session has ended. forgotten: nobody will ever know whether it ran.
 * answer: the caller has to know.
 */
export type RetryAction = 'elsewhere' | 'again' | 'ended' | 'forgotten' | 'answer';

const RETRY_ACTIONS: Partial<Record<ErrorCode, RetryAction>> = {
  NOT_LEADER: 'elsewhere',
  NO_LEADER: 'elsewhere',
  MOVED: 'elsewhere',
  STOPPING: 'elsewhere',
  RETRY: 'again',
  LANE_GAP: 'again',
  OVERLOADED: 'again',
  WINDOW_FULL: 'again',
  // The node does not know whether the command ran. If it did, the group answers the next attempt from its record.
  TIMEOUT: 'again',
  SESSION_EXPIRED: 'ended',
  LANE_FORGOTTEN: 'forgotten',
};

/** After these refusals the lane number is still unused, also when they come as a reply. */
const NOT_RUN_CODES: ReadonlySet<string> = new Set(['RETRY', 'LANE_GAP', 'WINDOW_FULL', 'SESSION_EXPIRED']);

/** Rejections that a retry of the same command would get again, possibly for ever. */
const PERMANENT_CODES: ReadonlySet<ErrorCode> = new Set(['FORBIDDEN', 'INVALID', 'TOO_BIG', 'NO_SPACE']);

/**
 * A steadfast operation up to this version ends a hold that the cluster has granted, so the cluster supports it.
 * UNKNOWN_COMMAND then only means that the leader has not met all members yet.
 */
const HOLD_OPERATIONS_VERSION = 2;

/** True if even a steadfast command must fail with `code`, because retrying it would block its lane. */
export function isPermanent(code: ErrorCode, operation: number): boolean {
  if (code === 'UNKNOWN_COMMAND') return (findOperation(operation)?.operation.since ?? 1) > HOLD_OPERATIONS_VERSION;
  return PERMANENT_CODES.has(code);
}

/** What to do about `code`. */
export function retryActionFor(code: ErrorCode): RetryAction {
  return RETRY_ACTIONS[code] ?? 'answer';
}

/** True when a command with this refusal did not run, and its number is still unused. */
export function isSequenceUnused(code: string): boolean {
  return NOT_RUN_CODES.has(code);
}

/** The error in a `failure`. A code that this release does not know becomes INTERNAL, and stands in the message. */
export function errorFromFailure(failure: MessageOf<'failure'>): ConcordError {
  return errorFromWire(failure.code, failure.message, failure.details, failure.definite);
}

/** The error that a message carries. Without `definite` the catalogue of errors decides. */
export function errorFromWire(code: string, message: string, details: unknown, definite?: boolean): ConcordError {
  const isKnown = isErrorCode(code);
  const errorCode: ErrorCode = isKnown ? code : 'INTERNAL';
  return new ConcordError(errorCode, isKnown ? message || CODES[errorCode].meaning : `${code}: ${message}`, {
    definite: definite ?? CODES[errorCode].definite,
    details: toErrorDetails(details),
  });
}

/** The value in a reply or an outcome of `node`, or the refusal as an error. A reply that cannot be read gives the error INTERNAL. */
export function decodeReply(reply: { readonly ok: boolean; readonly result: Buffer }, node: string): unknown {
  try {
    const value = decode(reply.result);
    if (reply.ok) return value;
    const [code, message, details] = ERROR_RESULT.check(value);
    // INTERNAL leaves the effect of a command open, unless an operator has skipped its entry.
    return errorFromWire(code, message, details, Object(details).skipped === true || undefined);
  } catch (error) {
    return new ConcordError('INTERNAL', `cannot decode the response from node ${node}: ${(error as Error).message}`);
  }
}
