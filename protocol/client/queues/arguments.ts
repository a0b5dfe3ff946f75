/** Arguments of programs about messages, checked. */
import { PRIORITY, QUEUES } from '../../services/queues.js';
import { invalid, nameOf, shown, spanOf } from '../session/arguments.js';

const { messages_per_command_max, visibility_ms_max } = QUEUES.limits;

/** 0 leaves the time to the queue. @throws ConcordError INVALID */
export function visibilityOf(value: number | null | undefined): number {
  return spanOf('visibility_ms', value, visibility_ms_max.value);
}

/** @throws ConcordError INVALID */
export function priorityOf(value: number | null | undefined): number {
  return wholeOf('`priority`', value ?? PRIORITY.normal, PRIORITY.lowest, PRIORITY.highest);
}

/** '' for none. @throws ConcordError INVALID */
export function dedupOf(value: unknown): string {
  return value === '' ? '' : nameOf('`dedup`', value);
}

/** How many messages one command may be about. @throws ConcordError INVALID */
export function countOf(name: string, value: number | null | undefined): number {
  return wholeOf(name, value ?? 1, 1, messages_per_command_max.value);
}

/** @throws ConcordError INVALID */
export function wholeOf(name: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  return invalid(`${name} must be an integer from ${min} to ${max}, got ${shown(value)}`);
}

/** @throws ConcordError INVALID */
export function idOf(id: number): number {
  return wholeOf('the message id', id, 1, Number.MAX_SAFE_INTEGER);
}
