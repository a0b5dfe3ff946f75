/** Builds the errors of calls that end without a response, including whether the command may have taken effect. */
import { ConcordError, type ErrorDetails } from '../../errors.js';
import type { TimerHeap } from '../../platform/timer-heap.js';
import type { SendBlocker } from '../links/links.js';
import type { AbandonReason, Call } from './call.js';

/** Builds the error of a call that was abandoned after `elapsed_ms`. `blocker` is what prevented sending it. */
export function abandonedCallError(
  call: Call,
  reason: AbandonReason,
  elapsed_ms: number,
  blocker: SendBlocker | undefined,
): ConcordError {
  const definite = call.isDefinite;
  // Include the error code of a node's rejection, even if an earlier attempt of the command may have run.
  const details = call.rejection === undefined ? withheldDetails(call) : { refused: call.rejection.code };
  if (reason !== 'DEADLINE')
    return new ConcordError(reason, formatCallError(call, ABANDON_MESSAGES[reason]), { definite, details });
  const within = `within ${Math.round(elapsed_ms)} ms`;
  const problem =
    call.withheldMessage === undefined
      ? 'no response'
      : 'the client received a message but did not return it, because it could not renew its session';
  if (!definite) return new ConcordError('TIMEOUT', formatCallError(call, `${problem} ${within}`), { details });
  if (blocker === undefined)
    return new ConcordError('DEADLINE', formatCallError(call, `the call was not started ${within}`));
  const message = `${blocker.message}; retried for ${Math.round(elapsed_ms)} ms`;
  return new ConcordError(blocker.code, formatCallError(call, message), { details: blocker.details });
}

/** Formats an error message with the call's subject, the problem, and whether the call took effect. */
export function formatCallError(
  { subject, isDefinite, releasesLateResult }: Pick<Call, 'subject' | 'isDefinite' | 'releasesLateResult'>,
  problem: string,
): string {
  return `${withSubject(subject, problem)}; ${describeCallEffect(isDefinite, releasesLateResult)}`;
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
  const error = new ConcordError('OVERLOADED', `${problem}; ${describeCallEffect(true, false)}`);
  return new Promise((_, reject) => timers.defer(() => reject(error)));
}

export function abandonedQueryError(reason: keyof typeof ABANDON_MESSAGES, definite: boolean): ConcordError {
  return new ConcordError(reason, `${ABANDON_MESSAGES[reason]}; ${describeCallEffect(definite, false)}`, { definite });
}

const ABANDON_MESSAGES = {
  CANCELLED: 'the call was cancelled',
  CLOSED: 'the client was closed before the response arrived',
} as const;

/** Returns the error's message without its closing statement of the effect, for a caller that words it itself. */
export function withoutCallEffect({ message, definite }: ConcordError): string {
  const effect = `; ${describeCallEffect(definite, false)}`;
  return message.endsWith(effect) ? message.slice(0, -effect.length) : message;
}

function describeCallEffect(definite: boolean, releasesLateResult: boolean): string {
  if (definite) return 'it did not take effect';
  return releasesLateResult ? 'any message, lock or permit that arrives later is released' : 'it may have taken effect';
}
