/** Caches whether a queue retains job results and events. Workers check only if they have a result or progress. */

import { ConcordError } from '../../../errors.js';
import { runDetached } from '../../../platform/async-context.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { QUEUE_STATUS } from '../../../schema/services/queues/queue-core.js';
import type { ClusterConnection } from '../../session/connection.js';

const RETENTION_CACHE_TTL_MS = { on: 30_000, off: 1000 };

export class RetentionCheck {
  readonly #connection: ClusterConnection;
  readonly #target: RequestDestination;
  #cached: Promise<boolean> | undefined;
  #cachedUntil_ms = Number.NEGATIVE_INFINITY;

  constructor(connection: ClusterConnection, target: RequestDestination) {
    this.#connection = connection;
    this.#target = target;
  }

  isEnabled(): Promise<boolean> {
    const { timers } = this.#connection;
    if (this.#cached === undefined || timers.now() >= this.#cachedUntil_ms) {
      this.#cachedUntil_ms = timers.now() + RETENTION_CACHE_TTL_MS.off;
      this.#cached = runDetached(() => this.#fetchSetting());
    }
    return this.#cached;
  }

  async #fetchSetting(): Promise<boolean> {
    try {
      const status = await this.#connection.readInBackground(this.#target, 'queue.find', []);
      const isEnabled = QUEUE_STATUS.toFields(status).keep_ms > 0;
      if (isEnabled) this.#cachedUntil_ms = this.#connection.timers.now() + RETENTION_CACHE_TTL_MS.on;
      return isEnabled;
    } catch (error) {
      // Without permission a result would be rejected, but a plain ack is still allowed. After any other error, such as
      // a lost response, send results and let the queue decide whether to keep them.
      return !(error instanceof ConcordError && error.code === 'FORBIDDEN');
    }
  }
}
