/**
 * A Raft group's highest fencing token for each lock, and a minimum token (`floor`) for all locks. Commands and reads
 * with a lower token are rejected, so a read-modify-write never overwrites the work of a later lock holder.
 */
import { type Fence, formatFence } from '../../protocol/schema/fence.js';
import { type GroupResourceUsage, type Outcome, rejection } from './service.js';
import { indexBy } from './tables/indexes.js';
import { numberRow } from './tables/stored-table.js';
import { lowestKeyElement, type ReadonlyIndex, type Table } from './tables/table.js';
import { stringKey, tupleKey } from './tables/table-keys.js';
import type { Tables } from './tables/tables.js';

/** Beyond this many tracked locks, commands that are fenced by any other lock fail with `LOCK_LIMIT`. */
const TRACKED_LOCKS_MAX = 200_000;
/** Before `RULES_V6`: the stored tokens that one increase of the minimum token deletes. The next deletes more. */
export const PRUNED_TOKENS_MAX = 10_000;
/** Two stale tokens are deleted per new lock, so the table also shrinks in a group that never calls `raiseFloor`. */
const TOKENS_PRUNED_PER_NEW_LOCK = 2;

const FLOOR_KEY = 'floor';

type LockToken = readonly [token: number, lock: string];

/** Returns the lowest fencing token that any lock holder can have, as of the state before the entry at `index`. */
export type TokenFloorSource = (index: number) => number;

export class FencingTokens {
  readonly #highestTokenByLock: Table<string, number>;
  readonly #byToken: ReadonlyIndex<LockToken, number>;
  readonly #tokenFloorTable: Table<string, number>;
  readonly #locks_max: number;
  readonly #tokenFloorSource: TokenFloorSource | undefined;

  /** Only the Raft group that stores the locks passes `ownFloor`. Shards get their minimum from `raiseFloor`. */
  constructor(tables: Tables, locks_max: number = TRACKED_LOCKS_MAX, ownFloor?: TokenFloorSource) {
    this.#highestTokenByLock = tables.open('fences.seen', stringKey, numberRow);
    this.#byToken = indexBy(this.#highestTokenByLock, tupleKey('number', 'string'), (lock, token) => [token, lock]);
    this.#tokenFloorTable = tables.open('fences.numbers', stringKey, numberRow);
    this.#locks_max = locks_max;
    this.#tokenFloorSource = ownFloor;
  }

  get size(): number {
    return this.#highestTokenByLock.size;
  }

  /** The lowest stored fencing token, or Infinity. */
  get lowestToken(): number {
    return lowestKeyElement(this.#byToken);
  }

  /** Returns the minimum fencing token. Lower tokens are rejected for every lock. */
  floor(index: number): number {
    return this.#tokenFloorSource?.(index) ?? this.#tokenFloorTable.get(FLOOR_KEY) ?? 0;
  }

  /** Checks a command's fencing token. Returns a rejection, or records the token and returns undefined. */
  checkAndRecord(fence: Fence, index: number): Outcome | undefined {
    const { lock, token } = fence;
    const highest = this.#highestTokenByLock.get(lock) ?? 0;
    const floor = this.floor(index);
    if (token < highest || token < floor) return rejectStaleToken(fence, highest, floor);
    if (token === highest) return undefined;
    if (highest === 0) {
      this.#prune(floor, TOKENS_PRUNED_PER_NEW_LOCK);
      if (this.#highestTokenByLock.size >= this.#locks_max)
        return rejection(
          'LOCK_LIMIT',
          `fencing limit reached: this Raft group already tracks the tokens of ${this.#locks_max} locks`,
        );
    }
    this.#highestTokenByLock.put(lock, token);
    return undefined;
  }

  /** Raises the minimum token and deletes stored tokens below it. The minimum rejects all that they would reject. */
  raiseFloor(floor: number, pruned_max = PRUNED_TOKENS_MAX): void {
    if (floor > this.floor(0)) this.#tokenFloorTable.put(FLOOR_KEY, floor);
    this.#prune(this.floor(0), pruned_max);
  }

  resourceUsage(): GroupResourceUsage {
    return { fence_marks: { held: this.#highestTokenByLock.size, limit: this.#locks_max } };
  }

  #prune(floor: number, count_max: number): void {
    for (let count = 0; count < count_max; count++) {
      const [lowest] = this.#byToken.first() ?? [];
      if (lowest === undefined) return;
      const [token, lock] = lowest;
      if (token >= floor) return;
      this.#highestTokenByLock.delete(lock);
    }
  }
}

/** Builds the `FENCED` rejection. `seen` is the highest token seen for the lock, or 0 if none is stored. */
export function rejectStaleToken(fence: Fence, seen: number, floor = 0): Outcome {
  const reason =
    fence.token < seen ? `the newer token ${seen} has already been used` : `tokens below ${floor} are no longer held`;
  return rejection('FENCED', `fencing token ${formatFence(fence)} is stale: ${reason}`, { ...fence, seen });
}
