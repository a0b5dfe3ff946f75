import { QUEUE_THROTTLE_SERVICE } from '../../schema/services/queues/queue-throttles.js';
import { checkDuration, checkName, describeValue, throwInvalid } from '../session/arguments.js';

/** Validates the required duration of a pause. @throws ConcordError INVALID */
export function checkPauseDuration(name: string, value: number | null | undefined): number {
  if (value === undefined || value === null) throwInvalid(`\`${name}\` is required: the pause in milliseconds`);
  return checkDuration(name, value, QUEUE_THROTTLE_SERVICE.limits.pause_ms_max.value);
}

/** Returns the name of a message group, or '' for the whole queue. @throws ConcordError INVALID */
export function checkOptionalGroup(group: unknown): string {
  return group === undefined || group === null ? '' : checkName('`group`', group);
}

/** Returns true if `scope` selects the job's message group. @throws ConcordError INVALID */
export function isGroupScope(scope: unknown): boolean {
  if (scope === 'group' || (scope ?? 'queue') === 'queue') return scope === 'group';
  return throwInvalid(`\`scope\` must be 'queue' or 'group', got ${describeValue(scope)}`);
}
