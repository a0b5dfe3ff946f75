/** Declares the operations that newer ones have replaced. The logs of earlier releases contain them. */

import {
  between,
  either,
  type Field,
  flag,
  list,
  named,
  orNull,
  text,
  tuple,
  u32,
  u53,
} from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { quantity, ranged } from '../../primitives/bounds.js';
import { param, params } from '../../primitives/params.js';
import { formatExactMs, formatMsgpack } from '../command-format.js';
import { command, read } from '../service.js';
import {
  batchLimit,
  body,
  bulkResult,
  EVENT_CURSOR,
  formatSettings,
  id,
  JOB_ID,
  legacyEvent,
  legacyState,
  legacyStateOrAll,
  limits,
  MESSAGE_ID,
  MOVES_MAX,
  NAME_PAGE,
  PAGE_SIZE,
  peekParams,
  reason,
  SCHEDULE,
  SCHEDULE_ROW,
  storedValue,
  wait_ms,
} from './queue-fields.js';
import { queuePrefix, READS_QUEUE, WRITES_QUEUE } from './queue-model.js';
import {
  POSITIONAL_SETTINGS,
  QUEUE_DEFAULTS,
  QUEUE_SETTINGS,
  type QueueSettingsChange,
  toPositional,
} from './queue-settings.js';

const setting = <const K extends keyof typeof QUEUE_SETTINGS, T>(name: K, field: Field<T>) =>
  param(name, orNull(field), QUEUE_SETTINGS[name].help);

/** Returns the settings that a `queue.set` changes. */
export const toSettingsChange = (fields: object): QueueSettingsChange =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null));

