/** A simulated network: listening addresses, reachability between processes, delays and frame faults. */
import { formatAddress, hasHostName, parseAddress } from '../../../protocol/platform/address.js';
import type {
  Listener,
  Network,
  Random,
  Socket,
  SocketHandlers,
  TlsConnectOptions,
} from '../../../protocol/platform/env.js';
import { Connection } from './connection.js';
import type { SimulatedProcess, SimulatedTime } from './time.js';

/** Delay before an unanswered connection attempt is retried, in ms. It doubles with each retry. */
const SYN_RETRY_MS = 1000;

interface ListeningProcess {
  readonly process: SimulatedProcess;
  readonly accept: (socket: Socket) => SocketHandlers;
}

/** Probabilities, from 0 to 1, that a frame between members is lost, duplicated or reordered. */
export interface FrameFaults {
  readonly lose: number;
  readonly duplicate: number;
  readonly reorder: number;
}

export class SimulatedNetwork {
  /** One-way delay of a packet, from `min` to `min + spread`, in ms. */
  delay_ms = { min: 0.1, spread: 0.4 };
  /** Probability that a write arrives in two pieces. */
  splitProbability = 0;
  /**
   * Faults of frames between `members`, except the first frame in each direction. Nodes must not rely on more than
   * datagram guarantees. If null, and on all other connections, delivery is reliable and ordered, like TCP.
   */
  frameFaults: FrameFaults | null = null;
  readonly members = new Set<string>();
  /**
   * If true, nodes require a login on each connection that a client opens without a certificate (`asNobody`). All other
   * connections count as having a certificate.
   */
  hasCertificates = false;
  /** The size of a TLS handshake's packets. If a path drops them, TCP connects, but the socket never opens. */
  handshake_bytes = 0;
  /** Called whenever a frame is sent between members. */
  tap: ((from: string, to: string, body: Buffer) => void) | null = null;
  /** Called for every frame between members with its delay in ms, or with null if it is lost or blocked. */
  onFrameInFlight: ((from: string, to: string, body: Buffer, ms: number | null) => void) | null = null;
  /** Called with the fault's name whenever a network fault occurs. */
  onFault: (fault: string) => void = () => {};
  /** The IP address of each process that has its own. */
  readonly hostByProcess = new Map<string, string>();
  /** Returns the IP address that a listener sees for connections from `host`, which NAT or a proxy can change. */
  translateSource: (host: string) => string = (host) => host;
  /** If set, it resolves the host name of each connection attempt. `done` gets '' if the name does not exist. */
  lookup: ((host: string, done: (resolved: string) => void) => void) | null = null;
  /** Addresses that drop connection attempts without a response. */
  readonly silentAddresses = new Set<string>();
  readonly time: SimulatedTime;
  readonly random: Random;
  readonly #listeners = new Map<string, ListeningProcess>();
  /** The name of the machine that last listened on each address. */
  readonly #machineByAddress = new Map<string, string>();
  readonly #connections = new Set<Connection>();
  readonly #blockedDirections = new Set<string>();
  /** Bandwidth limit of each throttled direction, in bytes per ms. */
  readonly #bandwidthLimits = new Map<string, number>();
  /** For each process with slow links, a source of the extra delay of each packet from or to it, in ms. */
  readonly #extraDelays = new Map<string, () => number>();
  readonly #packetSizeLimits = new Map<string, number>();
  /** For each process that accepts connections slowly: the time per connection, and when its accept queue is empty. */
  readonly #acceptQueues = new Map<string, { readonly interval_ms: number; emptyAt: number }>();
  /** Names of the processes whose machines have no power. */
  readonly #poweredOff = new Set<string>();
  #nextPort = 50_000;

  constructor(time: SimulatedTime, random: Random) {
    this.time = time;
    this.random = random;
  }

  /** Returns the network interface for one process. */
  forProcess(process: SimulatedProcess): Network {
    return {
      connect: (address, handlers, meeting) => this.#connect(process, address, handlers, meeting),
      listen: (address, accept, done) => this.#listen(process, address, accept, done),
    };
  }

