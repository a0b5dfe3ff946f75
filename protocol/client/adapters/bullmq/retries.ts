/**
 * Retries the calls that BullMQ makes by itself. After a connection error, BullMQ would sleep for up to 15 s, which also
 * delays `close()`. After any other error, it would retry immediately.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Backoff } from '../../../platform/backoff.js';
import { systemRandom } from '../../../platform/real-env.js';
import { onAbort } from '../../session/abort.js';
import type { Connection } from './connection.js';
import { isUnavailable } from './failures.js';

const BACKOFF_MS = { first: 100, max: 5000 };

export class Retries {
  readonly #connection: Connection;
  #interruption = new AbortController();
  readonly #backoff = new Backoff(BACKOFF_MS.first, BACKOFF_MS.max, systemRandom);
  /** The delay before the next attempt. 0 if the last attempt succeeded. */
  #delay_ms = 0;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Retries during an outage, and backs off after a refusal. Resolves with undefined as soon as it is interrupted. */
  run<T>(call: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    const { signal } = this.#interruption;
    return new Promise((resolve, reject) => {
      // A response that has already arrived must win, because it can have a job.
      const forget = onAbort(signal, () => process.nextTick(resolve));
      this.#repeat(call, signal).then(resolve, reject).then(forget, forget);
    });
  }

  interrupt(): void {
    this.#interruption.abort();
    this.#interruption = new AbortController();
  }

  async #repeat<T>(call: (signal: AbortSignal) => Promise<T>, signal: AbortSignal): Promise<T | undefined> {
    for (;;)
      try {
        if (this.#delay_ms > 0) await sleep(this.#delay_ms, 0, { signal });
        const result = await call(signal);
        this.#delay_ms = 0;
        this.#backoff.reset();
        return result;
      } catch (failure) {
        const error = signal.aborted || (await this.#connection.explain(failure));
        if (signal.aborted) return undefined;
        this.#delay_ms = this.#backoff.nextDelayMs();
        if (!isUnavailable(error)) throw error;
        this.#connection.report(error);
        if (error.code === 'CLOSED') throw error;
      }
  }
}
