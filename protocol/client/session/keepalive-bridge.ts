/** Passes the session and its routes from the event loop to the keepalive thread, and reads back its renewals. */
import type { Timer } from '../../platform/env.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { withClaim } from '../../wire/client-claims.js';
import { FrameWriter } from '../../wire/frame.js';
import { addMessage } from '../../wire/message-codec.js';
import type { WireMessage } from '../../wire/messages.js';
import type { KeepaliveRoute, KeepaliveSession, KeepaliveThread } from '../keepalive/renewer.js';
import type { Link, PushMessage } from '../links/link.js';
import type { Queries } from './calls/query.js';

/** The uptime clock's resolution. To be safe, the keepalive thread's renewals count as sent this much earlier. */
const CLOCK_RESOLUTION_MS = 10;
/** A constant id is enough, because each connection of the keepalive thread has at most one keepalive in flight. */
const CORRELATION_ID = 1;
const SECRET_REFRESH_INTERVAL_MS = 10_000;
/** With `max_blocked_ms`, how often per TTL the event loop shows the keepalive thread that it is running. */
const HEARTBEATS_PER_TTL = 10;
/** If the event loop blocks, the keepalive thread stands by for at most this part of the TTL. */
const STANDBY_TTL_FRACTION = 1 / 10;
/** The standby begins just before the thread would take over. */
const STANDBY_START_TTL_FRACTION = 0.45;
/** The part of the TTL in which the thread can try its own connection anyway. It retries every tenth of the TTL. */
const THREAD_TURN = { start: 0.65, end: 0.76 };

export class KeepaliveBridge {
  readonly #thread: KeepaliveThread | undefined;
  readonly #queries: Queries;
  readonly #ttl_ms: number;
  readonly #max_blocked_ms: number;
  readonly #renewUntil: KeepaliveSession['renewUntil'];
  readonly #heartbeatTimer = new CallbackTimer(() => this.#recordHeartbeat());
  #standByUntil: KeepaliveSession['standByUntil'];
  readonly #standbyTimer = new CallbackTimer(() => this.#extendStandby());
  /** True once the application has requested a message, lock or permit, which it would lose with the session. */
  #isActive = false;
  #session = 0;
  /** The routes and the trust settings that the keepalive thread has for this session, as JSON. */
  #sentSettings = '';
  #renewalTimes: KeepaliveSession['renewed'] | undefined;
  /** How far the keepalive thread's clock is ahead of the event loop's clock. */
  #clockOffset_ms = 0;
  /** When the event loop sent its last acknowledged keepalive. */
  #renewed_ms = 0;
  #secretRefreshed_ms = 0;
  #secretRefresh: Timer | undefined;

  /** Without a `thread`, only the event loop renews the session. */
  constructor(thread: KeepaliveThread | undefined, queries: Queries, ttl_ms: number, max_blocked_ms?: number) {
    this.#thread = thread;
    this.#queries = queries;
    this.#ttl_ms = ttl_ms;
    this.#max_blocked_ms = max_blocked_ms ?? Number.POSITIVE_INFINITY;
    if (thread !== undefined && max_blocked_ms !== undefined)
      this.#renewUntil = new BigInt64Array(new SharedArrayBuffer(BigInt64Array.BYTES_PER_ELEMENT));
    queries.links.watch(this);
  }

  /** When the keepalive thread sent its last acknowledged keepalive, by the event loop's clock. */
  get threadRenewed_ms(): number {
    const sent_us = this.#renewalTimes === undefined ? 0n : Atomics.load(this.#renewalTimes, 1);
    return sent_us === 0n
      ? Number.NEGATIVE_INFINITY
      : Number(sent_us) / 1000 - this.#clockOffset_ms - CLOCK_RESOLUTION_MS;
  }

