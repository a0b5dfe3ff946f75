/** Members that join and leave during all other faults: on request, given up half-way, lost for good, and coming back where they are not wanted. */
import type { Member } from '../../node/services/cluster/members.js';
import { type FaultContext, type FaultInjector, noCleanup, pickLeader } from './stage.js';
import { hasQuorumAfterLeave, hasQuorumInAllGroups } from './whereabouts.js';

/** With fewer members, any pause would stop the cluster, and the seed would prove nothing. */
const MEMBERS_MIN = 3;
/** A lost member is told to leave within this, ms: by then another one may have its part. */
const REMOVAL_DELAY_MS_MAX = 20_000;

export const MEMBERSHIP_FAULTS = {
  'a node joins': ({ cluster, config }) => {
    const joined = cluster.ids.length - config.ids.length;
    if (joined < config.newcomers) cluster.join(`n${cluster.ids.length + 1}`);
    return noCleanup;
  },

  'a member leaves': (context) => {
    requestLeave(context, pickFrom(context, activeMembers(context)));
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
    const id = pickFrom(context, members);
    const survives = (other: string) => other !== id && isReliable(context, other);
    // The shards of leaving members need others to go to.
    if (members.length < MEMBERS_MIN || !hasQuorumInAllGroups(cluster, survives)) return noCleanup;
    cluster.retire(id);
    after(dice.fraction() * REMOVAL_DELAY_MS_MAX, () => context.sendOperatorRequest('member.leave', [id]));
    return noCleanup;
  },

  'a removed node comes back': (context) => {
    const { cluster } = context;
    const id = pickFrom(
      context,
      cluster.ids.filter((other) => !cluster.isUp(other) && stateOf(context, other) === 'removed'),
    );
    if (id !== '') cluster.start(id);
    return noCleanup;
  },

  // A name belongs to the data that it was used with: a node without the votes and the log of that member must not take its place.
  'a node comes with the name of one that is lost': (context) => {
    const { cluster } = context;
    const id = pickFrom(
      context,
      cluster.ids.filter(
        (other) => cluster.isRetired(other) && !cluster.isUp(other) && stateOf(context, other) !== undefined,
      ),
    );
    if (id !== '') cluster.startImpostor(id);
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/** Tells a member to leave. It may join again later. Only one at a time, because a member that is still to be told counts as staying. */
function requestLeave(context: FaultContext, id: string): void {
  const others = activeMembers(context).filter((other) => other !== id);
  if (id === '' || others.length < MEMBERS_MIN || context.isOperatorBusy()) return;
  if (hasQuorumAfterLeave(context.cluster, id, (other) => isReliable(context, other)))
    context.sendOperatorRequest('member.leave', [id]);
}

/** False for a frail node, which may be under repair at any time, and for a lost one: no group may depend on them. */
function isReliable({ cluster, config }: FaultContext, id: string): boolean {
  return id !== config.corruptibleNode && !cluster.isRetired(id);
}

function activeMembers(context: FaultContext): string[] {
  const { cluster } = context;
  return cluster.ids.filter((id) => !cluster.isRetired(id) && stateOf(context, id) === 'member');
}

function stateOf({ cluster }: FaultContext, id: string): Member['state'] | undefined {
  return cluster.map?.member(id)?.state;
}

function pickFrom({ dice }: FaultContext, ids: readonly string[]): string {
  return ids[dice.below(Math.max(1, ids.length))] ?? '';
}
