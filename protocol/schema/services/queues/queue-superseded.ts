/** Declares the operations that newer ones have replaced. Nodes serve them for clients of earlier releases. */

import { between, either, flag, list, named, orNull, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { clamped, identifier, quantity, ranged } from '../../primitives/bounds.js';
import { formatExactMs, formatMsgpack } from '../command-format.js';
import { command, read } from '../service.js';
import {
  batchLimit,
  body,
  bulkResult,
  formatSettings,
  id,
  legacyEvent,
  legacyState,
  legacyStateOrAll,
  limits,
  maxCount,
  name,
  reason,
  SCHEDULE,
  SCHEDULE_ROW,
  storedValue,
  wait_ms,
} from './queue-fields.js';
import { PRIORITY, QUEUE_NAMING, QUEUE_READ_ACCESS, QUEUE_WRITE_ACCESS, queuePrefix } from './queue-model.js';
import { fromPositional, POSITIONAL_SETTINGS, QUEUE_DEFAULTS, toPositional } from './queue-settings.js';

export const SUPERSEDED_OPERATIONS = {
  'queue.set': command(29, {
    since: 2,
    supersededBy: 'queue.configure',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: tuple(
      orNull(quantity('concurrency', u32)),
      orNull(ranged('max_deliver', u32, 0, limits.max_deliver_max.value)),
      orNull(ranged('visibility_ms', u32, 1, limits.visibility_ms_max.value)),
      orNull(quantity('dedup_window_ms', u32)),
      orNull(flag),
    ),
    result: named('settings', POSITIONAL_SETTINGS),
    description: `Changes the settings of a queue. Argument: \`[concurrency, max_deliver, visibility_ms, dedup_window_ms, paused]\`, where nil leaves a setting unchanged. Result: the resulting settings. Defaults: \`${JSON.stringify(toPositional(QUEUE_DEFAULTS)).replaceAll(',', ', ')}\`. \`concurrency\` limits the messages in flight across all workers. \`max_deliver\` is the number of failures after which a message becomes a dead letter (0: never). \`visibility_ms\` is the time that a worker has to acknowledge a message. \`dedup_window_ms\` is how long a deduplication ID is retained (0 also discards the retained IDs). A paused queue delivers no messages.`,
    text: (values, queue) => formatSettings(fromPositional(values), queue),
  }),
  'queue.redrive': command(26, {
    since: 2,
    supersededBy: 'queue.redrive_page',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: tuple(clamped('most', u32, limits.moves_per_command_max.value)),
    result: bulkResult,
    description:
      'Moves dead letters back into their queue, as far as the queue has capacity. They become ready at their original positions, with a failure count of 0. Argument: `[maximum number to move, or 0 for all]`. Result: `[number moved, dead letters left]`. One command moves at most 10,000 messages: repeat it for the rest.',
    text: ([maxCount], queue) => `${queuePrefix(queue)}redrive ${maxCount === 0 ? 'all' : maxCount}`,
  }),
  'queue.keep': command(99, {
    since: 3,
    supersededBy: 'queue.configure',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: tuple(quantity('keep_ms', u53)),
    result: u53,
    description:
      'Sets how long a queue retains job events and results. Argument: `[retention period in ms]`. Result: the new period. Default: 0 (not retained).',
    text: ([keep_ms], queue) => formatSettings({ keep_ms }, queue),
  }),
  'queue.rate': command(107, {
    since: 3,
    supersededBy: 'queue.configure',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: tuple(quantity('rate', between(0, limits.rate_max.value))),
    result: u32,
    description:
      'Sets the rate limit of a queue. Argument: `[deliveries per rate period across all workers]`. Result: the new limit. Default: 0 (unlimited). With the default period of one second, deliveries are paced evenly, with bursts of at most a tenth of the rate.',
    text: ([rate], queue) => formatSettings({ rate }, queue),
  }),
  'queue.purge': command(27, {
    audit: 'always',
    since: 2,
    supersededBy: 'queue.clear',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: tuple(legacyStateOrAll),
    result: bulkResult,
    description:
      'Removes the messages of a queue that are in a given state. Argument: `[state]`, where `""` selects all messages that are not in flight. Result: `[number removed, number left]`. One command removes at most 10,000 messages: repeat it for the rest.',
    text: ([filter], queue) => `${queuePrefix(queue)}purge${filter === '' ? '' : ` ${filter}`}`,
  }),
  'queue.remove': command(28, {
    since: 2,
    supersededBy: 'queue.discard',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: tuple(id),
    result: legacyState,
    description:
      'Removes one message from a queue. Argument: `[id]`. Result: the state that the message had. Fails with `NOT_FOUND` if the message does not exist.',
    text: ([messageId], queue) => `${queuePrefix(queue)}remove ${messageId}`,
  }),
  'queue.look': read(30, {
    since: 2,
    supersededBy: 'queue.peek',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    argument: tuple(legacyStateOrAll, clamped('priority', u32, PRIORITY.highest), id, maxCount),
    result: list(tuple(id, legacyState, body, u32, u32, u53, reason, u32), batchLimit.value),
    description:
      'Lists the messages of a queue in delivery order, one page at a time, without taking them. Argument: `[state, priority, id, page size]`. `state` selects `ready`, `delayed`, `taken` (in flight) or `dead` messages. `priority` and `id` are those of the last message of the previous page, or 9 and 0 for the first page. Result: one row per message, `[id, state, body, delivery count, failure count, ms until it is ready or its visibility timeout expires, failure reason, priority]`. A page can be short, so continue until a page is empty.',
    text: ([filter], queue) => `${queuePrefix(queue)}peek ${filter}`,
  }),
  'queue.listen': command(102, {
    lasting: ['wait'],
    since: 3,
    supersededBy: 'queue.follow',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    argument: tuple(orNull(identifier('number', u53)), maxCount, wait_ms),
    result: tuple(u53, u53, list(tuple(id, legacyEvent, u53, storedValue), batchLimit.value)),
    description:
      'Returns the job events of a queue in order, and can wait for the next one. Argument: `[number, most, wait_ms]`, which selects up to `most` events after the event with that number. Result: `[last event number, count of missed events, [[job ID, event, ms ago, value]...]]`. The events are `progress` with its value, `completed` with the job result, and `failed` and `dead` with the reason. Missed events are those that were discarded before the request. If there are no events, the leader can respond with `pending` and send the result later. A nil `number` returns only the current event number.',
    text: (_, queue) => `${queuePrefix(queue)}listen`,
  }),
  'queue.recall': read(103, {
    since: 3,
    supersededBy: 'queue.report',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    argument: tuple(id),
    result: orNull(tuple(legacyEvent, u53, storedValue)),
    description:
      'Returns the last retained `progress`, `completed`, `failed` or `dead` event of a job. Argument: `[job ID]`. Result: `[event, ms ago, value]` as in `queue.listen`, or nil if there is no such event.',
    text: ([messageId], queue) => `${queuePrefix(queue)}recall ${messageId}`,
  }),
  'queue.schedule': command(104, {
    since: 3,
    supersededBy: 'schedule.set',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    grows: true,
    argument: SCHEDULE,
    result: flag,
    description: 'Creates or updates a schedule, which adds a message to a queue at recurring times. Result: true.',
    text: ({ name, body, cron, every_ms }, queue) =>
      `${queuePrefix(queue)}schedule ${name} ${formatMsgpack(body)} ${cron === '' ? formatExactMs(every_ms) : JSON.stringify(cron)}`,
  }),
  'queue.schedules': read(106, {
    since: 3,
    supersededBy: 'schedule.list',
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    argument: tuple(name, maxCount),
    result: list(
      either(tuple(...SCHEDULE_ROW), tuple(...SCHEDULE_ROW, text(LIMITS.message_length_max))),
      batchLimit.value,
    ),
    description:
      'Lists the schedules of a queue in name order, one page at a time. Argument: `[name after which to start, page size]`. Result: one row per schedule, whose first seven values are those given to `queue.schedule`. If a schedule cannot run or may run at unintended times, the reason follows as a ninth value. A page can be short, so continue until a page is empty.',
    text: (_, queue) => `${queuePrefix(queue)}schedules`,
  }),
} as const;
