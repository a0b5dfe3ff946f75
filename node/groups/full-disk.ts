/**
 * A node whose disk is nearly full transfers its leaderships to members that have room; when there are none, it refuses commands that take space. Without room
 * for another entry or vote, it neither leads nor votes nor follows until there is room again.
 */

import type { Gossip } from '../network/gossip.js';
import type { RaftGroup } from '../raft/group.js';
import type { GroupId } from '../raft/types.js';
import type { WriteAheadLog } from '../storage/log.js';
import type { Groups } from './groups.js';

/** How often to check for room, ms. */
const SPACE_POLL_MS = 100;
/** Election timeouts between two attempts to transfer the leadership of a group: each attempt takes up to one, and commands wait meanwhile. */
const TRANSFER_BACKOFF_TIMEOUTS = 3;
/** Messages that are ignored while there is no room, because following and voting need writes. */
const KINDS_REQUIRING_WRITES: ReadonlySet<string> = new Set(['append', 'vote_request', 'timeout_now']);

export class DiskSpaceGuard {
  readonly #log: WriteAheadLog;
  readonly #groups: Groups;
  readonly #election_ms: number;
  readonly #isLowOnSpace: () => boolean;
  readonly #gossip: () => Gossip;
  /** The last attempt to transfer each group: when it was, and the term in which this node led. */
  readonly #lastTransfers = new Map<GroupId, { readonly term: number; readonly at: number }>();
  /** Since when there has been no room, monotonic ms; null while there is. */
  #fullSince: number | null = null;

  constructor(
    log: WriteAheadLog,
    groups: Groups,
    election_ms: number,
    isLowOnSpace: () => boolean,
    gossip: () => Gossip,
  ) {
    this.#log = log;
    this.#groups = groups;
    this.#election_ms = election_ms;
    this.#isLowOnSpace = isLowOnSpace;
    this.#gossip = gossip;
  }

  get isFull(): boolean {
    return this.#log.spaceStatus() === 'full';
  }

  /**
   * True when a group that this node leads has to refuse commands that take space. While a majority has room, another member is about to take over. Without
   * such a majority, every command uses up space that commands need which free space.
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

  /** True for a message that the node must not act on now. */
  shouldIgnore(kind: string): boolean {
    return KINDS_REQUIRING_WRITES.has(kind) && this.isFull;
  }

  /** Transfers leaderships. When there is no room at all and no member takes them, it resigns. Called at the end of each turn. */
  poll(now: number): void {
    this.#handleLowSpace(now);
    if (!this.isFull) this.#fullSince = null;
    else this.#fullSince ??= now;
    if (this.#fullSince === null) return;
    const isTransferOverdue = now - this.#fullSince > this.#election_ms;
    if (isTransferOverdue || !this.#groups.transferLeaderships(now))
      for (const { raft } of this.#groups.replicas()) raft.resign('the disk is full', now);
  }

  #handleLowSpace(now: number): void {
    const isLow = this.#isLowOnSpace();
    this.#gossip().setLowOnSpace(isLow);
    if (!isLow || this.isFull) return;
    const peersWithSpace = this.#gossip().peersWithSpace();
    for (const { raft } of this.#groups.replicas()) {
      if (!raft.isLeader) continue;
      const lastTransfer = this.#lastTransfers.get(raft.id);
      if (lastTransfer?.term === raft.term && now < lastTransfer.at + TRANSFER_BACKOFF_TIMEOUTS * this.#election_ms)
        continue;
      if (peersWithSpace.some((id) => raft.transferLeadership(id, now)))
        this.#lastTransfers.set(raft.id, { term: raft.term, at: now });
    }
  }

  /** Earliest next turn, monotonic ms: while the disk is full, there is little to do in one. */
  earliestWakeTime(now: number): number {
    return this.isFull ? now + SPACE_POLL_MS : 0;
  }
}
