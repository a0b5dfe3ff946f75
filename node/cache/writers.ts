/** Remembers the writes that clients have sent to this node, so that a write which is sent again over another connection is done only once. */
import { deleteOldest } from '../../protocol/maps.js';
import type { MessageOf } from '../../protocol/messages.js';

/** The outcome of a write. */
export type CacheWriteOutcome = MessageOf<'reply'> | MessageOf<'failure'>;

/** Limits for what is remembered. */
export interface DeduplicatorLimits {
  /** Most clients, and most unconfirmed writes of each. Further ones have to wait. */
  readonly writers_max: number;
  readonly writes_max: number;
  /** Most bytes of all outcomes. Of an outcome that does not fit, only the fact that the write was done is remembered. */
  readonly bytes_max: number;
  /** Most silent clients: their outcomes are forgotten, and only their last number is remembered. */
  readonly idle_max: number;
}

const DEFAULT_LIMITS: DeduplicatorLimits = {
  writers_max: 16_384,
  writes_max: 65_536,
  bytes_max: 64 << 20,
  idle_max: 65_536,
};
/**
 * When a client has been silent for this long, the outcomes of its writes are forgotten, ms. The client stops sending a write again before that
 * (protocol/client/session/ask.ts).
 */
const IDLE_TIMEOUT_MS = 60_000;

interface WriterState<R> {
  /** By number of the write: the request that waits for it, or its outcome; null when the outcome is forgotten. */
  readonly writes: Map<number, R | CacheWriteOutcome | null>;
  /** The client waits for no write up to this number. Late copies of such writes are not done. */
  confirmed: number;
  /** The greatest number that has arrived. */
  highestSequence: number;
  lastActiveAt_ms: number;
}

/** A write that a client sends. */
export interface SequencedWrite {
  /** Identifies the client. */
  readonly session: number;
  readonly number: number;
  readonly confirmed: number;
}

/** The clients that have written here lately. The one that has been silent longest comes first. */
export class WriteDeduplicator<R extends object> {
  readonly #limits: DeduplicatorLimits;
  readonly #writers = new Map<number, WriterState<R>>();
  /**
   * For each client that has been silent for long, the greatest number that has arrived. Copies of its writes may still arrive from a process or a network that
   * was stuck for longer than that: they are not done again.
   */
  readonly #idleWriters = new Map<number, number>();
  #bytes = 0;

  constructor(limits = DEFAULT_LIMITS) {
    this.#limits = limits;
  }

  /**
   * Begins a write for `request`. Returns undefined when it is new and may be done now. Otherwise returns its outcome, or the earlier request that waited for
   * it and is now replaced by this one; null when the outcome is forgotten; `full` when there is no room to remember the write.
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
      writer = { writes: new Map(), confirmed: highestSequence, highestSequence, lastActiveAt_ms: now_ms };
    }
    this.#writers.set(session, writer);
    writer.lastActiveAt_ms = now_ms;
    writer.highestSequence = Math.max(writer.highestSequence, number);
    this.#confirm(writer, confirmed);
    if (number <= writer.confirmed) return null;
    const entry = writer.writes.get(number);
    if (entry === undefined && writer.writes.size >= this.#limits.writes_max) return 'full';
    if (entry === undefined || (entry !== null && !isOutcome(entry))) writer.writes.set(number, request);
    return entry;
  }

  /** Records the outcome of a write. Returns the request that waits for it. */
  complete(session: number, number: number, outcome: CacheWriteOutcome): R | undefined {
    const writes = this.#writers.get(session)?.writes;
    const waiting = writes?.get(number);
    if (writes === undefined || waiting == null || isOutcome(waiting)) return undefined;
    const bytes = bytesOf(outcome);
    // A write that was definitely not done may be sent again.
    if (outcome.kind === 'failure' && outcome.definite) writes.delete(number);
    else if (this.#bytes + bytes > this.#limits.bytes_max) writes.set(number, null);
    else {
      this.#bytes += bytes;
      writes.set(number, outcome);
    }
    return waiting;
  }

  #confirm(writer: WriterState<R>, confirmed: number): void {
    writer.confirmed = Math.max(writer.confirmed, confirmed);
    for (const [number, entry] of writer.writes) {
      if (number > writer.confirmed) return;
      writer.writes.delete(number);
      if (entry !== null && isOutcome(entry)) this.#bytes -= bytesOf(entry);
    }
  }

  #evictIdleWriters(now_ms: number): void {
    for (const [session, writer] of this.#writers) {
      if (now_ms - writer.lastActiveAt_ms < IDLE_TIMEOUT_MS) return;
      if ([...writer.writes.values()].some((entry) => entry !== null && !isOutcome(entry))) return;
      this.#confirm(writer, writer.highestSequence);
      this.#writers.delete(session);
      this.#idleWriters.set(session, writer.highestSequence);
      if (this.#idleWriters.size > this.#limits.idle_max) deleteOldest(this.#idleWriters);
    }
  }
}

function isOutcome<R extends object>(write: R | CacheWriteOutcome): write is CacheWriteOutcome {
  return 'kind' in write;
}

function bytesOf(outcome: CacheWriteOutcome): number {
  return outcome.kind === 'reply' ? outcome.result.length : 0;
}
