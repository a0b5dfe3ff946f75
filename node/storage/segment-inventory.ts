/**
 * Tracks the highest entry of each Raft group in each log segment, to decide which segments can be deleted. Recovery
 * and then the write-ahead log pass it every record, in order, once the record is durable.
 */
import { getOrInsert } from '../../protocol/util/maps.js';
import { LogExtent } from './log-extent.js';
import type { EntryBatchHeader, LogEndMarker, LogStartRecord, ResolvedLogStart } from './log-format.js';
import type { Segment } from './segment.js';

interface SegmentContents {
  readonly segment: number;
  readonly fileBytes: number;
  /** Bytes in use, or 0 while this is the newest segment. */
  bytes: number;
  /**
   * The highest entry index of each Raft group in this segment. Entries that were overwritten or removed by a start
   * record are excluded, so that old segments can be deleted even if a group gets no new entries.
   */
  readonly lastIndexByGroup: Map<string, number>;
}

export interface SegmentPin {
  readonly group: string;
  /** The Raft group stops blocking the segment's deletion once its entries up to this index are released. */
  readonly index: number;
  /** Size of the log from the pinned segment on. */
  readonly pinnedBytes: number;
}

export class SegmentInventory {
  /** Bytes in use in all segments except the newest. */
  sealed_bytes = 0;
  /** Size of all segment files, including their unused parts. */
  fileBytes = 0;
  readonly #extentByGroup = new Map<string, LogExtent>();
  /** Oldest first. The last segment is the one being written. */
  readonly #segments: SegmentContents[] = [];

  /** Number of the oldest segment, or 0 if there is none. */
  get oldestSegment(): number {
    return this.#segments[0]?.segment ?? 0;
  }

  /** Number of the newest segment, or 0 if there is none. */
  get newestSegment(): number {
    return this.#segments.at(-1)?.segment ?? 0;
  }

  /** Starts tracking a segment, and seals the previous segment with `previous_bytes` in use. */
  beginSegment({ id, size }: Pick<Segment, 'id' | 'size'>, previous_bytes: number): void {
    const previous = this.#segments.at(-1);
    if (previous !== undefined) previous.bytes = previous_bytes;
    this.sealed_bytes += previous?.bytes ?? 0;
    this.fileBytes += size;
    this.#segments.push({ segment: id, fileBytes: size, bytes: 0, lastIndexByGroup: new Map() });
  }

  extentOf(group: string): LogExtent {
    return getOrInsert(this.#extentByGroup, group, () => new LogExtent());
  }

  endMarkers(): LogEndMarker[] {
    const markers = [...this.#extentByGroup].map(([group, { lastIndex }]) => ({ group, index: lastIndex }));
    return markers.filter(({ index }) => index > 0);
  }

  /** Determines whether a start record keeps the log entries after its index, which it does if the terms match. */
  resolveStart(start: LogStartRecord): ResolvedLogStart {
    return { ...start, keepsSuffix: this.extentOf(start.group).termAt(start.index) === start.term };
  }

  applyStart(start: ResolvedLogStart): void {
    const { group, index, keepsSuffix } = start;
    this.extentOf(group).applyStart(start);
    for (const { lastIndexByGroup } of this.#segments)
      if (!keepsSuffix || (lastIndexByGroup.get(group) ?? 0) <= index) lastIndexByGroup.delete(group);
  }

  applyEntryBatch(batch: EntryBatchHeader): void {
    const { group, first } = batch;
    const extent = this.extentOf(group);
    if (first <= extent.lastIndex) this.#truncateGroup(group, first - 1);
    extent.applyEntryBatch(batch);
    this.#segments.at(-1)?.lastIndexByGroup.set(group, extent.lastIndex);
  }

  release(group: string, index: number): void {
    this.extentOf(group).release(index);
  }

  get canDeleteOldest(): boolean {
    const [oldest] = this.#segments;
    return oldest !== undefined && this.#segments.length > 1 && this.#pinningGroup(oldest) === null;
  }

  removeOldest(): void {
    const oldest = this.#segments.shift();
    this.sealed_bytes -= oldest?.bytes ?? 0;
    this.fileBytes -= oldest?.fileBytes ?? 0;
  }

  /** Returns the Raft group and entry that keep the oldest needed full segment from deletion, or null. */
  findPin(bytes: number): SegmentPin | null {
    let remaining_bytes = this.sealed_bytes + bytes;
    for (const contents of this.#segments.slice(0, -1)) {
      const pinning = this.#pinningGroup(contents);
      if (pinning !== null) return { ...pinning, pinnedBytes: remaining_bytes };
      remaining_bytes -= contents.bytes;
    }
    return null;
  }

  #truncateGroup(group: string, last: number): void {
    const { floorIndex } = this.extentOf(group);
    for (const { lastIndexByGroup } of this.#segments)
      if ((lastIndexByGroup.get(group) ?? 0) > last) {
        if (last > floorIndex) lastIndexByGroup.set(group, last);
        else lastIndexByGroup.delete(group);
      }
  }

  #pinningGroup({ lastIndexByGroup }: SegmentContents): { group: string; index: number } | null {
    for (const [group, index] of lastIndexByGroup)
      if (index > this.extentOf(group).releasedIndex) return { group, index };
    return null;
  }
}
