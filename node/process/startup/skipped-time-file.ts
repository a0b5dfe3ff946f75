/**
 * The time that a temporary cluster has skipped. Its nodes run on one machine, and share one append-only file with a
 * record for each skip. A node that was down, paused or not yet added therefore knows every skip before it can lead,
 * and concurrent skips add up.
 */
import { openSync, readSync, writeSync } from 'node:fs';
import type { SkippedTime } from '../../requests/time-skipper.js';

/** A node needs the total several times for each request, but longer than this to take over a leadership. */
const READ_INTERVAL_MS = 1;

export class SkippedTimeFile implements SkippedTime {
  readonly #fd: number;
  /** A record has the ID of a skip and its duration in ms. Several nodes can append the same one. */
  readonly #record = new Float64Array(2);
  readonly #ids = new Set<number>();
  #position = 0;
  #total_ms = 0;
  #readAt = Number.NEGATIVE_INFINITY;

  constructor(path: string) {
    this.#fd = openSync(path, 'a+');
  }

  get total_ms(): number {
    if (performance.now() - this.#readAt >= READ_INTERVAL_MS) this.#readNewRecords();
    return this.#total_ms;
  }

  has(id: number): boolean {
    this.#readNewRecords();
    return this.#ids.has(id);
  }

  /** Needs no sync, because a temporary cluster does not outlive its machine's uptime. */
  add(id: number, ms: number): void {
    writeSync(this.#fd, Float64Array.of(id, ms));
    this.#readNewRecords();
  }

  #readNewRecords(): void {
    this.#readAt = performance.now();
    const { byteLength } = this.#record;
    while (readSync(this.#fd, this.#record, 0, byteLength, this.#position) === byteLength) {
      const [id = 0, ms = 0] = this.#record;
      this.#position += byteLength;
      if (!this.#ids.has(id)) this.#total_ms += ms;
      this.#ids.add(id);
    }
  }
}
