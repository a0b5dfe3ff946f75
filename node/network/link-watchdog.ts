/**
 * Closes links to members that have gone silent. TCP alone keeps such a connection for a quarter of an hour, and after a
 * long partition it retransmits only about once a minute.
 */
import type { Connection } from '../../protocol/connection.js';
import { startDeadline } from '../../protocol/deadline.js';
import type { Scheduler, Timer } from '../../protocol/env.js';

/** Interval between checks, ms. Silence is counted in checks, so that a stall of this process counts only once. */
const CHECK_MS = 500;
/** Factor for the silence that is allowed while a connection is slow. */
const SLOW_FACTOR = 4;

interface Watched {
  readonly silence_ms_max: number;
  readonly onSilent: (silence_ms: number) => void;
  /** Bytes received by the last check: a part of a large frame counts too. */
  received: number;
  silence_ms: number;
}

export class LinkWatchdog {
  readonly #scheduler: Scheduler;
  readonly #watched = new Map<Connection, Watched>();
  #timer: Timer | null = null;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Watches a connection for as long as it is open. Only a quiet connection is pinged. */
  watch(connection: Connection, silence_ms_max: number, onSilent: (silence_ms: number) => void): void {
    this.#watched.set(connection, { silence_ms_max, onSilent, received: -1, silence_ms: 0 });
    this.#schedule();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#watched.clear();
  }

  #schedule(): void {
    if (this.#timer !== null || this.#watched.size === 0) return;
    this.#timer = startDeadline(this.#scheduler, CHECK_MS, () => {
      this.#timer = null;
      for (const [connection, watched] of this.#watched)
        if (connection.isOpen) check(connection, watched);
        else this.#watched.delete(connection);
      this.#schedule();
    });
  }
}

function check(connection: Connection, watched: Watched): void {
  const { receivedBytes } = connection;
  watched.silence_ms = receivedBytes === watched.received ? watched.silence_ms + CHECK_MS : 0;
  watched.received = receivedBytes;
  if (watched.silence_ms === 0) return;
  if (watched.silence_ms >= watched.silence_ms_max * (connection.isSlow ? SLOW_FACTOR : 1))
    watched.onSilent(watched.silence_ms);
  else connection.send({ kind: 'ping', correlation: 0 });
}
