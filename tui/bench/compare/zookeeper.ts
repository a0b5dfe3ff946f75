/**
 * Writes to ZooKeeper: frames with their length in front, of which zookeeper.jute in its source has the fields. Numbers are big-endian,
 * texts and bytes have their length before them.
 */
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { parseAddress } from '../../../protocol/address.js';
import { ZOOKEEPER_SESSION_MS } from './servers.js';
import { connected, leaderOf, lost, refusal, Unanswered, type Writer, writeTogether } from './writer.js';

const NAME = 'ZooKeeper';
const CREATE = 1;
const SET_DATA = 5;
const OK = 0;
const NODE_EXISTS = -110;
const PASSWORD_BYTES = 16;
/** Everybody may do everything. */
const OPEN_ACL = Buffer.concat([int(1), int(31), bytes('world'), bytes('anyone')]);
const ANY_VERSION = int(-1);
const PERSISTENT = int(0);
/** Where the outcome stands in an answer, behind the number of the request and that of the transaction. */
const OUTCOME_AT = 12;

/** The node that leads, which it says when it is asked `srvr`. @throws ConcordError UNREACHABLE */
export function leaderOfZookeeper(addresses: readonly string[]): Promise<string> {
  return leaderOf(NAME, addresses, async (address, signal) => {
    const socket = connect({ ...parseAddress(address), signal });
    socket.write('srvr');
    return /^Mode: leader$/m.test(await text(socket));
  });
}

/** Opens a session on a node. @throws ConcordError UNREACHABLE */
export async function connectZookeeper(address: string, size: number): Promise<Writer> {
  const writer = new ZookeeperWriter(await connected(NAME, address), address, size);
  await writer.open();
  return writer;
}

class ZookeeperWriter implements Writer {
  readonly #socket: Socket;
  readonly #address: string;
  readonly #value: Buffer;
  readonly #unanswered: Unanswered;
  #isOpen = false;
  #requests = 0;
  /** What has come of answers that are not complete. */
  #rest: Buffer = Buffer.alloc(0);

  constructor(socket: Socket, address: string, size: number) {
    this.#socket = socket;
    this.#address = address;
    this.#value = bytes('x'.repeat(size));
    socket.on('data', (chunk: Buffer) => this.#received(chunk));
    this.#unanswered = new Unanswered(socket, NAME, address);
  }

  /** Asks for a new session: without a number, a password or anything seen before. */
  open(): Promise<void> {
    const nothing = Buffer.alloc(8);
    const password = bytes('\0'.repeat(PASSWORD_BYTES));
    return this.#send([int(0), nothing, int(ZOOKEEPER_SESSION_MS), nothing, password]);
  }

  make(key: string): Promise<void> {
    return this.#ask(CREATE, [bytes(`/${key}`), bytes(''), OPEN_ACL, PERSISTENT]);
  }

  write(key: string): Promise<void> {
    return this.#ask(SET_DATA, [bytes(`/${key}`), this.#value, ANY_VERSION]);
  }

  close(): void {
    this.#socket.destroy();
  }

  #ask(type: number, fields: readonly Buffer[]): Promise<void> {
    this.#requests = (this.#requests + 1) & 0x7fffffff;
    return this.#send([int(this.#requests), int(type), ...fields]);
  }

  #send(fields: readonly Buffer[]): Promise<void> {
    if (this.#socket.destroyed) return Promise.reject(lost(NAME, this.#address));
    writeTogether(this.#socket, bytes(Buffer.concat(fields)));
    return this.#unanswered.add();
  }

  #received(chunk: Buffer): void {
    const all = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    let at = 0;
    while (all.length >= at + 4 && all.length >= at + 4 + all.readInt32BE(at)) {
      const end = at + 4 + all.readInt32BE(at);
      this.#answered(all.subarray(at + 4, end));
      at = end;
    }
    this.#rest = all.subarray(at);
  }

  #answered(answer: Buffer): void {
    // The first answer is that to the session, and has no outcome: one that is refused is closed.
    const outcome = this.#isOpen ? answer.readInt32BE(OUTCOME_AT) : OK;
    this.#isOpen = true;
    const isDone = outcome === OK || outcome === NODE_EXISTS;
    this.#unanswered.next(isDone ? null : refusal(NAME, `error ${outcome}`));
  }
}

function int(value: number): Buffer {
  const made = Buffer.alloc(4);
  made.writeInt32BE(value);
  return made;
}

function bytes(value: string | Buffer): Buffer {
  const content = typeof value === 'string' ? Buffer.from(value) : value;
  return Buffer.concat([int(content.length), content]);
}
