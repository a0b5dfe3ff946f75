/** Declares the operations that report and read job events. */

import { flag, list, named, oneOf, orNull, text, tuple, u53 } from '../../../encoding/fields.js';
import { identifier, opaqueBytes } from '../../primitives/bounds.js';
import { fromPairs, namedFields, toPairs } from '../../primitives/named-values.js';
import { param, params } from '../../primitives/params.js';
import { formatMsgpack } from '../command-format.js';
import { command, read } from '../service.js';
import { anyEvent, batchLimit, delivery, id, JOB_STATUS, limits, name, progress, storedValue } from './queue-fields.js';
import {
  isFinalEvent,
  JOB_EVENTS,
  JOB_KEY_BYTES_MAX,
  QUEUE_NAMING,
  QUEUE_READ_ACCESS,
  QUEUE_WRITE_ACCESS,
  queueOrDefault,
  queuePrefix,
  STATUS_EVENTS,
} from './queue-model.js';

export const EVENT_ROW = params(
  param('number', u53, 'the number of the event'),
  param('id', id, 'the ID of the job'),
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
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: tuple(id, delivery, progress),
    result: flag,
    description:
      "Reports a worker's progress on a job. Argument: `[id, delivery number, progress value]`. Result: whether the queue retains the value.",
    text: ([messageId, delivery, value], queue) =>
      `${queuePrefix(queue)}progress ${messageId}.${delivery}${value === null ? '' : ` ${formatMsgpack(value)}`}`,
  }),
  'queue.events': read(190, {
    since: 4,
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    supersededBy: 'queue.follow',
    argument: tuple(orNull(identifier('number', u53))),
    result: tuple(u53, u53, list(tuple(id, anyEvent, u53, storedValue), batchLimit.value)),
    subscription: {
      topic: (_, queue) => ({ name: queueOrDefault(queue) }),
      next: (_, [last]): [number] => [last],
      isEmpty: ([after], [last]) => last === after,
    },
    description:
      "Returns the job events of a queue that follow a cursor. As a subscription, it sends each further event, and continues with the last event number of each result. Argument: `[event number]`, or `[nil]` to start at the current event number. Result: as from `queue.listen`, with six more kinds of events: `removed`, `purged`, `expired`, `redriven`, `released` and `replaced`, whose value is the ID of the replacing job. A `purged` or `redriven` event that has a value covers several jobs. The value is then a bitmap, in which bit `n % 8` of byte `n / 8` represents the job whose ID is the event's job ID plus n. Fails with `INVALID` if the queue has not reached the event number, or if it retains no events and none follow the cursor.",
    text: (_, queue) => `${queuePrefix(queue)}listen`,
  }),
  'queue.follow': read(241, {
    since: 5,
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    argument: namedFields({ after: identifier('number', u53), job: id, lifecycle: flag, continues: flag }),
    result: namedFields({ last: u53, missed: u53, more: flag, events: list(EVENT_ROW, batchLimit.value) }),
    subscription: {
      topic: (_, queue) => ({ name: queueOrDefault(queue) }),
      next: (argument, page) =>
        toPairs<(typeof argument)[number]>({ ...fromPairs(argument), after: fromPairs(page).last, continues: true }),
      isEmpty(argument, page) {
        const { missed, more, events = [] } = fromPairs(page);
        return fromPairs(argument).continues === true && !missed && !more && events.length === 0;
      },
      canWait(page) {
        const { missed, more, events = [] } = fromPairs(page);
        return !missed && !more && events.every((row) => STARTING_EVENTS.has(EVENT_ROW.toFields(row).event));
      },
    },
    description: `Returns the events of a queue that follow a cursor, and as a subscription sends each further event. Argument: \`after\`: an event number (default: the last event, or with \`job\` the start of the retained events). \`job\`: selects the events of one job. \`lifecycle\`: includes the lifecycle events, which the queue must record. \`continues\`: omits the first page of a subscription if it is empty. Result: \`last\`: the cursor for the next read. \`missed\`: the number of events that were discarded before this read. \`more\`: further events exist. \`events\`: the events, whose \`id\` is 0 if they belong to no job. The events and values are those of \`queue.events\`, and the lifecycle events \`${JOB_EVENTS.slice(STATUS_EVENTS.length).join('`, `')}\`. The value of \`delayed\` is the delay in ms. A client must ignore events that it does not know. Fails as \`queue.events\` does.`,
    text: (_, queue) => `${queuePrefix(queue)}events`,
  }),
  'queue.emit': command(242, {
    since: 5,
    nameRule: QUEUE_NAMING,
    needs: QUEUE_WRITE_ACCESS,
    argument: namedFields({ value: opaqueBytes('value', limits.job_value_bytes_max.value) }),
    result: namedFields({ number: u53 }),
    description:
      'Records a `custom` event. Argument: `value`: its value. Result: `number`: its event number. Fails with `INVALID` if the queue records no lifecycle events.',
    text: (_, queue) => `${queuePrefix(queue)}emit`,
    summary: (_, queue) => `${queuePrefix(queue)}emit a custom event`,
  }),
  'queue.result': read(191, {
    since: 4,
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    argument: tuple(id, flag),
    result: JOB_STATUS,
    subscription: {
      topic: ([item], queue) => ({ name: queueOrDefault(queue), item }),
      next: ([jobId], [hasEnded, event]): [number, boolean] | undefined =>
        hasEnded || isFinalEvent(event?.[0]) ? undefined : [jobId, true],
      isEmpty: () => true,
    },
    description:
      'Returns the status of a job. As a subscription, it sends nothing until the job has ended, and then ends with that status. Argument: `[job ID, waiting]`. Result: as from `queue.report`. Fails with `INVALID` if the queue retains neither events nor the job, unless `waiting` is true and the job has ended. A client sends false, and the leader sets `waiting` when it repeats the read.',
    text: ([messageId], queue) => `${queuePrefix(queue)}result ${messageId}`,
  }),
  'queue.report': read(137, {
    since: 4,
    nameRule: QUEUE_NAMING,
    needs: QUEUE_READ_ACCESS,
    argument: tuple(id),
    result: JOB_STATUS,
    description:
      'Returns whether a job has ended, and its last retained event of any kind. Argument: `[job ID]`. Result: `[ended, [event, ms ago, value] or nil]`. `ended` is true if the job is a dead letter or is no longer in the queue.',
    text: ([messageId], queue) => `${queuePrefix(queue)}recall ${messageId}`,
  }),
} as const;
