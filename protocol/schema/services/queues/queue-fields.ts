/** The fields that the arguments and results of several queue operations share. */

import { any, type Field, flag, list, named, oneOf, orNull, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { clamped, decodableBytes, identifier, opaqueBytes, quantity, ranged } from '../../primitives/bounds.js';
import { param, params } from '../../primitives/params.js';
import {
  JOB_KEY_BYTES_MAX,
  LEGACY_EVENTS,
  LEGACY_STATES,
  type LegacyMessageState,
  MESSAGE_STATES,
  type MessageState,
  PRIORITY,
  QUEUE_LIMIT_DECLARATIONS,
  queuePrefix,
  STATUS_EVENTS,
  type StatusEventKind,
} from './queue-model.js';
import {
  cliNameOf,
  formatSetting,
  isSettingDisabled,
  POSITIONAL_SETTINGS,
  type QueueSettingsChange,
  SETTING_ENTRIES,
} from './queue-settings.js';

export const limits = QUEUE_LIMIT_DECLARATIONS;
export const batchLimit = limits.messages_per_command_max;
const { reason_length_max, stack_length_max } = limits;
export const name = text(LIMITS.name_length_max);
export const jobKey = ranged('key', text(JOB_KEY_BYTES_MAX), 1, JOB_KEY_BYTES_MAX);
export const body = opaqueBytes('body', LIMITS.body_bytes_max);
export const reason = text(reason_length_max.value);
export const stackTrace = text(stack_length_max.value);
export const jobValue = orNull(opaqueBytes('result', limits.job_value_bytes_max.value));
/** A result as a response has it. That of a BullMQ job can be as large as a body. */
export const storedValue = orNull(opaqueBytes('result', LIMITS.body_bytes_max));
// A node decodes a progress value that is short enough to be a number, to report it as a percentage in its status.
export const progress = orNull(decodableBytes('progress', limits.job_value_bytes_max.value, 9));
export const legacyEvent = named('event', oneOf(...LEGACY_EVENTS));
export const anyEvent: Field<StatusEventKind> = named('event', oneOf(...STATUS_EVENTS));
export const JOB_STATUS = tuple(flag, orNull(tuple(anyEvent, u53, storedValue)));
export const id = named('id', identifier('id', u53));
export const delivery = named('delivery', identifier('delivery', u32));
export const priority = ranged('priority', u32, PRIORITY.lowest, PRIORITY.highest);
export const maxCount = clamped('most', u32, batchLimit.value);
export const wait_ms = quantity('wait_ms', u32);
export const delay_ms = quantity('delay_ms', u53);
export const every_ms = quantity('every_ms', u53);
export const scheduleName = ranged('name', name, 1, LIMITS.name_length_max);
export const BODY = param('body', body, 'any MessagePack value, encoded as bytes');
export const DELAY = param('delay_ms', delay_ms, 'the time before the message can be delivered');
export const MESSAGE_PRIORITY = param('priority', priority, 'the priority, of which 9 is delivered first');
export const SCHEDULE = params(
  param('name', scheduleName, 'the name of the schedule'),
  BODY,
  MESSAGE_PRIORITY,
  param('cron', name, 'the cron expression, or `""`'),
  param('timezone', name, 'the time zone of the cron expression, or `""` for UTC'),
  param('every_ms', every_ms, 'the interval of a schedule without a cron expression'),
  param('skips_missed', flag, 'skip runs that are missed by more than a minute, instead of making up for one'),
);
export const SCHEDULE_ROW = [
  param('name', name, 'the name of the schedule'),
  param('body', body, 'the body of each job'),
  param('priority', u32, 'the priority of each job'),
  param('cron', name, 'the cron expression, or `""`'),
  param('timezone', name, 'the time zone, or `""` for UTC'),
  param('every_ms', u53, 'the interval of a schedule without a cron expression'),
  param('skips_missed', flag, 'true if missed runs are skipped'),
  param('next_ms', orNull(u53), 'the time until the next run, or nil'),
] as const;
/** A visibility timeout of 0 selects the queue's setting. */
export const visibility_ms = ranged('visibility_ms', u32, 0, limits.visibility_ms_max.value);
export const legacyState: Field<LegacyMessageState> = named('state', oneOf(...LEGACY_STATES));
export const legacyStateOrAll = named("state or ''", oneOf('', ...LEGACY_STATES));
export const messageState: Field<MessageState> = named('state', oneOf(...MESSAGE_STATES));
export const messageStateOrAll = named("state or ''", oneOf('', ...MESSAGE_STATES));
export const MESSAGE_ID = param('id', id, 'the ID of the message');
export const JOB_ID = param('id', id, 'the ID of the job');
export const PAGE_SIZE = param('most', maxCount, 'the page size');
export const NAME_PAGE = [param('after', name, 'the name after which to start'), PAGE_SIZE] as const;
export const peekParams = <T>(state: Field<T>) =>
  params(
    param('state', state, 'the state to list, or `""` for all'),
    param('priority', clamped('priority', u32, PRIORITY.highest), 'the priority of the last message received, or 9'),
    param('id', id, 'the ID of the last message received, or 0'),
    PAGE_SIZE,
  );
export const EVENT_CURSOR = param('after', orNull(identifier('number', u53)), 'the number of the last event read');
export const MOVES_MAX = param(
  'most',
  clamped('most', u32, limits.moves_per_command_max.value),
  'the maximum number to move, or 0 for all',
);
export const RECEIPT = [MESSAGE_ID, param('delivery', delivery, 'the delivery number')] as const;
export const JOB_RESULT = param('result', jobValue, 'the result of the job, or nil');
export const TARGET_QUEUE = param('queue', name, 'the queue to add to');
export const RETURN_RESULT = params(
  param('state', legacyState, 'the new state of the message'),
  param('again_ms', u53, 'the time until the message can be redelivered'),
);
export const bulkResult = tuple(u53, u53);
export const NEW_MESSAGE = params(
  BODY,
  DELAY,
  MESSAGE_PRIORITY,
  param('dedup', name, 'the deduplication ID, or `""`'),
  param('expire_ms', quantity('expire_ms', u53), 'how long after its delay the undelivered message expires; 0: never'),
);
export const NEW_MESSAGES = param('messages', list(NEW_MESSAGE, batchLimit.value), 'the messages to add');

/** Delivered messages: [[id, body, delivery number, failure count]...]. */
export const DELIVERIES = list(tuple(id, body, delivery, u32), batchLimit.value);
export const JOB_DELIVERY = params(
  MESSAGE_ID,
  param('body', body, 'the body of the job'),
  param('delivery', delivery, 'the delivery number'),
  param('failures', u32, 'the failure count'),
  param('properties', list(tuple(name, any), 16), '`[name, value]` pairs such as the headers, if the job has any', {
    default: [] as (readonly [name: string, value: unknown])[],
    since: 4,
  }),
);
export const JOB_DELIVERIES = list(JOB_DELIVERY, batchLimit.value);

export const QUEUE_SUMMARY_FIELDS = [
  param('ready', u32, 'the number of ready messages'),
  param('delayed', u32, 'the number of delayed messages, including blocked ones'),
  param('taken', u32, 'the number of messages in flight'),
  param('dead', u32, 'the number of dead letters'),
  param('oldest_ms', u53, 'the age of the oldest ready message'),
  param('workers', u32, 'the number of sessions that have messages in flight or wait for messages'),
  param('settings', POSITIONAL_SETTINGS, 'the basic settings; `queue.settings` returns all'),
] as const;
export const BLOCKED_COUNT_NOTE =
  'The count `blocked` is the number of delayed messages that wait for their message group.';

export function formatSettings(change: QueueSettingsChange, queue: string): string {
  const assignments = SETTING_ENTRIES.map(([name, setting]) => {
    const value = change[name];
    if (value === undefined) return '';
    const isUnlimited = name === 'concurrency' && isSettingDisabled(setting, value);
    return ` ${cliNameOf(name)}=${isUnlimited ? 'unlimited' : formatSetting(setting, value)}`;
  });
  return `${queuePrefix(queue)}set${assignments.join('')}`;
}
