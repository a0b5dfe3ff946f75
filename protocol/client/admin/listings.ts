/** Reads the complete lists of users and members page by page, also from nodes of release 0.2.0. */
import { ConcordError, isUnknownCommand } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { ResultOf } from '../../schema/operations.js';
import { USER_SERVICE } from '../../schema/services/users.js';
import type { CallOptions, CallResponse, Cluster } from '../types.js';

/** Users per page from release 0.2.0, which crashes on an oversized response. Fits even maximal permissions. */
const LEGACY_USER_PAGE_ROWS = 16;

type ClusterReader = Pick<Cluster, 'read'>;

/** All rows of a paged list, and the response that carried the last page. */
export interface Listing<Rows> {
  readonly rows: Rows;
  readonly response: CallResponse;
}

export function listUsers(
  cluster: ClusterReader,
  after = '',
  options?: CallOptions,
): Promise<Listing<ResultOf<'user.list'>>> {
  return readPages<ResultOf<'user.list'>[number]>(after, async (cursor) => {
    try {
      return await cluster.read('user.page', [cursor, USER_SERVICE.limits.user_rows_max.value], options);
    } catch (error) {
      if (!isUnknownCommand(error)) throw error;
      const response = await cluster.read('user.list', [cursor, LEGACY_USER_PAGE_ROWS], options);
      return { ...response, value: [response.value, (response.value as unknown[]).length === LEGACY_USER_PAGE_ROWS] };
    }
  });
}

/** Lists all current and former members. Tries `member.list` first, because every release supports it. */
export async function listMembers(
  cluster: ClusterReader,
  options?: CallOptions,
): Promise<Listing<ResultOf<'member.list'>>> {
  try {
    const response = await cluster.read('member.list', [], options);
    return { rows: response.value as ResultOf<'member.list'>, response };
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code !== 'TOO_BIG') throw error;
    return await readPages('', (cursor) => cluster.read('member.page', [cursor, LIMITS.member_names_max], options));
  }
}

/** Reads all pages of a list. `readPage` returns `[rows, hasMore]`. Each row starts with its name, the page cursor. */
async function readPages<Row extends readonly [string, ...unknown[]]>(
  after: string,
  readPage: (after: string) => Promise<CallResponse>,
): Promise<Listing<Row[]>> {
  const rows: Row[] = [];
  for (;;) {
    const [cursor = after] = rows.at(-1) ?? [];
    const response = await readPage(cursor);
    const [page, hasMore] = response.value as [Row[], boolean];
    rows.push(...page);
    if (!hasMore) return { rows, response };
  }
}
