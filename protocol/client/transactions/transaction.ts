/**
 * Implements `cluster.transaction()`. A transaction function runs optimistically: each key that it reads becomes a
 * condition of the commit, and after a conflict the function runs again.
 */
import { decodeCacheValue } from '../../coherence/wire.js';
import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ResultOf } from '../../schema/operations.js';
import { routeOperation } from '../../schema/routing.js';
import type { Message } from '../queues/types.js';
import { checkName, checkOptions, throwInvalid, tryAsync } from '../session/arguments.js';
import type { ClientService, ClusterConnection } from '../session/connection.js';
import { responseValue } from '../session/results.js';
import type { CallOptions } from '../session/types.js';
import {
  commitTransaction,
  type EncodedTransaction,
  type EncodedWrite,
  encodeAck,
  encodeAddressedJob,
  encodeDeletion,
  encodeTransaction,
  encodeWrite,
} from './commit.js';
import { TRANSACTION_OPTIONS } from './options.js';
import type { Transaction, TransactionSpec } from './types.js';

/** The backoff is random, up to a multiple of the time that the failed attempt took. */
const BACKOFF_FACTOR_MAX = 16;
const BACKOFF_MS_MAX = 250;

type TransactionFunction = (transaction: Transaction) => unknown;

export class TransactionRunner implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #backoffEnds = new Set<() => void>();

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    connection.watch(this);
  }

  async run(input: TransactionSpec | TransactionFunction, options: CallOptions | undefined): Promise<unknown> {
    TRANSACTION_OPTIONS.call.check(options);
    if (typeof input === 'function') return await this.#runWithRetries(input, options);
    return await commitTransaction(this.#connection, encodeTransaction(input), options);
  }

  /** A closing client's timers stop, so the next attempts must start now. They fail with CLOSED. */
  onClosing(): void {
    for (const end of this.#backoffEnds) end();
  }

  async #runWithRetries(run: TransactionFunction, options: CallOptions | undefined): Promise<unknown> {
    const { timers, random } = this.#connection;
    const { timeout_ms } = this.#connection.checkCall(options);
    const deadline_ms = timers.now() + timeout_ms;
    const remainingOptions = (): CallOptions => {
      const remaining_ms = Math.ceil(deadline_ms - timers.now());
      if (remaining_ms > 0) return { ...options, timeout_ms: Math.min(remaining_ms, timeout_ms) };
      const message = `the transaction did not commit within ${timeout_ms} ms, which includes the time of its function: retry it, or raise \`timeout_ms\``;
      throw new ConcordError('TIMEOUT', message, { definite: true });
    };
    for (let attempt = 1; ; attempt++) {
      const started_ms = timers.now();
      const outcome = await this.#attempt(run, remainingOptions);
      if (!(outcome instanceof ConcordError)) return outcome.value;
      // `onClosing` has not ended a backoff that starts after it.
      this.#connection.checkCall(options);
      const attempt_ms = timers.now() - started_ms;
      const span_ms = Math.min(attempt_ms * Math.min(2 ** attempt, BACKOFF_FACTOR_MAX), BACKOFF_MS_MAX);
      const backoff_ms = (span_ms * random.uint32()) / 2 ** 32;
      // An attempt without enough time would turn a definite conflict into a commit with an unknown outcome.
      if (timers.now() + backoff_ms + attempt_ms >= deadline_ms) {
        const message = `the transaction did not commit, because other writers changed key ${outcome.details['key']} or its other keys during each of ${attempt} attempts: retry it, or raise \`timeout_ms\``;
        throw new ConcordError('CONFLICT', message, { details: outcome.details });
      }
      await this.#sleep(backoff_ms);
    }
  }

  /** Returns the conflict that prevented the commit. A CONFLICT that `run` throws itself is not retried. */
  async #attempt(run: TransactionFunction, options: () => CallOptions): Promise<{ value: unknown } | ConcordError> {
    const connection = this.#connection;
    connection.checkCall(options());
    const draft = new TransactionDraft(connection, options);
    const commit = (transaction: EncodedTransaction) =>
      tryAsync(() => commitTransaction(connection, transaction, options())).then(
        () => undefined,
        (error: unknown) =>
          error instanceof ConcordError && error.code === 'CONFLICT' ? error : Promise.reject(error),
      );
    let value: unknown;
    try {
      value = await run(draft);
    } catch (error) {
      // The reads are no snapshot, so the function may have failed on values that never existed together.
      const { checks } = draft.finish();
      const checking = checks.length > 1 ? commit({ checks, writes: [], acks: [], jobs: [] }) : undefined;
      return (await checking?.catch(() => undefined)) ?? Promise.reject(error);
    }
    const transaction = draft.finish();
    const { checks, writes, acks, jobs } = transaction;
    const isSingleRead = checks.length === 1 && writes.length + acks.length + jobs.length === 0;
    return (isSingleRead ? undefined : await commit(transaction)) ?? { value };
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const end = () => {
        this.#backoffEnds.delete(end);
        resolve();
      };
      this.#backoffEnds.add(end);
      this.#connection.timers.set(new CallbackTimer(end), ms);
    });
  }
}

