/** How much memory of their own nodes take at most, and how much disk. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { readRssAnon } from '../../tui/bench/proc.js';
import type { TestCluster } from '../integration/cluster.js';
import { formatMib } from './figures.js';

const MEMORY_SAMPLE_INTERVAL_MS = 25;
const DISK_SAMPLE_INTERVAL_MS = 500;
/** What the file system counts in, whatever its blocks are. */
const BLOCK_BYTES = 512;

/** The greatest value for each node since it was last cleared. */
export class PeakUsage implements Disposable {
  readonly #peaks = new Map<string, number>();
  readonly #timer: NodeJS.Timeout;

  private constructor(sample: (peaks: Map<string, number>) => void, interval_ms: number) {
    this.#timer = setInterval(() => sample(this.#peaks), interval_ms);
  }

  /** RssAnon: what a process allocated, without files that are mapped. */
  static ofMemory({ nodes }: TestCluster): PeakUsage {
    return new PeakUsage((peaks) => {
      for (const { id, pid } of nodes.values()) recordPeak(peaks, id, pid === 0 ? 0 : (readRssAnon(pid) ?? 0));
    }, MEMORY_SAMPLE_INTERVAL_MS);
  }

  /** Everything in the folder of a node, as the file system counts it. */
  static ofDisk({ nodes }: TestCluster): PeakUsage {
    return new PeakUsage((peaks) => {
      for (const { id, plan } of nodes.values()) recordPeak(peaks, id, diskUsageOf(plan.data));
    }, DISK_SAMPLE_INTERVAL_MS);
  }

  peakOf(node: string): number {
    return this.#peaks.get(node) ?? 0;
  }

  get max(): number {
    return Math.max(0, ...this.#peaks.values());
  }

  clear(): void {
    this.#peaks.clear();
  }

  toString(): string {
    return [...this.#peaks].map(([id, bytes]) => `${id} ${formatMib(bytes)}`).join(', ');
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}

/** Bytes on disk of all files in a folder and below. */
export function diskUsageOf(directory: string): number {
  let bytes = 0;
  try {
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      const path = join(directory, entry.name);
      // What goes meanwhile counts nothing.
      bytes += entry.isDirectory()
        ? diskUsageOf(path)
        : (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * BLOCK_BYTES;
    }
  } catch {
    // So does a folder that is not there yet.
  }
  return bytes;
}

function recordPeak(peaks: Map<string, number>, node: string, bytes: number): void {
  peaks.set(node, Math.max(peaks.get(node) ?? 0, bytes));
}
