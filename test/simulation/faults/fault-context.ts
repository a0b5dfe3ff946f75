/** The context that every fault receives, and helpers for choosing nodes and blocking links. */
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { Dice, SeedConfig } from '../seeds/seed-config.js';

/** The cluster, seed configuration and services that a fault uses. */
export interface FaultContext {
  readonly cluster: SimulatedCluster;
  readonly config: SeedConfig;
  readonly dice: Dice;
  /** Returns the names of the clients that are alive. */
  readonly clients: () => readonly string[];
  /** Returns the number of times that a fault has started or ended so far. */
  readonly faultEventCount: () => number;
  /** Runs a task after `ms`, unless the fault phase has ended by then. */
  readonly after: (ms: number, task: () => void) => void;
  /** Sends an administrative command from the simulated operator's client. The cluster can reject the command. */
  readonly sendOperatorRequest: <N extends OperationName>(name: N, argument: ArgumentOf<N>) => void;
  /** Returns true while a request of the operator is in flight. */
  readonly isOperatorBusy: () => boolean;
}

/** Starts a fault, and returns the function that ends it. */
export type FaultInjector = (context: FaultContext) => () => void;

/** The one-way links from one process to several others. */
export type DirectedLinks = readonly [from: string, to: readonly string[]];

/** The cleanup function for a fault that cannot be undone, or that ends automatically. */
export const noCleanup = () => {};

export function pickNode({ cluster, dice }: FaultContext): string {
  return cluster.ids[dice.below(cluster.ids.length)] ?? '';
}

/** Returns two different random nodes. */
export function pickNodePair(context: FaultContext): [string, string] {
  const a = pickNode(context);
  const others = context.cluster.ids.filter((id) => id !== a);
  return [a, others[context.dice.below(Math.max(1, others.length))] ?? ''];
}

/** Returns a random Raft group and its leader. The leader is '' if the group has none. */
export function pickLeader({ cluster, dice }: FaultContext): [leader: string, group: string] {
  const [c, ...shards] = cluster.groups;
  const group = dice.pick([c, ...shards, ...shards]);
  const [first = '', ...more] = cluster.leaders(group);
  return [dice.pick([first, ...more]), group];
}

/**
 * Returns a random node and its cache's backup replica, preferring a node with unflushed writes. Both are '' if no
 * cache has a backup replica.
 */
export function pickCacheOwner({ cluster, dice }: FaultContext): [owner: string, backup: string] {
  const cacheOf = (id: string) => cluster.machine(id).node?.cache;
  const owners = cluster.ids.filter((id) => (cacheOf(id)?.backupNode ?? '') !== '');
  const dirty = owners.filter((id) => (cacheOf(id)?.state.modified ?? 0) > 0);
  const candidates = dirty.length > 0 ? dirty : owners;
  const owner = candidates[dice.below(Math.max(1, candidates.length))];
  return owner === undefined ? ['', ''] : [owner, cacheOf(owner)?.backupNode ?? ''];
}

/** Returns the links in both directions between one process and several others. */
export function linksBetween(id: string, others: readonly string[]): DirectedLinks[] {
  return [[id, others], ...linksTo(others, id)];
}

export function linksTo(sources: readonly string[], to: string): DirectedLinks[] {
  return sources.map((from) => [from, [to]]);
}

/** Blocks the given links, and returns a function that unblocks them. */
export function blockLinks({ network }: SimulatedCluster, links: readonly DirectedLinks[]): () => void {
  const forEachLink = (action: (from: string, to: string) => void) => {
    for (const [from, to] of links) for (const target of to) action(from, target);
  };
  forEachLink((from, to) => network.block(from, to));
  return () => forEachLink((from, to) => network.unblock(from, to));
}
