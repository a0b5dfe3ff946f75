/**
 * Translates operations for a cluster that does not support them yet. Each entry gets the argument of the newest
 * operation, and returns its result as well as the older operations allow.
 */

import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import { fromPairs, toPairs } from '../../schema/primitives/named-values.js';
import { ORDER_FENCE } from '../../schema/services/queues/bullmq-format.js';
import { PEEKED_MESSAGE } from '../../schema/services/queues/queue-core.js';
import { PRIORITY } from '../../schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';

/** The queue of the call that is being translated. */
export interface FallbackQueue {
  /** Sends an operation, which can be translated in turn, within the time that the original call has left. */
  send<N extends OperationName>(name: N, argument: ArgumentOf<N>, fence?: string): Promise<ResultOf<N>>;
}

export type Fallback<N extends OperationName> = (argument: ArgumentOf<N>, queue: FallbackQueue) => Promise<ResultOf<N>>;

type JobRow = NonNullable<ResultOf<'queue.get'>>;

const PAGE_SIZE = QUEUE_SERVICE.limits.messages_per_command_max.value;

export const FALLBACKS: { readonly [N in OperationName]?: Fallback<N> } = {
  // A shard of release 0.9.0 rejects these two reads until its first write, which switches it to the current rules.
  async 'queue.jobs'(argument, { send }) {
    const { state = '', most = PAGE_SIZE, cursor = [], brief: _, ...newer } = fromPairs(argument);
    if (Object.keys(newer).length > 0) {
      // No older read has these options. This one goes through the log as a write would, but needs only read permission.
      await send('bullmq.status', [], ORDER_FENCE);
      return await send('queue.jobs', argument);
    }
    if (state === 'completed') {
      const [afterId = 0, eventNumber = 0] = cursor;
      const [jobs, next] = await send('queue.completed', [afterId, eventNumber, most]);
      return toPairs({ jobs, cursor: next === 0 ? undefined : [afterId, next] });
    }
    const [fromPriority = PRIORITY.highest, afterId = 0] = cursor;
    const rows = await send('queue.peek', [state, fromPriority, afterId, most]);
    const jobs = rows.map(([id, jobState, body, deliveries, failures, until_ms, reason, priority]): JobRow => {
      return [
        id,
        jobState,
        body,
        [priority, '', deliveries, failures, until_ms],
        [reason, '', null],
        null,
        null,
        [null, null, null],
        [],
      ];
    });
    const [last] = rows.slice(-1).map(PEEKED_MESSAGE.toFields);
    return toPairs({ jobs, cursor: last && [last.priority, last.id] });
  },
  'queue.peek': async ([state, ...page], { send }) =>
    state === 'blocked' ? [] : await send('queue.look', [state, ...page]),
};
