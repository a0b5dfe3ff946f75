/**
 * Implements `cluster.transaction()`. A transaction function runs optimistically: each key that it reads becomes a
 * condition of the commit, and after a conflict the function runs again.
 */
import { ConcordError } from '../../errors.js';
import type { KeySnapshot } from '../../schema/services/transactions.js';
import { tryAsync } from '../session/arguments.js';
import type { ClientService, ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import { commitTransaction, type EncodedTransaction, encodeTransaction } from './commit.js';
import { runInTransaction } from './nesting.js';
import { TRANSACTION_OPTIONS } from './options.js';
import { TransactionCall, type Turns } from './transaction-call.js';
import { TransactionDraft } from './transaction-draft.js';
import type { Transaction, TransactionSpec } from './types.js';

/** The backoff is random, up to a multiple of the time that the failed attempt took. */
const BACKOFF_FACTOR_MAX = 16;
const BACKOFF_MS_MAX = 250;

type TransactionFunction = (transaction: Transaction) => unknown;

export class TransactionRunner implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #calls = new Set<TransactionCall>();
  readonly #turns: Turns = new Map();

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    connection.watch(this);
  }

  async run(input: TransactionSpec | TransactionFunction, rawOptions: CallOptions | undefined): Promise<unknown> {
    const options = TRANSACTION_OPTIONS.call.check(rawOptions);
    if (typeof input !== 'function')
      return await commitTransaction(this.#connection, encodeTransaction(input), options);
    const call = new TransactionCall(this.#connection, options, this.#turns);
    this.#calls.add(call);
    try {
      return await this.#runWithRetries(input, call);
    } finally {
      this.#calls.delete(call);
      call.end();
    }
  }

  onClosing(): void {
    this.#connection.hasRefusedCall ||= this.#calls.size > 0;
    for (const call of this.#calls)
      call.interrupt(
        new ConcordError('CLOSED', 'the client was closed before the transaction committed', { definite: true }),
      );
  }

  async #runWithRetries(run: TransactionFunction, call: TransactionCall): Promise<unknown> {
    const { timers, random } = this.#connection;
    for (let attempt = 1; ; attempt++) {
      call.attemptStart_ms = timers.now();
      const outcome = await this.#attempt(run, call);
      if (!(outcome instanceof ConcordError)) return outcome.value;
      const key = String(outcome.details['key']);
      const attempt_ms = timers.now() - call.attemptStart_ms;
      const span_ms = Math.min(attempt_ms * Math.min(2 ** attempt, BACKOFF_FACTOR_MAX), BACKOFF_MS_MAX);
      const retry_ms = timers.now() + (span_ms * random.uint32()) / 2 ** 32;
      // An attempt without enough time would turn a definite conflict into a commit with an unknown outcome.
      if (retry_ms + attempt_ms >= call.deadline_ms) {
        const message = `the transaction did not commit, because other writers changed key ${key} or its other keys during each of ${attempt} attempts: retry it, or raise \`timeout_ms\``;
        throw new ConcordError('CONFLICT', message, { details: outcome.details });
      }
      await call.waitToRetry(key);
      if (retry_ms > timers.now()) await call.sleep(retry_ms - timers.now());
    }
  }

  /**
   * Returns the conflict that prevented the commit. A CONFLICT that `run` throws itself is not retried. If a
   * conflict has a snapshot, the function first runs once more on that snapshot.
   */
  async #attempt(
    run: TransactionFunction,
    call: TransactionCall,
    snapshot?: KeySnapshot,
  ): Promise<{ value: unknown } | ConcordError> {
    const draft = new TransactionDraft(this.#connection, call, snapshot ?? []);
    let received: KeySnapshot | undefined;
    const onSnapshot = (keys: KeySnapshot) => {
      received = keys;
    };
    const afterConflict = (conflict: ConcordError) =>
      snapshot === undefined && received !== undefined ? this.#attempt(run, call, received) : conflict;
    const commit = (transaction: EncodedTransaction) =>
      tryAsync(() => commitTransaction(this.#connection, transaction, call.remainingOptions(), onSnapshot)).then(
        () => undefined,
        (error: unknown) =>
          error instanceof ConcordError && error.code === 'CONFLICT' ? error : Promise.reject(error),
      );
    const running = (async () => ({ value: await runInTransaction(call, () => run(draft)) }))().catch(
      (error: unknown) => ({ error }),
    );
    const outcome = await call.waitFor(running).catch(async (interruption: unknown) => {
      // A read in flight ends at the same time, and its error names the cause, such as a shard without a leader.
      draft.finish();
      await draft.waitForReads();
      throw interruption;
    });
    const transaction = draft.finish();
    const { checks, writes, acks, jobs } = transaction;
    if ('error' in outcome) {
      // The reads are no snapshot, so the function may have failed on values that never existed together.
      const checking =
        checks.length > 0 && !draft.hasConsistentReads ? commit({ checks, writes: [], acks: [], jobs: [] }) : undefined;
      const conflict = await checking?.catch(() => undefined);
      return conflict === undefined ? Promise.reject(outcome.error) : afterConflict(conflict);
    }
    draft.checkNoReadInFlight();
    if (draft.hasConsistentReads && writes.length + acks.length + jobs.length === 0) return outcome;
    const conflict = await commit(transaction);
    return conflict === undefined ? outcome : afterConflict(conflict);
  }
}
