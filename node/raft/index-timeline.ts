/**
 * Records when a growing log index reached each value. It is updated for every entry batch, even if it is never
 * queried, so it uses ring buffers in typed arrays, which grow only under load.
 */

const ROWS_MIN = 32;
const ROWS_MAX = 2048;
/** The ring buffer grows, up to `ROWS_MAX`, rather than overwrite a row younger than this. */
const RETENTION_MS = 1000;

export class IndexTimeline {
  /** Ring buffer of log indexes, addressed by row number modulo its length. It is allocated on first use. */
  #indexes = new Float64Array(0);
  #times = new Float64Array(0);
  #firstRow = 0;
  #nextRow = 0;

  /** Records that the index has reached `value`. Does nothing if it had already reached that value. */
  record(value: number, now: number): void {
    const size = this.#indexes.length;
    if (this.#nextRow > this.#firstRow && value <= (this.#indexes[(this.#nextRow - 1) % size] ?? 0)) return;
    if (this.#nextRow - this.#firstRow === size) {
      const isOldestRecent = size === 0 || now - (this.#times[this.#firstRow % size] ?? 0) < RETENTION_MS;
      if (isOldestRecent && size < ROWS_MAX) this.#grow();
      else this.#firstRow++;
    }
    const slot = this.#nextRow++ % this.#indexes.length;
    this.#indexes[slot] = value;
    this.#times[slot] = now;
  }

  /** Discards the rows at or above `value`, after the log was truncated there. */
  truncate(value: number): void {
    while (this.#nextRow > this.#firstRow && (this.#indexes[(this.#nextRow - 1) % this.#indexes.length] ?? 0) >= value)
      this.#nextRow--;
  }

  /** Returns when the index reached `value`, or null if it has not yet or the row has been overwritten. */
  timeOf(value: number): number | null {
    let low = this.#firstRow;
    let high = this.#nextRow;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#indexes[middle % this.#indexes.length] ?? 0) >= value) high = middle;
      else low = middle + 1;
    }
    // If the search ends at the oldest row, the time is unknown: an overwritten row may have reached the index first.
    if (low === this.#nextRow || (low === this.#firstRow && this.#firstRow > 0)) return null;
    return this.#times[low % this.#times.length] ?? null;
  }

  #grow(): void {
    const size = this.#indexes.length;
    const values = new Float64Array(Math.max(ROWS_MIN, 2 * size));
    const times = new Float64Array(values.length);
    for (let row = this.#firstRow; row < this.#nextRow; row++) {
      values[row % values.length] = this.#indexes[row % size] ?? 0;
      times[row % times.length] = this.#times[row % size] ?? 0;
    }
    this.#indexes = values;
    this.#times = times;
  }
}
