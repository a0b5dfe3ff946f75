/**
 * Fetches jobs for the HTTP workers of one secret. Long polls with equal requests share a few waits in the cluster, so
 * an idle queue causes no more log entries with many workers than with a few. The jobs are unconfirmed: the caller
 * confirms or returns them.
 */

import type { Client } from '../../protocol/client/cluster.js';
import type { DeliveryFields } from '../../protocol/client/queues/workers/delivery.js';
import type { DeliveryKey } from '../../protocol/client/queues/workers/in-flight-messages.js';
import { cancelledError, onAbort } from '../../protocol/client/session/abort.js';
import { ACK_POLICY } from '../../protocol/client/session/calls/call.js';
import type { OperationOptions } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ArgumentOf } from '../../protocol/schema/operations.js';
import { CONFIRMATION_MS_MAX } from '../../protocol/schema/services/queues/queue-delivery.js';
import { JOB_DELIVERY } from '../../protocol/schema/services/queues/queue-fields.js';
import { getOrInsert } from '../../protocol/util/maps.js';

/** The waits that equal long polls share. Each wait can serve one poll per commit. */
const SHARED_WAITS_MAX = 8;
/** A day, because each wait that ends without a job costs log entries. */
const SHARED_WAIT_MS = 86_400_000;
/** Lets the cluster end a shared wait before the client does. Each poll has its own timeout. */
const SHARED_TIMEOUT_MS = 2 * SHARED_WAIT_MS;
/** A poll that arrives within this time after an empty one is taken to be the same worker's next poll. */
const REPEAT_MS = 500;

export type Jobs = readonly DeliveryFields[];

export function receiptOf(job: DeliveryFields): DeliveryKey {
  const { id, delivery } = JOB_DELIVERY.toFields(job);
  return [id, delivery];
}

interface Poll {
  readonly onError: OperationOptions['onError'];
  readonly isRepeat: boolean;
  end(outcome: Jobs | Error): void;
}

/**
 * The time between an empty poll and the next one. A wait that no poll needs can take a job and must then return it, so
 * a wait is kept only for a worker that has already repeated a poll.
 */
interface Gap {
  readonly keepsWait: boolean;
  readonly timer: NodeJS.Timeout;
}

export class JobWaits {
  readonly #cluster: Client;
  readonly #pollsByRequest = new Map<string, SharedPolls>();

  constructor(cluster: Client) {
    this.#cluster = cluster;
  }

  /** Resolves with up to `n` jobs, or with none after `wait_ms`. `timeout_ms` includes the wait. */
  async take(queue: string, n: number, wait_ms: number, options: OperationOptions) {
    const { fence } = options;
    if (wait_ms === 0) {
      // A fenced read is a log entry too.
      const isWorthwhile =
        fence !== undefined || (await this.#cluster.read('queue.deliverable', [], { ...options, queue })).value;
      return isWorthwhile ? await this.#fetch(n, 0, { ...options, queue }) : [];
    }
    const key = JSON.stringify([queue, n, fence]);
    const shared = { queue, timeout_ms: SHARED_TIMEOUT_MS, ...(fence !== undefined && { fence }) };
    const host: PollHost = {
      fetch: (waitOptions, onPending) => this.#fetch(n, SHARED_WAIT_MS, { ...shared, ...waitOptions }, onPending),
      giveBack: (jobs) => this.giveBack(queue, jobs),
      onIdle: (polls) => this.#pollsByRequest.get(key) === polls && this.#pollsByRequest.delete(key),
    };
    return await getOrInsert(this.#pollsByRequest, key, () => new SharedPolls(host)).add(wait_ms, options);
  }

  /** Requeues jobs that no worker has received, without a failure. If this fails, their timeout requeues them. */
  giveBack(queue: string, jobs: Jobs): void {
    const receipts = jobs.map(receiptOf);
    this.#cluster.request('queue.return', [receipts], { queue }, ACK_POLICY).catch(() => {});
  }

  #fetch(n: number, wait_ms: number, options: OperationOptions, onPending?: () => void): Promise<Jobs> {
    // A shorter time would expire during a slow commit. If the gateway dies, the end of its session requeues the jobs.
    const argument: ArgumentOf<'queue.work'> = [[], n, wait_ms, CONFIRMATION_MS_MAX, true, true];
    return this.#cluster.request('queue.work', argument, options, { confirmsEagerly: true, onPending });
  }
}

interface PollHost {
  fetch(options: Pick<OperationOptions, 'signal' | 'onError'>, onPending: () => void): Promise<Jobs>;
  giveBack(jobs: Jobs): void;
  onIdle(polls: SharedPolls): void;
}

/** Long polls with equal requests, which are served in order of arrival. A wait starts only for a poll. */
class SharedPolls {
  readonly #host: PollHost;
  readonly #polls = new Set<Poll>();
  /** The polls whose `wait_ms` has passed. They end once the cluster has reported that it has no job for them. */
  readonly #duePolls = new Set<Poll>();
  readonly #gaps = new Set<Gap>();
  readonly #waits = new Set<AbortController>();
  readonly #unansweredWaits = new Set<AbortController>();
  #keptWaitCount = 0;

