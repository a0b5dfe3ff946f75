/**
 * The queue workload on disks that cannot hold two copies of a shard. A follower that needs a snapshot must first
 * discard its state.
 */
import type { Cluster } from '../../../protocol/client/types.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { FaultName } from '../faults/cluster-faults.js';
import type { SeedConfig } from '../seeds/seed-config.js';
import { QueueWorkload } from './queue-workload.js';

const DISK_BYTES = 3 << 20;
/**
 * This queue keeps its messages until the end of the run. They take 52 % of each disk. The hash tag puts them in the
 * shard of the queue `default`, because only a shard with traffic leaves a follower behind.
 */
const BACKLOG_QUEUE = 'backlog{default}';
const BACKLOG_MESSAGES = 204;
const BACKLOG_BODY_BYTES = 8000;
/** With so short a log, the other nodes compact the entries that an isolated follower needs within seconds. */
const SEGMENT_BYTES = 16 << 10;
const LOG_BUDGET_BYTES = 4 * SEGMENT_BYTES;
/** Smaller bodies would fill the log too slowly. Larger ones would fill the disks, so that most commands fail. */
const BODY_BYTES_MAX = 1000;
/** For each fault that leads to a discard or follows one, the number of entries to add per entry of the fault list. */
const DISCARD_FAULT_RATIO = 0.1;
const DISCARD_FAULT_NAMES: readonly FaultName[] = ['kept away', 'crash after a discard'];
const OPTIONS = { timeout_ms: 120_000 };

/** Gives a seed small disks, a short log, and the faults that make a follower discard its state. */
export function addSmallDisks(config: SeedConfig): SeedConfig {
  const { faults, budgets, corruptibleNode } = config;
  const weight = Math.max(1, Math.floor(faults.length * DISCARD_FAULT_RATIO));
  return {
    ...config,
    // A repair keeps the corrupt state store for the operator, so that node needs space for several copies.
    diskBytesOf: (id) => (id === corruptibleNode ? undefined : DISK_BYTES),
    segment_bytes: SEGMENT_BYTES,
    budgets: { ...budgets, log_budget: LOG_BUDGET_BYTES },
    body_bytes: BODY_BYTES_MAX,
    scheduledFaults: [...config.scheduledFaults, ...DISCARD_FAULT_NAMES],
    faults: [...faults, ...DISCARD_FAULT_NAMES.flatMap((name) => Array.from({ length: weight }, () => name))],
  };
}

export class SmallDiskWorkload extends QueueWorkload {
  async prepare(client: Cluster): Promise<void> {
    for (let i = 0; i < BACKLOG_MESSAGES; i++) await client.queue(BACKLOG_QUEUE).enqueue(backlogBody(i), OPTIONS);
  }

  override async drain(client: Cluster, timeout_ms: number): Promise<void> {
    for (let i = 0; i < BACKLOG_MESSAGES; i++) {
      const message = await client.queue(BACKLOG_QUEUE).dequeue({ timeout_ms });
      if (message?.body !== backlogBody(i))
        throw new InvariantViolation(`Durability: message ${i} of ${BACKLOG_QUEUE} is missing or has changed`);
    }
    await super.drain(client, timeout_ms);
  }
}

function backlogBody(index: number): string {
  return String(index).padEnd(BACKLOG_BODY_BYTES, '.');
}
