/** Reads semaphores from the cluster, page by page, and decodes the results. */

import { decodeProcesses } from '../../../../protocol/client/locks/lock-details.js';
import type { CallOptions, CallResponse, Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { LOCK_SERVICE } from '../../../../protocol/schema/services/locks.js';
import {
  DESCRIBED_HOLDER,
  DESCRIBED_WAITER,
  SEMAPHORE_PARTIES_MAX,
  SEMAPHORE_STATUS,
} from '../../../../protocol/schema/services/semaphores.js';

const PAGE_ROWS_MAX = LOCK_SERVICE.limits.lock_rows_max.value;

export async function listSemaphores(cluster: Cluster, glob: string, options: CallOptions) {
  const rows = [];
  for (let after = ''; ;) {
    const receipt = await cluster.read('sem.list', [glob, PAGE_ROWS_MAX, after], options);
    const [page, hasMore] = receipt.value;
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
  let receipt = await cluster.read('sem.describe', [name, 0, 0, 0], options);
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

function decodePage({ value }: CallResponse<ResultOf<'sem.describe'>>) {
  if (value === null) return undefined;
  const [status, holders, waiters, processes] = value;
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

function throwMissing(name: string): never {
  throw new ConcordError('NO_SUCH_SEMAPHORE', `semaphore ${name} does not exist`, { details: { name } });
}
