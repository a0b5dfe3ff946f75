/** Sends the commands that restore one queue. node/docs/design/restore.md explains their order. */
import { counterLevelAt, raiseCounter } from '../../../../protocol/backup/counter-level.js';
import type { QueueOutline, RestoreStep } from '../../../../protocol/backup/export-stream.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { NumberedRecord } from '../../../../protocol/schema/services/queues/queue-restore.js';
import { CommandBatch } from './command-batch.js';

export const UNKNOWN_TIME = "the cluster does not know the time of day: check the nodes' clocks";

export interface RestoreTarget {
  /** Runs a command or a read of the named queue. */
  send<N extends OperationName>(operation: N, argument: ArgumentOf<N>, queue: string): Promise<ResultOf<N>>;
  /** Pauses before a command that made no progress is repeated. @throws once `attempts` have taken too long */
  wait(attempts: number, problem: string): Promise<void>;
}

export class QueueRestorer {
  readonly outline: QueueOutline;
  /** What an earlier run with the same backup has left. */
  earlier: 'nothing' | 'begun' | 'filling' | 'ended' = 'nothing';
  readonly #target: RestoreTarget;
  readonly #archive: string;
  readonly #batch = new CommandBatch<NumberedRecord>((records) => this.#restore(records));
  #settings: QueueOutline['settings'];
  #cursor = 0;

  constructor(target: RestoreTarget, archive: string, outline: QueueOutline) {
    this.#target = target;
    this.#archive = archive;
    this.outline = outline;
    this.#settings = outline.settings;
  }

  /** @throws ConcordError CONFLICT if the queue has other data */
  async check(): Promise<void> {
    // An operator pauses the queue to inspect the restored jobs before they run.
    if (fromPairs(await this.#send('queue.settings', []))['paused'])
      this.#settings = [...this.outline.settings.filter(([name]) => name !== 'paused'), ['paused', true]];
    const mark = await this.#send('queue.restore_check', [this.#archive, this.#settings]);
    const [cursor = 0, hasEnded] = mark ?? [];
    this.#cursor = cursor;
    this.earlier = mark === null ? 'nothing' : hasEnded ? 'ended' : cursor > 0 ? 'filling' : 'begun';
  }

  /** `isForeign`: the backup is of another cluster, whose later job IDs this cluster does not know. */
  async begin(isForeign = false): Promise<void> {
    const { queue, last_id: storedId } = this.outline;
    const last_id = isForeign ? raiseCounter(storedId, counterLevelAt(Date.now())) : storedId;
    for (let attempts = 0; this.earlier === 'nothing' || this.earlier === 'begun';) {
      const status = await this.#send('queue.restore_begin', [this.#archive, this.#settings, last_id]);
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
    if (kind === 'upload') await this.#target.send('queue.upload', step[3], step[2]);
    else await this.#batch.add([position, step[2]], bytes);
  }

  flush(): Promise<void> {
    return this.#batch.flush();
  }

  async end(): Promise<void> {
    if (this.earlier !== 'ended') await this.#send('queue.restore_end', [this.#archive, this.#cursor, false]);
  }

  /** Call once all data is restored, or to release a queue that has no record yet. */
  async forget(): Promise<void> {
    await this.#send('queue.restore_end', [this.#archive, this.#cursor, true]);
  }

  /** Returns the number of applied records. */
  async #restore(records: NumberedRecord[]): Promise<number> {
    const previous = this.#cursor;
    for (let attempts = 1; ; attempts++) {
      this.#cursor = await this.#send('queue.restore', [this.#archive, previous, records]);
      if (this.#cursor > previous) return records.findLastIndex(([position]) => position <= this.#cursor) + 1;
      await this.#target.wait(attempts, UNKNOWN_TIME);
    }
  }

  #send<N extends OperationName>(operation: N, argument: ArgumentOf<N>): Promise<ResultOf<N>> {
    return this.#target.send(operation, argument, this.outline.queue);
  }
}
