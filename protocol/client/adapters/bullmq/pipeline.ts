/**
 * Orders the calls of one connection to one prefix. As on Redis, they take effect in the order in which they were made,
 * whether or not the application awaits them.
 */
import { ConcordError } from '../../../errors.js';
import { routeQueue } from '../../../schema/routing.js';
import { BULLMQ_SERVICE } from '../../../schema/services/bullmq.js';
import { getOrInsert } from '../../../util/maps.js';
import { tryAsync } from '../../session/arguments.js';
import { hasCode, isUnavailable } from './failures.js';
import type { SharedClient } from './shared-client.js';

/**
 * A call starts when all earlier ones have ended. Only these overlap:
 * - `read` calls run together. Reads bypass the log, so they are unordered with a command in flight.
 * - `change` calls run together. Each sends its command when it starts, and the client keeps the order of commands.
 * - An `exclusive` call runs alone. It can need several requests, or its command can wait for a cached key.
 * - A `bulk` call is exclusive until it calls `endBulkTurn`. Later calls then run between its pages.
 */
export type Order = 'read' | 'change' | 'exclusive' | 'bulk';

export const COMMAND_BYTES_MAX = 256 << 10;
export const COMMAND_JOBS_MAX = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;
/** The client and the nodes reject too many concurrent requests. */
const RUNNING_CALLS_MAX = { shard: 512, total: 8192 };

interface Rejectable {
  reject(error: unknown): void;
}

/** Merges consecutive calls into one command. */
export interface Batcher<Item extends Rejectable> {
  readonly order: Order;
  bytesOf(item: Item): number;
  /** Resolves when the batch has waited long enough for further items. A later call ends this wait. */
  untilDue(): Promise<unknown>;
  /** Settles each item. A rejection goes to the items that are left. */
  send(items: Item[]): Promise<void>;
}

interface Call extends Rejectable {
  readonly order: Order;
  readonly isBeside?: true;
  start(): Promise<unknown>;
  resolve?(value: unknown): void;
  readonly batch?: Batch;
  next?: Call;
}

interface Batch {
  readonly batcher: Batcher<never>;
  readonly items: Rejectable[];
  readonly followers: (() => void)[];
  bytes: number;
  isDue?: boolean;
}

/** Each shard has its own limit, so that an unreachable shard delays only its own calls. */
interface Shard {
  freeSlots: number;
  /** The pipelines that wait for a slot. They take turns. */
  readonly blocked: Set<Pipeline>;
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

  of(connection: object, tag: string): Pipeline {
    const byTag = this.#byConnection.get(connection) ?? new Map<string, Pipeline>();
    this.#byConnection.set(connection, byTag);
    let shard: Shard | undefined;
    const findShard = () => {
      shard ??= this.#shardOf(tag);
      return shard ?? this.#unknownShard;
    };
    return getOrInsert(byTag, tag, () => new Pipeline(findShard));
  }

  #shardOf(tag: string): Shard | undefined {
    if (this.#client.cluster === undefined) return undefined;
    const count = this.#client.cluster.groups.length - 1;
    const freeSlots = Math.min(RUNNING_CALLS_MAX.shard, Math.floor(RUNNING_CALLS_MAX.total / count));
    return getOrInsert(this.#shards, routeQueue(tag, count).group, () => ({ freeSlots, blocked: new Set() }));
  }
}

export class Pipeline {
  /**
   * Lets later calls start, and resolves when those that were waiting have ended: on Redis, they precede the second page.
   * Only the `bulk` call that has the turn finds a function here.
   */
  endBulkTurn: (() => Promise<void>) | undefined;
  readonly #findShard: () => Shard;
  #first: Call | undefined;
  #last: Call | undefined;
  #runningCount = 0;
  #runningOrder: Order = 'read';
  #lastChange: Promise<unknown> = Promise.resolve();
  /** For each subject, the last read of `readBeside` that has not ended. */
  readonly #readsBySubject = new Map<unknown, Promise<unknown>>();

  constructor(findShard: () => Shard) {
    this.#findShard = findShard;
  }

  run<T>(order: Order, start: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => this.#push({ order, start, resolve, reject }));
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
      this.#push({ order: 'change', isBeside: true, start, resolve, reject }),
    );
    const forget = () => this.#readsBySubject.get(subject) === ended && this.#readsBySubject.delete(subject);
    const ended: Promise<unknown> = Promise.allSettled([result, this.#readsBySubject.get(subject)]).then(forget);
    this.#readsBySubject.set(subject, ended);
    return ended.then(() => result);
  }

  awaitReadsOf(subject: unknown): void {
    if (this.#readsBySubject.has(subject)) this.#push({ order: 'exclusive', start: async () => {}, reject() {} });
  }

  /** Adds `item` to the last call, if that is a waiting batch with space for it. */
  join<Item extends Rejectable>(batcher: Batcher<Item>, item: Item): void {
    const bytes = batcher.bytesOf(item);
    const open = this.#last?.batch;
    if (open?.batcher === batcher && open.items.length < COMMAND_JOBS_MAX && open.bytes + bytes <= COMMAND_BYTES_MAX) {
      open.items.push(item);
      open.bytes += bytes;
      return;
    }
    const items = [item];
    const batch: Batch = { batcher, items, followers: [], bytes };
    const resolve = () => {
      for (const follow of batch.followers) follow();
    };
    const reject = (error: unknown) => {
      for (const { reject } of items) reject(error);
      resolve();
    };
    this.#push({ order: batcher.order, start: () => batcher.send(items), resolve, reject, batch });
  }

  #push(call: Call): void {
    if (this.#last === undefined) this.#first = call;
    else this.#last.next = call;
    this.#last = call;
    this.#advance();
  }

  #advance(): void {
    for (let call = this.#first; call !== undefined && this.#hasTurn(call); call = this.#first) {
      const shard = this.#findShard();
      if (shard.freeSlots === 0) {
        shard.blocked.add(this);
        return;
      }
      this.#first = call.next;
      if (this.#first === undefined) this.#last = undefined;
      this.#start(call, shard);
    }
  }

  #hasTurn({ order, batch, next }: Call): boolean {
    const canOverlap = order === this.#runningOrder && (order === 'read' || order === 'change');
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

  #start(call: Call, shard: Shard): void {
    shard.freeSlots--;
    this.#runningCount++;
    this.#runningOrder = call.order;
    let hasTurn = true;
    const endTurn = () => {
      if (!hasTurn) return;
      hasTurn = false;
      this.endBulkTurn = undefined;
      this.#runningCount--;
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
    const ended = tryAsync(call.start).then(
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
    if (call.order === 'change' && !call.isBeside) this.#lastChange = ended;
  }

  #rejectWaiting({ code, message }: ConcordError): void {
    const text = `it waited for an earlier call, which failed (${message})`;
    for (; this.#first !== undefined; this.#first = this.#first.next)
      this.#first.reject(new ConcordError(code, text, { definite: true }));
    this.#last = undefined;
  }
}
