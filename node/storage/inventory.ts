/**
 * Knows what each segment of the log holds: the groups, and up to which entry of each. It is told of records once they are durable, in order: first by
 * recovery, then by the log. So it knows which segments nobody needs any more, with a few bytes for each segment and group.
 */
import { getOrInsert } from '../../protocol/maps.js';
import { LogExtent } from './extent.js';
import type { EndMarker, EntryBatchHeader, ResolvedStartRecord, StartRecord } from './record.js';

/** A segment, and which of its entries may still be needed. */
interface SegmentContents {
  readonly segment: number;
  /** Bytes in use; 0 while it is the newest segment. */
  bytes: number;
  /**
   * By group, the greatest index of an entry in this segment. Entries that were replaced, or removed by a start, do not count: so old segments can be removed
   * even when a group gets no new entries.
   */
  readonly lastIndexes: Map<string, number>;
}

/** The group that keeps the oldest segment from being removed. */
export interface SegmentPin {
  readonly group: string;
  /** The segment is free of this group once its entries up to this index are released. */
  readonly index: number;
  /** Bytes of log from that segment on. */
  readonly bytes: number;
}

export class SegmentInventory {
  /** Bytes in use in all segments but the newest. */
  sealed_bytes = 0;
  readonly #extents = new Map<string, LogExtent>();
  /** Oldest first; the last one is being written to. */
  readonly #segments: SegmentContents[] = [];

  /** The oldest segment; 0 while there is none. */
  get oldestSegment(): number {
    return this.#segments[0]?.segment ?? 0;
  }

  /** The newest segment; 0 while there is none. */
  get newestSegment(): number {
    return this.#segments.at(-1)?.segment ?? 0;
  }

  /** Further records are in `segment`. The segment before it is complete, with `bytes_before` bytes in use. */
  beginSegment(segment: number, previous_bytes: number): void {
    const previous = this.#segments.at(-1);
    if (previous !== undefined) previous.bytes = previous_bytes;
    this.sealed_bytes += previous?.bytes ?? 0;
    this.#segments.push({ segment, bytes: 0, lastIndexes: new Map() });
  }

  /** Where the log of a group begins and ends, as far as records have told. */
  extentOf(group: string): LogExtent {
    return getOrInsert(this.#extents, group, () => new LogExtent());
  }

  /** Where the log of each group ends. */
  endMarkers(): EndMarker[] {
    const markers = [...this.#extents].map(([group, { last }]) => ({ group, index: last }));
    return markers.filter(({ index }) => index > 0);
  }

  /** A start, with whether entries behind its index stay in the log. */
  resolveStart(start: StartRecord): ResolvedStartRecord {
    return { ...start, keepsSuffix: this.extentOf(start.group).termAt(start.index) === start.term };
  }

  applyStart(start: ResolvedStartRecord): void {
    const { group, index, keepsSuffix } = start;
    this.extentOf(group).applyStart(start);
    for (const { lastIndexes } of this.#segments)
      if (!keepsSuffix || (lastIndexes.get(group) ?? 0) <= index) lastIndexes.delete(group);
  }

  applyEntryBatch(batch: EntryBatchHeader): void {
    const { group, first } = batch;
    const extent = this.extentOf(group);
    if (first <= extent.last) this.#truncateGroup(group, first - 1);
    extent.applyEntryBatch(batch);
    this.#segments.at(-1)?.lastIndexes.set(group, extent.last);
  }

  release(group: string, index: number): void {
    this.extentOf(group).release(index);
  }

  /** True when the oldest segment is complete and no group needs it. */
  get canDeleteOldest(): boolean {
    const [oldest] = this.#segments;
    return oldest !== undefined && this.#segments.length > 1 && this.#pinningGroup(oldest) === null;
  }

  /** The oldest segment was removed. */
  removeOldest(): void {
    this.sealed_bytes -= this.#segments.shift()?.bytes ?? 0;
  }

  /** The group that keeps the oldest segment from being removed; null when that segment is the newest. `bytes`: bytes in use of the newest one. */
  findPin(bytes: number): SegmentPin | null {
    let remaining_bytes = this.sealed_bytes + bytes;
    for (const contents of this.#segments.slice(0, -1)) {
      const pinning = this.#pinningGroup(contents);
      if (pinning !== null) return { ...pinning, bytes: remaining_bytes };
      remaining_bytes -= contents.bytes;
    }
    return null;
  }

  /** Entries of the group behind `last` are replaced. */
  #truncateGroup(group: string, last: number): void {
    const { floor } = this.extentOf(group);
    for (const { lastIndexes } of this.#segments)
      if ((lastIndexes.get(group) ?? 0) > last) {
        if (last > floor) lastIndexes.set(group, last);
        else lastIndexes.delete(group);
      }
  }

  #pinningGroup({ lastIndexes }: SegmentContents): { group: string; index: number } | null {
    for (const [group, index] of lastIndexes) if (index > this.extentOf(group).released) return { group, index };
    return null;
  }
}
