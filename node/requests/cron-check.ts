/** Checks cron expressions on the leader. A state machine cannot, because time zone data differs between nodes. */

import { findScheduleProblem } from '../../protocol/cron/dialect.js';
import { type FieldsOf, OPERATIONS } from '../../protocol/schema/operations.js';
import { SCHEDULE } from '../../protocol/schema/services/queues/queue-fields.js';
import { DEFAULT_QUEUE } from '../../protocol/schema/services/queues/queue-model.js';
import { readArgument } from '../engine/fast-codec.js';
import type { Replica } from '../replication/replicas/replica.js';
import { ShardQueueService } from '../services/queues/queues.js';

const SCHEDULE_SET = OPERATIONS['schedule.set'].number;

/** Returns the cron schedule that a command sets, or undefined for any other command. */
export function readCronSchedule(operation: number, body: Buffer): FieldsOf<'queue.schedule'> | undefined {
  const nested = operation === SCHEDULE_SET ? readArgument('schedule.set', body)?.schedule : undefined;
  const schedule = nested && SCHEDULE.toFields(nested);
  return schedule?.cron ? schedule : undefined;
}

/** Returns the reason to reject the command, or undefined if it can be proposed. */
export function findCronProblem(shard: Replica, queue: string, args: FieldsOf<'queue.schedule'>): string | undefined {
  const { cron, timezone } = args;
  const reason = findScheduleProblem(cron, timezone, shard.wall);
  // Accept an invalid schedule if it is already stored, because applications set their schedules at each start.
  return reason === undefined || isScheduleUnchanged(shard, queue || DEFAULT_QUEUE, args) ? undefined : reason;
}

function isScheduleUnchanged(
  shard: Replica,
  queue: string,
  { name, cron, timezone }: FieldsOf<'queue.schedule'>,
): boolean {
  if (shard.suspended || shard.stopped !== null) return false;
  try {
    const stored = shard.machine.service(ShardQueueService)?.schedules.get(queue, name);
    return stored?.cron === cron && stored.timezone === timezone;
  } catch (error) {
    shard.fail('state', error);
    return false;
  }
}
