/**
 * A simulated network: which process listens where, which ones can reach each other, and the faults of what they send (the connections themselves are in
 * connection.ts).
 */
import type { Listener, Network, Random, Socket, SocketHandlers, TlsConnectOptions } from '../../protocol/env.js';
import { Connection } from './connection.js';
import type { SimulatedProcess, SimulatedTime } from './time.js';

/** A connect without an answer is tried again after this, then after twice as long, and so on, ms. */
const SYN_RETRY_MS = 1000;

interface ListeningProcess {
  readonly process: SimulatedProcess;
  readonly accept: (socket: Socket) => SocketHandlers;
}

/** Faults of frames between members: the probability of each, from 0 to 1. */
export interface FrameFaults {
  readonly lose: number;
  readonly duplicate: number;
  readonly reorder: number;
}

export class SimulatedNetwork {
  /** One-way delay of a segment: from `min` to `min + spread`, ms. */
  delay_ms = { min: 0.1, spread: 0.4 };
  /** How often written bytes arrive in two pieces, from 0 to 1. */
  splitProbability = 0;
  /**
   * Faults of frames on connections between `members`, except for the first frame in each direction: nodes must not rely on more than datagrams would promise.
   * All other connections deliver everything in order, like TCP, and so do these when it is null.
   */
  frameFaults: FrameFaults | null = null;
  readonly members = new Set<string>();
  /** If true, nodes require a login of each connection made `asNobody`. All others count as having a certificate. */
  hasCertificates = false;
  /** Called for every frame between members when it is sent. */
  tap: ((from: string, to: string, body: Buffer) => void) | null = null;
  /** Called for every frame between members with the time until it arrives, ms; null when it does not. */
  onFrameInFlight: ((from: string, to: string, body: Buffer, ms: number | null) => void) | null = null;
  /** Called for each fault that happens. */
  onFault: (fault: string) => void = () => {};
  readonly time: SimulatedTime;
  readonly random: Random;
  readonly #listeners = new Map<string, ListeningProcess>();
  /** The machine of each address: the first one that listened there. */
  readonly #machineByAddress = new Map<string, string>();
  readonly #connections = new Set<Connection>();
  readonly #blocked = new Set<string>();
  /** For each direction, the bytes that pass in a millisecond. */
  readonly #bandwidthLimits = new Map<string, number>();
  /** Processes whose machines have no power. */
  readonly #poweredOff = new Set<string>();
  #nextPort = 50_000;

  constructor(time: SimulatedTime, random: Random) {
    this.time = time;
    this.random = random;
  }

  /** The network for one process. */
  forProcess(process: SimulatedProcess): Network {
    return {
      connect: (address, handlers, meeting) => this.#connect(process, address, handlers, meeting),
      listen: (address, accept, done) => this.#listen(process, address, accept, done),
    };
  }

  /** From now on nothing from `from` reaches `to`. Connections stay open, and what is sent waits. */
  block(from: string, to: string): void {
    this.#blocked.add(directionKey(from, to));
  }

