/** Messages that this client was given, and what it tells the cluster about them. */

import { decodeBody } from '../../body-value.js';
import { formatReceipt } from '../../delivery.js';
import { ConcordError } from '../../errors.js';
import { clipText, type FieldValue } from '../../fields.js';
import type { Destination } from '../../groups.js';
import type { ArgumentOf } from '../../operations.js';
import { QUEUES } from '../../services/queues.js';
import { encodeValue } from '../../user-value.js';
import { emitErrorWarning } from '../callbacks.js';
import { invalid, nameOf, optionsOf, promised, spanOf } from '../session/arguments.js';
import { type Manner, SAYING } from '../session/call.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { type AckAnswers, type Acks, isLate, refusalOf } from './acks.js';
import { priorityOf, visibilityOf } from './arguments.js';
import type { InHand, Key } from './in-hand.js';
import type { Keeping } from './keeping.js';
import { OptionalPromise } from './optional-promise.js';
import { QUEUE_OPTIONS } from './options.js';
import { checkSize } from './results.js';
import type { AckOptions, FollowUpMessage, Message, NackOptions, NackResult } from './types.js';
import { withFallback } from './upkeep.js';

type Operations = (typeof QUEUES)['operations'];
const REASON_MAX = QUEUES.limits.reason_length_max.value;

/** A message as it arrives: [id, body, delivery, failures]. */
export type Given = FieldValue<Operations['queue.consume']['result']>[number];

/** The queue from which messages are, and the connection to it. */
export interface Source {
  readonly connection: ClusterConnection;
  readonly inHand: InHand;
  readonly place: Destination;
  readonly acks: Acks;
  /** Whether the queue keeps results. */
  readonly keeping: Keeping;
}

/** A message in hand. */
export class Taken<Job> implements Message<Job> {
  readonly id: number;
  readonly body: Job;
  readonly deliveries: number;
  readonly failures: number;
  /** done: acknowledged. back: given back or rejected. lost: somebody else has it. undefined while the cluster has not answered. */
  ended: 'done' | 'back' | 'lost' | undefined;
  /** What became of the message, if it was given back or rejected here. */
  outcome: NackResult | undefined;
  /** The program has decided what becomes of the message. The library tells the cluster, whether anybody waits for the answer or not. */
  isDecided = false;
  /**
   * Settles when the cluster has answered the last decision; undefined when there is none to wait for. A failure that
   * the caller ignored stays here, so that a worker does not acknowledge a job after a failed `nack`.
   */
  saying: Promise<unknown> | undefined;
  readonly #source: Source;
  readonly #key: Key;
  #hasWarned = false;

