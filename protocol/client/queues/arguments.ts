/** Validates the arguments that applications pass to queue methods. */
import { PRIORITY } from '../../schema/services/queue-model.js';
import { QUEUE_SERVICE } from '../../schema/services/queues.js';
import { checkDuration, describeValue, throwInvalid } from '../session/arguments.js';

const { messages_per_command_max, visibility_ms_max } = QUEUE_SERVICE.limits;

/** Validates `visibility_ms`. Returns 0 (use the queue's setting) if it is omitted. @throws ConcordError INVALID */
export function checkVisibility(value: number | null | undefined): number {
  return checkDuration('visibility_ms', value, visibility_ms_max.value);
}

/** @throws ConcordError INVALID */
export function checkPriority(value: number | null | undefined): number {
  return checkInteger('`priority`', value ?? PRIORITY.normal, PRIORITY.lowest, PRIORITY.highest);
}

/** Validates a number of messages for one command (default: 1). @throws ConcordError INVALID */
export function checkMessageCount(name: string, value: number | null | undefined): number {
  return checkInteger(name, value ?? 1, 1, messages_per_command_max.value);
}

/** @throws ConcordError INVALID */
export function checkInteger(name: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  return throwInvalid(`${name} must be an integer from ${min} to ${max}, got ${describeValue(value)}`);
}

/** @throws ConcordError INVALID */
export function checkMessageId(id: number): number {
  return checkInteger('the message id', id, 1, Number.MAX_SAFE_INTEGER);
}
