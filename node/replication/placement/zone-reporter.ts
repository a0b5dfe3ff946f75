/** Keeps this node's zone on the cluster map equal to its `zone` setting. */
import type { ClusterMap } from '../../services/cluster/cluster-map.js';

/** Minimum time between two zone reports, because a report can be rejected and the local cluster map can lag. */
const RETRY_MS = 1000;

export interface ZoneReporterHost {
  /** Returns the applied cluster map, or null while it is unreadable or some member does not support `member.zone`. */
  map(): Pick<ClusterMap, 'member' | 'zoneOf'> | null;
  /** Sends `member.zone`, and calls `done` after any outcome. */
  report(done: () => void): void;
}

export class ZoneReporter {
  readonly #self: string;
  readonly #zone: string;
  readonly #host: ZoneReporterHost;
  #needsCheck = true;
  #isInFlight = false;
  #retryAt = Number.NEGATIVE_INFINITY;

  constructor(self: string, zone: string, host: ZoneReporterHost) {
    this.#self = self;
    this.#zone = zone;
    this.#host = host;
  }

  /** Called when the cluster map changes, because a late command of the previous process can restore the old zone. */
  requestCheck(): void {
    this.#needsCheck = true;
  }

  /** Needs no deadline, because heartbeats trigger loop iterations regularly. */
  onIterationEnd(now: number): void {
    if (!this.#needsCheck || this.#isInFlight || now < this.#retryAt) return;
    const map = this.#host.map();
    if (map === null) return;
    if (map.member(this.#self)?.state !== 'member' || map.zoneOf(this.#self) === this.#zone) {
      this.#needsCheck = false;
      return;
    }
    this.#isInFlight = true;
    this.#retryAt = now + RETRY_MS;
    this.#host.report(() => {
      this.#isInFlight = false;
    });
  }
}