/** One attempt of a transaction function. */
class TransactionDraft implements Transaction {
  readonly #connection: ClusterConnection;
  /** Returns the options for the next request, with the transaction's remaining time. */
  readonly #options: () => CallOptions;
  readonly #readByKey = new Map<string, Promise<Buffer | null>>();
  readonly #writeByKey = new Map<string, EncodedWrite>();
  readonly #parts: Omit<EncodedTransaction, 'writes'> = { checks: [], acks: [], jobs: [] };
  #isFinished = false;

  constructor(connection: ClusterConnection, options: () => CallOptions) {
    this.#connection = connection;
    this.#options = options;
  }

  async get<T>(key: string): Promise<T | undefined> {
    this.#checkOpen();
    const [, written] = this.#writeByKey.get(checkName('the key', key)) ?? [];
    if (written === undefined && !this.#readByKey.has(key)) this.#readByKey.set(key, this.#read(key));
    return decodeCacheValue(written === undefined ? ((await this.#readByKey.get(key)) ?? null) : written) as T;
  }

  set(key: string, value: unknown, options?: Parameters<Transaction['set']>[2]): void {
    this.#checkOpen();
    this.#writeByKey.set(key, encodeWrite({ ...checkOptions(options), key, value }));
  }

  delete(key: string): void {
    this.#checkOpen();
    this.#writeByKey.set(key, encodeDeletion(key));
  }

  produce(queue: string, body: unknown, options?: Parameters<Transaction['produce']>[2]): void {
    this.#checkOpen();
    this.#parts.jobs.push(encodeAddressedJob({ ...checkOptions(options), queue, body }));
  }

  ack(message: Message, options?: Parameters<Transaction['ack']>[1]): void {
    this.#checkOpen();
    this.#parts.acks.push(encodeAck({ ...checkOptions(options), message }));
  }

  finish(): EncodedTransaction {
    this.#isFinished = true;
    return { ...this.#parts, checks: [...this.#parts.checks], writes: [...this.#writeByKey.values()] };
  }

  /** Reads through the log, which leaves no cached copy that the commit would have to recall. */
  async #read(key: string): Promise<Buffer | null> {
    const connection = this.#connection;
    const destination = routeOperation('line.read', key, connection.links.shards);
    const decode = responseValue<ResultOf<'line.read'>>;
    const [value, version] = await connection
      .runAt(destination, 'line.read', [], this.#options(), decode)
      .catch((error: unknown) => Promise.reject(toDefiniteReadError(key, error)));
    this.#parts.checks.push([key, ['version', value === null ? 0 : version]]);
    return value;
  }

  #checkOpen(): void {
    if (this.#isFinished)
      throwInvalid('the transaction function has already returned: await all of its work before it returns');
  }
}

/** A read through the log is a command, whose outcome can be unknown. The transaction has certainly not committed. */
function toDefiniteReadError(key: string, error: unknown): unknown {
  if (!(error instanceof ConcordError) || error.definite) return error;
  const message = `the transaction did not commit, because its read of key ${key} failed with ${error.code}: it is safe to retry`;
  return new ConcordError(error.code, message, { definite: true, details: error.details });
}
