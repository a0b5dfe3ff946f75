/** An environment for client library tests, with simulated time and network, and hosts that can be paused or killed. */
import { createRenewer, type KeepaliveThread } from '../../../protocol/client/keepalive/renewer.js';
import type { Env, Network, Random, Scheduler } from '../../../protocol/platform/env.js';
import { SimulatedNetwork } from '../../simulation/environment/network.js';
import { type SimulatedProcess, SimulatedTime, seededRandom } from '../../simulation/environment/time.js';

/** A deterministic `Env` in which all events run in order of simulated time. */
export class FakeEnv implements Env {
  /** The client's scheduler. Its timers do not fire while the client is blocked or paused. */
  readonly scheduler: Scheduler;
  /** The scheduler for everything except the client. It keeps running while the client is blocked or paused. */
  readonly externalScheduler: Scheduler;
  /** The network as the client sees it. Each listening address is a separate simulated host. */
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
      listen: (address, accept, done) =>
        this.#network.forProcess(this.#getOrCreateHost(address)).listen(address, accept, done),
    };
  }

  /** One-way network latency, in ms. */
  get latency_ms(): number {
    return this.#network.delay_ms.min;
  }

  set latency_ms(ms: number) {
    this.#network.delay_ms = { min: ms, spread: 0 };
  }

  /** Returns a random integer from 0 to `below` - 1. */
  randomBelow(below: number): number {
    return this.random.uint32() % below;
  }

  /** Runs the simulation until `condition` is true. Throws if that takes more than `limit_ms` of simulated time. */
  async until(condition: () => boolean, limit_ms = 60_000): Promise<void> {
    const end_ms = this.#time.now() + limit_ms;
    await flushPromises();
    while (!condition()) {
      if (!this.#runNextInstant(end_ms))
        throw new Error(`condition not met within ${limit_ms} ms: ${condition.toString()}`);
      await flushPromises();
    }
  }

  /** Advances simulated time by `ms`. */
  async pass(ms: number): Promise<void> {
    const end_ms = this.#time.now() + ms;
    await flushPromises();
    while (this.#runNextInstant(end_ms)) await flushPromises();
  }

  /** Runs the simulation until `promise` settles, and returns its value or throws its error. */
  async result<T>(promise: Promise<T>): Promise<T> {
    let done = false;
    const onSettled = () => {
      done = true;
    };
    promise.then(onSettled, onSettled);
    await this.until(() => done);
    return await promise;
  }

  /** Runs the simulation until `promise` rejects, and returns the error. Throws if the promise resolves. */
  async failure<E>(promise: Promise<unknown>): Promise<E> {
    try {
      await this.result(promise);
    } catch (error) {
      return error as E;
    }
    throw new Error('expected a rejection');
  }

  /** Creates the client's keepalive thread, as a simulated thread of the client process. */
  readonly deputy = (): KeepaliveThread => {
    const thread = this.#client.addThread();
    const sendCommand = createRenewer({ scheduler: thread, network: this.#network.forProcess(thread) });
    return { now: () => thread.now(), keep: (session) => thread.defer(() => sendCommand(0, session)) };
  };

  /** Blocks the client's event loop until `resumeClient` is called. */
  blockClient(): void {
    this.#client.blockEventLoop();
  }

  /** Pauses the client process, as SIGSTOP would. */
  pauseClient(): void {
    this.#client.pause();
  }

  /** Resumes the client, which first runs its overdue timers and then receives the pending input. */
  resumeClient(): void {
    this.#client.resume();
  }

  /** Pauses the process that listens at `address`, as SIGSTOP would. Its connections stay open but unresponsive. */
  pauseHost(address: string): void {
    this.#hosts.get(address)?.pause();
  }

  /** Resumes the process that listens at `address`, which then receives its pending input. */
  resumeHost(address: string): void {
    this.#hosts.get(address)?.resume();
  }

  /** Resets every connection from the client to `address`. */
  resetConnections(address: string): void {
    this.#time.schedule(0, () => this.#network.reset(address, this.#client.name), null);
  }

  /** Kills the process that listens at `address`. */
  kill(address: string): void {
    const host = this.#hosts.get(address);
    if (host === undefined) return;
    this.#hosts.delete(address);
    host.kill();
    this.#network.onProcessExit(host);
  }

  #getOrCreateHost(address: string): SimulatedProcess {
    const host = this.#hosts.get(address) ?? this.#time.createProcess(address, true);
    this.#hosts.set(address, host);
    return host;
  }

  /** Runs all events of the next instant. Returns false if there is no event before `end_ms`. */
  #runNextInstant(end_ms: number): boolean {
    if (!this.#time.step(end_ms)) return false;
    while (this.#time.step(this.#time.now()));
    return true;
  }
}

/** Resolves once the callbacks of all settled promises have run. */
function flushPromises(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}
