/**
 * A node whose disk is nearly full transfers its leaderships to members that have room; when there are none, it refuses commands that take space. Without room
 * for another entry or vote, it neither leads nor votes nor follows until there is room again.
 */

import type { Gossip } from '../network/gossip.js';
import type { RaftGroup } from '../raft/group.js';
import type { GroupId } from '../raft/types.js';
import type { Log } from '../storage/log.js';
import type { Groups } from './groups.js';

/** How often to check for room, ms. */
const LOOK_MS = 100;
/** Election timeouts between two attempts to transfer the leadership of a group: each attempt takes up to one, and commands wait meanwhile. */
const PAUSE = 3;
/** Messages that are ignored while there is no room, because following and voting need writes. */
const COSTS_DISK: ReadonlySet<string> = new Set(['append', 'vote_request', 'timeout_now']);

export class FullDisk {
  readonly #log: Log;
  readonly #groups: Groups;
  readonly #election_ms: number;
  readonly #lacksSpace: () => boolean;
  readonly #gossip: () => Gossip;
  /** The last attempt to transfer each group: when it was, and the term in which this node led. */
  readonly #tried = new Map<GroupId, { readonly term: number; readonly at: number }>();
  /** Since when there has been no room, monotonic ms; null while there is. */
  #since: number | null = null;

  constructor(log: Log, groups: Groups, election_ms: number, lacksSpace: () => boolean, gossip: () => Gossip) {
    this.#log = log;
    this.#groups = groups;
    this.#election_ms = election_ms;
    this.#lacksSpace = lacksSpace;
    this.#gossip = gossip;
  }

  get full(): boolean {
    return this.#log.space() === 'full';
  }

  /**
   * True when a group that this node leads has to refuse commands that take space. While a majority has room, another member is about to take over. Without
   * such a majority, every command uses up space that commands need which free space.
   */
  refuses(raft: Pick<RaftGroup, 'id' | 'term' | 'canDecide'>, now: number): boolean {
    const isLow = this.#lacksSpace();
    if (!isLow && !this.#gossip().isAnyPeerLowOnSpace) return false;
    const able = this.#gossip().peersWithSpace();
    if (!raft.canDecide((id) => (id === this.#groups.multi.self ? !isLow : able.includes(id)))) return true;
    if (!isLow) return false;
    const tried = this.#tried.get(raft.id);
    const isInVain = tried?.term === raft.term && now > tried.at + this.#election_ms;
    return this.full || isInVain;
  }

  /** True for a message that the node must not act on now. */
  ignores(kind: string): boolean {
    return COSTS_DISK.has(kind) && this.full;
  }

  /** Transfers leaderships. When there is no room at all and no member takes them, it resigns. Called at the end of each turn. */
  turn(now: number): void {
    this.#seeToLittleRoom(now);
    if (!this.full) this.#since = null;
    else this.#since ??= now;
    if (this.#since === null) return;
    const inVain = now - this.#since > this.#election_ms;
    if (inVain || !this.#groups.handOver(now))
      for (const { raft } of this.#groups.replicas()) raft.resign('the disk is full', now);
  }

  #seeToLittleRoom(now: number): void {
    const isLow = this.#lacksSpace();
    this.#gossip().setLowOnSpace(isLow);
    if (!isLow || this.full) return;
    const able = this.#gossip().peersWithSpace();
    for (const { raft } of this.#groups.replicas()) {
      if (!raft.leads) continue;
      const tried = this.#tried.get(raft.id);
      if (tried?.term === raft.term && now < tried.at + PAUSE * this.#election_ms) continue;
      if (able.some((id) => raft.transfer(id, now))) this.#tried.set(raft.id, { term: raft.term, at: now });
    }
  }

  /** Earliest next turn, monotonic ms: while the disk is full, there is little to do in one. */
  notBefore(now: number): number {
    return this.full ? now + LOOK_MS : 0;
  }
}
