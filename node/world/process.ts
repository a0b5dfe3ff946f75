/** What only a real process can tell about itself: memory, processor time, and how late its event loop is. */
import { readFileSync, statfsSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { Distribution } from '../../protocol/histogram.js';

/** Interval between checks of the event loop, ms. Shorter delays may go unseen, but more frequent checks would wake an idle node. */
const SAMPLE_INTERVAL_MS = 250;

/** Measures a process. Simulated nodes have no probe. */
export interface ProcessProbe {
  /** Start of the process, Unix time in seconds. */
  readonly startTime: number;
  /** Most files and connections that it may have open at the same time. */
  readonly descriptors_max: number;
  /** Bytes. */
  memory(): {
    readonly resident: number;
    readonly heapUsed: number;
    readonly heapTotal: number;
    readonly external: number;
  };
  /** Processor time since the start, seconds. */
  cpu(): { readonly user: number; readonly system: number };
  /** Bytes of the file system that holds `folder`; null if the system does not report them. */
  disk(directory: string): { readonly free: number; readonly size: number } | null;
  /** How late timers run, seconds. */
  readonly loopDelay: Distribution;
}

/** A probe of this process. It watches the event loop from now on. */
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
        // Synchronous, because a local file system answers from counters in memory.
        const { bavail, blocks, bsize } = statfsSync(directory);
        return { free: bavail * bsize, size: blocks * bsize };
      } catch {
        return null;
      }
    },
    loopDelay: loopDelay(),
  };
}

/** The limit of open files; Infinity when it cannot be found out. */
function readDescriptorLimit(): number {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

// The monitor measures the time between two checks: what exceeds the interval is delay.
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
