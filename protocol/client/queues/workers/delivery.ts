/** A message that was delivered to this client, with the commands that ack, nack, extend or reject it. */

import { types } from 'node:util';
import { decodeBody } from '../../../encoding/body-value.js';
import { decode } from '../../../encoding/codec.js';
import type { FieldValue } from '../../../encoding/fields.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError, type ErrorDetails } from '../../../errors.js';
import { CallbackTimer } from '../../../platform/timer-heap.js';
import { parseReference } from '../../../schema/chunked-values.js';
import { type ArgumentOf, OPERATIONS } from '../../../schema/operations.js';
import { fromPairs, toPairs } from '../../../schema/primitives/named-values.js';
import { deliveryCountOf, formatReceipt } from '../../../schema/receipt.js';
import type { RequestDestination } from '../../../schema/routing.js';
import type { JobUpdate, JobUpdateField, SavedStateField } from '../../../schema/services/queues/job-updates.js';
import type { AddressedJob } from '../../../schema/services/queues/jobs.js';
import { QUEUE_DEFAULTS } from '../../../schema/services/queues/queue-settings.js';
import type { QUEUE_SERVICE } from '../../../schema/services/queues/queues.js';
import { checkName, checkOptions, throwInvalid, tryAsync } from '../../session/arguments.js';
import { emitErrorWarning } from '../../session/callbacks.js';
import { ACK_POLICY, type CommandPolicy, RENEWAL_POLICY } from '../../session/calls/call.js';
import type { ClusterConnection } from '../../session/connection.js';
import { createCallEncoder, type Encode } from '../../session/input-limits.js';
import { callOptionNames, withSurplus } from '../../session/option-names.js';
import { OptionalPromise } from '../../session/optional-promise.js';
import type { EndOfCode } from '../../session/session-keeper.js';
import type { CallOptions } from '../../session/types.js';
import type { ChildJob } from '../flows/child-job.js';
import { type EncodedChildren, joinChildren, listChildren } from '../flows/flows.js';
import { decodeHeaders, type JobHeaders } from '../job-headers.js';
import { encodeJob } from '../job-options.js';
import { traceSend } from '../job-spans.js';
import { QUEUE_OPTION_NAMES } from '../options.js';
import { QueueInspector } from '../queue-inspector.js';
import {
  checkLogLine,
  decodeEntries,
  encodeStateChanges,
  type SavedState,
  toSavedState,
} from '../steps/saved-state.js';
import type { ThrottleOptions } from '../throttle-types.js';
import { checkPauseDuration, isGroupScope } from '../throttling.js';
import type { AckOptions, FollowUpMessage, Message, NackOptions, NackResult } from '../types.js';
import { type AckBatcher, isLateAck, toAckError } from './ack-batcher.js';
import type { DeliveryKey, InFlightMessages } from './in-flight-messages.js';
import type { RetentionCheck } from './retention-check.js';
import * as settlements from './settlements.js';

type QueueOperations = (typeof QUEUE_SERVICE)['operations'];
const OPTION_NAMES = {
  log: callOptionNames('message.log'),
  save: callOptionNames('message.save'),
  state: callOptionNames('message.state'),
};
/** Unlike an ack, a release with changes is not idempotent, so it is not resent in the next session. */
const RELEASE_POLICY: CommandPolicy = { mustRun: true };
/** For the extensions that the library sends by itself, also after the client has closed. */
export const OWN_RENEWAL_POLICY: CommandPolicy = { ...RENEWAL_POLICY, runsWhileClosing: true };
/** A transfer first extends its delivery after this time, and learns the visibility timeout from the response. */
const FIRST_RENEWAL_MS = 250;

/** A delivered message in wire format: [id, body, delivery, failures, properties if it has any]. */
export type DeliveryFields = FieldValue<QueueOperations['queue.work']['result']>[number];

/** The queue that delivered a message, with the connection and helpers that are needed to settle the message. */
export interface QueueContext {
  readonly connection: ClusterConnection;
  readonly inFlight: InFlightMessages;
  readonly target: RequestDestination;
  readonly acks: AckBatcher;
  readonly retentionCheck: RetentionCheck;
}

