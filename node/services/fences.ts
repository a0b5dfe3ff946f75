/**
 * The fencing tokens that a group knows: for each lock that fenced commands have named, the greatest token, and a floor below which no holder has a token. A
 * fenced command with a smaller token is refused, and so is a fenced read: so a client that reads and then writes with its fence never overwrites the work of a
 * later holder.
 */
import { type Fence, formatFence } from '../../protocol/fence.js';
import { stringKey, tupleKey } from './keys.js';
import { type Holdings, type Outcome, refusal } from './machine.js';
import { numberRow } from './stored-table.js';
import { earliest, type Index, makeIndex, type Table } from './table.js';
import type { Tables } from './tables.js';

/** Most locks whose tokens a group remembers. Beyond that, fenced commands for other locks are refused with LOCK_LIMIT until some are forgotten. */
const FENCE_MARKS_MAX = 200_000;
/** Most locks that are forgotten when the floor rises; the others are forgotten the next time. */
export const FORGOTTEN_MAX = 10_000;
/** Locks that are forgotten when one is added. Two for one, so that a group whose floor rises by itself gets rid of them too. */
const FORGOTTEN_PER_NEW = 2;

const FLOOR = 'floor';

type Mark = readonly [token: number, lock: string];

const markKey = tupleKey('number', 'string');

/** Returns the lowest token that a holder can have, as of the state before the entry at `index`. */
export type Floor = (index: number) => number;

/** The tokens that one group has seen. */
export class Fences {
  /** lock -> its greatest token so far, called its mark. */
  readonly #seen: Table<string, number>;
  /** Derived from `seen`: the marks by token. */
  readonly #byToken: Index<Mark, true> = makeIndex(markKey.compare);
  readonly #numbers: Table<string, number>;
  readonly #marks_max: number;
  readonly #ownFloor: Floor | undefined;

  /** `ownFloor`: only in the group that keeps the locks. All others get their floor by `raise`. */
  constructor(tables: Tables, marks_max: number = FENCE_MARKS_MAX, ownFloor?: Floor) {
    this.#seen = tables.open('fences.seen', stringKey, numberRow);
    this.#numbers = tables.open('fences.numbers', stringKey, numberRow);
    this.#marks_max = marks_max;
    this.#ownFloor = ownFloor;
  }

  /** Rebuilds the index after the marks were read back. */
  restored(): void {
    for (const [lock, token] of this.#seen.scan()) this.#byToken.put([token, lock], true);
  }

  /** Number of locks whose tokens are remembered. */
  get size(): number {
    return this.#seen.size;
  }

  /** The lowest remembered token, or Infinity. */
  get lowest(): number {
    return earliest(this.#byToken);
  }

  /** Lower tokens than this are refused for every lock. */
  floor(index: number): number {
    return this.#ownFloor?.(index) ?? this.#numbers.get(FLOOR) ?? 0;
  }

  /** Checks the fence of a command in the entry at `index`. Returns a refusal, or undefined when the command may be executed: then its token is remembered. */
  see(fence: Fence, index: number): Outcome | undefined {
    const { lock, token } = fence;
    const mark = this.#seen.get(lock) ?? 0;
    const floor = this.floor(index);
    if (token < mark || token < floor) return fenced(fence, mark, floor);
    if (token === mark) return undefined;
    if (mark > 0) {
      this.#byToken.delete([mark, lock]);
    } else {
      this.#forget(floor, FORGOTTEN_PER_NEW);
      if (this.#seen.size >= this.#marks_max)
        return refusal(
          'LOCK_LIMIT',
          `fencing limit reached: this Raft group already tracks the tokens of ${this.#marks_max} locks`,
        );
    }
    this.#seen.put(lock, token);
    this.#byToken.put([token, lock], true);
    return undefined;
  }

  /** Raises the floor, and forgets lower marks. They are not missed, because the floor refuses every token that such a mark would refuse. */
  raise(floor: number): void {
    if (floor > this.floor(0)) this.#numbers.put(FLOOR, floor);
    this.#forget(this.floor(0), FORGOTTEN_MAX);
  }

  holdings(): Holdings {
    return { fence_marks: { held: this.#seen.size, limit: this.#marks_max } };
  }

  #forget(floor: number, count_max: number): void {
    for (let count = 0; count < count_max; count++) {
      const [mark] = this.#byToken.first() ?? [];
      if (mark === undefined) return;
      const [token, lock] = mark;
      if (token >= floor) return;
      this.#byToken.delete(mark);
      this.#seen.delete(lock);
    }
  }
}

/** The refusal of a token that is too old. `seen`: the greatest token of its lock, 0 when none is remembered. */
export function fenced(fence: Fence, seen: number, floor = 0): Outcome {
  const why =
    fence.token < seen ? `the newer token ${seen} has already been used` : `tokens below ${floor} are no longer held`;
  return refusal('FENCED', `fencing token ${formatFence(fence)} is stale: ${why}`, { ...fence, seen });
}
