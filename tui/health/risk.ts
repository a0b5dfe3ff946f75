/** Describes which Raft groups one more node failure would stop, briefly for any number of groups. */
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { compareNames, formatNames } from '../syntax/names.js';

/** A Raft group, and the voters whose individual failure would stop it. */
export interface FragileGroup {
  readonly id: string;
  readonly criticalVoters: readonly string[];
}

interface FailureRisk {
  readonly nodes: string[];
  readonly groups: readonly string[];
}

/** Up to this many Raft groups are described by their purpose, such as `locks (c)`. */
const NAMED_GROUPS_MAX = 4;
/** Maximum number of failure scenarios that are listed after the worst one. The rest are summarized. */
const SECONDARY_RISKS_MAX = 3;

/**
 * Returns `one more failure stops all 33 groups` if that holds for every `alive` node. Otherwise names the nodes:
 * `losing any of n1 n2 stops queues (s0 s3)`, or `losing n1 stops 14 groups (s5 s10 and 12 more), n2 stops 12`. Returns
 * '' if no failure stops anything. `total` is the number of Raft groups, and `brief` shortens the text.
 */
export function describeRisk(
  fragile: readonly FragileGroup[],
  alive: readonly string[],
  total: number,
  brief = false,
): string {
  const risks = rankRisks(fragile);
  const [worst, ...others] = risks;
  if (worst === undefined) return '';
  if (others.length === 0 && alive.every((id) => worst.nodes.includes(id)))
    return `one more failure stops ${describeGroups(worst.groups, total, brief)}`;
  if (risks.reduce((sum, { groups }) => sum + groups.length, 0) <= NAMED_GROUPS_MAX)
    return risks
      .map(({ nodes, groups }) => `losing ${formatAnyOf(nodes)} stops ${describeGroups(groups, total, brief)}`)
      .join('; ');
  const counted = others
    .slice(0, SECONDARY_RISKS_MAX)
    .map(({ nodes, groups }) => `${formatAnyOf(nodes)} stops ${groups.length}`);
  const next = others[SECONDARY_RISKS_MAX];
  const rest = next === undefined ? [] : [`others stop up to ${next.groups.length}`];
  const names = brief ? '' : ` (${formatNames(worst.groups)})`;
  return [`losing ${formatAnyOf(worst.nodes)} stops ${worst.groups.length} groups${names}`, ...counted, ...rest].join(
    ', ',
  );
}

/** Describes some of `total` Raft groups: `locks (c), queues (s0)`, `14 groups (c s5 and 12 more)`, `all 33 groups`. */
export function describeGroups(ids: readonly string[], total: number, brief = false): string {
  if (ids.length > NAMED_GROUPS_MAX) {
    if (ids.length === total) return `all ${total} groups`;
    return brief ? `${ids.length} groups` : `${ids.length} groups (${formatNames(ids)})`;
  }
  if (brief) return `${ids.length === 1 ? 'group' : 'groups'} ${ids.join(' ')}`;
  const shards = ids.filter((id) => id !== COORDINATION_GROUP);
  const coordination = shards.length < ids.length ? [`locks (${COORDINATION_GROUP})`] : [];
  return [...coordination, ...(shards.length > 0 ? [`queues (${formatNames(shards)})`] : [])].join(', ');
}

function rankRisks(fragile: readonly FragileGroup[]): FailureRisk[] {
  const groupsByNode = new Map<string, string[]>();
  for (const { id, criticalVoters } of fragile)
    for (const node of criticalVoters) groupsByNode.set(node, [...(groupsByNode.get(node) ?? []), id]);
  const risks = new Map<string, FailureRisk>();
  for (const [node, groups] of [...groupsByNode].sort(([a], [b]) => compareNames(a, b))) {
    const existing = risks.get(groups.join());
    if (existing === undefined) risks.set(groups.join(), { nodes: [node], groups });
    else existing.nodes.push(node);
  }
  return [...risks.values()].sort((a, b) => b.groups.length - a.groups.length);
}

function formatAnyOf(nodes: readonly string[]): string {
  return nodes.length === 1 ? nodes.join() : `any of ${formatNames(nodes)}`;
}
