/** Bounds the memory of responses and watch events that their callers have not read yet. */
import type { Socket } from 'node:net';
import { GATEWAY_LIMITS } from './limits.js';

const { unsent_bytes_max, light_bytes_max, stall_ms_max } = GATEWAY_LIMITS;
/** The response to a change cannot be refused, and JSON can be larger than its value, so both can exceed the limit. */
const OVERDRAFT_BYTES = unsent_bytes_max / 2;
const RESUME_INTERVAL_MS = 50;
const BYTES_PER_RESUME = 1 << 20;

type Connection = Pick<Socket, 'destroy' | 'destroyed'>;

interface Account {
  readonly socket: Connection;
  bytes: number;
  changedAt_ms: number;
}

export class ResponseBuffers {
  readonly #now: () => number;
  /** The accounts that have bytes, in the order of their last change. */
  readonly #accounts = new Set<Account>();
  readonly #waiters = new Set<() => void>();
  #bytes = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(now = () => performance.now()) {
    this.#now = now;
  }

  /** Returns a function that reports the current size of one buffer of a connection. */
  open(socket: Connection): (bytes: number) => void {
    const account = { socket, bytes: 0, changedAt_ms: 0 };
    return (bytes) => {
      this.#set(account, bytes);
      this.#closeOldest(unsent_bytes_max + OVERDRAFT_BYTES, 0);
    };
  }

  /** True if a connection can buffer `bytes`. If necessary, closes stalled connections to make room. */
  admit(bytes: number): boolean {
    return bytes <= light_bytes_max || this.#closeOldest(unsent_bytes_max - bytes, stall_ms_max);
  }

  /** Calls `resume` once there is room. Waiters resume a few at a time, because each then fetches a page. */
  waitForRoom(resume: () => void): void {
    this.#waiters.add(resume);
    this.#timer ??= setTimeout(() => this.#resumeWaiters(), RESUME_INTERVAL_MS).unref();
  }

  #resumeWaiters(): void {
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    this.#timer = undefined;
    this.admit(Math.min(waiters.length * BYTES_PER_RESUME, unsent_bytes_max));
    const count = Math.max(0, Math.floor((unsent_bytes_max - this.#bytes) / BYTES_PER_RESUME));
    for (const resume of waiters.slice(count)) this.waitForRoom(resume);
    for (const resume of waiters.slice(0, count)) resume();
  }

  /** Closes connections whose buffer has not changed for `stall_ms`. Returns true once at most `bytes_max` remain. */
  #closeOldest(bytes_max: number, stall_ms: number): boolean {
    for (const account of this.#accounts) {
      if (this.#bytes <= bytes_max) break;
      if (!account.socket.destroyed && this.#now() - account.changedAt_ms < stall_ms) break;
      account.socket.destroy();
      this.#set(account, 0);
    }
    return this.#bytes <= bytes_max;
  }

  #set(account: Account, bytes: number): void {
    this.#bytes += bytes - account.bytes;
    account.bytes = bytes;
    account.changedAt_ms = this.#now();
    this.#accounts.delete(account);
    if (bytes > 0) this.#accounts.add(account);
  }
}