  constructor(host: PollHost) {
    this.#host = host;
  }

  add(wait_ms: number, { timeout_ms = SHARED_TIMEOUT_MS, signal, onError }: OperationOptions): Promise<Jobs> {
    return new Promise((resolve, reject) => {
      const [gap] = this.#gaps;
      if (gap !== undefined) this.#closeGap(gap);
      const poll: Poll = {
        onError,
        isRepeat: gap !== undefined,
        end: (outcome) => {
          this.#polls.delete(poll);
          this.#duePolls.delete(poll);
          for (const timer of timers) clearTimeout(timer);
          unlisten();
          if (outcome instanceof Error) reject(outcome);
          else resolve(outcome);
        },
      };
      const fail = (error: Error) => {
        poll.end(error);
        this.#update();
      };
      const cancel = () => fail(cancelledError('the wait for jobs was cancelled'));
      const message = `the cluster did not respond to the request for jobs within ${timeout_ms} ms: if it is slow, raise \`timeout_ms\``;
      const timers = [
        setTimeout(() => {
          this.#duePolls.add(poll);
          this.#update();
        }, wait_ms),
        setTimeout(() => fail(new ConcordError('TIMEOUT', message, { definite: true })), timeout_ms),
      ];
      const unlisten = onAbort(signal, cancel);
      this.#polls.add(poll);
      if (signal?.aborted) cancel();
      else this.#update();
    });
  }

  #update(): void {
    const isQueueEmpty = this.#waits.size > this.#unansweredWaits.size;
    if (isQueueEmpty)
      for (const poll of this.#duePolls) {
        poll.end([]);
        this.#openGap(poll.isRepeat);
      }
    const count = Math.min(this.#polls.size, SHARED_WAITS_MAX);
    while (this.#waits.size < count) this.#startWait();
    // The oldest wait receives the next job, so cancelling the newest is least likely to undo a delivery.
    for (const wait of [...this.#waits].slice(count + this.#keptWaitCount)) {
      this.#forget(wait);
      wait.abort();
    }
    if (count + this.#gaps.size === 0) this.#host.onIdle(this);
  }

  #openGap(keepsWait: boolean): void {
    const onTimeout = () => {
      this.#closeGap(gap);
      this.#update();
    };
    const gap: Gap = { keepsWait, timer: setTimeout(onTimeout, REPEAT_MS).unref() };
    this.#gaps.add(gap);
    this.#keptWaitCount += Number(keepsWait);
  }

  #closeGap(gap: Gap): void {
    clearTimeout(gap.timer);
    this.#gaps.delete(gap);
    this.#keptWaitCount -= Number(gap.keepsWait);
  }

  #startWait(): void {
    const wait = new AbortController();
    this.#waits.add(wait);
    this.#unansweredWaits.add(wait);
    const onError = (error: ConcordError) => {
      for (const poll of [...this.#polls]) poll.onError?.(error);
    };
    const onPending = () => {
      this.#unansweredWaits.delete(wait);
      // The library is still processing the response, so it must not be called yet.
      queueMicrotask(() => this.#update());
    };
    const onEnd = (outcome: Jobs | Error) => {
      this.#forget(wait);
      const [poll] = this.#polls;
      if (outcome instanceof Error) {
        if (!wait.signal.aborted) poll?.end(outcome);
      } else if (outcome.length > 0) {
        if (poll === undefined) this.#host.giveBack(outcome);
        else poll.end(outcome);
      }
      this.#update();
    };
    this.#host.fetch({ signal: wait.signal, onError }, onPending).then(onEnd, onEnd);
  }

  #forget(wait: AbortController): void {
    this.#waits.delete(wait);
    this.#unansweredWaits.delete(wait);
  }
}