export const SUPERSEDED_OPERATIONS = {
  'queue.set': command(29, {
    since: 2,
    supersededBy: 'queue.configure',
    ...WRITES_QUEUE,
    argument: params(
      setting('concurrency', quantity('concurrency', u32)),
      setting('max_deliver', ranged('max_deliver', u32, 0, limits.max_deliver_max.value)),
      setting('visibility_ms', ranged('visibility_ms', u32, 1, limits.visibility_ms_max.value)),
      setting('dedup_window_ms', quantity('dedup_window_ms', u32)),
      setting('paused', flag),
    ),
    result: named('settings', POSITIONAL_SETTINGS),
    description: `Changes the settings of a queue. Argument: nil leaves a setting unchanged. A \`max_deliver\` of 0 is no limit. A \`dedup_window_ms\` of 0 also discards the retained IDs. Result: the resulting settings. Defaults: \`${JSON.stringify(toPositional(QUEUE_DEFAULTS)).replaceAll(',', ', ')}\`.`,
    text: (fields, queue) => formatSettings(toSettingsChange(fields), queue),
  }),
  'queue.redrive': command(26, {
    since: 2,
    supersededBy: 'queue.redrive_page',
    ...WRITES_QUEUE,
    argument: params(MOVES_MAX),
    result: bulkResult,
    description:
      'Moves dead letters back into their queue, as far as the queue has capacity. They become ready at their original positions, with a failure count of 0. Result: `[number moved, dead letters left]`. One command moves at most 10,000 messages: repeat it for the rest.',
    text: ({ most }, queue) => `${queuePrefix(queue)}redrive ${most || 'all'}`,
  }),
  'queue.keep': command(99, {
    since: 3,
    supersededBy: 'queue.configure',
    ...WRITES_QUEUE,
    argument: params(param('keep_ms', quantity('keep_ms', u53), 'the retention period')),
    result: u53,
    description:
      'Sets how long a queue retains job events and results. Result: the new period. Default: 0 (not retained).',
    text: ({ keep_ms }, queue) => formatSettings({ keep_ms }, queue),
  }),
  'queue.rate': command(107, {
    since: 3,
    supersededBy: 'queue.configure',
    ...WRITES_QUEUE,
    argument: params(param('rate', quantity('rate', between(0, limits.rate_max.value)), 'deliveries per rate period')),
    result: u32,
    description:
      'Sets the rate limit of a queue, which applies across all workers. Result: the new limit. Default: 0 (unlimited). With the default period of one second, deliveries are paced evenly, with bursts of at most a tenth of the rate.',
    text: ({ rate }, queue) => formatSettings({ rate }, queue),
  }),
  'queue.purge': command(27, {
    audit: 'always',
    since: 2,
    supersededBy: 'queue.clear',
    ...WRITES_QUEUE,
    argument: params(param('state', legacyStateOrAll, 'the state, or `""` for all messages that are not in flight')),
    result: bulkResult,
    description:
      'Removes the messages of a queue that are in a given state. Result: `[number removed, number left]`. One command removes at most 10,000 messages: repeat it for the rest.',
    text: ({ state }, queue) => `${queuePrefix(queue)}purge${state === '' ? '' : ` ${state}`}`,
  }),
  'queue.remove': command(28, {
    since: 2,
    supersededBy: 'queue.discard',
    ...WRITES_QUEUE,
    argument: params(MESSAGE_ID),
    result: legacyState,
    description:
      'Removes one message from a queue. Result: the state that the message had. Fails with `NOT_FOUND` if the message does not exist.',
    text: ({ id }, queue) => `${queuePrefix(queue)}remove ${id}`,
  }),
  'queue.look': read(30, {
    since: 2,
    supersededBy: 'queue.peek',
    ...READS_QUEUE,
    argument: peekParams(legacyStateOrAll),
    result: list(tuple(id, legacyState, body, u32, u32, u53, reason, u32), batchLimit.value),
    description:
      'Lists the messages of a queue in delivery order, one page at a time, without taking them. The states are `ready`, `delayed`, `taken` (in flight) and `dead`. Result: one row per message, `[id, state, body, delivery count, failure count, ms until it is ready or its visibility timeout expires, failure reason, priority]`. A page can be short, so continue until a page is empty.',
    text: ({ state }, queue) => `${queuePrefix(queue)}peek ${state}`,
  }),
  'queue.listen': command(102, {
    lasting: ['wait'],
    since: 3,
    supersededBy: 'queue.follow',
    ...READS_QUEUE,
    argument: params(EVENT_CURSOR, PAGE_SIZE, param('wait_ms', wait_ms, 'how long to wait for an event')),
    result: tuple(u53, u53, list(tuple(id, legacyEvent, u53, storedValue), batchLimit.value)),
    description:
      'Returns the job events of a queue in order, and can wait for the next one. Result: `[last event number, count of missed events, [[job ID, event, ms ago, value]...]]`. The events are `progress` with its value, `completed` with the job result, and `failed` and `dead` with the reason. Missed events are those that were discarded before the request. If there are no events, the leader can respond with `pending` and send the result later. A nil `after` returns only the current event number.',
    text: (_, queue) => `${queuePrefix(queue)}listen`,
  }),
  'queue.recall': read(103, {
    since: 3,
    supersededBy: 'queue.report',
    ...READS_QUEUE,
    argument: params(JOB_ID),
    result: orNull(tuple(legacyEvent, u53, storedValue)),
    description:
      'Returns the last retained `progress`, `completed`, `failed` or `dead` event of a job. Result: `[event, ms ago, value]` as in `queue.listen`, or nil if there is no such event.',
    text: ({ id }, queue) => `${queuePrefix(queue)}recall ${id}`,
  }),
  'queue.schedule': command(104, {
    since: 3,
    supersededBy: 'schedule.set',
    ...WRITES_QUEUE,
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
    ...READS_QUEUE,
    argument: params(...NAME_PAGE),
    result: list(
      either(tuple(...SCHEDULE_ROW), tuple(...SCHEDULE_ROW, text(LIMITS.message_length_max))),
      batchLimit.value,
    ),
    description:
      'Lists the schedules of a queue in name order, one page at a time. Result: one row per schedule, whose first seven values are those given to `queue.schedule`. If a schedule cannot run or may run at unintended times, the reason follows as a ninth value. A page can be short, so continue until a page is empty.',
    text: (_, queue) => `${queuePrefix(queue)}schedules`,
  }),
} as const;