export class Delivery<Job> implements Message<Job> {
  readonly id: number;
  /** Undefined while `needsDownload` is true. */
  body: Job;
  readonly deliveries: number;
  readonly failures: number;
  readonly headers: JobHeaders;
  /** True if the job may be the child of a flow, whose result is stored even if its queue retains no events. */
  readonly needsResult: boolean;
  /** `done`: acked. `back`: nacked or rejected. `lost`: redelivered or removed. Unset until the cluster responds. */
  finalState: 'done' | 'returned' | 'lost' | undefined;
  nackResult: NackResult | undefined;
  /** The error or reason with which the application has nacked or rejected the message, for the handler's span. */
  reportedFailure: unknown;
  /** True once `throttle()` has requeued the message, which is not a failure. */
  isThrottled = false;
  /** True once the application has acked, nacked or rejected. The command is sent even if no caller awaits it. */
  isSettleRequested = false;
  /** The pending ack, nack or reject. An ignored failure stays, so that a worker never acks after a failed nack. */
  pendingSettlement: Promise<unknown> | undefined;
  readonly #context: QueueContext;
  readonly #deliveryKey: DeliveryKey;
  readonly #properties: DeliveryFields[4];
  /** Created lazily, because most handlers use neither state nor steps. */
  #savedState: Promise<SavedState> | undefined;
  #hasWarned = false;
  /** The reference to a chunked body, until that is downloaded. */
  #reference: Buffer | undefined;

