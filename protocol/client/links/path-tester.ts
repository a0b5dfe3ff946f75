/** Tests with pings whether an open connection still reaches its node, and whether it carries large packets. */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import type { Connection } from '../../wire/connection.js';
import type { WireMessage } from '../../wire/messages.js';

/** The minimum time that a node gets to answer a ping before it counts as silent, or its path as broken. */
export const PONG_TIMEOUT_MS_MIN = 600;
/** After a long pause of this process, a connection is dropped if it receives nothing for this long. */
const PROBE_TIMEOUT_MS = 300;
/** Differs from the id of the idle checks' pings, whose response can date from before the pause. */
const PROBE_CORRELATION_ID = 1;
/**
 * A path is tested with this many pings, which nodes of all releases answer. With an id that takes five bytes, both the
 * pings and the pongs exceed a jumbo frame.
 */
const PATH_TEST_PINGS = 1000;
const PATH_TEST_CORRELATION_ID = 2 ** 31;

/** `reachability` needs one small pong. `large packets` needs large packets in both directions. */
export type PathTest = 'reachability' | 'large packets';

export interface PathTestHost {
  send(message: WireMessage): void;
  onPassed(test: PathTest): void;
  onFailed(test: PathTest): void;
}

/** The pong with the id `correlation` shows that large packets have passed in both directions. */
export function sendLargePings(send: (message: WireMessage) => void, correlation: number): void {
  for (let i = 0; i < PATH_TEST_PINGS; i++) send({ kind: 'ping', correlation: PATH_TEST_CORRELATION_ID });
  send({ kind: 'ping', correlation });
}

/** Each connection has its own tester, which runs one test at a time. */
export class PathTester {
  readonly #timers: TimerHeap;
  readonly #connection: Connection;
  readonly #handshake_ms: number;
  readonly #host: PathTestHost;
  readonly #timer = new CallbackTimer(() => this.#checkProgress(), false);
  #test: PathTest = 'reachability';
  #receivedBytes = 0;

  /** `handshake_ms` is how long the connection's handshake took, which grows with the node's load. */
  constructor(timers: TimerHeap, connection: Connection, handshake_ms: number, host: PathTestHost) {
    this.#timers = timers;
    this.#connection = connection;
    this.#handshake_ms = handshake_ms;
    this.#host = host;
  }

  get runningTest(): PathTest | undefined {
    return this.#timer.slot === UNSET_SLOT ? undefined : this.#test;
  }

  start(test: PathTest): void {
    this.#test = test;
    if (test === 'large packets') sendLargePings((message) => this.#host.send(message), PROBE_CORRELATION_ID);
    else this.#host.send({ kind: 'ping', correlation: PROBE_CORRELATION_ID });
    this.#wait();
  }

  onPong(correlation: number): void {
    if (correlation !== PROBE_CORRELATION_ID) return;
    this.stop();
    this.#host.onPassed(this.#test);
  }

  stop(): void {
    this.#timers.clear(this.#timer);
  }

  #wait(): void {
    this.#receivedBytes = this.#connection.receivedBytes;
    const pathTimeout_ms = Math.max(PONG_TIMEOUT_MS_MIN, 2 * this.#handshake_ms);
    this.#timer.skipsGrace = false;
    this.#timers.set(this.#timer, this.#test === 'large packets' ? pathTimeout_ms : PROBE_TIMEOUT_MS);
  }

  /** The last pong can be behind other data, in either direction. */
  #checkProgress(): void {
    if (this.#connection.isSlow || this.#connection.receivedBytes !== this.#receivedBytes) this.#wait();
    else this.#host.onFailed(this.#test);
  }
}
