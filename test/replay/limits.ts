/** Converts between a state machine's limits and the flat list in which a fixture stores them. */
import { FencingTokens } from '../../node/engine/fences.js';
import { LANE_LIMITS } from '../../node/engine/lanes.js';
import { Tables } from '../../node/engine/tables/tables.js';
import { WORK_ROWS_MAX } from '../../node/engine/tables/work-budget.js';
import { CACHE_LINE_LIMITS } from '../../node/services/cache/limits.js';
import { FILE_LIMITS } from '../../node/services/files/file-service.js';
import { LOCK_LIMITS } from '../../node/services/locks/model.js';
import { QUEUE_LIMITS } from '../../node/services/queues/core/limits.js';
import { SEMAPHORE_LIMITS } from '../../node/services/semaphores/semaphores.js';
import type { MachineLimits } from '../../node/state-machine/create-machines.js';
import { LIMITS } from '../../protocol/limits.js';
import { toLimitValues } from '../../protocol/schema/services/service.js';
import { SESSION_SERVICE } from '../../protocol/schema/services/sessions.js';
import { USER_SERVICE } from '../../protocol/schema/services/users.js';

/** Limits by their path in `MachineLimits`, such as `queue.messages_max` or `sessions_max`. */
export type LimitValuesByName = Readonly<Record<string, number>>;

/** The `Required` type causes a compile error if a new group of limits is missing. */
const DEFAULTS: Required<MachineLimits> = {
  lanes: LANE_LIMITS,
  queue: QUEUE_LIMITS,
  sessions_max: SESSION_SERVICE.limits.sessions_max.value,
  fence_marks_max: new FencingTokens(new Tables()).resourceUsage().fence_marks?.limit ?? 0,
  work_rows_max: WORK_ROWS_MAX,
  locks: LOCK_LIMITS,
  semaphores: SEMAPHORE_LIMITS,
  members: { members_max: LIMITS.members_max, nodeIds_max: LIMITS.member_names_max },
  cacheLines: CACHE_LINE_LIMITS,
  files: FILE_LIMITS,
  users: toLimitValues(USER_SERVICE.limits),
};

export const DEFAULT_LIMITS = flatten(DEFAULTS);

/** Returns the limits that differ from this build's defaults. */
export function findChangedLimits(limits: MachineLimits): LimitValuesByName {
  return Object.fromEntries(Object.entries(flatten(limits)).filter(([name, value]) => value !== DEFAULT_LIMITS[name]));
}

/** A limit that is missing from `values`, because it is newer than the fixture, keeps its default. */
export function toMachineLimits(values: LimitValuesByName): MachineLimits {
  const withValues = (path: string, limits: number | object): number | object =>
    typeof limits === 'number'
      ? (values[path] ?? limits)
      : Object.fromEntries(Object.entries(limits).map(([name, value]) => [name, withValues(`${path}.${name}`, value)]));
  return Object.fromEntries(Object.entries(DEFAULTS).map(([name, limits]) => [name, withValues(name, limits)]));
}

function flatten(limits: object, prefix = ''): LimitValuesByName {
  return Object.fromEntries(
    Object.entries(limits).flatMap(([name, value]) =>
      typeof value === 'number' ? [[prefix + name, value]] : Object.entries(flatten(value, `${prefix}${name}.`)),
    ),
  );
}
