/** Converts the saved state, the step results and the log lines of a job between their values and the wire format. */

import { decodeBody } from '../../../encoding/body-value.js';
import { clipText } from '../../../encoding/fields.js';
import { toOwned } from '../../../encoding/owned-bytes.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import { checkJobValueSize } from '../../../schema/job-results.js';
import { fromPairs } from '../../../schema/primitives/named-values.js';
import { JOB_UPDATE_SERVICE, type SavedStateField } from '../../../schema/services/queues/job-updates.js';
import { checkName, describeValue, throwInvalid } from '../../session/arguments.js';

const { job_state_entries_max, job_log_line_length_max } = JOB_UPDATE_SERVICE.limits;
/** The stored result of a step that returned undefined. No value encodes to 0 bytes. */
const NO_RESULT = Buffer.alloc(0);
/** Starts the names under which failures are stored among the step results. */
export const FAILURE_PREFIX = '\0failure ';

/** Values stay encoded, so that a handler cannot change a stored value by changing the object that it received. */
export interface SavedState {
  readonly state: Map<string, Buffer>;
  readonly steps: Map<string, Buffer>;
  /** The wake time of each sleep, as Unix time in ms. */
  readonly sleeps: Map<string, number>;
}

export function toSavedState(fields: readonly SavedStateField[]): SavedState {
  const { state, steps, sleeps } = fromPairs(fields);
  return { state: new Map(state), steps: new Map(steps), sleeps: new Map(sleeps) };
}

/** An undefined value becomes null, which deletes the entry. @throws ConcordError INVALID or TOO_BIG */
export function encodeStateChanges(entries: unknown): [string, Buffer | null][] {
  // A Map has no own properties, so its contents would be lost silently.
  if (typeof entries !== 'object' || entries === null || Symbol.iterator in entries)
    throwInvalid(`the state must be a plain object, such as { offset: 5 }, got ${describeValue(entries)}`);
  const changes = Object.entries(entries);
  if (changes.length > job_state_entries_max.value)
    throw new ConcordError(
      'TOO_BIG',
      `the state of a job can have up to ${job_state_entries_max.value} entries, got ${changes.length}`,
    );
  return changes.map(([name, value]) => [
    checkName('the name of a state entry', name),
    value === undefined ? null : checkJobValueSize(`state entry ${describeValue(name)}`, toOwned(encodeValue(value))),
  ]);
}

/** @throws ConcordError INVALID or TOO_BIG */
export function encodeStepResult(value: unknown): Buffer {
  return value === undefined ? NO_RESULT : checkJobValueSize('step result', toOwned(encodeValue(value)));
}

export function decodeSavedValue(bytes: Buffer): unknown {
  return bytes.length === 0 ? undefined : decodeBody(bytes);
}

export function decodeEntries(entries: Iterable<readonly [string, Buffer]>): Record<string, unknown> {
  return Object.fromEntries(Array.from(entries, ([name, bytes]) => [name, decodeSavedValue(bytes)]));
}

/** Decodes the attributes of `queue.get` that contain saved state. Returns any other attribute's value unchanged. */
export function decodeSavedAttribute(name: string, value: unknown): unknown {
  if (name === 'saved_state') return decodeEntries(value as [string, Buffer][]);
  // JSON output would omit a step whose result is undefined.
  if (name === 'steps')
    return Object.fromEntries(
      (value as [string, Buffer][])
        .filter(([step]) => !step.startsWith(FAILURE_PREFIX))
        .map(([step, bytes]) => [step, decodeSavedValue(bytes) ?? null]),
    );
  if (name !== 'sleeps') return value;
  // A sleep can end after the last time that a Date can represent.
  const toDate = (unix_ms: number) => new Date(Math.min(unix_ms, 8.64e15));
  return Object.fromEntries((value as [string, number][]).map(([sleep, unix_ms]) => [sleep, toDate(unix_ms)]));
}

/** @throws ConcordError INVALID or TOO_BIG */
export function checkLogLine(line: unknown): string {
  const { value: length_max } = job_log_line_length_max;
  if (typeof line !== 'string') return throwInvalid(`a log line must be a string, got ${describeValue(line)}`);
  if (line.length <= length_max) return clipText(line, length_max);
  throw new ConcordError('TOO_BIG', `a log line can have up to ${length_max} characters, got ${line.length}`);
}
