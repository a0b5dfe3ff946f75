/** Condenses the result of `status` for display. If there are many Raft groups, only unusual ones are listed. */
import { isAddress, parseAddress } from '../../../../protocol/platform/address.js';
import { summarizeAvoidance } from '../../../health/avoided-members.js';
import type { GroupRow, NodeRow } from '../../../health/status-rows.js';
import { compareNames } from '../../../syntax/names.js';

const LISTED_GROUPS_MAX = 6;

type GroupSummaryRow = Pick<GroupRow, 'leader' | 'doing'>;

export interface StatusSummaryInput {
  readonly groups: readonly GroupSummaryRow[];
  readonly nodes?: readonly Pick<NodeRow, 'id' | 'address'>[];
}

/** The `status` result for display. With many Raft groups, `odd` lists only the leaderless or changing ones. */
export type StatusSummary<S> = Omit<S, 'groups'> & {
  readonly groups: string | readonly GroupSummaryRow[];
  readonly odd?: readonly GroupSummaryRow[];
  /** The nodes on each machine, if there are several machines: `10.0.0.11 n1, 10.0.0.12 n2 n4`. */
  readonly machines?: string;
};

export function summarizeStatus<S extends StatusSummaryInput>(result: S): StatusSummary<S> {
  const machines = formatMachines(result.nodes ?? []);
  return { ...summarizeGroups(result), ...(machines === '' ? {} : { machines }) };
}

/** Lists the nodes by host, to show which ones fail together. Returns '' if there is only one host. */
function formatMachines(nodes: readonly Pick<NodeRow, 'id' | 'address'>[]): string {
  const machines = new Map<string, string[]>();
  for (const { id, address } of nodes) {
    if (!isAddress(address)) continue;
    const { host } = parseAddress(address);
    machines.set(host, [...(machines.get(host) ?? []), id]);
  }
  if (machines.size < 2) return '';
  return [...machines].map(([host, ids]) => [host, ...ids].join(' ')).join(', ');
}

function summarizeGroups<S extends StatusSummaryInput>(result: S): StatusSummary<S> {
  const { groups } = result;
  if (groups.length <= LISTED_GROUPS_MAX) return result;
  const leaders = new Map<string, number>();
  for (const { leader } of groups) if (leader !== null) leaders.set(leader, (leaders.get(leader) ?? 0) + 1);
  if (leaders.size === 0) return { ...result, groups: `${groups.length}, none has a leader` };
  const leaderCounts = [...leaders].sort(([a], [b]) => compareNames(a, b)).map(([id, count]) => `${id} ${count}`);
  const odd = groups.filter(({ leader, doing }) => leader === null || doing !== null);
  return {
    ...result,
    groups: `${groups.length}, led by ${leaderCounts.join(', ')}`,
    ...(odd.length > 0 ? { odd } : {}),
  };
}

export function omitEmptyZones<R extends { readonly zone: string | null }>(
  rows: readonly R[],
): readonly Omit<R, 'zone'>[] {
  return rows.some(({ zone }) => typeof zone === 'string') ? rows : rows.map(({ zone: _, ...rest }) => rest);
}

/** Words the column `avoided`, or omits it if it is empty. Recordings up to release 0.8.0 lack that field. */
export function formatAvoidedColumn<R extends Partial<Pick<NodeRow, 'avoided'>>>(rows: readonly R[]) {
  const isNeeded = rows.some(({ avoided }) => avoided);
  return rows.map(({ avoided, ...rest }) => ({
    ...rest,
    ...(isNeeded && { avoided: avoided ? summarizeAvoidance(avoided) : null }),
  }));
}
