/** Implements `Semaphore` and `Permits`: acquires a number of permits atomically, and releases them together. */

import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import { ACQUIRE_PERMITS_PARAMS } from '../../schema/services/semaphores.js';
import {
  checkInteger,
  checkName,
  checkOptions,
  checkWaitMs,
  describeValue,
  throwInvalid,
  tryAsync,
} from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { callOptionNames, OptionNames, WAIT_KEYS } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import { WAIT_MS } from './defaults.js';
import { HoldState } from './hold-state.js';
import { LOCK_OPTIONS, WAIT_ALIASES } from './options.js';
import type { Permits, Semaphore } from './semaphore-types.js';
import type { HoldHandle, SessionHolds } from './session-holds.js';

/** The wire format stores a permit count in 32 bits. */
const PERMITS_MAX = 2 ** 32 - 1;

const SEMAPHORE_OPTIONS = {
  setLimit: callOptionNames('semaphore.setLimit'),
  acquire: new OptionNames(
    'semaphore.acquire',
    { limit: true, ...WAIT_KEYS },
    { ...WAIT_ALIASES, permits: 'the first argument' },
  ),
};

export function createSemaphore(
  name: string,
  connection: ClusterConnection,
  sessionHolds: SessionHolds,
  permitsByOwner: Map<number, HoldHandle>,
  nextOwnerId: () => number,
): Semaphore {
  return {
    async acquire(count, rawOptions, ...surplus) {
      const options = checkOptions(SEMAPHORE_OPTIONS.acquire.check(rawOptions, surplus));
      const permits = count ?? 1;
      checkName('the semaphore name', name);
      if (!Number.isInteger(permits) || permits < 1 || permits > PERMITS_MAX)
        throwInvalid(`the number of permits must be an integer from 1 to ${PERMITS_MAX}, got ${describeValue(count)}`);
      const wait_ms = checkWaitMs(options.wait_ms, WAIT_MS);
      const limit = options.limit == null ? 0 : checkInteger('`limit`', options.limit, 1, PERMITS_MAX);
      const handle = new PermitsHandle(name, permits, nextOwnerId(), sessionHolds, permitsByOwner);
      const argument = ACQUIRE_PERMITS_PARAMS.toTuple({ owner: handle.owner, name, permits, wait_ms, limit });
      return await sessionHolds.acquire('sem.acquire', argument, options, wait_ms, {
        subject: `semaphore ${name}`,
        accept: () => {
          handle.register();
          return handle;
        },
        discard: () => handle.sendRelease(),
      });
    },
    async setLimit(newLimit, rawOptions, ...surplus) {
      const options = SEMAPHORE_OPTIONS.setLimit.check(rawOptions, surplus);
      checkName('the semaphore name', name);
      if (!Number.isInteger(newLimit) || newLimit < 0 || newLimit > PERMITS_MAX)
        throwInvalid(
          `the limit of a semaphore must be an integer from 0 to ${PERMITS_MAX}, got ${describeValue(newLimit)}`,
        );
      const [limit, free, held] = await connection.request(
        COORDINATION_DESTINATION,
        'sem.set',
        [name, newLimit],
        options,
      );
      return { limit, free, held };
    },
  };
}

/** Each acquisition of permits has its own handle and its own owner id. */
class PermitsHandle implements Permits, HoldHandle {
  readonly name: string;
  readonly permits: number;
  readonly owner: number;
  readonly holdState: HoldState;
  readonly #sessionHolds: SessionHolds;
  readonly #permitsByOwner: Map<number, HoldHandle>;
  #releasePromise: Promise<void> | undefined;

  constructor(name: string, permits: number, owner: number, holds: SessionHolds, byOwner: Map<number, HoldHandle>) {
    this.#permitsByOwner = byOwner;
    this.name = name;
    this.permits = permits;
    this.owner = owner;
    this.holdState = new HoldState(
      `the hold on ${permits} ${permits === 1 ? 'permit' : 'permits'} of semaphore ${name}`,
      () => holds.checkLease(),
    );
    this.#sessionHolds = holds;
  }

  get state(): Permits['state'] {
    return this.holdState.state;
  }

  get signal(): AbortSignal {
    return this.holdState.signal;
  }

  register(): void {
    this.#permitsByOwner.set(this.owner, this);
    this.#sessionHolds.add(this);
  }

  unregister(): void {
    this.#permitsByOwner.delete(this.owner);
  }

  sendRelease(): Promise<void> {
    return this.#sessionHolds.sendInBackground('sem.release', this.#releaseArgument);
  }

  release(rawOptions?: CallOptions, ...surplus: unknown[]): Promise<void> {
    return tryAsync(() => {
      const options = LOCK_OPTIONS.release.check(rawOptions, surplus);
      if (this.state !== 'released' || this.#releasePromise === undefined)
        this.#releasePromise = this.#sessionHolds.release(this, 'sem.release', this.#releaseArgument, options);
      return this.#releasePromise;
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  get #releaseArgument(): [number, string, number] {
    return [this.owner, this.name, this.permits];
  }
}
