/** Formats the progress of a transfer, as in `128 MB of 1.2 GB  54 MB/s  20s left`. Pure. */
import type { FileProgress } from '../../../protocol/client/types.js';
import { formatDuration, formatSize } from '../../format/format.js';

const UPDATE_INTERVAL_MS = 100;
const RATE_WINDOW_MS = 3000;
/** The remaining time is estimated only after the rate has been measured for this long. */
const ETA_SAMPLE_MS_MIN = 1000;

export class ProgressMeter {
  #samples: { readonly at_ms: number; readonly bytes: number }[];
  #updatedAt_ms = 0;

  constructor(now_ms: number) {
    this.#samples = [{ at_ms: now_ms, bytes: 0 }];
  }

  /** Returns the progress text, or null if the previous update was too recent and the transfer is not complete. */
  update(now_ms: number, { bytes, total }: FileProgress): string | null {
    if (now_ms - this.#updatedAt_ms < UPDATE_INTERVAL_MS && bytes !== total) return null;
    this.#updatedAt_ms = now_ms;
    this.#samples.push({ at_ms: now_ms, bytes });
    while (this.#samples.length > 2 && now_ms - (this.#samples[1]?.at_ms ?? 0) >= RATE_WINDOW_MS) this.#samples.shift();
    const { at_ms: start_ms = now_ms, bytes: startBytes = 0 } = this.#samples[0] ?? {};
    const span_ms = now_ms - start_ms;
    const rate = span_ms === 0 ? 0 : ((bytes - startBytes) / span_ms) * 1000;
    const parts = [
      total === null ? formatSize(bytes) : `${formatSize(Math.min(bytes, total))} of ${formatSize(total)}`,
    ];
    if (rate > 0) parts.push(`${formatSize(rate)}/s`);
    if (rate > 0 && total !== null && span_ms >= ETA_SAMPLE_MS_MIN)
      parts.push(`${formatDuration(((total - bytes) / rate) * 1000)} left`);
    return parts.join('  ');
  }
}
