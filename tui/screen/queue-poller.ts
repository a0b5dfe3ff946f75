/** Polls the queues that a user may read if the nodes withhold their status, which normally feeds the queues panel. */
import { type ListedQueue, readQueuePage } from '../../protocol/client/admin/queue-pages.js';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Timer } from '../../protocol/platform/env.js';
import type { QueueState } from '../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import type { ScreenStore } from './command-runner.js';
import { isStatusForbidden } from './state/selectors.js';
import type { ScreenClock } from './state/store.js';

const POLL_INTERVAL_MS = 2000;
const POLLED_QUEUES_PER_SHARD_MAX = 50;

/** Returns a function that stops polling. */
export function pollQueues(getCluster: () => Promise<Cluster>, store: ScreenStore, clock: ScreenClock): () => void {
  const controller = new AbortController();
  const options = { signal: controller.signal, timeout_ms: POLL_INTERVAL_MS };
  let timer: Timer | undefined;
  let isActive = false;
  const lastPageByShard = new Map<string, QueueState[]>();
  const poll = async () => {
    isActive = isStatusForbidden(store.get());
    if (!isActive) return lastPageByShard.clear();
    const cluster = await getCluster().catch(() => undefined);
    if (cluster === undefined) return;
    const shards = cluster.groups.filter((group) => group !== COORDINATION_GROUP);
    const pages = await Promise.allSettled(
      shards.map(async (group) => {
        const page = await readQueuePage(
          cluster,
          { group, glob: '', after: '', n: POLLED_QUEUES_PER_SHARD_MAX },
          options,
        );
        lastPageByShard.set(group, page.map(toQueueState));
      }),
    );
    if (controller.signal.aborted) return;
    if (pages.some(isForbidden)) for (const shard of shards) lastPageByShard.set(shard, []);
    const lastPages = shards.map((shard) => lastPageByShard.get(shard));
    const queues = lastPages.flatMap((page = [], index) =>
      page.map((queue) => ({ queue, isLastKnown: pages[index]?.status === 'rejected' })),
    );
    const isPartial = lastPages.some((page) => page === undefined || page.length === POLLED_QUEUES_PER_SHARD_MAX);
    store.dispatch({ kind: 'queues', listing: { queues, isPartial } }, 'soon');
    // A user without any permission on queues would otherwise cause a stream of rejected requests.
    if (!pages.some(isForbidden)) timer = clock.after(POLL_INTERVAL_MS, () => void poll());
  };
  const unsubscribe = store.subscribe(() => {
    if (!isActive) void poll();
  });
  return () => {
    controller.abort();
    timer?.cancel();
    unsubscribe();
  };
}

function isForbidden(page: PromiseSettledResult<unknown>): boolean {
  return page.status === 'rejected' && page.reason instanceof ConcordError && page.reason.code === 'FORBIDDEN';
}

/** A listing has no counters for rates, and no client names. */
function toQueueState({ name, counts, workers, settings, paused_ms, restoring }: ListedQueue): QueueState {
  const cause = settings.paused || paused_ms > 0 ? ({ cause: 'paused' } as const) : {};
  return {
    name,
    ...counts,
    delayed: counts.delayed + counts.blocked,
    came: 0,
    left: 0,
    workers,
    clients: [],
    ...(restoring ? { cause: 'restoring' } : cause),
  };
}
