/**
 * Divides the long lists of one finished state into segments of known size, so that a listing can start near any offset
 * without following the links before it. A list's newest jobs, its tail, are in no segment: a short list therefore has
 * no rows, and most added jobs change none.
 */
import { u53 } from '../../../../protocol/encoding/fields.js';
import { RULES_V7, StateMachineRules } from '../../../engine/rules.js';
import { totalsBy } from '../../../engine/tables/indexes.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

/** A queue, and a sequence number that no job of the segment exceeds. */
type SegmentKey = readonly [queue: string, sequence: number];

interface Segment {
  readonly size: number;
  readonly newestId: number;
}

/** A tail of this size becomes a segment. The first segment after the switch to `RULES_V7` has all earlier jobs. */
export const SEGMENT_JOBS = 256;
/** A segment that shrinks to this size joins the next one, so that the rows stay far fewer than the jobs. */
const SEGMENT_JOBS_MIN = SEGMENT_JOBS / 4;
const MERGED_JOBS_MAX = 2 * SEGMENT_JOBS;
const SEGMENT_ROW = { ...recordRow({ size: u53, newestId: u53 }), since: 8, isSummary: true };

export class ListSegments {
  readonly #rules: StateMachineRules;
  readonly #segments: Table<SegmentKey, Segment>;
  /** For each queue, the number of jobs that are not in its tail. */
  readonly #totals: ReadonlyMap<string, number>;

  constructor(tables: Tables, name: string) {
    this.#rules = new StateMachineRules(tables);
    this.#segments = tables.open(name, tupleKey('string', 'number'), SEGMENT_ROW);
    this.#totals = totalsBy(
      this.#segments,
      (key) => key[0],
      ({ size }) => size,
    );
  }

  onOldestAdded(queue: string): void {
    const row = this.#findRow(queue, 0);
    if (row !== undefined) this.#segments.put(row[0], { size: row[1].size + 1, newestId: row[1].newestId });
  }

  /** `listSize` includes the job. */
  onNewestAdded(queue: string, id: number, sequence: number, listSize: number): void {
    const size = this.#tailSizeOf(queue, listSize);
    if (size >= SEGMENT_JOBS && this.#rules.version >= RULES_V7)
      this.#segments.put([queue, sequence], { size, newestId: id });
  }

  /** `olderId` was the job's older neighbour. `listSize` excludes the job. */
  onRemoved(queue: string, id: number, sequence: number, olderId: number, listSize: number): void {
    const row = this.#findRow(queue, sequence);
    if (row === undefined) return;
    const [key, { size, newestId }] = row;
    if (size === 1) {
      this.#segments.delete(key);
      return;
    }
    this.#segments.put(key, { size: size - 1, newestId: newestId === id ? olderId : newestId });
    if (size - 1 <= SEGMENT_JOBS_MIN) this.#mergeIntoNext(key, size - 1, listSize);
  }

  /** Yields the newest job of each segment, oldest first, and the number of jobs that are older than that job. */
  *landmarksOf(queue: string): Generator<readonly [id: number, olderCount: number]> {
    let count = 0;
    for (const [, { size, newestId }] of this.#segments.scan([queue, 0], [queue, Number.MAX_SAFE_INTEGER])) {
      count += size;
      yield [newestId, count - 1];
    }
  }

  #mergeIntoNext(key: SegmentKey, size: number, listSize: number): void {
    const next = this.#findRow(key[0], key[1] + 1);
    const mergedSize = size + (next?.[1].size ?? this.#tailSizeOf(key[0], listSize));
    if (mergedSize > MERGED_JOBS_MAX) return;
    this.#segments.delete(key);
    if (next !== undefined) this.#segments.put(next[0], { size: mergedSize, newestId: next[1].newestId });
  }

  #tailSizeOf(queue: string, listSize: number): number {
    return listSize - (this.#totals.get(queue) ?? 0);
  }

  /** Returns undefined if the sequence number belongs to the tail. */
  #findRow(queue: string, sequence: number): [SegmentKey, Segment] | undefined {
    if (!this.#totals.has(queue)) return undefined;
    const { value } = this.#segments.scan([queue, sequence]).next();
    return value?.[0][0] === queue ? value : undefined;
  }
}
