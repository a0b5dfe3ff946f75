/** Lists the sessions of a cluster, with as many questions as that takes. */
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { SESSION_SERVICE } from '../../protocol/services/sessions.js';
import { type CommandCall, type CommandOutcome, outcomeOf } from './call.js';

/**
 * The names of clients by their sessions; empty for a user who may not list sessions. They are shown beside responses of
 * other groups, so the node that the command names is not asked.
 */
export async function fetchClientNames(call: CommandCall): Promise<ReadonlyMap<number, string>> {
  try {
    const { result } = await listSessions(call, undefined);
    return new Map(result.map(({ id, client }) => [Number(id), String(client)]));
  } catch (error) {
    if (error instanceof ConcordError && error.code === 'FORBIDDEN') return new Map();
    throw error;
  }
}

const COLUMNS = ['id', 'client', 'user', 'address', 'node', 'ttl', 'age', 'locks', 'inflight'] as const;

/** A session, by columns. null: the cluster does not say. */
export type SessionRow = Readonly<Record<(typeof COLUMNS)[number], unknown>>;

type RawSessionRow = Readonly<Record<string, unknown>>;

function idOf(row: RawSessionRow | undefined): number {
  return Number(row?.['id'] ?? 0);
}

/** All sessions. Only the leader of their group knows them; with `node` the answer has to come from that node. */
export async function listSessions(call: CommandCall, node: string | undefined): Promise<CommandOutcome<SessionRow[]>> {
  const cluster = await call.cluster();
  // The client finds that leader, whatever node the terminal talks to.
  const fetchPage = (after: number) => cluster.admin('sessions', { after }, call.callOptions(node));
  let receipt = await fetchPage(0);
  let page = receipt.value as RawSessionRow[];
  const rawRows = [...page];
  while (page.length === SESSION_SERVICE.limits.session_rows_max.value) {
    const lastId = idOf(rawRows.at(-1));
    receipt = await fetchPage(lastId);
    // A node of an earlier version ignores `after` and repeats its first rows: it has no others.
    page = (receipt.value as RawSessionRow[]).filter((row) => idOf(row) > lastId);
    rawRows.push(...page);
  }
  const rows = rawRows.map((row) => Object.fromEntries(COLUMNS.map((name) => [name, row[name] ?? null])) as SessionRow);
  return { ...outcomeOf(receipt, rows), group: COORDINATION_GROUP };
}
