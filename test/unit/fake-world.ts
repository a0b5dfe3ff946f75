/** An outside world for tests of the client library: simulated time and network, and hosts that can be stopped, cut off and killed. */
import { createRenewer, type KeepaliveThread } from '../../protocol/client/session/deputy/deputy.js';
import type { Env, Network, Random, Scheduler } from '../../protocol/env.js';
import { SimulatedNetwork } from '../simulation/network.js';
import { type SimulatedProcess, SimulatedTime, seededRandom } from '../simulation/time.js';

/** The world. Everything in it happens in order of virtual time, the same way each time. */
export class FakeEnv implements Env {
  /** Of the client, and of tests that want to happen in its time. */
  readonly scheduler: Scheduler;
  /** Of all others: it goes on while the client computes or sleeps. */
  readonly externalScheduler: Scheduler;
  /** As the client sees it; whoever listens is a host of its own. */
  readonly network: Network;
  readonly random: Random;
  readonly #time = new SimulatedTime();
  readonly #client: SimulatedProcess;
  readonly #network: SimulatedNetwork;
  readonly #hosts = new Map<string, SimulatedProcess>();

  constructor(seed = 1) {
    const client = this.#time.createProcess('client', true);
    this.random = seededRandom(seed);
    this.externalScheduler = this.#time.createProcess('outside', true);
    this.#client = client;
    this.#network = new SimulatedNetwork(this.#time, seededRandom(seed));
    this.latency_ms = 1;
    this.scheduler = {
      now: () => client.now(),
      after: (delay_ms, task) => client.after(delay_ms, task),
      defer: (task) => client.defer(task),
    };
    this.network = {
      connect: (address, handlers) => this.#network.forProcess(client).connect(address, handlers),
      listen: (address, accept, done) => this.#network.forProcess(this.#host(address)).listen(address, accept, done),
    };
  }

  /** Time that anything takes from one end of a connection to the other, ms. */
  get latency_ms(): number {
    return this.#network.delay_ms.min;
  }

  set latency_ms(ms: number) {
    this.#network.delay_ms = { min: ms, spread: 0 };
  }

  /** An integer of 0 to `below` - 1. */
  randomBelow(below: number): number {
    return this.random.uint32() % below;
  }

  /** Lets things happen until `condition` holds. Throws when it does not within `limit_ms` of virtual time. */
  async until(condition: () => boolean, limit_ms = 60_000): Promise<void> {
    const end_ms = this.#time.now() + limit_ms;
    await flushPromises();
    while (!condition()) {
      if (!this.#step(end_ms)) throw new Error(`condition not met within ${limit_ms} ms: ${condition.toString()}`);
      await flushPromises();
    }
  }

  /** Lets `ms` of virtual time pass. */
  async pass(ms: number): Promise<void> {
    const end_ms = this.#time.now() + ms;
    await flushPromises();
    while (this.#step(end_ms)) await flushPromises();
  }

  /** Lets things happen until `promise` is settled, and gives what it came to. */
  async result<T>(promise: Promise<T>): Promise<T> {
    let done = false;
    const onSettled = () => {
      done = true;
    };
    promise.then(onSettled, onSettled);
    await this.until(() => done);
    return await promise;
  }

  /** As `result`, for a promise that is expected to be rejected. */
  async failure<E>(promise: Promise<unknown>): Promise<E> {
    try {
      await this.result(promise);
    } catch (error) {
      return error as E;
    }
    throw new Error('expected a rejection');
  }

  /** A client's deputy, in a thread of the same process. */
  readonly deputy = (): KeepaliveThread => {
    const thread = this.#client.addThread();
    const sendCommand = createRenewer({ scheduler: thread, network: this.#network.forProcess(thread) });
    return { now: () => thread.now(), keep: (session) => thread.defer(() => sendCommand(0, session)) };
  };

  /** The loop of the client is busy from now on, until it wakes. */
  blockClient(): void {
    this.#client.blockEventLoop();
  }

  /** Stops the process of the client, as SIGSTOP does. */
  pauseClient(): void {
    this.#client.pause();
  }

  /** It goes on: with timers that are late, then with all that has arrived meanwhile. */
  resumeClient(): void {
    this.#client.resume();
  }

  /** Stops the process behind `address`, as SIGSTOP does: its connections stay open and silent. */
  pauseHost(address: string): void {
    this.#hosts.get(address)?.pause();
  }

  /** It goes on, and finds all that has arrived meanwhile. */
  resumeHost(address: string): void {
    this.#hosts.get(address)?.resume();
  }

  /** Breaks every connection to `address`. */
  resetConnections(address: string): void {
    this.#time.schedule(0, () => this.#network.reset(address, this.#client.name), null);
  }

  /** Ends the process behind `address`. */
  kill(address: string): void {
    const host = this.#hosts.get(address);
    if (host === undefined) return;
    this.#hosts.delete(address);
    host.kill();
    this.#network.onProcessExit(host);
  }

  #host(address: string): SimulatedProcess {
    const host = this.#hosts.get(address) ?? this.#time.createProcess(address, true);
    this.#hosts.set(address, host);
    return host;
  }

  /** Lets everything of the next instant happen; false when there is nothing before `end_ms`. */
  #step(end_ms: number): boolean {
    if (!this.#time.step(end_ms)) return false;
    while (this.#time.step(this.#time.now()));
    return true;
  }
}

/** After the continuations of all promises that are settled have run. */
function flushPromises(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}
