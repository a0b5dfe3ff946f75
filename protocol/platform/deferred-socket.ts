/** A socket that can be used before its connection is open. Writes and other calls are buffered until then. */
import { type Socket, writeParts } from './env.js';

export class DeferredSocket implements Socket {
  readonly remote: string;
  readonly #abort: () => void;
  #socket: Socket | null = null;
  readonly #pendingWrites: Buffer[] = [];
  #isPaused = false;
  #hasEnded = false;
  #isUnrefed = false;

  /** `abort` is called if the socket is destroyed before the connection is open. */
  constructor(remote: string, abort: () => void) {
    this.remote = remote;
    this.#abort = abort;
  }

  /** Attaches the open connection, and replays the buffered writes and calls. */
  attach(socket: Socket): void {
    this.#socket = socket;
    for (const data of this.#pendingWrites.splice(0)) socket.write(data);
    if (this.#isPaused) socket.pause();
    if (this.#isUnrefed) socket.unref?.();
    if (this.#hasEnded) socket.end();
  }

  buffered(): number {
    return this.#socket?.buffered() ?? this.#pendingWrites.reduce((sum, { length }) => sum + length, 0);
  }

  ended(): boolean {
    return this.#socket?.ended?.() ?? false;
  }

  write(data: Buffer): boolean {
    return this.writeParts([data]);
  }

  writeParts(parts: readonly Buffer[]): boolean {
    if (this.#socket !== null) return writeParts(this.#socket, parts);
    this.#pendingWrites.push(...parts);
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

  unref(): void {
    this.#isUnrefed = true;
    this.#socket?.unref?.();
  }

  destroy(): void {
    if (this.#socket === null) this.#abort();
    else this.#socket.destroy();
  }
}
