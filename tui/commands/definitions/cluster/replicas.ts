/** The `replicas` command, which shows and changes the replication factor. */
import { ConcordError } from '../../../../protocol/errors.js';
import { clusterMapOf, isUp, stayingMembers } from '../../../../protocol/schema/cluster-reports.js';
import { computeTolerance, type FailureTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import { REPLICAS_MAX } from '../../../../protocol/schema/primitives/replication.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { fetchClusterStatus } from '../../../health/cluster-status.js';
import { countPlacedShards } from '../../../health/status-rows.js';
import { advice, DEFAULT_PLACE, suggest, type Text } from '../../../syntax/advice.js';
import { formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';
import { formatToleranceLines, type ZonedNode } from './tolerance-text.js';

interface ReplicasResult {
  readonly replicas: number;
  /** The replication factor before the change, or null if the command changed nothing. */
  readonly previous: number | null;
  readonly shards: number;
  /** Number of shards that have their target replicas, are spread over the zones, and are not moving. */
  readonly placed: number;
  /** The members that are not leaving the cluster. */
  readonly nodes: readonly (ZonedNode & { readonly up: boolean })[];
  readonly tolerance: FailureTolerance;
}

export const REPLICAS_COMMANDS = {
  replicas: defineCommand({
    section: 'cluster',
    synonyms: ['replication'],
    arguments: [
      {
        name: 'n',
        kind: 'count',
        max: REPLICAS_MAX,
        help: `the new replication factor, 1 to ${REPLICAS_MAX} (default: only show the current factor)`,
        optional: true,
        effect: 'changes',
      },
    ],
    effect: 'reads',
    returns: '{replicas, previous, shards, placed, nodes, tolerance}',
    help: 'show or change the replication factor',
    details:
      'With 3 replicas the cluster survives one node failure, and with 5 it survives two. If there are fewer nodes than replicas, each shard is on every node and gains replicas as nodes join. A change returns immediately, and the shards move in the background.\n`placed`: the shards that have their final replicas. The change is complete when `placed` equals `shards`.\n`tolerance`: the failures that the cluster survives, as described for `status`.',
    examples: ['replicas', 'replicas 5'],
    format: {
      description: 'the factor, the progress of a change, and the failures that the cluster survives',
      text: formatReplicas,
    },
    async run({ arguments: { n } }, call) {
      const previous = n === undefined ? null : await setReplicas(n, call);
      const status = await fetchClusterStatus(call);
      const map = clusterMapOf(status);
      const replicas = n ?? map.replicas;
      if (replicas === null) throw new ConcordError('UNREACHABLE', 'no node reports the replication factor');
      const up = status.members.filter(isUp).map(({ id }) => id);
      const nodes = stayingMembers(status).map((id) => ({ id, zone: map.zoneOf(id) || null, up: up.includes(id) }));
      const result: ReplicasResult = {
        replicas,
        previous,
        shards: status.groups.length - 1,
        placed: countPlacedShards(status, replicas),
        nodes,
        tolerance: { ...computeTolerance(status), replicas },
      };
      return { result, ...(n === undefined ? {} : { notes: getReplicaCountWarnings(n) }) };
    },
    screenResult: (result) => ({ text: formatReplicas(result) }),
  }),
} as const;

/** Sets the replication factor, and returns the previous one. */
async function setReplicas(replicas: number, call: CommandCall): Promise<number> {
  const cluster = await call.cluster();
  return Number((await cluster.command('shard.replicas', [replicas], call.callOptions(undefined))).value);
}

function getReplicaCountWarnings(replicas: number): Text[] {
  if (replicas === 1)
    return [advice`with 1 replica, the loss of any node loses data; ${suggest('replicas 3')} undoes this`];
  if (replicas % 2 === 1) return [];
  return [`${replicas} replicas survive no more failures than ${replicas - 1}: prefer an odd number`];
}

function formatReplicas(
  { replicas, previous, shards, placed, nodes, tolerance }: ReplicasResult,
  place = DEFAULT_PLACE,
): string {
  const change = previous === null || previous === replicas ? '' : ` (was ${previous})`;
  const target = Math.min(replicas, nodes.length);
  const progress = `${placed} of ${pluralize(shards, 'shard')} in place, on ${pluralize(target, 'node')} each`;
  const down = nodes.filter(({ up }) => !up).map(({ id }) => id);
  const blocked =
    placed < shards && down.length > 0
      ? [`some shards may not move until the nodes that are down return: ${formatList(down)}`]
      : [];
  const outlook =
    placed < shards
      ? advice`; the other shards move in the background: watch the progress with ${suggest('replicas')} or ${suggest('groups')}`
      : target < replicas
        ? '; shards get more replicas as nodes join'
        : '';
  // Hide the failure tolerance while shards are losing replicas, because it is about to decrease.
  const isShrinking = 2 * tolerance.node_failures + 1 > target;
  return [
    `replication factor ${replicas}${change}`,
    `${progress}${place.render(outlook)}`,
    ...blocked,
    ...(isShrinking ? [] : formatToleranceLines(tolerance, nodes, place)),
  ].join('\n');
}
