/**
 * Orders the calls of one connection to one prefix. As on Redis, they take effect in the order in which they were made,
 * whether or not the application awaits them.
 */
import { ConcordError } from '../../../errors.js';
import { routeQueue } from '../../../schema/routing.js';
import { BULLMQ_SERVICE } from '../../../schema/services/queues/bullmq.js';
import { getOrInsert } from '../../../util/maps.js';
import { tryAsync } from '../../session/arguments.js';
import { problemOf } from '../../session/calls/call-errors.js';
import { hasCode, isUnavailable } from './failures.js';
import type { SharedClient } from './shared-client.js';

/**
 * A call starts when all earlier ones have ended. Only these overlap:
 * - `read` calls run together. Reads bypass the log, so they are unordered with a command in flight.
 * - `change` calls run together. Each sends its command when it starts, and the client keeps the order of commands.
 * - An `exclusive` call runs alone. It can need several requests, or its command can wait for a cached key.
 * - A `bulk` call is exclusive until it calls `endBulkTurn`. Later calls then run between its pages.
 */
type Turn = 'read' | 'change' | 'exclusive' | 'bulk';

/**
 * The further orders choose their turn when they start. They share the turn `change` with each other, unless a call of
 * the order `change` runs, which can send further commands.
 * - A `command` call sends one command. It always has the turn `change`.
 * - A `keyed` call sends one command, which writes a key. If it cannot share the turn, it is `exclusive`.
 * - A `query` call is one read, which goes through the log if a change waits for it. Otherwise it is a `read`.
 */
export type Order = Turn | 'command' | 'keyed' | 'query';

export const COMMAND_BYTES_MAX = 256 << 10;
export const COMMAND_JOBS_MAX = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;
/**
 * The client and the nodes reject too many concurrent requests. Workers and queues have these limits separately: a
 * worker's calls outlast an outage, and a queue's call that waited for their slots would never reach its timeout.
 */
const RUNNING_CALLS_MAX = { shard: 512, total: 4096 };
/** A large burst of jobs must wait here, where no timeout runs and no other connection waits behind it. */
const OVERLAPPING_BYTES_MAX = 1 << 20;

interface Rejectable {
  reject(error: unknown): void;
}

/** Merges consecutive calls into one command. */
export interface Batcher<Item extends Rejectable> {
  readonly order: Order;
  bytesOf(item: Item): number;
  /** Resolves when the batch has waited long enough for further items. A later call ends this wait. */
  untilDue(): Promise<unknown>;
  /** True if an `exclusive` batch can be sent like a `keyed` call. The pipeline asks only if another call waits. */
  canOverlap?(items: Item[]): boolean;
  /** Settles each item. A rejection goes to the items that are left. */
  send(items: Item[], overlaps?: boolean): Promise<void>;
}

interface Call extends Rejectable {
  readonly order: Order;
  readonly isBeside?: true;
  /** The size of a call that adds jobs. */
  bytes: number;
  start(overlaps: boolean): Promise<unknown>;
  resolve?(value: unknown): void;
  readonly batch?: Batch;
  next?: Call;
}

interface Batch {
  readonly batcher: Batcher<never>;
  readonly items: Rejectable[];
  readonly followers: (() => void)[];
  isDue?: boolean;
}

/** Each shard has its own limit, so that an unreachable shard delays only its own calls. */
interface Shard {
  freeSlots: number;
  /** The pipelines that wait for a slot. They take turns. */
  readonly blocked: Set<Pipeline>;
}

const isRead = ({ order }: Call) => order === 'read' || order === 'query';

/** The jobs or schedulers of some unfinished calls. */
class Subjects {
  readonly #counts = new Map<unknown, number>();

  has(subject: unknown): boolean {
    return this.#counts.has(subject);
  }

  during<T>(subject: unknown, call: Promise<T>): Promise<T> {
    this.#counts.set(subject, (this.#counts.get(subject) ?? 0) + 1);
    return call.finally(() => {
      const count = this.#counts.get(subject) as number;
      if (count === 1) this.#counts.delete(subject);
      else this.#counts.set(subject, count - 1);
    });
  }
}

export class Pipelines {
  readonly #client: Pick<SharedClient, 'cluster'>;
  readonly #shards = new Map<string, Shard>();
  /** Limits the calls that start before the first connection has returned the number of shards. */
  readonly #unknownShard: Shard = { freeSlots: RUNNING_CALLS_MAX.shard, blocked: new Set() };
  readonly #byConnection = new WeakMap<object, Map<string, Pipeline>>();

