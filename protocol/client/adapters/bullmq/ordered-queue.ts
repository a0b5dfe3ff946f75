/** A queue whose reads can go through the log, so that they need not wait for the changes around them. */
import type { ArgumentOf, OperationName } from '../../../schema/operations.js';
import { fromPairs, toPairs } from '../../../schema/primitives/named-values.js';
import { ORDER_FENCE } from '../../../schema/services/queues/bullmq-format.js';
import type { WaitListeners } from '../../session/calls/call.js';
import { NativeQueue } from './native-queue.js';

export class OrderedQueue extends NativeQueue {
  #isLogging = false;
  /** The jobs whose removal has needed a further command, and has not ended. */
  readonly #largeFlows = new Set<string | number>();
  /** Counts the removals of such jobs that have ended. */
  #largeRemovalCount = 0;
  /** Resolves when the removals so far have ended, with the number of those that have needed a further command. */
  #removals = Promise.resolve(0);

  override get options() {
    return this.#isLogging ? { ...super.options, fence: ORDER_FENCE } : super.options;
  }

  /** Logs the requests that `read` sends before its first `await`. */
  async readInLog<T>(read: () => Promise<T>): Promise<T> {
    const [removals, endedCount] = [this.#removals, this.#largeRemovalCount];
    let reading: Promise<T>;
    this.#isLogging = true;
    try {
      reading = read();
    } finally {
      this.#isLogging = false;
    }
    const result = await reading;
    // The result must not show a part of a flow that an earlier call removes.
    return (await removals) > endedCount ? await read() : result;
  }

  /** A logged read has its own position, so it cannot share a request. */
  override async status(fields: Parameters<NativeQueue['status']>[0] = {}) {
    if (!this.#isLogging) return await super.status(fields);
    return fromPairs(await this.read('bullmq.status', toPairs<ArgumentOf<'bullmq.status'>[number]>(fields)));
  }

  override change(...args: Parameters<NativeQueue['change']>): Promise<number> {
    const [job, action] = args;
    const changing = super.change(...args);
    if (action !== 'remove') return changing;
    const countLarge = () => {
      const count = Number(this.#largeFlows.delete(job));
      this.#largeRemovalCount += count;
      return count;
    };
    this.#removals = Promise.all([this.#removals, changing.then(countLarge, countLarge)]).then(([a, b]) => a + b);
    return changing;
  }

  override command<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options?: NativeQueue['options'],
    listeners?: WaitListeners,
  ) {
    if (name === 'bullmq.change') {
      const [job, action, fields] = argument as ArgumentOf<'bullmq.change'>;
      if (action === 'remove' && fields.some(([field]) => field === 'cursor')) this.#largeFlows.add(job);
    }
    return super.command(name, argument, options, listeners);
  }
}
