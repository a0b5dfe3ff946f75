/** Messages that this client was given, and what it tells the cluster about them. */

import { decodeBody } from '../../body-value.js';
import { formatReceipt } from '../../delivery.js';
import { ConcordError } from '../../errors.js';
import { clipText, type FieldValue } from '../../fields.js';
import type { Destination } from '../../groups.js';
import type { ArgumentOf } from '../../operations.js';
import { QUEUE_SERVICE } from '../../services/queues.js';
import { encodeValue } from '../../user-value.js';
import { emitErrorWarning } from '../callbacks.js';
import { checkDuration, checkName, checkOptions, throwInvalid, tryAsync } from '../session/arguments.js';
import { ACK_POLICY, type CommandPolicy } from '../session/call.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { type AckBatcher, type AckResults, isLateAck, toAckError } from './acks.js';
import { checkPriority, checkVisibility } from './arguments.js';
import type { DeliveryKey, InFlightMessages } from './in-hand.js';
import type { RetentionCheck } from './keeping.js';
import { OptionalPromise } from './optional-promise.js';
import { QUEUE_OPTIONS } from './options.js';
import { checkJobValueSize } from './results.js';
import type { AckOptions, FollowUpMessage, Message, NackOptions, NackResult } from './types.js';
import { withFallback } from './upkeep.js';

type QueueOperations = (typeof QUEUE_SERVICE)['operations'];
const REASON_LENGTH_MAX = QUEUE_SERVICE.limits.reason_length_max.value;

/** A message as it arrives: [id, body, delivery, failures]. */
export type WireMessage = FieldValue<QueueOperations['queue.consume']['result']>[number];

/** The queue from which messages are, and the connection to it. */
export interface QueueContext {
  readonly connection: ClusterConnection;
  readonly inFlight: InFlightMessages;
  readonly target: Destination;
  readonly acks: AckBatcher;
  /** Whether the queue keeps results. */
  readonly retention: RetentionCheck;
}

/** A message in hand. */
export class Delivery<Job> implements Message<Job> {
  readonly id: number;
  readonly body: Job;
  readonly deliveries: number;
  readonly failures: number;
  /** done: acknowledged. back: given back or rejected. lost: somebody else has it. undefined while the cluster has not answered. */
  finalState: 'done' | 'back' | 'lost' | undefined;
  /** What became of the message, if it was given back or rejected here. */
  outcome: NackResult | undefined;
  /** The program has decided what becomes of the message. The library tells the cluster, whether anybody waits for the answer or not. */
  isDecided = false;
  /**
   * Settles when the cluster has answered the last decision; undefined when there is none to wait for. A failure that
   * the caller ignored stays here, so that a worker does not acknowledge a job after a failed `nack`.
   */
  settling: Promise<unknown> | undefined;
  readonly #context: QueueContext;
  readonly #key: DeliveryKey;
  #hasWarned = false;

