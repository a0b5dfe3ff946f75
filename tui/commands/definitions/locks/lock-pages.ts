/** Reads locks from the cluster, page by page, and decodes the results. */
import { type LockDetails, readLock } from '../../../../protocol/client/locks/lock-details.js';
import type { CallOptions, CallResponse, Cluster, LockMode } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { LOCK_SERVICE, lockModeName } from '../../../../protocol/schema/services/locks.js';

export type LockListRow = ResultOf<'lock.list'>[number];
type WaitEdgeRow = ResultOf<'lock.waits'>[number];

const PAGE_ROWS_MAX = LOCK_SERVICE.limits.lock_rows_max.value;

/** The combined value of all pages of a listing, and the response metadata of the last page. */
export interface PagedResult<T> {
  readonly receipt: CallResponse;
  readonly value: T;
}

/** Lists the locks whose names match `glob`. If a session is given, lists only the locks that it holds. */
export async function listLocks(
  cluster: Cluster,
  glob: string,
  session: number,
  options: CallOptions,
): Promise<PagedResult<LockListRow[]>> {
  return collectPages(
    await cluster.read('lock.list', [glob, session, PAGE_ROWS_MAX], options),
    (rows: LockListRow[]) => {
      const [after = ''] = rows.at(-1) ?? [];
      return cluster.read('lock.list', [glob, session, PAGE_ROWS_MAX, after], options);
    },
  );
}

export async function listWaits(cluster: Cluster, options: CallOptions): Promise<PagedResult<WaitEdgeRow[]>> {
  return collectPages(await cluster.read('lock.waits', [PAGE_ROWS_MAX], options), (rows: WaitEdgeRow[]) =>
    cluster.read('lock.waits', [PAGE_ROWS_MAX, rows.length], options),
  );
}

/** Reads a lock with all its holders and waiters. The value is null if it has neither. */
export function findLock(
  cluster: Cluster,
  lock: string,
  options: CallOptions,
): Promise<PagedResult<LockDetails | null>> {
  return readLock((name, argument) => cluster.read(name, argument, options), lock);
}

/** Collects the rows of the first page, and fetches another page as long as the last one was full. */
async function collectPages<R>(
  first: CallResponse<R[]>,
  fetchNext: (rows: R[]) => Promise<CallResponse<R[]>>,
): Promise<PagedResult<R[]>> {
  let receipt = first;
  const rows = [...first.value];
  for (let length = rows.length; length === PAGE_ROWS_MAX;) {
    const next = await fetchNext(rows);
    receipt = next;
    length = next.value.length;
    rows.push(...next.value);
  }
  return { receipt, value: rows };
}

/** Returns the lock mode with this number; null for 0, which means not held. */
export function decodeLockMode(number: number): LockMode | null {
  return lockModeName(number) ?? null;
}

/** Runs a lock operation. If it throws, replaces the numeric modes in `holders` and `cycle` with their names. */
export async function withModeNames<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    if (!(error instanceof ConcordError)) throw error;
    const { code, message, definite, details } = error;
    const named = Object.entries(details).map(([name, detail]) => [
      name,
      ERROR_DETAILS_WITH_MODES.has(name) ? decodeModesInDetail(detail) : detail,
    ]);
    throw new ConcordError(code, message, { definite, details: Object.fromEntries(named) });
  }
}

const ERROR_DETAILS_WITH_MODES: ReadonlySet<string> = new Set(['holders', 'cycle']);
const MODE_FIELDS: ReadonlySet<string> = new Set(['mode', 'holds']);

function decodeModesInDetail(detail: unknown): unknown {
  if (!Array.isArray(detail)) return detail;
  return detail.map((row: unknown) => {
    if (!(row instanceof Object)) return row;
    const entries = Object.entries(row).map(([name, value]) => [
      name,
      MODE_FIELDS.has(name) && typeof value === 'number' ? decodeLockMode(value) : value,
    ]);
    return Object.fromEntries(entries);
  });
}
