/** Reads the complete lists of users and members page by page, also from nodes of release 0.2.0. */
import { ConcordError, isUnknownCommand } from '../errors.js';
import { LIMITS } from '../limits.js';
import type { ResultOf } from '../operations.js';
import { USER_SERVICE } from '../services/users.js';
import type { CallOptions, CallResponse, Cluster } from './types.js';

/** This many users with the most and longest rights fit a response. Release 0.2.0 crashes if a response does not fit. */
const LEGACY_USER_PAGE_ROWS = 16;

type ClusterReader = Pick<Cluster, 'read'>;

/** All rows of a list, and the receipt of its last page. */
export interface Listing<Rows> {
  readonly rows: Rows;
  readonly response: CallResponse;
}

/** The users whose names sort after `after`. */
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

/** All present and former members. Begins with `member.list`, which every release supports. */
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

/** `readPage` returns `[rows, more]`. Each row begins with its name. */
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
