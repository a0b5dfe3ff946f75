/** Closes unresponsive links, which TCP keeps for 15 minutes and retries only once a minute after a long partition. */

import { startDeadline } from '../../protocol/platform/deadline.js';
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import type { Connection } from '../../protocol/wire/connection.js';

/** Idle time is counted in checks of this interval, so that a long stall of this process counts as only one check. */
const CHECK_INTERVAL_MS = 500;
const SLOW_LINK_TIMEOUT_FACTOR = 4;

interface WatchedLink {
  readonly idle_ms_max: number;
  readonly onTimeout: (idle_ms: number) => void;
  readonly ping: () => void;
  /** Bytes received as of the last check. Counting bytes makes a partly received frame count as activity. */
  receivedBytes: number;
  idle_ms: number;
}

export class LinkWatchdog {
  readonly #scheduler: Scheduler;
  readonly #links = new Map<Connection, WatchedLink>();
  #timer: Timer | null = null;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Monitors a connection until it closes, and pings it whenever it is idle. */
  watch(connection: Connection, idle_ms_max: number, onTimeout: (idle_ms: number) => void, ping: () => void): void {
    this.#links.set(connection, { idle_ms_max, onTimeout, ping, receivedBytes: -1, idle_ms: 0 });
    this.#scheduleCheck();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#links.clear();
  }

  #scheduleCheck(): void {
    if (this.#timer !== null || this.#links.size === 0) return;
    this.#timer = startDeadline(this.#scheduler, CHECK_INTERVAL_MS, () => {
      this.#timer = null;
      for (const [connection, link] of this.#links)
        if (connection.isOpen) checkIdle(connection, link);
        else this.#links.delete(connection);
      this.#scheduleCheck();
    });
  }
}

function checkIdle(connection: Connection, link: WatchedLink): void {
  const { receivedBytes } = connection;
  link.idle_ms = receivedBytes === link.receivedBytes ? link.idle_ms + CHECK_INTERVAL_MS : 0;
  link.receivedBytes = receivedBytes;
  if (link.idle_ms === 0) return;
  if (link.idle_ms >= link.idle_ms_max * (connection.isSlow ? SLOW_LINK_TIMEOUT_FACTOR : 1))
    link.onTimeout(link.idle_ms);
  else link.ping();
}
