/**
 * Schedules transactions. A transaction joins the wait queues of all its keys in one log entry, so all wait queues have
 * their transactions in the same order, and the oldest transaction never waits for another one.
 */
import { bytes, list, text, u32 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { findOperation, type OperationName } from '../../../protocol/schema/operations.js';
import type { AccessRequirement } from '../../../protocol/schema/primitives/permissions.js';
import {
  TRANSACTION,
  TRANSACTION_SERVICE,
  type Transaction,
  transactionAccess,
} from '../../../protocol/schema/services/transactions.js';
import { findTransactionProblem } from '../../../protocol/schema/transaction-rules.js';
import { EntryBudget } from '../../engine/entry-budget.js';
import { readArgument } from '../../engine/fast-codec.js';
import {
  type Command,
  type CommandId,
  type Effects,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  PENDING,
  type Pending,
  type Position,
  type Rejection,
  rejection,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import { totalOf } from '../../engine/tables/indexes.js';
import { numberRow, type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { pairKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { LineArbiter } from '../cache/line-arbiter.js';
import {
  decodeLineRequest,
  type LineRequest,
  TRANSACTION_ACCESS_BODIES,
  TRANSACTION_OPERATION,
} from '../cache/line-request.js';
import type { LineRow } from '../cache/rows.js';
import type { JobService } from '../queues/extensions/jobs.js';
import { DirectKeys } from './direct-keys.js';
import { type KeyAccess, keyAccessOf, runTransaction } from './run-transaction.js';

type CommandKey = readonly [session: number, lane: number];

type KeyedHandler = (command: Command, at: Position, effects: Effects) => OutcomeOf<OperationName>;

interface WaitingTransaction {
  readonly keys: readonly string[];
  readonly body: Buffer;
}

/** Before `RULES_V6`, one log entry runs waiting transactions until they have this many keys and jobs. */
const ITEMS_PER_ENTRY_MAX = 2000;
/** Each started block of this size in a transaction's body counts as one more item. */
const BYTES_PER_ITEM = 4096;
/** The approximate memory for a transaction's place in the wait queue of one key. */
const WAITER_BYTES = 256;
const WAITING_ROW: RowCodec<unknown, WaitingTransaction> = {
  ...recordRow({ keys: list(text(LIMITS.name_length_max), LIMITS.items_max), body: bytes(LIMITS.frame_bytes_max) }),
  since: 5,
};

/** Must follow `CoherenceService` in the state machine, which removes cancelled transactions from the wait queues. */
export class TransactionService implements GroupService<typeof TRANSACTION_SERVICE> {
  readonly declaration = TRANSACTION_SERVICE;
  readonly handlers: Handlers<typeof TRANSACTION_SERVICE> = {
    'transaction.commit': (transaction, command, at, effects) => this.#commit(transaction, command, at, effects),
  };
  readonly keys: DirectKeys;
  readonly #arbiter: LineArbiter;
  /** The waiting commands of other services. Each also has a row in `#waiting`. */
  readonly #foreign: Table<CommandKey, Pick<Command, 'operation' | 'name'>>;
  readonly #handlerByOperation = new Map<number, KeyedHandler>();
  readonly #jobs: JobService;
  readonly #waiting: Table<CommandKey, WaitingTransaction>;
  /** Before `RULES_V6`: the waiting transactions that only the budget of a log entry has held back. */
  readonly #deferred: Table<CommandKey, number>;
  readonly #budget = new EntryBudget(ITEMS_PER_ENTRY_MAX);
  /** The key that last blocked a transaction. Each of its keys tries the transaction, so that key is checked first. */
  readonly #blockingKeys = new WeakMap<WaitingTransaction, string>();
  readonly #waitingBytes: { readonly value: number };

  constructor(tables: Tables, arbiter: LineArbiter, jobs: JobService) {
    this.#arbiter = arbiter;
    this.#jobs = jobs;
    this.keys = new DirectKeys(arbiter);
    this.#foreign = tables.open('transactions.foreign', pairKey, {
      ...recordRow({ operation: u32, name: text(LIMITS.name_length_max) }),
      since: 7,
    });
    this.#waiting = tables.open('transactions', pairKey, WAITING_ROW);
    this.#waitingBytes = totalOf(this.#waiting, chargedBytesOf);
    this.#deferred = tables.open('transactions.deferred', pairKey, { ...numberRow, since: 5 });
    arbiter.tryTransaction = (waiter, at, effects) => this.#tryRun(waiter, at, effects);
  }

  /** Sets the function that runs a command of another service after `waitForKey`. */
  onKeyAvailable(operation: number, handler: KeyedHandler): void {
    this.#handlerByOperation.set(operation, handler);
  }

  waitForKey(key: string, command: Command, at: Position, effects: Effects): Rejection | Pending {
    const { session, lane, operation, name } = command;
    this.#foreign.put([session, lane], { operation, name });
    const outcome = this.#wait(new Map([[key, 'write']]), command, at, effects);
    if (outcome !== PENDING) this.#foreign.delete([session, lane]);
    return outcome;
  }

  cancelWaits(commands: readonly CommandId[]): void {
    for (const { session, lane } of commands) this.#remove([session, lane]);
  }

  onSessionsEnded(sessions: readonly number[]): void {
    for (const session of sessions) for (const [commandKey] of this.#waitingOf(session)) this.#remove(commandKey);
  }

  waitClaims({ session, lane }: CommandId): readonly AccessRequirement[] {
    const waiting = this.#waiting.get([session, lane]);
    const foreign = this.#foreign.get([session, lane]);
    if (waiting && foreign) return findOperation(foreign.operation)?.operation.needs(waiting.body, foreign.name) ?? [];
    return waiting === undefined ? [] : transactionAccess(decodeTransaction(waiting.body));
  }

  deadline(): number {
    return this.#deferred.size > 0 ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Position, effects: Effects): void {
    while (this.#deferred.size > 0 && this.#budget.isAvailable(at)) {
      const [commandKey] = this.#deferred.first() as [CommandKey, number];
      const [key = ''] = this.#waiting.get(commandKey)?.keys ?? [];
      this.#deferred.delete(commandKey);
      this.#arbiter.serveWaiters(key, at, effects);
    }
  }

  resourceUsage(): GroupResourceUsage {
    const limit = this.#arbiter.limits.transaction_waiting_bytes_max;
    return { transaction_waiting_bytes: { held: this.#waitingBytes.value, limit } };
  }

  #commit(transaction: Transaction, command: Command, at: Position, effects: Effects): OutcomeOf<'transaction.commit'> {
    const problem = findTransactionProblem(command.name, transaction);
    if (problem !== undefined) return rejection('INVALID', problem);
    const arbiter = this.#arbiter;
    const accessByKey = keyAccessOf(transaction);
    const blocked = [...accessByKey].filter(([key, access]) =>
      arbiter.mustWait(key, command.session, { transaction: access }, at, effects),
    );
    const outcome =
      blocked.length === 0
        ? runTransaction(arbiter, this.#jobs, transaction, at, effects)
        : this.#wait(accessByKey, command, at, effects);
    // Even a rejected transaction can have expired a key.
    for (const key of accessByKey.keys()) arbiter.directory.deleteIfUnused(key);
    return outcome;
  }

  #wait(accessByKey: KeyAccess, { session, lane, body }: Command, at: Position, effects: Effects): Rejection | Pending {
    const arbiter = this.#arbiter;
    const waiting = { keys: [...accessByKey.keys()], body };
    const full = effects.canWait(session) ? this.#checkWaitLimits(waiting) : TOO_MANY_PENDING;
    if (full !== undefined) return full;
    this.#waiting.put([session, lane], waiting);
    const waiter = { logIndex: at.index, session, lane, operation: TRANSACTION_OPERATION };
    for (const [key, access] of accessByKey)
      arbiter.enqueue(
        key,
        { ...waiter, body: TRANSACTION_ACCESS_BODIES[access] },
        { transaction: access },
        at,
        effects,
      );
    return PENDING;
  }

  #checkWaitLimits(waiting: WaitingTransaction): Rejection | undefined {
    const { keys } = waiting;
    if (this.#waitingBytes.value + chargedBytesOf(waiting) > this.#arbiter.limits.transaction_waiting_bytes_max)
      return rejection('WAIT_LIMIT', 'too many transactions are waiting for keys of this shard: retry with backoff');
    for (const key of keys) {
      const full = this.#arbiter.checkWaitLimits(key, keys.length);
      if (full !== undefined) return full;
    }
    return undefined;
  }

  #tryRun({ session, lane }: CommandId, at: Position, effects: Effects): readonly string[] {
    const arbiter = this.#arbiter;
    const waiting = this.#waiting.get([session, lane]) as WaitingTransaction;
    const { keys, body } = waiting;
    const lineOf = (key: string) => arbiter.directory.lines.get(key) as LineRow;
    const isBlocking = (key: string) => !this.#canUse(lineOf(key), session, lane);
    const previous = this.#blockingKeys.get(waiting);
    const blockingKey = previous !== undefined && isBlocking(previous) ? previous : keys.find(isBlocking);
    if (blockingKey !== undefined) {
      this.#blockingKeys.set(waiting, blockingKey);
      return [];
    }
    if (!arbiter.directory.deferred.admit(keys[0] as string, { session, lane }, at, effects)) return [];
    if (at.work === undefined && !this.#budget.isAvailable(at)) {
      this.#deferred.put([session, lane], 0);
      return [];
    }
    const foreign = this.#foreign.get([session, lane]);
    const transaction = foreign === undefined ? decodeTransaction(body) : TRANSACTION.toFields([[], [], [], []]);
    const { checks, writes, acks, jobs } = transaction;
    const itemCount = checks.length + writes.length + acks.length + jobs.length;
    this.#budget.spend(itemCount + Math.ceil(body.length / BYTES_PER_ITEM));
    at.work?.spend(0, body.length);
    this.#remove([session, lane]);
    for (const key of keys) arbiter.directory.dequeue(key, lineOf(key));
    const run = () =>
      foreign === undefined
        ? runTransaction(arbiter, this.#jobs, transaction, at, effects)
        : this.#runForeign({ ...foreign, session, lane, body }, keys[0], at, effects);
    effects.settle<OperationName>(session, lane, effects.hasCapacity(session) ? run() : TOO_MANY_UNCONFIRMED);
    return keys;
  }

  #runForeign(command: Command, key: string | undefined, at: Position, effects: Effects): OutcomeOf<OperationName> {
    this.keys.heldKey = key;
    const outcome = (this.#handlerByOperation.get(command.operation) as KeyedHandler)(command, at, effects);
    this.keys.heldKey = undefined;
    return outcome;
  }

  /** True if the transaction is first in the key's wait queue, and no cached copy conflicts with it. */
  #canUse(line: LineRow, session: number, lane: number): boolean {
    const [first] = line.waiting;
    if (first?.session !== session || first.lane !== lane) return false;
    return !this.#arbiter.isBlocked(line, session, decodeLineRequest(first) as LineRequest);
  }

  #remove(commandKey: CommandKey): void {
    if (this.#foreign.size > 0) this.#foreign.delete(commandKey);
    if (this.#waiting.delete(commandKey)) this.#deferred.delete(commandKey);
  }

  #waitingOf(session: number): [CommandKey, WaitingTransaction][] {
    return [...this.#waiting.scan([session, 0], [session + 1, 0])];
  }
}

function chargedBytesOf({ keys, body }: WaitingTransaction): number {
  return body.length + keys.length * WAITER_BYTES;
}

/** `body` was decoded once before it was stored. */
function decodeTransaction(body: Buffer): Transaction {
  return readArgument('transaction.commit', body) as Transaction;
}
