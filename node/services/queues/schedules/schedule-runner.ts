/** Adds a job for each due schedule. If the queue is full, that run is skipped. */
import { PRIORITY } from '../../../../protocol/schema/services/queue-model.js';
import { RULES_V4 } from '../../../engine/rules.js';
import type { Effects, Position } from '../../../engine/service.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import type { MessageLifecycle } from '../core/message-lifecycle.js';
import type { Schedules } from './schedules.js';

export class ScheduleRunner implements JobFeature {
  readonly #schedules: Schedules;
  readonly #lifecycle: MessageLifecycle;

  constructor(schedules: Schedules, lifecycle: MessageLifecycle) {
    this.#schedules = schedules;
    this.#lifecycle = lifecycle;
  }

  dateDeadline(): number {
    return this.#schedules.deadline();
  }

  advance(at: Position, _effects: Effects, serveWaiters: ServeWaiters): void {
    this.#schedules.runDue(at, (queue, schedule) => {
      const { body } = schedule;
      // Release 0.2.0 stored schedules without validating their priority.
      const priority = at.rulesVersion >= RULES_V4 ? Math.min(schedule.priority, PRIORITY.highest) : schedule.priority;
      if (this.#lifecycle.capacity.checkAdd(queue, { messages: 1, bytes: body.length }, at) !== undefined)
        return undefined;
      const id = this.#lifecycle.add(queue, body, { priority }, at);
      serveWaiters(queue);
      return id;
    });
  }
}
