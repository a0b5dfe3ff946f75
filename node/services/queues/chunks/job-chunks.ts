/**
 * Ties chunked values to the jobs that have their references. Each hold is a row, so deleting a job need not read its
 * body, and bytes that only look like a reference hold nothing.
 */
import { oneOf, text, u32 } from '../../../../protocol/encoding/fields.js';
import { type ChunkedValue, parseReference, type ValueReference } from '../../../../protocol/schema/chunked-values.js';
import { VALUE_ID_LENGTH } from '../../../../protocol/schema/services/queues/job-chunks.js';
import { RULES_V8, RULES_V9, StateMachineRules } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { QueueLimits } from '../core/limits.js';
import { ACCOUNTS, type Account, ChunkUsage } from './chunk-usage.js';
import { ChunkedValues, type StoredValue } from './chunked-values.js';
import { EventResults } from './event-results.js';
import { RefusedJobs } from './refused-jobs.js';
import { EVENT_LISTENERS, ValueLeases } from './value-leases.js';

/** The part of a job that has a reference. A staged job has no ID yet, and uses its number in its upload. */
type Slot = 'body' | 'result' | 'successor' | `child ${number}` | `staged ${string}`;
type StoredBytes = Buffer | null | undefined;

interface Hold extends ChunkedValue {
  readonly account: Account;
}

const HOLD_ROW = recordRow({ id: text(VALUE_ID_LENGTH), size: u32, account: oneOf(...ACCOUNTS) });

export function rejectMissingUpload(queue: string, id: string): Rejection {
  return rejection(
    'INVALID',
    `the upload of a large value to queue ${queue} is incomplete, or has ended with its session or lease: the command had no effect, so send the value again`,
    { queue, upload: id },
  );
}

export class JobChunks {
  readonly usage: ChunkUsage;
  readonly values: ChunkedValues;
  readonly leases: ValueLeases;
  readonly eventResults: EventResults;
  readonly refused = new RefusedJobs();
  /** The sessions of consumers whose client can download chunks. */
  readonly readers: Table<number, number>;
  readonly #holds: PagedIndex<readonly [queue: string, id: number, slot: string], Hold>;
  readonly #rules: StateMachineRules;
  readonly #limits: QueueLimits;

  constructor(tables: Tables, limits: QueueLimits) {
    this.usage = new ChunkUsage(tables);
    this.values = new ChunkedValues(tables, this.usage);
    this.leases = new ValueLeases(tables, this.values, this.usage);
    this.eventResults = new EventResults(tables, this.values, this.usage);
    this.readers = tables.open('queues.chunks.readers', numberKey, { ...numberRow, since: 9 });
    this.#holds = openPagedV5(tables, 'queues.chunks.holds', tupleKey('string', 'number', 'string'), {
      ...HOLD_ROW,
      since: 9,
      bytesOf: ([queue]) => 150 + queue.length,
    });
    this.#rules = new StateMachineRules(tables);
    this.#limits = limits;
  }

  /** Before `RULES_V8`, all bodies and results are opaque. */
  referenceIn(bytes: StoredBytes): ValueReference | undefined {
    return this.#rules.version >= RULES_V8 ? parseReference(bytes) : undefined;
  }

  /** Returns an error response if a body or result is a reference that no job of the queue can have. */
  check(queue: string, bytes: StoredBytes): Rejection | undefined {
    const reference = this.referenceIn(bytes);
    if (reference === undefined || this.values.findComplete(queue, reference)?.holderCount) return undefined;
    return rejectMissingUpload(queue, reference.id);
  }

  /** A chunked body needs a client that can download it, and an acknowledgement that keeps the job until then. */
  canReceive(session: number, body: StoredBytes, willAck = true): boolean {
    return this.referenceIn(body) === undefined || (willAck && this.readers.get(session) !== undefined);
  }

  /** The size of a job's chunked body, or 0. */
  bodyBytesOf(queue: string, id: number): number {
    return this.#find(queue, id, 'body')?.size ?? 0;
  }

  /** Call when an empty slot gets `bytes`. `ownQueue` differs from `queue` for the result of a child. */
  hold(queue: string, id: number, slot: Slot, bytes: StoredBytes, account: Account, ownQueue = queue): void {
    const value = this.#endUpload(ownQueue, bytes);
    if (value === undefined) return;
    this.#holds.put([queue, id, slot], { id: value.id, size: value.size, account }, true);
    this.values.countHolder(value.id, 1, ownQueue === queue ? undefined : queue);
    this.usage.add(queue, account, value.size);
  }

  release(queue: string, id: number, slot: Slot): void {
    const hold = this.#find(queue, id, slot);
    if (hold === undefined) return;
    this.#holds.delete([queue, id, slot]);
    this.values.countHolder(hold.id, -1);
    this.usage.add(queue, hold.account, -hold.size);
  }

  replace(queue: string, id: number, slot: Slot, bytes: StoredBytes, account: Account, ownQueue = queue): void {
    this.release(queue, id, slot);
    this.hold(queue, id, slot, bytes, account, ownQueue);
  }

  /** Call when a job's new state makes its body count towards another limit. */
  moveBody(queue: string, id: number, account: Account): void {
    const hold = this.#find(queue, id, 'body');
    if (hold === undefined) return;
    this.#holds.put([queue, id, 'body'], { ...hold, account });
    this.usage.add(queue, account, hold.size);
    this.usage.add(queue, hold.account, -hold.size);
  }

  /** Call when the queue neither has nor retains the job any more. */
  releaseJob(queue: string, id: number): void {
    if (this.usage.has(queue))
      for (const slot of ['body', 'result', 'successor'] as const) this.release(queue, id, slot);
  }

  /** `hasEvent`: listeners get the result, and download it even if the job is gone by then. */
  onCompleted(
    queue: string,
    id: number,
    result: StoredBytes,
    isRetained: boolean,
    hasEvent: boolean,
    at: Instant,
  ): void {
    const value = this.#endUpload(queue, result);
    if (value !== undefined && hasEvent) {
      if (at.rulesVersion >= RULES_V9) this.eventResults.hold(value.id, at);
      else this.leases.grant([EVENT_LISTENERS, value.id], at.time + this.#limits.event_value_ms_max);
    }
    if (isRetained) {
      this.moveBody(queue, id, 'completed');
      this.hold(queue, id, 'result', result, 'completed');
    } else this.releaseJob(queue, id);
  }

  /** Releases the results that are held for the event listeners of queues that have moved. Yields after each hold. */
  *releaseForListeners(isMoved: (queue: string) => boolean): Iterable<void> {
    const hasMoved = (id: string) => isMoved((this.values.get(id) as StoredValue).queue);
    for (const lease of this.leases.allOf(EVENT_LISTENERS)) {
      if (hasMoved(lease[1])) this.leases.end(lease);
      yield;
    }
    for (const hold of this.eventResults.all()) {
      if (hasMoved(hold[1])) this.eventResults.release(hold);
      yield;
    }
  }

  /** Returns undefined unless `bytes` is a reference to a value of the queue. */
  #endUpload(queue: string, bytes: StoredBytes): ChunkedValue | undefined {
    const reference = this.referenceIn(bytes);
    const value = reference && this.values.findComplete(queue, reference);
    if (reference === undefined || value === undefined) return undefined;
    this.leases.end([value.uploader, reference.id]);
    return reference;
  }

  #find(queue: string, id: number, slot: Slot): Hold | undefined {
    return this.usage.has(queue) ? this.#holds.get([queue, id, slot]) : undefined;
  }
}
