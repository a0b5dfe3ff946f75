/** Read-only semaphore operations: inspect one semaphore, and list semaphores. */
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { SEMAPHORE_PARTIES_MAX, SEMAPHORE_STATUS } from '../../../protocol/schema/services/semaphores.js';
import type { ResultValue } from '../../engine/encoded.js';
import { firstItems } from '../../engine/entry-budget.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { literalPrefixOf, matchesGlob } from '../../engine/glob.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { listInSteps } from '../../engine/listing-steps.js';
import { NameScan } from '../../engine/name-scan.js';
import { ResponsePage } from '../../engine/paging.js';
import { encodeResult, type Instant, type OutcomeOf, result } from '../../engine/service.js';
import { compareStrings } from '../../engine/tables/table-keys.js';
import type { SessionService } from '../sessions/sessions.js';
import type { RequestDetails, SemaphoreTables } from './state.js';

const RESPONSE_ROWS_MAX = LOCK_SERVICE.limits.lock_rows_max.value;
const CLIENTS_PER_ROW_MAX = LOCK_SERVICE.limits.lock_sessions_max.value;
/** The names that a listing examines before the node handles other work. Each name costs two index searches. */
const NAMES_PER_STEP = 2000;

export type SessionLookup = Pick<SessionService, 'clientOf' | 'listProcesses'>;

export class SemaphoreQueries {
  readonly #tables: SemaphoreTables;
  readonly #sessions: SessionLookup;

  constructor(tables: SemaphoreTables, sessions: SessionLookup) {
    this.#tables = tables;
    this.#sessions = sessions;
  }

  find(name: string): OutcomeOf<'sem.find'> {
    if (!this.#tables.exists(name)) return result(NULL_VALUE);
    const { limit, free, waiters } = this.#statusOf(name);
    const holders = new ResponsePage<NonNullable<ResultValue<'sem.find'>>[2][number]>(RESPONSE_ROWS_MAX);
    for (const { session, owner, permits } of this.#tables.holdersOf(name))
      if (!holders.add([session, this.#sessions.clientOf(session), owner, permits])) break;
    return encodeResult([limit, free, holders.rows, waiters]);
  }

  describe(
    { name, after_session, after_owner, after_waiter }: FieldsOf<'sem.describe'>,
    time: number,
  ): OutcomeOf<'sem.describe'> {
    const tables = this.#tables;
    if (!tables.exists(name)) return result(NULL_VALUE);
    const toRow = (session: number, owner: number, permits: number, details: RequestDetails | undefined) => {
      const age_ms = details === undefined ? null : Math.max(0, time - details.startedAt);
      return [session, this.#sessions.clientOf(session), owner, permits, details?.limit ?? 0, age_ms] as const;
    };
    const holders = firstItems(tables.holdersOf(name, after_session, after_owner + 1), SEMAPHORE_PARTIES_MAX);
    const waiters = firstItems(tables.waiters.waitersFor(name, after_waiter + 1), SEMAPHORE_PARTIES_MAX);
    return encodeResult([
      SEMAPHORE_STATUS.toTuple(this.#statusOf(name)),
      holders.map(({ session, owner, permits }) =>
        toRow(session, owner, permits, tables.grants.get([session, owner, name])),
      ),
      waiters.map(({ session, owner, permits, details, deadline, logIndex }) => [
        ...toRow(session, owner, permits, details),
        Math.max(0, deadline - time),
        logIndex,
      ]),
      this.#sessions.listProcesses([...holders, ...waiters].map(({ session }) => session)),
    ]);
  }

  /** Lists semaphores in name order, starting after the name `after`. An empty glob matches all semaphores. */
  list({ glob, limit, after }: FieldsOf<'sem.list'>, now: Instant, scope = PermittedNames.ALL): OutcomeOf<'sem.list'> {
    const page = new ResponsePage<ResultValue<'sem.list'>[0][number]>(Math.min(limit, RESPONSE_ROWS_MAX));
    const scan = new NameScan((from) => this.#namesFrom(from), scope, literalPrefixOf(glob), after);
    return listInSteps(now, NAMES_PER_STEP, (names_max) => {
      for (const [name] of scan.next(names_max))
        if ((glob === '' || matchesGlob(name, glob)) && !page.add(this.#toListedRow(name))) break;
      return scan.isPaused ? undefined : encodeResult([page.rows, page.hasMore]);
    });
  }

  /** Merges the names that have a stored limit with those that have a holder. */
  *#namesFrom(from: string): IterableIterator<[string, null]> {
    for (let next = from; ;) {
      const [[stored] = []] = this.#tables.storedLimits.scan(next);
      const [[[held] = []] = []] = this.#tables.permitsByHolder.scan([next, 0, 0]);
      const [name] = [stored ?? [], held ?? []].flat().sort(compareStrings);
      if (name === undefined) return;
      yield [name, null];
      next = `${name}\0`;
    }
  }

  #toListedRow(name: string): ResultValue<'sem.list'>[0][number] {
    const clientsOf = (parties: Iterable<{ readonly session: number }>) =>
      firstItems(parties, CLIENTS_PER_ROW_MAX).map(({ session }) => this.#sessions.clientOf(session));
    const status = SEMAPHORE_STATUS.toTuple(this.#statusOf(name));
    return [name, status, clientsOf(this.#tables.holdersOf(name)), clientsOf(this.#tables.waiters.waitersFor(name))];
  }

  #statusOf(name: string) {
    const tables = this.#tables;
    const limit = tables.reportedLimitOf(name);
    return {
      limit,
      free: tables.freePermits(name, limit),
      held: tables.heldByName.get(name) ?? 0,
      stored: tables.limitFor(name) > 0,
      holders: tables.holderCountByName.get(name) ?? 0,
      waiters: tables.waiters.lengthOf(name),
    };
  }
}
