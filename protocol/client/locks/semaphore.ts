/** Semaphores: permits that are taken together, held and given back. */
import { invalid, nameOf, optionsOf, promised, shown, waitOf } from '../session/arguments.js';
import type { CallOptions } from '../session/types.js';
import type { Claim, Claims } from './claims.js';
import { WAIT_MS } from './defaults.js';
import { Life } from './life.js';
import { LOCK_OPTIONS } from './options.js';
import type { Permits, Semaphore } from './types.js';

/** Greatest number of permits that messages can carry. */
const PERMITS_MAX = 2 ** 32 - 1;

/** The semaphore `name`. `held` lists the permits that are held, by owner. `owner` returns the number of a new owner. */
export function semaphoreOf(name: string, claims: Claims, held: Map<number, Claim>, owner: () => number): Semaphore {
  return {
    async acquire(count, given) {
      const options = optionsOf(LOCK_OPTIONS.acquirePermits.check(given));
      const permits = count ?? 1;
      nameOf('the semaphore name', name);
      if (!Number.isInteger(permits) || permits < 1 || permits > PERMITS_MAX)
        invalid(`the number of permits must be an integer from 1 to ${PERMITS_MAX}, got ${shown(count)}`);
      const wait_ms = waitOf(options.wait_ms, WAIT_MS);
      const taken = new Taken(name, permits, owner(), claims, held);
      return await claims.grant('sem.acquire', [taken.owner, name, permits, wait_ms], options, wait_ms, {
        take: () => {
          taken.keep();
          return taken;
        },
        giveBack: () => taken.giveBack(),
      });
    },
  };
}

/** Permits that are held. Each time they are acquired they have an owner of their own. */
class Taken implements Permits, Claim {
  readonly name: string;
  readonly permits: number;
  readonly owner: number;
  readonly life: Life;
  readonly #claims: Claims;
  readonly #held: Map<number, Claim>;
  #released: Promise<void> | undefined;

  constructor(name: string, permits: number, owner: number, claims: Claims, held: Map<number, Claim>) {
    this.#held = held;
    this.name = name;
    this.permits = permits;
    this.owner = owner;
    this.life = new Life(`the hold on ${permits} ${permits === 1 ? 'permit' : 'permits'} of semaphore ${name}`, () =>
      claims.look(),
    );
    this.#claims = claims;
  }

  get state(): Permits['state'] {
    return this.life.state;
  }

  get signal(): AbortSignal {
    return this.life.signal;
  }

  keep(): void {
    this.#held.set(this.owner, this);
    this.#claims.add(this);
  }

  forget(): void {
    this.#held.delete(this.owner);
  }

  giveBack(): void {
    this.#claims.send('sem.release', this.#argument);
  }

  release(options?: CallOptions): Promise<void> {
    if (this.state === 'released' && this.#released !== undefined) return this.#released;
    this.#released = promised(() =>
      this.#claims.release(this, 'sem.release', this.#argument, LOCK_OPTIONS.release.check(options)),
    );
    return this.#released;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  get #argument(): [number, string, number] {
    return [this.owner, this.name, this.permits];
  }
}
