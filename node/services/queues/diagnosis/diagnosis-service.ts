/** Serves `queue.why`. It only collects facts, from which `protocol/schema/diagnosis.ts` derives the causes. */
import { decodePlainBody } from '../../../../protocol/encoding/body-value.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import {
  QUEUE_DIAGNOSIS_SERVICE,
  type QueueFacts,
} from '../../../../protocol/schema/services/queues/queue-diagnosis.js';
import { RULES_V6 } from '../../../engine/rules.js';
import { encodeResult, type GroupService, type Handlers, type Instant } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { failuresOf, STATES } from '../../messages/state-bits.js';
import { withQueueName } from '../commands/commands.js';
import { STATE_MASKS, stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import { findRepresentativeId, predecessorIdOf } from './representative-job.js';

/** Injected, because BullMQ's rules are a higher layer. */
type BullMQFactReader = (queue: string, id: number, now: Instant) => QueueFacts;

export class QueueDiagnosisService implements GroupService<typeof QUEUE_DIAGNOSIS_SERVICE> {
  readonly declaration = QUEUE_DIAGNOSIS_SERVICE;
  readonly handlers: Handlers<typeof QUEUE_DIAGNOSIS_SERVICE> = {
    'queue.why': withQueueName((argument, queue, now) => {
      const isStalled = (jobId: number) => this.#readBullMQFacts(queue, jobId, now).lock_expired === true;
      const { id = findRepresentativeId(this.#lifecycle, queue, isStalled), brief = false } = argument;
      const facts = { ...this.#queueFacts(queue, now), ...(id !== undefined && this.#jobFacts(queue, id, brief, now)) };
      if (now.rulesVersion >= RULES_V6)
        Object.assign(
          facts,
          facts.id === undefined ? this.#usageFacts(queue) : this.#readBullMQFacts(queue, facts.id, now),
        );
      return encodeResult(toPairs<ResultOf<'queue.why'>[number]>(facts));
    }),
  };
  readonly #readBullMQFacts: BullMQFactReader;
  readonly #queues: ShardQueueService;
  readonly #lifecycle: MessageLifecycle;

  constructor(queues: ShardQueueService, readBullMQFacts: BullMQFactReader) {
    this.#readBullMQFacts = readBullMQFacts;
    this.#queues = queues;
    this.#lifecycle = queues.lifecycle;
  }

  #queueFacts(queue: string, { time, date }: Instant): QueueFacts {
    const { settings, queueThrottles, rates, messages } = this.#lifecycle;
    const { paused, concurrency, rate_period_ms } = settings.get(queue);
    const { paused_ms, rate_limited_ms } = queueThrottles.remaining(queue, date);
    const taken = messages.find(queue)?.countInState(STATES.taken) ?? 0;
    return {
      restoring: this.#lifecycle.restores.isRestoring(queue) || undefined,
      paused: paused || undefined,
      paused_ms: paused_ms || undefined,
      rate: reachedRate(rates.rateOf(queue), rate_period_ms, Math.max(rate_limited_ms, rates.delayOf(queue, time))),
      concurrency: taken >= concurrency ? concurrency : undefined,
      disk_full: this.#lifecycle.pressure.allowedDeliveries(queue) <= 0 || undefined,
      ready: messages.find(queue)?.readyCount ?? 0,
      taken,
      waiters: this.#queues.consumers.waiterCountOf(queue),
    };
  }

  /** Collects the evidence that the name of a queue is right, although no job was found. */
  #usageFacts(queue: string): QueueFacts {
    const { delayed, blocked, dead } = STATE_MASKS;
    const hasJobs =
      this.#lifecycle.countInStates(queue, delayed | blocked | dead) > 0 ||
      this.#lifecycle.retention.lists.countOf(queue, 'completed') > 0;
    return { schedules: this.#queues.schedules.countOf(queue) || undefined, other_jobs: hasJobs || undefined };
  }

  #jobFacts(queue: string, id: number, isBrief: boolean, now: Instant): QueueFacts {
    const location = this.#lifecycle.locate(queue, id);
    if (location === undefined) return this.#lifecycle.hasJob(queue, id) ? { id, state: 'completed' } : {};
    const state = stateNameAt(location);
    if (state === 'taken')
      return {
        id,
        state,
        session: location.page.recordAt(location.slot).holder || undefined,
        running_ms: this.#lifecycle.runningTimeOf(queue, location, now),
      };
    const priority = this.#lifecycle.messages.find(queue)?.priorityOf(location) ?? 0;
    return {
      id,
      state,
      chunked: this.#lifecycle.chunks.bodyBytesOf(queue, id) > 0 || undefined,
      isolating: (state !== 'dead' && this.#queues.consumers.areWaitersReserved(queue, { priority, id })) || undefined,
      ...this.#groupFacts(queue, id, now),
      ...this.#partitionFacts(queue, id, now),
      ...(state === 'delayed' ? this.#delayFacts(queue, location, now) : this.#blockFacts(queue, id, isBrief, now)),
    };
  }

  #groupFacts(queue: string, id: number, { date }: Instant): QueueFacts {
    const { groups, groupThrottles, settings } = this.#lifecycle;
    const group = groups.groupOf(queue, id);
    if (group === '') return {};
    const { group_rate, group_rate_period_ms } = settings.get(queue);
    const { paused_ms, rate_limited_ms } = groupThrottles.remaining(queue, group, date);
    return {
      group,
      group_paused_ms: paused_ms || undefined,
      group_rate: reachedRate(group_rate, group_rate_period_ms, rate_limited_ms),
    };
  }

  #partitionFacts(queue: string, id: number, { date }: Instant): QueueFacts {
    const { partitions, settings } = this.#lifecycle;
    const partition = partitions.partitionOf(queue, id);
    if (partition === undefined) return {};
    const { partition_concurrency, partition_rate, partition_rate_period_ms } = settings.get(queue);
    const { limit, rate_limited_ms } = partitions.statusOf([queue, partition], date);
    return {
      partition,
      partition_concurrency: limit === 'concurrency' ? partition_concurrency : undefined,
      partition_rate: reachedRate(partition_rate, partition_rate_period_ms, rate_limited_ms),
    };
  }

  #delayFacts(queue: string, { id, page, slot }: MessageLocation, { date, wall = 0 }: Instant): QueueFacts {
    const { groupThrottles, quarantine } = this.#lifecycle;
    const { bits, due, holder } = page.recordAt(slot);
    const { state = [], sleeps = [] } = fromPairs(this.#queues.records.stateOf(queue, id));
    return {
      delay_ms: Math.max(0, groupThrottles.ownDueOf(queue, id, due) - date) || undefined,
      failures: bullmqFailuresOf(state) ?? failuresOf(bits),
      recurring: holder > 0 || undefined,
      // An earlier sleep can have been ended by a promotion, so only one that ends with this delay counts.
      sleeping: sleeps.some(([, end]) => Math.abs(end - wall - (due - date)) < CLOCK_TOLERANCE_MS) || undefined,
      quarantine: quarantine.phaseOf(queue, id),
    };
  }

  #blockFacts(queue: string, id: number, isBrief: boolean, { date }: Instant): QueueFacts {
    const blocked_by = this.#lifecycle.features.blockReasonOf(queue, id);
    if (blocked_by === 'children' && !isBrief) {
      const { child, hasRemovedChild } = this.#queues.flows.findPendingChild(queue, id);
      return { blocked_by, blocker: child && [child.queue, child.id], child_removed: hasRemovedChild || undefined };
    }
    const predecessorId = predecessorIdOf(this.#lifecycle, queue, id);
    const delay_ms = Math.max(0, this.#lifecycle.uniqueJobs.blockedDueOf(queue, id) - date) || undefined;
    return { blocked_by, delay_ms, blocker: predecessorId === undefined ? undefined : [queue, predecessorId] };
  }
}

/** A sleep ends at a Unix time and a delay on the shard's own timeline. The two clocks can drift apart slightly. */
const CLOCK_TOLERANCE_MS = 1000;

function reachedRate(rate: number, period_ms: number, left_ms: number): QueueFacts['rate'] {
  return left_ms > 0 ? [rate, period_ms, left_ms] : undefined;
}

/** BullMQ decides on retries itself, so its backend releases a failed job and counts the failure in the saved state. */
function bullmqFailuresOf(state: readonly (readonly [string, Buffer])[]): number | undefined {
  const [, value] = state.find(([name]) => name === 'attemptsMade') ?? [];
  const count = value && decodePlainBody(value);
  return typeof count === 'number' && Number.isSafeInteger(count) && count > 0 ? count : undefined;
}
