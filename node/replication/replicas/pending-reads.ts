/** The reads that wait at one replica, first for a read index from the leader and then until that index is applied. */
import { ConcordError } from '../../../protocol/errors.js';
import type { RaftGroup } from '../../raft/group.js';
import type { ReadIndexResult } from '../../raft/state.js';

export const PENDING_READS_MAX = 65_536;
/** Limits the wait for a read index to be applied, because a replay can be slow and another node can respond sooner. */
const APPLY_WAIT_MS_MAX = 200;

/** Called once, with null if the read can be served from the applied state, and otherwise with an error. */
export type ReadCallback = (error: ConcordError | null) => void;

interface WaitingRead {
  readonly done: ReadCallback;
  readonly deadline: number;
  readonly isUrgent: boolean;
}

interface ConfirmedRead extends WaitingRead {
  readonly index: number;
  /** True if `deadline` is the client's own, so that no time is left to retry on another node. */
  readonly isClientDeadline: boolean;
}

interface ReadSource {
  readonly raft: RaftGroup;
  readonly applied: number;
  readonly suspended: boolean;
}

export interface PendingReadsHost {
  now(): number;
  /** Returns a unique ID for a read index request. */
  nextContext(): number;
  nextHeartbeatRound(): number;
}

export class PendingReads {
  readonly #replica: ReadSource;
  readonly #host: PendingReadsHost;
  /** The reads that arrived in this loop iteration. They share one read index request. */
  #incoming: WaitingRead[] = [];
  #isUrgent = false;
  /** The reads that wait for a read index, by the ID (context) of the read index request. */
  readonly #awaitingIndex = new Map<number, readonly WaitingRead[]>();
  #awaitingIndexCount = 0;
  #awaitingApply: ConfirmedRead[] = [];
  #nextExpiryAt = Number.POSITIVE_INFINITY;

  constructor(replica: ReadSource, host: PendingReadsHost) {
    this.#replica = replica;
    this.#host = host;
  }

  get size(): number {
    return this.#incoming.length + this.#awaitingIndexCount + this.#awaitingApply.length;
  }

  get hasNew(): boolean {
    return this.#incoming.length > 0;
  }

  /** The monotonic time at which to call `expire`. Can be earlier than necessary. */
  get deadline(): number {
    return this.#nextExpiryAt;
  }

  add(deadline: number, done: ReadCallback, isUrgent: boolean): void {
    this.#incoming.push({ done, deadline, isUrgent });
    this.#isUrgent ||= isUrgent;
  }

  requestIndex(): void {
    if (this.#incoming.length === 0) return;
    const context = this.#host.nextContext();
    this.#awaitingIndex.set(context, this.#incoming);
    this.#awaitingIndexCount += this.#incoming.length;
    this.#trackDeadlines(this.#incoming);
    this.#replica.raft.requestReadIndex(context, this.#host.nextHeartbeatRound(), this.#host.now(), this.#isUrgent);
    this.#incoming = [];
    this.#isUrgent = false;
  }

  onReadIndexResults(results: readonly ReadIndexResult[]): void {
    for (const { context, index, refused } of results) {
      const reads = this.#awaitingIndex.get(context);
      if (reads === undefined) continue;
      this.#awaitingIndex.delete(context);
      this.#awaitingIndexCount -= reads.length;
      for (const read of reads) {
        if (refused) read.done(this.#unconfirmedError(read));
        else if (index <= this.#replica.applied && !this.#replica.suspended) read.done(null);
        else this.#awaitApplied(read, index);
      }
    }
  }

  /** Completes the confirmed reads whose read index is at most `applied`. */
  release(applied: number): void {
    while ((this.#awaitingApply[0]?.index ?? Number.POSITIVE_INFINITY) <= applied)
      this.#awaitingApply.shift()?.done(null);
  }

  expire(now: number): void {
    if (now < this.#nextExpiryAt) return;
    this.#nextExpiryAt = Number.POSITIVE_INFINITY;
    const isExpired = ({ deadline }: WaitingRead) => deadline <= now;
    for (const [context, reads] of this.#awaitingIndex) {
      const remaining = reads.filter((read) => !isExpired(read));
      if (remaining.length === 0) this.#awaitingIndex.delete(context);
      else this.#awaitingIndex.set(context, remaining);
      this.#awaitingIndexCount -= reads.length - remaining.length;
      this.#trackDeadlines(remaining);
      for (const read of reads.filter(isExpired)) read.done(this.#unconfirmedError(read));
    }
    const expired = this.#awaitingApply.filter(isExpired);
    this.#awaitingApply = this.#awaitingApply.filter((read) => !isExpired(read));
    this.#trackDeadlines(this.#awaitingApply);
    for (const { index, isClientDeadline, done } of expired) {
      const message = `this node has not applied entry ${index} of Raft group ${this.#replica.raft.id} yet`;
      done(new ConcordError(isClientDeadline ? 'DEADLINE' : 'NO_LEADER', message));
    }
  }

  failAll(error: ConcordError): void {
    const reads = [
      ...this.#incoming.splice(0),
      ...[...this.#awaitingIndex.values()].flat(),
      ...this.#awaitingApply.splice(0),
    ];
    this.#awaitingIndex.clear();
    this.#awaitingIndexCount = 0;
    for (const { done } of reads) done(error);
  }

  #awaitApplied({ done, deadline: clientDeadline, isUrgent }: WaitingRead, index: number): void {
    // A follower's non-urgent read tests this replica, so no other node can serve the read.
    const wait_ms = isUrgent || this.#replica.raft.isLeader ? APPLY_WAIT_MS_MAX : Number.POSITIVE_INFINITY;
    const deadline = Math.min(clientDeadline, this.#host.now() + wait_ms);
    this.#awaitingApply.push({ index, done, deadline, isUrgent, isClientDeadline: deadline === clientDeadline });
    this.#nextExpiryAt = Math.min(this.#nextExpiryAt, deadline);
  }

  #trackDeadlines(reads: readonly WaitingRead[]): void {
    for (const { deadline } of reads) this.#nextExpiryAt = Math.min(this.#nextExpiryAt, deadline);
  }

  #unconfirmedError({ deadline }: WaitingRead): ConcordError {
    return this.#host.now() >= deadline
      ? new ConcordError('DEADLINE', 'the read timed out before a majority of replicas confirmed the leader')
      : new ConcordError('NOT_LEADER');
  }
}
