/**
 * Checkpoints: the state of each group is written to the state store, one group at a time. So a start need not replay the whole log, and old log can be
 * removed: only entries that a flushed checkpoint covers, and not all of those, because members that were away for a short while may still need them.
 */

import { DurationHistogram, Histogram } from '../../protocol/histogram.js';
import type { GroupId } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';
import type { Cut } from '../services/cut.js';
import { type CheckpointHead, encodeHead } from '../storage/checkpoint-head.js';
import type { Pin } from '../storage/inventory.js';
import type { Log } from '../storage/log.js';
import type { StateStore, StoreWrite } from '../world/state-store.js';

/** Limits for the memory and the disk space of a node. */
export interface Budgets {
  /** Most bytes in memory of messages, and of rows that are not in the state store yet. */
  readonly memory_budget: number;
  /** Bytes of log on disk. */
  readonly log_budget: number;
}

/** Bytes of rows that are encoded in one turn: about a millisecond's work. */
const SLICE_BYTES = 128 << 10;
/** A checkpoint of a group is due when a start would have to replay more of its log than this many bytes, or than this share of the log budget. */
const REPLAY_BYTES_MAX = 64 << 20;
const REPLAY_SHARE = 1 / 8;
/** A checkpoint is also due when rows that are not in the state store take this share of the memory budget. */
const MEMORY_SHARE = 1 / 16;
/**
 * So that a cluster that does little starts at once, one is due sooner when a start would have to replay this many bytes: once the group has applied nothing for
 * QUIET_MS, and at the latest BUSY_MS after the last one began.
 */
const REPLAY_BYTES_MIN = 64 << 10;
const QUIET_MS = 5000;
const BUSY_MS = 10_000;
/** When all log takes this share of its budget, a checkpoint is due of the group that keeps the oldest segment. */
const LOG_SHARE = 1 / 2;
/**
 * Entries that are not applied keep old log too, and no checkpoint helps: they are written again at the end of the log. They may take this share of the log
 * that is kept, or it would fill up again; in a group that this node has left, REWRITE_LEFT_SHARE, because no more entries arrive there.
 */
const REWRITE_SHARE = 1 / 4;
const REWRITE_LEFT_SHARE = 1 / 2;
/** The log may grow to this many times its budget for members that need old entries because they are being sent a snapshot or entries. */
const SENDING_SHARE = 2;
/** Most runs in the logs of all groups. The place of each run on disk is kept in memory, and single commands make small runs, so a short log may have many. */
export const RUNS_MAX = 200_000;

/** A member that understands entries of this version also understands rows with the number of other rows. */
const COUNTING_SINCE = 3;

/** What checkpoints need from their node. */
export interface CheckpointsHost {
  now(): number;
  replicas(): Iterable<Replica>;
  replica(group: GroupId): Replica | undefined;
  /** The entry behind which other members need the log of a group. */
  needs(group: GroupId): number;
  /** Called when a checkpoint was flushed, or log was removed. */
  moved(): void;
  /** Called when the state store can no longer be written. */
  fatal(error: Error): void;
}

interface Writing {
  readonly replica: Replica;
  readonly head: CheckpointHead;
  /** The term of the replica when the checkpoint began. */
  readonly term: number;
  /** When the checkpoint began, monotonic ms. */
  readonly since: number;
  readonly cut: Cut;
  readonly write: StoreWrite;
  /** Bytes of the rows that were added to the transaction. */
  bytes: number;
  /** True once all rows were added. */
  isComplete: boolean;
  /** True while the transaction is being committed. */
  committing: boolean;
  readonly flushed: OnFlushed | undefined;
}

/** Within the call, the state store has exactly the rows of that checkpoint. null: the checkpoint failed. */
type OnFlushed = (head: CheckpointHead | null) => void;

