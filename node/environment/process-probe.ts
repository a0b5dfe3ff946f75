/** Measures the real process: its memory, CPU time and event loop delay. */
import { readFileSync, statfsSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { toDiskSpace } from '../../protocol/platform/disk-space.js';
import type { Distribution } from '../../protocol/util/histogram.js';

/** Shorter event loop delays than this can go unnoticed, but more frequent sampling would wake an idle node. */
const SAMPLE_INTERVAL_MS = 250;

/** Reports the resource usage of a process. Simulated nodes have no probe. */
export interface ProcessProbe {
  /** When the process started, as Unix time in seconds. */
  readonly startTime: number;
  readonly descriptors_max: number;
  /** Returns the memory usage in bytes. */
  memory(): {
    readonly resident: number;
    readonly heapUsed: number;
    readonly heapTotal: number;
    readonly external: number;
  };
  /** Returns the CPU time used since the process started, in seconds. */
  cpu(): { readonly user: number; readonly system: number };
  /** Returns the free and total bytes of the file system that contains `directory`, or null if unavailable. */
  disk(directory: string): { readonly free: number; readonly size: number } | null;
  /** The distribution of the event loop delay, in seconds. */
  readonly loopDelay: Distribution;
}

export function createProcessProbe(): ProcessProbe {
  return {
    startTime: Math.round(performance.timeOrigin) / 1000,
    descriptors_max: readDescriptorLimit(),
    memory() {
      const { rss, heapUsed, heapTotal, external } = process.memoryUsage();
      return { resident: rss, heapUsed, heapTotal, external };
    },
    cpu() {
      const { user, system } = process.cpuUsage();
      return { user: user / 1e6, system: system / 1e6 };
    },
    disk(directory) {
      try {
        // The synchronous call is cheap, because a local file system responds from counters in memory.
        return toDiskSpace(statfsSync(directory));
      } catch {
        return null;
      }
    },
    loopDelay: loopDelay(),
  };
}

/** Returns Infinity if the limit on open files cannot be determined. */
function readDescriptorLimit(): number {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

// The monitor measures the time between two samples, so the delay is whatever exceeds the sampling interval.
function loopDelay(): Distribution {
  const monitor = monitorEventLoopDelay({ resolution: SAMPLE_INTERVAL_MS });
  monitor.enable();
  const toDelaySeconds = (ns: number) => Math.max(0, Math.round(ns / 1000 - SAMPLE_INTERVAL_MS * 1000)) / 1e6;
  return {
    get count() {
      return monitor.count;
    },
    get sum() {
      return monitor.count === 0 ? 0 : Math.round(monitor.count * toDelaySeconds(monitor.mean) * 1e6) / 1e6;
    },
    quantile: (q) =>
      monitor.count === 0 ? 0 : q === 1 ? toDelaySeconds(monitor.max) : toDelaySeconds(monitor.percentile(q * 100)),
  };
}