  /** Enables the keepalive thread. Called before the application acquires a message, lock or permit. */
  activate(): void {
    if (this.#isActive || this.#thread === undefined) return;
    this.#isActive = true;
    this.#updateThread();
    this.#refreshSecret(this.#queries.timers.now());
  }

  /** `sent_ms` is when the request that opened the session was sent. */
  beginSession(session: number, sent_ms: number): void {
    if (this.#thread === undefined) return;
    this.#session = session;
    this.#sentSettings = '';
    this.#renewalTimes = new BigInt64Array(new SharedArrayBuffer(2 * BigInt64Array.BYTES_PER_ELEMENT));
    this.#standByUntil = new BigInt64Array(new SharedArrayBuffer(BigInt64Array.BYTES_PER_ELEMENT));
    this.#clockOffset_ms = this.#thread.now() - this.#queries.timers.now();
    this.#secretRefreshed_ms = sent_ms;
    this.recordRenewal(sent_ms);
    this.#updateThread();
  }

  /** Records that the event loop renewed the session with a keepalive that it sent at `sent_ms`. */
  recordRenewal(sent_ms: number): void {
    if (this.#renewalTimes !== undefined)
      Atomics.store(this.#renewalTimes, 0, BigInt(Math.floor((sent_ms + this.#clockOffset_ms) * 1000)));
    this.#renewed_ms = sent_ms;
    const { timers } = this.#queries;
    if (this.#isActive)
      timers.set(this.#standbyTimer, sent_ms + this.#ttl_ms * STANDBY_START_TTL_FRACTION - timers.now());
    this.#refreshSecret(sent_ms);
  }

  /** Reloads the secret, because the keepalive thread's connections need a new secret after a CA change. */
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

  onPush(_link: Link, { kind }: PushMessage): void {
    if (kind === 'leaders' || kind === 'avoided') this.#extendStandby();
  }

  onLeaderChanged(group: string): void {
    if (group === COORDINATION_GROUP) this.#updateThread();
  }

  endSession(): void {
    if (this.#renewalTimes === undefined) return;
    this.#renewalTimes = undefined;
    this.#secretRefresh?.cancel();
    this.#queries.timers.clear(this.#heartbeatTimer);
    this.#queries.timers.clear(this.#standbyTimer);
    if (this.#isActive) this.#thread?.keep(null);
  }

  /** The event loop counts as blocked from the time at which its next heartbeat is due. */
  #recordHeartbeat(): void {
    if (this.#renewUntil === undefined) return;
    this.#queries.timers.set(this.#heartbeatTimer, this.#ttl_ms / HEARTBEATS_PER_TTL);
    const until_ms = this.#heartbeatTimer.at_ms + this.#clockOffset_ms + this.#max_blocked_ms;
    Atomics.store(this.#renewUntil, 0, BigInt(Math.floor(until_ms * 1000)));
  }

  /**
   * While the event loop runs, a late keepalive usually waits for an election or for an overloaded leader, which the
   * connections of a whole fleet's threads would delay further. The thread still gets one turn before the lease ends.
   */
  #extendStandby(): void {
    const { links, timers } = this.#queries;
    if (!this.#isActive || this.#renewalTimes === undefined || this.#standByUntil === undefined) return;
    const now_ms = timers.now();
    const standby_ms = this.#ttl_ms * STANDBY_TTL_FRACTION;
    const renewed_ms = Math.max(this.#renewed_ms, this.threadRenewed_ms);
    const next_ms = Math.max(standby_ms / 2, renewed_ms + this.#ttl_ms * STANDBY_START_TTL_FRACTION - now_ms);
    timers.set(this.#standbyTimer, next_ms);
    let until_ms = now_ms + standby_ms;
    if (!links.awaitsElection(COORDINATION_GROUP)) {
      if (links.leaderLink(COORDINATION_GROUP)?.isSlow) return;
      if (now_ms < renewed_ms + this.#ttl_ms * THREAD_TURN.end)
        until_ms = Math.min(until_ms, renewed_ms + this.#ttl_ms * THREAD_TURN.start);
    }
    Atomics.store(this.#standByUntil, 0, BigInt(Math.floor((until_ms + this.#clockOffset_ms) * 1000)));
  }

  #updateThread(): void {
    if (!this.#isActive || this.#renewalTimes === undefined) return;
    this.#recordHeartbeat();
    this.#extendStandby();
    const routes = this.#queries.links.routesFor(COORDINATION_GROUP);
    const trust = this.#queries.links.identity?.trust ?? null;
    // Most changes of the links leave these equal, and a message to the thread costs more than the comparison.
    const settings = JSON.stringify([routes, trust]);
    if (settings === this.#sentSettings) return;
    this.#sentSettings = settings;
    const ways = routes.map(({ address, hello }): KeepaliveRoute => {
      const features = withClaim(hello.features, 'purpose', 'keepalive');
      const isShared = !this.#queries.links.isMemberAddress(address);
      return { address, hello: encodeFrame({ ...hello, features }), isShared };
    });
    this.#thread?.keep({
      ttl_ms: this.#ttl_ms,
      renewed: this.#renewalTimes,
      renewUntil: this.#renewUntil,
      standByUntil: this.#standByUntil,
      ways,
      trust,
      question: encodeFrame({ kind: 'keepalive', correlation: CORRELATION_ID, session: this.#session }),
      yes: encodeFrame({ kind: 'answer', correlation: CORRELATION_ID, value: true }),
    });
  }
}

/** Encodes `message` into its own buffer, because posting a view to a thread copies the whole underlying buffer. */
function encodeFrame(message: WireMessage): Uint8Array {
  const writer = new FrameWriter();
  addMessage(writer, message);
  return Uint8Array.from(writer.take() ?? []);
}