export class Checkpoints {
  /** Checkpoints written since this node was started. */
  written = 0;
  /** The duration of each checkpoint until it was flushed. */
  readonly times = new DurationHistogram();
  /** Bytes of rows of each checkpoint. */
  readonly sizes = new Histogram();
  readonly #store: StateStore;
  readonly #log: Log;
  readonly #budgets: Budgets;
  readonly #host: CheckpointsHost;
  /** The newest flushed checkpoints. */
  readonly #flushed: Map<GroupId, CheckpointHead>;
  /** Groups that are installing a snapshot. */
  readonly #locked = new Set<GroupId>();
  /** For each group, the bytes that it had applied when its last checkpoint began, and the monotonic time, ms. */
  readonly #begunAt = new Map<GroupId, { readonly applied: number; readonly at: number }>();
  /** The same for groups that have had none since the start of the node. */
  readonly #started: { readonly applied: number; readonly at: number };
  /**
   * What was last seen of each group, since only few groups do anything in a turn: the bytes that it had applied, and the bytes of changed rows. `at`: since
   * when it has applied nothing more, monotonic ms.
   */
  readonly #seen = new Map<GroupId, { readonly applied: number; readonly dirty: number; readonly at: number }>();
  /** The greatest number of a space that was ever used in the state store. */
  #space: number;
  /** Checkpoints that have begun, at most one per group. Only the first is being written. */
  readonly #writings = new Map<GroupId, Writing>();
  /** Who waits for a checkpoint of a group that has everything up to an entry. */
  #wanted: { readonly group: GroupId; readonly index: number; readonly done: (head: CheckpointHead) => void }[] = [];
  /** Called once the running checkpoint of the group has ended. */
  readonly #waiting = new Map<GroupId, () => void>();

  /** `heads`: those of the checkpoints in the state store. */
  constructor(
    store: StateStore,
    heads: ReadonlyMap<GroupId, CheckpointHead>,
    log: Log,
    budgets: Budgets,
    host: CheckpointsHost,
  ) {
    this.#store = store;
    this.#log = log;
    this.#budgets = budgets;
    this.#host = host;
    this.#started = { applied: 0, at: host.now() };
    this.#flushed = new Map(heads);
    this.#space = Math.max(0, ...store.spaces(), ...[...heads.values()].map(({ space }) => space));
  }

  /** The newest flushed checkpoint of a group. */
  of(group: GroupId): CheckpointHead | undefined {
    return this.#flushed.get(group);
  }

  /** The index of the newest flushed checkpoint of a group; 0 when there is none. */
  index(group: GroupId): number {
    return this.#flushed.get(group)?.index ?? 0;
  }

