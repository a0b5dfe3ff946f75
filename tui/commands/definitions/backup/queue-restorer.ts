/** Sends the commands that restore one queue. node/docs/design/restore.md explains their order. */
import type { QueueOutline, RestoreStep } from '../../../../protocol/backup/export-stream.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../protocol/schema/operations.js';
import {
  type NumberedRecord,
  QUEUE_RESTORE_SERVICE,
} from '../../../../protocol/schema/services/queues/queue-restore.js';

const RECORDS_MAX = QUEUE_RESTORE_SERVICE.limits.restore_records_max.value;
const COMMAND_BYTES_MAX = 500_000;
/** Leaves room for the items around the records. */
const COMMAND_ITEMS_MAX = LIMITS.items_max - 100;

export interface RestoreTarget {
  /** Runs a command or a read of the named queue. */
  send<N extends OperationName>(operation: N, argument: ArgumentOf<N>, queue: string): Promise<ResultOf<N>>;
  /** Pauses before a command that made no progress is repeated. @throws once `attempts` have taken too long */
  wait(attempts: number, problem: string): Promise<void>;
}

interface PendingRecord {
  readonly record: NumberedRecord;
  readonly bytes: number;
  readonly items: number;
}

export class QueueRestorer {
  readonly outline: QueueOutline;
  /** What an earlier run with the same backup has left. */
  earlier: 'nothing' | 'begun' | 'filling' | 'ended' = 'nothing';
  readonly #target: RestoreTarget;
  readonly #archive: string;
  #cursor = 0;
  #pending: PendingRecord[] = [];
  #pendingBytes = 0;
  #pendingItems = 0;
  /** Follows what the work budget of one log entry has allowed, because the other records would be logged twice. */
  #records_max = 100;

  constructor(target: RestoreTarget, archive: string, outline: QueueOutline) {
    this.#target = target;
    this.#archive = archive;
    this.outline = outline;
  }

  /** @throws ConcordError CONFLICT if the queue has other data */
  async check(): Promise<void> {
    const mark = await this.#send('queue.restore_check', [this.#archive, this.outline.settings]);
    const [cursor = 0, hasEnded] = mark ?? [];
    this.#cursor = cursor;
    this.earlier = mark === null ? 'nothing' : hasEnded ? 'ended' : cursor > 0 ? 'filling' : 'begun';
  }

  async begin(): Promise<void> {
    const { queue, settings, last_id } = this.outline;
    for (let attempts = 0; this.earlier === 'nothing' || this.earlier === 'begun';) {
      const status = await this.#send('queue.restore_begin', [this.#archive, settings, last_id]);
      if (status === 'ready') return;
      if (status === 'waiting')
        await this.#target.wait(
          ++attempts,
          `a handler is still running a deleted job of queue ${queue}, or the shard is still deleting such jobs`,
        );
    }
  }

  /** `bytes` is the encoded size of the step. `flush` must follow the last step. */
  async add(step: RestoreStep, bytes: number): Promise<void> {
    const [kind, position] = step;
    if (position <= this.#cursor || this.earlier === 'ended') return;
    if (kind === 'upload') {
      await this.#target.send('queue.upload', step[3], step[2]);
      return;
    }
    const record: NumberedRecord = [position, step[2]];
    const items = countItems(record);
    while (
      this.#pending.length > 0 &&
      (this.#pending.length >= this.#records_max ||
        this.#pendingBytes + bytes > COMMAND_BYTES_MAX ||
        this.#pendingItems + items > COMMAND_ITEMS_MAX)
    )
      await this.#sendPending();
    this.#pending.push({ record, bytes, items });
    this.#pendingBytes += bytes;
    this.#pendingItems += items;
  }

  async flush(): Promise<void> {
    while (this.#pending.length > 0) await this.#sendPending();
  }

  async end(): Promise<void> {
    if (this.earlier !== 'ended') await this.#send('queue.restore_end', [this.#archive, this.#cursor, false]);
  }

  /** Call once all data is restored, or to release a queue that has no record yet. */
  async forget(): Promise<void> {
    await this.#send('queue.restore_end', [this.#archive, this.#cursor, true]);
  }

  async #sendPending(): Promise<void> {
    const records = this.#pending.slice(0, this.#records_max).map(({ record }) => record);
    const previous = this.#cursor;
    for (let attempts = 1; ; attempts++) {
      this.#cursor = await this.#send('queue.restore', [this.#archive, previous, records]);
      if (this.#cursor > previous) break;
      await this.#target.wait(attempts, "the cluster does not know the time of day: check the nodes' clocks");
    }
    const count = this.#pending.findLastIndex(({ record: [position] }) => position <= this.#cursor) + 1;
    for (const { bytes, items } of this.#pending.splice(0, count)) {
      this.#pendingBytes -= bytes;
      this.#pendingItems -= items;
    }
    if (count < records.length) this.#records_max = Math.max(1, count);
    else if (count === this.#records_max) this.#records_max = Math.min(Math.ceil(count * 1.1), RECORDS_MAX);
  }

  #send<N extends OperationName>(operation: N, argument: ArgumentOf<N>): Promise<ResultOf<N>> {
    return this.#target.send(operation, argument, this.outline.queue);
  }
}

function countItems(value: unknown): number {
  return Array.isArray(value) ? value.reduce((count: number, item) => count + countItems(item), 1) : 1;
}
