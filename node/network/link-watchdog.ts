/**
 * Closes links to members that have gone silent. TCP alone keeps such a connection for a quarter of an hour, and after a
 * long partition it retransmits only about once a minute.
 */
import type { Connection } from '../../protocol/connection.js';
import { startDeadline } from '../../protocol/deadline.js';
import type { Scheduler, Timer } from '../../protocol/env.js';

/** Interval between checks, ms. Silence is counted in checks, so that a stall of this process counts only once. */
const CHECK_INTERVAL_MS = 500;
/** Factor for the silence that is allowed while a connection is slow. */
const SLOW_LINK_FACTOR = 4;

interface WatchedLink {
  readonly idle_ms_max: number;
  readonly onTimeout: (idle_ms: number) => void;
  /** Bytes received by the last check: a part of a large frame counts too. */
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

  /** Watches a connection for as long as it is open. Only a quiet connection is pinged. */
  watch(connection: Connection, idle_ms_max: number, onTimeout: (idle_ms: number) => void): void {
    this.#links.set(connection, { idle_ms_max, onTimeout, receivedBytes: -1, idle_ms: 0 });
    this.#schedule();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#links.clear();
  }

  #schedule(): void {
    if (this.#timer !== null || this.#links.size === 0) return;
    this.#timer = startDeadline(this.#scheduler, CHECK_INTERVAL_MS, () => {
      this.#timer = null;
      for (const [connection, link] of this.#links)
        if (connection.isOpen) checkIdle(connection, link);
        else this.#links.delete(connection);
      this.#schedule();
    });
  }
}

function checkIdle(connection: Connection, link: WatchedLink): void {
  const { receivedBytes } = connection;
  link.idle_ms = receivedBytes === link.receivedBytes ? link.idle_ms + CHECK_INTERVAL_MS : 0;
  link.receivedBytes = receivedBytes;
  if (link.idle_ms === 0) return;
  if (link.idle_ms >= link.idle_ms_max * (connection.isSlow ? SLOW_LINK_FACTOR : 1)) link.onTimeout(link.idle_ms);
  else connection.send({ kind: 'ping', correlation: 0 });
}
