/**
 * Membership faults: nodes join, leave, are permanently lost, restart after their removal, or reuse a lost member's
 * name.
 */
import type { ClusterMember } from '../../../node/services/cluster/members.js';
import { hasQuorumAfterLeave, hasQuorumInAllGroups } from '../checkers/placement-checks.js';
import { type FaultContext, type FaultInjector, noCleanup, pickLeader } from './fault-context.js';

/**
 * Minimum number of members that must remain. With fewer, any pause would stop the cluster and make the seed
 * inconclusive.
 */
const MEMBERS_MIN = 3;
/** Maximum delay before the operator removes a lost member, in ms. Its replicas may already have been moved by then. */
const REMOVAL_DELAY_MS_MAX = 20_000;

export const MEMBERSHIP_FAULTS = {
  'a node joins': ({ cluster, config }) => {
    const joined = cluster.ids.length - config.nodeIds.length;
    if (joined < config.newcomers) cluster.join(`n${cluster.ids.length + 1}`);
    return noCleanup;
  },

  'a member leaves': (context) => {
    requestLeave(context, pickNodeFrom(context, activeMembers(context)));
    return noCleanup;
  },

  'a leader leaves': (context) => {
    const [leader] = pickLeader(context);
    requestLeave(context, leader);
    return noCleanup;
  },

  'a member is lost for good': (context) => {
    const { cluster, dice, after } = context;
    const members = activeMembers(context);
    const id = pickNodeFrom(context, members);
    const survives = (other: string) => other !== id && isReliable(context, other);
    // A member whose removal is in flight still counts as staying, so the check below would overestimate the survivors.
    if (context.isOperatorBusy()) return noCleanup;
    // The remaining members must be able to take over the shards of the members that leave.
    if (members.length < MEMBERS_MIN || !hasQuorumInAllGroups(cluster, survives)) return noCleanup;
    cluster.retire(id);
    after(dice.fraction() * REMOVAL_DELAY_MS_MAX, () => context.sendOperatorRequest('member.leave', [id]));
    return noCleanup;
  },

  'a removed node comes back': (context) => {
    const { cluster } = context;
    const id = pickNodeFrom(
      context,
      cluster.ids.filter((other) => !cluster.isUp(other) && memberStateOf(context, other) === 'removed'),
    );
    if (id !== '') cluster.start(id);
    return noCleanup;
  },

  // A member's name is bound to its data. A node without that member's votes and log must not replace it.
  'a node comes with the name of one that is lost': (context) => {
    const { cluster } = context;
    const id = pickNodeFrom(
      context,
      cluster.ids.filter(
        (other) => cluster.isRetired(other) && !cluster.isUp(other) && memberStateOf(context, other) !== undefined,
      ),
    );
    if (id !== '') cluster.startImpostor(id);
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/**
 * Asks the operator to remove a member, if the cluster can survive that. Only one request can be in flight, because a
 * member counts as staying until its removal is applied.
 */
function requestLeave(context: FaultContext, id: string): void {
  const others = activeMembers(context).filter((other) => other !== id);
  if (id === '' || others.length < MEMBERS_MIN || context.isOperatorBusy()) return;
  if (hasQuorumAfterLeave(context.cluster, id, (other) => isReliable(context, other)))
    context.sendOperatorRequest('member.leave', [id]);
}

/**
 * False for a lost node and for the corruptible node, which can be under repair at any time. No quorum may depend on
 * them.
 */
function isReliable({ cluster, config }: FaultContext, id: string): boolean {
  return id !== config.corruptibleNode && !cluster.isRetired(id);
}

function activeMembers(context: FaultContext): string[] {
  const { cluster } = context;
  return cluster.ids.filter((id) => !cluster.isRetired(id) && memberStateOf(context, id) === 'member');
}

function memberStateOf({ cluster }: FaultContext, id: string): ClusterMember['state'] | undefined {
  return cluster.map?.member(id)?.state;
}

function pickNodeFrom({ dice }: FaultContext, ids: readonly string[]): string {
  return ids[dice.below(Math.max(1, ids.length))] ?? '';
}
