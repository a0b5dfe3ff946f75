/** Compares the references that a queue's jobs have with the chunked values that the shard stores and counts. */
import type { Account } from '../../../node/services/queues/chunks/chunk-usage.js';
import { stateNameAt } from '../../../node/services/queues/core/state-names.js';
import type { ShardQueueService } from '../../../node/services/queues/queues.js';
import { parseReference } from '../../../protocol/schema/chunked-values.js';
import { chunkCountOf } from '../../../protocol/schema/services/queues/job-chunks.js';

/** An import can reserve millions of IDs. */
const CHECKED_IDS_MAX = 1000;

/** `ids` are all jobs that the queue has or retains. */
export function findChunkProblem(
  { lifecycle, flows }: ShardQueueService,
  queue: string,
  ids: Iterable<number>,
): string | undefined {
  const { usage, values } = lifecycle.chunks;
  if (usage.queueCount === 0) return undefined;
  const counted = { unfinished: 0, leased: 0, dead: 0, completed: 0, children: 0, stored: 0 };
  for (const id of ids) {
    const location = lifecycle.locate(queue, id);
    const retained = lifecycle.retention.completed.get(queue, id);
    const parts: (readonly [Account, Buffer | null | undefined])[] = [
      [
        location && stateNameAt(location) === 'dead' ? 'dead' : 'unfinished',
        lifecycle.messages.find(queue)?.findBody(id),
      ],
      ['completed', retained?.body],
      ['completed', retained?.result],
    ];
    for (let position = 0; position < flows.childCountOf(queue, id); position++)
      parts.push(['children', flows.children.get([queue, id], position)?.result]);
    for (const [account, bytes] of parts) {
      const value = parseReference(bytes);
      if (value === undefined) continue;
      if (!values.readChunk(queue, value.id, chunkCountOf(value.size) - 1))
        return `job ${id} has lost the chunks of a value (${account})`;
      counted[account] += value.size;
    }
  }
  for (let id = Math.min(lifecycle.ids.last(queue), CHECKED_IDS_MAX); id > 0; id--)
    if (!lifecycle.hasJob(queue, id) && lifecycle.chunks.bodyBytesOf(queue, id) > 0)
      return `the deleted job ${id} still holds the chunks of its body`;
  const stored = usage.of(queue);
  // Staged jobs, successors and the records of deleted parents count too.
  const hasOrphans = flows.children.hasDiscarded || flows.sweeps.isActive;
  const isCovered =
    stored.unfinished >= counted.unfinished &&
    (hasOrphans ? stored.children >= counted.children : stored.children === counted.children);
  if (isCovered && stored.dead === counted.dead && stored.completed === counted.completed) return undefined;
  return `its chunked values count as ${JSON.stringify(stored)}, but its jobs have ${JSON.stringify(counted)}`;
}
