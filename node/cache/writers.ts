/** Remembers the writes that clients have sent to this node, so that a write which is sent again over another connection is done only once. */
import { deleteOldest } from '../../protocol/maps.js';
import type { MessageOf } from '../../protocol/messages.js';

/** The outcome of a write. */
export type Outcome = MessageOf<'reply'> | MessageOf<'failure'>;

/** Limits for what is remembered. */
export interface WriterLimits {
  /** Most clients, and most unconfirmed writes of each. Further ones have to wait. */
  readonly writers_max: number;
  readonly writes_max: number;
  /** Most bytes of all outcomes. Of an outcome that does not fit, only the fact that the write was done is remembered. */
  readonly bytes_max: number;
  /** Most silent clients: their outcomes are forgotten, and only their last number is remembered. */
  readonly silent_max: number;
}

const WRITER_LIMITS: WriterLimits = {
  writers_max: 16_384,
  writes_max: 65_536,
  bytes_max: 64 << 20,
  silent_max: 65_536,
};
/**
 * When a client has been silent for this long, the outcomes of its writes are forgotten, ms. The client stops sending a write again before that
 * (protocol/client/session/ask.ts).
 */
const SILENCE_MS = 60_000;

interface Writer<R> {
  /** By number of the write: the request that waits for it, or its outcome; null when the outcome is forgotten. */
  readonly writes: Map<number, R | Outcome | null>;
  /** The client waits for no write up to this number. Late copies of such writes are not done. */
  confirmed: number;
  /** The greatest number that has arrived. */
  last: number;
  heard_ms: number;
}

/** A write that a client sends. */
export interface Numbered {
  /** Identifies the client. */
  readonly session: number;
  readonly number: number;
  readonly confirmed: number;
}

/** The clients that have written here lately. The one that has been silent longest comes first. */
export class Writers<R extends object> {
  readonly #limits: WriterLimits;
  readonly #writers = new Map<number, Writer<R>>();
  /**
   * For each client that has been silent for long, the greatest number that has arrived. Copies of its writes may still arrive from a process or a network that
   * was stuck for longer than that: they are not done again.
   */
  readonly #silent = new Map<number, number>();
  #bytes = 0;

  constructor(limits = WRITER_LIMITS) {
    this.#limits = limits;
  }

  /**
   * Begins a write for `request`. Returns undefined when it is new and may be done now. Otherwise returns its outcome, or the earlier request that waited for
   * it and is now replaced by this one; null when the outcome is forgotten; `full` when there is no room to remember the write.
   */
  begin({ session, number, confirmed }: Numbered, request: R, now_ms: number): Outcome | R | null | undefined | 'full' {
    let writer = this.#writers.get(session);
    this.#writers.delete(session);
    this.#forgetSilent(now_ms);
    if (this.#writers.size >= this.#limits.writers_max) return 'full';
    if (writer === undefined) {
      const last = this.#silent.get(session) ?? 0;
      this.#silent.delete(session);
      writer = { writes: new Map(), confirmed: last, last, heard_ms: now_ms };
    }
    this.#writers.set(session, writer);
    writer.heard_ms = now_ms;
    writer.last = Math.max(writer.last, number);
    this.#confirm(writer, confirmed);
    if (number <= writer.confirmed) return null;
    const known = writer.writes.get(number);
    if (known === undefined && writer.writes.size >= this.#limits.writes_max) return 'full';
    if (known === undefined || (known !== null && !isOutcome(known))) writer.writes.set(number, request);
    return known;
  }

  /** Records the outcome of a write. Returns the request that waits for it. */
  end(session: number, number: number, outcome: Outcome): R | undefined {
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

  #confirm(writer: Writer<R>, confirmed: number): void {
    writer.confirmed = Math.max(writer.confirmed, confirmed);
    for (const [number, known] of writer.writes) {
      if (number > writer.confirmed) return;
      writer.writes.delete(number);
      if (known !== null && isOutcome(known)) this.#bytes -= bytesOf(known);
    }
  }

  #forgetSilent(now_ms: number): void {
    for (const [session, writer] of this.#writers) {
      if (now_ms - writer.heard_ms < SILENCE_MS) return;
      if ([...writer.writes.values()].some((known) => known !== null && !isOutcome(known))) return;
      this.#confirm(writer, writer.last);
      this.#writers.delete(session);
      this.#silent.set(session, writer.last);
      if (this.#silent.size > this.#limits.silent_max) deleteOldest(this.#silent);
    }
  }
}

function isOutcome<R extends object>(write: R | Outcome): write is Outcome {
  return 'kind' in write;
}

function bytesOf(outcome: Outcome): number {
  return outcome.kind === 'reply' ? outcome.result.length : 0;
}
