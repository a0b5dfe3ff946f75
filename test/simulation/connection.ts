/** A simulated TCP connection: two ends, the bytes on their way between them, and the ways in which the connection can end. */

import type { Socket, SocketHandlers } from '../../protocol/env.js';
import { LIMITS } from '../../protocol/limits.js';
import { decodeMessage } from '../../protocol/wire.js';
import type { FrameFaults, SimulatedNetwork } from './network.js';
import type { Process } from './time.js';

/** `write` asks to wait when more bytes than this are on their way. */
const HIGH_WATER_BYTES = 64 << 10;
/** Longest additional delay of a frame that others overtake, ms. */
const OVERTAKEN_MS_MAX = 30;
/** The second copy of a frame may arrive when much has changed: how often that happens, and after how long at most, ms. */
const COPY_STALE = 0.05;
const STALE_MS_MAX = 4000;
/** On a link with a speed limit, bytes arrive in pieces of this size, as large as a TLS record. */
const SLOW_PIECE_BYTES = 16 << 10;
/** Bytes of the length before each frame. */
const PREFIX_BYTES = 4;

/** What is sent: bytes, or the news that no more bytes come, or that the other end is gone. */
interface Packet {
  readonly what: Buffer | 'end' | 'close' | 'reset';
  readonly at: number;
}

export class Connection {
  /** True when the connection was made by a client, even if that is a member too: one that asks to join, or relays a client. */
  ofClient = false;
  /** True if a firewall has lost its state: nothing passes any more, and neither end is notified. */
  isSilenced = false;
  readonly near: End;
  readonly far: End;
  readonly #network: SimulatedNetwork;

  constructor(network: SimulatedNetwork, process: Process, address: string, port: number) {
    this.#network = network;
    this.near = new End(network, this, process, address);
    this.far = new End(network, this, null, `${process.name}:${port}`);
    this.near.other = this.far;
    this.far.other = this.near;
  }

  joins(a: string, b: string): boolean {
    const near = this.near.process?.name;
    const far = this.far.process?.name;
    return (near === a && far === b) || (near === b && far === a);
  }

  /** Delivers what has waited for the end of a block. */
  release(): void {
    this.near.deliver();
    this.far.deliver();
  }

  /** Both sides see a reset. */
  reset(): void {
    this.near.shut(connectionReset());
    this.far.shut(connectionReset());
  }

  /** Only the process `name` sees a reset. */
  drop(name: string): void {
    for (const end of [this.near, this.far]) if (end.process?.name === name) end.drop();
  }

  /** Breaks the connection in the middle of a transfer: the next bytes of each side arrive in part, then both sides see a reset. */
  cut(): void {
    this.near.cut();
    this.far.cut();
  }

  /** The process at one end has ended. The other end learns that only if `told` is true. */
  abandon(process: Process, told: boolean): void {
    for (const end of [this.near, this.far]) if (end.process === process) end.abandon(told);
  }

  /** The machine at one end has been restarted, and does not know this connection. */
  disown(name: string): void {
    for (const end of [this.near, this.far]) if (end.process?.name === name && end.gone) end.disown();
  }

  over(): void {
    if (this.near.gone && this.far.gone) this.#network.forget(this);
  }
}

/** One end of a connection, as its process uses it. */
class End implements Socket {
  readonly remote: string;
  certified?: boolean;
  readonly #network: SimulatedNetwork;
  readonly #connection: Connection;
  process: Process | null;
  handlers: SocketHandlers | null = null;
  other: End | null = null;
  /** True when the process has seen the connection close, or has ended. */
  gone = false;
  /** True when the process wants no more events. */
  destroyed = false;
  #out: Packet[] = [];
  #queued = 0;
  #lastAt = 0;
  #paused = false;
  #full = false;
  #ended = false;
  #cut = false;
  /** True when the machine does not know the connection any more: whoever sends to it gets a reset. */
  #unknown = false;
  /** True once the first frame was sent: later ones may be lost. */
  #greeted = false;

  constructor(network: SimulatedNetwork, connection: Connection, process: Process | null, remote: string) {
    this.#network = network;
    this.#connection = connection;
    this.process = process;
    this.remote = remote;
  }

  buffered(): number {
    return this.#queued;
  }

  ended(): boolean {
    return this.#ended || this.destroyed || this.gone;
  }

