/**
 * What a program enqueues in one step, before it waits for anything, goes in one command: that costs client and nodes a fraction of a command for each. Every
 * call has an outcome of its own all the same.
 */
import { ConcordError, isUnknownCommand } from '../../errors.js';
import type { Destination } from '../../groups.js';
import type { ResultOf } from '../../operations.js';
import { PRIORITY, QUEUES } from '../../services/queues.js';
import type { ClusterConnection } from '../session/connection.js';
import { rejecter } from '../session/failing.js';
import { numberIn, valueIn } from '../session/receipts.js';
import type { CallOptions } from '../session/types.js';

/** Most messages, and most bytes of them, in one command. Larger ones gain nothing by it. */
const MESSAGES_MAX = QUEUES.limits.messages_per_command_max.value;
const BYTES_MAX = 64 << 10;
/** A cluster that does not know this yet is asked again after so long, ms: by then its nodes may have been updated. */
const GATHER_AGAIN_MS = 10_000;

interface Waiting {
  readonly body: Buffer;
  resolve(id: number): void;
}

/** The messages for one queue that go together. */
interface Batch {
  readonly place: Destination;
  readonly waiting: Waiting[];
  bytes: number;
}

export class Enqueues {
  readonly #connection: ClusterConnection;
  /** By queue: what is not sent yet. */
  readonly #batches = new Map<string, Batch>();
  /** Until this time, monotonic ms, each message goes by itself. */
  #gathersFrom_ms = 0;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
  }

  /** Puts a message into a queue: its id. A call with options goes by itself. @throws ConcordError */
  add(place: Destination, body: Buffer, options: CallOptions | undefined): Promise<number> {
    const { alarms } = this.#connection;
    if (options !== undefined || body.length > BYTES_MAX || alarms.now() < this.#gathersFrom_ms)
      return this.#alone(place, body, options);
    this.#connection.check(undefined);
    const batch = this.#batchFor(place, body.length);
    batch.bytes += body.length;
    return new Promise((resolve) => batch.waiting.push({ body, resolve }));
  }

  #alone(place: Destination, body: Buffer, options: CallOptions | undefined): Promise<number> {
    return this.#connection.runAt(place, 'queue.enqueue', [body], options, numberIn);
  }

  #batchFor(place: Destination, bytes: number): Batch {
    const known = this.#batches.get(place.name);
    if (known !== undefined && known.waiting.length < MESSAGES_MAX && known.bytes + bytes <= BYTES_MAX) return known;
    const batch: Batch = { place, waiting: [], bytes: 0 };
    this.#connection.lane(place.group).gather(place.name, () => this.#send(batch));
    this.#batches.set(place.name, batch);
    return batch;
  }

  #send(batch: Batch): void {
    const { place, waiting } = batch;
    if (this.#batches.get(place.name) === batch) this.#batches.delete(place.name);
    const [first, second] = waiting;
    if (first !== undefined && second === undefined) {
      this.#alone(place, first.body, undefined).then(first.resolve, rejecter(first.resolve));
      return;
    }
    const began_ms = this.#connection.alarms.now();
    if (this.#connection.links.all.some((link) => link.isUp && link.hasFeature('batches')))
      this.#sendEach(batch, began_ms);
    else this.#sendAllOrNone(batch, began_ms);
  }

  /** The shard accepts or rejects each message separately, so nothing has to be retried. */
  #sendEach(batch: Batch, began_ms: number): void {
    const { place, waiting } = batch;
    const bodies = waiting.map(({ body }) => body);
    this.#connection.runAt(place, 'queue.batch', [bodies], undefined, valueIn<ResultOf<'queue.batch'>>).then(
      (ids) => {
        for (const [i, { resolve }] of waiting.entries()) {
          const id = ids[i] as number;
          if (id > 0) resolve(id);
          else rejecter(resolve)(queueFull(place.name));
        }
      },
      (error) => this.#refused(batch, error, began_ms, false),
    );
  }

  /**
   * For clusters with nodes of release 0.2.0 or earlier. If the whole batch does not fit, its messages are retried one by
   * one, unless a later command to the queue has been issued: the retries would then run out of order.
   */
  #sendAllOrNone(batch: Batch, began_ms: number): void {
    const { place, waiting } = batch;
    const products = waiting.map(({ body }) => [body, 0, PRIORITY.normal, '', 0] as const);
    const sent = this.#connection.runAt(
      place,
      'queue.produce',
      [products, 0],
      undefined,
      valueIn<ResultOf<'queue.produce'>>,
    );
    let isLast = true;
    const cancel = this.#connection.lane(place.group).beforeNext(place.name, () => {
      isLast = false;
    });
    sent.then(
      (produced) => {
        cancel();
        for (const [i, [id]] of produced.entries()) waiting[i]?.resolve(id);
      },
      (error: ConcordError) => {
        cancel();
        this.#refused(batch, error, began_ms, isLast && error.code === 'QUEUE_FULL');
      },
    );
  }

  #refused({ place, waiting }: Batch, error: ConcordError, began_ms: number, retriesEach: boolean): void {
    const { alarms, settings } = this.#connection;
    if (isUnknownCommand(error)) this.#gathersFrom_ms = alarms.now() + GATHER_AGAIN_MS;
    const timeout_ms = Math.max(1, settings.timeout_ms - (alarms.now() - began_ms));
    for (const { body, resolve } of waiting) {
      const reject = rejecter(resolve);
      if (retriesEach || isUnknownCommand(error)) this.#alone(place, body, { timeout_ms }).then(resolve, reject);
      // An error of its own for each: it shows who called.
      else reject(new ConcordError(error.code, error.message, error));
    }
  }
}

function queueFull(queue: string): ConcordError {
  const message = `queue ${queue} or its shard is at its limit of messages or bytes; retry once messages are consumed`;
  return new ConcordError('QUEUE_FULL', message, { details: { queue } });
}
