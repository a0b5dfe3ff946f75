/** Read-only views of the lines of a shard: what a cache has to give back, and what people ask for. */
import { encode } from '../../../protocol/codec.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { CACHE_SERVICE, KEY_NAMING, LINE_OWNERSHIP } from '../../../protocol/services/cache.js';
import { literalPrefixOf, matchesGlob } from '../glob.js';
import { type CacheNotices, type Instant, type Outcome, rejection, result } from '../machine.js';
import { ResponsePage } from '../paging.js';
import { RULES_V4 } from '../rules.js';
import { ListingScope } from '../scope.js';
import { NULL_VALUE } from '../values.js';
import { hasToGive, kept, readAsked } from './asked.js';
import { holdOf, type Line, RECALL } from './rows.js';
import type { LineState } from './state.js';

export class Listing {
  readonly #state: LineState;

  constructor(state: LineState) {
    this.#state = state;
  }

  /** `line.watch` */
  watch(session: number): Outcome {
    const { recalls, orphans } = this.noticesOf(session);
    return result(encode([recalls.slice(0, LIMITS.recalls_max), orphans.slice(0, LIMITS.recalls_max)]));
  }

  /** Everything that a cache has to give back, or to answer for as a backup. */
  noticesOf(session: number): CacheNotices {
    const recalls: CacheNotices['recalls'][number][] = [];
    for (const key of this.#state.heldBy(session)) {
      const line = this.#state.lines.get(key);
      const hold = line && holdOf(line, session);
      if (hold !== undefined && hold.recall !== RECALL.none && line?.orphan === false)
        recalls.push([key, hold.grant, kept(hold.recall)]);
    }
    const orphans = this.#state.orphansOf(session).map((key) => [this.#state.lines.get(key)?.owner ?? 0, key] as const);
    return { recalls, orphans };
  }

  /** The caches that have to give back a line, each with the number of requests that wait for it. */
  *waitedFor(): IterableIterator<readonly [session: number, requests: number]> {
    for (const key of this.#state.waitedFor) {
      const line = this.#state.lines.get(key);
      const [first] = line?.waiting ?? [];
      if (line === undefined || first === undefined) continue;
      const asked = readAsked(first);
      for (const { session } of line.holds)
        if (asked !== undefined && hasToGive(line, session, first.session, asked)) yield [session, line.waiting.length];
    }
  }

  /** `line.find` */
  find(key: string, date: number): Outcome {
    if (!KEY_NAMING.isValid(key)) return rejection('INVALID', KEY_NAMING.rule);
    const entry = this.#state.entries.find(key);
    const line = this.#state.lines.get(key);
    if (entry === undefined && line === undefined) return result(NULL_VALUE);
    const { owner = 0, backup = 0, waiting = [] } = line ?? {};
    const expires = entry?.expires ?? 0;
    const sharers =
      owner > 0
        ? []
        : (line?.holds ?? []).map(({ session }) => session).slice(0, CACHE_SERVICE.limits.sharers_max.value);
    const bytes = this.#state.entries.valueOf(key)?.length ?? 0;
    const left_ms = expires === 0 ? 0 : Math.max(1, expires - date);
    const version = reported(this.#state.entries.versionOf(key));
    return result(encode([version, stateOf(line), owner, backup, sharers, waiting.length, bytes, left_ms]));
  }

  /** `line.list` */
  list([glob, after, limit]: ArgumentOf<'line.list'>, scope = ListingScope.ALL): Outcome {
    const page = new ResponsePage(Math.min(limit, CACHE_SERVICE.limits.lines_per_command_max.value));
    for (const [key, { version }] of this.#entries(scope, literalPrefixOf(glob), after)) {
      if (page.isFull) break;
      if (glob !== '' && !matchesGlob(key, glob)) continue;
      const line = this.#state.lines.get(key);
      const { owner = 0, waiting = [] } = line ?? {};
      page.add([
        key,
        reported(version),
        stateOf(line),
        owner,
        owner > 0 ? 0 : (line?.holds.length ?? 0),
        waiting.length,
      ]);
    }
    return result(encode(page.rows));
  }

  /** `line.keys` */
  keys([prefix, after, limit]: ArgumentOf<'line.keys'>, now: Instant, scope = ListingScope.ALL): Outcome {
    const page = new ResponsePage(Math.min(limit, CACHE_SERVICE.limits.lines_per_command_max.value));
    for (const [key, { place, expires }] of this.#entries(scope, prefix, after)) {
      if (page.isFull) break;
      const isOwned = (this.#state.lines.get(key)?.owner ?? 0) > 0;
      // An expired value stays in its row until an entry removes it, and one entry removes at most 1,000.
      const hasExpired = now.rules >= RULES_V4 && expires > 0 && expires <= now.date;
      page.add([key, isOwned ? null : place > 0 && !hasExpired]);
    }
    return result(encode(page.rows));
  }

  #entries(scope: ListingScope, prefix: string, after: string) {
    return scope.rows((from) => this.#state.entries.behind(after, from), prefix, after);
  }
}

/** Rows that release 0.2.0 wrote can hold a version above 2^53 - 1, which clients reject. */
function reported(version: number): number {
  return Math.min(version, Number.MAX_SAFE_INTEGER);
}

function stateOf(line: Line | undefined): number {
  if (line === undefined || line.holds.length === 0) return LINE_OWNERSHIP.free;
  if (line.owner === 0) return LINE_OWNERSHIP.shared;
  return line.orphan ? LINE_OWNERSHIP.orphan : LINE_OWNERSHIP.owned;
}
