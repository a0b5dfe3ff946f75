/** Writes to Redis, in RESP: https://redis.io/docs/latest/develop/reference/protocol-spec/ */
import type { Socket } from 'node:net';
import { connected, lost, refusal, Unanswered, type Writer } from './writer.js';

const NAME = 'Redis';
const LINE_END = '\r\n';

/** Connects to a server. @throws ConcordError UNREACHABLE */
export async function connectRedis(address: string, size: number): Promise<Writer> {
  return new RedisWriter(await connected(NAME, address), address, size);
}

class RedisWriter implements Writer {
  readonly #socket: Socket;
  readonly #address: string;
  /** The end of every command. */
  readonly #value: string;
  readonly #unanswered: Unanswered;
  /** Commands of this turn, sent together. */
  #commands = '';
  /** An answer that has not quite come. */
  #rest = '';

  constructor(socket: Socket, address: string, size: number) {
    this.#socket = socket;
    this.#address = address;
    this.#value = ['', `$${size}`, 'x'.repeat(size), ''].join(LINE_END);
    socket.setEncoding('latin1');
    socket.on('data', (text) => this.#received(`${text}`));
    this.#unanswered = new Unanswered(socket, NAME, address);
  }

  write(key: string): Promise<void> {
    if (this.#socket.destroyed) return Promise.reject(lost(NAME, this.#address));
    if (this.#commands === '') process.nextTick(() => this.#send());
    this.#commands += `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}${this.#value}`;
    return this.#unanswered.add();
  }

  close(): void {
    this.#socket.destroy();
  }

  #send(): void {
    this.#socket.write(this.#commands, 'latin1');
    this.#commands = '';
  }

  /** Each answer to a SET is one line. */
  #received(text: string): void {
    const lines = (this.#rest + text).split(LINE_END);
    this.#rest = lines.pop() ?? '';
    for (const line of lines) this.#unanswered.next(line === '+OK' ? null : refusal(NAME, line));
  }
}
