/**
 * The follower's side of snapshots. Rows go into a space of the state store that no head refers to. The last transaction also writes the head, and so replaces
 * the old state by the new one. After a crash before it, the old state is there, and a space to be dropped; after a crash behind it, the whole new state is
 * there.
 */
import { type Message, type MessageOf, SNAPSHOT_STATE } from '../../protocol/messages.js';
import type { GroupId, NodeId } from '../raft/types.js';
import { type CheckpointHead, decodeHead, encodeHead } from '../storage/checkpoint-head.js';
import type { StateStore, StoreWrite } from '../world/state-store.js';
import type { Done } from '../world/world.js';
import { Joiner } from './chunks.js';
import { REBUILD_TERM } from './sender.js';

/** Bytes of rows in one transaction. */
const WRITE_BYTES = 4 << 20;
/** Transactions of one snapshot that run at the same time. When there are more, nothing is acknowledged, so the sender pauses. */
const WRITES_MAX = 2;

/** What a receiver needs from its node. */
export interface ReceiverHost {
  now(): number;
  send(to: NodeId, message: Message): void;
  /** This node has heard from the leader of that term. False when that leader is deposed, as far as this node knows. */
  heard(group: GroupId, from: NodeId, term: number): boolean;
  /** True when the group could use a state as of `index`. */
  wants(group: GroupId, index: number): boolean;
  /** True if the group's replica is stopped, and has requested such a state from that member. */
  wantsRebuild(group: GroupId, from: NodeId, index: number): boolean;
  /** True when such a state, from a leader of that term, may replace the group's own now that its rows are here. */
  mayInstall(group: GroupId, index: number, leaderTerm: number): boolean;
  /** The number of an empty space of the state store. */
  newSpace(): number;
  /** Calls `begins` once no checkpoint of the group is being written. If it returns true, no checkpoint may begin until the snapshot is installed. */
  whenQuiet(group: GroupId, begins: () => boolean): void;
  /**
   * The state store now has this state. `leaderTerm`: the term of the leader that sent it. `bytes`: length of its rows. `since`: when they began to arrive,
   * monotonic ms.
   */
  installed(group: GroupId, head: CheckpointHead, leaderTerm: number, bytes: number, since: number): void;
  /** A snapshot arrived that this node cannot read. */
  unreadable(group: GroupId, from: NodeId, error: Error): void;
  /** The state store can no longer be written. */
  fatal(error: Error): void;
}

interface Incoming {
  readonly group: GroupId;
  readonly from: NodeId;
  /** The term in which `from` leads, or REBUILD_TERM. */
  readonly term: number;
  readonly transfer: number;
  readonly space: number;
  /** When the snapshot was offered, monotonic ms. */
  readonly since: number;
  /** Messages of rows that have arrived. */
  received: number;
  /** Bytes of rows that have arrived. */
  receivedBytes: number;
  readonly joiner: Joiner;
  write: StoreWrite;
  /** Bytes in `write`. */
  bytes: number;
  /** Running transactions. */
  writes: number;
  /** True when an acknowledgement waits for one of them to end. */
  owed: boolean;
  /** True when the snapshot was given up. */
  over: boolean;
}

export class SnapshotReceiver {
  /** Snapshots that were installed, and that were given up, since this node was started. */
  installed = 0;
  failed = 0;
  /** Bytes of rows that have arrived since this node was started. */
  receivedBytes = 0;
  readonly #store: StateStore;
  readonly #host: ReceiverHost;
  readonly #incoming = new Map<GroupId, Incoming>();

  constructor(store: StateStore, host: ReceiverHost) {
    this.#store = store;
    this.#host = host;
  }

  /** Number of snapshots that are arriving. */
  get receiving(): number {
    return this.#incoming.size;
  }

  /** True while a snapshot of that group is arriving. */
  isReceiving(group: GroupId): boolean {
    return this.#incoming.has(group);
  }

