/** Limits the requests that wait, so that those of one queue, lock or watch leave room for all other requests. */
import { addCount } from '../../protocol/util/maps.js';
import { GATEWAY_LIMITS } from './limits.js';
import { overloaded } from './problems.js';

const { waits_max, name_waits_max, shared_waits_max, name_waits_min } = GATEWAY_LIMITS;

export class WaitSlots {
  readonly #countByName = new Map<string, number>();
  #count = 0;

  /** Returns the function that frees the slot. @throws HttpError 429 */
  take(name: string): () => void {
    const count = this.#countByName.get(name) ?? 0;
    if (count >= name_waits_max) throw overloaded(name_waits_max, 'waits on one queue, lock, key or prefix');
    const limit = count < name_waits_min ? waits_max : shared_waits_max;
    if (this.#count >= limit) throw overloaded(limit, 'waits and watches');
    this.#add(name, 1);
    return () => this.#add(name, -1);
  }

  #add(name: string, change: number): void {
    this.#count += change;
    addCount(this.#countByName, name, change);
  }
}
