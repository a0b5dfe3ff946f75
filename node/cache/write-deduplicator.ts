/** Deduplicates the cache writes sent to this node, so that a write resent on another connection runs only once. */
import { toOwned } from '../../protocol/encoding/owned-bytes.js';
import { deleteOldest } from '../../protocol/util/maps.js';
import type { MessageOf } from '../../protocol/wire/messages.js';

export type CacheWriteOutcome = MessageOf<'reply'> | MessageOf<'failure'>;

export interface DeduplicatorLimits {
  /** Maximum number of clients, and of unconfirmed writes per client. Further writes must be retried later. */
  readonly writers_max: number;
  readonly writes_per_writer_max: number;
  /** Maximum total size of stored outcomes. If an outcome does not fit, only the write's completion is recorded. */
  readonly bytes_max: number;
  /** Maximum number of idle clients, for which only the last sequence number is stored. */
  readonly idle_writers_max: number;
}

export const DEDUPLICATOR_LIMITS: Omit<DeduplicatorLimits, 'bytes_max'> = {
  writers_max: 16_384,
  writes_per_writer_max: 65_536,
  idle_writers_max: 65_536,
};
/** A client's write outcomes are dropped after this much idle time. Clients stop resending a write before then. */
const IDLE_TIMEOUT_MS = 60_000;

interface WriterState<R> {
  /** By sequence number: the write's pending request, its outcome, or null if the outcome was dropped. */
  readonly writesBySequence: Map<number, R | CacheWriteOutcome | null>;
  /** The client awaits no write up to this sequence number. Late duplicates of those writes are not executed. */
  confirmed: number;
  highestSequence: number;
  lastActiveAt_ms: number;
}

export interface SequencedWrite {
  readonly session: number;
  readonly number: number;
  readonly confirmed: number;
}

/** Tracks the clients that recently wrote to this node's cache, least recently active first. */
export class WriteDeduplicator<R extends object> {
  readonly #limits: DeduplicatorLimits;
  readonly #writers = new Map<number, WriterState<R>>();
  /** The highest sequence number of each idle client, to reject duplicates from a long-stalled process or network. */
  readonly #idleWriters = new Map<number, number>();
  #bytes = 0;

  constructor(limits: DeduplicatorLimits) {
    this.#limits = limits;
  }

  /**
   * Registers a write. Returns undefined if it is new and can run, or `full` if there is no capacity to track it. For a
   * duplicate, returns the outcome (null if dropped), or the earlier pending request, which `request` replaces.
   */
  begin(
    { session, number, confirmed }: SequencedWrite,
    request: R,
    now_ms: number,
  ): CacheWriteOutcome | R | null | undefined | 'full' {
    let writer = this.#writers.get(session);
    this.#writers.delete(session);
    this.#evictIdleWriters(now_ms);
    if (this.#writers.size >= this.#limits.writers_max) return 'full';
    if (writer === undefined) {
      const highestSequence = this.#idleWriters.get(session) ?? 0;
      this.#idleWriters.delete(session);
      writer = { writesBySequence: new Map(), confirmed: highestSequence, highestSequence, lastActiveAt_ms: now_ms };
    }
    this.#writers.set(session, writer);
    writer.lastActiveAt_ms = now_ms;
    writer.highestSequence = Math.max(writer.highestSequence, number);
    this.#dropConfirmed(writer, confirmed);
    if (number <= writer.confirmed) return null;
    const entry = writer.writesBySequence.get(number);
    if (entry === undefined && writer.writesBySequence.size >= this.#limits.writes_per_writer_max) return 'full';
    if (entry === undefined || (entry !== null && !isOutcome(entry))) writer.writesBySequence.set(number, request);
    return entry;
  }

  /** Records the outcome of a write, and returns the request that is waiting for it. */
  complete(session: number, number: number, outcome: CacheWriteOutcome): R | undefined {
    const writes = this.#writers.get(session)?.writesBySequence;
    const waiting = writes?.get(number);
    if (writes === undefined || waiting == null || isOutcome(waiting)) return undefined;
    const bytes = outcomeBytes(outcome);
    // After a definite error the write had no effect, so the client can retry it.
    if (outcome.kind === 'failure' && outcome.definite) writes.delete(number);
    else if (this.#bytes + bytes > this.#limits.bytes_max) writes.set(number, null);
    else {
      this.#bytes += bytes;
      writes.set(number, outcome.kind === 'reply' ? { ...outcome, result: toOwned(outcome.result) } : outcome);
    }
    return waiting;
  }

  #dropConfirmed(writer: WriterState<R>, confirmed: number): void {
    writer.confirmed = Math.max(writer.confirmed, confirmed);
    for (const [number, entry] of writer.writesBySequence) {
      if (number > writer.confirmed) return;
      writer.writesBySequence.delete(number);
      if (entry !== null && isOutcome(entry)) this.#bytes -= outcomeBytes(entry);
    }
  }

  #evictIdleWriters(now_ms: number): void {
    for (const [session, writer] of this.#writers) {
      if (now_ms - writer.lastActiveAt_ms < IDLE_TIMEOUT_MS) return;
      if ([...writer.writesBySequence.values()].some((entry) => entry !== null && !isOutcome(entry))) return;
      this.#dropConfirmed(writer, writer.highestSequence);
      this.#writers.delete(session);
      this.#idleWriters.set(session, writer.highestSequence);
      if (this.#idleWriters.size > this.#limits.idle_writers_max) deleteOldest(this.#idleWriters);
    }
  }
}

function isOutcome<R extends object>(write: R | CacheWriteOutcome): write is CacheWriteOutcome {
  return 'kind' in write;
}

function outcomeBytes(outcome: CacheWriteOutcome): number {
  return outcome.kind === 'reply' ? outcome.result.length : 0;
}