  onOffer(from: NodeId, { group, term, transfer, index }: MessageOf<'snapshot_offer'>): void {
    const isRebuild = term === REBUILD_TERM;
    if (!isRebuild && !this.#host.heard(group, from, term)) return;
    const known = this.#incoming.get(group);
    // A leader numbers its transfers from 1 after each start, but then it leads in another term.
    if (known?.from === from && known.term === term && known.transfer === transfer) {
      // If an acknowledgement waits for room, it answers the offer too.
      if (!known.owed) this.#acknowledge(known, true);
      return;
    }
    // A snapshot from the leader has priority, because it also replaces log entries that the replica lacks.
    const isWanted = isRebuild
      ? (known?.term ?? REBUILD_TERM) === REBUILD_TERM && this.#host.wantsRebuild(group, from, index)
      : this.#host.wants(group, index);
    if (!isWanted) {
      this.#decline(from, group, transfer);
      return;
    }
    if (known !== undefined) this.#giveUp(known, known.from !== from);
    const incoming: Incoming = {
      group,
      from,
      term,
      transfer,
      space: this.#host.newSpace(),
      since: this.#host.now(),
      received: 0,
      receivedBytes: 0,
      joiner: new Joiner(),
      write: this.#store.begin(),
      bytes: 0,
      writes: 0,
      owed: false,
      over: false,
    };
    this.#incoming.set(group, incoming);
    this.#acknowledge(incoming, true);
  }

  onRows(from: NodeId, { group, transfer, sequence, rows, head }: MessageOf<'snapshot_rows'>): void {
    const incoming = this.#incoming.get(group);
    if (incoming?.from !== from || incoming.transfer !== transfer) {
      this.#decline(from, group, transfer);
      return;
    }
    // A message that was sent again had arrived after all.
    if (sequence !== incoming.received + 1) return;
    incoming.received = sequence;
    incoming.receivedBytes += rows.length;
    this.receivedBytes += rows.length;
    if (head.length > 0) {
      this.#finish(incoming, head);
      return;
    }
    const whole = incoming.joiner.join(rows);
    if (whole.length > 0) incoming.write.add(incoming.space, whole);
    incoming.bytes += whole.length;
    if (incoming.bytes >= WRITE_BYTES) this.#commit(incoming);
    if (incoming.writes < WRITES_MAX) this.#acknowledge(incoming, false);
    else incoming.owed = true;
  }

  /** The group is now in that term: leaders of earlier terms send nothing more. */
  overtaken(group: GroupId, term: number): void {
    const incoming = this.#incoming.get(group);
    if (incoming !== undefined && incoming.term !== REBUILD_TERM && incoming.term < term) this.#giveUp(incoming, false);
  }

  /** Discards a rebuild that is no longer needed. It must not be in its final transaction. */
  cancelRebuild(group: GroupId): void {
    const incoming = this.#incoming.get(group);
    if (incoming?.term === REBUILD_TERM) this.#giveUp(incoming);
  }

  close(): void {
    for (const incoming of this.#incoming.values()) {
      incoming.over = true;
      incoming.write.abandon();
    }
    this.#incoming.clear();
  }

  #commit(incoming: Incoming): void {
    const { write } = incoming;
    incoming.write = this.#store.begin();
    incoming.bytes = 0;
    incoming.writes++;
    const done: Done = (error) => {
      if (error !== null) this.#host.fatal(error);
      incoming.writes--;
      if (incoming.over || !incoming.owed) return;
      incoming.owed = false;
      this.#acknowledge(incoming, false);
    };
    write.commit(null, done);
  }

  #finish(incoming: Incoming, bytes: Buffer): void {
    const { group, space } = incoming;
    let head: CheckpointHead;
    try {
      if (!incoming.joiner.complete) throw new Error('the last row of the snapshot is truncated');
      head = { ...decodeHead(bytes), space };
    } catch (error) {
      // The head may be from a newer version of Concord: another member may have one that this version can read.
      this.#host.unreadable(group, incoming.from, error as Error);
      this.#giveUp(incoming);
      return;
    }
    this.#host.whenQuiet(group, () => {
      if (incoming.over) return false;
      if (!this.#host.mayInstall(group, head.index, incoming.term)) {
        this.#giveUp(incoming);
        return false;
      }
      incoming.write.commit({ group, bytes: encodeHead(head) }, (error) => {
        if (incoming.over) return;
        this.#incoming.delete(group);
        if (error !== null) return this.#host.fatal(error);
        this.installed++;
        this.#host.installed(group, head, incoming.term, incoming.receivedBytes, incoming.since);
        this.#tell(incoming.from, incoming, SNAPSHOT_STATE.installed, false);
      });
      return true;
    });
  }

  #giveUp(incoming: Incoming, told = true): void {
    incoming.over = true;
    this.failed++;
    this.#incoming.delete(incoming.group);
    incoming.write.abandon();
    this.#store.drop(incoming.space, (error) => {
      if (error !== null) this.#host.fatal(error);
    });
    if (told) this.#decline(incoming.from, incoming.group, incoming.transfer);
  }

  #acknowledge(incoming: Incoming, again: boolean): void {
    this.#tell(incoming.from, incoming, SNAPSHOT_STATE.coming, again);
  }

  #decline(to: NodeId, group: GroupId, transfer: number): void {
    this.#tell(to, { group, transfer, received: 0 }, SNAPSHOT_STATE.declined, false);
  }

  #tell(to: NodeId, what: Pick<Incoming, 'group' | 'transfer' | 'received'>, state: number, again: boolean): void {
    const { group, transfer, received } = what;
    this.#host.send(to, { kind: 'snapshot_ack', group, transfer, received, again, state });
  }
}
