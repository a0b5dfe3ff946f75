/** Writes to Redis, in RESP: https://redis.io/docs/latest/develop/reference/protocol-spec/ */
import type { Socket } from 'node:net';
import { connectionError, connectToServer, OrderedRequests, type ServerWriter, writeRejectedError } from './writer.js';

const SERVER_NAME = 'Redis';
const LINE_END = '\r\n';

/** @throws ConcordError UNREACHABLE */
export async function connectRedis(address: string, size: number): Promise<ServerWriter> {
  return new RedisWriter(await connectToServer(SERVER_NAME, address), address, size);
}

class RedisWriter implements ServerWriter {
  readonly #socket: Socket;
  readonly #address: string;
  readonly #encodedValue: string;
  readonly #pending: OrderedRequests;
  #unsentCommands = '';
  #partialLine = '';

  constructor(socket: Socket, address: string, size: number) {
    this.#socket = socket;
    this.#address = address;
    this.#encodedValue = ['', `$${size}`, 'x'.repeat(size), ''].join(LINE_END);
    socket.setEncoding('latin1');
    socket.on('data', (text) => this.#onData(`${text}`));
    this.#pending = new OrderedRequests(socket, SERVER_NAME, address);
  }

  write(key: string): Promise<void> {
    if (this.#socket.destroyed) return Promise.reject(connectionError(SERVER_NAME, this.#address));
    if (this.#unsentCommands === '') process.nextTick(() => this.#flush());
    this.#unsentCommands += `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}${this.#encodedValue}`;
    return this.#pending.add();
  }

  close(): void {
    this.#socket.destroy();
  }

  #flush(): void {
    this.#socket.write(this.#unsentCommands, 'latin1');
    this.#unsentCommands = '';
  }

  /** Each response to a SET command is one line. */
  #onData(text: string): void {
    const lines = (this.#partialLine + text).split(LINE_END);
    this.#partialLine = lines.pop() ?? '';
    for (const line of lines) this.#pending.settleNext(line === '+OK' ? null : writeRejectedError(SERVER_NAME, line));
  }
}
