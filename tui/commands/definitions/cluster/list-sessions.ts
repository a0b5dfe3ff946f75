/** Lists the sessions of a cluster, page by page. */

import { ConcordError } from '../../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { LEASE_CLIENT_NAME, LEASE_SESSION } from '../../../../protocol/schema/services/locks.js';
import { SESSION_SERVICE } from '../../../../protocol/schema/services/sessions.js';
import { type CommandCall, type CommandOutcome, outcomeOf } from '../../../connection/command-call.js';

/** Client names by session ID; empty without permission. Ignores @node, which is meant for another Raft group. */
export async function fetchClientNames(call: CommandCall): Promise<ReadonlyMap<number, string>> {
  const names = new Map([[LEASE_SESSION, LEASE_CLIENT_NAME]]);
  try {
    const { result } = await listSessions(call, undefined);
    for (const { id, client } of result) names.set(Number(id), String(client));
  } catch (error) {
    if (!(error instanceof ConcordError && error.code === 'FORBIDDEN')) throw error;
  }
  return names;
}

const SESSION_COLUMNS = [
  'id',
  'client',
  'user',
  'address',
  'node',
  'ttl',
  'age',
  'locks',
  'inflight',
  'host',
  'pid',
  'secret',
] as const;

/** One row of the `sessions` table. A column is null if the cluster does not report it. */
export type SessionTableRow = Readonly<Record<(typeof SESSION_COLUMNS)[number], unknown>>;

type RawSessionRow = Readonly<Record<string, unknown>>;

function idOf(row: RawSessionRow | undefined): number {
  return Number(row?.['id'] ?? 0);
}

/** Only the leader of `c` knows the sessions. If `node` is given, the response must come from that node. */
export async function listSessions(
  call: CommandCall,
  node: string | undefined,
): Promise<CommandOutcome<SessionTableRow[]>> {
  const cluster = await call.cluster();
  // The client library finds the leader, regardless of the node selected by `use`.
  const fetchPage = (after: number) => cluster.admin('sessions', { after }, call.callOptions(node));
  let receipt = await fetchPage(0);
  let page = receipt.value as RawSessionRow[];
  const rawRows = [...page];
  while (page.length === SESSION_SERVICE.limits.session_rows_max.value) {
    receipt = await fetchPage(idOf(rawRows.at(-1)));
    page = receipt.value as RawSessionRow[];
    rawRows.push(...page);
  }
  const rows = rawRows.map(
    (row) => Object.fromEntries(SESSION_COLUMNS.map((name) => [name, row[name] ?? null])) as SessionTableRow,
  );
  return { ...outcomeOf(receipt, rows), group: COORDINATION_GROUP };
}
