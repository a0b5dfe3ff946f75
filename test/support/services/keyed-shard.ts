/** A shard with helpers for named options, listings and events, all on the queue `jobs`. */

import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { QueueLimits } from '../../../node/services/queues/core/limits.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs, toPairs, type ValuesByName } from '../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry, JobOptionValues } from '../../../protocol/schema/services/queues/job-options.js';
import type { AddResult } from '../../../protocol/schema/services/queues/jobs.js';
import type { QueueSettingsChange } from '../../../protocol/schema/services/queues/queue-settings.js';
import { createQueueShard, PRODUCER, WORKER_A } from './queue-shard-fixture.js';

type Fields<N extends 'queue.jobs' | 'queue.follow' | 'queue.clean'> = ValuesByName<ArgumentOf<N>[number]>;

export function createKeyedShard(
  settings: QueueSettingsChange = {},
  limits: Partial<QueueLimits> = {},
  rules = NEWEST_ENTRY_VERSION,
) {
  const shard = createQueueShard(limits, rules);
  const send = <N extends OperationName>(name: N, argument: ArgumentOf<N>) => shard.ask(PRODUCER, name, argument);
  const read = <N extends OperationName>(name: N, argument: ArgumentOf<N>) =>
    shard.replica.query(name, argument, 'jobs') as ResultOf<N>;
  const configure = (change: QueueSettingsChange) =>
    send('queue.configure', [Object.entries(change)] as ArgumentOf<'queue.configure'>);
  const add = (options: JobOptionValues = {}, body: unknown = 'job') =>
    (send('queue.add', [[[encode(body), toPairs<JobOptionEntry>(options)]]]) as AddResult[])[0] as AddResult;
  /** Delivers the next job, and returns its receipt. */
  const take = () => {
    const [[id, , delivery]] = shard.consume(WORKER_A) as [[number, unknown, number]];
    return [id, delivery] as const;
  };
  const listPage = (fields: Fields<'queue.jobs'>) => fromPairs(read('queue.jobs', toPairs(fields)));
  configure(settings);
  return {
    ...shard,
    ...{ send, read, configure, add, take, listPage },
    /** Adds a job, and completes it with its body as the result. Returns its ID. */
    complete(options: JobOptionValues = {}, body: unknown = 'job') {
      add(options, body);
      const receipt = take();
      shard.ask(WORKER_A, 'queue.finish', [...receipt, encode(String(body).slice(0, 10))]);
      return receipt[0];
    },
    /** Adds a job, and rejects it. Returns its ID. */
    kill(options: JobOptionValues = {}) {
      add(options);
      const receipt = take();
      shard.ask(WORKER_A, 'queue.reject', [...receipt, 'rejected']);
      return receipt[0];
    },
    /** Follows the cursors of a listing, and returns the IDs. */
    list(fields: Fields<'queue.jobs'>) {
      const ids: number[] = [];
      for (let position = {}; ;) {
        const { jobs = [], cursor, offset } = listPage({ ...fields, ...position });
        ids.push(...jobs.map(([id]) => id));
        if (cursor === undefined) return ids;
        position = { cursor, offset };
      }
    },
    clean: (fields: Fields<'queue.clean'>) =>
      fromPairs(send('queue.clean', toPairs(fields)) as ResultOf<'queue.clean'>),
    counts: (priority?: number) => fromPairs(read('queue.counts', toPairs({ priority }))),
    stateOf: (id: number) => read('queue.get', [id])?.[1],
    idOfKey: (key: string) => fromPairs(read('queue.lookup', [['key', key]])).id,
    follow: (fields: Fields<'queue.follow'>) => fromPairs(read('queue.follow', toPairs(fields))),
  };
}
