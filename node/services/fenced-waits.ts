/**
 * Waiting commands with a fence, which are refused when a newer token of their lock is seen.
 *
 * It is not enough to check the token of a dequeue when it begins to wait, because it takes its message at the end of the wait. By then a later holder of the
 * lock may have been here: it may have counted the messages and relied on the result, and would lose one to its predecessor, which may be dead. So a waiting
 * command is refused in the very entry in which a greater token of its lock is seen, before the command with that token is executed. When the floor rises, no
 * waiting command is refused, because there is no later holder yet that it could harm.
 */
import type { Fence } from '../../protocol/fence.js';
import { text, tuple, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { writeAccess } from '../../protocol/rights.js';
import type { WaitClaim } from './claims.js';
import { pairKey, tupleKey } from './keys.js';
import { plainRow } from './stored-table.js';
import { createIndex, type SortedIndex, type Table } from './table.js';
import type { Tables } from './tables.js';

/** A waiting command and its fence. */
export interface FencedWait extends Fence {
  readonly session: number;
  readonly lane: number;
}

type FencedWaitKey = readonly [lock: string, token: number, session: number, lane: number];

const waitKey = tupleKey('string', 'number', 'number', 'number');
const FENCE = tuple(text(LIMITS.name_length_max), u53);

/** The fenced commands of a group that were answered PENDING and have no outcome yet. There are no more than pending commands. */
export class FencedWaits {
  /** (session, lane) -> [lock, token]. */
  readonly #byCommand: Table<readonly [number, number], readonly [string, number]>;
  /** Derived from `byCommand`. */
  readonly #byFence: SortedIndex<FencedWaitKey, true> = createIndex(waitKey.compare);

  constructor(tables: Tables) {
    this.#byCommand = tables.open('fences.waits', pairKey, plainRow(FENCE));
  }

  /** Rebuilds the index after the commands were read back. */
  onRestored(): void {
    for (const [command, fence] of this.#byCommand.scan()) this.#byFence.put([...fence, ...command], true);
  }

  /** A fenced command has begun to wait. */
  add({ lock, token, session, lane }: FencedWait): void {
    this.#byFence.put([lock, token, session, lane], true);
    this.#byCommand.put([session, lane], [lock, token]);
  }

  /** The waiting commands with a smaller token of the same lock, the smallest first. */
  findSuperseded(newer: Fence): FencedWait[] {
    if (this.#byFence.size === 0) return [];
    const rows = this.#byFence.scan([newer.lock, 0, 0, 0], [newer.lock, newer.token, 0, 0]);
    return [...rows].map(([[lock, token, session, lane]]) => ({ lock, token, session, lane }));
  }

  /** A fenced command needs the permission for the lock of its fence, besides its own. */
  *waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    for (const session of sessions)
      for (const [[, lane], [lock]] of this.#byCommand.scan([session, 0], [session + 1, 0]))
        yield { session, lane, need: writeAccess('lock', lock) };
  }

  /** A command has its outcome. */
  remove(session: number, lane: number): void {
    if (this.#byCommand.size === 0) return;
    const fence = this.#byCommand.get([session, lane]);
    if (fence === undefined) return;
    this.#byFence.delete([...fence, session, lane]);
    this.#byCommand.delete([session, lane]);
  }

  /** All commands of a session have ended. */
  removeSession(session: number): void {
    for (const [[, lane]] of this.#byCommand.scan([session, 0], [session + 1, 0])) this.remove(session, lane);
  }
}
