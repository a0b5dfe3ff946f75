/** Keeps this node's zone on the cluster map equal to its `zone` setting. */
import type { ClusterMap } from '../services/cluster/cluster-map.js';

/** Minimum time between two reports, ms. It covers a rejected command and a map that lags behind the reply. */
const RETRY_MS = 1000;

export interface ZoneReporterHost {
  /** The map as applied here; null while it cannot be read, or until every member supports `member.zone`. */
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

  /** The map has changed. A command of this node's previous process can still arrive and set the old zone. */
  requestCheck(): void {
    this.#needsCheck = true;
  }

  /** Called at the end of each turn. It needs no deadline, because heartbeats cause turns. */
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
