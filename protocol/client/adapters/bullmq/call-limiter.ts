/** Makes a burst of calls wait its turn, because the client and the nodes reject too many concurrent requests. */
import { ConcordError } from '../../../errors.js';
import { tryAsync } from '../../session/arguments.js';
import { hasCode } from './failures.js';

const RUNNING_CALLS_MAX = 512;

interface WaitingCall {
  start(): void;
  reject(error: unknown): void;
}

export class CallLimiter {
  #runningCount = 0;
  /** The waiting calls are in two stacks, because `shift()` copies a long array. */
  #oldest: WaitingCall[] = [];
  readonly #newest: WaitingCall[] = [];

  /** Calls start in their order. An outage fails the waiting calls too, or each would wait for its own timeout. */
  run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#runningCount < RUNNING_CALLS_MAX) return this.#start(call);
    return new Promise((resolve, reject) => this.#newest.push({ start: () => resolve(this.#start(call)), reject }));
  }

  async #start<T>(call: () => Promise<T>): Promise<T> {
    this.#runningCount++;
    try {
      return await tryAsync(call);
    } catch (error) {
      if (hasCode(error, 'UNREACHABLE', 'NO_LEADER'))
        for (let next = this.#shift(); next; next = this.#shift())
          next.reject(new ConcordError(error.code, error.message, { definite: true }));
      throw error;
    } finally {
      this.#runningCount--;
      this.#shift()?.start();
    }
  }

  #shift(): WaitingCall | undefined {
    if (this.#oldest.length === 0 && this.#newest.length > 0) this.#oldest = this.#newest.splice(0).reverse();
    return this.#oldest.pop();
  }
}
