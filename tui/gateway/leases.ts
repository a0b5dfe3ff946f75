/** Acquires, renews and releases leases for HTTP callers. Only the lock service stores them, so any gateway will do. */
import { createHash } from 'node:crypto';
import type { Client } from '../../protocol/client/cluster.js';
import { ACK_POLICY } from '../../protocol/client/session/calls/call.js';
import type { CallResponse } from '../../protocol/client/session/types.js';
import type { CallOptions, OperationOptions } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { discountClockDrift } from '../../protocol/platform/clock.js';
import { formatFence } from '../../protocol/schema/fence.js';
import type { ResultOf } from '../../protocol/schema/operations.js';
import {
  LEASE_ACQUIRE_PARAMS,
  LEASE_PARAMS,
  LEASE_RELEASE_PARAMS,
  RELEASE_PARAMS,
} from '../../protocol/schema/services/locks.js';
import { HttpError } from './problems.js';

export interface LeaseRequest {
  readonly name: string;
  readonly mode: number;
  readonly ttl_ms: number;
  readonly wait_ms: number;
  readonly note: string;
  /** Default: 0. */
  readonly min_hold_ms?: number | undefined;
  /** Requests with the same key get the same lease, while that lease lasts. */
  readonly key: string;
  /** True if the caller chose `key`, so that its retry may have received the lease through another gateway. */
  readonly isRetryable: boolean;
}

export class Leases {
  readonly #client: Client;
  readonly #now: () => number;
  #lastOwner = 0;

  constructor(client: Client, now = () => performance.now()) {
    this.#client = client;
    this.#now = now;
  }

  async acquire(request: LeaseRequest, options: OperationOptions & { readonly timeout_ms: number }) {
    const { name: lock, mode, ttl_ms, note, min_hold_ms = 0, isRetryable } = request;
    const [secret, owner, started_ms] = [hash(`${lock}\n${request.key}`), ++this.#lastOwner, this.#now()];
    const releaseGrant = () => {
      const argument = RELEASE_PARAMS.toTuple({ owner, lock, times: 0 });
      this.#client.request('lock.release', argument, {}, ACK_POLICY).catch(() => {});
    };
    const releaseLease = ([number]: ResultOf<'lease.renew'>) => {
      const argument = LEASE_RELEASE_PARAMS.toTuple({ lock, id: hash(secret), number, unused: min_hold_ms > 0 });
      this.#client.request('lease.release', argument, {}, ACK_POLICY).catch(() => {});
    };
    const onLateResult = ({ value: result }: CallResponse<ResultOf<'lease.acquire'>>) => {
      if (result === null) releaseGrant();
      else if (!isRetryable) releaseLease(result);
    };
    for (let [isRepeat, elapsed_ms] = [false, 0]; ; [isRepeat, elapsed_ms] = [true, this.#now() - started_ms]) {
      const remainderOf = (total_ms: number) => total_ms && Math.max(1, Math.ceil(total_ms - elapsed_ms));
      const fields = {
        lock,
        id: hash(secret),
        owner,
        mode,
        ttl_ms,
        wait_ms: remainderOf(request.wait_ms),
        note,
        min_hold_ms,
      };
      let isWaiting = false;
      const onPending = () => {
        isWaiting = true;
      };
      const result = await this.#client
        .request(
          'lease.acquire',
          LEASE_ACQUIRE_PARAMS.toTuple(fields),
          { ...options, timeout_ms: remainderOf(options.timeout_ms) },
          { onLateResult, onPending, spansSessions: true },
        )
        .catch((error: ConcordError) => {
          if (isRepeat) releaseGrant();
          // A wait never ends in a lease, but another cancelled command can have left one for the caller's retry.
          if (isRetryable && !isWaiting && error.code === 'CANCELLED' && !error.definite)
            throw new ConcordError('STOPPING', `the gateway stopped while it acquired ${lock}`, { definite: false });
          return rethrowLoss(error);
        });
      if (result !== null)
        return { ...describe(lock, secret, result), waited_ms: Math.floor(discountClockDrift(elapsed_ms)) };
    }
  }

  async renew(lock: string, lease: string, options: CallOptions) {
    const { secret, argument } = parseLease(lock, lease);
    const renewal = this.#client.request('lease.renew', argument, options, { spansSessions: true });
    return describe(lock, secret, await renewal.catch(rethrowLoss));
  }

  async release(lock: string, lease: string, options: CallOptions): Promise<void> {
    await this.#client
      .request('lease.release', parseLease(lock, lease).argument, options, ACK_POLICY)
      .catch(rethrowLoss);
  }
}

/** The cluster gets only the hash of a lease's secret, so that its log and backups contain no lease that a gateway accepts. */
const hash = (text: string) => createHash('sha256').update(text).digest('base64url');

function describe(lock: string, secret: string, [number, token, ttl_ms]: ResultOf<'lease.renew'>) {
  return { lease: `${number}.${secret}`, token, fence: formatFence({ lock: encodeURI(lock), token }), ttl_ms };
}

/** The cluster also rejects a malformed lease, after it has checked the caller's permission. */
function parseLease(lock: string, lease: string) {
  const [, number = '0', secret = ''] = /^(\d{1,15})\.([\w-]{1,64})$/.exec(lease) ?? [];
  return { secret, argument: LEASE_PARAMS.toTuple({ lock, id: hash(secret), number: Number(number) }) };
}

function rethrowLoss(error: unknown): never {
  if (!(error instanceof ConcordError && error.code === 'NOT_HOLDER')) throw error;
  const hint = 'Stop the work that the lock protects, and acquire the lock again.';
  throw new HttpError(409, 'LOCK_LOST', error.message, hint);
}
