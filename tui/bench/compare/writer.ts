/** What the load needs of a connection to another server. */
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseAddress } from '../../../protocol/address.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { Deferred } from '../../control-flow.js';

/** A connection that writes the same value again and again. Several writes may be under way. */
export interface Writer {
  /** Writes it under this key, of plain letters. Resolves when the server has acknowledged it. @throws ConcordError */
  write(key: string): Promise<void>;
  /** Makes a key, where a server writes only what there is. @throws ConcordError */
  make?(key: string): Promise<void>;
  /** Takes out all that was written, where a server keeps every write beside the others. @throws ConcordError */
  empty?(): Promise<void>;
  /** Removes what the writes went to, where that is more than keys. @throws ConcordError */
  leave?(): Promise<void>;
  close(): void;
}

/** Connects to a server. @throws ConcordError UNREACHABLE */
export function connected(name: string, address: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(parseAddress(address));
    socket.setNoDelay(true);
    socket.once('error', (error) => reject(lost(name, address, error.message)));
    socket.once('connect', () => resolve(socket));
  });
}

/** Sends what is written in one turn together. */
export function writeTogether(socket: Socket, bytes: Buffer): void {
  if (socket.writableCorked === 0) {
    socket.cork();
    process.nextTick(() => socket.uncork());
  }
  socket.write(bytes);
}

/** The server cannot be reached, or the connection to it was lost. */
export function lost(name: string, address: string, why = 'the connection was closed'): ConcordError {
  return new ConcordError('UNREACHABLE', `${name} at ${address}: ${why}`);
}

/** The server has answered, and not done the write. */
export function refusal(name: string, answer: string): ConcordError {
  return new ConcordError('INVALID', `${name} rejected a write: ${answer}`);
}

const ELECTION_MS_MAX = 30_000;
const ANSWER_MS_MAX = 5000;
const LOOK_MS = 50;

/** The node that leads: the others would only pass writes on to it. A look that fails counts as no. @throws ConcordError UNREACHABLE */
export async function leaderOf(
  name: string,
  addresses: readonly string[],
  isLeader: (address: string, signal: AbortSignal) => Promise<boolean>,
): Promise<string> {
  const end = performance.now() + ELECTION_MS_MAX;
  while (performance.now() < end) {
    const look = (address: string) => isLeader(address, AbortSignal.timeout(ANSWER_MS_MAX)).catch(() => false);
    const leads = await Promise.all(addresses.map(look));
    const leader = addresses.find((_, i) => leads[i]);
    if (leader !== undefined) return leader;
    await sleep(LOOK_MS);
  }
  throw lost(name, addresses.join(', '), `no leader was elected within ${ELECTION_MS_MAX / 1000} s`);
}

/** Pending requests of a server that responds in order (Redis, ZooKeeper). They fail when the connection closes. */
export class Unanswered {
  readonly #waiting: Pick<Deferred, 'resolve' | 'reject'>[] = [];

  constructor(socket: Socket, name: string, address: string) {
    socket.on('close', () => {
      for (const { reject } of this.#waiting.splice(0)) reject(lost(name, address));
    });
  }

  /** Resolves with the answer to the request that is sent now. */
  add(): Promise<void> {
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  /** The next answer has come; `refused`: it is no acknowledgement. */
  next(refused: ConcordError | null): void {
    const waiting = this.#waiting.shift();
    if (refused === null) waiting?.resolve();
    else waiting?.reject(refused);
  }
}
