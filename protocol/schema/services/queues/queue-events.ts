/** Declares the operations that report and read job events. */

import { flag, list, named, oneOf, text, tuple, u53 } from '../../../encoding/fields.js';
import { identifier, opaqueBytes } from '../../primitives/bounds.js';
import { fromPairs, namedFields, namedParams } from '../../primitives/named-values.js';
import { param, params } from '../../primitives/params.js';
import { formatMsgpack } from '../command-format.js';
import { command, read } from '../service.js';
import { CONSUMES_JOBS } from './queue-access.js';
import {
  anyEvent,
  batchLimit,
  EVENT_CURSOR,
  id,
  JOB_ID,
  JOB_STATUS,
  limits,
  name,
  progress,
  RECEIPT,
  storedValue,
} from './queue-fields.js';
import {
  isFinalEvent,
  JOB_EVENTS,
  JOB_KEY_BYTES_MAX,
  queueOrDefault,
  queuePrefix,
  READS_QUEUE,
  STATUS_EVENTS,
  WRITES_QUEUE,
} from './queue-model.js';

export const EVENT_ROW = params(
  param('number', u53, 'the number of the event'),
  JOB_ID,
  param('event', named('event', oneOf(...JOB_EVENTS)), 'the kind of event'),
  param('age_ms', u53, 'the time since the event'),
  param('value', storedValue, 'the value of the event, or nil'),
  param('name', name, 'the name of the job, or `""`'),
  param('key', text(JOB_KEY_BYTES_MAX), 'the key of the job, or `""`'),
);

const STARTING_EVENTS: ReadonlySet<string> = new Set(['added', 'ready', 'taken']);

export const EVENT_OPERATIONS = {
  'queue.progress': command(101, {
    handlesJobs: true,
    since: 3,
    ...CONSUMES_JOBS,
    argument: params(...RECEIPT, param('value', progress, 'the progress, or nil')),
    result: flag,
    description: "Reports a worker's progress on a job. Result: whether the queue retains the value.",
    text: ({ id, delivery, value }, queue) =>
      `${queuePrefix(queue)}progress ${id}.${delivery}${value === null ? '' : ` ${formatMsgpack(value)}`}`,
  }),
  'queue.events': read(190, {
    since: 4,
    ...READS_QUEUE,
    supersededBy: 'queue.follow',
    argument: params(EVENT_CURSOR),
    result: tuple(u53, u53, list(tuple(id, anyEvent, u53, storedValue), batchLimit.value)),
    subscription: {
      topic: (_, queue) => ({ name: queueOrDefault(queue) }),
      next: (_, [last]) => ({ after: last }),
      isEmpty: ({ after }, [last]) => last === after,
    },
    description: 'Returns the job events of a queue that follow a cursor, without the lifecycle events.',
    text: (_, queue) => `${queuePrefix(queue)}listen`,
  }),
  'queue.follow': read(241, {
    since: 5,
    ...READS_QUEUE,
    argument: namedParams(
      param('after', identifier('number', u53), 'the event number after which to start'),
      param('job', id, 'the only job whose events are returned'),
      param('lifecycle', flag, 'include the lifecycle events, which the queue must record'),
      param('continues', flag, 'omit the first page of a subscription if it is empty'),
    ),
    result: namedFields({ last: u53, missed: u53, more: flag, events: list(EVENT_ROW, batchLimit.value) }),
    subscription: {
      topic: (_, queue) => ({ name: queueOrDefault(queue) }),
      next: (fields, page) => ({ ...fields, after: fromPairs(page).last, continues: true }),
      isEmpty({ continues }, page) {
        const { missed, more, events = [] } = fromPairs(page);
        return continues === true && !missed && !more && events.length === 0;
      },
      canWait(page) {
        const { missed, more, events = [] } = fromPairs(page);
        return !missed && !more && events.every((row) => STARTING_EVENTS.has(EVENT_ROW.toFields(row).event));
      },
    },
    description: `Returns the events of a queue that follow a cursor, and as a subscription sends each further event. Argument: \`after\` defaults to the last event, or with \`job\` to the start of the retained events. Result: \`last\`: the cursor for the next read. \`missed\`: the number of events that were discarded before this read. \`more\`: further events exist. \`events\`: the events, whose \`id\` is 0 if they belong to no job. The events are \`progress\` with its value, \`completed\` with the job result, \`failed\` and \`dead\` with the reason, \`removed\`, \`purged\`, \`expired\`, \`redriven\`, \`released\` and \`replaced\`, whose value is the ID of the replacing job. A \`purged\` or \`redriven\` event that has a value covers several jobs. The value is then a bitmap, in which bit \`n % 8\` of byte \`n / 8\` represents the job whose ID is the event's job ID plus n. The lifecycle events are \`${JOB_EVENTS.slice(STATUS_EVENTS.length).join('`, `')}\`. The value of \`delayed\` is the delay in ms. A client must ignore events that it does not know. Fails with \`INVALID\` if the queue has not reached the event number, or if it retains no events and none follow the cursor.`,
    text: (_, queue) => `${queuePrefix(queue)}events`,
  }),
  'queue.emit': command(242, {
    since: 5,
    ...WRITES_QUEUE,
    argument: namedParams(param('value', opaqueBytes('value', limits.job_value_bytes_max.value), 'the payload')),
    result: namedFields({ number: u53 }),
    description:
      'Records a `custom` event. Result: `number`: its event number. Fails with `INVALID` if the queue records no lifecycle events.',
    text: (_, queue) => `${queuePrefix(queue)}emit`,
    summary: (_, queue) => `${queuePrefix(queue)}emit a custom event`,
  }),
  'queue.erase_events': command(249, {
    since: 11,
    ...WRITES_QUEUE,
    audit: 'always',
    argument: params(param('numbers', list(identifier('number', u53), batchLimit.value), 'the event numbers')),
    result: u53,
    description:
      'Erases events that belong to no job, or to a job that the queue neither has nor retains. Other events stay. The last event of a job becomes a `purged` event without a name, key or value, so that a listener still learns of its end. Result: how many of the numbers were examined: repeat the command with the rest.',
    text: ({ numbers }, queue) => `${queuePrefix(queue)}erase ${numbers.length} events`,
  }),
  'queue.result': read(191, {
    since: 4,
    ...READS_QUEUE,
    argument: params(JOB_ID, param('waiting', flag, 'false, except when the leader repeats the read')),
    result: JOB_STATUS,
    subscription: {
      topic: ({ id }, queue) => ({ name: queueOrDefault(queue), item: id }),
      next: ({ id }, [hasEnded, event]) => (hasEnded || isFinalEvent(event?.[0]) ? undefined : { id, waiting: true }),
      isEmpty: () => true,
    },
    description:
      'Returns the status of a job. As a subscription, it sends nothing until the job has ended, and then ends with that status. Result: as from `queue.report`. Fails with `INVALID` if the queue retains neither events nor the job, unless `waiting` is true and the job has ended.',
    text: ({ id }, queue) => `${queuePrefix(queue)}result ${id}`,
  }),
  'queue.report': read(137, {
    since: 4,
    ...READS_QUEUE,
    argument: params(JOB_ID),
    result: JOB_STATUS,
    description:
      'Returns whether a job has ended, and its last retained event of any kind. Result: `[ended, [event, ms ago, value] or nil]`. `ended` is true if the job is a dead letter or is no longer in the queue.',
    text: ({ id }, queue) => `${queuePrefix(queue)}recall ${id}`,
  }),
} as const;
