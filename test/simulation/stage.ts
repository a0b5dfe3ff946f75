/** What faults work on, and small helpers for them. */
import type { ArgumentOf, OperationName } from '../../protocol/operations.js';
import type { SimulatedCluster } from './cluster.js';
import type { Dice, SeedConfig } from './swarm.js';

/** What faults work on. */
export interface FaultContext {
  readonly cluster: SimulatedCluster;
  readonly config: SeedConfig;
  readonly dice: Dice;
  /** Names of the clients. */
  readonly clients: () => readonly string[];
  /** How many faults have begun or ended so far. */
  readonly faultEvents: () => number;
  /** Runs a task later, if faults still go on then. */
  readonly after: (ms: number, task: () => void) => void;
  /** The operator makes a request, which may be refused. */
  readonly sendOperatorRequest: <N extends OperationName>(name: N, argument: ArgumentOf<N>) => void;
  /** True while the operator waits for an answer. */
  readonly isOperatorBusy: () => boolean;
}

/** Begins a fault; the returned function ends it. */
export type FaultInjector = (context: FaultContext) => () => void;

/** A direction: from one node to others. */
export type DirectedLinks = readonly [from: string, to: readonly string[]];

/** For a fault that cannot be ended, or that ends by itself. */
export const noCleanup = () => {};

/** A random node. */
export function pickNode({ cluster, dice }: FaultContext): string {
  return cluster.ids[dice.below(cluster.ids.length)] ?? '';
}

/** Two random nodes. */
export function pickNodePair(context: FaultContext): [string, string] {
  const a = pickNode(context);
  const others = context.cluster.ids.filter((id) => id !== a);
  return [a, others[context.dice.below(Math.max(1, others.length))] ?? ''];
}

/** A random leader and its group; the leader is '' when there is none. */
export function pickLeader({ cluster, dice }: FaultContext): [leader: string, group: string] {
  const [c, ...shards] = cluster.groups;
  const group = dice.pick([c, ...shards, ...shards]);
  const [first = '', ...more] = cluster.leaders(group);
  return [dice.pick([first, ...more]), group];
}

/** A node with values that no row has yet, if there is one, and the node that keeps these; otherwise '' and ''. */
export function pickCacheOwner({ cluster, dice }: FaultContext): [owner: string, backup: string] {
  const cacheOf = (id: string) => cluster.machine(id).node?.cache;
  const owners = cluster.ids.filter((id) => (cacheOf(id)?.backupNode ?? '') !== '');
  const dirty = owners.filter((id) => (cacheOf(id)?.state.modified ?? 0) > 0);
  const candidates = dirty.length > 0 ? dirty : owners;
  const owner = candidates[dice.below(Math.max(1, candidates.length))];
  return owner === undefined ? ['', ''] : [owner, cacheOf(owner)?.backupNode ?? ''];
}

/** Both directions between one node and others. */
export function linksBetween(id: string, others: readonly string[]): DirectedLinks[] {
  return [[id, others], ...linksTo(others, id)];
}

export function linksTo(sources: readonly string[], to: string): DirectedLinks[] {
  return sources.map((from) => [from, [to]]);
}

/** Blocks these directions. The returned function ends that. */
export function blockLinks({ network }: SimulatedCluster, links: readonly DirectedLinks[]): () => void {
  const forEachLink = (action: (from: string, to: string) => void) => {
    for (const [from, to] of links) for (const target of to) action(from, target);
  };
  forEachLink((from, to) => network.block(from, to));
  return () => forEachLink((from, to) => network.unblock(from, to));
}
