/** What clients can see of a shard's queues, without the parts that a restore leaves out or renumbers. */

import { parseReference } from '../../../protocol/schema/chunked-values.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import { deliveryCountOf } from '../../../protocol/schema/receipt.js';
import { BULLMQ_STATES } from '../../../protocol/schema/services/queues/bullmq.js';
import { chunkCountOf } from '../../../protocol/schema/services/queues/job-chunks.js';
import { listIds } from '../../support/services/queue-invariants.js';
import type { ShardDriver } from './shard-driver.js';

const HOUR_MS = 3_600_000;
const DRAIN_ROUNDS_MAX = 2000;

/** Replaces each reference with the value's bytes, because a restored value has a new ID. */
function resolve(shard: ShardDriver, queue: string, value: unknown): unknown {
  if (Array.isArray(value)) return value.map((item) => resolve(shard, queue, item));
  const reference = Buffer.isBuffer(value) ? parseReference(value) : undefined;
  if (reference === undefined) return value;
  const download = (_: unknown, index: number) => shard.send('queue.download', [reference.id, index], queue);
  return [Array.from({ length: chunkCountOf(reference.size) }, download), reference.inline];
}

export function listAllIds(shard: ShardDriver, queue: string): number[] {
  const unfinished =
    shard.queues.lifecycle.messages.find(queue)?.idsBelow(Number.MAX_SAFE_INTEGER, 0xfe, 100_000) ?? [];
  return [...unfinished, ...listIds(shard.queues.lifecycle, queue, 'completed')].sort((a, b) => a - b);
}

function describeJob(shard: ShardDriver, queue: string, id: number) {
  const { flows } = shard.queues;
  const [, state, body, counts, error, , result, times, attributes] = shard.send('queue.get', [id], queue) ?? [];
  const open = flows.open.get(queue, id);
  const link = flows.links.get(queue, id);
  const isOrphan = link !== undefined && flows.parents.get(...link.parent) === undefined;
  const children = flows.childCountOf(queue, id) > 0 && shard.send('queue.children', [id, 0, 1000], queue);
  const bullmq = shard.send('bullmq.job', [id, ['body', 'result', 'saved', 'log']], queue);
  return {
    ...{ id, state, times },
    // A job whose own delay ends during the pause of its message group is then delayed again.
    counts: counts?.with(4, Math.max(counts[4], Number(Object.fromEntries(attributes ?? [])['group_paused_ms'] ?? 0))),
    // A failure from before `RULES_V4` has no time, and gets that of the backup.
    error: error?.slice(0, 2),
    values: resolve(shard, queue, [body, result, children]),
    attributes: attributes?.filter(([name]) => !(name === 'parent' && isOrphan)),
    log: shard.send('queue.logs', [['id', id]], queue),
    bullmq: resolve(shard, queue, bullmq),
    open: open && { ...open, delay_ms: open.isWaiting ? open.delay_ms : 0 },
  };
}

export function describeQueue(shard: ShardDriver, queue: string) {
  const { lifecycle } = shard.queues;
  const schedules = shard.send('schedule.list', ['', 1000], queue);
  return {
    settings: shard.send('queue.settings', [], queue),
    paused_ms: shard.send('queue.throttling', [''], queue)[0],
    lists: Object.fromEntries(
      BULLMQ_STATES.filter((state) => state !== 'delayed').map((state) => [state, listIds(lifecycle, queue, state)]),
    ),
    // The leader plans the next run of a cron schedule again, and an ended schedule can have a run left.
    schedules: schedules.map((row) => (row[3] === '' && row[7] !== null ? row : row.slice(0, 7))),
    jobs: listAllIds(shard, queue).map((id) => describeJob(shard, queue, id)),
  };
}

/** Runs the jobs one at a time until none can run, failing some of them. Returns each delivery, and what remains. */
export function drain(shard: ShardDriver, queues: readonly string[]): unknown[] {
  const history: unknown[] = [];
  for (const queue of queues) {
    for (const [name] of shard.send('schedule.list', ['', 1000], queue)) shard.send('queue.unschedule', [name], queue);
    for (const id of listAllIds(shard, queue))
      if (shard.send('queue.get', [id], queue)?.[8].some(([name]) => name === 'every_ms'))
        shard.send('queue.discard', [id], queue);
    shard.send(
      'queue.configure',
      [
        [
          ['max_messages', 1000],
          ['max_bytes', 1_000_000],
        ],
      ],
      queue,
    );
    // Resuming would also end the timed pauses.
    if (fromPairs(shard.send('queue.settings', [], queue))['paused'])
      shard.send('queue.configure', [[['paused', false]]], queue);
  }
  for (let round = 0, idleRounds = 0, hasRedriven = false; idleRounds < 4; round++) {
    if (round === DRAIN_ROUNDS_MAX) throw new Error('the queues do not drain');
    const lengthBefore = history.length;
    for (const queue of queues)
      for (const [id, body, delivery, failures, properties = []] of shard.send(
        'queue.work',
        [[], 1, 0, 0, false],
        queue,
      )) {
        const kept = properties.filter(([name]) => name !== 'needs_result');
        const count = deliveryCountOf(delivery);
        history.push([queue, id, resolve(shard, queue, body), count, failures, kept]);
        if ((id + count) % 5 === 0) shard.send('queue.fail', [id, delivery, null, 'failed again', ''], queue);
        else shard.send('queue.finish', [id, delivery, null], queue);
      }
    idleRounds = history.length > lengthBefore ? 0 : idleRounds + 1;
    shard.pass([20, 300, 2000, HOUR_MS][idleRounds]);
    if (idleRounds !== 2 || hasRedriven) continue;
    hasRedriven = true;
    for (const queue of queues) history.push(shard.send('queue.redrive_page', [1, null], queue)[0]);
  }
  return [...history, ...queues.map((queue) => describeQueue(shard, queue))];
}