  constructor(context: QueueContext, [id, body, delivery, failures]: WireMessage) {
    this.#context = context;
    this.id = id;
    this.body = decodeBody(body) as Job;
    this.deliveries = delivery;
    this.failures = failures;
    this.#key = [id, delivery];
    context.inFlight.add(this.#key, context.target);
  }

  get target(): Destination {
    return this.#context.target;
  }

  get receipt(): string {
    const { group, name } = this.target;
    return formatReceipt({ group, queue: name, id: this.id, delivery: this.deliveries });
  }

  ack(rawOptions?: AckOptions): Promise<{ readonly late: boolean }> {
    if (rawOptions === undefined) return this.#ackInBatch();
    return this.#settleOrWarn('ack', 'done', () => {
      const { produce, result, ...options } = checkOptions(QUEUE_OPTIONS.ack.check(rawOptions));
      const followUps = (produce ?? []).map(encodeFollowUp);
      if (result !== undefined) {
        if (followUps.length > 0) throwInvalid('ack() accepts either `result` or `produce`, not both');
        return this.#sendResult(checkJobValueSize('result', encodeValue(result)), options);
      }
      // The cluster may refuse what is to be produced. Then the program has to decide again.
      const policy = followUps.length === 0 ? ACK_POLICY : {};
      return this.#run('queue.ack', [[[...this.#key]], followUps], options, policy, (value) =>
        this.#checkAckResult((value as AckResults)[0]),
      );
    });
  }

  nack(rawOptions?: NackOptions): Promise<NackResult> {
    return this.#settleOrWarn('nack', 'back', async () => {
      const { delay_ms, release, error, ...options } = checkOptions(QUEUE_OPTIONS.nack.check(rawOptions));
      const delay = delay_ms === undefined || delay_ms === null ? null : checkDuration('delay_ms', delay_ms);
      const decode = (value: unknown) => {
        const [state, again_ms] = value as FieldValue<QueueOperations['queue.nack']['result']>;
        this.outcome = { state, again_ms };
        return this.outcome;
      };
      const nack = () =>
        this.#run('queue.nack', [this.id, this.deliveries, delay, release === true], options, ACK_POLICY, decode);
      if (error === undefined || error === null || release === true) return await nack();
      const argument: ArgumentOf<'queue.fail'> = [this.id, this.deliveries, delay, ...describeError(error)];
      // Release 0.1.0 stores no failure reason.
      return await withFallback(this.#run('queue.fail', argument, options, ACK_POLICY, decode), nack);
    });
  }

  extend(visibility_ms?: number, options?: CallOptions): Promise<number> {
    return this.warnIfIgnored(
      'extend',
      tryAsync(() => this.extendVisibility(visibility_ms, QUEUE_OPTIONS.extend.check(options))),
    );
  }

  reject(reason = '', options?: CallOptions): Promise<void> {
    return this.#settleOrWarn('reject', 'back', () => {
      const argument: ArgumentOf<'queue.reject'> = [
        this.id,
        this.deliveries,
        clipText(String(reason), REASON_LENGTH_MAX),
      ];
      return this.#run('queue.reject', argument, QUEUE_OPTIONS.reject.check(options), ACK_POLICY, () => {
        this.outcome = { state: 'dead', again_ms: 0 };
      });
    });
  }

  protected extendVisibility(visibility_ms: number | undefined, options: CallOptions | undefined): Promise<number> {
    return this.#runTracked(() =>
      this.#run('queue.extend', [this.id, this.deliveries, checkVisibility(visibility_ms)], options, {}, Number),
    );
  }

  /** Acknowledges the message with an encoded result. */
  protected ackWithResult(result: Buffer, options: CallOptions): Promise<unknown> {
    return this.#settle('done', () => this.#sendResult(result, options));
  }

  /** Called just before an acknowledgement, nack or rejection is submitted. */
  protected beforeDecision(): void {}

  /** The promise that `method` returns. If the caller ignores a failure, the process warns once per message. */
  protected warnIfIgnored<T>(method: string, call: Promise<T>, onIgnored?: () => void): Promise<T> {
    return OptionalPromise.of(call, (error) => {
      onIgnored?.();
      if (this.#hasWarned || (error instanceof ConcordError && error.code === 'CLOSED')) return;
      this.#hasWarned = true;
      emitErrorWarning(
        `queue ${this.target.name}: ${method}() of message ${this.id} failed and was not awaited`,
        error,
      );
    });
  }

  /** Acknowledges the message together with others. Exactly one of the two functions is called. */
  protected acknowledge(
    acks: AckBatcher,
    done: (result: { readonly late: boolean }) => void,
    failed: (error: unknown) => void,
  ): void {
    this.beforeDecision();
    this.#markDecided();
    acks.add(
      this.#key,
      (result) => {
        this.#markEnded('done');
        done(result);
      },
      (error) => {
        this.#onError(error);
        failed(error);
      },
    );
  }

  /** @throws ConcordError STALE_RECEIPT, NOT_FOUND */
  #checkAckResult(result: AckResults[number] | undefined): { readonly late: boolean } {
    const failure = toAckError(this.target.name, this.#key, result);
    if (failure !== undefined) throw failure;
    return { late: isLateAck(result) };
  }

  /** The hot path, so it avoids the cost of `optional`. An ignored failure only means that the message is redelivered. */
  #ackInBatch(): Promise<{ readonly late: boolean }> {
    const send = () =>
      new Promise<{ readonly late: boolean }>((resolve, reject) =>
        this.acknowledge(this.#context.acks, resolve, (error) => {
          settling.catch(() => {});
          reject(error);
        }),
      );
    const settling = this.#settle('done', send);
    this.settling = settling;
    return settling;
  }

  #sendResult(result: Buffer, options: CallOptions): Promise<{ readonly late: boolean }> {
    const argument: ArgumentOf<'queue.finish'> = [...this.#key, result];
    return this.#run('queue.finish', argument, options, ACK_POLICY, (value) =>
      this.#checkAckResult(value as AckResults[number]),
    );
  }

  #settleOrWarn<T>(method: string, state: 'done' | 'back', run: () => Promise<T>): Promise<T> {
    const settling = this.#settle(state, run);
    this.settling = settling;
    return this.warnIfIgnored(method, settling, () => {
      if (this.finalState === undefined && !this.isDecided) this.settling ??= settling;
    });
  }

  async #settle<T>(state: 'done' | 'back', run: () => Promise<T>): Promise<T> {
    try {
      const result = await this.#runTracked(run);
      this.#markEnded(state);
      return result;
    } finally {
      this.settling = undefined;
    }
  }

  async #runTracked<T>(run: () => Promise<T>): Promise<T> {
    try {
      return await tryAsync(run);
    } catch (error) {
      this.#onError(error);
      throw error;
    }
  }

  /** Looks what an error means for the message: somebody else has it, or the decision was refused and another one is needed. */
  #onError(error: unknown): void {
    if (!(error instanceof ConcordError) || !error.definite) return;
    if (error.code === 'STALE_RECEIPT' || error.code === 'NOT_FOUND') this.#markEnded('lost');
    else if (this.isDecided) {
      this.isDecided = false;
      this.#context.inFlight.add(this.#key, this.target);
    }
  }

  #markEnded(state: 'done' | 'back' | 'lost'): void {
    this.finalState ??= state;
    this.#context.inFlight.delete(this.#key);
  }

  #run<T, N extends 'queue.ack' | 'queue.finish' | 'queue.nack' | 'queue.fail' | 'queue.extend' | 'queue.reject'>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    policy: CommandPolicy,
    decode: (value: unknown) => T,
  ): Promise<T> {
    const { connection, target } = this.#context;
    if (name !== 'queue.extend') this.beforeDecision();
    const response = connection.runAt(
      target,
      name,
      argument,
      options,
      ({ value }: CallResponse) => decode(value),
      policy,
    );
    if (policy.spansSessions) this.#markDecided();
    return response;
  }

  #markDecided(): void {
    this.isDecided = true;
    this.#context.inFlight.delete(this.#key);
  }
}

function encodeFollowUp(followUp: FollowUpMessage): [string, Buffer, number, number] {
  const { queue, body, delay_ms, priority } = QUEUE_OPTIONS.followUp.check(followUp);
  return [
    checkName('the queue name', queue),
    encodeValue(body),
    checkDuration('delay_ms', delay_ms),
    checkPriority(priority),
  ];
}

/** The message and the stack trace of any thrown value, truncated to their limits. */
export function describeError(error: unknown): [reason: string, stack: string] {
  // An application can throw an object whose properties are not strings, or whose getters throw.
  try {
    const { message, stack } = Object(error) as { readonly message?: unknown; readonly stack?: unknown };
    return [
      clipText(typeof message === 'string' && message !== '' ? message : String(error), REASON_LENGTH_MAX),
      clipText(typeof stack === 'string' ? stack : '', QUEUE_SERVICE.limits.stack_length_max.value),
    ];
  } catch {
    return ['the thrown value cannot be converted to a string', ''];
  }
}
