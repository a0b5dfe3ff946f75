/**
 * Knows what each segment of the log holds: the groups, and up to which entry of each. It is told of records once they are durable, in order: first by
 * recovery, then by the log. So it knows which segments nobody needs any more, with a few bytes for each segment and group.
 */
import { getOrInsert } from '../../protocol/maps.js';
import { Extent } from './extent.js';
import type { Mark, RunHead, Start, WrittenStart } from './record.js';

/** A segment, and which of its entries may still be needed. */
interface Holding {
  readonly segment: number;
  /** Bytes in use; 0 while it is the newest segment. */
  bytes: number;
  /**
   * By group, the greatest index of an entry in this segment. Entries that were replaced, or removed by a start, do not count: so old segments can be removed
   * even when a group gets no new entries.
   */
  readonly held: Map<string, number>;
}

/** The group that keeps the oldest segment from being removed. */
export interface Pin {
  readonly group: string;
  /** The segment is free of this group once its entries up to this index are released. */
  readonly index: number;
  /** Bytes of log from that segment on. */
  readonly bytes: number;
}

export class Inventory {
  /** Bytes in use in all segments but the newest. */
  sealed_bytes = 0;
  readonly #extents = new Map<string, Extent>();
  /** Oldest first; the last one is being written to. */
  readonly #holdings: Holding[] = [];

  /** The oldest segment; 0 while there is none. */
  get oldest(): number {
    return this.#holdings[0]?.segment ?? 0;
  }

  /** The newest segment; 0 while there is none. */
  get newest(): number {
    return this.#holdings.at(-1)?.segment ?? 0;
  }

  /** Further records are in `segment`. The segment before it is complete, with `bytes_before` bytes in use. */
  begin(segment: number, bytes_before: number): void {
    const before = this.#holdings.at(-1);
    if (before !== undefined) before.bytes = bytes_before;
    this.sealed_bytes += before?.bytes ?? 0;
    this.#holdings.push({ segment, bytes: 0, held: new Map() });
  }

  /** Where the log of a group begins and ends, as far as records have told. */
  extent(group: string): Extent {
    return getOrInsert(this.#extents, group, () => new Extent());
  }

  /** Where the log of each group ends. */
  marks(): Mark[] {
    const ends = [...this.#extents].map(([group, { last }]) => ({ group, index: last }));
    return ends.filter(({ index }) => index > 0);
  }

  /** A start, with whether entries behind its index stay in the log. */
  resolve(start: Start): WrittenStart {
    return { ...start, keeps: this.extent(start.group).termAt(start.index) === start.term };
  }

  start(start: WrittenStart): void {
    const { group, index, keeps } = start;
    this.extent(group).start(start);
    for (const { held } of this.#holdings) if (!keeps || (held.get(group) ?? 0) <= index) held.delete(group);
  }

  run(run: RunHead): void {
    const { group, first } = run;
    const extent = this.extent(group);
    if (first <= extent.last) this.#cut(group, first - 1);
    extent.run(run);
    this.#holdings.at(-1)?.held.set(group, extent.last);
  }

  release(group: string, index: number): void {
    this.extent(group).release(index);
  }

  /** True when the oldest segment is complete and no group needs it. */
  get spent(): boolean {
    const [first] = this.#holdings;
    return first !== undefined && this.#holdings.length > 1 && this.#keeper(first) === null;
  }

  /** The oldest segment was removed. */
  shift(): void {
    this.sealed_bytes -= this.#holdings.shift()?.bytes ?? 0;
  }

  /** The group that keeps the oldest segment from being removed; null when that segment is the newest. `bytes`: bytes in use of the newest one. */
  pin(bytes: number): Pin | null {
    let rest = this.sealed_bytes + bytes;
    for (const holding of this.#holdings.slice(0, -1)) {
      const keeper = this.#keeper(holding);
      if (keeper !== null) return { ...keeper, bytes: rest };
      rest -= holding.bytes;
    }
    return null;
  }

  /** Entries of the group behind `last` are replaced. */
  #cut(group: string, last: number): void {
    const { floor } = this.extent(group);
    for (const { held } of this.#holdings)
      if ((held.get(group) ?? 0) > last) {
        if (last > floor) held.set(group, last);
        else held.delete(group);
      }
  }

  #keeper({ held }: Holding): { group: string; index: number } | null {
    for (const [group, index] of held) if (index > this.extent(group).released) return { group, index };
    return null;
  }
}
