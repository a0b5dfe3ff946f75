/** Sends the commands that merge one queue. node/docs/design/restore.md explains them. */
import { randomBytes } from 'node:crypto';
import type { QueueOutline, RestoreStep } from '../../../../protocol/backup/export-stream.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../protocol/schema/operations.js';
import {
  chunkCountOf,
  JOB_CHUNK_BYTES,
  VALUE_ID_LENGTH,
} from '../../../../protocol/schema/services/queues/job-chunks.js';
import type { MergeEntry, MergeOutcome } from '../../../../protocol/schema/services/queues/queue-restore.js';
import { cliNameOf } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { CommandBatch } from './command-batch.js';
import { type RestoreTarget, UNKNOWN_TIME } from './queue-restorer.js';

/** Why a job of the backup is still missing. */
export type UnmergedReason = 'flow' | 'key_taken' | 'busy' | 'queue_full';

export class QueueMerger {
  readonly outline: QueueOutline;
  readonly unmerged: { readonly id: number; readonly reason: UnmergedReason }[] = [];
  readonly counts = { merged: 0, expired: 0 };
  readonly addedSchedules: string[] = [];
  /** The schedules that are still missing, because the shard has reached a limit. */
  readonly unmergedSchedules: string[] = [];
  /** The settings of the backup to which the queue now has another value, by their names in the CLI. */
  changedSettings: readonly string[] = [];
  /**
   * The jobs that the queue lacked before the merge, in the order of their steps. A job that completes during the merge
   * is not among them, and so does not run again.
   */
  readonly missingIds: number[] = [];
  readonly #target: RestoreTarget;
  readonly #batch = new CommandBatch<MergeEntry>((entries) => this.#merge(entries));
  #nextMissing = 0;
  /** The steps of the job that is being read. */
  #steps: RestoreStep[] = [];
  #stepBytes = 0;
  #generation: number | null = null;
  /** Counts for the whole queue, so that many busy jobs delay the merge no longer than one. */
  #busyWaits = 0;

  constructor(target: RestoreTarget, outline: QueueOutline) {
    this.#target = target;
    this.outline = outline;
  }

  /** @throws ConcordError WRONG_STATE if the queue is being restored */
  async check(): Promise<void> {
    await this.#send('queue.merge_check', [[]]);
    const current = new Map(await this.#send('queue.settings', []));
    const changed = this.outline.settings.filter(([name, value]) => current.get(name) !== value);
    this.changedSettings = changed.map(([name]) => cliNameOf(name));
  }

  /** Call for all jobs of the backup, in the order of their steps, before `add`. */
  async findMissing(ids: readonly number[], idsInFlows: readonly number[]): Promise<void> {
    const inFlows = new Set(idsInFlows);
    for (const id of await this.#send('queue.merge_check', [[...ids]]))
      if (inFlows.has(id)) this.unmerged.push({ id, reason: 'flow' });
      else this.missingIds.push(id);
  }

  /** `bytes` is the encoded size of the step. `flush` must follow the last step. */
  async add(step: RestoreStep, bytes: number): Promise<void> {
    const [_kind, id] = step;
    if (id === 0 || id !== this.#steps[0]?.[1]) {
      await this.#endEntry();
      if (id !== 0 && id !== this.missingIds[this.#nextMissing]) return;
      this.#nextMissing++;
    }
    this.#steps.push(step);
    this.#stepBytes += bytes;
  }

  async flush(): Promise<void> {
    await this.#endEntry();
    await this.#batch.flush();
  }

  async #endEntry(): Promise<void> {
    const [steps, bytes] = [this.#steps, this.#stepBytes];
    [this.#steps, this.#stepBytes] = [[], 0];
    if (steps.length === 0) return;
    const [head, ...details] = steps.flatMap((step) => (step[0] === 'record' ? [step[2]] : []));
    const uploads = steps.flatMap((step) => (step[0] === 'upload' ? [step[3]] : []));
    if (uploads.length === 0 && bytes <= CommandBatch.BYTES_MAX)
      return this.#batch.add([head, details, []] as MergeEntry, bytes);
    // The job may not fit into one command, so its other records go ahead of it too.
    const detailIds = details.map((record) => {
      const [id, value] = [randomBytes(VALUE_ID_LENGTH / 2).toString('hex'), encode(record)];
      for (let index = 0; index < chunkCountOf(value.length); index++)
        uploads.push([
          id,
          value.length,
          index,
          value.subarray(index * JOB_CHUNK_BYTES, (index + 1) * JOB_CHUNK_BYTES),
          0,
        ]);
      return id;
    });
    await this.#batch.flush();
    if (await this.#upload(uploads)) {
      await this.#batch.add([head, [], detailIds] as MergeEntry, bytes);
      await this.#batch.flush();
    } else this.unmerged.push({ id: head?.[1][0] as number, reason: 'queue_full' });
    // Until its release, an upload takes space from the queue's producers.
    for (const id of new Set(uploads.map(([valueId]) => valueId))) await this.#send('queue.release_value', [id]);
  }

  /** Returns false if the queue has no space. */
  async #upload(uploads: readonly ArgumentOf<'queue.upload'>[]): Promise<boolean> {
    try {
      for (const upload of uploads) await this.#send('queue.upload', upload);
      return true;
    } catch (error) {
      if (error instanceof ConcordError && (error.code === 'QUEUE_FULL' || error.code === 'QUEUE_LIMIT')) return false;
      throw error;
    }
  }

  /** Returns the number of entries that need not be sent again. */
  async #merge(entries: MergeEntry[]): Promise<number> {
    for (let attempts = 1; ; attempts++) {
      const [generation, outcomes] = await this.#send('queue.merge', [this.#generation, entries]);
      this.#generation = generation;
      if (outcomes.length === 0) await this.#target.wait(attempts, UNKNOWN_TIME);
      const final = outcomes.at(-1) === 'busy' && (await this.#waitForBusyJob()) ? outcomes.slice(0, -1) : outcomes;
      for (const [i, outcome] of final.entries()) this.#record(entries[i] as MergeEntry, outcome);
      if (final.length > 0) return final.length;
    }
  }

  /** Returns false once the merge has waited long enough. */
  async #waitForBusyJob(): Promise<boolean> {
    try {
      await this.#target.wait(++this.#busyWaits, '');
      return true;
    } catch (error) {
      if (error instanceof ConcordError && error.code === 'TIMEOUT') return false;
      throw error;
    }
  }

  #record([[kind, fields]]: MergeEntry, outcome: MergeOutcome): void {
    if (outcome === 'present') return;
    if (kind === 'schedule') (outcome === 'merged' ? this.addedSchedules : this.unmergedSchedules).push(fields[0][0]);
    else if (outcome === 'merged' || outcome === 'expired') this.counts[outcome]++;
    else this.unmerged.push({ id: fields[0], reason: outcome });
  }

  #send<N extends OperationName>(operation: N, argument: ArgumentOf<N>): Promise<ResultOf<N>> {
    return this.#target.send(operation, argument, this.outline.queue);
  }
}
