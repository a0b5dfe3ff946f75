/** Adds a job for each due schedule, which is named after the schedule. If the queue is full, that run is skipped. */
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V4, RULES_V5 } from '../../../engine/rules.js';
import type { Effects, Position } from '../../../engine/service.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { Schedules } from './schedules.js';

export class ScheduleRunner implements JobFeature {
  readonly #schedules: Schedules;
  readonly #lifecycle: MessageLifecycle;

  constructor(schedules: Schedules, lifecycle: MessageLifecycle) {
    this.#schedules = schedules;
    this.#lifecycle = lifecycle;
  }

  /** While the disks are full, runs are postponed as they are while the cluster is down. */
  dateDeadline(): number {
    return this.#lifecycle.pressure.isRefusing ? Number.POSITIVE_INFINITY : this.#schedules.deadline();
  }

  advance(at: Position, _effects: Effects, serveWaiters: ServeWaiters): void {
    if (this.#lifecycle.pressure.isRefusing) return;
    this.#schedules.runDue(at, (queue, name, schedule) => {
      const { body } = schedule;
      // Release 0.2.0 stored schedules without validating their priority.
      const priority = at.rulesVersion >= RULES_V4 ? Math.min(schedule.priority, PRIORITY.highest) : schedule.priority;
      if (this.#lifecycle.capacity.checkAdd(queue, { messages: 1, bytes: body.length }, at) !== undefined)
        return undefined;
      // The name can exceed the limit of the job tables, so that the jobs of other queues cannot stop a schedule.
      const options = at.rulesVersion >= RULES_V5 ? { priority, name } : { priority };
      const id = this.#lifecycle.add(queue, body, options, at);
      serveWaiters(queue);
      return id;
    });
  }
}
