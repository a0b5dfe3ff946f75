/**
 * Consumes and settles the messages of a queue without a `Delivery` object, as a CLI must: one process prints a
 * receipt, and another one settles it. Each method also returns the response's metadata.
 */
import { encode } from '../../encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import type { AddressedJob } from '../../schema/services/jobs.js';
import { PRIORITY } from '../../schema/services/queue-model.js';
import type { AckResults } from '../queues/ack-batcher.js';
import {
  encodeJobOptions,
  hasOnlyOptions,
  optionOf,
  type SingleJobOptions,
  toProduceResult,
} from '../queues/job-options.js';
import type { CallOptions, Cluster, LongRunningOptions, ProduceResult, Receipt } from '../types.js';

interface DeliveryNumber {
  readonly id: number;
  readonly delivery: number;
}

export interface FollowUpJob {
  readonly queue: string;
  readonly body: unknown;
  readonly options: SingleJobOptions;
}

export type Responded<T> = T & { readonly receipt: Receipt };

export class ReceiptCommands {
  readonly #cluster: Pick<Cluster, 'command'>;
  readonly #options: CallOptions & LongRunningOptions & { readonly queue?: string };

  /** Without `options.queue`, the commands use the default queue. */
  constructor(
    cluster: Pick<Cluster, 'command'>,
    options: CallOptions & LongRunningOptions & { readonly queue?: string },
  ) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** Removes the first message. `body` is encoded, and undefined if no message arrived in time. */
  async dequeue(wait_ms: number) {
    const { receipt, value } = await this.#run('queue.dequeue', [wait_ms]);
    return { receipt, body: value?.[1] };
  }

  /** Removes up to `n` messages, which need no ack. The receipt's value lists them. */
  async takeAll(n: number, wait_ms: number, visibility_ms: number): Promise<Receipt> {
    return (await this.#run('queue.consume', [n, wait_ms, visibility_ms, true])).receipt;
  }

  /** If `followUp` needs no newer option, this uses a command that release 0.2.0 also supports, which returns no job. */
  async ack(
    deliveries: readonly DeliveryNumber[],
    followUp: FollowUpJob | undefined,
  ): Promise<Responded<{ statuses: AckResults; produced?: ProduceResult | undefined }>> {
    const keys = deliveries.map(({ id, delivery }) => [id, delivery] as const);
    const jobs: AddressedJob[] = followUp
      ? [[followUp.queue, encode(followUp.body), encodeJobOptions(followUp.options)]]
      : [];
    if (jobs.every(([, , entries]) => hasOnlyOptions(entries, ['delay_ms', 'priority']))) {
      const messages = jobs.map(
        ([queue, body, entries]) =>
          [queue, body, optionOf(entries, 'delay_ms') ?? 0, optionOf(entries, 'priority') ?? PRIORITY.normal] as const,
      );
      const { receipt, value } = await this.#run('queue.ack', [keys, messages]);
      return { receipt, statuses: value };
    }
    const { receipt, value } = await this.#run('queue.commit', [keys.map((key) => [...key, null] as const), jobs]);
    const [statuses, [added]] = value;
    // The second field is used only to describe a stale receipt, for which `queue.commit` fails as a whole.
    return { receipt, statuses: statuses.map((status) => [status, 0]), produced: added && toProduceResult(added) };
  }

  async nack({ id, delivery }: DeliveryNumber, delay_ms: number | null, release: boolean) {
    const { receipt, value } = await this.#run('queue.nack', [id, delivery, delay_ms, release]);
    const [state, again_ms] = value;
    return { receipt, state, until_ms: state === 'dead' ? null : again_ms };
  }

  async extend({ id, delivery }: DeliveryNumber, visibility_ms: number) {
    const { receipt, value } = await this.#run('queue.extend', [id, delivery, visibility_ms]);
    return { receipt, state: 'taken', until_ms: value };
  }

  async reject({ id, delivery }: DeliveryNumber, reason: string) {
    const { receipt, value } = await this.#run('queue.reject', [id, delivery, reason]);
    return { receipt, state: value, until_ms: null };
  }

  async throttle({ id, delivery }: DeliveryNumber, pause_ms: number, isGroupOnly: boolean) {
    const { receipt, value } = await this.#run('queue.throttle', [id, delivery, pause_ms, isGroupOnly]);
    const [state, until_ms] = value;
    return { receipt, state, until_ms };
  }

  async #run<N extends OperationName>(name: N, argument: ArgumentOf<N>) {
    const receipt = await this.#cluster.command(name, argument, this.#options);
    return { receipt, value: receipt.value as ResultOf<N> };
  }
}
