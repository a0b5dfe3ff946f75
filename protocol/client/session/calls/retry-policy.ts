/** Decides from an error code whether and where the client retries a request, and decodes error responses. */
import { decodeShared } from '../../../encoding/codec.js';
import { CODES, ConcordError, type ErrorCode, isErrorCode, toErrorDetails } from '../../../errors.js';
import { ERROR_RESULT } from '../../../schema/operations.js';
import type { MessageOf } from '../../../wire/messages.js';
import { translateError } from '../../../wire/released-texts.js';

/**
 * `elsewhere`: retry on another node. `again`: retry after a backoff. `ended`: the session has ended. `forgotten`: it
 * can never be known whether the command ran. `answer`: return the error to the caller.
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
  // After TIMEOUT the command may have run. A retry is safe, because it then gets the cached response.
  TIMEOUT: 'again',
  SESSION_EXPIRED: 'ended',
  LANE_FORGOTTEN: 'forgotten',
};

/** These errors leave the command's sequence number unused, even if they arrive in a reply from the state machine. */
const SEQUENCE_UNUSED_CODES: ReadonlySet<string> = new Set(['RETRY', 'LANE_GAP', 'WINDOW_FULL', 'SESSION_EXPIRED']);

/** Errors that a retry of the same command would get again, possibly forever. */
const PERMANENT_ERROR_CODES: ReadonlySet<ErrorCode> = new Set([
  'FORBIDDEN',
  'INVALID',
  'TOO_BIG',
  'NO_SPACE',
  'UNKNOWN_COMMAND',
]);

/** True if even a `mustRun` command must fail with `code`, because retrying it would block its lane. */
export function isPermanentError(code: ErrorCode): boolean {
  return PERMANENT_ERROR_CODES.has(code);
}

export function retryActionFor(code: ErrorCode): RetryAction {
  return RETRY_ACTIONS[code] ?? 'answer';
}

export function isSequenceUnused(code: string): boolean {
  return SEQUENCE_UNUSED_CODES.has(code);
}

/** Converts a `failure` message to an error. An unknown code becomes INTERNAL and is included in the error's text. */
export function errorFromFailure(failure: MessageOf<'failure'>): ConcordError {
  return errorFromWire(failure.code, failure.message, failure.details, failure.definite);
}

/** Builds an error from its wire fields. If `definite` is omitted, the error code's default applies. */
export function errorFromWire(wireCode: string, text: string, data: unknown, definite?: boolean): ConcordError {
  const { code, message, details } = translateError({ code: wireCode, message: text, details: toErrorDetails(data) });
  if (!isErrorCode(code))
    return new ConcordError('INTERNAL', `${code}: ${message}`, { definite: definite ?? false, details });
  return new ConcordError(code, message || CODES[code].meaning, {
    definite: definite ?? CODES[code].definite,
    details,
  });
}

/** Returns the value or error in a reply or outcome. Returns an INTERNAL error if the reply cannot be decoded. */
export function decodeReply(reply: { readonly ok: boolean; readonly result: Buffer }, node: string): unknown {
  try {
    const value = decodeShared(reply.result);
    if (reply.ok) return value;
    const [code, message, details] = ERROR_RESULT.check(value);
    // An INTERNAL error is indefinite, unless an operator skipped the command's log entry.
    return errorFromWire(code, message, details, Object(details).skipped === true || undefined);
  } catch (error) {
    return new ConcordError('INTERNAL', `cannot decode the response from node ${node}: ${(error as Error).message}`);
  }
}
