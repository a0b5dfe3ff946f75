/**
 * Handles low disk space. The node transfers its leaderships to members that have space or, failing that, rejects
 * commands that need space. If the other members keep adding data, it stops following the shards that can do without
 * it. If no further entry or vote fits, it stops leading, voting and following.
 */

import type { NodeState } from '../../../protocol/schema/node-state.js';
import { bestMajorityOf } from '../../../protocol/schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { shardGroupName, shardOf } from '../../../protocol/schema/shards.js';
import type { MessageOf, WireMessage } from '../../../protocol/wire/messages.js';
import type { Gossip } from '../../network/gossip.js';
import type { RaftGroup } from '../../raft/group.js';
import type { GroupId } from '../../raft/types.js';
import { type DiskReserve, KEY_PRESSURE } from '../../storage/disk-reserve.js';
import type { LogSpaceStatus, WriteAheadLog } from '../../storage/write-ahead-log.js';
import type { Groups } from './groups.js';

const SPACE_POLL_MS = 100;
/** Election timeouts between attempts to transfer a leadership. Each attempt can block commands for one timeout. */
const TRANSFER_BACKOFF_ELECTION_TIMEOUTS = 3;
/** Peer messages that are ignored while the disk is full, because following and voting require writes. */
const KINDS_REQUIRING_WRITES: ReadonlySet<string> = new Set(['append', 'vote_request', 'timeout_now']);
/** A node with an overdrawn reserve is too far behind to catch up from the log if one append is larger than this. */
const CATCH_UP_BYTES_MAX = 128 << 10;

export class DiskSpaceGuard {
  readonly #log: WriteAheadLog;
  readonly #reserve: DiskReserve;
  readonly #groups: Groups;
  readonly #election_ms: number;
  readonly #cache_bytes: number;
  readonly #isLowOnSpace: () => boolean;
  readonly #gossip: () => Gossip;
  readonly #connectedPeers: () => readonly string[];
  /** The time and term of the last attempt to transfer each group's leadership. */
  readonly #lastTransfers = new Map<GroupId, { readonly term: number; readonly at: number }>();
  /** The shards whose latest entries this node has ignored. */
  readonly #pausedShards = new Set<GroupId>();
  /** The monotonic time at which the disk became full; null while it has space. */
  #fullSince: number | null = null;

  constructor(
    log: WriteAheadLog,
    reserve: DiskReserve,
    groups: Groups,
    election_ms: number,
    cache_bytes: number,
    isLowOnSpace: () => boolean,
    gossip: () => Gossip,
    connectedPeers: () => readonly string[],
  ) {
    this.#log = log;
    this.#reserve = reserve;
    this.#groups = groups;
    this.#election_ms = election_ms;
    this.#cache_bytes = cache_bytes;
    this.#isLowOnSpace = isLowOnSpace;
    this.#gossip = gossip;
    this.#connectedPeers = connectedPeers;
  }

  get isFull(): boolean {
    return this.#log.spaceStatus() === 'full';
  }

