/** Tracks the peak memory use and disk use of each node. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { readRssAnon } from '../../tui/tools/bench/measurement/proc.js';
import type { TestCluster } from '../support/processes/cluster.js';
import { formatMib } from './measurements.js';

const MEMORY_SAMPLE_INTERVAL_MS = 25;
const DISK_SAMPLE_INTERVAL_MS = 500;
/** The unit of `stat.blocks`, regardless of the file system's block size. */
const BLOCK_BYTES = 512;

/** Samples a value periodically, and keeps each node's maximum since the last `clear`. */
export class PeakUsage implements Disposable {
  readonly #peaksByNode = new Map<string, number>();
  readonly #timer: NodeJS.Timeout;

  private constructor(sample: (peaks: Map<string, number>) => void, interval_ms: number) {
    this.#timer = setInterval(() => sample(this.#peaksByNode), interval_ms);
  }

  /** Tracks RssAnon: the resident memory that a process has allocated, excluding mapped files. */
  static ofMemory({ nodes }: TestCluster): PeakUsage {
    return new PeakUsage((peaks) => {
      for (const { id, pid } of nodes.values()) recordPeak(peaks, id, pid === 0 ? 0 : (readRssAnon(pid) ?? 0));
    }, MEMORY_SAMPLE_INTERVAL_MS);
  }

  /** Tracks the disk space that is allocated to each node's data directory. */
  static ofDisk({ nodes }: TestCluster): PeakUsage {
    return new PeakUsage((peaks) => {
      for (const { id, plan } of nodes.values()) recordPeak(peaks, id, diskUsageOf(plan.data));
    }, DISK_SAMPLE_INTERVAL_MS);
  }

  peakOf(node: string): number {
    return this.#peaksByNode.get(node) ?? 0;
  }

  get max(): number {
    return Math.max(0, ...this.#peaksByNode.values());
  }

  clear(): void {
    this.#peaksByNode.clear();
  }

  toString(): string {
    return [...this.#peaksByNode].map(([id, bytes]) => `${id} ${formatMib(bytes)}`).join(', ');
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}

/** Returns the disk space used by all files in a directory tree, in bytes. */
export function diskUsageOf(directory: string): number {
  let bytes = 0;
  try {
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      const path = join(directory, entry.name);
      // A file that is deleted during the scan counts as zero.
      bytes += entry.isDirectory()
        ? diskUsageOf(path)
        : (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * BLOCK_BYTES;
    }
  } catch {
    // A directory that does not exist yet counts as zero.
  }
  return bytes;
}

function recordPeak(peaks: Map<string, number>, node: string, bytes: number): void {
  peaks.set(node, Math.max(peaks.get(node) ?? 0, bytes));
}
