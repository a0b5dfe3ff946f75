/**
 * Records the chunks of the file versions that a running backup has exported from this node, and that were removed
 * since. A backup can take longer than the grace period to reach them.
 */
import type { ChunkHash } from './chunks.js';
import { FingerprintSet } from './fingerprint-set.js';

/** A backup counts as ended if it sends no request for this fraction of the grace period. */
const IDLE_FRACTION = 1 / 6;
/** A further backup replaces the pin that has been idle for the longest time. */
const PINS_MAX = 16;

interface Pin {
  /** Null while the export waits for its checkpoint. */
  exportId: number | null;
  /** No later version is in the export. */
  lastVersion: number;
  renewedAt: number;
  readonly chunks: FingerprintSet;
}

export class BackupPins {
  readonly #now: () => number;
  readonly #lastVersion: () => number;
  readonly #idle_ms_max: number;
  readonly #pins = new Set<Pin>();

  constructor(now: () => number, lastVersion: () => number, keep_ms: number) {
    this.#now = now;
    this.#lastVersion = lastVersion;
    this.#idle_ms_max = IDLE_FRACTION * keep_ms;
  }

  /** Must precede the export's checkpoint. The returned function takes the export's ID, or null if it has failed. */
  open(): (exportId: number | null) => void {
    const [idlest] = [...this.#pins].sort((a, b) => a.renewedAt - b.renewedAt);
    if (idlest !== undefined && this.#pins.size === PINS_MAX) this.#pins.delete(idlest);
    const chunks = new FingerprintSet();
    const pin: Pin = { exportId: null, lastVersion: Number.POSITIVE_INFINITY, renewedAt: this.#now(), chunks };
    this.#pins.add(pin);
    return (exportId) => {
      if (exportId === null) this.#pins.delete(pin);
      pin.exportId = exportId;
      pin.lastVersion = this.#lastVersion();
      pin.renewedAt = this.#now();
    };
  }

  renew(exportId: number): void {
    for (const pin of this.#pins) if (pin.exportId === exportId) pin.renewedAt = this.#now();
  }

  onVersionRemoved(version: number, chunks: readonly ChunkHash[]): void {
    this.#dropIdle();
    for (const pin of this.#pins) if (version <= pin.lastVersion) for (const chunk of chunks) pin.chunks.add(chunk);
  }

  has(chunk: ChunkHash): boolean {
    this.#dropIdle();
    for (const pin of this.#pins) if (pin.chunks.has(chunk)) return true;
    return false;
  }

  #dropIdle(): void {
    for (const pin of this.#pins) if (this.#now() - pin.renewedAt > this.#idle_ms_max) this.#pins.delete(pin);
  }
}
