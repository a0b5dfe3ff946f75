/** Deletes the evictable keys that a `line.evict` has made due, within the work budget of each log entry. */
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { EVICTION_SERVICE } from '../../../protocol/schema/services/evictions.js';
import { hasBudget } from '../../engine/entry-budget.js';
import { writeInteger } from '../../engine/fast-codec.js';
import { type Effects, type GroupService, type Handlers, type Position, result } from '../../engine/service.js';
import type { LineArbiter } from './line-arbiter.js';

export class EvictionService implements GroupService<typeof EVICTION_SERVICE> {
  readonly declaration = EVICTION_SERVICE;
  readonly handlers: Handlers<typeof EVICTION_SERVICE> = {
    'line.evict': (argument, _command, at, effects) => result(writeInteger(this.#evict(argument, at, effects))),
  };
  readonly #arbiter: LineArbiter;

  constructor(arbiter: LineArbiter) {
    this.#arbiter = arbiter;
  }

  #evict({ through, spared }: FieldsOf<'line.evict'>, at: Position, effects: Effects): number {
    const { keys } = this.#arbiter.directory;
    keys.evictionOrder.markDue(through);
    const sparedCount = spared.filter((rank) => keys.renewRank(rank)).length;
    this.advance(at, effects);
    return sparedCount;
  }

  deadline(): number {
    return this.#arbiter.directory.keys.evictionOrder.firstDue() === undefined ? Number.POSITIVE_INFINITY : 0;
  }

  advance(at: Position, effects: Effects): void {
    const { keys, lines } = this.#arbiter.directory;
    for (let count = 0; hasBudget(at, count); count++) {
      const due = keys.evictionOrder.firstDue();
      if (due === undefined) return;
      const [rank, { key }] = due;
      // A key with waiting requests is in use. A queued deletion would also suspend its expiry for those requests.
      if (lines.get(key)?.waiting.length) keys.renewRank(rank);
      else {
        keys.evictionOrder.remove(rank);
        this.#arbiter.deleteAbandonedKey(key, at, effects);
      }
    }
  }
}
