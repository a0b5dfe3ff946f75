/**
 * A Raft group's highest fencing token for each lock, and a minimum token (`floor`) for all locks. Commands and reads
 * with a lower token are rejected, so a read-modify-write never overwrites the work of a later lock holder. A token
 * that was still held when the minimum passed it is exempt from the minimum. `replication/leader/fence-pruner.ts` has
 * the proof.
 */

import { type Fence, formatFence } from '../../protocol/schema/fence.js';
import type { ExemptionChanges } from './log-entries.js';
import { type GroupResourceUsage, type Rejection, rejection } from './service.js';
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
  readonly #exemptTokenByLock: Table<string, number>;
  readonly #locks_max: number;
  readonly #tokenFloorSource: TokenFloorSource | undefined;

  /** Only the Raft group that stores the locks passes `ownFloor`. Any group's minimum rises by `raiseFloor`. */
  constructor(tables: Tables, locks_max: number = TRACKED_LOCKS_MAX, ownFloor?: TokenFloorSource) {
    this.#highestTokenByLock = tables.open('fences.seen', stringKey, numberRow);
    this.#byToken = indexBy(this.#highestTokenByLock, tupleKey('number', 'string'), (lock, token) => [token, lock]);
    this.#tokenFloorTable = tables.open('fences.numbers', stringKey, numberRow);
    this.#exemptTokenByLock = tables.open('fences.exempt', stringKey, { ...numberRow, since: 10 });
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

  get locks_max(): number {
    return this.#locks_max;
  }

  get exemptTokens(): ReadonlyIndex<string, number> {
    return this.#exemptTokenByLock;
  }

  /** Returns the minimum fencing token. Lower tokens are rejected for every lock, unless they are exempt. */
  floor(index: number): number {
    return Math.max(this.#tokenFloorSource?.(index) ?? 0, this.#tokenFloorTable.get(FLOOR_KEY) ?? 0);
  }

  /** Checks a command's fencing token. Returns a rejection, or records the token and returns undefined. */
  checkAndRecord(fence: Fence, index: number): Rejection | undefined {
    const { lock, token } = fence;
    const highest = this.#highestTokenByLock.get(lock) ?? 0;
    const floor = this.floor(index);
    if (token < highest) return rejectStaleToken(fence, highest);
    // An exempt token needs no record, because the minimum rejects all lower tokens of its lock.
    if (token < floor) return this.#isExempt(fence, index) ? undefined : rejectStaleToken(fence, highest);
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
  raiseFloor(floor: number, index: number, rows_max = PRUNED_TOKENS_MAX, changes?: ExemptionChanges): void {
    const { held = [], released = [] } = changes ?? {};
    const exempt = this.#exemptTokenByLock;
    const oldFloor = this.floor(index);
    for (const { lock, token } of released) if (exempt.get(lock) === token) exempt.delete(lock);
    // A late entry must not revive a token that the minimum has passed: the record of its successor may be deleted.
    for (const { lock, token } of held)
      if (token >= oldFloor && token > (exempt.get(lock) ?? 0)) exempt.put(lock, token);
    if (floor > oldFloor) this.#tokenFloorTable.put(FLOOR_KEY, floor);
    this.#prune(Math.max(floor, oldFloor), rows_max - held.length - released.length);
  }

  resourceUsage(): GroupResourceUsage {
    return { fence_marks: { held: this.#highestTokenByLock.size, limit: this.#locks_max } };
  }

  #isExempt({ lock, token }: Fence, index: number): boolean {
    return this.#exemptTokenByLock.get(lock) === token && token >= (this.#tokenFloorSource?.(index) ?? 0);
  }

  #prune(floor: number, count_max: number): void {
    for (let count = 0; count < count_max; count++) {
      const [lowest] = this.#byToken.first() ?? [];
      if (lowest === undefined) return;
      const [token, lock] = lowest;
      if (token >= floor) return;
      this.#highestTokenByLock.delete(lock);
      if ((this.#exemptTokenByLock.get(lock) ?? token) < token) this.#exemptTokenByLock.delete(lock);
    }
  }
}

/** Builds the `FENCED` rejection. `seen` is the highest token seen for the lock, or 0 if none is stored. */
export function rejectStaleToken(fence: Fence, seen: number): Rejection {
  const reason = fence.token < seen ? `the newer token ${seen} has already been used` : 'it is no longer held';
  return rejection('FENCED', `fencing token ${formatFence(fence)} is stale: ${reason}`, { ...fence, seen });
}
