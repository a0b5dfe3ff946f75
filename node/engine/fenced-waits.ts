/**
 * Tracks waiting commands that carry a fencing token, so that they are rejected when a newer token is seen.
 *
 * Checking a dequeue's token when it starts to wait is not enough, because it takes its message at the end of the wait.
 * By then a later holder of the lock may have counted the messages, and would lose one to its possibly dead
 * predecessor. So the entry that brings a higher token first rejects or suspends the lock's waiting commands, and then
 * runs its own. Raising the group's minimum token rejects no waiting command: there is no later holder yet to harm.
 */

import { text, tuple, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Fence } from '../../protocol/schema/fence.js';
import { type AccessRequirement, writeAccess } from '../../protocol/schema/primitives/permissions.js';
import { firstItems } from './entry-budget.js';
import type { CommandId } from './service.js';
import { indexBy } from './tables/indexes.js';
import { numberRow, plainRow } from './tables/stored-table.js';
import type { ReadonlyIndex, Table } from './tables/table.js';
import { pairKey, stringKey, tupleKey } from './tables/table-keys.js';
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
  /** The newest token of each lock whose superseded commands have not all been rejected yet. */
  readonly #supersedingTokens: Table<string, number>;

  constructor(tables: Tables) {
    this.#fenceByCommand = tables.open('fences.waits', pairKey, plainRow(FENCE));
    this.#byFence = indexBy(this.#fenceByCommand, waitKey, (command, fence) => [...fence, ...command]);
    this.#supersedingTokens = tables.open('fences.superseding', stringKey, { ...numberRow, since: 7 });
  }

  add({ lock, token, session, lane }: FencedWait): void {
    this.#fenceByCommand.put([session, lane], [lock, token]);
  }

  /** Returns the waiting commands that carry a lower token of the same lock, in ascending token order. */
  findSuperseded(newer: Fence, count_max: number): FencedWait[] {
    if (this.#byFence.size === 0) return [];
    const rows = this.#byFence.scan([newer.lock, 0, 0, 0], [newer.lock, newer.token, 0, 0]);
    return firstItems(rows, count_max).map(([[lock, token, session, lane]]) => ({ lock, token, session, lane }));
  }

  get hasSuperseded(): boolean {
    return this.#supersedingTokens.size > 0;
  }

  isSuperseded({ session, lane }: CommandId): boolean {
    const fence = this.hasSuperseded ? this.#fenceByCommand.get([session, lane]) : undefined;
    if (fence === undefined) return false;
    const [lock, token] = fence;
    return token < (this.#supersedingTokens.get(lock) ?? 0);
  }

  /** Records whether commands with a lower token than `token` can still be waiting. */
  setSuperseding({ lock, token }: Fence, isSuperseding: boolean): void {
    if (isSuperseding) this.#supersedingTokens.put(lock, token);
    else if (this.hasSuperseded) this.#supersedingTokens.delete(lock);
  }

  *supersedingFences(): Iterable<Fence> {
    for (const [lock, token] of this.#supersedingTokens.scan()) yield { lock, token };
  }

  /** A command with a fencing token needs write permission on the token's lock, in addition to its own permissions. */
  waitClaims({ session, lane }: CommandId): AccessRequirement[] {
    const [lock] = this.#fenceByCommand.get([session, lane]) ?? [];
    return lock === undefined ? [] : [writeAccess('lock', lock)];
  }

  remove(session: number, lane: number): void {
    if (this.#fenceByCommand.size > 0) this.#fenceByCommand.delete([session, lane]);
  }
}
