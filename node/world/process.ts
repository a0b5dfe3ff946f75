/** What only a real process can tell about itself: memory, processor time, and how late its event loop is. */
import { readFileSync, statfsSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { Distribution } from '../../protocol/histogram.js';

/** Interval between checks of the event loop, ms. Shorter delays may go unseen, but more frequent checks would wake an idle node. */
const LOOK_MS = 250;

/** Measures a process. Simulated nodes have no probe. */
export interface ProcessProbe {
  /** Start of the process, Unix time in seconds. */
  readonly started: number;
  /** Most files and connections that it may have open at the same time. */
  readonly descriptors: number;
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
  disk(folder: string): { readonly free: number; readonly size: number } | null;
  /** How late timers run, seconds. */
  readonly loopDelay: Distribution;
}

/** A probe of this process. It watches the event loop from now on. */
export function realProcess(): ProcessProbe {
  return {
    started: Math.round(performance.timeOrigin) / 1000,
    descriptors: descriptors(),
    memory() {
      const { rss, heapUsed, heapTotal, external } = process.memoryUsage();
      return { resident: rss, heapUsed, heapTotal, external };
    },
    cpu() {
      const { user, system } = process.cpuUsage();
      return { user: user / 1e6, system: system / 1e6 };
    },
    disk(folder) {
      try {
        // Synchronous, because a local file system answers from counters in memory.
        const { bavail, blocks, bsize } = statfsSync(folder);
        return { free: bavail * bsize, size: blocks * bsize };
      } catch {
        return null;
      }
    },
    loopDelay: loopDelay(),
  };
}

/** The limit of open files; Infinity when it cannot be found out. */
function descriptors(): number {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

// The monitor measures the time between two checks: what exceeds the interval is delay.
function loopDelay(): Distribution {
  const looks = monitorEventLoopDelay({ resolution: LOOK_MS });
  looks.enable();
  const seconds = (ns: number) => Math.max(0, Math.round(ns / 1000 - LOOK_MS * 1000)) / 1e6;
  return {
    get count() {
      return looks.count;
    },
    get sum() {
      return looks.count === 0 ? 0 : Math.round(looks.count * seconds(looks.mean) * 1e6) / 1e6;
    },
    quantile: (q) => (looks.count === 0 ? 0 : q === 1 ? seconds(looks.max) : seconds(looks.percentile(q * 100))),
  };
}
