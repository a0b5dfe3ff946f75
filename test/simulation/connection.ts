/** A simulated TCP connection: two ends, the bytes on their way between them, and the ways in which the connection can end. */

import type { Socket, SocketHandlers } from '../../protocol/env.js';
import { LIMITS } from '../../protocol/limits.js';
import { decodeMessage } from '../../protocol/wire.js';
import type { FrameFaults, SimulatedNetwork } from './network.js';
import type { SimulatedProcess } from './time.js';

/** `write` asks to wait when more bytes than this are on their way. */
const HIGH_WATER_BYTES = 64 << 10;
/** Longest additional delay of a frame that others overtake, ms. */
const REORDER_DELAY_MS_MAX = 30;
/** The second copy of a frame may arrive when much has changed: how often that happens, and after how long at most, ms. */
const STALE_DUPLICATE_SHARE = 0.05;
const STALE_DUPLICATE_MS_MAX = 4000;
/** On a link with a speed limit, bytes arrive in pieces of this size, as large as a TLS record. */
const THROTTLED_PIECE_BYTES = 16 << 10;
/** Bytes of the length before each frame. */
const PREFIX_BYTES = 4;

/** What is sent: bytes, or the news that no more bytes come, or that the other end is gone. */
interface Packet {
  readonly payload: Buffer | 'end' | 'close' | 'reset';
  readonly arrivesAt: number;
}

export class Connection {
  /** True when the connection was made by a client, even if that is a member too: one that asks to join, or relays a client. */
  isClientConnection = false;
  /** True if a firewall has lost its state: nothing passes any more, and neither end is notified. */
  isBlackholed = false;
  readonly initiator: SimulatedSocket;
  readonly acceptor: SimulatedSocket;
  readonly #network: SimulatedNetwork;

  constructor(network: SimulatedNetwork, process: SimulatedProcess, address: string, port: number) {
    this.#network = network;
    this.initiator = new SimulatedSocket(network, this, process, address);
    this.acceptor = new SimulatedSocket(network, this, null, `${process.name}:${port}`);
    this.initiator.peer = this.acceptor;
    this.acceptor.peer = this.initiator;
  }

  connects(a: string, b: string): boolean {
    const initiator = this.initiator.process?.name;
    const acceptor = this.acceptor.process?.name;
    return (initiator === a && acceptor === b) || (initiator === b && acceptor === a);
  }

  /** Delivers what has waited for the end of a block. */
  deliverPending(): void {
    this.initiator.deliver();
    this.acceptor.deliver();
  }

  /** Both sides see a reset. */
  reset(): void {
    this.initiator.emitClose(createResetError());
    this.acceptor.emitClose(createResetError());
  }

  /** Only the process `name` sees a reset. */
  drop(name: string): void {
    for (const end of [this.initiator, this.acceptor]) if (end.process?.name === name) end.drop();
  }

  /** Breaks the connection in the middle of a transfer: the next bytes of each side arrive in part, then both sides see a reset. */
  truncate(): void {
    this.initiator.truncate();
    this.acceptor.truncate();
  }

  /** The process at one end has ended. The other end learns that only if `told` is true. */
  onProcessExit(process: SimulatedProcess, notifyPeer: boolean): void {
    for (const end of [this.initiator, this.acceptor]) if (end.process === process) end.onProcessExit(notifyPeer);
  }

  /** The machine at one end has been restarted, and does not know this connection. */
  onReboot(name: string): void {
    for (const end of [this.initiator, this.acceptor]) if (end.process?.name === name && end.isClosed) end.onReboot();
  }

  removeIfClosed(): void {
    if (this.initiator.isClosed && this.acceptor.isClosed) this.#network.forget(this);
  }
}

/** One end of a connection, as its process uses it. */
class SimulatedSocket implements Socket {
  readonly remote: string;
  certified?: boolean;
  readonly #network: SimulatedNetwork;
  readonly #connection: Connection;
  process: SimulatedProcess | null;
  handlers: SocketHandlers | null = null;
  peer: SimulatedSocket | null = null;
  /** True when the process has seen the connection close, or has ended. */
  isClosed = false;
  /** True when the process wants no more events. */
  destroyed = false;
  #outbox: Packet[] = [];
  #queuedBytes = 0;
  #lastArrivalAt = 0;
  #paused = false;
  #needsDrain = false;
  #ended = false;
  #shouldTruncate = false;
  /** True when the machine does not know the connection any more: whoever sends to it gets a reset. */
  #isForgotten = false;
  /** True once the first frame was sent: later ones may be lost. */
  #hasSentFirstFrame = false;

  constructor(network: SimulatedNetwork, connection: Connection, process: SimulatedProcess | null, remote: string) {
    this.#network = network;
    this.#connection = connection;
    this.process = process;
    this.remote = remote;
  }

  buffered(): number {
    return this.#queuedBytes;
  }

  ended(): boolean {
    return this.#ended || this.destroyed || this.isClosed;
  }

