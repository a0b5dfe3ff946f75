/** A connection that can be used before it is open: writes and calls wait until then. */
import type { Socket } from '../env.js';

export class DeferredSocket implements Socket {
  readonly remote: string;
  readonly #abort: () => void;
  #socket: Socket | null = null;
  readonly #pendingWrites: Buffer[] = [];
  #isPaused = false;
  #hasEnded = false;

  /** `giveUp` is called when the connection is destroyed before it is open. */
  constructor(remote: string, abort: () => void) {
    this.remote = remote;
    this.#abort = abort;
  }

  /** The connection is open. */
  attach(socket: Socket): void {
    this.#socket = socket;
    for (const data of this.#pendingWrites.splice(0)) socket.write(data);
    if (this.#isPaused) socket.pause();
    if (this.#hasEnded) socket.end();
  }

  buffered(): number {
    return this.#socket?.buffered() ?? this.#pendingWrites.reduce((sum, { length }) => sum + length, 0);
  }

  ended(): boolean {
    return this.#socket?.ended?.() ?? false;
  }

  write(data: Buffer): boolean {
    if (this.#socket !== null) return this.#socket.write(data);
    this.#pendingWrites.push(data);
    return false;
  }

  pause(): void {
    this.#isPaused = true;
    this.#socket?.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#socket?.resume();
  }

  end(): void {
    this.#hasEnded = true;
    this.#socket?.end();
  }

  destroy(): void {
    if (this.#socket === null) this.#abort();
    else this.#socket.destroy();
  }
}
