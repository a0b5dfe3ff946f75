/**
 * Sends a worker's completions and its requests for jobs. BullMQ makes one call per job, and the calls that arrive
 * while a command is in flight share the next `queue.work`.
 */
import { ConcordError } from '../../../errors.js';
import type { ArgumentOf, ResultOf } from '../../../schema/operations.js';
import { ACK_STATUS } from '../../../schema/services/queue-model.js';
import { hasCode } from './failures.js';
import type { NativeQueue } from './native-queue.js';

export type Delivered = ResultOf<'queue.work'>[number];
type Ack = ArgumentOf<'queue.work'>[0][number];

interface Request {
  readonly ack: Ack | undefined;
  readonly wantsJob: boolean;
  resolve(job: Delivered | undefined): void;
  reject(error: unknown): void;
}

const REQUESTS_PER_COMMAND_MAX = 1000;
/** No more results are added to a command once they have this total size, which keeps it below the request limit. */
const RESULT_BYTES_MAX = 256 << 10;

export class Fetcher {
  readonly #queue: NativeQueue;
  readonly #visibility_ms: number;
  readonly #unsent: Request[] = [];
  #isSending = false;
  #wait = new AbortController();
  /** The job that ended a wait. BullMQ asks for it with its next call. */
  readonly #received: Delivered[] = [];

  constructor(queue: NativeQueue, visibility_ms: number) {
    this.#queue = queue;
    this.#visibility_ms = visibility_ms;
  }

  /** Resolves with the next job, if one is wanted and ready. @throws ConcordError STALE_RECEIPT */
  request(ack: Ack | undefined, wantsJob: boolean): Promise<Delivered | undefined> {
    if (ack === undefined && this.#received.length > 0) return Promise.resolve(this.#received.shift());
    return new Promise((resolve, reject) => {
      this.#unsent.push({ ack, wantsJob, resolve, reject });
      if (!this.#isSending) void this.#sendAll();
    });
  }

  /** Returns true if a job has arrived. */
  async wait(wait_ms: number): Promise<boolean> {
    const { signal } = this.#wait;
    const options = { timeout_ms: this.#queue.options.timeout_ms + wait_ms, signal };
    try {
      if (this.#received.length === 0)
        this.#received.push(
          ...(await this.#queue.command('queue.work', [[], 1, wait_ms, this.#visibility_ms, false], options)),
        );
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    return this.#received.length > 0;
  }

  /** Ends the wait, and requeues a job that BullMQ has not asked for yet. */
  async interrupt(): Promise<void> {
    this.#wait.abort();
    this.#wait = new AbortController();
    const receipts = this.#received.splice(0).map(([id, , delivery]): [number, number] => [id, delivery]);
    if (receipts.length > 0) await this.#queue.command('queue.return', [receipts]);
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    while (this.#unsent.length > 0) {
      // The handlers of one response finish after different numbers of microtasks.
      await new Promise(process.nextTick);
      let bytes = 0;
      const count = this.#unsent.findIndex(({ ack }, i) => {
        bytes += ack?.[2]?.length ?? 0;
        return i === REQUESTS_PER_COMMAND_MAX || (i > 0 && bytes > RESULT_BYTES_MAX);
      });
      await this.#send(this.#unsent.splice(0, count < 0 ? this.#unsent.length : count));
    }
    this.#isSending = false;
  }

  async #send(requests: readonly Request[]): Promise<void> {
    const acks = requests.flatMap(({ ack }) => (ack ? [ack] : []));
    const wanted = requests.filter(({ wantsJob }) => wantsJob).length;
    try {
      const jobs = await this.#queue.command('queue.work', [acks, wanted, 0, this.#visibility_ms, false]);
      let next = 0;
      for (const { wantsJob, resolve } of requests) resolve(wantsJob ? jobs[next++] : undefined);
    } catch (error) {
      // One receipt or result can fail the whole command, so each job gets a command of its own.
      const isOneJobsFault = acks.length > 0 && hasCode(error, 'STALE_RECEIPT', 'NO_SPACE');
      for (const request of requests)
        if (isOneJobsFault) this.#sendAlone(request).then(request.resolve, request.reject);
        else request.reject(error);
    }
  }

  /** A completion counts until the job is redelivered, so that finished work is not repeated. */
  async #sendAlone({ ack, wantsJob }: Request): Promise<Delivered | undefined> {
    const [status] = ack === undefined ? [ACK_STATUS.done] : await this.#queue.command('queue.finish', ack);
    if (status !== ACK_STATUS.done && status !== ACK_STATUS.late) throw new ConcordError('STALE_RECEIPT');
    return wantsJob ? await this.request(undefined, true) : undefined;
  }
}
