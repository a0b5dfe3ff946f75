/** What faults work on, and small helpers for them. */
import type { ArgumentOf, OperationName } from '../../protocol/operations.js';
import type { SimulatedCluster } from './cluster.js';
import type { Dice, Swarm } from './swarm.js';

/** What faults work on. */
export interface Stage {
  readonly cluster: SimulatedCluster;
  readonly swarm: Swarm;
  readonly dice: Dice;
  /** Names of the clients. */
  readonly clients: () => readonly string[];
  /** How many faults have begun or ended so far. */
  readonly deeds: () => number;
  /** Runs a task later, if faults still go on then. */
  readonly after: (ms: number, task: () => void) => void;
  /** The operator makes a request, which may be refused. */
  readonly ask: <N extends OperationName>(name: N, argument: ArgumentOf<N>) => void;
  /** True while the operator waits for an answer. */
  readonly isAsked: () => boolean;
}

/** Begins a fault; the returned function ends it. */
export type Mischief = (stage: Stage) => () => void;

/** A direction: from one node to others. */
export type Way = readonly [from: string, to: readonly string[]];

/** For a fault that cannot be ended, or that ends by itself. */
export const nothing = () => {};

/** A random node. */
export function node({ cluster, dice }: Stage): string {
  return cluster.ids[dice.below(cluster.ids.length)] ?? '';
}

/** Two random nodes. */
export function pair(stage: Stage): [string, string] {
  const a = node(stage);
  const others = stage.cluster.ids.filter((id) => id !== a);
  return [a, others[stage.dice.below(Math.max(1, others.length))] ?? ''];
}

/** A random leader and its group; the leader is '' when there is none. */
export function someLeader({ cluster, dice }: Stage): [leader: string, group: string] {
  const [c, ...shards] = cluster.groups;
  const group = dice.one([c, ...shards, ...shards]);
  const [first = '', ...more] = cluster.leaders(group);
  return [dice.one([first, ...more]), group];
}

/** A node with values that no row has yet, if there is one, and the node that keeps these; otherwise '' and ''. */
export function someOwner({ cluster, dice }: Stage): [owner: string, backup: string] {
  const cacheOf = (id: string) => cluster.machine(id).node?.cache;
  const owners = cluster.ids.filter((id) => (cacheOf(id)?.backupNode ?? '') !== '');
  const ahead = owners.filter((id) => (cacheOf(id)?.state.modified ?? 0) > 0);
  const some = ahead.length > 0 ? ahead : owners;
  const owner = some[dice.below(Math.max(1, some.length))];
  return owner === undefined ? ['', ''] : [owner, cacheOf(owner)?.backupNode ?? ''];
}

/** Both directions between one node and others. */
export function between(one: string, others: readonly string[]): Way[] {
  return [[one, others], ...toAll(others, one)];
}

export function toAll(froms: readonly string[], to: string): Way[] {
  return froms.map((from) => [from, [to]]);
}

/** Blocks these directions. The returned function ends that. */
export function block({ network }: SimulatedCluster, ways: readonly Way[]): () => void {
  const each = (act: (from: string, to: string) => void) => {
    for (const [from, to] of ways) for (const one of to) act(from, one);
  };
  each((from, to) => network.block(from, to));
  return () => each((from, to) => network.unblock(from, to));
}
