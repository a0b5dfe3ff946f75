/**
 * A simulated TCP connection: its two endpoints, the bytes in flight between them, and the ways in which it can close.
 */

import { LIMITS } from '../../../protocol/limits.js';
import { formatAddress } from '../../../protocol/platform/address.js';
import type { Socket, SocketHandlers } from '../../../protocol/platform/env.js';
import { decodeMessage } from '../../../protocol/wire/message-codec.js';
import type { FrameFaults, SimulatedNetwork } from './network.js';
import type { SimulatedProcess } from './time.js';

/** A socket's `write` signals backpressure if more than this number of bytes are in flight. */
const HIGH_WATER_BYTES = 64 << 10;
/** Maximum extra delay of a reordered frame, in ms. */
const REORDER_DELAY_MS_MAX = 30;
/** Probability that a duplicated frame is delayed by up to `STALE_DUPLICATE_MS_MAX`. */
const STALE_DUPLICATE_PROBABILITY = 0.05;
const STALE_DUPLICATE_MS_MAX = 4000;
/** On a throttled link, bytes arrive in pieces of this size, which is that of a TLS record. */
const THROTTLED_PIECE_BYTES = 16 << 10;
const LENGTH_PREFIX_BYTES = 4;

/** Data in flight, or a signal that the sender has ended, closed or reset the connection. */
interface Packet {
  readonly payload: Buffer | 'end' | 'close' | 'reset';
  readonly arrivesAt: number;
}

export class Connection {
  /**
   * True if the connection's hello has the client role. A node also uses that role to join the cluster or to proxy a
   * client.
   */
  isClientConnection = false;
  /** True if a firewall has lost the connection's state: it drops all traffic, and neither endpoint is notified. */
  isBlackholed = false;
  readonly initiator: SimulatedSocket;
  readonly acceptor: SimulatedSocket;
  readonly #network: SimulatedNetwork;

  constructor(network: SimulatedNetwork, process: SimulatedProcess, address: string, port: number) {
    this.#network = network;
    this.initiator = new SimulatedSocket(network, this, process, address);
    const host = network.hostByProcess.get(process.name);
    const source = host === undefined ? `${process.name}:${port}` : formatAddress(network.translateSource(host), port);
    this.acceptor = new SimulatedSocket(network, this, null, source);
    this.initiator.peer = this.acceptor;
    this.acceptor.peer = this.initiator;
  }

  connects(a: string, b: string): boolean {
    const initiator = this.initiator.process?.name;
    const acceptor = this.acceptor.process?.name;
    return (initiator === a && acceptor === b) || (initiator === b && acceptor === a);
  }

  /** Delivers the packets that were held back while the link was blocked. */
  deliverPending(): void {
    this.initiator.deliver();
    this.acceptor.deliver();
  }

  /** Resets the connection at both endpoints. */
  reset(): void {
    this.initiator.emitClose(createResetError());
    this.acceptor.emitClose(createResetError());
  }

  /** Resets the connection at the endpoint of process `name`. The peer notices only when the reset reaches it. */
  resetAtProcess(name: string): void {
    for (const end of [this.initiator, this.acceptor]) if (end.process?.name === name) end.resetLocally();
  }

  /** Breaks the connection in mid-transfer: part of each side's next bytes arrives, and then both sides see a reset. */
  truncate(): void {
    this.initiator.truncate();
    this.acceptor.truncate();
  }

  /** Closes the endpoint of a process that has exited. The peer receives a reset only if `notifyPeer` is true. */
  onProcessExit(process: SimulatedProcess, notifyPeer: boolean): void {
    for (const end of [this.initiator, this.acceptor]) if (end.process === process) end.onProcessExit(notifyPeer);
  }

  /** Makes the rebooted machine `name` forget this connection, so that it responds to further packets with a reset. */
  onReboot(name: string): void {
    for (const end of [this.initiator, this.acceptor]) if (end.process?.name === name && end.isClosed) end.onReboot();
  }

  removeIfClosed(): void {
    if (this.initiator.isClosed && this.acceptor.isClosed) this.#network.removeConnection(this);
  }
}