  constructor(source: Source, [id, body, delivery, failures]: Given) {
    this.#source = source;
    this.id = id;
    this.body = decodeBody(body) as Job;
    this.deliveries = delivery;
    this.failures = failures;
    this.#key = [id, delivery];
    source.inHand.add(this.#key, source.place);
  }

  get place(): Destination {
    return this.#source.place;
  }

  get receipt(): string {
    const { group, name } = this.place;
    return formatReceipt({ group, queue: name, id: this.id, delivery: this.deliveries });
  }

  ack(given?: AckOptions): Promise<{ readonly late: boolean }> {
    if (given === undefined) return this.#ackInBatch();
    return this.#ending('ack', 'done', () => {
      const { produce, result, ...options } = optionsOf(QUEUE_OPTIONS.ack.check(given));
      const effects = (produce ?? []).map(effectOf);
      if (result !== undefined) {
        if (effects.length > 0) invalid('ack() accepts either `result` or `produce`, not both');
        return this.#finish(checkSize('result', encodeValue(result)), options);
      }
      // The cluster may refuse what is to be produced. Then the program has to decide again.
      const manner = effects.length === 0 ? SAYING : {};
      return this.#run('queue.ack', [[[...this.#key]], effects], options, manner, (value) =>
        this.#late((value as AckAnswers)[0]),
      );
    });
  }

  nack(given?: NackOptions): Promise<NackResult> {
    return this.#ending('nack', 'back', async () => {
      const { delay_ms, release, error, ...options } = optionsOf(QUEUE_OPTIONS.nack.check(given));
      const delay = delay_ms === undefined || delay_ms === null ? null : spanOf('delay_ms', delay_ms);
      const take = (value: unknown) => {
        const [state, again_ms] = value as FieldValue<Operations['queue.nack']['result']>;
        this.outcome = { state, again_ms };
        return this.outcome;
      };
      const nack = () =>
        this.#run('queue.nack', [this.id, this.deliveries, delay, release === true], options, SAYING, take);
      if (error === undefined || error === null || release === true) return await nack();
      const argument: ArgumentOf<'queue.fail'> = [this.id, this.deliveries, delay, ...describeError(error)];
      // Release 0.1.0 stores no failure reason.
      return await withFallback(this.#run('queue.fail', argument, options, SAYING, take), nack);
    });
  }

  extend(visibility_ms?: number, options?: CallOptions): Promise<number> {
    return this.optional(
      'extend',
      promised(() => this.extendVisibility(visibility_ms, QUEUE_OPTIONS.extend.check(options))),
    );
  }

  reject(reason = '', options?: CallOptions): Promise<void> {
    return this.#ending('reject', 'back', () => {
      const argument: ArgumentOf<'queue.reject'> = [this.id, this.deliveries, clipText(String(reason), REASON_MAX)];
      return this.#run('queue.reject', argument, QUEUE_OPTIONS.reject.check(options), SAYING, () => {
        this.outcome = { state: 'dead', again_ms: 0 };
      });
    });
  }

  protected extendVisibility(visibility_ms: number | undefined, options: CallOptions | undefined): Promise<number> {
    return this.#watched(() =>
      this.#run('queue.extend', [this.id, this.deliveries, visibilityOf(visibility_ms)], options, {}, Number),
    );
  }

  /** Acknowledges the message with an encoded result. */
  protected ackEncoded(result: Buffer, options: CallOptions): Promise<unknown> {
    return this.#say('done', () => this.#finish(result, options));
  }

  /** Called just before an acknowledgement, nack or rejection is submitted. */
  protected beforeDecision(): void {}

  /** The promise that `method` returns. If the caller ignores a failure, the process warns once per message. */
  protected optional<T>(method: string, call: Promise<T>, onIgnored?: () => void): Promise<T> {
    return OptionalPromise.of(call, (error) => {
      onIgnored?.();
      if (this.#hasWarned || (error instanceof ConcordError && error.code === 'CLOSED')) return;
      this.#hasWarned = true;
      emitErrorWarning(`queue ${this.place.name}: ${method}() of message ${this.id} failed and was not awaited`, error);
    });
  }

  /** Acknowledges the message together with others. Exactly one of the two functions is called. */
  protected acknowledge(
    acks: Acks,
    done: (answer: { readonly late: boolean }) => void,
    failed: (error: unknown) => void,
  ): void {
    this.beforeDecision();
    this.#decide();
    acks.add(
      this.#key,
      (answer) => {
        this.#end('done');
        done(answer);
      },
      (error) => {
        this.#look(error);
        failed(error);
      },
    );
  }

  /** @throws ConcordError STALE_RECEIPT, NOT_FOUND */
  #late(answer: AckAnswers[number] | undefined): { readonly late: boolean } {
    const refused = refusalOf(this.place.name, this.#key, answer);
    if (refused !== undefined) throw refused;
    return { late: isLate(answer) };
  }

  /** The hot path, so it avoids the cost of `optional`. An ignored failure only means that the message is redelivered. */
  #ackInBatch(): Promise<{ readonly late: boolean }> {
    const send = () =>
      new Promise<{ readonly late: boolean }>((resolve, reject) =>
        this.acknowledge(this.#source.acks, resolve, (error) => {
          saying.catch(() => {});
          reject(error);
        }),
      );
    const saying = this.#say('done', send);
    this.saying = saying;
    return saying;
  }

  #finish(result: Buffer, options: CallOptions): Promise<{ readonly late: boolean }> {
    const argument: ArgumentOf<'queue.finish'> = [...this.#key, result];
    return this.#run('queue.finish', argument, options, SAYING, (value) => this.#late(value as AckAnswers[number]));
  }

  #ending<T>(method: string, how: 'done' | 'back', run: () => Promise<T>): Promise<T> {
    const saying = this.#say(how, run);
    this.saying = saying;
    return this.optional(method, saying, () => {
      if (this.ended === undefined && !this.isDecided) this.saying ??= saying;
    });
  }

  async #say<T>(how: 'done' | 'back', run: () => Promise<T>): Promise<T> {
    try {
      const result = await this.#watched(run);
      this.#end(how);
      return result;
    } finally {
      this.saying = undefined;
    }
  }

  async #watched<T>(run: () => Promise<T>): Promise<T> {
    try {
      return await promised(run);
    } catch (error) {
      this.#look(error);
      throw error;
    }
  }

  /** Looks what an error means for the message: somebody else has it, or the decision was refused and another one is needed. */
  #look(error: unknown): void {
    if (!(error instanceof ConcordError) || !error.definite) return;
    if (error.code === 'STALE_RECEIPT' || error.code === 'NOT_FOUND') this.#end('lost');
    else if (this.isDecided) {
      this.isDecided = false;
      this.#source.inHand.add(this.#key, this.place);
    }
  }

  #end(how: 'done' | 'back' | 'lost'): void {
    this.ended ??= how;
    this.#source.inHand.delete(this.#key);
  }

  #run<T, N extends 'queue.ack' | 'queue.finish' | 'queue.nack' | 'queue.fail' | 'queue.extend' | 'queue.reject'>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    manner: Manner,
    take: (value: unknown) => T,
  ): Promise<T> {
    const { connection, place } = this.#source;
    if (name !== 'queue.extend') this.beforeDecision();
    const said = connection.runAt(place, name, argument, options, ({ value }: CallResponse) => take(value), manner);
    if (manner.lasting) this.#decide();
    return said;
  }

  #decide(): void {
    this.isDecided = true;
    this.#source.inHand.delete(this.#key);
  }
}

function effectOf(effect: FollowUpMessage): [string, Buffer, number, number] {
  const { queue, body, delay_ms, priority } = QUEUE_OPTIONS.effect.check(effect);
  return [nameOf('the queue name', queue), encodeValue(body), spanOf('delay_ms', delay_ms), priorityOf(priority)];
}

/** The message and the stack trace of any thrown value, truncated to their limits. */
export function describeError(error: unknown): [reason: string, stack: string] {
  // An application can throw an object whose properties are not strings, or whose getters throw.
  try {
    const { message, stack } = Object(error) as { readonly message?: unknown; readonly stack?: unknown };
    return [
      clipText(typeof message === 'string' && message !== '' ? message : String(error), REASON_MAX),
      clipText(typeof stack === 'string' ? stack : '', QUEUES.limits.stack_length_max.value),
    ];
  } catch {
    return ['the thrown value cannot be converted to a string', ''];
  }
}