  constructor(context: QueueContext, [id, body, delivery, failures, properties]: DeliveryFields) {
    this.#context = context;
    this.id = id;
    this.#reference = parseReference(body) && body;
    this.body = (this.#reference ? undefined : decodeBody(body)) as Job;
    this.deliveries = deliveryCountOf(delivery);
    this.failures = failures;
    this.headers = decodeHeaders(properties);
    this.needsResult = properties?.some(([name]) => name === 'needs_result') ?? false;
    this.#properties = properties;
    this.#deliveryKey = [id, delivery];
    context.inFlight.add(this.#deliveryKey, context.target);
  }

  get target(): RequestDestination {
    return this.#context.target;
  }

  get queue(): string {
    return this.target.name;
  }

  get name(): string | null {
    return this.#property<string>('name') ?? null;
  }

  get key(): string | null {
    return this.#property<string>('key') ?? null;
  }

  get created_at(): Date | null {
    const unix_ms = this.#property<number>('created');
    return unix_ms === undefined ? null : new Date(unix_ms);
  }

  get max_deliver(): number {
    return this.#property<number>('max_deliver') ?? QUEUE_DEFAULTS.max_deliver;
  }

  get deliveryNumber(): number {
    return this.#deliveryKey[1];
  }

  get receipt(): string {
    const { group, name } = this.target;
    return formatReceipt({ group, queue: name, id: this.id, delivery: this.deliveryNumber });
  }

  get needsDownload(): boolean {
    return this.#reference !== undefined;
  }

  get downloadBytes(): number {
    return parseReference(this.#reference)?.size ?? 0;
  }

  /** Downloads a chunked body, or the body that has replaced it. If the job is gone, the message becomes `lost`. */
  async loadBody(options: CallOptions): Promise<void> {
    if (this.#reference === undefined) return;
    const { connection, target } = this.#context;
    const body = await new QueueInspector(connection, target).loadBody(this.id, this.#reference, options);
    this.#reference = undefined;
    if (body) this.body = decodeBody(body) as Job;
    else {
      this.#markEnded('lost');
      this.#sendRelease();
    }
  }

  /** Extends the delivery while `transfer` runs. A `visibility_ms` of 0 is that of the queue. */
  async keepDuring<T>(transfer: Promise<T>, visibility_ms: number, policy: CommandPolicy = RENEWAL_POLICY): Promise<T> {
    const { timers } = this.#context.connection;
    let isRunning = true;
    const timer = new CallbackTimer(() => void renew());
    const renew = async () => {
      const extension = settlements.extend(this.#deliveryKey, { visibility_ms });
      const extended_ms = await this.#send(extension, undefined, policy, Number).catch((error: unknown) => {
        if (!this.isSettleRequested) this.#onError(error);
        return 0;
      });
      if (isRunning && this.finalState === undefined) timers.set(timer, extended_ms / 4 || FIRST_RENEWAL_MS);
    };
    timers.set(timer, FIRST_RENEWAL_MS);
    try {
      return await transfer;
    } finally {
      isRunning = false;
      timers.clear(timer);
    }
  }

  /** Returns the policy of a command that settles `deliveries`. Its upload delays neither fetches nor batched acks. */
  static settlementPolicy(deliveries: readonly Delivery<unknown>[], policy?: CommandPolicy): CommandPolicy {
    const onUploading = (wait: Promise<void>) => {
      for (const delivery of deliveries) void delivery.#keepDuringUpload(wait);
    };
    const scope = deliveries[0]?.uploadScope;
    return { ...policy, order: scope ? { scope } : 'producer', onUploading };
  }

  /** The settlements of a queue's consumed messages keep their order, and so do their follow-up jobs. */
  protected get uploadScope(): object {
    return this.#context;
  }

  /** The visibility timeout during an upload, or 0 for that of the queue. */
  protected get uploadVisibility_ms(): number {
    return 0;
  }

  async #keepDuringUpload(wait: Promise<void>): Promise<void> {
    const { inFlight } = this.#context;
    // A closing client would requeue the message ahead of its settlement.
    inFlight.delete(this.#deliveryKey);
    await this.keepDuring(wait, this.uploadVisibility_ms, OWN_RENEWAL_POLICY);
    if (this.finalState === undefined && !this.isSettleRequested) inFlight.add(this.#deliveryKey, this.target);
  }

  ack(rawOptions?: AckOptions, ...surplus: unknown[]): Promise<{ readonly late: boolean }> {
    if (rawOptions === undefined && surplus.length === 0) return this.#ackInBatch();
    return this.#settleOrWarn('ack', 'done', () => {
      const { produce, result, ...options } = checkOptions(QUEUE_OPTION_NAMES.ack.check(rawOptions, surplus));
      const encode = createCallEncoder();
      const followUps = (produce ?? []).map((followUp) => encodeFollowUp(followUp, encode));
      const encodedResult = result === undefined ? null : encodeValue(result);
      if (followUps.length > 0)
        return traceSend(this.#context.connection, followUps, options, (jobs, callOptions) =>
          this.#sendAck(encodedResult, jobs, callOptions),
        );
      return this.#sendAck(encodedResult, [], options);
    });
  }

  nack(rawOptions?: NackOptions, ...surplus: unknown[]): Promise<NackResult> {
    return this.#settleOrWarn('nack', 'returned', async () => {
      // An error has no enumerable keys, so it cannot be checked as options.
      const nackOptions: NackOptions | undefined = types.isNativeError(rawOptions) ? { error: rawOptions } : rawOptions;
      const checked = checkOptions(QUEUE_OPTION_NAMES.nack.check(nackOptions, surplus));
      const { error, ...options } = checked;
      const settlement = settlements.nack(this.#deliveryKey, checked, error);
      if (checked.release !== true) this.reportedFailure = error ?? 'the job was nacked';
      return await this.#send(settlement, options, ACK_POLICY, (result) => this.#recordNack(result));
    });
  }

  throttle(rawOptions: ThrottleOptions, ...surplus: unknown[]): Promise<NackResult> {
    return this.#settleOrWarn('throttle', 'returned', () => {
      const { pause_ms, scope, ...options } = checkOptions(QUEUE_OPTION_NAMES.throttle.check(rawOptions, surplus));
      const isGroupOnly = isGroupScope(scope);
      const settlement = settlements.throttle(this.#deliveryKey, checkPauseDuration('pause_ms', pause_ms), isGroupOnly);
      const reply = this.#send(settlement, options, ACK_POLICY, (result) => {
        this.isThrottled = true;
        return this.#recordNack(result);
      });
      if (!isGroupOnly) for (const worker of this.#context.inFlight.workers) worker.onThrottle(this.target.name, reply);
      return reply;
    });
  }

  extend(visibility_ms?: number, options?: CallOptions, ...surplus: unknown[]): Promise<number> {
    return this.warnIfIgnored(
      'extend',
      tryAsync(() => this.extendVisibility(visibility_ms, QUEUE_OPTION_NAMES.extend.check(options, surplus))),
    );
  }

