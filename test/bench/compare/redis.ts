/** Writes to Redis, in RESP: https://redis.io/docs/latest/develop/reference/protocol-spec/ */
import { connect, type Socket } from 'node:net';
import { parseAddress } from '../../../protocol/platform/address.js';
import { connectionError, type ServerWriter, writeRejectedError } from './writer.js';

const SERVER_NAME = 'Redis';
const LINE_END = '\r\n';

/** @throws ConcordError UNREACHABLE */
export function connectRedis(address: string, size: number): Promise<ServerWriter> {
  return new Promise((resolve, reject) => {
    const socket = connect(parseAddress(address));
    socket.setNoDelay(true);
    socket.once('error', (error) => reject(connectionError(SERVER_NAME, address, error.message)));
    socket.once('connect', () => resolve(new RedisWriter(socket, address, size)));
  });
}

class RedisWriter implements ServerWriter {
  readonly #socket: Socket;
  readonly #address: string;
  readonly #encodedValue: string;
  /** Redis responds in the order of the commands. */
  readonly #pending: Pick<PromiseWithResolvers<void>, 'resolve' | 'reject'>[] = [];
  #unsentCommands = '';
  #partialLine = '';

  constructor(socket: Socket, address: string, size: number) {
    this.#socket = socket;
    this.#address = address;
    this.#encodedValue = ['', `$${size}`, 'x'.repeat(size), ''].join(LINE_END);
    socket.setEncoding('latin1');
    socket.on('data', (text) => this.#onData(`${text}`));
    socket.on('close', () => {
      for (const { reject } of this.#pending.splice(0)) reject(connectionError(SERVER_NAME, address));
    });
  }

  write(key: string): Promise<void> {
    if (this.#socket.destroyed) return Promise.reject(connectionError(SERVER_NAME, this.#address));
    if (this.#unsentCommands === '') process.nextTick(() => this.#flush());
    this.#unsentCommands += `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}${this.#encodedValue}`;
    return new Promise((resolve, reject) => this.#pending.push({ resolve, reject }));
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
    for (const line of lines) {
      const pending = this.#pending.shift();
      if (line === '+OK') pending?.resolve();
      else pending?.reject(writeRejectedError(SERVER_NAME, line));
    }
  }
}
