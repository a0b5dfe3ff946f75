/** Keeps a chunked value that no job may have, while a client transfers it. It counts towards its queue's size. */
import { hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { maintainIndex } from '../../../engine/tables/indexes.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { ChunkUsage } from './chunk-usage.js';
import type { ChunkedValues } from './chunked-values.js';

export type Lease = readonly [session: number, id: string];

/** Takes the place of the session in the lease of a job event, which must not fill its queue. No client has it. */
export const EVENT_LISTENERS = 0;

export class ValueLeases {
  readonly #values: ChunkedValues;
  readonly #usage: ChunkUsage;
  /** The cluster time at which each lease expires. */
  readonly #expiries: PagedIndex<Lease, number>;
  readonly #byExpiry: PagedIndex<readonly [number, ...Lease], number>;

  constructor(tables: Tables, values: ChunkedValues, usage: ChunkUsage) {
    this.#values = values;
    this.#usage = usage;
    const row = { ...numberRow, since: 9, bytesOf: () => 100 };
    this.#expiries = openPagedV5(tables, 'queues.chunks.leases', tupleKey('number', 'string'), row);
    const expiryKey = tupleKey('number', 'number', 'string');
    this.#byExpiry = openPagedV5(tables, 'queues.chunks.by_expiry', expiryKey, row, true);
    maintainIndex(
      this.#expiries,
      this.#byExpiry,
      (lease, expiry) => [expiry, ...lease] as const,
      () => 0,
    );
  }

  has(lease: Lease): boolean {
    return this.#expiries.get(lease) !== undefined;
  }

  firstOf(session: number): Lease | undefined {
    const [row] = this.#expiries.size === 0 ? [] : this.#expiries.scan([session, ''], [session + 1, '']);
    return row?.[0];
  }

  *allOf(session: number): Iterable<Lease> {
    for (const [lease] of this.#expiries.scan([session, ''], [session + 1, ''])) yield lease;
  }

  /** Begins or renews a lease on an existing value. */
  grant(lease: Lease, expiry: number): void {
    if (!this.has(lease)) this.#count(lease, 1);
    this.#expiries.put(lease, expiry);
  }

  end(lease: Lease): void {
    if (this.#expiries.delete(lease)) this.#count(lease, -1);
  }

  /** Ends the sessions' leases as far as the work budget allows. */
  endAllOf(sessions: readonly number[], at: Instant): void {
    let steps = 0;
    for (const session of sessions)
      for (let lease = this.firstOf(session); lease && hasBudget(at, steps++); lease = this.firstOf(session))
        this.end(lease);
  }

  deadline(): number {
    return this.#expiries.size === 0 ? Number.POSITIVE_INFINITY : lowestKeyElement(this.#byExpiry);
  }

  endExpired(at: Instant): void {
    for (let steps = 0; this.deadline() <= at.time && hasBudget(at, steps); steps++) {
      const [[, ...lease]] = this.#byExpiry.first() as [readonly [number, ...Lease], number];
      this.end(lease);
    }
  }

  #count([session, id]: Lease, delta: 1 | -1): void {
    const { queue, size } = this.#values.countHolder(id, delta);
    if (session !== EVENT_LISTENERS) this.#usage.add(queue, 'leased', delta * size);
  }
}
