/**
 * Finds out when a relayed link can return to the direct path. It tests that path on a connection of its own, so a path
 * that is still broken delays no request.
 */
import { Backoff } from '../../platform/backoff.js';
import type { Env, Timer } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import type { Connection, ConnectionHandlers } from '../../wire/connection.js';
import type { MessageOf, WireMessage } from '../../wire/messages.js';
import { PathTester } from './path-tester.js';

/** With jitter, the first test begins after 40 to 80 s, so the clients of an overloaded node do not return together. */
const TEST_DELAY_MS_MIN = 80_000;
const TEST_DELAY_MS_MAX = 8 * TEST_DELAY_MS_MIN;
/** After a passed test, the link is asked at this interval whether it can change its path without failing a request. */
const RETURN_INTERVAL_MS = 100;
/** A passed test is out of date after this time. */
const RESULT_VALID_MS = 10_000;

export interface DirectPathHost {
  dial(handlers: ConnectionHandlers<MessageOf<'welcome'>>): Connection;
  isSameNode(welcome: MessageOf<'welcome'>): boolean;
  /** Reconnects on the direct path. Returns false if the link must keep its connection for now. */
  tryReturn(): boolean;
}

export class DirectPathMonitor implements ConnectionHandlers<MessageOf<'welcome'>> {
  readonly #env: Env;
  readonly #timers: TimerHeap;
  readonly #host: DirectPathHost;
  readonly #backoff: Backoff;
  readonly #testTimer = new CallbackTimer(() => this.#startTest());
  readonly #returnTimer = new CallbackTimer(() => this.#tryReturn());
  #secretRefresh: Timer | undefined;
  #connection: Connection | undefined;
  #tester: PathTester | undefined;
  /** Kept until the test begins, so that a change from one relay to another does not lengthen the delay. */
  #delay_ms: number | undefined;
  #testedAt_ms = 0;

  constructor(env: Env, timers: TimerHeap, host: DirectPathHost) {
    this.#env = env;
    this.#timers = timers;
    this.#host = host;
    this.#backoff = new Backoff(TEST_DELAY_MS_MIN, TEST_DELAY_MS_MAX, env.random);
  }

  /** Called when the link is up through a relay. */
  start(): void {
    // A passed test does not reset the backoff, because a path can pass every test and still stall requests.
    if (this.#timers.now() - this.#testedAt_ms > TEST_DELAY_MS_MAX) this.#backoff.reset();
    this.#scheduleTest();
  }

  stop(): void {
    this.#timers.clear(this.#testTimer);
    this.#timers.clear(this.#returnTimer);
    this.#secretRefresh?.cancel();
    this.#secretRefresh = undefined;
    this.#tester?.stop();
    this.#tester = undefined;
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.destroy();
  }

  #scheduleTest(): void {
    this.stop();
    this.#delay_ms ??= this.#backoff.nextDelayMs();
    this.#timers.set(this.#testTimer, this.#delay_ms);
  }

  #startTest(): void {
    this.#delay_ms = undefined;
    this.#testedAt_ms = this.#timers.now();
    const onRefreshed = (error: Error | null) => {
      if (error === null) this.#connection = this.#host.dial(this);
      else this.#scheduleTest();
    };
    const source = this.#env.network.identity?.source;
    if (source === undefined) onRefreshed(null);
    else this.#secretRefresh = source.refresh(onRefreshed);
  }

  #tryReturn(): void {
    if (this.#timers.now() - this.#testedAt_ms > RESULT_VALID_MS) this.#scheduleTest();
    else if (!this.#host.tryReturn()) this.#timers.set(this.#returnTimer, RETURN_INTERVAL_MS);
  }

  onReady(connection: Connection, welcome: MessageOf<'welcome'>): void {
    if (!this.#host.isSameNode(welcome)) {
      this.#scheduleTest();
      return;
    }
    this.#tester = new PathTester(this.#timers, connection, this.#timers.now() - this.#testedAt_ms, {
      send: (message) => connection.send(message),
      onPassed: () => {
        this.stop();
        this.#tryReturn();
      },
      onFailed: () => this.#scheduleTest(),
    });
    this.#tester.start('large packets');
  }

  onMessage(_connection: Connection, message: WireMessage): void {
    if (message.kind === 'pong') this.#tester?.onPong(message.correlation);
  }

  onClose(connection: Connection): void {
    if (connection === this.#connection) this.#scheduleTest();
  }
}
