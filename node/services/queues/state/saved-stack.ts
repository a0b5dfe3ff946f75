/** Finds the stack trace of a job's last failure in the state that the BullMQ backend saves. */
import { decode } from '../../../../protocol/encoding/codec.js';
import { clipText } from '../../../../protocol/encoding/fields.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { SavedStateField } from '../../../../protocol/schema/services/queues/job-updates.js';

/** The length to which the backend clips the stack trace of a dead letter. */
const STACK_LENGTH_MAX = 2000;

/**
 * Returns the last item of the JSON array in the state entry `stacktrace`, if that is a string. Stored dead letters
 * refer to this result, so it must never change.
 */
export function findSavedStack(fields: readonly SavedStateField[]): string | undefined {
  const [, value] = fromPairs(fields).state?.find(([name]) => name === 'stacktrace') ?? [];
  try {
    const json = value && decode(value);
    const stacks: unknown = typeof json === 'string' && JSON.parse(json);
    const last: unknown = Array.isArray(stacks) && stacks.at(-1);
    return typeof last === 'string' ? clipText(last, STACK_LENGTH_MAX) : undefined;
  } catch {
    // An application can save any bytes under this name.
    return undefined;
  }
}
