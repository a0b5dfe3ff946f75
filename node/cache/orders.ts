/** Admin words about the cache of this node: `cache`, `lines`, `evict`. */
import type { EvictionPolicyName } from '../../protocol/client/cache/actions.js';
import type { CacheController } from '../../protocol/client/cache/controller.js';
import { FieldError, oneOf, text, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { CacheLine, CacheState } from '../../protocol/node-state.js';
import type { LineState } from '../../protocol/services/cache.js';

/** Most rows in one answer to `lines`. */
const LINES_MAX = 1000;

const keyText = text(LIMITS.name_length_max);
const state = oneOf('M', 'E', 'S', 'I');
const policy = oneOf('lru', 'sieve');

/** The answer to `cache`. */
export interface CacheAnswer extends Omit<CacheState, 'changes'> {
  readonly invalidations: number;
  readonly writebacks: number;
  readonly evictions: number;
  /** Lines that the cache has, and those of them with a value that their shard does not have yet. */
  readonly lines: number;
  readonly dirty: number;
  readonly policy: EvictionPolicyName;
  readonly capacity: number;
  /** The node that keeps in memory what is written here until it is in the log; '' for none: then each write waits for the log. */
  readonly backup: string;
}

/** An admin word, read. `run` carries it out; `isDone` tells when everything that it began has ended. */
export interface Order<R> {
  readonly run: (controller: CacheController<R>, now_ms: number) => void;
  readonly isDone: (controller: CacheController<R>) => boolean;
  readonly answer: (controller: CacheController<R>, backup: string) => unknown;
}

export function isCacheWord(word: string): boolean {
  return word === 'cache' || word === 'lines' || word === 'evict';
}

/** @throws FieldError */
export function orderOf<R>(word: string, argument: Readonly<Record<string, unknown>>): Order<R> {
  if (word === 'evict') return evict(keyText.check(argument['key']));
  if (word === 'lines') return createLinesRequest(argument);
  const { flush, capacity } = argument;
  const next = argument['policy'] === undefined ? undefined : (policy.check(argument['policy']) as EvictionPolicyName);
  const key = flush === undefined || flush === true ? undefined : keyText.check(flush);
  const most = capacity === undefined ? undefined : u53.check(capacity);
  if (most === 0) throw new FieldError('the cache capacity must be at least 1');
  return {
    run(controller, now_ms) {
      if (flush !== undefined) controller.flush(key, now_ms);
      if (next !== undefined) controller.setPolicy(next);
      if (most !== undefined) controller.resize(most, now_ms);
    },
    isDone: (controller) =>
      flush === undefined ||
      (key === undefined ? controller.history.linesByState.M === 0 : controller.stateOf(key) !== 'M'),
    answer: answerOf,
  };
}

function evict<R>(key: string): Order<R> {
  return {
    run: (controller, now_ms) => controller.evict(key, now_ms),
    isDone: (controller) => (controller.stateOf(key) ?? 'I') === 'I',
    answer: (controller) => controller.stateOf(key) ?? 'I',
  };
}

function createLinesRequest<R>(argument: Readonly<Record<string, unknown>>): Order<R> {
  const only = argument['state'] === undefined ? undefined : (state.check(argument['state']) as LineState);
  const key = argument['key'] === undefined ? undefined : keyText.check(argument['key']);
  const limit = Math.min(LINES_MAX, argument['limit'] === undefined ? LINES_MAX : u53.check(argument['limit']));
  return {
    run: () => {},
    isDone: () => true,
    answer(controller) {
      const rows: Row[] = [];
      // Return the first keys by name: whoever asks several nodes for a limited number of rows has to get the same keys from all.
      let last: string | undefined;
      for (const row of controller.list(key)) {
        const [name, held] = row;
        if ((only !== undefined && held !== only) || (last !== undefined && name >= last)) continue;
        rows.push(row);
        if (rows.length < 2 * limit) continue;
        rows.sort(byKey).splice(limit);
        [last] = rows.at(-1) ?? [];
      }
      return rows.sort(byKey).slice(0, limit);
    },
  };
}

type Row = readonly [key: string, state: LineState, version: number, backup: number];

function byKey([one]: Row, [other]: Row): number {
  return one < other ? -1 : 1;
}

/** What the state of the node tells about its cache. */
export function cacheState<R>({ history }: CacheController<R>, now_ms: number): CacheState {
  const { counts, linesByState, invalidatedKeys } = history;
  const changes: CacheLine[] = history.recentChanges.map(({ at_ms, ...change }) => ({
    ...change,
    since_ms: Math.round(now_ms - at_ms),
  }));
  const { M: modified, E: exclusive, S: shared } = linesByState;
  return {
    modified,
    exclusive,
    shared,
    invalid: invalidatedKeys.size,
    hits: counts.hits,
    misses: counts.misses,
    changes,
  };
}

function answerOf<R>(controller: CacheController<R>, backup: string): CacheAnswer {
  const { invalidations, write_backs: writebacks, evictions } = controller.history.counts;
  const { changes: _, ...state } = cacheState(controller, 0);
  const { modified, exclusive, shared } = state;
  const lines = modified + exclusive + shared;
  const { policy: used, lines_max } = controller;
  return {
    ...state,
    invalidations,
    writebacks,
    evictions,
    lines,
    dirty: modified,
    policy: used,
    capacity: lines_max,
    backup,
  };
}
