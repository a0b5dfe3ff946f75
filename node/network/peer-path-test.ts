/**
 * One test of whether the path to a member carries large packets. It uses a connection of its own, so that it cannot
 * stall a link that still carries small messages.
 */
import { sendLargePings } from '../../protocol/client/links/path-tester.js';
import type { Env } from '../../protocol/platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';
import { type Connection, type ConnectionHandlers, dial } from '../../protocol/wire/connection.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';

/** Shorter than the member's own timeout for a hello, after which it would close the connection. */
const HANDSHAKE_TIMEOUT_MS = 3000;
/** The other pings on a link have lower IDs. */
const PING_IDS = { beforeLarge: 1000, afterLarge: 1001 } as const;

/**
 * `stalled`: the handshake passed, and large packets did not. `broke link`: the handshake stalled, and large packets
 * then broke a link that had just carried a ping. `unreachable`: not even small packets pass.
 */
export type PeerPathResult = 'passed' | 'stalled' | 'broke link' | 'unreachable' | 'unclear';

export interface PeerPathTestHost {
  readonly peer: string;
  readonly address: string;
  readonly hello: MessageOf<'hello'>;
  /** The idle time after which the link to the member is closed. */
  readonly linkTimeout_ms: number;
  /** How long large packets can make no progress on the test's own connection. */
  readonly stall_ms: number;
  canRiskLink(): boolean;
  sendOnLink(message: WireMessage): void;
  onResult(result: PeerPathResult): void;
}

export class PeerPathTest implements ConnectionHandlers<MessageOf<'welcome'>> {
  readonly #timers: TimerHeap;
  readonly #host: PeerPathTestHost;
  readonly #connection: Connection;
  readonly #startedAt_ms: number;
  readonly #timer = new CallbackTimer(() => this.#onTimeout(), false);
  #step: 'handshake' | 'large packets' | 'ping on link' | 'large packets on link' | 'done' = 'handshake';
  #stall_ms = 0;

  constructor(env: Env, timers: TimerHeap, host: PeerPathTestHost) {
    this.#timers = timers;
    this.#host = host;
    this.#startedAt_ms = timers.now();
    this.#connection = dial(env, host.address, host.hello, this);
    this.#wait(HANDSHAKE_TIMEOUT_MS);
  }

  stop(): void {
    this.#step = 'done';
    this.#timers.clear(this.#timer);
    this.#connection.destroy();
  }

  onLinkPong(correlation: number): void {
    if (this.#step === 'large packets on link' && correlation === PING_IDS.afterLarge) this.#finish('passed');
    if (this.#step !== 'ping on link' || correlation !== PING_IDS.beforeLarge || !this.#host.canRiskLink()) return;
    this.#step = 'large packets on link';
    sendLargePings((message) => this.#host.sendOnLink(message), PING_IDS.afterLarge);
    this.#wait(2 * this.#host.linkTimeout_ms);
  }

  /** A link that keeps stalling carries a ping only before its first large message. */
  onLinkUp(): void {
    if (this.#step === 'ping on link') this.#pingOnLink();
  }

  onLinkDown(): void {
    if (this.#step === 'large packets on link') this.#finish('broke link');
  }

  onReady(connection: Connection, welcome: MessageOf<'welcome'>): void {
    if (welcome.id !== this.#host.peer) {
      this.#finish('unreachable');
      return;
    }
    this.#step = 'large packets';
    // A handshake takes longer if the member is busy or distant.
    this.#stall_ms = Math.max(this.#host.stall_ms, 2 * (this.#timers.now() - this.#startedAt_ms));
    sendLargePings((message) => connection.send(message), PING_IDS.afterLarge);
    this.#wait(this.#stall_ms);
  }

  /** Only pongs are progress. The member also pushes small messages if nothing reaches it. */
  onMessage(_connection: Connection, message: WireMessage): void {
    if (message.kind !== 'pong' || this.#step !== 'large packets') return;
    if (message.correlation === PING_IDS.afterLarge) this.#finish('passed');
    else this.#wait(this.#stall_ms);
  }

  onClose({ failureCause }: Connection): void {
    if (this.#step !== 'handshake' && this.#step !== 'large packets') return;
    this.#finish(failureCause === undefined ? 'unclear' : 'unreachable');
  }

  /** A TLS handshake has large packets itself. Only the link can tell their loss from a member that is slow to accept. */
  #onTimeout(): void {
    if (this.#step === 'large packets') this.#finish('stalled');
    else if (this.#step !== 'handshake') this.#finish('unclear');
    else if (!this.#connection.isAwaitingWelcome) this.#finish('unreachable');
    else {
      this.#step = 'ping on link';
      this.#connection.destroy();
      this.#pingOnLink();
      this.#wait(2 * this.#host.linkTimeout_ms);
    }
  }

  #pingOnLink(): void {
    this.#host.sendOnLink({ kind: 'ping', correlation: PING_IDS.beforeLarge });
  }

  /** The timer has used up its grace if this process has stalled during an earlier wait. */
  #wait(ms: number): void {
    this.#timer.skipsGrace = false;
    this.#timers.set(this.#timer, ms);
  }

  #finish(result: PeerPathResult): void {
    this.stop();
    this.#host.onResult(result);
  }
}
