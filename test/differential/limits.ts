/** Low state machine limits for differential test runs. */
import { LANE_LIMITS } from '../../node/engine/lanes.js';
import { WORK_ROWS_MAX } from '../../node/engine/tables/work-budget.js';
import { CACHE_LINE_LIMITS } from '../../node/services/cache/limits.js';
import { FILE_LIMITS } from '../../node/services/files/file-service.js';
import { LOCK_LIMITS } from '../../node/services/locks/model.js';
import { QUEUE_LIMITS } from '../../node/services/queues/core/limits.js';
import { SEMAPHORE_LIMITS } from '../../node/services/semaphores/semaphores.js';
import type { MachineLimits } from '../../node/state-machine/create-machines.js';
import type { RandomChoices } from './random-choices.js';

/** Lowers a random subset of the state machines' limits enough for a short run to reach them. */
export function pickLowLimits(random: RandomChoices): MachineLimits {
  const lower = <L extends object>(limits: L): L => {
    const lowered = Object.entries(limits).map(([name, value]) => {
      const low = /bytes|_ms/.test(name) ? random.pick([200, 5000]) : random.pick([2, 5, 20]);
      return [name, random.chance(0.3) ? Math.min(value, low) : value];
    });
    return Object.fromEntries(lowered);
  };
  return {
    lanes: lower(LANE_LIMITS),
    queue: lower(QUEUE_LIMITS),
    locks: lower(LOCK_LIMITS),
    semaphores: lower(SEMAPHORE_LIMITS),
    cacheLines: lower(CACHE_LINE_LIMITS),
    files: lower(FILE_LIMITS),
    fence_marks_max: random.pick([1, 1000]),
    work_rows_max: random.pick([1, 5, 40, WORK_ROWS_MAX]),
  };
}
