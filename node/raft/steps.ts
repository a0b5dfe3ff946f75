/**
 * When a number that grows came to each value: up to which entry a log had come, and when. It is noted for every batch whether anybody asks or not, so it
 * stands in typed arrays. They grow only while there is much to note.
 */

const ROWS_MIN = 32;
const ROWS_MAX = 2048;
/** What is younger is kept as long as there is room, ms. */
const RETENTION_MS = 1000;

export class IndexTimeline {
  /** Rows by their number modulo the length. Nothing is made before there is something to note. */
  #values = new Float64Array(0);
  #times = new Float64Array(0);
  /** Numbers of the oldest row, and of the next one. */
  #firstRow = 0;
  #nextRow = 0;

  /** The number has come to `value`, or has been there already. */
  record(value: number, now: number): void {
    const size = this.#values.length;
    if (this.#nextRow > this.#firstRow && value <= (this.#values[(this.#nextRow - 1) % size] ?? 0)) return;
    if (this.#nextRow - this.#firstRow === size) {
      const isOldestRecent = size === 0 || now - (this.#times[this.#firstRow % size] ?? 0) < RETENTION_MS;
      if (isOldestRecent && size < ROWS_MAX) this.#grow();
      else this.#firstRow++;
    }
    const slot = this.#nextRow++ % this.#values.length;
    this.#values[slot] = value;
    this.#times[slot] = now;
  }

  /** The number has gone back below `value`. */
  truncate(value: number): void {
    while (this.#nextRow > this.#firstRow && (this.#values[(this.#nextRow - 1) % this.#values.length] ?? 0) >= value)
      this.#nextRow--;
  }

  /** When the number came to `value` or beyond it; null: not yet, or nobody remembers. */
  timeOf(value: number): number | null {
    let low = this.#firstRow;
    let high = this.#nextRow;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#values[middle % this.#values.length] ?? 0) >= value) high = middle;
      else low = middle + 1;
    }
    // What came before the oldest row may have come to the value as well.
    if (low === this.#nextRow || (low === this.#firstRow && this.#firstRow > 0)) return null;
    return this.#times[low % this.#times.length] ?? null;
  }

  #grow(): void {
    const size = this.#values.length;
    const values = new Float64Array(Math.max(ROWS_MIN, 2 * size));
    const times = new Float64Array(values.length);
    for (let row = this.#firstRow; row < this.#nextRow; row++) {
      values[row % values.length] = this.#values[row % size] ?? 0;
      times[row % times.length] = this.#times[row % size] ?? 0;
    }
    this.#values = values;
    this.#times = times;
  }
}
