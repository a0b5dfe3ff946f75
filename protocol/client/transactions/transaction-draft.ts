/** Collects the reads and changes of one attempt of a transaction function. */

import { decodeCacheValue } from '../../coherence/wire.js';
import { ConcordError } from '../../errors.js';
import { routeOperation } from '../../schema/routing.js';
import { type KeySnapshot, WRITE } from '../../schema/services/transactions.js';
import type { FollowUpMessage, Message } from '../queues/types.js';
import { checkName, throwInvalid } from '../session/arguments.js';
import { problemOf } from '../session/calls/call-errors.js';
import type { ClusterConnection } from '../session/connection.js';
import { withSurplus } from '../session/option-names.js';
import {
  type EncodedTransaction,
  type EncodedWrite,
  encodeAck,
  encodeAddressedJob,
  encodeDeletion,
  encodeWrite,
} from './commit.js';
import { TRANSACTION_OPTIONS } from './options.js';
import type { TransactionCall } from './transaction-call.js';
import type { Transaction } from './types.js';

export class TransactionDraft implements Transaction {
  readonly #connection: ClusterConnection;
  readonly #call: TransactionCall;
  readonly #pendingKeys = new Set<string>();
  readonly #readByKey = new Map<string, Promise<Buffer | null>>();
  readonly #writeByKey = new Map<string, EncodedWrite>();
  readonly #parts: Omit<EncodedTransaction, 'writes'> = { checks: [], acks: [], jobs: [] };
  readonly #snapshot: KeySnapshot;
  #snapshotReadCount = 0;
  #isFinished = false;

  constructor(connection: ClusterConnection, call: TransactionCall, snapshot: KeySnapshot) {
    this.#connection = connection;
    this.#call = call;
    this.#snapshot = snapshot;
  }

  /** True if all values that the function has read are known to have existed together during the call. */
  get hasConsistentReads(): boolean {
    const { length } = this.#parts.checks;
    return length === 1 || (length > 1 && length === this.#snapshotReadCount);
  }

  async get<T>(key: string, ...unused: unknown[]): Promise<T | undefined> {
    this.#checkOpen();
    TRANSACTION_OPTIONS.get.checkSurplusArgument(...unused);
    const write = this.#writeByKey.get(checkName('the key', key));
    const written = write && WRITE.toFields(write).value;
    if (written === undefined && !this.#readByKey.has(key)) {
      this.#pendingKeys.add(key);
      this.#readByKey.set(
        key,
        this.#read(key).finally(() => this.#pendingKeys.delete(key)),
      );
    }
    return decodeCacheValue(written === undefined ? ((await this.#readByKey.get(key)) ?? null) : written) as T;
  }

  set(key: string, value: unknown, options?: Parameters<Transaction['set']>[2], ...surplus: unknown[]): void {
    this.#checkOpen();
    const checked = TRANSACTION_OPTIONS.set.checkExact(withSurplus(options, surplus) ?? {});
    this.#writeByKey.set(key, encodeWrite({ ...checked, key, value }));
  }

  delete(key: string, ...unused: unknown[]): void {
    this.#checkOpen();
    TRANSACTION_OPTIONS.delete.checkSurplusArgument(...unused);
    this.#writeByKey.set(key, encodeDeletion(key));
  }

  produce(queue: string | FollowUpMessage, ...rest: unknown[]): void {
    this.#checkOpen();
    if (typeof queue === 'object') {
      this.#parts.jobs.push(encodeAddressedJob(withSurplus(queue, rest)));
      return;
    }
    const [body, options, ...surplus] = rest;
    const checked = TRANSACTION_OPTIONS.produce.checkExact(withSurplus(options, surplus) ?? {});
    this.#parts.jobs.push(encodeAddressedJob({ ...checked, queue, body }));
  }

  ack(message: Message, options?: Parameters<Transaction['ack']>[1], ...surplus: unknown[]): void {
    this.#checkOpen();
    const checked = TRANSACTION_OPTIONS.ackOptions.checkExact(withSurplus(options, surplus) ?? {});
    this.#parts.acks.push(encodeAck({ ...checked, message }));
  }

  /** Rejects if a read that is still in flight fails. */
  async waitForReads(): Promise<void> {
    await Promise.all([...this.#pendingKeys].map((key) => this.#readByKey.get(key)));
  }

  /** The changes that depend on a read in flight would be missing from the commit. @throws ConcordError INVALID */
  checkNoReadInFlight(): void {
    for (const key of this.#pendingKeys)
      throwInvalid(
        `the transaction did not commit, because its function returned during its read of key ${key}: await every get()`,
      );
  }

  finish(): EncodedTransaction {
    this.#isFinished = true;
    return { ...this.#parts, checks: [...this.#parts.checks], writes: [...this.#writeByKey.values()] };
  }

  /** Reads through the log, which leaves no cached copy that the commit would have to recall. */
  async #read(key: string): Promise<Buffer | null> {
    for (const [snapshotKey, value, version] of this.#snapshot) {
      if (snapshotKey !== key) continue;
      this.#snapshotReadCount++;
      this.#parts.checks.push([key, ['version', version]]);
      return value;
    }
    const connection = this.#connection;
    if (this.#call.isContended(key)) await this.#call.waitForTurn(key);
    const destination = routeOperation('line.read', key, connection.links.shards);
    const [value, version] = await connection
      .request(destination, 'line.read', [], this.#call.remainingOptions())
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
  const message = `the transaction did not commit, because its read of key ${key} failed with ${error.code} (${problemOf(error)}): it is safe to retry`;
  return new ConcordError(error.code, message, { definite: true, details: error.details });
}
