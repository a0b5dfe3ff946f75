/** Handles the operations that newer ones have replaced. Their results are released, and must not change. */

import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { SCHEDULE } from '../../../../protocol/schema/services/queues/queue-fields.js';
import { DEFAULT_QUEUE } from '../../../../protocol/schema/services/queues/queue-model.js';
import { toPositional } from '../../../../protocol/schema/services/queues/queue-settings.js';
import {
  type SUPERSEDED_OPERATIONS,
  toSettingsChange,
} from '../../../../protocol/schema/services/queues/queue-superseded.js';
import type { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { RULES_V4 } from '../../../engine/rules.js';
import {
  type Command,
  type Effects,
  encodeResult,
  type Handlers,
  type Outcome,
  type OutcomeOf,
  type Position,
} from '../../../engine/service.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import { STATES } from '../../messages/state-bits.js';
import { DEFAULT_PURGE_MASK, redrivePage } from '../commands/bulk-operations.js';
import {
  type QueueCommandContext,
  type QueueCommands,
  type ServingOrder,
  withQueueName,
} from '../commands/commands.js';
import { rejectMissingJob } from '../commands/job-errors.js';
import { purgeMessages } from '../commands/purge.js';
import { getJobStatus, LEGACY_STATE_NAMING, peekMessages } from '../commands/queries.js';
import { LEGACY_STATE_MASKS } from '../core/state-names.js';
import { isLegacyEvent } from '../events/events.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { listSchedules, toLegacyScheduleRow } from '../schedules/schedule-listing.js';
import type { Schedules } from '../schedules/schedules.js';

/** The part of the queue service that the handlers use. Its fields are read only when a handler runs. */
interface QueueService {
  readonly lifecycle: MessageLifecycle;
  readonly commands: QueueCommands;
  readonly schedules: Schedules;
  setSchedule(queue: string, argument: FieldsOf<'schedule.set'>, at: Position): OutcomeOf<'schedule.set'>;
  wrapHandler<A, O extends Outcome>(
    handle: (argument: A, context: QueueCommandContext) => O,
    order?: ServingOrder,
  ): (argument: A, command: Command, at: Position, effects: Effects) => O;
}

type SupersededHandlers = Pick<Handlers<typeof QUEUE_SERVICE>, keyof typeof SUPERSEDED_OPERATIONS>;

export function createSupersededHandlers(service: QueueService): SupersededHandlers {
  return {
    // `queue.set` reapplies the deduplication window even if the argument omits it.
    'queue.set': service.wrapHandler((argument, context) => {
      const { settings } = service.lifecycle;
      const change = { dedup_window_ms: settings.get(context.queue).dedup_window_ms, ...toSettingsChange(argument) };
      return (
        service.commands.changeSettings(change, context) ?? encodeResult(toPositional(settings.get(context.queue)))
      );
    }),
    // `queue.keep` does not serve waiting consumers.
    'queue.keep': service.wrapHandler(
      ({ keep_ms }, { queue, at }) =>
        service.lifecycle.settings.update(queue, { keep_ms }, at) ?? encodeResult(keep_ms),
      'marked',
    ),
    'queue.rate': service.wrapHandler(
      ({ rate }, context) => service.commands.changeSettings({ rate }, context) ?? encodeResult(rate),
    ),
    'queue.purge': service.wrapHandler((argument, context) => purge(service.lifecycle, argument, context)),
    'queue.remove': service.wrapHandler(({ id }, { queue, at }) => {
      const state = service.lifecycle.remove(queue, id, at);
      if (state === undefined) return rejectMissingJob(service.lifecycle, 'remove', queue, id, at);
      // The clients of this operation do not know the state `blocked`.
      return encodeResult(state === 'blocked' ? 'delayed' : state);
    }),
    'queue.redrive': service.wrapHandler(({ most }, context) => {
      const page = redrivePage(service.lifecycle, most, null, context);
      if ('form' in page) return page;
      return encodeResult([page.count, service.lifecycle.countInStates(context.queue, LEGACY_STATE_MASKS.dead)]);
    }),
    'queue.look': withQueueName((argument, queue, now) =>
      encodeResult(peekMessages(service.lifecycle, queue, argument, LEGACY_STATE_NAMING, now)),
    ),
    'queue.listen': (argument, command, at, effects) =>
      service.lifecycle.events.listen(command.name || DEFAULT_QUEUE, command, argument, at, effects),
    'queue.recall': withQueueName(({ id }, queue, now) => {
      const [, lastEvent] = getJobStatus(service.lifecycle, queue, id, now);
      if (lastEvent === null) return encodeResult(null);
      const [event, ago_ms, value] = lastEvent;
      return encodeResult(isLegacyEvent(event) ? [event, ago_ms, value] : null);
    }),
    'queue.schedule': (argument, command, at) =>
      service.setSchedule(
        command.name || DEFAULT_QUEUE,
        { schedule: SCHEDULE.toTuple(argument), skips_overlap: false, start_at: 0, end_at: 0 },
        at,
      ),
    'queue.schedules': withQueueName((argument, queue, now) =>
      encodeResult(listSchedules(service.schedules, queue, argument, toLegacyScheduleRow, now)),
    ),
  };
}

function purge(
  lifecycle: MessageLifecycle,
  { state }: FieldsOf<'queue.purge'>,
  { queue, at }: QueueCommandContext,
): OutcomeOf<'queue.purge'> {
  const stateMask = state === '' ? DEFAULT_PURGE_MASK : LEGACY_STATE_MASKS[state] & ~(1 << STATES.reserved);
  const countBefore = lifecycle.countInStates(queue, stateMask);
  const ids = firstMessageIds(lifecycle.messages.find(queue), stateMask, lifecycle.limits.moves_per_command_max);
  const count = purgeMessages(lifecycle, queue, ids, at);
  // Under `RULES_V4`, exclude the jobs that this purge has unblocked, or the client would continue and purge their
  // whole message group.
  const remaining = at.rulesVersion >= RULES_V4 ? countBefore - count : lifecycle.countInStates(queue, stateMask);
  return encodeResult([count, remaining]);
}

/** Returns the IDs of the first `limit` messages that match `stateMask`, in delivery order. */
function firstMessageIds(queue: MessageQueue | undefined, stateMask: number, limit: number): number[] {
  const ids: number[] = [];
  for (const [{ id }] of queue?.messagesAfter(Number.POSITIVE_INFINITY, 0, stateMask) ?? []) {
    if (ids.length >= limit) break;
    ids.push(id);
  }
  return ids;
}