  write(data: Buffer): boolean {
    if (this.ended()) return false;
    const isFirst = !this.#greeted && this === this.#connection.near;
    if (isFirst && this.#betweenMembers()) this.#connection.ofClient = isClients(data);
    const frames = this.#betweenMembers() ? this.#framesIn(data) : null;
    const { frameFaults } = this.#network;
    if (this.#cut) this.#sendPart(data);
    else if (frames === null || frameFaults === null || !this.#greeted) {
      const late_ms = this.#sendBytes(data);
      for (const frame of frames ?? []) this.#travels(frame, late_ms);
    } else for (const frame of frames) this.#sendFrame(frame, frameFaults);
    this.#greeted = true;
    if (this.#queued > LIMITS.outgoing_bytes_max + data.length)
      throw new Error(`the send buffer for ${this.remote} exceeds its limit: ${this.#queued} bytes`);
    this.#full ||= this.#queued > HIGH_WATER_BYTES;
    return !this.#full;
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#network.time.add(0, () => this.other?.deliver(), null);
  }

  end(): void {
    if (this.ended()) return;
    this.#ended = true;
    this.#send('end');
  }

  destroy(): void {
    if (this.destroyed || this.gone) return;
    this.destroyed = true;
    this.#out = [];
    this.#queued = 0;
    this.#send('close');
    this.#network.time.add(0, () => this.shut(null), null);
  }

  opened(): void {
    if (!this.gone) this.process?.run(() => this.handlers?.open());
  }

  /** Lets the process see the connection close. */
  shut(error: Error | null): void {
    if (this.gone) return;
    this.gone = true;
    const { handlers } = this;
    this.process?.run(() => handlers?.close(error), 'input', this.#connection);
    this.#connection.over();
  }

  /** The process has ended. */
  abandon(told: boolean): void {
    if (this.gone) return;
    this.gone = true;
    if (told) this.#send('reset');
    this.#connection.over();
  }

  /** Lets the process see a reset. The other side sees one too, as soon as the news reaches it. */
  drop(): void {
    if (this.gone) return;
    this.shut(connectionReset());
    this.#send('reset');
  }

  disown(): void {
    this.#unknown = true;
    this.other?.deliver();
  }

  /** The bytes that are on their way, or that are sent next, arrive in part. Then the connection is closed. */
  cut(): void {
    if (this.gone) return;
    const first = this.#out[0];
    if (first === undefined || typeof first.what === 'string') {
      this.#cut = true;
      return;
    }
    this.#out = [];
    this.#queued = 0;
    this.#sendPart(first.what);
  }

  /** Delivers what has arrived and is not blocked. The receiver may pause in between. */
  deliver(): void {
    const { other } = this;
    if (other === null || this.#connection.isSilenced) return;
    if (this.#network.isBlocked(this.process?.name ?? '', other.process?.name ?? '')) return;
    for (;;) {
      const first = this.#out[0];
      if (first === undefined || first.at > this.#network.time.now()) break;
      if (!other.gone && !other.takes(first.what)) break;
      // A machine without power neither accepts nor answers. What was sent to it is sent again until it is back.
      if (other.gone && !other.#unknown && this.#network.isDark(other.process?.name ?? '')) break;
      this.#out.shift();
      if (other.gone) {
        if (other.#unknown && first.what !== 'reset') other.#send('reset');
        continue;
      }
      this.#arrive(other, first.what);
    }
    if (this.#full && this.#queued <= HIGH_WATER_BYTES / 2) {
      this.#full = false;
      if (!this.gone) this.process?.run(() => this.handlers?.drain());
    }
  }

  /** True when the process can receive this now. */
  takes(what: Packet['what']): boolean {
    return this.handlers !== null && (!this.#paused || what === 'close' || what === 'reset');
  }

  #arrive(other: End, what: Packet['what']): void {
    if (what === 'reset') other.shut(connectionReset());
    else if (what === 'close') other.shut(null);
    else if (what === 'end') {
      other.end();
      other.shut(null);
    } else {
      this.#queued -= what.length;
      // From now on the sender may overwrite its buffer, and another copy may be on its way.
      const chunk = Buffer.from(what);
      other.process?.run(() => other.#take(chunk), 'input', this.#connection);
    }
  }

  /** Passes bytes to the process. They are lost if it has destroyed its end without reading them. */
  #take(chunk: Buffer): void {
    if (this.destroyed) return;
    this.handlers?.data(chunk);
    // Overwrites the buffer, as a real socket may: code that keeps a part of it will notice.
    chunk.fill(0xee);
  }

  #betweenMembers(): boolean {
    const { members } = this.#network;
    return (
      !this.#connection.ofClient &&
      members.has(this.process?.name ?? '') &&
      members.has(this.other?.process?.name ?? '')
    );
  }

  /** Returns the time until all of it arrives, ms. */
  #sendBytes(data: Buffer): number {
    const network = this.#network;
    const isSlow = network.transmission(this.process?.name ?? '', this.other?.process?.name ?? '', 1) > 0;
    if (isSlow && data.length > SLOW_PIECE_BYTES) {
      let late_ms = 0;
      for (let at = 0; at < data.length; at += SLOW_PIECE_BYTES)
        late_ms = this.#send(data.subarray(at, at + SLOW_PIECE_BYTES));
      return late_ms;
    }
    if (network.split === 0 || data.length < 2 || network.chance() >= network.split) return this.#send(data);
    const at = 1 + Math.floor(network.chance() * (data.length - 1));
    this.#send(data.subarray(0, at));
    return this.#send(data.subarray(at));
  }

  /** Shows a frame to whoever looks on. What is blocked waits for longer than anybody knows. */
  #travels(frame: Buffer, ms: number | null): void {
    const { travels } = this.#network;
    if (travels === null) return;
    const [from, to] = [this.process?.name ?? '', this.other?.process?.name ?? ''];
    travels(from, to, frame.subarray(PREFIX_BYTES), this.#network.isBlocked(from, to) ? null : ms);
  }

  // A write between members consists of whole frames. Each is shown to the tap.
  #framesIn(data: Buffer): Buffer[] {
    const { tap } = this.#network;
    const frames: Buffer[] = [];
    for (let at = 0; at < data.length; ) {
      const end = at + PREFIX_BYTES + data.readUInt32BE(at);
      tap?.(this.process?.name ?? '', this.other?.process?.name ?? '', data.subarray(at + PREFIX_BYTES, end));
      frames.push(data.subarray(at, end));
      at = end;
    }
    return frames;
  }

  #sendFrame(frame: Buffer, faults: FrameFaults): void {
    const network = this.#network;
    if (network.chance() < faults.lose) {
      network.count('frame lost');
      this.#travels(frame, null);
      return;
    }
    const overtaken = network.chance() < faults.reorder;
    if (overtaken) network.count('frame overtaken');
    this.#travels(frame, this.#send(frame, overtaken ? network.chance() * OVERTAKEN_MS_MAX : 0));
    if (network.chance() >= faults.duplicate) return;
    network.count('frame doubled');
    this.#send(frame, network.chance() * (network.chance() < COPY_STALE ? STALE_MS_MAX : OVERTAKEN_MS_MAX));
  }

  #sendPart(data: Buffer): void {
    this.#network.count('connection cut');
    const length = Math.floor(this.#network.chance() * data.length);
    if (length > 0) this.#send(data.subarray(0, length));
    this.#send('reset');
    this.#ended = true;
    this.#network.time.add(this.#network.delay(), () => this.shut(connectionReset()), null);
  }

  /**
   * Returns the time until it arrives, ms. `late_ms`: an additional delay, in which others may overtake it; everything else arrives in the order in which it
   * was sent.
   */
  #send(what: Packet['what'], late_ms = 0): number {
    const network = this.#network;
    const now = network.time.now();
    const bytes = typeof what === 'string' ? 0 : what.length;
    const { process, other } = this;
    this.#lastAt =
      Math.max(this.#lastAt, now + network.delay()) +
      network.transmission(process?.name ?? '', other?.process?.name ?? '', bytes);
    const packet: Packet = { what, at: this.#lastAt + late_ms };
    let place = this.#out.length;
    if (late_ms > 0 || (this.#out.at(-1)?.at ?? 0) > packet.at) {
      while (place > 0 && (this.#out[place - 1]?.at ?? 0) > packet.at) place--;
    }
    this.#out.splice(place, 0, packet);
    this.#queued += bytes;
    network.time.add(packet.at - now, () => this.deliver(), null);
    return packet.at - now;
  }
}

/** True when the first frame of a connection is the hello of a client. */
function isClients(data: Buffer): boolean {
  const message = decodeMessage(data.subarray(PREFIX_BYTES, PREFIX_BYTES + data.readUInt32BE(0)));
  return message.kind === 'hello' && message.role === 'client';
}

function connectionReset(): Error {
  return Object.assign(new Error('connection reset'), { code: 'ECONNRESET' });
}
