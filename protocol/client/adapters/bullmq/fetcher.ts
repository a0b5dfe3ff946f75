/**
 * Sends a worker's settlements and its requests for jobs. BullMQ makes one call per job, and the calls that arrive
 * while a command is in flight share the next `bullmq.work`.
 */

import { encodeValue } from '../../../encoding/user-value.js';
import type { ArgumentOf, ResultOf } from '../../../schema/operations.js';
import { fromPairs, toPairs } from '../../../schema/primitives/named-values.js';
import type { BullMQSettlement, FetchFields } from '../../../schema/services/bullmq.js';
import { hasCode } from './failures.js';
import type { NativeQueue } from './native-queue.js';
import { nextChunk } from './native-queue.js';

export type Delivered = ResultOf<'queue.work'>[number];
/** A job, or the ms until the rate limiter's window ends. */
export type Fetched = Delivered | number;

interface Request {
  readonly settlement: BullMQSettlement | undefined;
  /** The token with which the caller wants the next job. */
  readonly token: string | undefined;
  /** Cancels a request without a settlement. */
  readonly signal: AbortSignal | undefined;
  resolve(fetched: Fetched): void;
  reject(error: unknown): void;
}

/** The tokens that BullMQ's worker generates for itself. They never leave its process, so the cluster need not store them. */
const OWN_TOKEN = /^[0-9a-f-]{36}:\d+$/;

export const isManual = (token: string | undefined) => token !== undefined && !OWN_TOKEN.test(token);

function bytesOf({ settlement, token }: Request): number {
  // A stored token is for one job, and a release must return the time of the limiter's window.
  if (isManual(token) || settlement?.[1] === 'release') return Number.POSITIVE_INFINITY;
  const { result, state = [] } = fromPairs(settlement?.[2] ?? []);
  return state.reduce((sum, [, value]) => sum + 2 * (value?.length ?? 0), result?.length ?? 0);
}

export class Fetcher {
  readonly #queue: NativeQueue;
  readonly #options: () => FetchFields;
  readonly #unsent: Request[] = [];
  #sending: Promise<void> | undefined;
  #isManual = false;

  /** The job that ended a wait. BullMQ asks for it with its next call. */
  readonly #received: Delivered[] = [];

  constructor(queue: NativeQueue, options: () => FetchFields) {
    this.#queue = queue;
    this.#options = options;
  }

  request(settlement: BullMQSettlement | undefined, token: string | undefined, signal?: AbortSignal): Promise<Fetched> {
    this.#isManual ||= isManual(token);
    if (settlement === undefined && this.#received.length > 0 && !isManual(token))
      return Promise.resolve(this.#received.shift() ?? 0);
    return new Promise((resolve, reject) => {
      this.#unsent.push({ settlement, token, signal, resolve, reject });
      this.#sending ??= this.#sendAll();
    });
  }

  /** Resolves when a job may be ready. */
  async wait(wait_ms: number, signal: AbortSignal): Promise<void> {
    if (this.#received.length > 0) return;

    const options = { timeout_ms: this.#queue.options.timeout_ms + wait_ms, signal };
    const jobs = await this.#queue.command(
      'bullmq.work',
      this.#toArgument([], { most: 1, wait_ms, token: this.#isManual ? '' : undefined }),
      options,
    );
    const { worker } = this.#options();
    for (const job of typeof jobs === 'number' ? [] : jobs) {
      this.#received.push(job);
      // A waiting command does not store its worker's name. The job need not wait for this write.
      if (worker)
        this.#queue
          .command('queue.update', [
            ['id', job[0]],
            ['delivery', job[2]],
            ['state', [['processedBy', encodeValue(worker)]]],
          ])
          .catch(() => {});
    }
  }

  /** Requeues a job that BullMQ has not asked for yet. */
  async interrupt(): Promise<void> {
    const done = Promise.all([this.#return(this.#received.splice(0)), this.#sending]);
    if (this.#queue.connection.problem === undefined) await done;
  }

  async #return(jobs: readonly Delivered[]): Promise<void> {
    const receipts = jobs.map(([id, , delivery]): [number, number] => [id, delivery]);
    // If this fails, the jobs return when their locks expire.
    if (receipts.length > 0)
      await this.#queue
        .command('queue.return', [receipts], { timeout_ms: this.#queue.shared.timeout_ms })
        .catch(() => {});
  }

  async #sendAll(): Promise<void> {
    while (this.#unsent.length > 0) {
      // The handlers of one response finish after different numbers of microtasks.
      await new Promise(process.nextTick);
      await this.#send(this.#unsent.splice(0, nextChunk(this.#unsent, 0, bytesOf).length));
    }
    this.#sending = undefined;
  }

  async #send(requests: readonly Request[]): Promise<void> {
    const settlements = requests.flatMap(({ settlement }) => (settlement ? [settlement] : []));
    const tokens = requests.flatMap(({ token, signal }) => (signal?.aborted ? [] : (token ?? [])));
    try {
      const jobs = await this.#queue.command(
        'bullmq.work',
        this.#toArgument(settlements, { most: tokens.length, token: tokens.find(isManual) }),
      );
      let next = 0;
      for (const { token, signal, resolve } of requests)
        resolve(typeof jobs === 'number' ? jobs : (token !== undefined && !signal?.aborted && jobs[next++]) || 0);
      if (typeof jobs !== 'number') await this.#return(jobs.slice(next));
    } catch (error) {
      // One lock or result can fail the whole command, so each job gets a command of its own.
      const isOneJobsFault = requests.length > 1 && hasCode(error, 'WRONG_STATE', 'NO_SPACE', 'INVALID');
      for (const request of requests)
        if (isOneJobsFault) void this.#send([request]);
        else request.reject(error);
    }
  }

  #toArgument(settlements: BullMQSettlement[], fields: FetchFields): ArgumentOf<'bullmq.work'> {
    return [Date.now(), settlements, toPairs<ArgumentOf<'bullmq.work'>[2][number]>({ ...this.#options(), ...fields })];
  }
}
