/**
 * The fencing tokens that a group knows: for each lock that fenced commands have named, the greatest token, and a floor below which no holder has a token. A
 * fenced command with a smaller token is refused, and so is a fenced read: so a client that reads and then writes with its fence never overwrites the work of a
 * later holder.
 */
import { type Fence, formatFence } from '../../protocol/fence.js';
import { stringKey, tupleKey } from './keys.js';
import { type Outcome, type ResourceUsage, rejection } from './machine.js';
import { numberRow } from './stored-table.js';
import { createIndex, earliest, type SortedIndex, type Table } from './table.js';
import type { Tables } from './tables.js';

/** Most locks whose tokens a group remembers. Beyond that, fenced commands for other locks are refused with LOCK_LIMIT until some are forgotten. */
const TRACKED_LOCKS_MAX = 200_000;
/** Most locks that are forgotten when the floor rises; the others are forgotten the next time. */
export const PRUNED_TOKENS_MAX = 10_000;
/** Locks that are forgotten when one is added. Two for one, so that a group whose floor rises by itself gets rid of them too. */
const PRUNED_PER_NEW_LOCK = 2;

const FLOOR_KEY = 'floor';

type LockToken = readonly [token: number, lock: string];

const lockTokenKey = tupleKey('number', 'string');

/** Returns the lowest token that a holder can have, as of the state before the entry at `index`. */
export type TokenFloorSource = (index: number) => number;

/** The tokens that one group has seen. */
export class FencingTokens {
  /** lock -> its greatest token so far, called its mark. */
  readonly #highestTokens: Table<string, number>;
  /** Derived from `seen`: the marks by token. */
  readonly #byToken: SortedIndex<LockToken, true> = createIndex(lockTokenKey.compare);
  readonly #floorTable: Table<string, number>;
  readonly #locks_max: number;
  readonly #ownFloor: TokenFloorSource | undefined;

  /** `ownFloor`: only in the group that keeps the locks. All others get their floor by `raise`. */
  constructor(tables: Tables, locks_max: number = TRACKED_LOCKS_MAX, ownFloor?: TokenFloorSource) {
    this.#highestTokens = tables.open('fences.seen', stringKey, numberRow);
    this.#floorTable = tables.open('fences.numbers', stringKey, numberRow);
    this.#locks_max = locks_max;
    this.#ownFloor = ownFloor;
  }

  /** Rebuilds the index after the marks were read back. */
  onRestored(): void {
    for (const [lock, token] of this.#highestTokens.scan()) this.#byToken.put([token, lock], true);
  }

  /** Number of locks whose tokens are remembered. */
  get size(): number {
    return this.#highestTokens.size;
  }

  /** The lowest remembered token, or Infinity. */
  get lowest(): number {
    return earliest(this.#byToken);
  }

  /** Lower tokens than this are refused for every lock. */
  floor(index: number): number {
    return this.#ownFloor?.(index) ?? this.#floorTable.get(FLOOR_KEY) ?? 0;
  }

  /** Checks the fence of a command in the entry at `index`. Returns a refusal, or undefined when the command may be executed: then its token is remembered. */
  checkAndRecord(fence: Fence, index: number): Outcome | undefined {
    const { lock, token } = fence;
    const highest = this.#highestTokens.get(lock) ?? 0;
    const floor = this.floor(index);
    if (token < highest || token < floor) return rejectStaleToken(fence, highest, floor);
    if (token === highest) return undefined;
    if (highest > 0) {
      this.#byToken.delete([highest, lock]);
    } else {
      this.#prune(floor, PRUNED_PER_NEW_LOCK);
      if (this.#highestTokens.size >= this.#locks_max)
        return rejection(
          'LOCK_LIMIT',
          `fencing limit reached: this Raft group already tracks the tokens of ${this.#locks_max} locks`,
        );
    }
    this.#highestTokens.put(lock, token);
    this.#byToken.put([token, lock], true);
    return undefined;
  }

  /** Raises the floor, and forgets lower marks. They are not missed, because the floor refuses every token that such a mark would refuse. */
  raiseFloor(floor: number): void {
    if (floor > this.floor(0)) this.#floorTable.put(FLOOR_KEY, floor);
    this.#prune(this.floor(0), PRUNED_TOKENS_MAX);
  }

  resourceUsage(): ResourceUsage {
    return { fence_marks: { held: this.#highestTokens.size, limit: this.#locks_max } };
  }

  #prune(floor: number, count_max: number): void {
    for (let count = 0; count < count_max; count++) {
      const [lowest] = this.#byToken.first() ?? [];
      if (lowest === undefined) return;
      const [token, lock] = lowest;
      if (token >= floor) return;
      this.#byToken.delete(lowest);
      this.#highestTokens.delete(lock);
    }
  }
}

/** The refusal of a token that is too old. `seen`: the greatest token of its lock, 0 when none is remembered. */
export function rejectStaleToken(fence: Fence, seen: number, floor = 0): Outcome {
  const reason =
    fence.token < seen ? `the newer token ${seen} has already been used` : `tokens below ${floor} are no longer held`;
  return rejection('FENCED', `fencing token ${formatFence(fence)} is stale: ${reason}`, { ...fence, seen });
}
