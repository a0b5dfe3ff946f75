/** Builds the errors of calls that end without a response, including whether the command may have taken effect. */
import { ConcordError, type ErrorCode, type ErrorDetails, isUnavailable } from '../../../errors.js';
import type { TimerHeap } from '../../../platform/timer-heap.js';
import { quorumLossOf } from '../../../schema/quorum.js';
import { COORDINATION_GROUP, routeQueue } from '../../../schema/routing.js';
import type { LinkPool, SendBlocker } from '../../links/links.js';
import type { AbandonReason, Call } from './call.js';

/** Builds the error of a call that was abandoned after `elapsed_ms`. `blocker` is what prevented sending it. */
export function abandonedCallError(
  call: Call,
  reason: AbandonReason,
  elapsed_ms: number,
  blocker: SendBlocker | undefined,
): ConcordError {
  // Include the error code of a node's rejection, even if an earlier attempt of the command may have run.
  const details = call.rejection === undefined ? withheldDetails(call) : { refused: call.rejection.code };
  if (reason !== 'DEADLINE') return callError(reason, call, ABANDON_MESSAGES[reason], details);
  const within = `within ${Math.round(elapsed_ms)} ms`;
  const problem =
    call.withheldMessage === undefined
      ? 'no response'
      : 'the client received a message but did not return it, because it could not renew its session';
  if (!call.isDefinite)
    return blocker !== undefined && (quorumLossOf(blocker) !== undefined || 'cut_off' in blocker.details)
      ? callError('TIMEOUT', call, `${problem} ${within}: ${blocker.message}`, { ...blocker.details, ...details })
      : callError('TIMEOUT', call, `${problem} ${within}`, details);
  if (blocker === undefined) return callError('DEADLINE', call, `the call was not started ${within}`);
  const message = `${blocker.message}; retried for ${Math.round(elapsed_ms)} ms`;
  return callError(blocker.code, call, message, blocker.details);
}

/** The key of an error's message without its statement of the effect. An adapter can be another copy of the library. */
const PROBLEM = Symbol.for('concord.error.problem');

/** Builds an error whose message has the call's subject, the problem, and whether the call took effect. */
export function callError(
  code: ErrorCode,
  {
    subject = '',
    isDefinite,
    releasesLateResult = false,
  }: Pick<Call, 'isDefinite'> & Partial<Pick<Call, 'subject' | 'releasesLateResult'>>,
  problem: string,
  details: ErrorDetails = {},
): ConcordError {
  const text = withSubject(subject, problem);
  const message = `${text}; ${describeCallEffect(isDefinite, releasesLateResult)}`;
  const error = new ConcordError(code, message, { definite: isDefinite, details });
  return Object.defineProperty(error, PROBLEM, { value: text });
}

/** Restates the error of a request whose unknown outcome cannot affect the caller's data. */
export function toDefiniteError(error: unknown): unknown {
  if (!(error instanceof ConcordError) || error.definite) return error;
  const { code, details } = error;
  return callError(code === 'TIMEOUT' ? 'DEADLINE' : code, { isDefinite: true }, problemOf(error), details);
}

/**
 * Restates an error of unavailability if one of the Raft `groups` that the call needs has lost its quorum, or if the
 * error is a redirect to an unreachable node. The code and the definiteness stay.
 */
export function explainOutage(
  links: LinkPool,
  error: ConcordError,
  groups: readonly string[],
  subject = '',
): ConcordError {
  const { code, definite: isDefinite, details } = error;
  if (code !== 'RETRY' && code !== 'TOO_FEW_COPIES' && !isUnavailable(error)) return error;
  for (const group of groups) {
    const isDeadEnd = code === 'NOT_LEADER' && links.hasFailedToReach(String(details['leader']));
    const cause = links.explainQuorumLoss(group) ?? (isDeadEnd ? links.sendBlockerFor(group) : undefined);
    if (cause !== undefined)
      return callError(code, { subject, isDefinite }, cause.message, { ...cause.details, ...details });
  }
  return error;
}

/** A cache needs the key's shard, and the coordination group for its lease. */
export function explainKeyOutage(links: LinkPool, error: ConcordError, key: string): ConcordError {
  return explainOutage(links, error, [routeQueue(key, links.shards).group, COORDINATION_GROUP], `key ${key}`);
}

/** Returns what failed, but not the effect. Quote this in an error whose own effect can differ from that of `error`. */
export function problemOf(error: ConcordError): string {
  return Reflect.get(error, PROBLEM) ?? error.message;
}

/** Copies an error for one of several callers, so that each gets its own stack trace. */
export function copyError(error: ConcordError): ConcordError {
  const copy = new ConcordError(error.code, error.message, error);
  return Object.defineProperty(copy, PROBLEM, { value: problemOf(error) });
}

/** Returns error details with the queue message, if any, that the caller did not get and that will be redelivered. */
export function withheldDetails({ withheldMessage }: Pick<Call, 'withheldMessage'>): ErrorDetails {
  return withheldMessage === undefined ? {} : { message: withheldMessage };
}

export function withSubject(subject: string, problem: string): string {
  return subject === '' ? problem : `${subject}: ${problem}`;
}

/** Rejects in a later event loop iteration. Otherwise a caller that retries at once would block the calls in flight. */
export function rejectAsOverloaded(timers: TimerHeap, problem: string): Promise<never> {
  const error = callError('OVERLOADED', { isDefinite: true }, problem);
  return new Promise((_, reject) => timers.defer(() => reject(error)));
}

export function abandonedQueryError(reason: keyof typeof ABANDON_MESSAGES, definite: boolean): ConcordError {
  return callError(reason, { isDefinite: definite }, ABANDON_MESSAGES[reason]);
}

const ABANDON_MESSAGES = {
  CANCELLED: 'the call was cancelled',
  CLOSED: 'the client was closed before the response arrived',
} as const;

function describeCallEffect(definite: boolean, releasesLateResult: boolean): string {
  if (definite) return 'it did not take effect';
  return releasesLateResult ? 'any message, lock or permit that arrives later is released' : 'it may have taken effect';
}
