/** Handles the operations that pause a queue or a message group for a limited time, and that report limits. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { ACK_STATUS, DEFAULT_QUEUE } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_THROTTLE_SERVICE } from '../../../../protocol/schema/services/queues/queue-throttles.js';
import { encodeTyped } from '../../../engine/encoded.js';
import { NULL_VALUE } from '../../../engine/fast-codec.js';
import {
  changeResult,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Instant,
  type OutcomeOf,
  type Rejection,
  rejection,
  result,
} from '../../../engine/service.js';
import { NEW_RECORD } from '../../messages/message-page.js';
import { checkAckedJobsExist, type QueueCommandContext } from '../commands/commands.js';
import { checkReceipt, releaseJob } from '../consumers/settlement.js';
import { legacyStateName } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import type { RemainingThrottle } from '../throttling/throttle-table.js';

export class QueueThrottleService implements GroupService<typeof QUEUE_THROTTLE_SERVICE> {
  readonly declaration = QUEUE_THROTTLE_SERVICE;
  readonly handlers: Handlers<typeof QUEUE_THROTTLE_SERVICE>;
  readonly #lifecycle: MessageLifecycle;

  constructor(queues: ShardQueueService) {
    this.#lifecycle = queues.lifecycle;
    this.handlers = {
      'queue.throttle': queues.wrapHandler((argument, context) => this.#throttle(argument, context)),
      'queue.pause': queues.wrapHandler(({ group, pause_ms }, { queue, at }) => {
        const isProlonged = pause_ms > this.#remaining(queue, group, at).paused_ms;
        return (
          this.#pause(queue, group, pause_ms, at) ??
          changeResult(encodeTyped(this.#remaining(queue, group, at).paused_ms), isProlonged)
        );
      }, 'marked'),
      'queue.resume_group': queues.wrapHandler(({ group }, { queue, at }) => {
        this.#lifecycle.groupThrottles.resume(queue, group, at.date);
        return result(NULL_VALUE);
      }, 'marked'),
      'queue.throttling': ({ group }, { name }, now) => {
        const { paused_ms, rate_limited_ms } = this.#remaining(name || DEFAULT_QUEUE, group, now);
        return encodeResult([paused_ms, rate_limited_ms]);
      },
      'queue.partition': ({ fields }, { name }, { date }) => {
        const { partition } = fromPairs(fields);
        if (!partition) return rejection('INVALID', 'cannot read a partition without its name: set `partition`');
        return encodeResult(toPairs(this.#lifecycle.partitions.statusOf([name || DEFAULT_QUEUE, partition], date)));
      },
    };
  }

  resourceUsage(): GroupResourceUsage {
    const { groupThrottles, partitions, limits } = this.#lifecycle;
    return {
      queue_throttled_groups: { held: groupThrottles.size, limit: limits.throttled_groups_max },
      queue_throttled_partitions: { held: partitions.throttledCount, limit: limits.throttled_partitions_max },
    };
  }

  #throttle(
    { id, delivery, pause_ms, only_group }: FieldsOf<'queue.throttle'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.throttle'> {
    const lifecycle = this.#lifecycle;
    lifecycle.endHoldOfRemovedJob(queue, id, delivery);
    const invalidReceipt = checkAckedJobsExist(lifecycle, [[queue, id, delivery]], at);
    if (invalidReceipt !== undefined) return invalidReceipt;
    const group = only_group ? lifecycle.groups.groupOf(queue, id) : '';
    const isDelayedAlone = only_group && group === '';
    const rejection = isDelayedAlone ? undefined : this.#pause(queue, group, pause_ms, at);
    if (rejection !== undefined) return rejection;
    // If the visibility timeout has expired, the message has already been failed and requeued.
    const receipt = checkReceipt(lifecycle, queue, id, delivery);
    if (receipt.code === ACK_STATUS.done && receipt.location !== undefined)
      releaseJob(lifecycle, queue, receipt.location, isDelayedAlone ? pause_ms : 0, at);
    const location = lifecycle.messages.find(queue)?.find(id);
    const { bits, due } = location?.page.recordAt(location.slot) ?? NEW_RECORD;
    const state = legacyStateName(bits);
    const { paused_ms, rate_limited_ms } = this.#remaining(queue, '', at);
    const again_ms = Math.max(state === 'delayed' ? due - at.date : 0, paused_ms, rate_limited_ms);
    return encodeResult([state, again_ms]);
  }

  #pause(queue: string, group: string, pause_ms: number, { date }: Instant): Rejection | undefined {
    const { queueThrottles, groupThrottles } = this.#lifecycle;
    return group === ''
      ? queueThrottles.pause(queue, pause_ms, date)
      : groupThrottles.pause(queue, group, pause_ms, date);
  }

  #remaining(queue: string, group: string, { time, date }: Instant): RemainingThrottle {
    const { queueThrottles, groupThrottles, rates } = this.#lifecycle;
    if (group !== '') return groupThrottles.remaining(queue, group, date);
    const { paused_ms, rate_limited_ms } = queueThrottles.remaining(queue, date);
    return { paused_ms, rate_limited_ms: Math.max(rate_limited_ms, rates.delayOf(queue, time)) };
  }
}
