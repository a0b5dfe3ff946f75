/**
 * Checks rate limits per period and timed pauses, on the shard's wall clock. No period contains more deliveries than
 * the limit of the queue or of a message group, and nothing is delivered during a pause.
 */
import { decode } from '../../../../protocol/encoding/codec.js';
import {
  fromPositional,
  QUEUE_DEFAULTS,
  type QueueSettingsChange,
} from '../../../../protocol/schema/services/queues/queue-settings.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CompletedCommand, LogPoint } from './command-replay.js';

/** How often the commands exercised each guarantee. */
export interface ThrottleCoverage {
  atQueueLimit: number;
  atGroupLimit: number;
  afterQueuePause: number;
  afterGroupPause: number;
}

interface Pause {
  readonly until: number;
  /** The entry that began the pause. Its timers can deliver other jobs first, but not the job that it requeued. */
  readonly index: number;
  readonly requeuedId: number;
}

/** The key of the whole queue in the maps by message group. */
const WHOLE_QUEUE = '';

/**
 * Checks the commands of one queue whose periods do not change after its first delivery. The body of each job must be
 * the name of its message group, or '' for none.
 * @throws InvariantViolation
 */
export function checkThrottles(commands: readonly CompletedCommand[]): ThrottleCoverage {
  const checker = new ThrottleChecker();
  for (const command of commands) checker.visit(command);
  return checker.coverage;
}

class ThrottleChecker {
  readonly coverage: ThrottleCoverage = { atQueueLimit: 0, atGroupLimit: 0, afterQueuePause: 0, afterGroupPause: 0 };
  #settings = QUEUE_DEFAULTS;
  #changedAt = 0;
  readonly #groupByJob = new Map<number, string>();
  readonly #deliveryTimesByGroup = new Map<string, number[]>();
  readonly #pauseByGroup = new Map<string, Pause>();

  visit({ operation, argument, result, at }: CompletedCommand): void {
    if (operation === 'queue.configure') this.#changeSettings(Object.fromEntries(argument[0]), at);
    if (operation === 'queue.set') this.#changeSettings(fromPositional(argument), at);
    if (operation === 'queue.resume_group' && argument[0] !== WHOLE_QUEUE) this.#pauseByGroup.delete(argument[0]);
    if (operation === 'queue.pause') this.#pause(...argument, 0, at);
    if (operation === 'queue.throttle') {
      const [id, , pause_ms, isGroupOnly] = argument;
      const group = isGroupOnly ? this.#groupByJob.get(id) : WHOLE_QUEUE;
      if (group || !isGroupOnly) this.#pause(group ?? WHOLE_QUEUE, pause_ms, id, at);
    }
    if (operation !== 'queue.consume') return;
    for (const [id, body] of result) {
      const group = String(decode(body));
      this.#groupByJob.set(id, group);
      for (const scope of new Set([WHOLE_QUEUE, group])) {
        this.#checkPause(scope, id, at);
        this.#checkRate(scope, id, at);
      }
    }
  }

  #changeSettings(change: QueueSettingsChange, { index }: LogPoint): void {
    this.#settings = { ...this.#settings, ...change };
    this.#changedAt = index;
    if (change.paused === false) this.#pauseByGroup.clear();
  }

  #pause(group: string, pause_ms: number, requeuedId: number, { index, wallTime }: LogPoint): void {
    const until = wallTime + pause_ms;
    if (until > (this.#pauseByGroup.get(group)?.until ?? 0))
      this.#pauseByGroup.set(group, { until, index, requeuedId });
  }

  #checkPause(group: string, id: number, { index, wallTime }: LogPoint): void {
    const pause = this.#pauseByGroup.get(group);
    if (pause === undefined || (pause.index === index && pause.requeuedId !== id)) return;
    if (wallTime < pause.until)
      throw new InvariantViolation(
        `Timed pause: job ${id} is delivered ${pause.until - wallTime} ms before the pause of ${describeScope(group)} ends (entry ${index})`,
      );
    this.#pauseByGroup.delete(group);
    this.coverage[group === WHOLE_QUEUE ? 'afterQueuePause' : 'afterGroupPause']++;
  }

  #checkRate(group: string, id: number, { index, wallTime }: LogPoint): void {
    const { rate, rate_period_ms, group_rate, group_rate_period_ms } = this.#settings;
    const [limit, period_ms] = group === WHOLE_QUEUE ? [rate, rate_period_ms] : [group_rate, group_rate_period_ms];
    if (limit === 0) return;
    const times = (this.#deliveryTimesByGroup.get(group) ?? []).filter((time) => time >= wallTime - period_ms);
    this.#deliveryTimesByGroup.set(group, [...times, wallTime]);
    // The entry that changes a limit can deliver under either limit.
    if (times.length >= limit && index !== this.#changedAt)
      throw new InvariantViolation(
        `Rate limit: job ${id} exceeds ${limit} per ${period_ms} ms of ${describeScope(group)} (entry ${index})`,
      );
    if (times.length + 1 === limit) this.coverage[group === WHOLE_QUEUE ? 'atQueueLimit' : 'atGroupLimit']++;
  }
}

function describeScope(group: string): string {
  return group === WHOLE_QUEUE ? 'the queue' : `message group ${group}`;
}
