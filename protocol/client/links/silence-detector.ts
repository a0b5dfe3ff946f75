/**
 * Decides whether a node is silent: a paused node keeps its connections open but sends nothing. Queries leave a silent
 * node within a second, long before the idle checks drop its connection. A node answers pings ahead of its queued work,
 * so a node that is merely busy is not silent.
 */
import { LIMITS } from '../../limits.js';
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import type { Connection } from '../../wire/connection.js';
import { PONG_TIMEOUT_MS_MIN } from './path-tester.js';

/** A connection that receives nothing for this long while a query is in flight gets a ping. */
const PING_AFTER_MS = 400;
export const IDLE_CHECK_INTERVAL_MS = 1000;
/** A connection is dropped after this many checks in a row find it idle. A ping follows the first. */
const IDLE_CHECKS_MAX = 3;
const SLOW_LINK_IDLE_CHECKS_MAX = 10;

export interface SilenceHost {
  isAwaitingResponse(): boolean;
  ping(): void;
  /** Called after each ping that is not part of an idle check. */
  onQuiet(): void;
  onSilent(): void;
}

/** Each connection has its own detector. */
export class SilenceDetector {
  readonly #timers: TimerHeap;
  readonly #connection: Connection;
  readonly #pongTimeout_ms: number;
  readonly #host: SilenceHost;
  readonly #timer = new CallbackTimer(() => this.#check(), false);
  #state: 'waiting' | 'pinged' | 'silent' = 'waiting';
  /** The received bytes when the current state began. */
  #receivedBytes = 0;
  #queriesInFlight = 0;
  /** One answered ping is enough for the queries before it. Otherwise a long poll would cause a stream of pings. */
  #hasQuerySincePing = false;
  #idleChecks = 0;
  /** Bytes received as of the last idle check. Part of a long message also shows that the node is alive. */
  #checkedBytes = 0;
  /** What has arrived since the last idle check. A response shows that the node receives, as a push does not. */
  #arrived: 'nothing' | 'pushes' | 'response' = 'response';

  constructor(timers: TimerHeap, connection: Connection, handshake_ms: number, host: SilenceHost) {
    this.#timers = timers;
    this.#connection = connection;
    this.#pongTimeout_ms = Math.max(PONG_TIMEOUT_MS_MIN, handshake_ms);
    this.#host = host;
  }

  /** True if the node has sent nothing since a ping whose response is overdue. */
  get isSilent(): boolean {
    if (this.#isPongOverdue) return true;
    // Without a query in flight, only the first idle check pings.
    return this.#idleChecks > 1 && !this.#connection.isSlow && this.#connection.receivedBytes === this.#checkedBytes;
  }

  get #isPongOverdue(): boolean {
    return this.#state === 'silent' && this.#isQuiet;
  }

  get #isQuiet(): boolean {
    return this.#receivedBytes === this.#connection.receivedBytes;
  }

  onMessage(): void {
    if (this.#arrived === 'nothing') this.#arrived = 'pushes';
  }

  onResponse(): void {
    this.#arrived = 'response';
  }

  /** Must be called every `IDLE_CHECK_INTERVAL_MS`. Returns the reason to drop the connection, if there is one. */
  checkIdle(wasPaused: boolean): string | undefined {
    const { isSlow, receivedBytes } = this.#connection;
    if (this.#hasProgressed(receivedBytes - this.#checkedBytes)) this.#idleChecks = 0;
    else if (!wasPaused) this.#idleChecks++;
    this.#arrived = 'nothing';
    this.#checkedBytes = receivedBytes;
    if (this.#idleChecks >= (isSlow ? SLOW_LINK_IDLE_CHECKS_MAX : IDLE_CHECKS_MAX))
      return `the node was unresponsive for ${(this.#idleChecks * IDLE_CHECK_INTERVAL_MS) / 1000} s`;
    if (this.#idleChecks === 1 || wasPaused) this.#host.ping();
    return undefined;
  }

  /**
   * Pushes are no progress while requests wait, because a node also pushes if nothing reaches it. A response can be
   * queued behind a large message or behind many pushed bytes, so both count as progress.
   */
  #hasProgressed(newBytes: number): boolean {
    if (this.#arrived !== 'pushes') return this.#arrived === 'response' || newBytes !== 0;
    return this.#connection.isSlow || newBytes > LIMITS.light_bytes_max || !this.#host.isAwaitingResponse();
  }

  /** Counts a query that begins (1) or ends (-1). */
  countInFlight(change: 1 | -1): void {
    this.#queriesInFlight += change;
    if (change < 0) return;
    this.#hasQuerySincePing = true;
    if (this.#timer.slot === UNSET_SLOT && !this.#isPongOverdue) this.#wait();
  }

  /** Pings the node now, unless a ping is unanswered. */
  ping(): void {
    if (this.#state !== 'waiting' && this.#isQuiet) return;
    this.#state = 'pinged';
    this.#receivedBytes = this.#connection.receivedBytes;
    this.#hasQuerySincePing = false;
    // A stall of this process delays the ping, and the timer has used up its grace if that has happened before.
    this.#timer.skipsGrace = false;
    this.#host.ping();
    this.#host.onQuiet();
    this.#timers.set(this.#timer, this.#pongTimeout_ms);
  }

  stop(): void {
    this.#timers.clear(this.#timer);
  }

  #wait(): void {
    this.#state = 'waiting';
    this.#receivedBytes = this.#connection.receivedBytes;
    this.#timers.set(this.#timer, PING_AFTER_MS);
  }

  #check(): void {
    if (this.#state === 'pinged' && this.#isQuiet) {
      this.#state = 'silent';
      this.#host.onSilent();
    } else if (this.#queriesInFlight > 0 && this.#hasQuerySincePing) {
      if (this.#isQuiet) this.ping();
      else this.#wait();
    }
  }
}
