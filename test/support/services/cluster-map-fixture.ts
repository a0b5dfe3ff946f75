/**
 * Fixture for cluster map tests: a coordination group with three initial members, and a client that sends joins and
 * leaves.
 */
import {
  encodeBootstrapEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeShardsSettledEntry,
  type JoiningNode,
  type ShardMove,
} from '../../../node/engine/log-entries.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { MachineLimits } from '../../../node/state-machine/create-machines.js';
import { type CommandHandle, LockGroup, type LockSession } from './lock-fixture.js';

/** Returns a test node's [ID, address, incarnation]. Node 'n1' listens on port 7101. */
export function testMember(id: string): JoiningNode {
  return [id, `127.0.0.1:${7100 + Number(id.slice(1))}`, `data-of-${id}`];
}

/** The nodes that bootstrap the cluster. */
export const INITIAL_MEMBERS = ['n1', 'n2', 'n3'];

/** A coordination group with helpers to change and inspect its cluster map. */
export class ClusterMapFixture {
  readonly group: LockGroup;
  readonly client: LockSession;

  constructor(limits: MachineLimits = {}, version = NEWEST_ENTRY_VERSION) {
    this.group = new LockGroup({}, limits, version);
    this.client = this.group.openSession();
  }

  get map() {
    return this.group.coordination.cluster;
  }

  /** Index of the last log entry. */
  get index(): number {
    return this.group.replica.index;
  }

  bootstrap(shards = 4, copies = 3, initialMembers = INITIAL_MEMBERS): this {
    return this.applyEntry(encodeBootstrapEntry('test#1', shards, copies, initialMembers.map(testMember)));
  }

  join(id: string, address = testMember(id)[1], incarnation = testMember(id)[2]): CommandHandle {
    return this.client.run('member.join', [id, address, incarnation]);
  }

  leave(id: string): CommandHandle {
    return this.client.run('member.leave', [id]);
  }

  placeShards(...moves: ShardMove[]): this {
    return this.applyEntry(encodePlaceEntry(moves));
  }

  settlePlacement(group: string, epoch: number): this {
    return this.applyEntry(encodeShardsSettledEntry([[group, epoch]]));
  }

  /** Completes the removal of leaving members, as the leader does. */
  completeRemoval(...ids: string[]): this {
    return this.applyEntry(encodeRemovalEntry(ids.map((id) => [id, this.map.member(id)?.since ?? 0])));
  }

  applyEntry(entry: Buffer): this {
    this.group.replica.apply(entry);
    return this;
  }

  /** Returns the state of every known node, as in 'n1 member'. */
  memberStates(): string[] {
    const rows = this.group.replica.query('member.list', []) as [string, string, string, string, number][];
    return rows.map(([id, , , state]) => `${id} ${state}`);
  }

  /** Formats a shard's placement, as in 'n1 n2 n3, led by n1, epoch 2, settled'. */
  describePlacement(group: string): string | undefined {
    const placement = this.map.placement(group);
    if (placement === undefined) return undefined;
    const { replicas, leader, epoch, settled } = placement;
    const leaderText = leader === '' ? '' : `, led by ${leader}`;
    return `${replicas.join(' ')}${leaderText}, epoch ${epoch}${settled ? ', settled' : ''}`;
  }
}