  reject(reason: string | Error = '', rawOptions?: CallOptions, ...surplus: unknown[]): Promise<void> {
    return this.#settleOrWarn('reject', 'returned', () => {
      this.reportedFailure = reason || 'the job was rejected';
      const options = QUEUE_OPTION_NAMES.reject.check(rawOptions, surplus);
      const settlement = settlements.reject(this.#deliveryKey, reason, options);
      return this.#send(settlement, options, ACK_POLICY, (result) => void this.#recordNack(result));
    });
  }

  log(line: string, options?: CallOptions, ...surplus: unknown[]): Promise<number> {
    const append = async () => {
      const { log_lines = 0 } = await this.sendUpdate(
        { log: [checkLogLine(line)] },
        OPTION_NAMES.log.check(options, surplus),
      );
      return log_lines;
    };
    return this.warnIfIgnored('log', append());
  }

  save(entries: Readonly<Record<string, unknown>>, rawOptions?: CallOptions, ...surplus: unknown[]): Promise<void> {
    const store = async () => {
      const changes = encodeStateChanges(entries);
      const options = OPTION_NAMES.save.check(rawOptions, surplus);
      await this.sendUpdate({ state: changes }, options);
      // A large state that has not been read yet needs no change, because the read will return these entries.
      if (this.#savedState === undefined && this.#property('state') === null) return;
      const saved = await this.loadState(options).catch(() => undefined);
      for (const [name, value] of changes)
        if (value === null) saved?.state.delete(name);
        else saved?.state.set(name, value);
    };
    return this.warnIfIgnored('save', store());
  }

  async state<State extends object>(options?: CallOptions, ...surplus: unknown[]): Promise<Partial<State>> {
    const { state } = await this.loadState(OPTION_NAMES.state.check(options, surplus));
    // The cast is unchecked, because the application declares the type of the state.
    return decodeEntries(state) as Partial<State>;
  }

  /**
   * Requeues jobs of one queue that no handler has started, so that they can still expire. Resolves when the cluster
   * has responded or the client's timeout has passed, and never rejects.
   */
  static async returnUnstarted(
    { connection, target }: QueueContext,
    jobs: readonly Delivery<unknown>[],
  ): Promise<void> {
    for (const job of jobs) job.#markSettleRequested();
    const receipts = jobs.map((job) => job.#deliveryKey);
    // After a timeout, the client keeps sending the command.
    await connection.request(target, 'queue.return', [receipts], undefined, ACK_POLICY).catch(() => {});
  }

  returnUnstarted(): Promise<void> {
    return Delivery.returnUnstarted(this.#context, [this]);
  }

  children<Result>(options?: CallOptions, ...surplus: unknown[]): Promise<ChildJob<Result>[]> {
    return listChildren(this.#context.connection, this.target, this.id, withSurplus(options, surplus));
  }

  /** Returns the ack for a transaction that `connection` is about to send. @throws ConcordError INVALID */
  toTransactionAck(connection: ClusterConnection, result: Buffer | null) {
    if (connection !== this.#context.connection)
      throwInvalid(`message ${this.id} was delivered to another client, which must run the transaction`);
    this.beforeSettling();
    return [this.target.name, ...this.#deliveryKey, result] as const;
  }

  /** Follows a transaction that acknowledges this message. If it fails, the message must be settled again. */
  settleWithTransaction(committing: Promise<unknown>): void {
    this.pendingSettlement = committing;
    committing.then(
      () => {
        this.pendingSettlement = undefined;
        this.#markEnded('done');
      },
      (error: unknown) => {
        this.pendingSettlement = undefined;
        // The transaction can have failed because of another message's receipt.
        const { queue, id } = error instanceof ConcordError ? error.details : ({} as ErrorDetails);
        if (queue !== this.target.name || id !== this.id) return;
        this.#onError(error);
      },
    );
  }

  extendVisibility(
    visibility_ms: number | undefined,
    options: CallOptions | undefined,
    policy: CommandPolicy = RENEWAL_POLICY,
  ): Promise<number> {
    return this.#runTracked(() =>
      this.#send(settlements.extend(this.#deliveryKey, { visibility_ms }), options, policy, Number),
    );
  }

  /** True if a parent job waits for this job's result. */
  get hasParent(): boolean {
    return this.#property('has_parent') === true;
  }

  protected keepDelivery(): EndOfCode {
    return this.#context.inFlight.keep(this.#deliveryKey);
  }

  protected ackWithResult(result: Buffer, options: CallOptions): Promise<unknown> {
    return this.#settle('done', () => this.#sendAck(result, [], options));
  }

  protected beforeSettling(): void {}

  /** Called before a command that returns or rejects the job. */
  protected beforeReturning(_isRejection: boolean): void {}

  /** Returns the state that was delivered with the job, or reads it if it was too large for that. */
  protected loadState(options: CallOptions | undefined): Promise<SavedState> {
    if (this.#savedState !== undefined) return this.#savedState;
    const { connection, target } = this.#context;
    const delivered = this.#property<Buffer | null>('state');
    // Without the receipt, a stale worker could read the sleep of a later delivery, and skip it before its end.
    const receipt: ArgumentOf<'queue.state'> = [
      ['id', this.id],
      ['delivery', this.deliveryNumber],
    ];
    const fields =
      delivered === null
        ? connection.request(target, 'queue.state', receipt, options)
        : Promise.resolve(delivered === undefined ? [] : (decode(delivered) as SavedStateField[]));
    this.#savedState = fields.then(toSavedState, (error: unknown) => {
      this.#savedState = undefined;
      if (!this.isSettleRequested) this.#onError(error);
      throw error;
    });
    return this.#savedState;
  }

  /** Changes the job unless it was redelivered. A failure does not undo an ack or nack that is under way. */
  protected async sendUpdate(change: JobUpdate, options: CallOptions | undefined, policy?: CommandPolicy) {
    const { connection, target } = this.#context;
    const argument = toPairs<JobUpdateField>({ id: this.id, delivery: this.deliveryNumber, ...change });
    try {
      return fromPairs(await connection.request(target, 'queue.update', argument, options, policy));
    } catch (error) {
      if (!this.isSettleRequested) this.#onError(error);
      throw error;
    }
  }

  /** Applies `change`, which must end the delivery. */
  protected returnWithUpdate(change: JobUpdate, options: CallOptions): Promise<unknown> {
    const settling = this.#settle('returned', () => {
      this.beforeSettling();
      this.#markSettleRequested();
      return this.sendUpdate(change, options, RELEASE_POLICY);
    });
    this.pendingSettlement = settling;
    return settling;
  }

  /** Ends the delivery, and lets the job wait for new children. */
  protected returnWithChildren(calls: ReadonlyMap<string, EncodedChildren>, options: CallOptions): Promise<unknown> {
    const { connection, target } = this.#context;
    const jobs = joinChildren(calls.values());
    const counts = Array.from(calls, ([name, { count }]): [string, number] => [name, count]);
    const settling = this.#settle('returned', () => {
      this.beforeSettling();
      this.#markSettleRequested();
      return traceSend(connection, jobs, options, (traced, callOptions) =>
        connection.request(
          target,
          'queue.spawn',
          [this.id, this.deliveryNumber, counts, traced],
          callOptions,
          Delivery.settlementPolicy([this], RELEASE_POLICY),
        ),
      );
    });
    this.pendingSettlement = settling;
    return settling;
  }

  /** Wraps the promise that `method` returns, so that ignored failures cause one process warning per message. */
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

  /** Records that the message's worker sends the ack together with its request for more jobs. */
  beginCombinedAck(): void {
    this.beforeSettling();
    this.#markSettleRequested();
  }

  /** Records that the cluster has accepted the ack that `beginCombinedAck` announced. */
  endCombinedAck(): void {
    this.#markEnded('done');
  }

  /** Adds the message's ack to a batch. Exactly one of `done` and `failed` is called. */
  protected acknowledge(
    acks: AckBatcher,
    done: (result: { readonly late: boolean }) => void,
    failed: (error: unknown) => void,
  ): void {
    this.beforeSettling();
    this.#markSettleRequested();
    acks.add(
      this.#deliveryKey,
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

  #property<T>(name: string): T | undefined {
    return this.#properties?.find(([other]) => other === name)?.[1] as T | undefined;
  }

  #recordNack(result: NackResult): NackResult {
    this.nackResult = result;
    return result;
  }

  /** Acks without the cost of `warnIfIgnored`, as this is a hot path. An ignored failure only causes a redelivery. */
  #ackInBatch(): Promise<{ readonly late: boolean }> {
    const send = () =>
      new Promise<{ readonly late: boolean }>((resolve, reject) =>
        this.acknowledge(this.#context.acks, resolve, (error) => {
          settling.catch(() => {});
          reject(error);
        }),
      );
    const settling = this.#settle('done', send);
    this.pendingSettlement = settling;
    return settling;
  }

  #sendAck(result: Buffer | null, jobs: AddressedJob[], options: CallOptions): Promise<{ readonly late: boolean }> {
    // The cluster can reject the follow-up messages. The application must then settle the message again.
    const policy = jobs.length > 0 ? { runsWhileClosing: true } : ACK_POLICY;
    return this.#send(settlements.ack([this.#deliveryKey], result, jobs), options, policy, ({ statuses: [status] }) => {
      const failure = toAckError(this.target.name, this.#deliveryKey, status);
      if (failure !== undefined) throw failure;
      return { late: isLateAck(status) };
    });
  }

  /** Releases the delivery in the background. The shard ignores the command if the delivery has already ended. */
  #sendRelease(): void {
    const { connection, target } = this.#context;
    const { name, argument } = settlements.nack(this.#deliveryKey, { release: true });
    connection.request(target, name, argument, undefined, ACK_POLICY).catch(() => {});
  }

  #settleOrWarn<T>(method: string, state: 'done' | 'returned', run: () => Promise<T>): Promise<T> {
    const settling = this.#settle(state, run);
    this.pendingSettlement = settling;
    return this.warnIfIgnored(method, settling, () => {
      if (this.finalState === undefined && !this.isSettleRequested) this.pendingSettlement ??= settling;
    });
  }

  async #settle<T>(state: 'done' | 'returned', run: () => Promise<T>): Promise<T> {
    try {
      const result = await this.#runTracked(run);
      this.#markEnded(state);
      return result;
    } finally {
      this.pendingSettlement = undefined;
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

  /** After a definite error, marks the message as lost to this client, or as needing to be settled again. */
  #onError(error: unknown): void {
    if (!(error instanceof ConcordError) || !error.definite) return;
    if (error.code === 'STALE_RECEIPT' || error.code === 'NOT_FOUND') this.#markEnded('lost');
    else if (this.isSettleRequested) {
      this.isSettleRequested = false;
      this.#context.inFlight.add(this.#deliveryKey, this.target);
    }
  }

  #markEnded(state: 'done' | 'returned' | 'lost'): void {
    this.finalState ??= state;
    this.#context.inFlight.delete(this.#deliveryKey);
  }

  #send<Result, T>(
    { name, argument, toResult }: settlements.Settlement<Result>,
    options: CallOptions | undefined,
    policy: CommandPolicy,
    onResult: (result: Result) => T,
  ): Promise<T> {
    const { connection, target } = this.#context;
    if (name !== 'queue.extend') this.beforeSettling();
    if (OPERATIONS[name].returnsJob) this.beforeReturning(name === 'queue.reject');
    const reply = connection.request(target, name, argument, options, {
      ...(name === 'queue.extend' ? policy : Delivery.settlementPolicy([this], policy)),
      toResult: ({ value }) => onResult(toResult(value)),
    });
    if (policy.spansSessions) this.#markSettleRequested();
    return reply;
  }

  #markSettleRequested(): void {
    this.isSettleRequested = true;
    this.#context.inFlight.delete(this.#deliveryKey);
  }
}

function encodeFollowUp(followUp: FollowUpMessage, encode: Encode): AddressedJob {
  const { queue, body } = QUEUE_OPTION_NAMES.followUp.checkForJob(followUp?.body, followUp);
  return [checkName('the queue name', queue), ...encodeJob(body, followUp, encode)];
}
