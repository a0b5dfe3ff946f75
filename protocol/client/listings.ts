/** Reads the complete lists of users and members page by page, also from nodes of release 0.2.0. */
import { ConcordError, isUnknownCommand } from '../errors.js';
import { LIMITS } from '../limits.js';
import type { ResultOf } from '../operations.js';
import { USERS } from '../services/users.js';
import type { CallOptions, CallResponse, Cluster } from './types.js';

/** This many users with the most and longest rights fit a response. Release 0.2.0 crashes if a response does not fit. */
const OLD_USER_ROWS = 16;

type Reader = Pick<Cluster, 'read'>;

/** All rows of a list, and the receipt of its last page. */
export interface Listing<Rows> {
  readonly rows: Rows;
  readonly receipt: CallResponse;
}

/** The users whose names sort after `after`. */
export function listUsers(cluster: Reader, after = '', options?: CallOptions): Promise<Listing<ResultOf<'user.list'>>> {
  return readPages<ResultOf<'user.list'>[number]>(after, async (last) => {
    try {
      return await cluster.read('user.page', [last, USERS.limits.user_rows_max.value], options);
    } catch (error) {
      if (!isUnknownCommand(error)) throw error;
      const receipt = await cluster.read('user.list', [last, OLD_USER_ROWS], options);
      return { ...receipt, value: [receipt.value, (receipt.value as unknown[]).length === OLD_USER_ROWS] };
    }
  });
}

/** All present and former members. Begins with `member.list`, which every release supports. */
export async function listMembers(cluster: Reader, options?: CallOptions): Promise<Listing<ResultOf<'member.list'>>> {
  try {
    const receipt = await cluster.read('member.list', [], options);
    return { rows: receipt.value as ResultOf<'member.list'>, receipt };
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code !== 'TOO_BIG') throw error;
    return await readPages('', (last) => cluster.read('member.page', [last, LIMITS.member_names_max], options));
  }
}

/** `readPage` returns `[rows, more]`. Each row begins with its name. */
async function readPages<Row extends readonly [string, ...unknown[]]>(
  after: string,
  readPage: (after: string) => Promise<CallResponse>,
): Promise<Listing<Row[]>> {
  const rows: Row[] = [];
  for (;;) {
    const [last = after] = rows.at(-1) ?? [];
    const receipt = await readPage(last);
    const [page, hasMore] = receipt.value as [Row[], boolean];
    rows.push(...page);
    if (!hasMore) return { rows, receipt };
  }
}
