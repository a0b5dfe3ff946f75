import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { ResultOf } from '../../schema/operations.js';
import { USER_SERVICE } from '../../schema/services/users.js';
import type { CallOptions, CallResponse, Cluster } from '../types.js';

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
  return readPages<ResultOf<'user.list'>[number]>(after, (cursor) =>
    cluster.read('user.page', [cursor, USER_SERVICE.limits.user_rows_max.value], options),
  );
}

/** Lists all current and former members, in one read unless they exceed a response. */
export async function listMembers(
  cluster: ClusterReader,
  options?: CallOptions,
): Promise<Listing<ResultOf<'member.list'>>> {
  try {
    const response = await cluster.read('member.list', [], options);
    return { rows: response.value, response };
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code !== 'TOO_BIG') throw error;
    return await readPages('', (cursor) => cluster.read('member.page', [cursor, LIMITS.member_names_max], options));
  }
}

/** Reads all pages of a list. `readPage` returns `[rows, hasMore]`. Each row starts with its name, the page cursor. */
async function readPages<Row extends readonly [string, ...unknown[]]>(
  after: string,
  readPage: (after: string) => Promise<CallResponse<readonly [readonly Row[], boolean]>>,
): Promise<Listing<Row[]>> {
  const rows: Row[] = [];
  for (;;) {
    const [cursor = after] = rows.at(-1) ?? [];
    const response = await readPage(cursor);
    const [page, hasMore] = response.value;
    rows.push(...page);
    if (!hasMore) return { rows, response };
  }
}
