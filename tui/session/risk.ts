/** What a further failure would stop, in few words however many groups there are. */
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { compareNames, formatNames } from '../names.js';

/** A group, and the voters of whom each alone would stop it by failing. */
export interface FragileGroup {
  readonly id: string;
  readonly critical: readonly string[];
}

/** Nodes whose failure would stop the same. */
interface FailureRisk {
  readonly nodes: string[];
  readonly groups: readonly string[];
}

/** So many groups are told by what they are for. */
const NAMED_GROUPS_MAX = 4;
/** Losses counted besides the worst; of more only how many groups the next one stops. */
const OTHER_RISKS_MAX = 3;

/**
 * `one more failure stops all 33 groups`, where that holds whoever of `alive` fails; else whose failure stops what: `losing any of n1 n2 stops
 * queues (s0 s3)`, or with many groups `losing n1 stops 14 groups (s5 s10 and 12 more), n2 stops 12, n4 stops 7`. `total`: so many groups there are.
 * `brief`: in as few words as will do. '' when no failure stops anything.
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
    .slice(0, OTHER_RISKS_MAX)
    .map(({ nodes, groups }) => `${formatAnyOf(nodes)} stops ${groups.length}`);
  const next = others[OTHER_RISKS_MAX];
  const rest = next === undefined ? [] : [`others stop up to ${next.groups.length}`];
  const names = brief ? '' : ` (${formatNames(worst.groups)})`;
  return [`losing ${formatAnyOf(worst.nodes)} stops ${worst.groups.length} groups${names}`, ...counted, ...rest].join(
    ', ',
  );
}

/** Groups of `total` that there are: `locks (c), queues (s0)`, `14 groups (c s5 and 12 more)`, `all 33 groups`. */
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

/** The worst first. */
function rankRisks(fragile: readonly FragileGroup[]): FailureRisk[] {
  const groupsByNode = new Map<string, string[]>();
  for (const { id, critical } of fragile)
    for (const node of critical) groupsByNode.set(node, [...(groupsByNode.get(node) ?? []), id]);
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