  /** Blocks all traffic from `from` to `to`. Connections stay open, and the data waits until the block is lifted. */
  block(from: string, to: string): void {
    this.#blockedDirections.add(directionKey(from, to));
  }

  /** Unblocks traffic from `from` to `to`, and delivers the data that has waited. */
  unblock(from: string, to: string): void {
    this.#blockedDirections.delete(directionKey(from, to));
    for (const connection of this.#connections) if (connection.connects(from, to)) connection.deliverPending();
  }

  /** Removes all blocks, bandwidth limits and extra delays. */
  heal(): void {
    this.#blockedDirections.clear();
    this.#bandwidthLimits.clear();
    this.#extraDelays.clear();
    this.#packetSizeLimits.clear();
    for (const connection of this.#connections) connection.deliverPending();
  }

  /** True if no link is blocked, throttled, delayed or limited in its packet size. */
  get isUnimpaired(): boolean {
    return (
      this.#blockedDirections.size === 0 &&
      this.#extraDelays.size === 0 &&
      [...this.#bandwidthLimits.values(), ...this.#packetSizeLimits.values()].every((max) => !Number.isFinite(max))
    );
  }

  isBlocked(from: string, to: string): boolean {
    return this.#blockedDirections.size > 0 && this.#blockedDirections.has(directionKey(from, to));
  }

  /** Limits the bandwidth from `from` to `to`. Infinity removes the limit. */
  throttle(from: string, to: string, bytes_per_ms: number): void {
    this.#bandwidthLimits.set(directionKey(from, to), bytes_per_ms);
  }

  /** Delays each packet between a process and any other by `drawDelay()` ms. null removes the delay. */
  delayPackets(name: string, drawDelay: (() => number) | null): void {
    if (drawDelay === null) this.#extraDelays.delete(name);
    else this.#extraDelays.set(name, drawDelay);
  }

  drawExtraDelay(from: string, to: string): number {
    if (this.#extraDelays.size === 0 || from === to) return 0;
    return (this.#extraDelays.get(from)?.() ?? 0) + (this.#extraDelays.get(to)?.() ?? 0);
  }

  /** Drops writes above `bytes` from `from` to `to`. As in TCP, nothing that follows on that connection arrives. */
  limitPacketSize(from: string, to: string, bytes: number): void {
    this.#packetSizeLimits.set(directionKey(from, to), bytes);
  }

  isPacketTooLarge(from: string, to: string, bytes: number): boolean {
    return this.#packetSizeLimits.size > 0 && bytes > (this.#packetSizeLimits.get(directionKey(from, to)) ?? bytes);
  }

  /** Makes a process accept one connection per interval, as Node.js accepts one per iteration of a busy event loop. */
  throttleAccepts(name: string, interval_ms: number): void {
    this.#acceptQueues.set(name, { interval_ms, emptyAt: 0 });
  }

  /** Returns the time that a bandwidth limit adds to the delay of `bytes`, in ms. */
  transmissionDelay(from: string, to: string, bytes: number): number {
    if (this.#bandwidthLimits.size === 0) return 0;
    return bytes / (this.#bandwidthLimits.get(directionKey(from, to)) ?? Number.POSITIVE_INFINITY);
  }

  /** Resets every connection between two processes. */
  reset(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.connects(a, b)) connection.reset();
  }

  /** Silently drops all traffic on the existing connections between two processes. New connections work. */
  blackhole(a: string, b: string): void {
    for (const connection of this.#connections) if (connection.connects(a, b)) connection.isBlackholed = true;
  }

  /** Resets every connection between two processes at `a`. `b` does not notice while traffic from `a` is blocked. */
  resetOneSide(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.connects(a, b)) connection.resetAtProcess(a);
  }

  /** Resets every connection between two processes in the middle of its current or next transfer. */
  resetMidTransfer(a: string, b: string): void {
    for (const connection of [...this.#connections]) if (connection.connects(a, b)) connection.truncate();
  }

  /** Frees the ports of a process that has exited, and sends a reset to its peers. */
  onProcessExit(process: SimulatedProcess): void {
    this.#detachProcess(process, (connection) => connection.onProcessExit(process, true));
  }

  /** Cuts the power of a process's machine: its ports stop responding, and its peers are not notified. */
  onPowerLoss(process: SimulatedProcess): void {
    this.#poweredOff.add(process.name);
    this.#detachProcess(process, (connection) => connection.onProcessExit(process, false));
  }

  /** Restores a machine's power. It then responds with a reset to packets on its old connections. */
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

  /** Returns a random number from 0 to 1. */
  randomFraction(): number {
    return this.random.uint32() / 0x1_0000_0000;
  }

  removeConnection(connection: Connection): void {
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
    const connectTo = (to: string) =>
      this.time.schedule(this.drawDelay(), () => this.#attemptConnect(connection, to, SYN_RETRY_MS), null);
    if (this.lookup === null || !hasHostName(address)) connectTo(this.#resolveOwnHost(process, address));
    else {
      const { host, port } = parseAddress(address);
      this.lookup(host, (resolved) => {
        if (resolved !== '') return void connectTo(formatAddress(resolved, port));
        connection.initiator.emitClose(Object.assign(new Error(`ENOTFOUND ${host}`), { code: 'ENOTFOUND' }));
        connection.acceptor.onProcessExit(false);
      });
    }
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
    const isSilent = this.#poweredOff.has(machine) || this.silentAddresses.has(address);
    if (isSilent || this.isBlocked(from, machine) || this.isBlocked(machine, from)) {
      this.time.schedule(retry_ms, () => this.#attemptConnect(connection, address, retry_ms * 2), null);
      return;
    }
    const host = this.#listeners.get(address);
    if (host === undefined) {
      initiator.emitClose(Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: 'ECONNREFUSED' }));
      acceptor.onProcessExit(false);
      return;
    }
    if (
      [
        [from, machine],
        [machine, from],
      ].some(([a = '', b = '']) => this.isPacketTooLarge(a, b, this.handshake_bytes))
    ) {
      initiator.process?.run(() => initiator.handlers?.established?.());
      acceptor.onProcessExit(false);
      return;
    }
    acceptor.process = host.process;
    const accept = () => {
      if (acceptor.isClosed) return;
      acceptor.handlers = host.accept(acceptor);
      // Deliver any bytes that arrived before the connection was accepted.
      initiator.deliver();
    };
    const queue = this.#acceptQueues.get(machine);
    if (queue === undefined) host.process.run(accept);
    else {
      queue.emptyAt = Math.max(queue.emptyAt, this.time.now()) + queue.interval_ms;
      this.time.schedule(queue.emptyAt - this.time.now(), accept, host.process);
    }
    this.time.schedule(this.drawDelay(), () => initiator.emitOpen(), null);
  }

  isListening(address: string): boolean {
    return this.#listeners.has(address);
  }

  #listen(
    process: SimulatedProcess,
    wanted: string,
    accept: (socket: Socket) => SocketHandlers,
    done: (error: Error | null, listener: Listener | null) => void,
  ): void {
    const bound = wanted.replace(/:0$/, () => `:${this.#nextPort++}`);
    const address = this.#resolveOwnHost(process, bound);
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
      else done(null, { address: bound, close });
    });
  }

  /** For a process with its own IP address, `[::]` and 127.0.0.1 stand for that address. */
  #resolveOwnHost({ name }: SimulatedProcess, address: string): string {
    const host = this.hostByProcess.get(name);
    if (host === undefined || !/^(?:\[::\]|127\.0\.0\.1):/.test(address)) return address;
    return formatAddress(host.replace(/^::ffff:/, ''), parseAddress(address).port);
  }
}

function directionKey(from: string, to: string): string {
  return `${from}>${to}`;
}
