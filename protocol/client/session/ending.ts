/** Errors of calls that end without an answer: with which code, and whether the command has surely not happened. */
import { ConcordError, type ErrorDetails } from '../../errors.js';
import type { SendBlocker } from '../links/links.js';
import type { Call, GivenUp } from './call.js';

/** The error of `call`, given up `ms` after it was made. `obstacle`: what stood in its way if it was never sent. */
export function endingOf(call: Call, why: GivenUp, ms: number, obstacle: SendBlocker | undefined): ConcordError {
  const definite = call.never;
  // The error names a refusal even if an earlier attempt may have run.
  const details = call.verdict === undefined ? lentTo(call) : { refused: call.verdict.code };
  if (why !== 'DEADLINE') return new ConcordError(why, toldOf(call, WHY[why]), { definite, details });
  const within = `within ${Math.round(ms)} ms`;
  const missing =
    call.unsure === undefined
      ? 'no response'
      : 'the client received a message but did not return it, because it could not renew its session';
  if (!definite) return new ConcordError('TIMEOUT', toldOf(call, `${missing} ${within}`), { details });
  if (obstacle === undefined) return new ConcordError('DEADLINE', toldOf(call, `the call was not started ${within}`));
  const message = `${obstacle.message}; retried for ${Math.round(ms)} ms`;
  return new ConcordError(obstacle.code, toldOf(call, message), { details: obstacle.details });
}

/** The message of an error: what the call was about, what happened, and whether it took effect. */
export function toldOf({ subject, never, returns }: Pick<Call, 'subject' | 'never' | 'returns'>, what: string): string {
  return `${about(subject, what)}; ${effectOf(never, returns)}`;
}

/** The message, if any, that the call was lent and has not given its caller. Somebody else gets it, or has it already. */
export function lentTo({ unsure }: Pick<Call, 'unsure'>): ErrorDetails {
  return unsure === undefined ? {} : { message: unsure };
}

/** What happened, and to what: `queue jobs: no answer`. */
export function about(subject: string, what: string): string {
  return subject === '' ? what : `${subject}: ${what}`;
}

/** The error of a question that its caller gave up, or that ended with its client. */
export function givenUp(why: keyof typeof WHY, definite: boolean): ConcordError {
  return new ConcordError(why, `${WHY[why]}; ${effectOf(definite, false)}`, { definite });
}

const WHY = {
  CANCELLED: 'the call was cancelled',
  CLOSED: 'the client was closed before the response arrived',
} as const;

function effectOf(definite: boolean, returns: boolean): string {
  if (definite) return 'it did not take effect';
  return returns ? 'any message, lock or permit that arrives later is released' : 'it may have taken effect';
}