  write(data: Buffer): boolean {
    if (this.ended()) return false;
    const isFirst = !this.#hasSentFirstFrame && this === this.#connection.initiator;
    if (isFirst && this.#isBetweenMembers()) this.#connection.isClientConnection = isClientHello(data);
    const frames = this.#isBetweenMembers() ? this.#splitFrames(data) : null;
    const { frameFaults } = this.#network;
    if (this.#shouldTruncate) this.#sendTruncated(data);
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

  /** Lets the process see the connection close. */
  emitClose(error: Error | null): void {
    if (this.isClosed) return;
    this.isClosed = true;
    const { handlers } = this;
    this.process?.run(() => handlers?.close(error), 'input', this.#connection);
    this.#connection.removeIfClosed();
  }

  /** The process has ended. */
  onProcessExit(notifyPeer: boolean): void {
    if (this.isClosed) return;
    this.isClosed = true;
    if (notifyPeer) this.#send('reset');
    this.#connection.removeIfClosed();
  }

  /** Lets the process see a reset. The other side sees one too, as soon as the news reaches it. */
  drop(): void {
    if (this.isClosed) return;
    this.emitClose(createResetError());
    this.#send('reset');
  }

  onReboot(): void {
    this.#isForgotten = true;
    this.peer?.deliver();
  }

  /** The bytes that are on their way, or that are sent next, arrive in part. Then the connection is closed. */
  truncate(): void {
    if (this.isClosed) return;
    const first = this.#outbox[0];
    if (first === undefined || typeof first.payload === 'string') {
      this.#shouldTruncate = true;
      return;
    }
    this.#outbox = [];
    this.#queuedBytes = 0;
    this.#sendTruncated(first.payload);
  }

  /** Delivers what has arrived and is not blocked. The receiver may pause in between. */
  deliver(): void {
    const { peer } = this;
    if (peer === null || this.#connection.isBlackholed) return;
    if (this.#network.isBlocked(this.process?.name ?? '', peer.process?.name ?? '')) return;
    for (;;) {
      const first = this.#outbox[0];
      if (first === undefined || first.arrivesAt > this.#network.time.now()) break;
      if (!peer.isClosed && !peer.canReceive(first.payload)) break;
      // A machine without power neither accepts nor answers. What was sent to it is sent again until it is back.
      if (peer.isClosed && !peer.#isForgotten && this.#network.isPoweredOff(peer.process?.name ?? '')) break;
      this.#outbox.shift();
      if (peer.isClosed) {
        if (peer.#isForgotten && first.payload !== 'reset') peer.#send('reset');
        continue;
      }
      this.#deliverPacket(peer, first.payload);
    }
    if (this.#needsDrain && this.#queuedBytes <= HIGH_WATER_BYTES / 2) {
      this.#needsDrain = false;
      if (!this.isClosed) this.process?.run(() => this.handlers?.drain());
    }
  }

  /** True when the process can receive this now. */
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
      // From now on the sender may overwrite its buffer, and another copy may be on its way.
      const chunk = Buffer.from(payload);
      peer.process?.run(() => peer.#emitData(chunk), 'input', this.#connection);
    }
  }

  /** Passes bytes to the process. They are lost if it has destroyed its end without reading them. */
  #emitData(chunk: Buffer): void {
    if (this.destroyed) return;
    this.handlers?.data(chunk);
    // Overwrites the buffer, as a real socket may: code that keeps a part of it will notice.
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

  /** Returns the time until all of it arrives, ms. */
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

  /** Shows a frame to whoever looks on. What is blocked waits for longer than anybody knows. */
  #reportFrame(frame: Buffer, ms: number | null): void {
    const { onFrameInFlight } = this.#network;
    if (onFrameInFlight === null) return;
    const [from, to] = [this.process?.name ?? '', this.peer?.process?.name ?? ''];
    onFrameInFlight(from, to, frame.subarray(PREFIX_BYTES), this.#network.isBlocked(from, to) ? null : ms);
  }

  // A write between members consists of whole frames. Each is shown to the tap.
  #splitFrames(data: Buffer): Buffer[] {
    const { tap } = this.#network;
    const frames: Buffer[] = [];
    for (let at = 0; at < data.length; ) {
      const end = at + PREFIX_BYTES + data.readUInt32BE(at);
      tap?.(this.process?.name ?? '', this.peer?.process?.name ?? '', data.subarray(at + PREFIX_BYTES, end));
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
        (network.randomFraction() < STALE_DUPLICATE_SHARE ? STALE_DUPLICATE_MS_MAX : REORDER_DELAY_MS_MAX),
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
   * Returns the time until it arrives, ms. `late_ms`: an additional delay, in which others may overtake it; everything else arrives in the order in which it
   * was sent.
   */
  #send(payload: Packet['payload'], late_ms = 0): number {
    const network = this.#network;
    const now = network.time.now();
    const bytes = typeof payload === 'string' ? 0 : payload.length;
    const { process, peer } = this;
    this.#lastArrivalAt =
      Math.max(this.#lastArrivalAt, now + network.drawDelay()) +
      network.transmissionDelay(process?.name ?? '', peer?.process?.name ?? '', bytes);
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

/** True when the first frame of a connection is the hello of a client. */
function isClientHello(data: Buffer): boolean {
  const message = decodeMessage(data.subarray(PREFIX_BYTES, PREFIX_BYTES + data.readUInt32BE(0)));
  return message.kind === 'hello' && message.role === 'client';
}

function createResetError(): Error {
  return Object.assign(new Error('connection reset'), { code: 'ECONNRESET' });
}
