/** Checks the limits and the order of one queue's partitions, while the shard's log is replayed. */
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_DEFAULTS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { addCount } from '../../../../protocol/util/maps.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type CompletedCommand, type LogPoint, readMachine } from './command-replay.js';

/** The body of a job. The partition is '' for none. */
export type PartitionedJob = readonly [partition: string, priority: number];

const PEEKED_JOBS_MAX = 1000;

/** The jobs must have no delay, and the rate period must not change after the first delivery. */
export class PartitionChecker {
  /** How often the log exercised each guarantee. */
  readonly coverage = { atConcurrencyLimit: 0, atRateLimit: 0, aheadOfOlderJob: 0 };
  readonly #queue: string;
  #settings = QUEUE_DEFAULTS;
  #inFlightByPartition = new Map<string, number>();
  readonly #deliveryTimesByPartition = new Map<string, number[]>();
  /** The highest ID that has had its first delivery, by partition and priority. */
  readonly #lastIds = new Map<string, number>();

  constructor(queue: string) {
    this.#queue = queue;
  }

  /** @throws InvariantViolation */
  visit(at: LogPoint, completed: readonly CompletedCommand[], machine: GroupMachine): void {
    const previous = this.#settings;
    const commands = completed.filter(({ name }) => name === this.#queue);
    for (const { operation, argument } of commands)
      if (operation === 'queue.configure') this.#settings = { ...this.#settings, ...Object.fromEntries(argument[0]) };
    // The entry that changes a limit can deliver under either limit.
    const { partition_concurrency, partition_rate } = previous === this.#settings ? previous : QUEUE_DEFAULTS;
    const deliveries = commands.flatMap(({ operation, result }) => (operation === 'queue.consume' ? result : []));
    // The responses of one entry are not listed in the order of their deliveries.
    for (const [id, body, delivery] of deliveries.sort(([a], [b]) => a - b)) {
      const job = decode(body) as PartitionedJob;
      if (delivery === 1) this.#checkOrder(job, id, at);
      this.#checkRate(job, partition_rate, id, at);
    }
    this.#checkConcurrency(machine, partition_concurrency, at);
  }

  #checkOrder([partition, priority]: PartitionedJob, id: number, { index }: LogPoint): void {
    const key = `${priority} ${partition}`;
    const lastId = this.#lastIds.get(key) ?? 0;
    if (id < lastId)
      throw new InvariantViolation(
        `Partition order: job ${id} of "${partition}" follows job ${lastId} (entry ${index})`,
      );
    for (const [otherKey, otherId] of this.#lastIds)
      if (otherKey.startsWith(`${priority} `) && otherId > id) this.coverage.aheadOfOlderJob++;
    this.#lastIds.set(key, id);
  }

  #checkRate([partition]: PartitionedJob, limit: number, id: number, { index, wallTime }: LogPoint): void {
    const { partition_rate, partition_rate_period_ms: period_ms } = this.#settings;
    if (partition === '' || partition_rate === 0) return;
    const times = (this.#deliveryTimesByPartition.get(partition) ?? []).filter((time) => time >= wallTime - period_ms);
    this.#deliveryTimesByPartition.set(partition, [...times, wallTime]);
    if (limit > 0 && times.length >= limit)
      throw new InvariantViolation(
        `Partition rate: job ${id} of "${partition}" exceeds ${limit} per ${period_ms} ms (entry ${index})`,
      );
    if (times.length + 1 === limit) this.coverage.atRateLimit++;
  }

  /** After a limit was lowered, a partition can be above it, but its count must not grow. */
  #checkConcurrency(machine: GroupMachine, limit: number, { index }: LogPoint): void {
    const counts = new Map<string, number>();
    const inFlight = readMachine(machine, this.#queue, 'queue.look', ['taken', PRIORITY.highest, 0, PEEKED_JOBS_MAX]);
    for (const [, , body] of inFlight) addCount(counts, (decode(body) as PartitionedJob)[0], 1);
    for (const [partition, count] of counts) {
      if (partition === '' || limit === 0 || count <= (this.#inFlightByPartition.get(partition) ?? 0)) continue;
      if (count > limit)
        throw new InvariantViolation(
          `Partition concurrency: "${partition}" has ${count} jobs in flight, with a limit of ${limit} (entry ${index})`,
        );
      if (count === limit) this.coverage.atConcurrencyLimit++;
    }
    this.#inFlightByPartition = counts;
  }
}
