/** How far bytes have come, in words: `128 MB of 1.2 GB  54 MB/s  20s left`. Pure. */
import type { FileProgress } from '../../protocol/client/types.js';
import { formatDuration, formatSize } from '../spelling.js';

/** Time between two texts, ms: more cannot be read. */
const PAUSE_MS = 100;
/** The rate is that of this time, ms. */
const WINDOW_MS = 3000;
/** Before that nobody can say how long it takes. */
const GUESS_MS = 1000;

export class Meter {
  /** The bytes transferred by each time, from the start of the window on. */
  #marks: { readonly at_ms: number; readonly bytes: number }[];
  #told_ms = 0;

  constructor(now_ms: number) {
    this.#marks = [{ at_ms: now_ms, bytes: 0 }];
  }

  /** The text for now; null when the last one was told a moment ago, unless this is the end. */
  at(now_ms: number, { bytes, total }: FileProgress): string | null {
    if (now_ms - this.#told_ms < PAUSE_MS && bytes !== total) return null;
    this.#told_ms = now_ms;
    this.#marks.push({ at_ms: now_ms, bytes });
    while (this.#marks.length > 2 && now_ms - (this.#marks[1]?.at_ms ?? 0) >= WINDOW_MS) this.#marks.shift();
    const { at_ms: since = now_ms, bytes: before = 0 } = this.#marks[0] ?? {};
    const span_ms = now_ms - since;
    const rate = span_ms === 0 ? 0 : ((bytes - before) / span_ms) * 1000;
    const parts = [
      total === null ? formatSize(bytes) : `${formatSize(Math.min(bytes, total))} of ${formatSize(total)}`,
    ];
    if (rate > 0) parts.push(`${formatSize(rate)}/s`);
    if (rate > 0 && total !== null && span_ms >= GUESS_MS)
      parts.push(`${formatDuration(((total - bytes) / rate) * 1000)} left`);
    return parts.join('  ');
  }
}
