/** What the event loop tells the deputy about its session, and what it learns from it. */
import type { Timer } from '../../../env.js';
import { FrameWriter } from '../../../frame.js';
import { COORDINATION_GROUP } from '../../../groups.js';
import type { Message } from '../../../messages.js';
import { addMessage } from '../../../wire.js';
import type { Queries } from '../ask.js';
import type { KeepaliveRoute, KeepaliveSession, KeepaliveThread } from './deputy.js';

/** The clocks of the loop and the deputy advance in steps of this length, ms. To be safe, a keepalive of the deputy counts as sent one step earlier. */
const CLOCK_RESOLUTION_MS = 10;
/** Correlation id of the deputy: each of its connections carries a single question. */
const CORRELATION_ID = 1;
/** Minimum interval between two reads of the secret for the deputy, ms. */
const SECRET_REFRESH_INTERVAL_MS = 10_000;

export class KeepaliveBridge {
  readonly #thread: KeepaliveThread | undefined;
  readonly #queries: Queries;
  readonly #ttl_ms: number;
  /** The program was given something that it would lose with the session. */
  #isActive = false;
  #session = 0;
  #renewalTimes: KeepaliveSession['renewed'] | undefined;
  /** How far the clock of the deputy is ahead of that of the loop, ms. */
  #clockOffset_ms = 0;
  #secretRefreshed_ms = 0;
  #secretRefresh: Timer | undefined;

  /** Without a `deputy` only the loop renews the session. */
  constructor(thread: KeepaliveThread | undefined, queries: Queries, ttl_ms: number) {
    this.#thread = thread;
    this.#queries = queries;
    this.#ttl_ms = ttl_ms;
    queries.links.watch(this);
  }

  /** When the deputy sent its last keepalive that was answered, by the clock of the loop, ms. */
  get threadRenewed_ms(): number {
    const sent_us = this.#renewalTimes === undefined ? 0n : Atomics.load(this.#renewalTimes, 1);
    return sent_us === 0n
      ? Number.NEGATIVE_INFINITY
      : Number(sent_us) / 1000 - this.#clockOffset_ms - CLOCK_RESOLUTION_MS;
  }

  /** The program is going to be given something that it would lose with the session: from now on the deputy renews it. */
  activate(): void {
    if (this.#isActive || this.#thread === undefined) return;
    this.#isActive = true;
    this.#updateThread();
    this.#refreshSecret(this.#queries.timers.now());
  }

  /** A session was opened. `sent_ms`: when that was asked for. */
  beginSession(session: number, sent_ms: number): void {
    if (this.#thread === undefined) return;
    this.#session = session;
    this.#renewalTimes = new BigInt64Array(new SharedArrayBuffer(2 * BigInt64Array.BYTES_PER_ELEMENT));
    this.#clockOffset_ms = this.#thread.now() - this.#queries.timers.now();
    this.#secretRefreshed_ms = sent_ms;
    this.recordRenewal(sent_ms);
    this.#updateThread();
  }

  /** The loop has renewed the session by a keepalive that it sent at `sent_ms`. */
  recordRenewal(sent_ms: number): void {
    if (this.#renewalTimes !== undefined)
      Atomics.store(this.#renewalTimes, 0, BigInt(Math.floor((sent_ms + this.#clockOffset_ms) * 1000)));
    this.#refreshSecret(sent_ms);
  }

  /** The loop's connections outlive a change of CA, but the deputy connects anew each time and needs the new secret. */
  #refreshSecret(now_ms: number): void {
    if (
      !this.#isActive ||
      this.#renewalTimes === undefined ||
      now_ms - this.#secretRefreshed_ms < SECRET_REFRESH_INTERVAL_MS
    )
      return;
    this.#secretRefreshed_ms = now_ms;
    this.#secretRefresh?.cancel();
    this.#secretRefresh = this.#queries.links.identity?.source?.refresh(() => this.#updateThread());
  }

  onLinksChanged(): void {
    this.#updateThread();
  }

  onLeaderChanged(group: string): void {
    if (group === COORDINATION_GROUP) this.#updateThread();
  }

  /** The session has ended, or is not renewed any more. */
  endSession(): void {
    if (this.#renewalTimes === undefined) return;
    this.#renewalTimes = undefined;
    this.#secretRefresh?.cancel();
    if (this.#isActive) this.#thread?.keep(null);
  }

  #updateThread(): void {
    if (!this.#isActive || this.#renewalTimes === undefined) return;
    const ways = this.#queries.links.routesFor(COORDINATION_GROUP).map(({ address, hello }): KeepaliveRoute => {
      return { address, hello: encodeFrame(hello) };
    });
    this.#thread?.keep({
      ttl_ms: this.#ttl_ms,
      renewed: this.#renewalTimes,
      ways,
      trust: this.#queries.links.identity?.trust ?? null,
      question: encodeFrame({ kind: 'keepalive', correlation: CORRELATION_ID, session: this.#session }),
      yes: encodeFrame({ kind: 'answer', correlation: CORRELATION_ID, value: true }),
    });
  }
}

/** The frame with `message`, in memory of its own: a message to a thread carries all memory behind its bytes. */
function encodeFrame(message: Message): Uint8Array {
  const writer = new FrameWriter();
  addMessage(writer, message);
  return Uint8Array.from(writer.take() ?? []);
}
