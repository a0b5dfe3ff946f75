/** Read-only queries on a shard's cache lines: outstanding recalls for caches, and listings for users. */
import { LIMITS } from '../../../protocol/limits.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { CACHE_SERVICE, KEY_NAMING, LINE_OWNERSHIP } from '../../../protocol/schema/services/cache.js';
import type { ResultRow } from '../../engine/encoded.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { literalPrefixOf, matchesGlob } from '../../engine/glob.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { listInSteps } from '../../engine/listing-steps.js';
import { NameScan } from '../../engine/name-scan.js';
import { ResponsePage } from '../../engine/paging.js';
import { RULES_V4 } from '../../engine/rules.js';
import {
  type CacheNotices,
  encodeResult,
  type Instant,
  type OutcomeOf,
  rejection,
  result,
} from '../../engine/service.js';
import type { CoherenceDirectory } from './directory.js';
import { decodeLineRequest, isConflicting, stateAfterRecall } from './line-request.js';
import { holdOf, type KeyRow, type LineRow, RECALL_LEVEL } from './rows.js';

const KEYS_PER_STEP = 25_000;
const NO_VALUE = { position: 0, expires: 0 };

export class CacheLineQueries {
  readonly #directory: CoherenceDirectory;

  constructor(directory: CoherenceDirectory) {
    this.#directory = directory;
  }

  watchRecalls(session: number): OutcomeOf<'line.watch'> {
    const { recalls, orphans } = this.noticesOf(session, LIMITS.recalls_max);
    return encodeResult([recalls, orphans]);
  }

  noticesOf(session: number, count_max = Number.POSITIVE_INFINITY): CacheNotices {
    const recalls: CacheNotices['recalls'][number][] = [];
    for (const key of this.#directory.keysRecalledFrom(session)) {
      if (recalls.length === count_max) break;
      const line = this.#directory.lines.get(key);
      const hold = line && holdOf(line, session);
      if (hold !== undefined && hold.recallLevel !== RECALL_LEVEL.none && line?.isOrphaned === false)
        recalls.push([key, hold.grantIndex, stateAfterRecall(hold.recallLevel)]);
    }
    const orphans = this.#directory
      .orphanedKeysOf(session, count_max)
      .map((key) => [this.#directory.lines.get(key)?.owner ?? 0, key] as const);
    return { recalls, orphans };
  }

  /** Yields, for each contended cache line, the conflicting caches and the number of requests that wait for them. */
  *blockedRequests(): IterableIterator<readonly [session: number, requests: number]> {
    for (const key of this.#directory.contendedKeys) {
      const line = this.#directory.lines.get(key);
      const [first] = line?.waiting ?? [];
      if (line === undefined || first === undefined) continue;
      const request = decodeLineRequest(first);
      for (const { session } of line.holds)
        if (request !== undefined && isConflicting(line, session, first.session, request))
          yield [session, line.waiting.length];
    }
  }

  describeLine(key: string, date: number): OutcomeOf<'line.find'> {
    if (!KEY_NAMING.isValid(key)) return rejection('INVALID', KEY_NAMING.rule);
    const entry = this.#directory.keys.find(key);
    const line = this.#directory.lines.get(key);
    if (entry === undefined && line === undefined) return result(NULL_VALUE);
    const { owner = 0, backup = 0, waiting = [] } = line ?? {};
    const sharers =
      owner > 0
        ? []
        : (line?.holds ?? []).map(({ session }) => session).slice(0, CACHE_SERVICE.limits.sharers_max.value);
    const bytes = this.#directory.keys.valueOf(key)?.length ?? 0;
    const ttl_ms = this.#directory.keys.ttlOf(key, date, entry);
    const version = clampVersion(this.#directory.keys.versionOf(key));
    return encodeResult([version, ownershipOf(line), owner, backup, sharers, waiting.length, bytes, ttl_ms]);
  }

  listLines(
    { glob, after, limit }: FieldsOf<'line.list'>,
    now: Instant,
    scope = PermittedNames.ALL,
  ): OutcomeOf<'line.list'> {
    const page = new ResponsePage<ResultRow<'line.list'>>(
      Math.min(limit, CACHE_SERVICE.limits.lines_per_command_max.value),
    );
    const scan = new NameScan((from) => this.#directory.keys.scanAfter('', from), scope, literalPrefixOf(glob), after);
    return listInSteps(now, KEYS_PER_STEP, (keys_max) => {
      for (const [key, { version }] of scan.next(keys_max)) {
        if (page.isFull) break;
        if (glob !== '' && !matchesGlob(key, glob)) continue;
        const line = this.#directory.lines.get(key);
        const { owner = 0, waiting = [] } = line ?? {};
        page.add([
          key,
          clampVersion(version),
          ownershipOf(line),
          owner,
          owner > 0 ? 0 : (line?.holds.length ?? 0),
          waiting.length,
        ]);
      }
      // Clients take a short page of this operation as the last one.
      return scan.isPaused && !page.isFull ? undefined : encodeResult(page.rows);
    });
  }

  listKeys(
    { prefix, after, limit, loading }: FieldsOf<'line.keys'>,
    start: Instant,
    scope = PermittedNames.ALL,
  ): OutcomeOf<'line.keys'> {
    const page = new ResponsePage<ResultRow<'line.keys'>>(
      Math.min(limit, CACHE_SERVICE.limits.lines_per_command_max.value),
    );
    const { keys, loads } = this.#directory;
    const rowsFrom = (from: string) => withKeys(keys.scanAfter('', from), loading ? loads.keysFrom(from) : []);
    const scan = new NameScan(rowsFrom, scope, prefix, after);
    return listInSteps(start, KEYS_PER_STEP, (keys_max, now) => {
      for (const [key, { position, expires }] of scan.next(keys_max)) {
        if (page.isFull) break;
        const isOwned = (this.#directory.lines.get(key)?.owner ?? 0) > 0;
        // An expired value stays in its row until a log entry removes it, and one entry removes at most 1,000 values.
        const hasExpired = now.rulesVersion >= RULES_V4 && expires > 0 && expires <= now.date;
        page.add([key, isOwned || (loading && loads.has(key)) ? null : position > 0 && !hasExpired]);
      }
      // Clients continue after a short page of this operation, with a new timeout.
      return scan.isPaused && page.rows.length === 0 ? undefined : encodeResult(page.rows);
    });
  }
}

type ListedRow = [key: string, row: Pick<KeyRow, 'position' | 'expires'>];

/** Adds a row without a value for each of the sorted `keys` that is missing from the sorted `rows`. */
function* withKeys(rows: Iterable<ListedRow>, keys: Iterable<string>): IterableIterator<ListedRow> {
  const iterator = keys[Symbol.iterator]();
  let next = iterator.next();
  for (const row of rows) {
    const [key] = row;
    for (; !next.done && next.value <= key; next = iterator.next())
      if (next.value !== key) yield [next.value, NO_VALUE];
    yield row;
  }
  for (; !next.done; next = iterator.next()) yield [next.value, NO_VALUE];
}

/** Rows that release 0.2.0 wrote can hold a version above 2^53 - 1, which clients reject. */
export function clampVersion(version: number): number {
  return Math.min(version, Number.MAX_SAFE_INTEGER);
}

function ownershipOf(line: LineRow | undefined): number {
  if (line === undefined || line.holds.length === 0) return LINE_OWNERSHIP.free;
  if (line.owner === 0) return LINE_OWNERSHIP.shared;
  return line.isOrphaned ? LINE_OWNERSHIP.orphan : LINE_OWNERSHIP.owned;
}
