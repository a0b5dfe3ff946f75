/** Batches the acks of one queue: while one command is in flight, further acks are collected for the next command. */

import type { FieldValue } from '../../../encoding/fields.js';
import { ConcordError } from '../../../errors.js';
import { deliveryCountOf } from '../../../schema/receipt.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { ACK_STATUS } from '../../../schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../schema/services/queues/queues.js';
import { ACK_POLICY } from '../../session/calls/call.js';
import type { CallOptions } from '../../session/types.js';
import type { DeliveryKey, InFlightMessages } from './in-flight-messages.js';

export type AckResults = FieldValue<(typeof QUEUE_SERVICE.operations)['queue.ack']['result']>;

interface PendingAck {
  readonly key: DeliveryKey;
  resolve(result: { readonly late: boolean }): void;
  reject(error: unknown): void;
}

const ACKS_PER_COMMAND_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

export class AckBatcher {
  readonly #inFlight: InFlightMessages;
  readonly #target: RequestDestination;
  /** Sets how long callers wait for an ack (undefined: the default). The ack is retried until it gets a response. */
  readonly #options: CallOptions | undefined;
  #pending: PendingAck[] = [];
  #commandsInFlight = 0;
  readonly #isOrdered: boolean;
  #cancelFlushHook: (() => void) | undefined;

  /** If `isOrdered`, later commands cannot overtake an ack. Workers pass false, or each fetch would flush the batch. */
  constructor(inFlight: InFlightMessages, target: RequestDestination, isOrdered: boolean, options?: CallOptions) {
    this.#isOrdered = isOrdered;
    this.#inFlight = inFlight;
    this.#target = target;
    this.#options = options;
  }

  /** Queues an ack. Exactly one of `resolve` and `reject` is called. */
  add(key: DeliveryKey, resolve: PendingAck['resolve'], reject: PendingAck['reject']): void {
    this.#pending.push({ key, resolve, reject });
    if (this.#pending.length > 1) return;
    this.#inFlight.unflushedAckBatchers.add(this);
    if (this.#isOrdered) {
      const { group, name } = this.#target;
      this.#cancelFlushHook = this.#inFlight.connection.lane(group).beforeNextCommand(name, () => this.flush());
    }
    // Flush in a microtask, so that all acks of the same tick share one command.
    if (this.#commandsInFlight === 0) void Promise.resolve().then(() => this.flush());
  }

  /** Sends the queued acks now, so that they precede any later command. */
  flush(): void {
    this.#inFlight.unflushedAckBatchers.delete(this);
    this.#cancelFlushHook?.();
    this.#cancelFlushHook = undefined;
    while (this.#pending.length > 0) void this.#send(this.#pending.splice(0, ACKS_PER_COMMAND_MAX));
  }

  async #send(batch: readonly PendingAck[]): Promise<void> {
    const { connection } = this.#inFlight;
    this.#commandsInFlight++;
    try {
      const keys = batch.map(({ key }) => key);
      const results = await connection.request(this.#target, 'queue.ack', [keys, []], this.#options, ACK_POLICY);
      for (const [i, { key, resolve, reject }] of batch.entries()) {
        const failure = toAckError(this.#target.name, key, results[i]);
        if (failure === undefined) resolve({ late: isLateAck(results[i]) });
        else reject(failure);
      }
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    this.#commandsInFlight--;
    if (this.#commandsInFlight === 0) this.flush();
  }
}

/** Converts the result of one ack to an error. Returns undefined if the ack succeeded. */
export function toAckError(
  queue: string,
  [id, delivery]: DeliveryKey,
  result: AckResults[number] | undefined,
): ConcordError | undefined {
  const [status, current] = result ?? [ACK_STATUS.unknown, 0];
  const present = deliveryCountOf(current);
  if (status === ACK_STATUS.stale)
    return new ConcordError(
      'STALE_RECEIPT',
      `stale receipt: message ${id} in queue ${queue} was redelivered (current delivery: ${present})`,
      {
        details: { queue, id, delivery, present },
      },
    );
  if (status === ACK_STATUS.unknown)
    return new ConcordError(
      'NOT_FOUND',
      `unknown receipt: queue ${queue} has no record of delivery ${delivery} of message ${id}`,
      {
        details: { queue, id, delivery },
      },
    );
  return undefined;
}

export function isLateAck([status]: AckResults[number] = [ACK_STATUS.unknown, 0]): boolean {
  return status === ACK_STATUS.late;
}
