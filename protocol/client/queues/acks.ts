/** Acknowledgements of one queue. While one command is under way further ones gather, and go together in the next. */
import { ConcordError } from '../../errors.js';
import type { FieldValue } from '../../fields.js';
import type { Destination } from '../../groups.js';
import { ACKED, QUEUES } from '../../services/queues.js';
import { SAYING } from '../session/call.js';
import { valueIn } from '../session/receipts.js';
import type { CallOptions } from '../session/types.js';
import type { InHand, Key } from './in-hand.js';

/** The answer to each acknowledgement. */
export type AckAnswers = FieldValue<(typeof QUEUES.operations)['queue.ack']['result']>;

interface Waiting {
  readonly key: Key;
  resolve(answer: { readonly late: boolean }): void;
  reject(error: unknown): void;
}

const ACKS_MAX = QUEUES.limits.messages_per_command_max.value;

export class Acks {
  readonly #inHand: InHand;
  readonly #place: Destination;
  /** How long callers wait for the answer; undefined: as for any call. The command is sent until it is answered. */
  readonly #options: CallOptions | undefined;
  #waiting: Waiting[] = [];
  /** Commands without an answer. */
  #underWay = 0;
  readonly #isOrdered: boolean;
  #cancelReservation: (() => void) | undefined;

  /**
   * `isOrdered`: later commands to the queue must not overtake an acknowledgement. That applies to those that the program
   * calls, but not to those of a worker, which would lose its batching to its own requests for messages.
   */
  constructor(inHand: InHand, place: Destination, isOrdered: boolean, options?: CallOptions) {
    this.#isOrdered = isOrdered;
    this.#inHand = inHand;
    this.#place = place;
    this.#options = options;
  }

  /** Exactly one of the two functions is called, with the answer or an error. */
  add(key: Key, resolve: Waiting['resolve'], reject: Waiting['reject']): void {
    this.#waiting.push({ key, resolve, reject });
    if (this.#waiting.length > 1) return;
    this.#inHand.unsaid.add(this);
    if (this.#isOrdered) {
      const { group, name } = this.#place;
      this.#cancelReservation = this.#inHand.connection.lane(group).beforeNext(name, () => this.flush());
    }
    // In a microtask, so that all that are acknowledged in the same step go together.
    if (this.#underWay === 0) void Promise.resolve().then(() => this.flush());
  }

  /** Sends the acknowledgements that wait: later commands come after them. */
  flush(): void {
    this.#inHand.unsaid.delete(this);
    this.#cancelReservation?.();
    this.#cancelReservation = undefined;
    while (this.#waiting.length > 0) void this.#send(this.#waiting.splice(0, ACKS_MAX));
  }

  async #send(some: readonly Waiting[]): Promise<void> {
    const { connection } = this.#inHand;
    this.#underWay++;
    try {
      const keys = some.map(({ key }) => key);
      const answers = await connection.runAt(
        this.#place,
        'queue.ack',
        [keys, []],
        this.#options,
        valueIn<AckAnswers>,
        SAYING,
      );
      for (const [i, { key, resolve, reject }] of some.entries()) {
        const refused = refusalOf(this.#place.name, key, answers[i]);
        if (refused === undefined) resolve({ late: isLate(answers[i]) });
        else reject(refused);
      }
    } catch (error) {
      for (const { reject } of some) reject(error);
    }
    this.#underWay--;
    if (this.#underWay === 0) this.flush();
  }
}

/** The error that an answer stands for, or undefined. */
export function refusalOf(
  queue: string,
  [id, delivery]: Key,
  answer: AckAnswers[number] | undefined,
): ConcordError | undefined {
  const [how, present] = answer ?? [ACKED.unknown, 0];
  if (how === ACKED.stale)
    return new ConcordError(
      'STALE_RECEIPT',
      `stale receipt: message ${id} in queue ${queue} was redelivered (current delivery: ${present})`,
      {
        details: { queue, id, delivery, present },
      },
    );
  if (how === ACKED.unknown)
    return new ConcordError(
      'NOT_FOUND',
      `unknown receipt: queue ${queue} has no record of delivery ${delivery} of message ${id}`,
      {
        details: { queue, id, delivery },
      },
    );
  return undefined;
}

export function isLate([how]: AckAnswers[number] = [ACKED.unknown, 0]): boolean {
  return how === ACKED.late;
}
