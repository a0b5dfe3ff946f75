/** Schedules the periodic work on a node's chunks: garbage collection and scrubbing. */
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';
import type { NodeEvent } from '../stats/node-event.js';
import type { GarbageCollector, GarbageCollectorHost } from './garbage-collector.js';
import { type Scrubber, ScrubFindings } from './scrubber.js';
import { DOWNTIME_FRACTION_MAX } from './settings.js';
import { createThrottle } from './throttle.js';

const GC_CHECKS_PER_GRACE_PERIOD = 20;
/** The interval between garbage collections while they still find garbage, as a fraction of the grace period. */
const GC_INTERVAL_FRACTION = 1 / 3;
/** A light scrub checks that all chunks are present. After a start, `VersionScanner` does that. */
const LIGHT_SCRUB_INTERVAL_MS = 86_400_000;
/** A deep scrub reads and verifies the bytes of all chunks. */
const DEEP_SCRUB_DELAY_MS = 600_000;
const DEEP_SCRUB_INTERVAL_MS = 7 * LIGHT_SCRUB_INTERVAL_MS;

export interface MaintenanceHost extends Pick<GarbageCollectorHost, 'metadata' | 'clusterTime'> {
  event(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
}

export class MaintenanceScheduler {
  readonly findings = new ScrubFindings();
  readonly #host: MaintenanceHost;
  readonly #timers: TimerHeap;
  readonly #collector: GarbageCollector;
  readonly #scrubber: Scrubber;
  readonly #keep_ms: number;
  /** The cluster times at which this process started and at which the last garbage collection began. */
  #startClusterTime = 0;
  #lastCollectedAt = Number.NEGATIVE_INFINITY;
  #startedAt_ms = 0;
  /** The range of cluster time for which the previous process saved all chunk uses; null if it saved none. */
  #savedUsesRange: { readonly since: number; readonly until: number } | null = null;
  /** True if the last garbage collection found no garbage, and no chunk can have become garbage since. */
  #hasNoGarbage = false;
  /** The number of referenced chunks at the last check. A snapshot removes versions without a notification. */
  #referencedCount = 0;
  #isStarted = false;
  readonly #collectTimer = new CallbackTimer(() => this.#collectIfDue());

  constructor(host: MaintenanceHost, timers: TimerHeap, gc: GarbageCollector, scrubber: Scrubber, keep_ms: number) {
    this.#host = host;
    this.#timers = timers;
    this.#collector = gc;
    this.#scrubber = scrubber;
    this.#keep_ms = keep_ms;
  }

  get isStarted(): boolean {
    return this.#isStarted;
  }

  start(): void {
    if (this.#isStarted || this.#host.metadata() === null) return;
    this.#isStarted = true;
    // Reads and writes of chunks before this process started are unknown, so every chunk counts as used now.
    this.#startClusterTime = this.#host.clusterTime();
    this.#startedAt_ms = this.#timers.now();
    this.#timers.set(this.#collectTimer, this.#keep_ms / GC_CHECKS_PER_GRACE_PERIOD);
    this.#scheduleScrub(LIGHT_SCRUB_INTERVAL_MS, LIGHT_SCRUB_INTERVAL_MS, false);
    this.#scheduleScrub(DEEP_SCRUB_DELAY_MS, DEEP_SCRUB_INTERVAL_MS, true);
  }

  /** Records that the previous process saved all chunk uses between these two cluster times. */
  restoreSavedRange(since: number, until: number): void {
    this.#savedUsesRange = { since, until };
  }

  /** The cluster time since which this node has recorded every read, write and query of a chunk. */
  get usesRecordedSince(): number {
    // At startup, this node's cluster time may have been hours old. The local clock bounds the time elapsed since then.
    const estimatedStart = this.#host.clusterTime() - (this.#timers.now() - this.#startedAt_ms);
    this.#startClusterTime = Math.max(this.#startClusterTime, Math.ceil(estimatedStart));
    const { since = 0, until = 0 } = this.#savedUsesRange ?? {};
    const isSavedRangeValid =
      this.#savedUsesRange !== null && this.#startClusterTime - until <= DOWNTIME_FRACTION_MAX * this.#keep_ms;
    return isSavedRangeValid ? since : this.#startClusterTime;
  }

  /** Called when a chunk arrives or a file version is removed, since either can create garbage. */
  markGarbagePossible(): void {
    this.#hasNoGarbage = false;
  }

  #collectIfDue(): void {
    const keep_ms = this.#keep_ms;
    const reschedule = () => this.#timers.set(this.#collectTimer, keep_ms / GC_CHECKS_PER_GRACE_PERIOD);
    const time = this.#host.clusterTime();
    const due = Math.max(this.usesRecordedSince + keep_ms, this.#lastCollectedAt + keep_ms * GC_INTERVAL_FRACTION);
    const referencedCount = this.#host.metadata()?.totalChunks ?? this.#referencedCount;
    if (referencedCount < this.#referencedCount) this.markGarbagePossible();
    this.#referencedCount = referencedCount;
    if (this.#host.metadata() === null || this.#hasNoGarbage || time < due) {
      reschedule();
      return;
    }
    this.#hasNoGarbage = true;
    this.#collector.collect(({ garbageCount, problem }) => {
      if (garbageCount > 0 || problem !== null) this.#hasNoGarbage = false;
      if (problem === null) this.#lastCollectedAt = time;
      else this.#host.event('garbage collection failed', { error: problem });
      reschedule();
    });
  }

  #scheduleScrub(delay_ms: number, interval_ms: number, deep: boolean): void {
    const timer = new CallbackTimer(() =>
      this.#scrubber.scrubAll(
        () => this.#host.metadata(),
        { deep, repair: true },
        this.findings,
        createThrottle(this.#timers),
        () => this.#timers.set(timer, interval_ms),
      ),
    );
    this.#timers.set(timer, delay_ms);
  }
}
