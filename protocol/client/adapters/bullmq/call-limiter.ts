/** Makes a burst of calls wait its turn, because the client and the nodes reject too many concurrent requests. */
import { ConcordError } from '../../../errors.js';
import { tryAsync } from '../../session/arguments.js';
import { hasCode } from './failures.js';

const RUNNING_CALLS_MAX = 512;

interface WaitingCall {
  readonly tag: string;
  start(): void;
  reject(error: unknown): void;
}

export class CallLimiter {
  #runningCount = 0;
  /** The waiting calls are in two stacks, because `shift()` copies a long array. */
  #oldest: WaitingCall[] = [];
  #newest: WaitingCall[] = [];

  /** Calls start in their order. An outage also fails the waiting calls with the same `tag`, which share a shard. */
  run<T>(tag: string, call: () => Promise<T>): Promise<T> {
    if (this.#runningCount < RUNNING_CALLS_MAX) return this.#start(tag, call);
    return new Promise((resolve, reject) =>
      this.#newest.push({ tag, start: () => resolve(this.#start(tag, call)), reject }),
    );
  }

  async #start<T>(tag: string, call: () => Promise<T>): Promise<T> {
    this.#runningCount++;
    try {
      return await tryAsync(call);
    } catch (error) {
      if (hasCode(error, 'UNREACHABLE', 'NO_LEADER')) this.#rejectWaiting(tag, error);
      throw error;
    } finally {
      this.#runningCount--;
      this.#shift()?.start();
    }
  }

  /** Each of these calls would otherwise wait for a timeout of its own. */
  #rejectWaiting(tag: string, { code, message }: ConcordError): void {
    const waiting = this.#oldest.splice(0).reverse().concat(this.#newest);
    this.#newest = waiting.filter((call) => call.tag !== tag);
    for (const call of waiting) if (call.tag === tag) call.reject(new ConcordError(code, message, { definite: true }));
  }

  #shift(): WaitingCall | undefined {
    if (this.#oldest.length === 0 && this.#newest.length > 0) this.#oldest = this.#newest.splice(0).reverse();
    return this.#oldest.pop();
  }
}
