/**
 * A simulated network: which process listens where, which ones can reach each other, and the faults of what they send (the connections themselves are in
 * connection.ts).
 */
import type { Listener, Network, Random, Socket, SocketHandlers, TlsConnectOptions } from '../../protocol/env.js';
import { Connection } from './connection.js';
import type { Process, SimulatedTime } from './time.js';

/** A connect without an answer is tried again after this, then after twice as long, and so on, ms. */
const SYN_RETRY_MS = 1000;

interface Host {
  readonly process: Process;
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
  split = 0;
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
  travels: ((from: string, to: string, body: Buffer, ms: number | null) => void) | null = null;
  /** Called for each fault that happens. */
  count: (fault: string) => void = () => {};
  readonly time: SimulatedTime;
  readonly random: Random;
  readonly #hosts = new Map<string, Host>();
  /** The machine of each address: the first one that listened there. */
  readonly #machines = new Map<string, string>();
  readonly #connections = new Set<Connection>();
  readonly #blocked = new Set<string>();
  /** For each direction, the bytes that pass in a millisecond. */
  readonly #clogged = new Map<string, number>();
  /** Processes whose machines have no power. */
  readonly #dark = new Set<string>();
  #ports = 50_000;

  constructor(time: SimulatedTime, random: Random) {
    this.time = time;
    this.random = random;
  }

  /** The network for one process. */
  of(process: Process): Network {
    return {
      connect: (address, handlers, meeting) => this.#connect(process, address, handlers, meeting),
      listen: (address, accept, done) => this.#listen(process, address, accept, done),
    };
  }

  /** From now on nothing from `from` reaches `to`. Connections stay open, and what is sent waits. */
  block(from: string, to: string): void {
    this.#blocked.add(direction(from, to));
  }

  /** What `from` sends reaches `to` again, beginning with what has waited. */
  unblock(from: string, to: string): void {
    this.#blocked.delete(direction(from, to));
    for (const connection of this.#connections) if (connection.joins(from, to)) connection.release();
  }

  /** Removes all blocks and speed limits. */
  heal(): void {
    this.#blocked.clear();
    this.#clogged.clear();
    for (const connection of this.#connections) connection.release();
  }

  /** True when there are no blocks and no speed limits. */
  get isCalm(): boolean {
    return this.#blocked.size === 0 && [...this.#clogged.values()].every((rate) => rate === Number.POSITIVE_INFINITY);
  }

  isBlocked(from: string, to: string): boolean {
    return this.#blocked.size > 0 && this.#blocked.has(direction(from, to));
  }

  /** Limits the speed from `from` to `to`; Infinity removes the limit. */
  clog(from: string, to: string, bytes_per_ms: number): void {
    this.#clogged.set(direction(from, to), bytes_per_ms);
  }

  /** The time that these bytes take besides their delay, ms. */
  transmission(from: string, to: string, bytes: number): number {
    if (this.#clogged.size === 0) return 0;
    return bytes / (this.#clogged.get(direction(from, to)) ?? Number.POSITIVE_INFINITY);
  }

  /** Breaks every connection between two processes. */
  reset(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.joins(a, b)) connection.reset();
  }

  /** Nothing passes any more on the connections that exist between two processes. New connections work. */
  silence(a: string, b: string): void {
    for (const connection of this.#connections) if (connection.joins(a, b)) connection.isSilenced = true;
  }

  /** Breaks every connection between two processes as `a` sees it. `b` does not notice as long as messages from `a` are blocked. */
  drop(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.joins(a, b)) connection.drop(a);
  }

  /** Breaks every connection between two processes in the middle of a transfer: the present one, or else the next. */
  cut(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.joins(a, b)) connection.cut();
  }

  /** A process has ended: its port is free, and the other ends get a reset. */
  died(process: Process): void {
    this.#leave(process, (connection) => connection.abandon(process, true));
  }

  /** A machine has lost its power: its port is silent, and the other ends are told nothing. */
  lostPower(process: Process): void {
    this.#dark.add(process.name);
    this.#leave(process, (connection) => connection.abandon(process, false));
  }

  /** The machine has power again: it answers messages on unknown connections with a reset. */
  poweredOn(name: string): void {
    if (!this.#dark.delete(name)) return;
    for (const connection of [...this.#connections]) connection.disown(name);
  }

  isDark(name: string): boolean {
    return this.#dark.has(name);
  }

  delay(): number {
    return this.delay_ms.min + this.chance() * this.delay_ms.spread;
  }

  /** A random number from 0 to 1. */
  chance(): number {
    return this.random.uint32() / 0x1_0000_0000;
  }

  forget(connection: Connection): void {
    this.#connections.delete(connection);
  }

  #leave(process: Process, end: (connection: Connection) => void): void {
    for (const [address, host] of this.#hosts) if (host.process === process) this.#hosts.delete(address);
    for (const connection of [...this.#connections]) end(connection);
  }

  #connect(process: Process, address: string, handlers: SocketHandlers, meeting?: TlsConnectOptions): Socket {
    const connection = new Connection(this, process, address, this.#ports++);
    if (this.hasCertificates) connection.far.certified = meeting?.asNobody !== true;
    connection.near.handlers = handlers;
    this.#connections.add(connection);
    this.time.add(this.delay(), () => this.#arrive(connection, address, SYN_RETRY_MS), null);
    return connection.near;
  }

  #arrive(connection: Connection, address: string, retry_ms: number): void {
    const { near, far } = connection;
    if (near.gone || near.destroyed) {
      far.abandon(false);
      return;
    }
    const from = near.process?.name ?? '';
    const machine = this.#machines.get(address) ?? '';
    if (this.#dark.has(machine) || this.isBlocked(from, machine) || this.isBlocked(machine, from)) {
      this.time.add(retry_ms, () => this.#arrive(connection, address, retry_ms * 2), null);
      return;
    }
    const host = this.#hosts.get(address);
    if (host === undefined) {
      near.shut(Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: 'ECONNREFUSED' }));
      far.abandon(false);
      return;
    }
    far.process = host.process;
    host.process.run(() => {
      if (far.gone) return;
      far.handlers = host.accept(far);
      // Bytes that were written before the connection was open may have arrived already.
      near.deliver();
    });
    this.time.add(this.delay(), () => near.opened(), null);
  }

  /** True while a process listens on that address. */
  listensOn(address: string): boolean {
    return this.#hosts.has(address);
  }

  #listen(
    process: Process,
    wanted: string,
    accept: (socket: Socket) => SocketHandlers,
    done: (error: Error | null, listener: Listener | null) => void,
  ): void {
    const address = wanted.replace(/:0$/, () => `:${this.#ports++}`);
    const taken = this.#hosts.has(address);
    const host: Host = { process, accept };
    if (!taken) this.#hosts.set(address, host);
    this.#machines.set(address, process.name);
    const close = (closed: () => void) => {
      if (this.#hosts.get(address) === host) this.#hosts.delete(address);
      process.defer(closed);
    };
    process.defer(() => {
      if (taken) done(Object.assign(new Error(`${address} is already in use`), { code: 'EADDRINUSE' }), null);
      else done(null, { address, close });
    });
  }
}

function direction(from: string, to: string): string {
  return `${from}>${to}`;
}
