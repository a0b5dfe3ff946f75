/** Words for tests of the map of the cluster: group `c`, founded with three nodes, and a client that speaks for whoever comes and goes. */
import {
  encodeBootstrapEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeSettledEntry,
  type JoiningNode,
  type ShardMove,
} from '../../node/services/entry.js';
import type { MachineLimits } from '../../node/services/machines.js';
import { type Asked, LockGroup, type Party } from './lock-words.js';

/** A node as it comes with the data that it has: 'n1' listens at port 7101. */
export function newcomer(id: string): JoiningNode {
  return [id, `127.0.0.1:${7100 + Number(id.slice(1))}`, `data-of-${id}`];
}

/** Those that found the cluster. */
export const FIRST_MEMBERS = ['n1', 'n2', 'n3'];

/** Group `c` and what its map says. */
export class MapGroup {
  readonly group: LockGroup;
  readonly client: Party;

  constructor(limits: MachineLimits = {}) {
    this.group = new LockGroup({}, limits);
    this.client = this.group.session();
  }

  get map() {
    return this.group.coordination.cluster;
  }

  /** Index of the last entry. */
  get index(): number {
    return this.group.c.index;
  }

  found(shards = 4, copies = 3, firstMembers = FIRST_MEMBERS): this {
    return this.enter(encodeBootstrapEntry('test#1', shards, copies, firstMembers.map(newcomer)));
  }

  join(id: string, address = newcomer(id)[1], incarnation = newcomer(id)[2]): Asked {
    return this.client.run('member.join', [id, address, incarnation]);
  }

  leave(id: string): Asked {
    return this.client.run('member.leave', [id]);
  }

  place(...moves: ShardMove[]): this {
    return this.enter(encodePlaceEntry(moves));
  }

  settle(group: string, epoch: number): this {
    return this.enter(encodeSettledEntry([[group, epoch]]));
  }

  /** Removes members as a leader does that sees them leaving now. */
  gone(...ids: string[]): this {
    return this.enter(encodeRemovalEntry(ids.map((id) => [id, this.map.member(id)?.since ?? 0])));
  }

  enter(entry: Buffer): this {
    this.group.c.apply(entry);
    return this;
  }

  /** States of all whose names are known: 'n1 member'. */
  states(): string[] {
    const rows = this.group.c.look('member.list', []) as [string, string, string, string, number][];
    return rows.map(([id, , , state]) => `${id} ${state}`);
  }

  /** A placement in words: 'n1 n2 n3, led by n1, epoch 2, settled'. */
  shard(group: string): string | undefined {
    const placement = this.map.placement(group);
    if (placement === undefined) return undefined;
    const { replicas, leader, epoch, settled } = placement;
    const led = leader === '' ? '' : `, led by ${leader}`;
    return `${replicas.join(' ')}${led}, epoch ${epoch}${settled ? ', settled' : ''}`;
  }
}