/** One endpoint of a simulated connection, which its process uses as a socket. */
class SimulatedSocket implements Socket {
  readonly remote: string;
  certified?: boolean;
  readonly #network: SimulatedNetwork;
  readonly #connection: Connection;
  process: SimulatedProcess | null;
  handlers: SocketHandlers | null = null;
  peer: SimulatedSocket | null = null;
  /** True once the owning process has seen the connection close, or has exited. */
  isClosed = false;
  /** True once the owning process has destroyed the socket, and so receives no more data. */
  destroyed = false;
  #outbox: Packet[] = [];
  #queuedBytes = 0;
  #lastArrivalAt = 0;
  #paused = false;
  #needsDrain = false;
  #ended = false;
  #shouldTruncateWrite = false;
  #hasLostPacket = false;
  /** True if the machine has rebooted and forgotten the connection, so it responds to any packet with a reset. */
  #isLostInReboot = false;
  /** True once the socket has sent its first frame. Only later frames can be lost, reordered or duplicated. */
  #hasSentFirstFrame = false;

  constructor(network: SimulatedNetwork, connection: Connection, process: SimulatedProcess | null, remote: string) {
    this.#network = network;
    this.#connection = connection;
    this.process = process;
    this.remote = remote;
  }

  localHost(): string {
    return this.#network.hostByProcess.get(this.process?.name ?? '') ?? '';
  }

  buffered(): number {
    return this.#queuedBytes;
  }

  ended(): boolean {
    return this.#ended || this.destroyed || this.isClosed;
  }

  writeParts(parts: readonly Buffer[]): boolean {
    return this.write(Buffer.concat(parts));
  }

