/**
 * Sends the `enqueue` calls of one tick as one command. Each call keeps its own result. Compared with the general
 * batching of a lane (`CommandBatcher`), the client and three nodes together need 14 % less CPU time with 64 calls in
 * flight, and 50 % less with 1,024.
 */
import { ConcordError } from '../../errors.js';
import type { RequestDestination } from '../../schema/routing.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';
import { createRejecter } from '../session/calls/async-stack.js';
import { copyError } from '../session/calls/call-errors.js';
import { responseNumber } from '../session/calls/results.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';

/** Limits of one batch of messages. Larger messages gain nothing from batching. */
const BATCH_MESSAGES_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
const BATCH_BYTES_MAX = 64 << 10;

interface PendingEnqueue {
  readonly body: Buffer;
  resolve(id: number): void;
}

interface EnqueueBatch {
  readonly target: RequestDestination;
  readonly pending: PendingEnqueue[];
  bytes: number;
}

export class EnqueueBatcher {
  readonly #connection: ClusterConnection;
  readonly #unsentBatchByQueue = new Map<string, EnqueueBatch>();

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
  }

  /** Enqueues a message and resolves with its ID. A call with options is left to the lane. @throws ConcordError */
  add(target: RequestDestination, body: Buffer, options: CallOptions | undefined): Promise<number> {
    if (options !== undefined || body.length > BATCH_BYTES_MAX) return this.#sendSingle(target, body, options);
    this.#connection.checkCall(undefined);
    const batch = this.#batchFor(target, body.length);
    batch.bytes += body.length;
    return new Promise((resolve) => batch.pending.push({ body, resolve }));
  }

  #sendSingle(target: RequestDestination, body: Buffer, options: CallOptions | undefined): Promise<number> {
    return this.#connection.request(target, 'queue.enqueue', [body], options, { toResult: responseNumber });
  }

  #batchFor(target: RequestDestination, bytes: number): EnqueueBatch {
    const current = this.#unsentBatchByQueue.get(target.name);
    if (
      current !== undefined &&
      current.pending.length < BATCH_MESSAGES_MAX &&
      current.bytes + bytes <= BATCH_BYTES_MAX
    )
      return current;
    const batch: EnqueueBatch = { target, pending: [], bytes: 0 };
    this.#connection.lane(target.group).startBatch(target.name, () => this.#send(batch));
    this.#unsentBatchByQueue.set(target.name, batch);
    return batch;
  }

  #send(batch: EnqueueBatch): void {
    const { target, pending } = batch;
    if (this.#unsentBatchByQueue.get(target.name) === batch) this.#unsentBatchByQueue.delete(target.name);
    const [first, second] = pending;
    if (first !== undefined && second === undefined) {
      this.#sendSingle(target, first.body, undefined).then(first.resolve, createRejecter(first.resolve));
      return;
    }
    // The shard accepts or rejects each message separately, so nothing has to be retried.
    const bodies = pending.map(({ body }) => body);
    this.#connection.request(target, 'queue.enqueue_many', [bodies], undefined).then(
      (ids) => {
        for (const [i, { resolve }] of pending.entries()) {
          const id = ids[i] as number;
          if (id > 0) resolve(id);
          else createRejecter(resolve)(queueFullError(target.name));
        }
      },
      (error: ConcordError) => {
        // Create a separate error for each call, so that its stack trace shows the caller.
        for (const { resolve } of pending) createRejecter(resolve)(copyError(error));
      },
    );
  }
}

function queueFullError(queue: string): ConcordError {
  const message = `queue ${queue} or its shard is at its limit of messages or bytes; retry once messages are consumed`;
  return new ConcordError('QUEUE_FULL', message, { details: { queue } });
}
