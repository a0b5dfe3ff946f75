/**
 * A module hook that lowers the bounds of caches and the periods of sweeps, so that a short run reaches them. Unlike an
 * exemption from the steady-use test, a lower bound still tests that the eviction works.
 */
import type { LoadHookSync } from 'node:module';

const CONSTANTS_BY_FILE: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  'node/cache/write-deduplicator.js': { IDLE_TIMEOUT_MS: 5000, idle_writers_max: 2 },
  'node/files/appender.js': { CACHED_FILE_HASHES_MAX: 2 },
  'node/files/chunk-guard.js': { DELETED_VERSION_MS_MAX: 5000 },
  'node/files/chunk-holders.js': { TRACKED_CHUNKS_MAX: 8 },
  'node/files/grace-periods.js': { BUCKET_BITS: 4096 },
  'node/files/incremental-hashes.js': { CACHED_STATES_MAX: 2 },
  'node/files/version-reporter.js': { PROGRESS_REPORT_DELAY_MS: 5000 },
  'node/replication/leader/fence-pruner.js': { FENCE_PRUNE_THRESHOLD: 2 },
  'node/requests/audit.js': { RECENT_COMMANDS_MAX: 2 },
  'node/requests/session-addresses.js': { STALE_ADDRESSES_MAX: 0 },
  'node/services/cache/line-releases.js': { SWEEP_MS: 5000 },
  'node/services/files/file-dates.js': { DATE_BUCKETS: 2 },
  'node/services/files/file-service.js': { deletedRetention_ms: 5000 },
  'node/services/locks/contention.js': { TRACKED_LOCKS_MAX: 2 },
  'node/services/locks/token-tracker.js': { STALE_TOKENS_MAX: 0 },
  'node/services/messages/message-ids.js': { COUNTER_HASH_BITS: 1 },
  'node/services/messages/message-store.js': { EMPTY_QUEUES_MAX: 1 },
  'node/services/queues/core/first-jobs.js': { REMEMBERED_QUEUES_MAX: 2 },
  'node/services/queues/core/fullest-queues.js': { CHANGED_QUEUES_MAX: 2 },
  'node/services/queues/core/limits.js': { queues_max: 48 },
  'node/services/queues/core/usage-ranking.js': { CHANGED_QUEUES_MAX: 2 },
  'node/services/queues/delivery/poison-quarantine.js': { QUARANTINE_MS: 1000 },
  'node/state-machine/scaled-limits.js': { UNSCALED_SHARD_COUNT: 1 },
  'protocol/client/queues/workers/in-flight-messages.js': { TRACKED_MESSAGES_MAX: 4 },
  'protocol/client/session/lanes/send-queue.js': { COMPACTED_CALLS_MIN: 1 },
  'protocol/coherence/history.js': { INVALIDATED_KEYS_MAX: 2, RECENT_CHANGES_MAX: 2 },
};

export const load: LoadHookSync = (url, context, nextLoad) => {
  const loaded = nextLoad(url, context);
  const [file, constants] = Object.entries(CONSTANTS_BY_FILE).find(([path]) => url.endsWith(`/${path}`)) ?? [];
  if (constants === undefined) return loaded;
  let source = Buffer.from(loaded.source as Uint8Array).toString();
  for (const [name, value] of Object.entries(constants)) {
    const definition = new RegExp(`\\b(${name}(?: =|:) )[^,;\\n]+`);
    if (!definition.test(source)) throw new Error(`${file} does not define ${name}: update scaled-constants.ts`);
    source = source.replace(definition, `$1${value}`);
  }
  return { ...loaded, source };
};
