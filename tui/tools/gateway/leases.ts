/**
 * Holds locks for HTTP callers, with one lock owner per lease. A timer releases an expired lease. If the session ends
 * first, the lock delay keeps the lock unavailable for a whole lease, because the caller may still be working.
 *
 * The library's lock handles cannot do this: they release their locks as soon as the session is in doubt.
 */
import { randomUUID } from 'node:crypto';
import type { Client } from '../../../protocol/client/cluster.js';
import { ACK_POLICY } from '../../../protocol/client/session/call.js';
import type { CallOptions } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { formatFence } from '../../../protocol/schema/fence.js';
import { ACQUIRE_PARAMS, CONVERT_PARAMS, RELEASE_PARAMS } from '../../../protocol/schema/services/locks.js';
import { GATEWAY_LIMITS } from './limits.js';
import { HttpError, overloaded } from './problems.js';

/** The clocks of the caller, the gateway and the nodes can differ in rate by 5 %. */
const CLOCK_MARGIN = 1.05;
/** A wait below this fraction of the TTL counts towards the lease, which saves a commit. */
const SHORT_WAIT_FRACTION = 0.1;

export interface LeaseRequest {
  readonly name: string;
  readonly mode: number;
  readonly ttl_ms: number;
  readonly wait_ms: number;
  readonly note: string;
}

interface Lease extends LeaseRequest {
  readonly id: string;
  readonly owner: number;
  readonly token: number;
  readonly timer: NodeJS.Timeout;
}

export class Leases {
  readonly #client: Client;
  readonly #leaseById = new Map<string, Lease>();
  #lastOwner = 0;
  #acquiringCount = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  get size(): number {
    return this.#leaseById.size + this.#acquiringCount;
  }

  async acquire(request: LeaseRequest, options: CallOptions) {
    if (this.size >= GATEWAY_LIMITS.leases_max) throw overloaded(GATEWAY_LIMITS.leases_max, 'leases per secret');
    const { name, mode, ttl_ms, wait_ms, note } = request;
    const [id, owner, started_ms] = [randomUUID(), ++this.#lastOwner, performance.now()];
    const held_ms = Math.ceil(ttl_ms * CLOCK_MARGIN);
    // The client resends the release until it runs, even while it closes.
    const discard = () => void this.#end({ id, owner, name }).catch(() => {});
    const argument = ACQUIRE_PARAMS.toTuple({ owner, locks: [[name, mode]], wait_ms, delay_ms: held_ms, note });
    this.#acquiringCount++;
    const [grant] = await this.#client
      .request('lock.acquire', argument, options, { onLateResult: discard })
      .finally(() => this.#acquiringCount--);
    const waited_ms = Math.floor((performance.now() - started_ms) / CLOCK_MARGIN);
    const lease = { ...request, id, owner, token: grant?.[2] ?? 0, timer: setTimeout(discard, held_ms).unref() };
    this.#leaseById.set(id, lease);
    if (waited_ms < ttl_ms * SHORT_WAIT_FRACTION) return { ...describe(lease), waited_ms: 0 };
    try {
      // The grant can be as old as the request, so a lease that counts from now needs proof that the lock is still held.
      await this.renew(name, id, options);
    } catch (error) {
      discard();
      throw error;
    }
    return { ...describe(lease), waited_ms };
  }

  async renew(name: string, id: string, options: CallOptions) {
    const lease = await this.#find(name, id, options);
    lease.timer.refresh();
    // A conversion to the same mode changes nothing, and proves that this owner still holds the lock.
    const argument = CONVERT_PARAMS.toTuple({ owner: lease.owner, lock: name, mode: lease.mode });
    await this.#client.request('lock.convert', argument, options).catch(rethrowLoss);
    return describe(await this.#find(name, id, options));
  }

  async release(name: string, id: string, options: CallOptions): Promise<void> {
    await this.#end(await this.#find(name, id, options), options).catch(rethrowLoss);
  }

  #end({ id, owner, name }: Pick<Lease, 'id' | 'owner' | 'name'>, options: CallOptions = {}): Promise<unknown> {
    clearTimeout(this.#leaseById.get(id)?.timer);
    this.#leaseById.delete(id);
    const argument = RELEASE_PARAMS.toTuple({ owner, lock: name, times: 0 });
    return this.#client.request('lock.release', argument, options, ACK_POLICY);
  }

  async #find(name: string, id: string, options: CallOptions): Promise<Lease> {
    const lease = this.#leaseById.get(id);
    if (lease?.name === name) return lease;
    // A user without permission for the lock must get FORBIDDEN. The lease is lost even if the read fails otherwise.
    await this.#client.read('lock.fence', [name, 0], options).catch((error) => {
      if (error.code === 'FORBIDDEN') throw error;
    });
    throw leaseLost(
      `lock ${name} has no such lease: it has expired, was released, or belongs to another gateway or secret`,
    );
  }
}

function describe({ id, name, token, ttl_ms }: Lease) {
  return { lease: id, token, fence: formatFence({ lock: encodeURI(name), token }), ttl_ms };
}

const leaseLost = (message: string) =>
  new HttpError(409, 'LOCK_LOST', message, 'Stop the work that the lock protects, and acquire the lock again.');

function rethrowLoss(error: unknown): never {
  const isLost = error instanceof ConcordError && (error.code === 'NOT_HOLDER' || error.code === 'SESSION_EXPIRED');
  throw isLost ? leaseLost("the lease is lost: the lock was revoked, or the gateway's session has ended") : error;
}
