/** The admin requests for this node's cache: `cache`, `lines` and `evict`. */
import type { EvictionPolicyName } from '../../protocol/coherence/actions.js';
import type { CacheController } from '../../protocol/coherence/controller.js';
import { FieldError, list, oneOf, text, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { CacheLine, CacheState } from '../../protocol/schema/node-state.js';
import type { LineState, ReportedCacheLine } from '../../protocol/schema/services/cache.js';

const LISTED_LINES_MAX = 1000;

const keyField = text(LIMITS.name_length_max);
const keysField = list(keyField, LISTED_LINES_MAX);
const lineStateField = oneOf('M', 'E', 'S', 'I');
const policyField = oneOf('lru', 'sieve');

export interface CacheStatsResponse extends Omit<CacheState, 'changes'> {
  readonly invalidations: number;
  readonly writebacks: number;
  readonly evictions: number;
  /** The number of cache lines held. `dirty` counts those that are not yet flushed to their shard. */
  readonly lines: number;
  readonly dirty: number;
  readonly policy: EvictionPolicyName;
  readonly capacity: number;
  /** The node that holds the second copy of unflushed writes; '' if none, so each write waits for the Raft log. */
  readonly backup: string;
}

/** A parsed cache admin request. `run` starts it, and `isDone` returns true once its effects are complete. */
export interface CacheAdminRequest<R> {
  readonly run: (controller: CacheController<R>, now_ms: number) => void;
  readonly isDone: (controller: CacheController<R>) => boolean;
  readonly response: (controller: CacheController<R>, backup: string) => unknown;
}

export function isCacheAdminRequest(command: string): boolean {
  return command === 'cache' || command === 'lines' || command === 'evict';
}

/** Returns the keys to which a `lines` request is restricted, or none if it is unrestricted or invalid. */
export function keysOfLinesRequest(argument: unknown): readonly string[] {
  const { key, keys } = (argument ?? {}) as Readonly<Record<string, unknown>>;
  const names = key === undefined ? keys : [key];
  if (!Array.isArray(names) || names.length > LISTED_LINES_MAX) return [];
  return names.every((name) => typeof name === 'string' && name !== '') ? names : [];
}

/** @throws FieldError */
export function parseCacheAdminRequest<R>(
  command: string,
  argument: Readonly<Record<string, unknown>>,
): CacheAdminRequest<R> {
  if (command === 'evict') return createEvictRequest(keyField.check(argument['key']), argument['previous'] === true);
  if (command === 'lines') return createLinesRequest(argument);
  const { flush, capacity } = argument;
  const newPolicy =
    argument['policy'] === undefined ? undefined : (policyField.check(argument['policy']) as EvictionPolicyName);
  const key = flush === undefined || flush === true ? undefined : keyField.check(flush);
  const newCapacity = capacity === undefined ? undefined : u53.check(capacity);
  if (newCapacity === 0) throw new FieldError('the cache capacity must be at least 1');
  let isFlushed = () => true;
  return {
    run(controller, now_ms) {
      // Under steady writes, some cache line is always modified.
      if (flush === true) isFlushed = controller.watchFlush();
      if (flush !== undefined) controller.flush(key, now_ms);
      if (argument['evict_absent'] === true) controller.evictAbsent(now_ms);
      if (newPolicy !== undefined) controller.setPolicy(newPolicy);
      if (newCapacity !== undefined) controller.resize(newCapacity, now_ms);
    },
    isDone: (controller) =>
      key === undefined ? controller.history.linesByState.M === 0 || isFlushed() : controller.stateOf(key) !== 'M',
    response: buildStatsResponse,
  };
}

function createEvictRequest<R>(key: string, reportsPrevious: boolean): CacheAdminRequest<R> {
  let previous: LineState = 'I';
  return {
    run(controller, now_ms) {
      previous = controller.stateOf(key) ?? 'I';
      controller.evict(key, now_ms);
    },
    isDone: (controller) => (controller.stateOf(key) ?? 'I') === 'I',
    response(controller) {
      const state = controller.stateOf(key) ?? 'I';
      return reportsPrevious ? { state, previous } : state;
    },
  };
}

function createLinesRequest<R>(argument: Readonly<Record<string, unknown>>): CacheAdminRequest<R> {
  const stateFilter =
    argument['state'] === undefined ? undefined : (lineStateField.check(argument['state']) as LineState);
  const key = argument['key'] === undefined ? undefined : keyField.check(argument['key']);
  // The permission of a request with `key` covers that key only.
  const keys = key !== undefined || argument['keys'] === undefined ? undefined : keysField.check(argument['keys']);
  const limit = Math.min(
    LISTED_LINES_MAX,
    argument['limit'] === undefined ? LISTED_LINES_MAX : u53.check(argument['limit']),
  );
  return {
    run: () => {},
    isDone: () => true,
    response(controller): ReportedCacheLine[] {
      const rows: CacheLineRow[] = [];
      // Return the first keys by name, so that a client that queries several nodes gets the same keys from each.
      let cutoffKey: string | undefined;
      for (const row of keys?.flatMap((name) => [...controller.list(name)]) ?? controller.list(key)) {
        const [name, lineState] = row;
        if ((stateFilter !== undefined && lineState !== stateFilter) || (cutoffKey !== undefined && name >= cutoffKey))
          continue;
        rows.push(row);
        if (rows.length < 2 * limit) continue;
        rows.sort(compareByKey).splice(limit);
        [cutoffKey] = rows.at(-1) ?? [];
      }
      return rows
        .sort(compareByKey)
        .slice(0, limit)
        .map((row) => [...row, controller.hasLease, controller.isEvictable(row[0])]);
    },
  };
}

type CacheLineRow = readonly [key: string, state: LineState, version: number, backup: number];

function compareByKey([a]: CacheLineRow, [b]: CacheLineRow): number {
  return a < b ? -1 : 1;
}

export function buildCacheState<R>(controller: CacheController<R>, now_ms: number): CacheState {
  const { history, hasLease } = controller;
  const { counts, linesByState, invalidatedKeys: invalidKeys } = history;
  const changes: CacheLine[] = history.recentChanges.map(({ at_ms, ...change }) => ({
    ...change,
    ...(controller.isEvictable(change.key) && { evictable: true }),
    since_ms: Math.round(now_ms - at_ms),
  }));
  const { M: modified, E: exclusive, S: shared } = linesByState;
  const { hits, misses } = counts;
  return { modified, exclusive, shared, invalid: invalidKeys.size, hits, misses, has_lease: hasLease, changes };
}

function buildStatsResponse<R>(controller: CacheController<R>, backup: string): CacheStatsResponse {
  const { invalidations, write_backs: writebacks, evictions } = controller.history.counts;
  const { changes: _, ...state } = buildCacheState(controller, 0);
  const { modified, exclusive, shared } = state;
  const lines = modified + exclusive + shared;
  const { policy, lines_max } = controller;
  return {
    ...state,
    invalidations,
    writebacks,
    evictions,
    lines,
    dirty: modified,
    policy,
    capacity: lines_max,
    backup,
  };
}
