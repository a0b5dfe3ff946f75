/** Handles the operations that set, list and remove schedules. */

import { DEFAULT_QUEUE } from '../../../../protocol/schema/services/queues/queue-model.js';
import { SCHEDULE_SERVICE } from '../../../../protocol/schema/services/queues/schedules.js';
import { encodeTyped } from '../../../engine/encoded.js';
import {
  changeResult,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
} from '../../../engine/service.js';
import type { ShardQueueService } from '../queues.js';
import { listSchedules, toScheduleRow } from '../schedules/schedule-listing.js';

export class ScheduleService implements GroupService<typeof SCHEDULE_SERVICE> {
  readonly declaration = SCHEDULE_SERVICE;
  readonly handlers: Handlers<typeof SCHEDULE_SERVICE> = {
    'schedule.set': (argument, { name }, at) => this.#queues.setSchedule(name || DEFAULT_QUEUE, argument, at),
    'queue.unschedule': ({ name: schedule }, { name }) => {
      const hasExisted = this.#queues.schedules.remove(name || DEFAULT_QUEUE, schedule);
      return changeResult(encodeTyped(hasExisted), hasExisted);
    },
    'schedule.list': (argument, { name }, now) =>
      encodeResult(listSchedules(this.#queues.schedules, name || DEFAULT_QUEUE, argument, toScheduleRow, now)),
  };
  readonly #queues: ShardQueueService;

  constructor(queues: ShardQueueService) {
    this.#queues = queues;
  }

  resourceUsage(): GroupResourceUsage {
    const { schedules, limits } = this.#queues;
    return { queue_schedules: { held: schedules.size, limit: limits.schedules_max } };
  }
}