  write(data: Buffer): boolean {
    if (this.ended()) return false;
    const to = this.peer?.process?.name ?? '';
    this.#hasLostPacket ||= this.#network.isPacketTooLarge(this.process?.name ?? '', to, data.length);
    if (this.#hasLostPacket) return true;
    const isFirst = !this.#hasSentFirstFrame && this === this.#connection.initiator;
    if (isFirst && this.#isBetweenMembers()) this.#connection.isClientConnection = isClientHello(data);
    const frames = this.#isBetweenMembers() ? this.#splitFrames(data) : null;
    const { frameFaults } = this.#network;
    if (this.#shouldTruncateWrite) this.#sendTruncated(data);
    else if (frames === null || frameFaults === null || !this.#hasSentFirstFrame) {
      const late_ms = this.#sendBytes(data);
      for (const frame of frames ?? []) this.#reportFrame(frame, late_ms);
    } else for (const frame of frames) this.#sendFrame(frame, frameFaults);
    this.#hasSentFirstFrame = true;
    if (this.#queuedBytes > LIMITS.outgoing_bytes_max + data.length)
      throw new Error(`the send buffer for ${this.remote} exceeds its limit: ${this.#queuedBytes} bytes`);
    this.#needsDrain ||= this.#queuedBytes > HIGH_WATER_BYTES;
    return !this.#needsDrain;
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#network.time.schedule(0, () => this.peer?.deliver(), null);
  }

  end(): void {
    if (this.ended()) return;
    this.#ended = true;
    this.#send('end');
  }

  destroy(): void {
    if (this.destroyed || this.isClosed) return;
    this.destroyed = true;
    this.#outbox = [];
    this.#queuedBytes = 0;
    this.#send('close');
    this.#network.time.schedule(0, () => this.emitClose(null), null);
  }

  emitOpen(): void {
    if (!this.isClosed) this.process?.run(() => this.handlers?.open());
  }

  /** Delivers the close event to the owning process. */
  emitClose(error: Error | null): void {
    if (this.isClosed) return;
    this.isClosed = true;
    const { handlers } = this;
    this.process?.run(() => handlers?.close(error), 'input', this.#connection);
    this.#connection.removeIfClosed();
  }

  /** Closes the endpoint because its process has exited. Sends a reset if `notifyPeer` is true. */
  onProcessExit(notifyPeer: boolean): void {
    if (this.isClosed) return;
    this.isClosed = true;
    if (notifyPeer) this.#send('reset');
    this.#connection.removeIfClosed();
  }

  /** Delivers a reset to the owning process, and sends a reset to the peer. */
  resetLocally(): void {
    if (this.isClosed) return;
    this.emitClose(createResetError());
    this.#send('reset');
  }

  onReboot(): void {
    this.#isLostInReboot = true;
    this.peer?.deliver();
  }

  /** Delivers only part of the bytes in flight, or of the next write, and then resets the connection. */
  truncate(): void {
    if (this.isClosed) return;
    const first = this.#outbox[0];
    if (first === undefined || typeof first.payload === 'string') {
      this.#shouldTruncateWrite = true;
      return;
    }
    this.#outbox = [];
    this.#queuedBytes = 0;
    this.#sendTruncated(first.payload);
  }

  /** Delivers the packets that are due, unless the link is blocked. The receiver can pause between packets. */
  deliver(): void {
    const { peer } = this;
    if (peer === null || this.#connection.isBlackholed) return;
    if (this.#network.isBlocked(this.process?.name ?? '', peer.process?.name ?? '')) return;
    for (;;) {
      const first = this.#outbox[0];
      if (first === undefined || first.arrivesAt > this.#network.time.now()) break;
      if (!peer.isClosed && !peer.canReceive(first.payload)) break;
      // A machine without power neither accepts nor rejects packets. TCP retransmits them until the machine is back.
      if (peer.isClosed && !peer.#isLostInReboot && this.#network.isPoweredOff(peer.process?.name ?? '')) break;
      this.#outbox.shift();
      if (peer.isClosed) {
        if (peer.#isLostInReboot && first.payload !== 'reset') peer.#send('reset');
        continue;
      }
      this.#deliverPacket(peer, first.payload);
    }
    if (this.#needsDrain && this.#queuedBytes <= HIGH_WATER_BYTES / 2) {
      this.#needsDrain = false;
      if (!this.isClosed) this.process?.run(() => this.handlers?.drain());
    }
  }

  /** True if the owning process can receive this packet now. */
  canReceive(payload: Packet['payload']): boolean {
    return this.handlers !== null && (!this.#paused || payload === 'close' || payload === 'reset');
  }

  #deliverPacket(peer: SimulatedSocket, payload: Packet['payload']): void {
    if (payload === 'reset') peer.emitClose(createResetError());
    else if (payload === 'close') peer.emitClose(null);
    else if (payload === 'end') {
      peer.end();
      peer.emitClose(null);
    } else {
      this.#queuedBytes -= payload.length;
      // Copy the bytes, because the sender can now reuse its buffer and a duplicate frame may still be in flight.
      const chunk = Buffer.from(payload);
      peer.process?.run(() => peer.#emitData(chunk), 'input', this.#connection);
    }
  }

  /** Passes bytes to the owning process, or discards them if it has destroyed the socket. */
  #emitData(chunk: Buffer): void {
    if (this.destroyed) return;
    this.handlers?.data(chunk);
    // Overwrite the buffer, as a real socket may, to expose code that keeps a reference to it.
    chunk.fill(0xee);
  }

  #isBetweenMembers(): boolean {
    const { members } = this.#network;
    return (
      !this.#connection.isClientConnection &&
      members.has(this.process?.name ?? '') &&
      members.has(this.peer?.process?.name ?? '')
    );
  }

  /** Sends bytes, possibly split into several packets. Returns the delay until the last one arrives, in ms. */
  #sendBytes(data: Buffer): number {
    const network = this.#network;
    const isSlow = network.transmissionDelay(this.process?.name ?? '', this.peer?.process?.name ?? '', 1) > 0;
    if (isSlow && data.length > THROTTLED_PIECE_BYTES) {
      let late_ms = 0;
      for (let at = 0; at < data.length; at += THROTTLED_PIECE_BYTES)
        late_ms = this.#send(data.subarray(at, at + THROTTLED_PIECE_BYTES));
      return late_ms;
    }
    if (network.splitProbability === 0 || data.length < 2 || network.randomFraction() >= network.splitProbability)
      return this.#send(data);
    const at = 1 + Math.floor(network.randomFraction() * (data.length - 1));
    this.#send(data.subarray(0, at));
    return this.#send(data.subarray(at));
  }

  /**
   * Reports a sent frame to `onFrameInFlight`, with its delay in ms, or with null if it is lost or the link is blocked.
   */
  #reportFrame(frame: Buffer, ms: number | null): void {
    const { onFrameInFlight } = this.#network;
    if (onFrameInFlight === null) return;
    const [from, to] = [this.process?.name ?? '', this.peer?.process?.name ?? ''];
    onFrameInFlight(from, to, frame.subarray(LENGTH_PREFIX_BYTES), this.#network.isBlocked(from, to) ? null : ms);
  }

  // Splits a write between two members into its frames, which are always whole, and passes each to the network's `tap`
  // callback.
  #splitFrames(data: Buffer): Buffer[] {
    const { tap } = this.#network;
    const frames: Buffer[] = [];
    for (let at = 0; at < data.length;) {
      const end = at + LENGTH_PREFIX_BYTES + data.readUInt32BE(at);
      tap?.(this.process?.name ?? '', this.peer?.process?.name ?? '', data.subarray(at + LENGTH_PREFIX_BYTES, end));
      frames.push(data.subarray(at, end));
      at = end;
    }
    return frames;
  }

  #sendFrame(frame: Buffer, faults: FrameFaults): void {
    const network = this.#network;
    if (network.randomFraction() < faults.lose) {
      network.onFault('frame lost');
      this.#reportFrame(frame, null);
      return;
    }
    const isReordered = network.randomFraction() < faults.reorder;
    if (isReordered) network.onFault('frame overtaken');
    this.#reportFrame(frame, this.#send(frame, isReordered ? network.randomFraction() * REORDER_DELAY_MS_MAX : 0));
    if (network.randomFraction() >= faults.duplicate) return;
    network.onFault('frame doubled');
    this.#send(
      frame,
      network.randomFraction() *
        (network.randomFraction() < STALE_DUPLICATE_PROBABILITY ? STALE_DUPLICATE_MS_MAX : REORDER_DELAY_MS_MAX),
    );
  }

  #sendTruncated(data: Buffer): void {
    this.#network.onFault('connection cut');
    const length = Math.floor(this.#network.randomFraction() * data.length);
    if (length > 0) this.#send(data.subarray(0, length));
    this.#send('reset');
    this.#ended = true;
    this.#network.time.schedule(this.#network.drawDelay(), () => this.emitClose(createResetError()), null);
  }

  /**
   * Queues a packet, and returns the delay until it arrives, in ms. Packets arrive in order, except that later packets
   * can overtake this one during the extra delay `late_ms`.
   */
  #send(payload: Packet['payload'], late_ms = 0): number {
    const network = this.#network;
    const now = network.time.now();
    const bytes = typeof payload === 'string' ? 0 : payload.length;
    const [from, to] = [this.process?.name ?? '', this.peer?.process?.name ?? ''];
    this.#lastArrivalAt =
      Math.max(this.#lastArrivalAt, now + network.drawDelay() + network.drawExtraDelay(from, to)) +
      network.transmissionDelay(from, to, bytes);
    const packet: Packet = { payload, arrivesAt: this.#lastArrivalAt + late_ms };
    let position = this.#outbox.length;
    if (late_ms > 0 || (this.#outbox.at(-1)?.arrivesAt ?? 0) > packet.arrivesAt) {
      while (position > 0 && (this.#outbox[position - 1]?.arrivesAt ?? 0) > packet.arrivesAt) position--;
    }
    this.#outbox.splice(position, 0, packet);
    this.#queuedBytes += bytes;
    network.time.schedule(packet.arrivesAt - now, () => this.deliver(), null);
    return packet.arrivesAt - now;
  }
}

/** True if the first frame of a connection is a hello in the client role. */
function isClientHello(data: Buffer): boolean {
  const message = decodeMessage(data.subarray(LENGTH_PREFIX_BYTES, LENGTH_PREFIX_BYTES + data.readUInt32BE(0)));
  return message.kind === 'hello' && message.role === 'client';
}

function createResetError(): Error {
  return Object.assign(new Error('connection reset'), { code: 'ECONNRESET' });
}
