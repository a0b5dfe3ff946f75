/** The regular work on the chunks of a node: removing those that nobody needs, and checking that the others are here and undamaged. */
import { CallbackTimer, type TimerHeap } from '../../protocol/alarms.js';
import { type Scrubber, ScrubFindings, type Throttle } from './checking.js';
import type { GarbageCollector, GarbageCollectorHost } from './collecting.js';
import { DOWNTIME_FRACTION_MAX } from './settings.js';

/** How often it is checked whether a removal is due, per time for which a chunk stays. */
const GC_CHECKS_PER_GRACE_PERIOD = 20;
/** The pause between two rounds of removals that still find something, as a part of the time for which a chunk stays. */
const GC_INTERVAL_FRACTION = 1 / 3;
/** When it is checked that all chunks are here: first after the start, then regularly, ms. */
const LIGHT_SCRUB_DELAY_MS = 5000;
const LIGHT_SCRUB_INTERVAL_MS = 86_400_000;
/** When all bytes are read: first after the start, then regularly, ms. */
const DEEP_SCRUB_DELAY_MS = 600_000;
const DEEP_SCRUB_INTERVAL_MS = 7 * LIGHT_SCRUB_INTERVAL_MS;
/** The pause after each chunk: this many times as long as its check took, and at least PAUSE_MS_MIN. Requests of clients come first. */
const SCRUB_PAUSE_FACTOR = 10;
const SCRUB_PAUSE_MS_MIN = 2;

type MaintenanceHost = Pick<GarbageCollectorHost, 'metadata' | 'clusterTime'>;

export class MaintenanceScheduler {
  /** What all checks have found together. */
  readonly findings = new ScrubFindings();
  readonly #host: MaintenanceHost;
  readonly #timers: TimerHeap;
  readonly #collector: GarbageCollector;
  readonly #scrubber: Scrubber;
  readonly #keep_ms: number;
  /** When this process began, and the start of the last round of removals, both in cluster time. */
  #startClusterTime = 0;
  #lastCollectedAt = Number.NEGATIVE_INFINITY;
  /** When this process began, monotonic ms. */
  #startedAt_ms = 0;
  /** An earlier process has saved all touches between these two cluster times; null: nothing is saved. */
  #savedRange: { readonly since: number; readonly until: number } | null = null;
  /** True when the last round found no unneeded chunk, and none can have become one since. */
  #isClean = false;
  #isStarted = false;
  readonly #collectTimer = new CallbackTimer(() => this.#collectIfDue());

  constructor(
    host: MaintenanceHost,
    timers: TimerHeap,
    collector: GarbageCollector,
    scrubber: Scrubber,
    keep_ms: number,
  ) {
    this.#host = host;
    this.#timers = timers;
    this.#collector = collector;
    this.#scrubber = scrubber;
    this.#keep_ms = keep_ms;
  }

  get isStarted(): boolean {
    return this.#isStarted;
  }

  start(): void {
    if (this.#isStarted || this.#host.metadata() === null) return;
    this.#isStarted = true;
    // Touches before the start are unknown, so every chunk counts as touched now.
    this.#startClusterTime = this.#host.clusterTime();
    this.#startedAt_ms = this.#timers.now();
    this.#timers.set(this.#collectTimer, this.#keep_ms / GC_CHECKS_PER_GRACE_PERIOD);
    this.#scheduleScrub(LIGHT_SCRUB_DELAY_MS, LIGHT_SCRUB_INTERVAL_MS, false);
    this.#scheduleScrub(DEEP_SCRUB_DELAY_MS, DEEP_SCRUB_INTERVAL_MS, true);
  }

  /** Tells that an earlier process has saved all touches between these two cluster times. */
  restoreSavedRange(since: number, until: number): void {
    this.#savedRange = { since, until };
  }

  /** The cluster time since which all touches are known. */
  get usesKnownSince(): number {
    // At the start the cluster time known here may have been hours late. But no more time can have passed since the start than on the clock of this node.
    const estimatedStart = this.#host.clusterTime() - (this.#timers.now() - this.#startedAt_ms);
    this.#startClusterTime = Math.max(this.#startClusterTime, Math.ceil(estimatedStart));
    const { since = 0, until = 0 } = this.#savedRange ?? {};
    const isSavedRangeValid =
      this.#savedRange !== null && this.#startClusterTime - until <= DOWNTIME_FRACTION_MAX * this.#keep_ms;
    return isSavedRangeValid ? since : this.#startClusterTime;
  }

  /** A chunk has arrived, or a version was removed. */
  markGarbagePossible(): void {
    this.#isClean = false;
  }

  #collectIfDue(): void {
    const keep_ms = this.#keep_ms;
    const reschedule = () => this.#timers.set(this.#collectTimer, keep_ms / GC_CHECKS_PER_GRACE_PERIOD);
    const time = this.#host.clusterTime();
    const due = Math.max(this.usesKnownSince + keep_ms, this.#lastCollectedAt + keep_ms * GC_INTERVAL_FRACTION);
    if (this.#host.metadata() === null || this.#isClean || time < due) {
      reschedule();
      return;
    }
    this.#isClean = true;
    this.#collector.collect((garbageCount) => {
      if (garbageCount !== 0) this.#isClean = false;
      if (garbageCount !== null) this.#lastCollectedAt = time;
      reschedule();
    });
  }

  #scheduleScrub(delay_ms: number, interval_ms: number, deep: boolean): void {
    const timer = new CallbackTimer(() =>
      this.#scrubber.scrubAll(
        () => this.#host.metadata(),
        { deep, repair: true },
        this.findings,
        this.#createThrottle(),
        () => this.#timers.set(timer, interval_ms),
      ),
    );
    this.#timers.set(timer, delay_ms);
  }

  /** A pause after each chunk, in proportion to the time that its check took. */
  #createThrottle(): Throttle {
    let resumedAt = this.#timers.now();
    return (next) => {
      const ms = Math.max(SCRUB_PAUSE_MS_MIN, SCRUB_PAUSE_FACTOR * (this.#timers.now() - resumedAt));
      const resumeTimer = new CallbackTimer(() => {
        resumedAt = this.#timers.now();
        next();
      });
      this.#timers.set(resumeTimer, ms);
    };
  }
}