  /** `low`: the node has `refusedData`. `full`: it does not store the entries of some or all Raft groups either. */
  get spaceStatus(): LogSpaceStatus {
    if (this.isFull || (this.#reserve.isOverdrawn && this.#pausedShards.size > 0)) return 'full';
    return this.refusedData.length > 0 ? 'low' : 'ok';
  }

  get refusedData(): NonNullable<NodeState['refused']> {
    if (this.#isLowOnSpace()) return ['jobs', 'keys', 'files'];
    if (this.#reserve.isRefusingKeys) return ['keys', 'files'];
    return this.#reserve.isRefusingChunks ? ['files'] : [];
  }

  /** Returns the highest `KEY_PRESSURE` within the best majority of a group's reachable replicas. */
  keyPressureOf(group: GroupId): number {
    const gossip = this.#gossip();
    const own = this.#keyPressure();
    if (own === KEY_PRESSURE.none && !gossip.hasAnyPeerKeyPressure) return own;
    const { self } = this.#groups.multiRaft;
    const peers = this.#connectedPeers();
    const replicas = this.#groups.clusterMap.placement(group)?.replicas ?? [self, ...peers];
    const levels = replicas.flatMap((id) => (id === self ? own : peers.includes(id) ? gossip.keyPressureOf(id) : []));
    return Math.max(KEY_PRESSURE.none, ...bestMajorityOf(levels, replicas.length, (a, b) => a - b));
  }

  /** True if this node's cache must not let the keys of a shard grow in memory. */
  mustWriteThrough(group: GroupId): boolean {
    return this.#keyPressure() > KEY_PRESSURE.none || this.keyPressureOf(group) > KEY_PRESSURE.none;
  }

  #keyPressure(isLow = this.#isLowOnSpace()): number {
    return isLow ? KEY_PRESSURE.noWrites : this.#reserve.keyPressure(this.#cache_bytes);
  }

  /**
   * True if a group that this node leads must reject commands that need space. While a majority has space, another
   * member is about to take over. Otherwise, each command would use up the space needed by commands that free space.
   */
  mustRejectCommands(raft: Pick<RaftGroup, 'id' | 'term' | 'isQuorum'>, now: number): boolean {
    const isLow = this.#isLowOnSpace();
    if (!isLow && !this.#gossip().isAnyPeerLowOnSpace) return false;
    const peersWithSpace = this.#gossip().peersWithSpace();
    if (!raft.isQuorum((id) => (id === this.#groups.multiRaft.self ? !isLow : peersWithSpace.includes(id))))
      return true;
    if (!isLow) return false;
    const lastTransfer = this.#lastTransfers.get(raft.id);
    const hasTransferFailed = lastTransfer?.term === raft.term && now > lastTransfer.at + this.#election_ms;
    return this.isFull || hasTransferFailed;
  }

  /** True if no majority of the replicas of the key's shard has space for keys. This node need not be one of them. */
  mustRejectCacheWrite(key: string, shards: number): boolean {
    return this.keyPressureOf(shardGroupName(shardOf(key, shards))) >= KEY_PRESSURE.noWrites;
  }

  shouldIgnore(message: WireMessage): boolean {
    if (KINDS_REQUIRING_WRITES.has(message.kind) && this.isFull) return true;
    if (message.kind !== 'append') return false;
    if (this.#awaitsSnapshot(message) || this.#awaitsCheckpoint(message)) return true;
    const isPaused = this.#shouldPause(message);
    if (isPaused) this.#pausedShards.add(message.group);
    else if (message.runs.length > 0) this.#pausedShards.delete(message.group);
    return isPaused;
  }

  /**
   * A replica that has discarded its state cannot apply or compact entries, so they would take the space of its
   * snapshot. It accepts them only from a leader that has committed none beyond its log, and so may need it to commit.
   */
  #awaitsSnapshot({ group, commit, previousIndex, runs: batches }: MessageOf<'append'>): boolean {
    const replica = this.#groups.replica(group);
    if (replica?.stopped?.cause !== 'discarded' || batches.length === 0) return false;
    // A former member needs the entry that adds it again, because only a member requests a snapshot.
    if (!replica.raft.isMember) return false;
    const { last } = replica.raft.log;
    // An append after a gap is rejected, which shows the leader where the log ends.
    return previousIndex <= last && commit > last;
  }

  /**
   * A leader with a larger disk admits entries faster than this node can checkpoint them. Waiting slows the leader down
   * even if the shard needs this node for a majority. It cannot last, because the checkpoint needs no further entry.
   */
  #awaitsCheckpoint({ group, runs: batches }: MessageOf<'append'>): boolean {
    return batches.length > 0 && group !== COORDINATION_GROUP && this.#reserve.isDraining;
  }

  /**
   * A majority with space accepts more data than this node can store. If that majority then runs out of space too, the
   * entries that it has committed in the meantime still do not fit. They are accepted only if the shard needs this node
   * for a majority. The coordination group is never paused: its entries are small, and they free chunks.
   */
  #shouldPause({ group, commit, runs: batches }: MessageOf<'append'>): boolean {
    const { isOverdrawn, isOverrun } = this.#reserve;
    const raft = isOverdrawn || isOverrun ? this.#groups.replica(group)?.raft : undefined;
    if (raft === undefined || group === COORDINATION_GROUP) return false;
    const isQuorum = (peers: readonly string[]) => raft.isQuorum((id) => peers.includes(id));
    if (isQuorum(this.#gossip().peersWithSpace())) return true;
    const bytes = batches.reduce((sum, { length }) => sum + length, 0);
    const isFarBehind = commit > raft.log.last && bytes > CATCH_UP_BYTES_MAX;
    // A follower that finishing jobs have overdrawn must continue, because the next entries drop history.
    const lacksSpace = this.#pausedShards.has(group) ? isOverdrawn : this.#reserve.isExhausted;
    const cannotCatchUp = lacksSpace || !this.#reserve.canStore(bytes);
    return cannotCatchUp && isFarBehind && isQuorum(this.#connectedPeers());
  }

  /**
   * Called before the Raft groups advance. Transfers leaderships, or resigns them if the disk is full and that fails.
   * Returns true while this node is low on space.
   */
  poll(now: number): boolean {
    const isLow = this.#isLowOnSpace();
    const gossip = this.#gossip();
    gossip.setLowOnSpace(isLow);
    gossip.setKeyPressure(this.#keyPressure(isLow));
    if (this.#pausedShards.size > 0 && !this.#reserve.isOverdrawn) this.#pausedShards.clear();
    this.#fullSince = isLow && this.isFull ? (this.#fullSince ?? now) : null;
    if (this.#fullSince !== null) this.#giveUpLeaderships(now - this.#fullSince > this.#election_ms, now);
    else if (isLow) this.#transferToPeersWithSpace(now);
    return isLow;
  }

  #giveUpLeaderships(isTransferOverdue: boolean, now: number): void {
    if (isTransferOverdue || !this.#groups.transferLeaderships(now))
      for (const { raft } of this.#groups.replicas()) raft.resign('the disk is full', now);
  }

  #transferToPeersWithSpace(now: number): void {
    const peersWithSpace = this.#gossip().peersWithSpace();
    for (const { raft } of this.#groups.replicas()) {
      if (!raft.isLeader) continue;
      const lastTransfer = this.#lastTransfers.get(raft.id);
      if (
        lastTransfer?.term === raft.term &&
        now < lastTransfer.at + TRANSFER_BACKOFF_ELECTION_TIMEOUTS * this.#election_ms
      )
        continue;
      const target = raft.bestTransferTarget(now, (id) => peersWithSpace.includes(id));
      if (raft.transferLeadership(target, now)) this.#lastTransfers.set(raft.id, { term: raft.term, at: now });
    }
  }

  /** Returns the earliest monotonic time of the next loop iteration. With a full disk there is little to do. */
  earliestWakeTime(now: number): number {
    return this.isFull ? now + SPACE_POLL_MS : 0;
  }
}
