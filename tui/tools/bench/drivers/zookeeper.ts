/** Writes to ZooKeeper in its Jute wire format: big-endian, with length-prefixed frames, strings and bytes. */
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { parseAddress } from '../../../../protocol/platform/address.js';
import { ZOOKEEPER_SESSION_TIMEOUT_MS } from './servers.js';
import {
  connectionError,
  connectToServer,
  findServerLeader,
  OrderedRequests,
  type ServerWriter,
  writeCoalesced,
  writeRejectedError,
} from './writer.js';

const SERVER_NAME = 'ZooKeeper';
const CREATE_OPCODE = 1;
const SET_DATA_OPCODE = 5;
/** A ping has a fixed request ID, followed by its opcode. */
const PING_REQUEST = [int32(-2), int32(11)];
/** ZooKeeper 3.8.0 can withhold a response until its next request arrives (ZOOKEEPER-4537). */
const PING_AFTER_IDLE_MS = 1000;
const CODE_OK = 0;
const CODE_NODE_EXISTS = -110;
const PASSWORD_BYTES = 16;
const OPEN_ACL = Buffer.concat([int32(1), int32(31), lengthPrefixed('world'), lengthPrefixed('anyone')]);
const ANY_VERSION = int32(-1);
const CREATE_MODE_PERSISTENT = int32(0);
/** Offset of the error code in a response, after the request ID and the transaction ID. */
const ERROR_CODE_OFFSET = 12;

/** Finds the leader by sending `srvr` to each node. @throws ConcordError UNREACHABLE */
export function findZookeeperLeader(addresses: readonly string[]): Promise<string> {
  return findServerLeader(SERVER_NAME, addresses, async (address, signal) => {
    const socket = connect({ ...parseAddress(address), signal });
    socket.write('srvr');
    return /^Mode: leader$/m.test(await text(socket));
  });
}

/** Opens a session on a ZooKeeper node. @throws ConcordError UNREACHABLE */
export async function connectZookeeper(address: string, size: number): Promise<ServerWriter> {
  const writer = new ZookeeperWriter(await connectToServer(SERVER_NAME, address), address, size);
  await writer.open();
  return writer;
}

class ZookeeperWriter implements ServerWriter {
  readonly #socket: Socket;
  readonly #address: string;
  readonly #value: Buffer;
  readonly #pending: OrderedRequests;
  #isOpen = false;
  #lastRequestId = 0;
  #partialFrame: Buffer = Buffer.alloc(0);

  constructor(socket: Socket, address: string, size: number) {
    this.#socket = socket;
    this.#address = address;
    this.#value = lengthPrefixed('x'.repeat(size));
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    this.#pending = new OrderedRequests(socket, SERVER_NAME, address);
    socket.setTimeout(PING_AFTER_IDLE_MS);
    // A ping fails only with its connection, which the next write reports.
    socket.on('timeout', () => this.#send(PING_REQUEST).catch(() => {}));
  }

  /** Requests a new session, by sending zeros as the last seen transaction ID, the session ID and the password. */
  open(): Promise<void> {
    const zeroId = Buffer.alloc(8);
    const password = lengthPrefixed('\0'.repeat(PASSWORD_BYTES));
    return this.#send([int32(0), zeroId, int32(ZOOKEEPER_SESSION_TIMEOUT_MS), zeroId, password]);
  }

  createKey(key: string): Promise<void> {
    return this.#request(CREATE_OPCODE, [
      lengthPrefixed(`/${key}`),
      lengthPrefixed(''),
      OPEN_ACL,
      CREATE_MODE_PERSISTENT,
    ]);
  }

  write(key: string): Promise<void> {
    return this.#request(SET_DATA_OPCODE, [lengthPrefixed(`/${key}`), this.#value, ANY_VERSION]);
  }

  close(): void {
    this.#socket.destroy();
  }

  #request(type: number, fields: readonly Buffer[]): Promise<void> {
    this.#lastRequestId = (this.#lastRequestId + 1) & 0x7fffffff;
    return this.#send([int32(this.#lastRequestId), int32(type), ...fields]);
  }

  #send(fields: readonly Buffer[]): Promise<void> {
    if (this.#socket.destroyed) return Promise.reject(connectionError(SERVER_NAME, this.#address));
    writeCoalesced(this.#socket, lengthPrefixed(Buffer.concat(fields)));
    return this.#pending.add();
  }

  #onData(chunk: Buffer): void {
    const all = this.#partialFrame.length === 0 ? chunk : Buffer.concat([this.#partialFrame, chunk]);
    let offset = 0;
    while (all.length >= offset + 4 && all.length >= offset + 4 + all.readInt32BE(offset)) {
      const end = offset + 4 + all.readInt32BE(offset);
      this.#onResponse(all.subarray(offset + 4, end));
      offset = end;
    }
    this.#partialFrame = all.subarray(offset);
  }

  #onResponse(response: Buffer): void {
    // The first response is the session handshake, which has no error code. A rejected session is just disconnected.
    const code = this.#isOpen ? response.readInt32BE(ERROR_CODE_OFFSET) : CODE_OK;
    this.#isOpen = true;
    const isSuccess = code === CODE_OK || code === CODE_NODE_EXISTS;
    this.#pending.settleNext(isSuccess ? null : writeRejectedError(SERVER_NAME, `error ${code}`));
  }
}

function int32(value: number): Buffer {
  const buffer = Buffer.alloc(4);
  buffer.writeInt32BE(value);
  return buffer;
}

function lengthPrefixed(value: string | Buffer): Buffer {
  const content = typeof value === 'string' ? Buffer.from(value) : value;
  return Buffer.concat([int32(content.length), content]);
}
