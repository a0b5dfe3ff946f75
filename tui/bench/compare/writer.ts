/** What the load needs of a connection to another server. */
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseAddress } from '../../../protocol/address.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { Deferred } from '../../control-flow.js';

/** A connection that writes the same value again and again. Several writes may be under way. */
export interface ServerWriter {
  /** Writes it under this key, of plain letters. Resolves when the server has acknowledged it. @throws ConcordError */
  write(key: string): Promise<void>;
  /** Makes a key, where a server writes only what there is. @throws ConcordError */
  createKey?(key: string): Promise<void>;
  /** Takes out all that was written, where a server keeps every write beside the others. @throws ConcordError */
  purge?(): Promise<void>;
  /** Removes what the writes went to, where that is more than keys. @throws ConcordError */
  cleanUp?(): Promise<void>;
  close(): void;
}

/** Connects to a server. @throws ConcordError UNREACHABLE */
export function connectToServer(name: string, address: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(parseAddress(address));
    socket.setNoDelay(true);
    socket.once('error', (error) => reject(connectionError(name, address, error.message)));
    socket.once('connect', () => resolve(socket));
  });
}

/** Sends what is written in one turn together. */
export function writeCoalesced(socket: Socket, bytes: Buffer): void {
  if (socket.writableCorked === 0) {
    socket.cork();
    process.nextTick(() => socket.uncork());
  }
  socket.write(bytes);
}

/** The server cannot be reached, or the connection to it was lost. */
export function connectionError(name: string, address: string, reason = 'the connection was closed'): ConcordError {
  return new ConcordError('UNREACHABLE', `${name} at ${address}: ${reason}`);
}

/** The server has answered, and not done the write. */
export function writeRejectedError(name: string, response: string): ConcordError {
  return new ConcordError('INVALID', `${name} rejected a write: ${response}`);
}

const ELECTION_TIMEOUT_MS = 30_000;
const PROBE_TIMEOUT_MS = 5000;
const POLL_INTERVAL_MS = 50;

/** The node that leads: the others would only pass writes on to it. A look that fails counts as no. @throws ConcordError UNREACHABLE */
export async function findServerLeader(
  name: string,
  addresses: readonly string[],
  isLeader: (address: string, signal: AbortSignal) => Promise<boolean>,
): Promise<string> {
  const deadline = performance.now() + ELECTION_TIMEOUT_MS;
  while (performance.now() < deadline) {
    const probe = (address: string) => isLeader(address, AbortSignal.timeout(PROBE_TIMEOUT_MS)).catch(() => false);
    const leads = await Promise.all(addresses.map(probe));
    const leader = addresses.find((_, i) => leads[i]);
    if (leader !== undefined) return leader;
    await sleep(POLL_INTERVAL_MS);
  }
  throw connectionError(name, addresses.join(', '), `no leader was elected within ${ELECTION_TIMEOUT_MS / 1000} s`);
}

/** Pending requests of a server that responds in order (Redis, ZooKeeper). They fail when the connection closes. */
export class OrderedRequests {
  readonly #pending: Pick<Deferred, 'resolve' | 'reject'>[] = [];

  constructor(socket: Socket, name: string, address: string) {
    socket.on('close', () => {
      for (const { reject } of this.#pending.splice(0)) reject(connectionError(name, address));
    });
  }

  /** Resolves with the answer to the request that is sent now. */
  add(): Promise<void> {
    return new Promise((resolve, reject) => this.#pending.push({ resolve, reject }));
  }

  /** The next answer has come; `refused`: it is no acknowledgement. */
  settleNext(error: ConcordError | null): void {
    const pending = this.#pending.shift();
    if (error === null) pending?.resolve();
    else pending?.reject(error);
  }
}
