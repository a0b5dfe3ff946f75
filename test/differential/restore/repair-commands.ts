/** Runs the commands of `concord restore` on a shard, with and without `--merge`. */
import type { QueueExporter } from '../../../node/services/queues/restore/queue-exporter.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { QueueMerger } from '../../../tui/commands/definitions/backup/queue-merger.js';
import { QueueRestorer, type RestoreTarget } from '../../../tui/commands/definitions/backup/queue-restorer.js';
import type { ShardDriver } from './shard-driver.js';

const ARCHIVE = 'a1';
const WAITS_MAX = 100;

export interface RepairHooks {
  /** Runs before each request, except those that only forget a complete restore. It can throw, like a kill. */
  beforeRequest?(): void;
  onWait?(): void;
}

function createTarget(shard: ShardDriver, hooks: RepairHooks): RestoreTarget {
  return {
    async send(operation, argument, queue) {
      if (operation !== 'queue.restore_end' || (argument as readonly unknown[])[2] === false) hooks.beforeRequest?.();
      return shard.send(operation, argument, queue);
    },
    async wait(attempts, problem) {
      if (attempts > WAITS_MAX) throw new ConcordError('TIMEOUT', problem);
      hooks.onWait?.();
      shard.pass();
    },
  };
}

export async function restoreQueues(
  exporter: QueueExporter,
  shard: ShardDriver,
  { isForeign = false, ...hooks }: RepairHooks & { readonly isForeign?: boolean } = {},
): Promise<void> {
  const target = createTarget(shard, hooks);
  const restorers = [...exporter.queueNames()].map(
    (queue) => new QueueRestorer(target, ARCHIVE, exporter.outline(queue)),
  );
  for (const restorer of restorers) await restorer.check();
  for (const restorer of restorers) await restorer.begin(isForeign);
  for (const stage of ['jobs', 'links'] as const)
    for (const restorer of restorers) {
      for (const step of exporter.steps(restorer.outline.queue, stage)) await restorer.add(step, encode(step).length);
      await restorer.flush();
    }
  for (const restorer of restorers) await restorer.end();
  for (const restorer of restorers) await restorer.forget();
}

export async function mergeQueue(
  exporter: QueueExporter,
  shard: ShardDriver,
  queue: string,
  hooks: RepairHooks = {},
): Promise<QueueMerger> {
  const merger = new QueueMerger(createTarget(shard, hooks), exporter.outline(queue));
  const jobs = [...exporter.mergeCandidates(queue)];
  await merger.check();
  await merger.findMissing(
    jobs.map(([id]) => id),
    jobs.flatMap(([id, isInFlow]) => (isInFlow ? id : [])),
  );
  for (const step of exporter.mergeSteps(queue)) await merger.add(step, encode(step).length);
  await merger.flush();
  return merger;
}

class Killed extends Error {}

/** Runs `repair` until it completes. The first two runs are killed after `chooseRequests()`. Returns the kills. */
export async function repeatWithKills(
  repair: (countRequest: () => void) => Promise<unknown>,
  chooseRequests: () => number,
  onKilled: () => void,
): Promise<number> {
  for (let kills = 0; ; kills++) {
    let left = kills < 2 ? chooseRequests() : Number.POSITIVE_INFINITY;
    try {
      await repair(() => {
        if (left-- === 0) throw new Killed();
      });
      return kills;
    } catch (error) {
      if (!(error instanceof Killed)) throw error;
      onKilled();
    }
  }
}
