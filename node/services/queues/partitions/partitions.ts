/**
 * Partitions: the jobs of a queue with the same `partition` share a concurrency limit and a rate limit, and partitions
 * take turns. A job that its partition holds back stays ready, so its expiry and the queue's counts need no code here.
 * A partition at a limit leaves its ring, so a delivery never scans past waiting jobs or limited partitions.
 */
import { text, u32 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { QueueSettingValues } from '../../../../protocol/schema/services/queues/queue-settings.js';
import type { PartitionLimit } from '../../../../protocol/schema/services/queues/queue-throttles.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import type { Effects, Instant } from '../../../engine/service.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { plainRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { LocatedMessage, MessageLocation } from '../../messages/backlog.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import type { MessageStore } from '../../messages/message-store.js';
import { STATES } from '../../messages/state-bits.js';
import type { AddOptions, JobFeature, JobProperty, NewJob, ServeWaiters } from '../core/job-feature.js';
import { type JobRowCodec, type JobTable, type JobTables, jobRowBytes } from '../core/job-table.js';
import type { QueueLimits } from '../core/limits.js';
import { windowFullUntil } from '../throttling/rate-window.js';
import { NO_THROTTLE, type Throttle, ThrottleTable } from '../throttling/throttle-table.js';
import { countReady, type Partition, type PartitionKey, PartitionTable } from './partition-table.js';
import { NO_PARTITION, type Turn, TurnRings } from './turn-rings.js';

const SETTING_NAMES = ['partition_concurrency', 'partition_rate', 'partition_rate_period_ms'] as const;
type PartitionSettings = Pick<QueueSettingValues, (typeof SETTING_NAMES)[number]>;

/** The part of `MessageLifecycle` that partitions use. */
interface PartitionHost {
  readonly messages: MessageStore;
  readonly jobTables: JobTables;
  readonly positions: { firstReady(messages: MessageQueue): LocatedMessage | undefined };
  readonly settings: { get(queue: string): PartitionSettings };
  locate(queue: string, id: number): MessageLocation | undefined;
  wake(queue: string): void;
}

/** How a partition's row counts a job. A job that is delayed, blocked, dead or completed is not counted. */
const COUNTED_AS = { nothing: 0, ready: 1, inFlight: 2 } as const;

interface Member {
  readonly partition: string;
  readonly countedAs: number;
  /** The priority of the list that has the job, while it is counted as ready. */
  readonly priority: number;
}

const NAME = text(LIMITS.name_length_max);
const MEMBER_ROW: JobRowCodec<Member> = {
  ...recordRow({ partition: NAME, countedAs: u32, priority: u32 }),
  sizeOf: ({ partition }) => sizeOfRows(partition),
};

/** Maximum number of partitions that one log entry updates for timers, and separately for a sweep. */
const PARTITIONS_PER_ENTRY_MAX = 1000;

export class Partitions implements JobFeature {
  readonly #limits: QueueLimits;
  readonly #host: PartitionHost;
  readonly #members: JobTable<Member>;
  /** Has a row for each partition with jobs that are ready or in flight, or with a row in `#throttles`. */
  readonly #table: PartitionTable;
  readonly #rings: TurnRings;
  readonly #throttles: ThrottleTable;
  /** For each queue whose limits have changed: the first partition to which a sweep has not applied them yet. */
  readonly #sweepByQueue: Table<string, string>;

  constructor(tables: Tables, limits: QueueLimits, host: PartitionHost) {
    this.#limits = limits;
    this.#host = host;
    this.#members = host.jobTables.open('queues.partitions.jobs', MEMBER_ROW, { since: 6 });
    this.#table = new PartitionTable(tables);
    this.#rings = new TurnRings(tables);
    this.#throttles = new ThrottleTable(
      (name, key, row) => openPagedV5(tables, name, key, { ...row, since: 6 }),
      'queues.partitions.throttles',
      (queue) => {
        const { partition_rate, partition_rate_period_ms } = host.settings.get(queue);
        return { rate: partition_rate, period_ms: partition_rate_period_ms };
      },
    );
    this.#sweepByQueue = tables.open('queues.partitions.sweeps', stringKey, { ...plainRow(NAME), since: 6 });
  }

  get throttledCount(): number {
    return this.#throttles.size;
  }

  /** Returns the ready job that the queue delivers next, with or without a partition, if the limits allow any. */
  nextReady(queue: string, messages = this.#host.messages.find(queue)): LocatedMessage | undefined {
    const unpartitioned = messages && this.#host.positions.firstReady(messages);
    const turn = this.#rings.firstTurn(queue);
    if (messages === undefined || turn === undefined) return unpartitioned;
    const priority_min = turn.partition === NO_PARTITION ? turn.priority : turn.priority + 1;
    if (unpartitioned !== undefined && messages.priorityOf(unpartitioned) >= priority_min) return unpartitioned;
    const key: PartitionKey = [queue, this.#rings.partitionAt(queue, turn)];
    const partition = this.#table.get(key);
    // A limit was lowered. The sweep takes this partition out of its ring, and then serves the queue.
    if (this.#sweepByQueue.get(queue) !== undefined && this.#limitOf(key, partition) !== undefined) return undefined;
    return messages.findMessage(partition.readyLists[0]?.nextIds[0] as number);
  }

  /** True if the queue has a ready job that no partition holds back. */
  hasNextReady(queue: string): boolean {
    if ((this.#host.messages.find(queue)?.readyCount ?? 0) === 0) return false;
    return !this.#members.hasRowsOf(queue) || this.nextReady(queue) !== undefined;
  }

  /** False if the job's partition is at one of its limits. */
  canDeliver(queue: string, id: number): boolean {
    return this.#limitOfJob(queue, id) === undefined;
  }

  /** False if the job's partition is at its concurrency limit. A delivery that resumes does not count against the rate. */
  canBeInFlight(queue: string, id: number): boolean {
    return this.#limitOfJob(queue, id) !== 'concurrency';
  }

  partitionOf(queue: string, id: number): string | undefined {
    return this.#members.get(queue, id)?.partition;
  }

  statusOf(key: PartitionKey, date: number) {
    const partition = this.#table.get(key);
    return {
      ready: countReady(partition),
      taken: partition.inFlightCount,
      limit: this.#limitOf(key, partition),
      rate_limited_ms: this.#throttles.remaining(key, date).rate_limited_ms,
    };
  }

  /** Passes the turn on, and counts the delivery against `partition_rate`. Call this before the job's state changes. */
  recordDelivery(queue: string, id: number, date: number): void {
    if (!this.#members.hasRowsOf(queue)) return;
    const name = this.#members.get(queue, id)?.partition ?? NO_PARTITION;
    this.#passTurn(queue, id, name);
    if (name === NO_PARTITION || this.#host.settings.get(queue).partition_rate === 0) return;
    const throttle = this.#throttleOf([queue, name]);
    if (throttle !== NO_THROTTLE || this.#throttles.size < this.#limits.throttled_partitions_max)
      this.#throttles.recordDelivery([queue, name], throttle, date);
  }

  /** Yields the members of the queue's rings in the order of their turns. */
  turnsOf(queue: string): Iterable<Turn> {
    return this.#rings.turnsOf(queue);
  }

  moveToBack(queue: string, priority: number, partition: string): void {
    this.#rings.moveToBack(queue, priority, partition);
  }

  /** Starts a sweep if the queue's limits per partition differ from `previous`. */
  onSettingsChanged(queue: string, previous: PartitionSettings): void {
    const settings = this.#host.settings.get(queue);
    if (this.#table.size > 0 && SETTING_NAMES.some((name) => settings[name] !== previous[name]))
      this.#sweepByQueue.put(queue, '');
  }

  rowBytesOf({ queue, options: { partition } }: NewJob): number {
    return partition === undefined ? 0 : jobRowBytes(queue, sizeOfRows(partition));
  }

  onAdded(queue: string, id: number, { partition }: AddOptions): void {
    if (partition === undefined) return;
    this.#members.put(queue, id, { partition, countedAs: COUNTED_AS.nothing, priority: 0 }, true);
    const location = this.#host.locate(queue, id);
    // A completed job from a backup needs its partition only if it runs again.
    if (location !== undefined) this.onStateChanged(queue, location);
  }

  onStateChanged(queue: string, location: MessageLocation): void {
    const member = this.#members.get(queue, location.id);
    if (member === undefined) return;
    location.backlog.markPartitioned(location);
    const state = location.page.stateAt(location.slot);
    if (state === STATES.ready) {
      const priority = this.#host.messages.getOrCreate(queue).priorityOf(location);
      this.#count(queue, location.id, member, COUNTED_AS.ready, priority);
    } else {
      const isInFlight = state === STATES.taken || state === STATES.reserved;
      this.#count(queue, location.id, member, isInFlight ? COUNTED_AS.inFlight : COUNTED_AS.nothing);
    }
  }

  onCompleted(queue: string, id: number): void {
    this.onDeleted(queue, id);
  }

  onDeleted(queue: string, id: number): void {
    const member = this.#members.get(queue, id);
    if (member !== undefined) this.#count(queue, id, member, COUNTED_AS.nothing);
  }

  describe(queue: string, id: number): JobProperty[] {
    const member = this.#members.get(queue, id);
    if (member === undefined) return [];
    const properties: JobProperty[] = [['partition', member.partition]];
    const limit = member.countedAs === COUNTED_AS.ready ? this.#limitOfJob(queue, id) : undefined;
    if (limit !== undefined) properties.push(['partition_limit', limit]);
    return properties;
  }

  /** Fires due timers and continues a sweep. */
  advance(at: Instant, _effects: Effects, serveWaiters: ServeWaiters): void {
    const { date } = at;
    for (let fired = 0; fired < PARTITIONS_PER_ENTRY_MAX && hasBudget(at, fired); fired++) {
      const key = this.#throttles.firstDue(date);
      if (key === undefined) break;
      this.#refresh(key, date);
      const [queue] = key;
      serveWaiters(queue);
    }
    const [queue, from] = this.#sweepByQueue.first() ?? [];
    if (queue === undefined || from === undefined) return;
    const names = this.#table.namesFrom(queue, from, PARTITIONS_PER_ENTRY_MAX + 1);
    let swept = 0;
    while (swept < Math.min(names.length, PARTITIONS_PER_ENTRY_MAX) && hasBudget(at, swept))
      this.#refresh([queue, names[swept++] as string], date);
    if (swept === names.length) this.#sweepByQueue.delete(queue);
    else this.#sweepByQueue.put(queue, names[swept] as string);
    serveWaiters(queue);
  }

  dateDeadline(): number {
    return this.#sweepByQueue.size > 0 ? 0 : this.#throttles.deadline();
  }

  /** Only the member that has the turn passes it on. A quarantined job can be delivered out of turn. */
  #passTurn(queue: string, id: number, name: string): void {
    const turn = this.#rings.firstTurn(queue);
    if (turn === undefined) return;
    const priority = this.#host.messages.getOrCreate(queue).priorityOf(this.#host.locate(queue, id) as MessageLocation);
    if (priority === turn.priority && (name === turn.partition || name === this.#rings.partitionAt(queue, turn)))
      this.#rings.passTurn(queue, priority, name);
  }

  /** Changes how the job's partition counts the job. */
  #count(queue: string, id: number, member: Member, countedAs: number, priority = 0): void {
    if (countedAs === member.countedAs && priority === member.priority) return;
    this.#members.put(queue, id, { partition: member.partition, countedAs, priority });
    const key: PartitionKey = [queue, member.partition];
    const previous = this.#table.get(key);
    const change = Number(countedAs === COUNTED_AS.inFlight) - Number(member.countedAs === COUNTED_AS.inFlight);
    let partition = { ...previous, inFlightCount: previous.inFlightCount + change };
    if (member.countedAs === COUNTED_AS.ready)
      partition = this.#table.changeReady(key, partition, 'remove', member.priority, id);
    if (countedAs === COUNTED_AS.ready) partition = this.#table.changeReady(key, partition, 'add', priority, id);
    this.#store(key, previous, partition);
    // The confirmation that completes a job without an acknowledgement does not serve the queue.
    if (change < 0 && previous.inFlightCount === this.#host.settings.get(queue).partition_concurrency)
      this.#host.wake(queue);
  }

  /** Applies the time and the queue's current limits to a partition. */
  #refresh(key: PartitionKey, date: number): void {
    const throttle = this.#throttleOf(key);
    if (throttle !== NO_THROTTLE) this.#throttles.update(key, throttle, date);
    const partition = this.#table.get(key);
    this.#store(key, partition, partition);
  }

  /** Stores a partition, and puts it into the ring of its highest priority unless it is at a limit. */
  #store(key: PartitionKey, previous: Partition, partition: Partition): void {
    const [queue, name] = key;
    const { readyLists, inFlightCount } = partition;
    const oldRing = previous.isInRing ? previous.readyLists[0]?.priority : undefined;
    const ring = this.#limitOf(key, partition) === undefined ? readyLists[0]?.priority : undefined;
    if (ring !== oldRing) {
      if (oldRing !== undefined) this.#rings.leave(queue, oldRing, name);
      if (ring !== undefined) this.#rings.join(queue, ring, name);
    }
    if (readyLists.length + inFlightCount === 0 && this.#throttleOf(key) === NO_THROTTLE) this.#table.delete(key);
    else if (partition !== previous || ring !== oldRing)
      this.#table.put(key, { readyLists, inFlightCount, isInRing: ring !== undefined });
  }

  #limitOfJob(queue: string, id: number): PartitionLimit | undefined {
    const member = this.#members.get(queue, id);
    if (member === undefined) return undefined;
    const key: PartitionKey = [queue, member.partition];
    return this.#limitOf(key, this.#table.get(key));
  }

  /** Returns the limit that the partition has reached. A full rate window counts until its timer or a sweep updates it. */
  #limitOf(key: PartitionKey, { inFlightCount }: Partition): PartitionLimit | undefined {
    const [queue] = key;
    const { partition_concurrency, partition_rate } = this.#host.settings.get(queue);
    if (partition_concurrency > 0 && inFlightCount >= partition_concurrency) return 'concurrency';
    return partition_rate > 0 && windowFullUntil(this.#throttleOf(key).window, partition_rate) > 0 ? 'rate' : undefined;
  }

  #throttleOf(key: PartitionKey): Throttle {
    return this.#throttles.size === 0 ? NO_THROTTLE : this.#throttles.get(key);
  }
}

/** Covers the job's own row and the rows of its partition, because each job can be alone in its partition. */
function sizeOfRows(partition: string): number {
  return 48 + 5 * Buffer.byteLength(partition);
}
