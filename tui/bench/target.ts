/** The cluster that a bench is about: one made for it, or the one that its user names. */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { NodeState } from '../../protocol/node-state.js';
import { shardsPerLeaderMax } from '../../protocol/shards.js';
import type { FaultsTaken, Keeper } from '../cluster/types.js';
import { pollUntil } from '../control-flow.js';
import type { GlobalOptions } from '../options.js';
import { terminalOf } from '../plain/line-mode.js';
import { statusOf } from '../session/first-start.js';
import { isLocal } from './proc.js';

/** How long the nodes of a cluster of its own may take to agree, and those of another to answer as far as they run, ms. */
const SETTLE_MS_MAX = 30_000;
const ANSWER_MS_MAX = 2000;
const LOOK_MS = 20;

/** A cluster, and a client of it that puts no load on it. */
export interface Target {
  readonly cluster: Cluster;
  /** Of the nodes that were made for this bench and go with it; null for somebody else's. */
  readonly keeper: Keeper | null;
  /** Addresses of the nodes that can be reached. */
  readonly nodes: readonly string[];
  /** Shown to them, where they ask for one. */
  readonly secret: string | undefined;
  /** Processes of the nodes on this machine, by node. */
  readonly pids: ReadonlyMap<string, number>;
  leave(): Promise<void>;
}

/** Makes a cluster, whose nodes take these faults, or connects to that of --connect. @throws ConcordError */
export async function openTarget(options: GlobalOptions, faults: FaultsTaken): Promise<Target> {
  const temp = options.connect.length === 0;
  const terminal = terminalOf({ ...options, temp, follow: true }, faults);
  try {
    const cluster = await terminal.context.cluster();
    const keeper = await terminal.context.keeper();
    if (keeper === null) await allThere(cluster);
    else await settled(cluster, keeper.nodes.length);
    return {
      cluster,
      keeper,
      ...(keeper === null ? await reachable(cluster) : kept(keeper)),
      secret: terminal.world.env.network.identity?.trust?.secrets?.map(({ text }) => text).join(' '),
      leave: () => terminal.leave(),
    };
  } catch (error) {
    await terminal.leave();
    throw error;
  }
}

/** All nodes of a cluster made for the bench, also one whose connection is lost at the moment: the machine may be busy. */
function kept({ nodes }: Pick<Keeper, 'nodes'>): Pick<Target, 'nodes' | 'pids'> {
  return {
    nodes: nodes.map(({ address }) => address),
    pids: new Map(nodes.flatMap(({ id, pid }) => (pid === null ? [] : [[id, pid]]))),
  };
}

async function reachable(cluster: Cluster): Promise<Pick<Target, 'nodes' | 'pids'>> {
  const there = cluster.members.filter((member) => member.connected);
  const states = await Promise.all(there.map(({ id }) => statusOf(cluster, id)));
  const local = states.filter((state) => state !== null && isLocal(state)) as NodeState[];
  return {
    nodes: there.map(({ address }) => address),
    pids: new Map(local.map(({ node, pid }) => [node, pid])),
  };
}

/**
 * Waits until so many nodes are there, agree on leaders, are brought up to date, and each leads its share of the shards: what is left of
 * that would go on under load. @throws ConcordError START_FAILED
 */
export async function settled(cluster: Cluster, count: number): Promise<void> {
  const isSettled = async () => {
    const there = cluster.members.filter((member) => member.connected);
    const states = await Promise.all(there.map(({ id }) => statusOf(cluster, id)));
    const agree = [COORDINATION_GROUP, cluster.groupOf()].every((group) => agreed(states, group));
    return states.length === count && agree && spread(states);
  };
  if (await pollUntil(isSettled, SETTLE_MS_MAX, LOOK_MS)) return;
  const message = `the ${count} nodes did not form a stable cluster within ${SETTLE_MS_MAX / 1000} s`;
  throw new ConcordError('START_FAILED', message);
}

/** True when all answer, and those that take part in the group have the same leader in the same term, and have applied the same. */
export function agreed(states: readonly (Pick<NodeState, 'groups'> | null)[], group: string): boolean {
  if (states.includes(null)) return false;
  const views = states.map((state) => state?.groups[group]).filter((view) => view !== undefined);
  const [first] = views;
  return (
    first !== undefined &&
    first.leader !== '' &&
    views.every(
      (view) =>
        view.leader === first.leader &&
        view.term === first.term &&
        view.applied === first.last &&
        view.last === first.last,
    )
  );
}

/** True when leaders are handed over no more. */
function spread(states: readonly (NodeState | null)[]): boolean {
  const shardsOf = (state: NodeState | null) =>
    Object.entries(state?.groups ?? {}).filter(([group]) => group !== COORDINATION_GROUP);
  return states.every((state) => {
    const shards = shardsOf(state);
    return (
      shards.filter(([, { role }]) => role === 'leader').length <= shardsPerLeaderMax(shards.length, states.length)
    );
  });
}

/** Some nodes of somebody else's cluster may be down: it is measured as it is. */
async function allThere(cluster: Cluster): Promise<void> {
  const isThere = () =>
    cluster.members.every((member) => member.connected) && cluster.leaderOf(cluster.groupOf()) !== '';
  await pollUntil(isThere, ANSWER_MS_MAX, LOOK_MS);
}