  constructor(client: Pick<SharedClient, 'cluster'>) {
    this.#client = client;
  }

  of(connection: object, tag: string, isWorker = false): Pipeline {
    const byTag = this.#byConnection.get(connection) ?? new Map<string, Pipeline>();
    this.#byConnection.set(connection, byTag);
    let shard: Shard | undefined;
    const findShard = () => {
      shard ??= this.#shardOf(tag, isWorker);
      return shard ?? this.#unknownShard;
    };
    return getOrInsert(byTag, tag, () => new Pipeline(findShard));
  }

  #shardOf(tag: string, isWorker: boolean): Shard | undefined {
    if (this.#client.cluster === undefined) return undefined;
    const count = this.#client.cluster.groups.length - 1;
    const freeSlots = Math.min(RUNNING_CALLS_MAX.shard, Math.floor(RUNNING_CALLS_MAX.total / count));
    const key = `${routeQueue(tag, count).group} ${isWorker}`;
    return getOrInsert(this.#shards, key, () => ({ freeSlots, blocked: new Set() }));
  }
}

export class Pipeline {
  /**
   * Lets later calls start, and resolves when those that were waiting have ended: on Redis, they precede the second page.
   * Only the `bulk` call that has the turn finds a function here.
   */
  endBulkTurn: (() => Promise<void>) | undefined;
  /** The reads whose requests a later change of the same subject could overtake. */
  readonly reads = new Subjects();
  /** The removal of a large flow takes several commands, which a later call for the same job could overtake. */
  readonly removals = new Subjects();
  readonly #findShard: () => Shard;
  #first: Call | undefined;
  #last: Call | undefined;
  #runningCount = 0;
  #runningTurn: Turn = 'read';
  #runningBytes = 0;
  /** Counts the running calls of the order `change`. */
  #runningChangeCount = 0;
  /** Counts the waiting calls that are not reads. */
  #waitingWriteCount = 0;
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(findShard: () => Shard) {
    this.#findShard = findShard;
  }

  /** `overlaps` is true if the call has the turn `change`. */
  run<T>(order: Order, start: (overlaps: boolean) => Promise<T>, bytes = 0): Promise<T> {
    return new Promise((resolve, reject) => this.#push({ order, bytes, start, resolve, reject }));
  }

  /** Resolves when the earlier changes have ended. */
  awaitChanges(): Promise<void> {
    const open = this.#last?.order === 'exclusive' ? this.#last.batch : undefined;
    // A call of its own would send the waiting batch early.
    if (open !== undefined) return new Promise((resolve) => open.followers.push(resolve));
    return this.run('read', async () => {});
  }

  /**
   * Reads after the earlier changes, but lets later changes start, unless `awaitReadsOf(subject)` precedes them. In
   * strict order, the handlers of a worker would alternate between reads and changes, at one commit per turn.
   */
  readBeside<T>(subject: unknown, read: () => Promise<T>): Promise<T> {
    const start = () => this.#lastChange.then(read);
    const result = new Promise<T>((resolve, reject) =>
      this.#push({ order: 'change', isBeside: true, bytes: 0, start, resolve, reject }),
    );
    return this.reads.during(subject, result);
  }

  awaitReadsOf(subject: unknown): void {
    if (this.reads.has(subject)) this.#pushBarrier();
  }

  awaitRemovalOf(jobId: unknown): void {
    if (this.removals.has(jobId)) this.#pushBarrier();
  }

  #pushBarrier(): void {
    this.#push({ order: 'exclusive', bytes: 0, start: async () => {}, reject() {} });
  }

  /** Adds `item` to the last call, if that is a waiting batch with space for it. */
  join<Item extends Rejectable>(batcher: Batcher<Item>, item: Item): void {
    const bytes = batcher.bytesOf(item);
    const last = this.#last;
    const open = last?.batch;
    const fits = last !== undefined && last.bytes + bytes <= COMMAND_BYTES_MAX;
    if (fits && open?.batcher === batcher && open.items.length < COMMAND_JOBS_MAX) {
      open.items.push(item);
      last.bytes += bytes;
      return;
    }
    const items = [item];
    const batch: Batch = { batcher, items, followers: [] };
    const resolve = () => {
      for (const follow of batch.followers) follow();
    };
    const reject = (error: unknown) => {
      for (const { reject } of items) reject(error);
      resolve();
    };
    const start = (overlaps: boolean) => batcher.send(items, overlaps);
    this.#push({ order: batcher.order, bytes, start, resolve, reject, batch });
  }

