/**
 * Interprets the sentences for which released nodes send or store no code and no details. No other file may branch on
 * the wording of a node. These texts are frozen: give a new case a code or a detail instead.
 */
import { CODES, type ErrorDetails } from '../errors.js';
import type { ReplicaStop } from '../schema/node-state.js';

interface WireError {
  readonly code: string;
  readonly message: string;
  readonly details: ErrorDetails;
}

/** Messages of UNKNOWN_COMMAND that name neither the cause nor the remedy. */
const GENERIC_UNKNOWN_COMMAND_MESSAGES: ReadonlySet<string> = new Set(['', CODES.UNKNOWN_COMMAND.meaning]);

/** Returns a node's error with the code and the details that its text implies. */
export function translateError(error: WireError): WireError {
  const { code, message, details } = error;
  if (code === 'UNKNOWN_COMMAND' && GENERIC_UNKNOWN_COMMAND_MESSAGES.has(message)) return unsupported('this request');
  // A node requires the `operate` permission for an operation that it does not know, and names it by its number.
  if (code === 'FORBIDDEN' && /^operation \d+$/.test(String(details['operation']))) return unsupported('this request');
  // The client sends only job options that it has validated.
  if (code === 'INVALID' && message.endsWith('expected [name, value] with a known name'))
    return unsupported('an option of this job');
  return error;
}

function unsupported(feature: string): WireError {
  const message = `a node runs an older release that does not support ${feature}: upgrade all nodes`;
  return { code: 'UNKNOWN_COMMAND', message, details: {} };
}

/** True if a dead letter's stored reason is the failure of a child: of `child`, or by default of any child. */
export function isChildFailure(reason: string, child?: { readonly queue: string; readonly id: number }): boolean {
  return child ? reason.startsWith(`child ${child.id} of queue ${child.queue} `) : /^child \d+ of queue /.test(reason);
}

/** True if a dead letter's stored reason is the removal of a child. The text after `is dead: ` is a job's own error. */
export function isChildRemoval(reason: string): boolean {
  return /^(?:a child|child \d+ of queue (?:(?! is dead: ).)+) was removed, was purged or expired$/s.test(reason);
}

/** True if the fault `throw` has stopped the replica. */
export function isInjectedStop({ error }: ReplicaStop): boolean {
  return error.includes('injected exception');
}

/**
 * Splits the remedy of a limit warning or the error of a compaction. Neither quotes a user's text. The parts at odd
 * indexes are commands.
 */
export function splitRemedy(remedy: string): string[] {
  return remedy.split(/`(queue <name> [^`]+|queues|sessions|locks|health|repair)`/);
}

/** Turns the reason of a `stepped down` event into a clause. */
export function translateStepDown(reason: string): string {
  return reason.replace(/^a candidate of /, 'a candidate is in ');
}
