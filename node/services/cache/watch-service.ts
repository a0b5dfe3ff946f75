/** Registers the watches of sessions, and recalls the watched keys from the caches that own them. */

import { text, tuple, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { KEY_NAMING } from '../../../protocol/schema/services/cache.js';
import { WATCH_SERVICE, watchAccess } from '../../../protocol/schema/services/watches.js';
import type { ChangeFeed } from '../../engine/change-feed.js';
import type { HoldClaim, HoldScan } from '../../engine/claims.js';
import type { ResultRow } from '../../engine/encoded.js';
import { hasBudget, withinBudget } from '../../engine/entry-budget.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { ResponsePage } from '../../engine/paging.js';
import {
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  type Position,
  rejection,
  result,
} from '../../engine/service.js';
import { countBySession, firstHoldsOf } from '../../engine/session-holds.js';
import { plainRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { pairKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { LineArbiter } from './line-arbiter.js';
import { readWatchPage } from './watch-pages.js';
import { matchesTarget, TARGET_KEY, type TargetKey, type WatchTargets } from './watch-targets.js';

type WatchKey = readonly [session: number, id: number];

/** Maximum number of cache lines that one log entry examines for one new target. The next entry continues. */
const SCANNED_LINES_MAX = 1000;
const CLOSED_PER_ENTRY_MAX = WATCH_SERVICE.limits.watches_max.value;
const NAME = text(LIMITS.name_length_max);

export class WatchService implements GroupService<typeof WATCH_SERVICE> {
  readonly declaration = WATCH_SERVICE;
  readonly handlers: Handlers<typeof WATCH_SERVICE> = {
    'watch.open': (argument, { session }, at, effects) => this.#open(session, argument, at, effects),
    'watch.close': ({ id }, { session }) => {
      this.#close([session, id]);
      return result(NULL_VALUE);
    },
    'watch.trim': ({ from }, _command, at) => encodeResult(this.#targets.trimPrefixes(from, at)),
    'watch.changes': (argument, _query, { date }) =>
      encodeResult(readWatchPage(this.#arbiter.directory, argument, date)),
    'watch.list': (argument) => this.#list(argument),
  };
  readonly changes: ChangeFeed;
  readonly #arbiter: LineArbiter;
  readonly #targets: WatchTargets;
  readonly #watches: Table<WatchKey, TargetKey>;
  readonly #countBySession: ReadonlyMap<number, number>;
  /** For each new target whose owned cache lines have not all been recalled: the key at which to continue. */
  readonly #unfinishedScans: Table<TargetKey, string>;

  constructor(tables: Tables, arbiter: LineArbiter) {
    this.#arbiter = arbiter;
    this.#targets = arbiter.directory.targets;
    this.changes = this.#targets.feed;
    this.#watches = tables.open('cache.watches', pairKey, { ...plainRow(tuple(u53, NAME)), since: 5 });
    this.#countBySession = countBySession(this.#watches, ([session]) => session);
    this.#unfinishedScans = tables.open('cache.watches.scans', TARGET_KEY, { ...plainRow(NAME), since: 5 });
  }

  onSessionsEnded(sessions: readonly number[], at: Position): void {
    const watches = firstHoldsOf(sessions, CLOSED_PER_ENTRY_MAX, (session) => this.#watchesOf(session));
    for (const [watchKey] of withinBudget(at, watches)) this.#close(watchKey);
  }

  hasHolds(session: number): boolean {
    return this.#countBySession.has(session);
  }

  watchedSessions(): Iterable<number> {
    return this.#countBySession.keys();
  }

  *holdClaims(sessions: ReadonlySet<number>, { from: [firstId] }: HoldScan): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const [[, id], [isPrefix, name]] of this.#watchesOf(session, firstId))
        yield {
          session,
          position: [id, ''],
          requirement: watchAccess(name, isPrefix === 1),
          perEntry_max: CLOSED_PER_ENTRY_MAX,
          end: () => this.#close([session, id]),
        };
  }

  deadline(): number {
    return this.#unfinishedScans.size > 0 || this.#targets.hasDiscarded ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Position, effects: Effects): void {
    this.#targets.deleteDiscarded(at);
    const scan = this.#unfinishedScans.first();
    if (scan !== undefined) this.#recallOwnedLines(...scan, at, effects);
  }

  resourceUsage(): GroupResourceUsage {
    return {
      cache_watches: { held: this.#watches.size, limit: this.#arbiter.limits.watches_max },
      ...this.#targets.resourceUsage(),
    };
  }

  #open(session: number, argument: FieldsOf<'watch.open'>, at: Position, effects: Effects): OutcomeOf<'watch.open'> {
    const { id, target: name, prefix: isPrefix } = argument;
    if (!isPrefix && !KEY_NAMING.isValid(name)) return rejection('INVALID', KEY_NAMING.rule);
    const { watches_max } = this.#arbiter.limits;
    const targetKey: TargetKey = [Number(isPrefix), name];
    const previous = this.#watches.get([session, id]);
    if (previous === undefined && this.#watches.size >= watches_max)
      return rejection('WAIT_LIMIT', `watch limit reached (${watches_max} per shard): close a watch`);
    const problem = isPrefix ? this.#targets.findPrefixProblem(name) : undefined;
    if (problem !== undefined) return rejection('WAIT_LIMIT', `cannot watch the prefix ${name}: ${problem}`);
    if (this.#targets.addWatch(targetKey, at.index)) this.#recallOwnedLines(targetKey, name, at, effects);
    this.#close([session, id]);
    this.#watches.put([session, id], targetKey);
    return result(NULL_VALUE);
  }

  #list({ after_session, after_id, most }: FieldsOf<'watch.list'>): OutcomeOf<'watch.list'> {
    const page = new ResponsePage<ResultRow<'watch.list'>>(Math.min(most, WATCH_SERVICE.limits.watch_rows_max.value));
    for (const [[session, id], [isPrefix, name]] of this.#watches.scan([after_session, after_id])) {
      if (session === after_session && id === after_id) continue;
      if (!page.add([session, id, name, isPrefix === 1])) break;
    }
    return encodeResult(page.rows);
  }

  #close(watchKey: WatchKey): void {
    const targetKey = this.#watches.get(watchKey);
    if (targetKey === undefined) return;
    this.#watches.delete(watchKey);
    this.#targets.removeWatch(targetKey);
    if (this.#targets.find(targetKey) === undefined) this.#unfinishedScans.delete(targetKey);
  }

  #recallOwnedLines(targetKey: TargetKey, from: string, at: Position, effects: Effects): void {
    let scanned = 0;
    for (const [key, line] of this.#arbiter.directory.lines.scan(from)) {
      if (!matchesTarget(targetKey, key)) break;
      if (!hasBudget(at, scanned) || scanned++ === SCANNED_LINES_MAX) {
        this.#unfinishedScans.put(targetKey, key);
        return;
      }
      if (line.owner > 0) this.#arbiter.recallOwner(key, line, at, effects);
    }
    this.#unfinishedScans.delete(targetKey);
  }

  #watchesOf(session: number, firstId = 0): Iterable<[WatchKey, TargetKey]> {
    return this.#watches.scan([session, firstId], [session + 1, 0]);
  }
}