  #push(call: Call): void {
    if (this.#last === undefined) this.#first = call;
    else this.#last.next = call;
    this.#last = call;
    if (!isRead(call)) this.#waitingWriteCount++;
    this.#advance();
  }

  #advance(): void {
    for (let call = this.#first; call !== undefined; call = this.#first) {
      const turn = this.#chooseTurn(call);
      if (!this.#hasTurn(call, turn)) return;
      const shard = this.#findShard();
      if (shard.freeSlots === 0) {
        shard.blocked.add(this);
        return;
      }
      this.#first = call.next;
      if (this.#first === undefined) this.#last = undefined;
      if (!isRead(call)) this.#waitingWriteCount--;
      this.#start(call, turn, shard);
    }
  }

  #chooseTurn({ order, bytes, batch, next }: Call): Turn {
    switch (order) {
      case 'command':
        return 'change';
      case 'keyed':
        return this.#canOverlap(bytes) ? 'change' : 'exclusive';
      case 'query': {
        // The change must wait for the running reads anyway.
        const isReading = this.#runningCount > 0 && this.#runningTurn === 'read';
        return this.#waitingWriteCount > 0 && !isReading && this.#canOverlap(0) ? 'change' : 'read';
      }
      case 'exclusive':
        // The last batch delays no call, and grows while it waits.
        return next && this.#canOverlap(bytes) && batch?.batcher.canOverlap?.(batch.items as never[])
          ? 'change'
          : order;
      default:
        return order;
    }
  }

  #canOverlap(bytes: number): boolean {
    return this.#runningChangeCount === 0 && this.#runningBytes + bytes <= OVERLAPPING_BYTES_MAX;
  }

  #hasTurn({ batch, next }: Call, turn: Turn): boolean {
    const canOverlap = turn === this.#runningTurn && (turn === 'read' || turn === 'change');
    if (this.#runningCount > 0 && !canOverlap) return false;
    if (batch === undefined || next !== undefined) return true;
    if (batch.isDue === undefined) {
      batch.isDue = false;
      void batch.batcher.untilDue().then(() => {
        batch.isDue = true;
        this.#advance();
      });
    }
    return batch.isDue;
  }

  #start(call: Call, turn: Turn, shard: Shard): void {
    shard.freeSlots--;
    this.#runningCount++;
    this.#runningTurn = turn;
    this.#runningBytes += call.bytes;
    if (call.order === 'change') this.#runningChangeCount++;
    let hasTurn = true;
    const endTurn = () => {
      if (!hasTurn) return;
      hasTurn = false;
      this.endBulkTurn = undefined;
      this.#runningCount--;
      this.#runningBytes -= call.bytes;
      if (call.order === 'change') this.#runningChangeCount--;
      shard.freeSlots++;
      for (const pipeline of shard.blocked) {
        if (shard.freeSlots === 0) break;
        shard.blocked.delete(pipeline);
        pipeline.#advance();
      }
      this.#advance();
    };
    if (call.order === 'bulk')
      this.endBulkTurn = async () => {
        const waiting = hasTurn && this.#first !== undefined && this.run('exclusive', async () => {}).catch(() => {});
        endTurn();
        await waiting;
      };
    const ended = tryAsync(() => call.start(turn === 'change')).then(
      (value) => {
        call.resolve?.(value);
        endTurn();
      },
      (error: unknown) => {
        call.reject(error);
        // In an outage, each waiting call would otherwise wait for a timeout of its own.
        if (isUnavailable(error) && error.code !== 'OVERLOADED') this.#rejectWaiting(error);
        if (hasCode(error, 'UNREACHABLE', 'NO_LEADER')) for (const other of shard.blocked) other.#rejectWaiting(error);
        endTurn();
      },
    );
    if (turn === 'change' && !call.isBeside) this.#lastChange = ended;
  }

  #rejectWaiting(error: ConcordError): void {
    const text = `it waited for an earlier call, which failed (${problemOf(error)})`;
    for (; this.#first !== undefined; this.#first = this.#first.next)
      this.#first.reject(new ConcordError(error.code, text, { definite: true, details: error.details }));
    this.#last = undefined;
    this.#waitingWriteCount = 0;
  }
}