  /** Number of runs in the logs of all groups. */
  get runs(): number {
    let runs = 0;
    for (const { raft } of this.#host.replicas()) runs += raft.log.runs;
    return runs;
  }

  /** The number of an empty space of the state store. */
  newSpace(): number {
    return ++this.#space;
  }

  /** Calls `done` as soon as the newest checkpoint of the group has everything up to `index`: within the call, the state store has just those rows. */
  want(group: GroupId, index: number, done: (head: CheckpointHead) => void): void {
    this.#wanted.push({ group, index, done });
    this.#host.moved();
  }

  /** True when somebody waits for a checkpoint. */
  get isWanted(): boolean {
    return this.#wanted.length > 0;
  }

  /** Begins a checkpoint if one is due, and removes log that is no longer needed. */
  look(): void {
    if (this.isWanted) this.#tell();
    const due = this.#writings.size === 0 ? this.#due() : null;
    if (due !== null) this.#begin(due);
    this.#giveBack();
  }

  /** Writes the next part of the running checkpoint. True when more is left for the next turn. */
  turn(): boolean {
    const [writing] = this.#writings.values();
    return writing !== undefined && this.#goOn(writing);
  }

  /** Begins a checkpoint of exactly the entries that the replica has applied. False if none can begin now. */
  capture(replica: Replica, flushed: OnFlushed): boolean {
    if (!this.#mayBegin(replica)) return false;
    this.#begin(replica, flushed);
    this.#host.moved();
    return true;
  }

  /** True while the rows of the group in the state store are being changed by a checkpoint or a snapshot. */
  isChanging(group: GroupId): boolean {
    return this.#writings.has(group) || this.#locked.has(group);
  }

  /** Calls `begins` once no checkpoint of the group is being written. If it returns true, no checkpoint begins before `installed`. */
  whenQuiet(group: GroupId, begins: () => boolean): void {
    const begin = () => {
      if (begins()) this.#locked.add(group);
    };
    if (this.#writings.has(group)) this.#waiting.set(group, begin);
    else begin();
  }

  /** A snapshot with this head is in the state store. Drops the rows that the group had before. */
  installed(group: GroupId, head: CheckpointHead): void {
    const before = this.#flushed.get(group);
    this.#flushed.set(group, head);
    this.#locked.delete(group);
    if (before !== undefined) this.#drop(before.space);
  }

  /** Gives up the running checkpoint, unless it is being committed. */
  close(): void {
    for (const { committing, write } of this.#writings.values()) if (!committing) write.abandon();
  }

  #begin(replica: Replica, flushed?: OnFlushed): void {
    const { raft, machine } = replica;
    const index = replica.applied;
    if (replica.outdated(COUNTING_SINCE) === '') machine.countRows();
    const head: CheckpointHead = {
      space: this.#flushed.get(raft.id)?.space ?? this.newSpace(),
      index,
      term: raft.log.termAt(index) ?? 0,
      time: machine.time,
      configuration: raft.configurationAt(index),
      rows: machine.rowsVersion,
    };
    const since = this.#host.now();
    this.#begunAt.set(raft.id, { applied: replica.appliedBytes, at: since });
    const write = this.#store.begin();
    const cut = machine.cut();
    const progress = { bytes: 0, isComplete: false, committing: false };
    this.#writings.set(raft.id, { replica, head, term: raft.term, since, cut, write, flushed, ...progress });
  }

  #tell(): void {
    const met = this.#wanted.filter(({ group, index }) => this.index(group) >= index && !this.#writings.has(group));
    // A stopped replica may never get that far. The request that waits for it ends by its own timeout.
    const isHopeless = ({ group, index }: { group: GroupId; index: number }) => {
      const replica = this.#host.replica(group);
      return replica?.stopped != null && replica.known < index;
    };
    this.#wanted = this.#wanted.filter((one) => !met.includes(one) && !isHopeless(one));
    for (const { group, done } of met) {
      const head = this.#flushed.get(group);
      if (head !== undefined) done(head);
    }
  }

  /** The group whose checkpoint is due, or null. */
  #due(): Replica | null {
    for (const { group, index } of this.#wanted) {
      const replica = this.#host.replica(group);
      if (replica !== undefined && replica.applied >= index && this.#mayBegin(replica)) return replica;
    }
    const { log_budget } = this.#budgets;
    const pin = this.#pin();
    if (pin !== null) {
      const replica = this.#host.replica(pin.group);
      if (replica !== undefined && this.index(pin.group) < pin.index) {
        if (this.#mayBegin(replica)) return replica;
        // The entries that keep the segment are not committed, and may never be.
        if (replica.applied === this.index(pin.group)) {
          const share = replica.raft.takesPart ? REWRITE_SHARE : REWRITE_LEFT_SHARE;
          replica.raft.rewrite(log_budget * LOG_SHARE * share, this.#host.now());
        }
      }
    }
    const now = this.#host.now();
    let isNews = false;
    let dirty = 0;
    let dirtiest: Replica | null = null;
    let most = 0;
    for (const replica of this.#host.replicas()) {
      const { id } = replica.raft;
      const begun = this.#begunAt.get(id) ?? this.#started;
      const replayed = replica.appliedBytes - begun.applied;
      let seen = this.#seen.get(id);
      if (seen?.applied === replica.appliedBytes) {
        if (replayed > REPLAY_BYTES_MIN && now > seen.at + QUIET_MS && this.#mayBegin(replica)) {
          this.#seen.delete(id);
          return replica;
        }
      } else {
        isNews = true;
        const replay_max = now > begun.at + BUSY_MS ? REPLAY_BYTES_MIN : REPLAY_BYTES_MAX;
        const long = replayed > Math.min(replay_max, log_budget * REPLAY_SHARE);
        if (long && this.#mayBegin(replica)) return replica;
        seen = { applied: replica.appliedBytes, dirty: replica.machine.dirty, at: now };
        this.#seen.set(id, seen);
      }
      dirty += seen.dirty;
      if (seen.dirty > most && this.#mayBegin(replica)) {
        dirtiest = replica;
        most = seen.dirty;
      }
    }
    if (!isNews || dirty <= dirtyMax(this.#budgets)) return null;
    // Look at all groups anew next time: one that may not begin now may do so by then, and the one that begins has less to write.
    this.#seen.clear();
    return dirtiest;
  }

  #mayBegin(replica: Replica): boolean {
    const group = replica.raft.id;
    const free = !this.isChanging(group) && !replica.suspended;
    return free && replica.applied > this.index(group);
  }

  /** Adds the next rows, or commits them when there are no more. True when more rows are left. */
  #goOn(writing: Writing): boolean {
    const { write, head, replica } = writing;
    if (writing.committing) return false;
    if (!writing.isComplete) {
      const rows = this.#nextRows(writing);
      if (rows === undefined) return false;
      if (rows !== null && rows.length > 0) {
        writing.bytes += rows.length;
        write.add(head.space, rows);
      }
      writing.isComplete = rows === null;
      if (!writing.isComplete) return true;
    }
    // The term of the replica has to be durable first. Otherwise, after a crash, it could follow a deposed leader that lacks entries of the checkpoint.
    if (replica.raft.durableTerm < writing.term) return false;
    writing.committing = true;
    const { id } = replica.raft;
    write.commit({ group: id, bytes: encodeHead(head) }, (error) => {
      if (error !== null) this.#host.fatal(error);
      else this.#done(id, writing);
    });
    return false;
  }

  /** Returns undefined if a row cannot be encoded, which abandons the checkpoint and stops the replica. */
  #nextRows(writing: Writing): Buffer | null | undefined {
    const { cut, write, replica } = writing;
    try {
      return cut.next(SLICE_BYTES, write.spare?.());
    } catch (error) {
      replica.fail('state', error);
      write.abandon();
      this.#end(writing, null);
      return undefined;
    }
  }

  #done(group: GroupId, writing: Writing): void {
    const { head, cut, since, bytes } = writing;
    cut.flushed();
    this.written++;
    this.times.recordMs(this.#host.now() - since);
    this.sizes.record(bytes);
    this.#flushed.set(group, head);
    this.#end(writing, head);
  }

  #end({ replica: { raft }, flushed }: Writing, head: CheckpointHead | null): void {
    this.#writings.delete(raft.id);
    flushed?.(head);
    const waiting = this.#waiting.get(raft.id);
    this.#waiting.delete(raft.id);
    waiting?.();
    this.#host.moved();
  }

  /** Removes the oldest segments of the log, except what is kept for members that were away for a short while. */
  #giveBack(): void {
    for (let pin = this.#pin(); pin !== null; pin = this.#pin()) {
      const { group, index, bytes } = pin;
      const replica = this.#host.replica(group);
      if (replica === undefined) return;
      const isFar = bytes > this.#budgets.log_budget * SENDING_SHARE || this.runs > RUNS_MAX * SENDING_SHARE;
      const kept = isFar ? index : this.#host.needs(group);
      if (this.index(group) < index || kept < index) return;
      replica.raft.compact(index, this.index(group));
      this.#log.release(group, index);
      this.#host.moved();
    }
  }

  // The group that keeps the oldest segment when the log is too long, else null. The length of the whole log is checked first, because that costs nothing.
  #pin(): Pin | null {
    if (!this.#isTooMuch(this.#log.bytes())) return null;
    const pin = this.#log.pinned();
    return pin !== null && this.#isTooMuch(pin.bytes) ? pin : null;
  }

  #isTooMuch(bytes: number): boolean {
    return bytes > this.#budgets.log_budget * LOG_SHARE || this.runs > RUNS_MAX;
  }

  #drop(space: number): void {
    this.#store.drop(space, (error) => {
      if (error !== null) this.#host.fatal(error);
    });
  }
}

/** A checkpoint is due when all groups together have more bytes than this that are not in the state store. It is taken of the group that has most of them. */
export function dirtyMax({ memory_budget }: Budgets): number {
  return memory_budget * MEMORY_SHARE;
}
