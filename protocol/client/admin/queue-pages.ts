/** Reads one shard's queues a page at a time, for listings that must survive an unavailable shard. */
import { RESTORING_PAUSE_MS } from '../../schema/services/queues/queue-core.js';
import { fromPositional } from '../../schema/services/queues/queue-settings.js';
import type { CallOptions, Cluster } from '../types.js';

export type ListedQueue = Awaited<ReturnType<typeof readQueuePage>>[number];

/** Returns up to `n` queues of the shard `group` that match `glob` and sort after the name `after`. */
export async function readQueuePage(
  cluster: Pick<Cluster, 'read'>,
  {
    group,
    glob,
    after,
    n,
  }: { readonly group: string; readonly glob: string; readonly after: string; readonly n: number },
  options: CallOptions,
) {
  const { value } = await cluster.read('queue.list', [glob, after, n], { ...options, group });
  return value.map((row) => {
    const [name, ready, delayed, taken, dead, oldest_ms, workers, settings, blocked = 0, limits] = row;
    const [rate = 0, rate_period_ms = 0, group_rate = 0, group_rate_period_ms = 0, paused_ms = 0] = limits ?? [];
    const isRestoring = paused_ms === RESTORING_PAUSE_MS;
    return {
      name,
      counts: { ready, delayed: delayed - blocked, blocked, taken, dead },
      oldest_ms,
      workers,
      settings: fromPositional(settings),
      rates: { rate, rate_period_ms, group_rate, group_rate_period_ms },
      paused_ms: isRestoring ? 0 : paused_ms,
      ...(isRestoring && { restoring: true }),
    };
  });
}
