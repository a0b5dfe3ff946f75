/** Reads semaphores from the cluster, page by page, and decodes the results. */
import { decodeProcesses } from '../../../../protocol/client/locks/lock-details.js';
import type { CallOptions, CallResponse, Cluster } from '../../../../protocol/client/types.js';
import { ConcordError, isUnknownCommand } from '../../../../protocol/errors.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { LOCK_SERVICE } from '../../../../protocol/schema/services/locks.js';
import {
  DESCRIBED_HOLDER,
  DESCRIBED_WAITER,
  PERMIT_HOLDER,
  SEMAPHORE_PARTIES_MAX,
  SEMAPHORE_STATUS,
} from '../../../../protocol/schema/services/semaphores.js';

const PAGE_ROWS_MAX = LOCK_SERVICE.limits.lock_rows_max.value;

export async function listSemaphores(cluster: Cluster, glob: string, options: CallOptions) {
  const rows = [];
  for (let after = ''; ; ) {
    const receipt = await cluster.read('sem.list', [glob, PAGE_ROWS_MAX, after], options).catch((error: unknown) => {
      if (!isUnknownRead(error)) throw error;
      throw new ConcordError('UNKNOWN_COMMAND', 'cannot list semaphores until all nodes are upgraded to 0.9.0');
    });
    const [page, hasMore] = receipt.value as ResultOf<'sem.list'>;
    for (const [name, status, clients, waiting] of page) {
      const { waiters: queue, ...counts } = SEMAPHORE_STATUS.toFields(status);
      rows.push({ name, ...counts, queue, clients, waiting });
      after = name;
    }
    if (!hasMore) return { receipt, value: rows };
  }
}

/** Reads a semaphore with all its holders and waiters. @throws ConcordError NO_SUCH_SEMAPHORE */
export async function findSemaphore(cluster: Cluster, name: string, options: CallOptions) {
  let receipt: CallResponse;
  try {
    receipt = await cluster.read('sem.describe', [name, 0, 0, 0], options);
  } catch (error) {
    if (!isUnknownRead(error)) throw error;
    return await findOnOlderNode(cluster, name, options);
  }
  let page = decodePage(receipt) ?? throwMissing(name);
  const { limit, free, held } = page.status;
  const holders = [...page.holders];
  const waiters = [...page.waiters];
  while (page.holders.length === SEMAPHORE_PARTIES_MAX || page.waiters.length === SEMAPHORE_PARTIES_MAX) {
    const { session = 0, owner = 0 } = holders.at(-1) ?? {};
    receipt = await cluster.read('sem.describe', [name, session, owner, waiters.at(-1)?.position ?? 0], options);
    page = decodePage(receipt) ?? { ...page, holders: [], waiters: [] };
    holders.push(...page.holders);
    waiters.push(...page.waiters);
  }
  const queue = waiters.map(({ position: _, ...waiter }) => waiter);
  return { receipt, value: { name, limit, free, held, holders, queue } };
}

/** Release 0.8.0 would report the `limit` of `sem.acquire` as a malformed argument. It lacks `sem.describe` too. */
export async function checkLimitSupport(cluster: Cluster, name: string, { fence: _, ...options }: CallOptions) {
  const last = Number.MAX_SAFE_INTEGER;
  await cluster.read('sem.describe', [name, last, last, last], options).catch((error: unknown) => {
    if (isUnknownRead(error))
      throw new ConcordError('UNKNOWN_COMMAND', 'cannot use --limit until all nodes are upgraded to 0.9.0');
  });
}

/** A node demands the permission `operate` for an operation that it does not know. No semaphore read needs it. */
function isUnknownRead(error: unknown): boolean {
  return isUnknownCommand(error) || (error instanceof ConcordError && error.details['needs'] === 'operate');
}

function decodePage({ value }: CallResponse) {
  if (value === null) return undefined;
  const [status, holders, waiters, processes] = value as NonNullable<ResultOf<'sem.describe'>>;
  const processOf = decodeProcesses(processes);
  const withProcess = <T extends { readonly session: number; readonly limit: number }>(party: T) => {
    return { ...party, limit: party.limit || null, ...processOf(party.session) };
  };
  return {
    status: SEMAPHORE_STATUS.toFields(status),
    holders: holders.map(DESCRIBED_HOLDER.toFields).map(withProcess),
    waiters: waiters.map(DESCRIBED_WAITER.toFields).map(withProcess),
  };
}

/** Release 0.8.0 reports the first holders without details, and only the number of waiters. */
async function findOnOlderNode(cluster: Cluster, name: string, options: CallOptions) {
  const receipt = await cluster.read('sem.find', [name], options);
  const [limit, free, rows, waiterCount] = (receipt.value as ResultOf<'sem.find'>) ?? throwMissing(name);
  const unknown = { limit: null, age: null, host: null, pid: null };
  const holders = rows.map((row) => ({ ...PERMIT_HOLDER.toFields(row), ...unknown }));
  const waiter = { session: null, client: null, owner: null, permits: null, ...unknown, left: null };
  // Either count of held permits can be too low: a limit can be lowered, and the list of holders can be truncated.
  const listedPermits = holders.reduce((sum, { permits }) => sum + permits, 0);
  const held = Math.max(listedPermits, limit - free);
  return { receipt, value: { name, limit, free, held, holders, queue: Array(waiterCount).fill(waiter) } };
}

function throwMissing(name: string): never {
  throw new ConcordError('NO_SUCH_SEMAPHORE', `semaphore ${name} does not exist`, { details: { name } });
}