  /** What `from` sends reaches `to` again, beginning with what has waited. */
  unblock(from: string, to: string): void {
    this.#blocked.delete(directionKey(from, to));
    for (const connection of this.#connections) if (connection.connects(from, to)) connection.deliverPending();
  }

  /** Removes all blocks and speed limits. */
  heal(): void {
    this.#blocked.clear();
    this.#bandwidthLimits.clear();
    for (const connection of this.#connections) connection.deliverPending();
  }

  /** True when there are no blocks and no speed limits. */
  get isUnimpaired(): boolean {
    return (
      this.#blocked.size === 0 && [...this.#bandwidthLimits.values()].every((rate) => rate === Number.POSITIVE_INFINITY)
    );
  }

  isBlocked(from: string, to: string): boolean {
    return this.#blocked.size > 0 && this.#blocked.has(directionKey(from, to));
  }

  /** Limits the speed from `from` to `to`; Infinity removes the limit. */
  throttle(from: string, to: string, bytes_per_ms: number): void {
    this.#bandwidthLimits.set(directionKey(from, to), bytes_per_ms);
  }

  /** The time that these bytes take besides their delay, ms. */
  transmissionDelay(from: string, to: string, bytes: number): number {
    if (this.#bandwidthLimits.size === 0) return 0;
    return bytes / (this.#bandwidthLimits.get(directionKey(from, to)) ?? Number.POSITIVE_INFINITY);
  }

  /** Breaks every connection between two processes. */
  reset(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.connects(a, b)) connection.reset();
  }

  /** Nothing passes any more on the connections that exist between two processes. New connections work. */
  blackhole(a: string, b: string): void {
    for (const connection of this.#connections) if (connection.connects(a, b)) connection.isBlackholed = true;
  }

  /** Breaks every connection between two processes as `a` sees it. `b` does not notice as long as messages from `a` are blocked. */
  resetOneSide(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.connects(a, b)) connection.drop(a);
  }

  /** Breaks every connection between two processes in the middle of a transfer: the present one, or else the next. */
  resetMidTransfer(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.connects(a, b)) connection.truncate();
  }

  /** A process has ended: its port is free, and the other ends get a reset. */
  onProcessExit(process: SimulatedProcess): void {
    this.#detachProcess(process, (connection) => connection.onProcessExit(process, true));
  }

  /** A machine has lost its power: its port is silent, and the other ends are told nothing. */
  onPowerLoss(process: SimulatedProcess): void {
    this.#poweredOff.add(process.name);
    this.#detachProcess(process, (connection) => connection.onProcessExit(process, false));
  }

  /** The machine has power again: it answers messages on unknown connections with a reset. */
  onPowerOn(name: string): void {
    if (!this.#poweredOff.delete(name)) return;
    for (const connection of [...this.#connections]) connection.onReboot(name);
  }

  isPoweredOff(name: string): boolean {
    return this.#poweredOff.has(name);
  }

  drawDelay(): number {
    return this.delay_ms.min + this.randomFraction() * this.delay_ms.spread;
  }

  /** A random number from 0 to 1. */
  randomFraction(): number {
    return this.random.uint32() / 0x1_0000_0000;
  }

  forget(connection: Connection): void {
    this.#connections.delete(connection);
  }

  #detachProcess(process: SimulatedProcess, end: (connection: Connection) => void): void {
    for (const [address, host] of this.#listeners) if (host.process === process) this.#listeners.delete(address);
    for (const connection of [...this.#connections]) end(connection);
  }

  #connect(process: SimulatedProcess, address: string, handlers: SocketHandlers, meeting?: TlsConnectOptions): Socket {
    const connection = new Connection(this, process, address, this.#nextPort++);
    if (this.hasCertificates) connection.acceptor.certified = meeting?.asNobody !== true;
    connection.initiator.handlers = handlers;
    this.#connections.add(connection);
    this.time.schedule(this.drawDelay(), () => this.#attemptConnect(connection, address, SYN_RETRY_MS), null);
    return connection.initiator;
  }

  #attemptConnect(connection: Connection, address: string, retry_ms: number): void {
    const { initiator, acceptor } = connection;
    if (initiator.isClosed || initiator.destroyed) {
      acceptor.onProcessExit(false);
      return;
    }
    const from = initiator.process?.name ?? '';
    const machine = this.#machineByAddress.get(address) ?? '';
    if (this.#poweredOff.has(machine) || this.isBlocked(from, machine) || this.isBlocked(machine, from)) {
      this.time.schedule(retry_ms, () => this.#attemptConnect(connection, address, retry_ms * 2), null);
      return;
    }
    const host = this.#listeners.get(address);
    if (host === undefined) {
      initiator.emitClose(Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: 'ECONNREFUSED' }));
      acceptor.onProcessExit(false);
      return;
    }
    acceptor.process = host.process;
    host.process.run(() => {
      if (acceptor.isClosed) return;
      acceptor.handlers = host.accept(acceptor);
      // Bytes that were written before the connection was open may have arrived already.
      initiator.deliver();
    });
    this.time.schedule(this.drawDelay(), () => initiator.emitOpen(), null);
  }

  /** True while a process listens on that address. */
  isListening(address: string): boolean {
    return this.#listeners.has(address);
  }

  #listen(
    process: SimulatedProcess,
    wanted: string,
    accept: (socket: Socket) => SocketHandlers,
    done: (error: Error | null, listener: Listener | null) => void,
  ): void {
    const address = wanted.replace(/:0$/, () => `:${this.#nextPort++}`);
    const isInUse = this.#listeners.has(address);
    const host: ListeningProcess = { process, accept };
    if (!isInUse) this.#listeners.set(address, host);
    this.#machineByAddress.set(address, process.name);
    const close = (closed: () => void) => {
      if (this.#listeners.get(address) === host) this.#listeners.delete(address);
      process.defer(closed);
    };
    process.defer(() => {
      if (isInUse) done(Object.assign(new Error(`${address} is already in use`), { code: 'EADDRINUSE' }), null);
      else done(null, { address, close });
    });
  }
}

function directionKey(from: string, to: string): string {
  return `${from}>${to}`;
}
