/**
 * Tracks waiting commands that carry a fencing token, so that they are rejected when a newer token is seen.
 *
 * Checking a dequeue's token when it starts to wait is not enough, because it takes its message at the end of the wait.
 * By then a later holder of the lock may have counted the messages, and would lose one to its possibly dead
 * predecessor. So the entry that brings a higher token first rejects the lock's waiting commands, and then runs its
 * own. Raising the group's minimum token rejects no waiting command, because there is no later holder yet to harm.
 */

import { text, tuple, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Fence } from '../../protocol/schema/fence.js';
import { writeAccess } from '../../protocol/schema/primitives/permissions.js';
import type { WaitClaim } from './claims.js';
import { indexBy } from './tables/indexes.js';
import { plainRow } from './tables/stored-table.js';
import type { ReadonlyIndex, Table } from './tables/table.js';
import { pairKey, tupleKey } from './tables/table-keys.js';
import type { Tables } from './tables/tables.js';

export interface FencedWait extends Fence {
  readonly session: number;
  readonly lane: number;
}

type FencedWaitKey = readonly [lock: string, token: number, session: number, lane: number];

const waitKey = tupleKey('string', 'number', 'number', 'number');
const FENCE = tuple(text(LIMITS.name_length_max), u53);

/** A Raft group's waiting commands that carry a fencing token. The limit on pending commands bounds their number. */
export class FencedWaits {
  /** The lock name and fencing token of each waiting command, keyed by session and sequence number. */
  readonly #fenceByCommand: Table<readonly [number, number], readonly [string, number]>;
  readonly #byFence: ReadonlyIndex<FencedWaitKey, unknown>;

  constructor(tables: Tables) {
    this.#fenceByCommand = tables.open('fences.waits', pairKey, plainRow(FENCE));
    this.#byFence = indexBy(this.#fenceByCommand, waitKey, (command, fence) => [...fence, ...command]);
  }

  add({ lock, token, session, lane }: FencedWait): void {
    this.#fenceByCommand.put([session, lane], [lock, token]);
  }

  /** Returns the waiting commands that carry a lower token of the same lock, in ascending token order. */
  findSuperseded(newer: Fence): FencedWait[] {
    if (this.#byFence.size === 0) return [];
    const rows = this.#byFence.scan([newer.lock, 0, 0, 0], [newer.lock, newer.token, 0, 0]);
    return [...rows].map(([[lock, token, session, lane]]) => ({ lock, token, session, lane }));
  }

  /** A command with a fencing token needs write permission on the token's lock, in addition to its own permissions. */
  *waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    for (const session of sessions)
      for (const [[, lane], [lock]] of this.#fenceByCommand.scan([session, 0], [session + 1, 0]))
        yield { session, lane, requirement: writeAccess('lock', lock) };
  }

  remove(session: number, lane: number): void {
    if (this.#fenceByCommand.size > 0) this.#fenceByCommand.delete([session, lane]);
  }

  removeSession(session: number): void {
    for (const [[, lane]] of this.#fenceByCommand.scan([session, 0], [session + 1, 0])) this.remove(session, lane);
  }
}
