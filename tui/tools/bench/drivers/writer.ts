/** The interface and shared helpers of the drivers that write to the comparison servers. */
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../../protocol/errors.js';
import { parseAddress } from '../../../../protocol/platform/address.js';
import type { Deferred } from '../../../platform/control-flow.js';

/** A connection that repeatedly writes the same value. Several writes can be in flight. */
export interface ServerWriter {
  /** Writes the value under an ASCII key, and resolves when the server acknowledges it. @throws ConcordError */
  write(key: string): Promise<void>;
  /** Creates a key, for a server that can write only to existing keys. @throws ConcordError */
  createKey?(key: string): Promise<void>;
  /** Removes all written data, for a server that appends instead of overwriting. @throws ConcordError */
  purge?(): Promise<void>;
  /** Deletes the destination of the writes, such as a queue. @throws ConcordError */
  cleanUp?(): Promise<void>;
  close(): void;
}

/** @throws ConcordError UNREACHABLE */
export function connectToServer(name: string, address: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(parseAddress(address));
    socket.setNoDelay(true);
    socket.once('error', (error) => reject(connectionError(name, address, error.message)));
    socket.once('connect', () => resolve(socket));
  });
}

/** Coalesces all writes of one event loop tick into one socket write. */
export function writeCoalesced(socket: Socket, bytes: Buffer): void {
  if (socket.writableCorked === 0) {
    socket.cork();
    process.nextTick(() => socket.uncork());
  }
  socket.write(bytes);
}

export function connectionError(name: string, address: string, reason = 'the connection was closed'): ConcordError {
  return new ConcordError('UNREACHABLE', `${name} at ${address}: ${reason}`);
}

export function writeRejectedError(name: string, response: string): ConcordError {
  return new ConcordError('INVALID', `${name} rejected a write: ${response}`);
}

const ELECTION_TIMEOUT_MS = 30_000;
const PROBE_TIMEOUT_MS = 5000;
const POLL_INTERVAL_MS = 50;

/** Finds the leader, so that writes are not forwarded. Skips nodes that fail the probe. @throws ConcordError */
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

  /** Registers a request that has just been sent, and resolves when its response arrives. */
  add(): Promise<void> {
    return new Promise((resolve, reject) => this.#pending.push({ resolve, reject }));
  }

  /** Settles the oldest pending request. `error` is null if the server acknowledged it. */
  settleNext(error: ConcordError | null): void {
    const pending = this.#pending.shift();
    if (error === null) pending?.resolve();
    else pending?.reject(error);
  }
}
