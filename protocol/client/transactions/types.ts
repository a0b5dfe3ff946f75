/** The public types of transactions. */
import type { FollowUpMessage, Message, ProduceResult } from '../queues/types.js';
import type { Defined } from '../session/types.js';

/** A condition of a transaction: the key has this version, or this value. */
export type KeyCheck =
  | {
      /** The key to check. */
      readonly key: string;
      /** The expected version, or 0 if the key must not exist. */
      readonly version: number;
    }
  | {
      /** The key to check. */
      readonly key: string;
      /** The expected value. Values are compared in encoded form, so the order of an object's properties matters. */
      readonly value: unknown;
    };

/** A key that a transaction sets. */
export interface KeyWrite {
  /** The key to set. */
  readonly key: string;
  /** The key's new value. */
  readonly value: unknown;
  /** The time until the key expires, in milliseconds above 0. Default: Infinity, which removes the key's expiry. */
  readonly expire_ms?: number;
  /** If true, the cluster can delete the key to make room, least recently used first. Default: false. */
  readonly evictable?: boolean;
}

/** A message that a transaction acknowledges, with a job result. */
export interface MessageAck {
  /** A message from `consume()`, or the `task` of a handler. */
  readonly message: Message;
  /** The job's result, as in `ack({ result })`. Default: none. */
  readonly result?: unknown;
}

/** The parts of a transaction. All keys and queues must share a `{tag}`. */
export interface TransactionSpec {
  /** Up to 128 conditions. If one does not hold, the transaction fails with CONFLICT. Default: none. */
  readonly check?: readonly KeyCheck[];
  /** The keys to set. A transaction can set and delete up to 128 keys in total. Default: none. */
  readonly set?: readonly KeyWrite[];
  /** The keys to delete. They need not exist. Default: none. */
  readonly delete?: readonly string[];
  /** Up to 1,000 jobs to add, each with the options of `produce()`. Default: none. */
  readonly produce?: readonly FollowUpMessage[];
  /** Up to 1,000 messages to acknowledge: from `consume()`, or the `task` of a handler. Default: none. */
  readonly ack?: readonly (Message | MessageAck)[];
}

/** The result of a committed transaction. */
export interface TransactionResult {
  /** The new version of each key in `set`, in order. */
  readonly versions: readonly number[];
  /** The result of each job in `produce`, in order. */
  readonly jobs: readonly ProduceResult[];
}

/** Collects the reads and changes of the function that is passed to `cluster.transaction()`. */
export interface Transaction {
  /**
   * Returns the key's value, or undefined if the key does not exist. The result includes this transaction's own changes.
   * The transaction commits only if no other writer has changed the key by then.
   */
  get<T = unknown>(key: string): Promise<T | undefined>;
  /** Sets the key when the transaction commits. */
  set(key: string, value: unknown, options?: Pick<KeyWrite, 'expire_ms' | 'evictable'>): void;
  /** Deletes the key when the transaction commits. */
  delete(key: string): void;
  /** Adds a job when the transaction commits, with the options of `produce()`. */
  produce<Given = unknown>(
    queue: string,
    body: unknown,
    options?: Defined<Omit<FollowUpMessage, 'queue' | 'body'>, Given>,
  ): void;
  /** Adds a job that the `job()` of a queue definition has described. */
  produce<Given = unknown>(job: Defined<FollowUpMessage, Given>): void;
  /** Acknowledges a message from `consume()`, or the `task` of a handler, when the transaction commits. */
  ack(message: Message, options?: Pick<MessageAck, 'result'>): void;
}
